//! Tells the certificates that were ordered from those of the operator.
//!
//! Pure.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use sha2::{Digest, Sha256};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::X509Certificate;

use crate::ingress::variables::to_items;
use crate::routes::certificate::PATH;
use tumen_env::tls::Certificate;
use tumen_model::Variable;
use tumen_model::variable::{Items, check_path};

/// How every key of an order begins: it is on the curve P-256, in PKCS#8.
const KEY_START: &str = "-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEH";

/// Where a stored certificate is from.
#[derive(Clone, Debug, Default)]
pub(in crate::ingress) struct Origin {
    source: Source,
    /// Its name at the authority (RFC 9773, 4.1), if it has what that is made of.
    pub(super) id: Option<String>,
    /// Until then, the authority's advice does not make it due.
    pub(super) keep_until: Option<Timestamp>,
}

#[derive(Clone, Debug, Default)]
enum Source {
    #[default]
    Operator,
    Directory(String),
    /// The variable names no directory, but is in all else like those that older versions stored.
    Unmarked,
}

impl Origin {
    pub(in crate::ingress) fn of(variable: &Variable, der: &[u8]) -> Self {
        let parsed = x509_parser::parse_x509_certificate(der);
        let (Ok((_, parsed)), Ok(read)) = (parsed, Certificate::read(der)) else {
            return Self::default();
        };
        let item = |name: &str| variable.items.get(name).map_or("", String::as_str);
        // Whoever edits the variable may leave the other items as they are.
        let source = if item("serial") == read.serial {
            Source::Directory(item("directory").to_string())
        } else if variable.items.0.len() == 2
            && matches!(&read.names[..], [host] if path(PATH, host) == variable.meta.path)
            && item("key").starts_with(KEY_START)
            && read.issuer != read.subject
        {
            Source::Unmarked
        } else {
            Source::Operator
        };
        Self {
            source,
            id: renewal_id(&parsed),
            keep_until: item("keep_until").parse().ok(),
        }
    }

    /// The directory from which it was ordered; `None`: it is the operator's. `unmarked`: the one that
    /// older versions used, if any.
    pub(super) fn directory<'a>(&'a self, unmarked: &'a str) -> Option<&'a str> {
        match &self.source {
            Source::Operator => None,
            Source::Directory(directory) => Some(directory),
            Source::Unmarked => Some(unmarked).filter(|known| !known.is_empty()),
        }
    }
}

/// The items that mark a certificate as ordered.
pub(super) fn marks(of: &Certificate, directory: &str, keep_until: Option<Timestamp>) -> Items {
    let items = [
        ("directory", directory.to_string()),
        ("serial", of.serial.clone()),
    ];
    let kept = keep_until.map(|time| ("keep_until", format!("{time:.0}")));
    to_items(items.into_iter().chain(kept))
}

/// The variable for a host below `dir`.
pub(super) fn path(dir: &str, host: &str) -> String {
    let path = format!("{dir}{}", host.replace('.', "~").replace('*', "_"));
    match check_path(&path) {
        Ok(()) => path,
        Err(_) => hashed_path(dir, host),
    }
}

/// The one for a host whose name is too long, or taken by the operator.
pub(super) fn hashed_path(dir: &str, host: &str) -> String {
    format!("{dir}{:x}", Sha256::digest(host))
}

fn renewal_id(certificate: &X509Certificate<'_>) -> Option<String> {
    let mut extensions = certificate.iter_extensions();
    let key = extensions.find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(of) => of.key_identifier.as_ref(),
        _ => None,
    })?;
    let parts = [key.0, certificate.raw_serial()];
    Some(parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join("."))
}
