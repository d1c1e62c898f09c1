//! What a certificate says about the hosts that it is for, and why a host has none.

use jiff::Timestamp;

use tumen_env::tls::Certificate;
use tumen_model::variable::Items;

/// The variables with certificates are below this path, each with the items `certificate` and `key`.
pub const PATH: &str = "ingress/certificates/";
/// Each variable below this path is a [`Failure`]. Whoever deletes one causes a new attempt.
pub const FAILURES: &str = "ingress/acme/failures/";

/// The hosts of a certificate, and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostCertificate {
    /// In small letters; one may begin with `*.`.
    hosts: Vec<String>,
    pub from: Timestamp,
    pub until: Timestamp,
}

impl HostCertificate {
    /// Reads a certificate in DER format.
    pub fn read(der: &[u8]) -> Result<Self, String> {
        let certificate = Certificate::read(der)?;
        let hosts = certificate.names.iter();
        Ok(Self {
            hosts: hosts.map(|name| name.to_ascii_lowercase()).collect(),
            from: certificate.not_before,
            until: certificate.not_after,
        })
    }

    /// Whether it is for a host, whose name is in small letters.
    pub fn is_for(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        self.hosts.iter().any(|name| match name.strip_prefix("*.") {
            Some(domain) => parent == Some(domain),
            None => name == host,
        })
    }
}

/// The last attempt to get a certificate, which has given none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Empty: it concerns all hosts.
    pub host: String,
    pub reason: String,
    /// How many attempts in a row have failed.
    pub attempts: u32,
    pub retry_at: Timestamp,
    /// A hash of the configuration with which it was made.
    pub settings: String,
}

impl Failure {
    pub fn read(items: &Items) -> Option<Self> {
        let text = |name: &str| items.get(name).cloned().unwrap_or_default();
        Some(Self {
            host: text("host"),
            reason: text("reason"),
            attempts: text("attempts").parse().ok()?,
            retry_at: text("retry_at").parse().ok()?,
            settings: text("settings"),
        })
    }

    pub fn items(&self) -> Items {
        let items = [
            ("host", self.host.clone()),
            ("reason", self.reason.clone()),
            ("attempts", self.attempts.to_string()),
            ("retry_at", format!("{:.0}", self.retry_at)),
            ("settings", self.settings.clone()),
        ];
        let items = items.into_iter().filter(|(_, value)| !value.is_empty());
        Items(
            items
                .map(|(name, value)| (name.to_string(), value))
                .collect(),
        )
    }
}
