//! `operator tls …` and `server remove`: replace the certificate authority of a secure cluster.

use std::time::{Duration, Instant};

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::{Client, escape};
use tumen_dto::operator::TlsAuthority;

use super::secure::{RequireArgs, require};

/// How long the command waits for the agents.
const WAIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

commands! {
    /// `operator tls …`
    Command {
        Require(RequireArgs) => require,
        Rotate(RotateArgs) => rotate,
    }
}

/// Replace the certificate authority of a secure cluster
///
/// All agents get certificates of a new CA, without an interruption. The old one is trusted until
/// the last agent has one; those that do not run then need a new join token.
#[derive(Debug, clap::Args)]
pub struct RotateArgs {
    /// Do not wait for the agents that still have a certificate of the old CA
    #[arg(long)]
    finish: bool,
    /// Return immediately; the servers go on
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Remove a server from a secure cluster for good
///
/// All agents then refuse its certificate. Because it knows them, the cluster replaces its certificate
/// CA, its gossip key and the root key of variables.
#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Name of the server
    #[arg(value_name = "SERVER")]
    name: String,
    /// Answer yes to all prompts
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

fn rotate(ctx: &mut Ctx, args: &RotateArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let before = authorities(&client)?;
    let call = client.put("/v1/operator/tls/rotate");
    let call = if args.finish {
        call.query("finish", true)
    } else {
        call
    };
    call.send()
        .context("Error replacing the certificate authority")?;
    if args.finish {
        ctx.println("The old authority is not trusted any more");
        return Ok(OK);
    }
    if args.detach {
        ctx.println("The cluster replaces its certificate authority");
        return Ok(OK);
    }
    wait(ctx, &client, &before)
}

pub fn remove(ctx: &mut Ctx, args: &RemoveArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let question = format!("Are you sure you want to remove server \"{}\"?", args.name);
    if !args.yes && !ctx.confirm(&question)? {
        ctx.println("Canceling the removal");
        return Ok(OK);
    }
    let before = authorities(&client)?;
    let path = format!("/v1/operator/server/{}/remove", escape(&args.name));
    client
        .put(path)
        .send()
        .context("Error removing the server")?;
    ctx.println(format!(
        "Server \"{}\" was removed. The cluster replaces the secrets that it knows",
        args.name
    ));
    wait(ctx, &client, &before)
}

fn authorities(client: &Client) -> Result<Vec<TlsAuthority>, CommandError> {
    let call = client.get("/v1/operator/tls/authorities");
    call.read()
        .context("Error listing the certificate authorities")
}

/// Waits until only a newer CA is trusted than those `before`.
fn wait(ctx: &mut Ctx, client: &Client, before: &[TlsAuthority]) -> CommandResult {
    let deadline = Instant::now() + WAIT;
    loop {
        // An agent may restart meanwhile.
        let now = authorities(client);
        if let Ok([newest]) = now.as_deref()
            && !before.iter().any(|old| old.id == newest.id)
        {
            ctx.println(
                "All agents have certificates of a new authority. Copies of ca.pem are outdated",
            );
            return Ok(OK);
        }
        if Instant::now() < deadline {
            client.sleep(POLL_INTERVAL);
            continue;
        }
        let old = now?
            .into_iter()
            .skip(1)
            .flat_map(|authority| authority.agents);
        let old: Vec<_> = old.collect();
        ctx.println(format!(
            "The old authority is trusted until these agents have a certificate of the new one, or theirs \
             expire: {}\nIf they do not return, run `tumen operator tls rotate -finish`.",
            old.join(", ")
        ));
        return Ok(OK);
    }
}
