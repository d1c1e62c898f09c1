//! What a certificate says about the hosts that it is for.

use jiff::Timestamp;

use tumen_env::tls::Certificate;

/// The variables with certificates are below this path, each with the items `certificate` and `key`.
pub const PATH: &str = "ingress/certificates/";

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
