//! `tls ca …`

use uuid::Uuid;

use super::{info, lifetime, write};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use tumen_env::Env;
use tumen_env::tls::{SubjectPart, create_authority};

commands! {
    /// `tls ca …`
    Command {
        Create(CreateArgs) => create,
        Info(InfoArgs) => show,
    }
}

/// Create a certificate authority for a cluster
///
/// Writes DOMAIN-agent-ca.pem and DOMAIN-agent-ca-key.pem. Existing files are never overwritten.
/// Whoever has the key can join the cluster as a server: keep it off the agents' machines.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Domain of the cluster, for the names of the files and for -name-constraint
    #[arg(long, value_name = "DOMAIN", default_value = "nomad")]
    domain: String,
    /// How many days the CA is valid
    #[arg(long, value_name = "N", default_value_t = 1825)]
    days: u32,
    /// Allow certificates only for the domain, localhost and -additional-domain
    #[arg(long)]
    name_constraint: bool,
    /// Allow certificates for this domain, too; can be repeated
    #[arg(long, value_name = "DOMAIN")]
    additional_domain: Vec<String>,
    /// Common name of the CA [default: a unique one]
    #[arg(long, value_name = "NAME")]
    common_name: Option<String>,
    /// Country of the CA
    #[arg(long, value_name = "CODE")]
    country: Option<String>,
    /// Province or state of the CA
    #[arg(long, value_name = "NAME")]
    province: Option<String>,
    /// City of the CA
    #[arg(long, value_name = "NAME")]
    locality: Option<String>,
    /// Street address of the CA
    #[arg(long, value_name = "TEXT")]
    street_address: Option<String>,
    /// Postal code of the CA
    #[arg(long, value_name = "CODE")]
    postal_code: Option<String>,
    /// Organization of the CA
    #[arg(long, value_name = "NAME")]
    organization: Option<String>,
    /// Organizational unit of the CA
    #[arg(long, value_name = "NAME")]
    organizational_unit: Option<String>,
}

/// Show the certificate of a CA
#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// Path of the certificate
    #[arg(value_name = "FILE")]
    file: String,
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    if !args.additional_domain.is_empty() && !args.name_constraint {
        return Err(CommandError::usage(
            "-additional-domain needs -name-constraint",
        ));
    }
    // Authorities with the same name are hard to tell apart in errors and logs.
    let unique = |id: Uuid| format!("Tumen agent CA {}", id.simple());
    let common_name = args.common_name.clone();
    let common_name = common_name.unwrap_or_else(|| unique(Env::real().entropy.uuid()));
    let subject = [
        (SubjectPart::Country, &args.country),
        (SubjectPart::Province, &args.province),
        (SubjectPart::Locality, &args.locality),
        (SubjectPart::StreetAddress, &args.street_address),
        (SubjectPart::PostalCode, &args.postal_code),
        (SubjectPart::Organization, &args.organization),
        (SubjectPart::OrganizationalUnit, &args.organizational_unit),
        (SubjectPart::CommonName, &Some(common_name)),
    ];
    let subject = subject.into_iter();
    let subject = subject.filter_map(|(part, text)| Some((part, text.clone()?)));
    let mut domains = Vec::new();
    if args.name_constraint {
        domains = vec!["localhost".to_owned(), args.domain.clone()];
        domains.extend(args.additional_domain.iter().cloned());
    }
    let issued = create_authority(&subject.collect(), &domains, lifetime(ctx, args.days));
    let issued = issued
        .map_err(|error| CommandError::new(format!("Error creating the authority: {error}")))?;
    let certificate = format!("{}-agent-ca.pem", args.domain);
    let key = format!("{}-agent-ca-key.pem", args.domain);
    write(&issued, &certificate, &key)?;
    ctx.println(format!("==> CA certificate saved to: {certificate}"));
    ctx.println(format!("==> CA certificate key saved to: {key}"));
    Ok(OK)
}

fn show(ctx: &mut Ctx, args: &InfoArgs) -> CommandResult {
    info(ctx, &args.file)
}
