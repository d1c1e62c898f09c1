//! `tls cert …`

use std::net::{IpAddr, Ipv4Addr};

use super::{info, lifetime, write};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use tumen_env::tls::{Authority, Names};
use tumen_model::error_chain;

commands! {
    /// `tls cert …`
    Command {
        Create(CreateArgs) => create,
        Info(InfoArgs) => show,
    }
}

/// Create a certificate of the cluster's CA
///
/// Writes REGION-server-DOMAIN.pem and REGION-server-DOMAIN-key.pem, or the same with `client` or
/// `cli`. Existing files are never overwritten.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// For a server, which may read and change everything in the cluster
    #[arg(long)]
    server: bool,
    /// For a client
    #[arg(long)]
    client: bool,
    /// For users of the HTTP API
    #[arg(long)]
    cli: bool,
    /// Region of the agent
    #[arg(long, value_name = "NAME", default_value = "global")]
    region: String,
    /// Another host name of the agent, besides localhost; can be repeated
    #[arg(long, value_name = "NAME")]
    additional_dnsname: Vec<String>,
    /// Another IP address of the agent, besides 127.0.0.1; can be repeated
    #[arg(long, value_name = "IP")]
    additional_ipaddress: Vec<IpAddr>,
    /// How many days the certificate is valid
    #[arg(long, value_name = "N", default_value_t = 365)]
    days: u32,
    /// Domain in the certificate's name; agents expect `nomad`
    #[arg(long, value_name = "DOMAIN", default_value = "nomad")]
    domain: String,
    /// Certificate of the CA [default: DOMAIN-agent-ca.pem]
    #[arg(long, value_name = "PATH")]
    ca: Option<String>,
    /// Key of the CA [default: DOMAIN-agent-ca-key.pem]
    #[arg(long, value_name = "PATH")]
    key: Option<String>,
}

/// Show a certificate
#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// Path of the certificate
    #[arg(value_name = "FILE")]
    file: String,
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    let (role, title) = match (args.server, args.client, args.cli) {
        (true, false, false) => ("server", "Server"),
        (false, true, false) => ("client", "Client"),
        (false, false, true) => ("cli", "Cli"),
        _ => return Err(CommandError::usage("Set one of -server, -client and -cli")),
    };
    let (region, domain) = (&args.region, &args.domain);
    let ca = args.ca.clone();
    let ca = ca.unwrap_or_else(|| format!("{domain}-agent-ca.pem"));
    let ca_key = args.key.clone();
    let ca_key = ca_key.unwrap_or_else(|| format!("{domain}-agent-ca-key.pem"));
    let authority = Authority::read(ca.as_ref(), ca_key.as_ref()).map_err(|error| {
        CommandError::new(format!(
            "Error reading the authority: {}",
            error_chain(&error)
        ))
        .hint("Create one with `tumen tls ca create`, or set its files with -ca and -key.")
    })?;
    let common = format!("{role}.{region}.{domain}");
    let mut dns = vec![common.clone(), "localhost".to_owned()];
    dns.extend(args.additional_dnsname.iter().cloned());
    let mut ips = args.additional_ipaddress.clone();
    if !args.cli {
        ips.insert(0, Ipv4Addr::LOCALHOST.into());
    }
    let names = Names {
        common,
        dns,
        ips,
        ..Names::default()
    };
    let issued = authority.issue(&names, !args.cli, lifetime(ctx, args.days));
    let issued = issued
        .map_err(|error| CommandError::new(format!("Error creating the certificate: {error}")))?;
    let certificate = format!("{region}-{role}-{domain}.pem");
    let key = format!("{region}-{role}-{domain}-key.pem");
    write(&issued, &certificate, &key)?;
    ctx.println(format!("==> Using CA file {ca} and CA key {ca_key}"));
    ctx.println(format!("==> {title} Certificate saved to {certificate}"));
    ctx.println(format!("==> {title} Certificate key saved to {key}"));
    Ok(OK)
}

fn show(ctx: &mut Ctx, args: &InfoArgs) -> CommandResult {
    info(ctx, &args.file)
}
