//! The `ingress` block of a client.

use std::net::IpAddr;
use std::path::PathBuf;

use super::values::ConfigReader;
use tumen_model::traffic::EntryPoint;
use tumen_proxy::ingress::{AcmeConfig, ConnLimits};
use tumen_proxy::routes::tcp::entry_point;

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
    /// With what tags call `NAME@file`.
    pub file: Option<PathBuf>,
    pub limits: ConnLimits,
}

impl ConfigReader<'_> {
    /// `address`: that of the agent.
    pub(super) fn ingress(&mut self, address: IpAddr) -> IngressConfig {
        let entry_points = self.entry_points();
        IngressConfig {
            address,
            entry_points,
            acme: self.acme(),
            acme_ca_file: self.text("client.ingress.acme.ca_file").map(Into::into),
            backend_ca_file: self.text("client.ingress.backend_ca_file").map(Into::into),
            backend_tls_skip_verify: self.bool("client.ingress.backend_tls_skip_verify", false),
            file: self.text("client.ingress.file").map(Into::into),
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
}
