//! `setup …`

mod vault;

use crate::context::Ctx;
use crate::error::{CommandResult, OK};
use crate::output::table;

commands! {
    /// `setup …`
    Command {
        Consul(ConsulArgs) => consul,
        Vault(vault::VaultArgs) => vault::vault,
    }
}

/// What Consul does for Nomad, what does it here, and the page about it.
const INSTEAD_OF_CONSUL: [[&str; 3]; 6] = [
    [
        "Services and checks",
        "tumen service list",
        "guides/from-consul-and-vault.md",
    ],
    [
        "NAME.service.consul",
        "DNS on port 8600 of every client",
        "guides/service-discovery.md",
    ],
    [
        "Keys and values",
        "tumen var put",
        "guides/from-consul-and-vault.md",
    ],
    [
        "Service mesh",
        "`connect` blocks, with built-in proxies",
        "guides/service-mesh.md",
    ],
    [
        "Routes for Traefik and Fabio",
        "`ingress` in the `client` block",
        "guides/ingress.md",
    ],
    [
        "Finding servers",
        "retry_join in `server_join`",
        "guides/installation.md",
    ],
];

/// Show what replaces Consul
///
/// Tumen does not use Consul, so nothing is set up.
#[derive(Debug, clap::Args)]
pub struct ConsulArgs {
    /// Accepted for compatibility; has no effect
    #[arg(long = "y")]
    _yes: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "destroy")]
    _destroy: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "jwks-url", value_name = "URL")]
    _jwks_url: Option<String>,
    /// Accepted for compatibility; has no effect
    #[arg(long = "jwks-ca-file", value_name = "PATH")]
    _jwks_ca_file: Option<String>,
}

fn consul(ctx: &mut Ctx, _: &ConsulArgs) -> CommandResult {
    ctx.println(
        "Nothing was changed: Tumen does not use Consul. Jobs written for it run without it.\n",
    );
    let mut rows = table(["Instead of", "Use", "Documentation"]);
    for [feature, replacement, page] in INSTEAD_OF_CONSUL {
        rows.row([feature, replacement, &format!("docs/{page}")]);
    }
    ctx.println(rows.render());
    Ok(OK)
}
