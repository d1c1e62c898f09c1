//! `tls …`

mod ca;
mod cert;

use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use jiff::Timestamp;

use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::output::table;
use tumen_env::tls::{Certificate, Issued, Lifetime, certificates};
use tumen_model::error_chain;

commands! {
    /// `tls …`
    Command {
        /// Create and show a certificate authority
        #[command(subcommand)]
        Ca(ca::Command) => ca::Command::run,
        /// Create and show certificates of agents and users
        #[command(subcommand)]
        Cert(cert::Command) => cert::Command::run,
    }
}

fn lifetime(ctx: &Ctx, days: u32) -> Lifetime {
    let from = Timestamp::from_nanosecond(ctx.now().into()).unwrap_or_default();
    Lifetime::days(from, days)
}

/// Writes a certificate and its key, unless one of the files exists.
fn write(issued: &Issued, certificate: &str, key: &str) -> Result<(), CommandError> {
    if let Some(name) = [certificate, key]
        .iter()
        .find(|name| Path::new(name).exists())
    {
        return Err(exists(name));
    }
    create(key, &issued.key, 0o600)?;
    create(certificate, &issued.certificate, 0o644)
}

fn create(name: &str, text: &str, mode: u32) -> Result<(), CommandError> {
    let mut options = std::fs::OpenOptions::new();
    let file = options.write(true).create_new(true).mode(mode).open(name);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => exists(name),
        _ => CommandError::new(format!("Failed to write '{name}': {error}")),
    })
}

fn exists(name: &str) -> CommandError {
    CommandError::new(format!("File '{name}' already exists"))
}

/// Prints what the certificate in a file says.
fn info(ctx: &mut Ctx, file: &str) -> CommandResult {
    let failed = |why: String| CommandError::new(format!("Error reading certificate: {why}"));
    let found = certificates(file.as_ref()).map_err(|error| failed(error_chain(&error)))?;
    let certificate = Certificate::read(&found[0]).map_err(failed)?;
    let (ips, names): (Vec<&str>, Vec<&str>) = certificate
        .names
        .iter()
        .map(String::as_str)
        .partition(|name| name.parse::<std::net::IpAddr>().is_ok());
    let expires = certificate
        .not_after
        .strftime("%F %T +0000 UTC")
        .to_string();
    let rows = table(["Serial Number", &certificate.serial]).bare().rows([
        vec!["Issuer".to_owned(), certificate.issuer],
        vec!["Subject".to_owned(), certificate.subject],
        vec!["Expiry Date".to_owned(), expires],
        vec!["DNS Names".to_owned(), format!("[{}]", names.join(" "))],
        vec!["IP Addresses".to_owned(), format!("[{}]", ips.join(" "))],
    ]);
    ctx.println(rows.render());
    Ok(OK)
}
