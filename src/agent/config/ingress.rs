//! The `ingress` block of a client.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::values::ConfigReader;
use tumen_model::traffic::EntryPoint;
use tumen_proxy::ingress::{AcmeConfig, Challenge, ConnLimits, DnsWebhook};
use tumen_proxy::routes::tcp::entry_point;

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
const DNS_DELAY: Duration = Duration::from_secs(60);

/// Where requests from outside of the cluster arrive, and where their certificates come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IngressConfig {
    pub address: IpAddr,
    /// Empty: there is no ingress.
    pub entry_points: Vec<EntryPoint>,
    /// Without the certificates in `acme_ca_file`.
    pub acme: Option<AcmeConfig>,
    /// With the certificate of the authority's own server.
    pub acme_ca_file: Option<PathBuf>,
    /// With the authorities of instances that speak HTTPS.
    pub backend_ca_file: Option<PathBuf>,
    pub backend_tls_skip_verify: bool,
    pub limits: ConnLimits,
}

impl ConfigReader<'_> {
    /// `address`: that of the agent.
    pub(super) fn ingress(&mut self, address: IpAddr) -> IngressConfig {
        let entry_points = self.entry_points();
        let email = self.text("client.ingress.acme.email");
        let directory = self.text("client.ingress.acme.directory");
        let directory = directory.or(email.is_some().then(|| LETS_ENCRYPT.to_string()));
        let challenge = self.challenge();
        IngressConfig {
            address,
            entry_points,
            acme: directory.map(|directory| AcmeConfig {
                directory,
                email: email.unwrap_or_default(),
                trusted: Vec::new(),
                challenge,
            }),
            acme_ca_file: self.text("client.ingress.acme.ca_file").map(Into::into),
            backend_ca_file: self.text("client.ingress.backend_ca_file").map(Into::into),
            backend_tls_skip_verify: self.bool("client.ingress.backend_tls_skip_verify", false),
            limits: self.ingress_limits(),
        }
    }

    fn ingress_limits(&mut self) -> ConnLimits {
        let key = "client.ingress.max_conns";
        let all = self.int(key, ConnLimits::default().all);
        if all == 0 {
            self.reject_value(key, "a number above 0");
        }
        let key = "client.ingress.max_conns_per_client";
        ConnLimits {
            all,
            per_address: self.is_set(key).then(|| self.int(key, 0)),
            trusted_proxies: self.ip_ranges("client.ingress.trusted_proxies"),
        }
    }

    fn entry_points(&mut self) -> Vec<EntryPoint> {
        let mut keys = vec![
            (
                EntryPoint::HTTP.to_string(),
                "client.ingress.http".to_string(),
            ),
            (
                EntryPoint::HTTPS.to_string(),
                "client.ingress.https".to_string(),
            ),
        ];
        for name in self.texts("client.ingress.tcp").into_keys() {
            let (name, key) = (entry_point(&name), format!("client.ingress.tcp.{name}"));
            if keys.iter().any(|(taken, _)| *taken == name) {
                self.reject(&key, ": another port has this name");
            }
            keys.push((name, key));
        }
        let all = keys.into_iter().map(|(name, key)| EntryPoint {
            name,
            port: self.int(&key, 0),
            is_udp: false,
        });
        all.filter(|entry| entry.port > 0).collect()
    }

    fn challenge(&mut self) -> Challenge {
        let key = "client.ingress.acme.challenge";
        match (self.text(key).as_deref(), self.dns_webhook()) {
            (None | Some("dns-01"), Some(webhook)) => return Challenge::Dns(webhook),
            (Some("tls-alpn-01"), _) => return Challenge::TlsAlpn,
            (None | Some("http-01"), _) => {}
            (Some("dns-01"), None) => self.reject(key, ": dns-01 needs a dns_webhook"),
            (Some(_), _) => self.reject_value(key, "http-01, tls-alpn-01 or dns-01"),
        }
        Challenge::Http
    }

    fn dns_webhook(&mut self) -> Option<DnsWebhook> {
        let key = "client.ingress.acme.dns_webhook";
        let url = self.text(key)?;
        let is_valid =
            |url: url::Url| matches!(url.scheme(), "http" | "https") && url.password().is_none();
        if !url.parse().is_ok_and(is_valid) {
            self.reject_value(
                key,
                "an HTTP or HTTPS URL; a password belongs in dns_webhook_auth",
            );
        }
        Some(DnsWebhook {
            url,
            credentials: self.text("client.ingress.acme.dns_webhook_auth"),
            delay: self.duration("client.ingress.acme.dns_delay", DNS_DELAY),
        })
    }
}
