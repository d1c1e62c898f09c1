//! The `ingress` block of a client.

use std::net::IpAddr;
use std::path::PathBuf;

use super::HostInfo;
use super::values::ConfigReader;
use tumen_model::text::address::IpRange;
use tumen_proxy::ingress::{AcmeConfig, ConnLimits, Entrance, LogFormat};

/// Where requests from outside of the cluster arrive, and where their certificates come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IngressConfig {
    pub address: IpAddr,
    /// Empty: there is no ingress.
    pub entry_points: Vec<Entrance>,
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
    pub access_log: Option<(PathBuf, LogFormat)>,
}

impl ConfigReader<'_> {
    /// `address`: that of the agent.
    pub(super) fn ingress(&mut self, address: IpAddr, machine: &HostInfo) -> IngressConfig {
        let address = self
            .ip("client.ingress.address", machine)
            .unwrap_or(address);
        let limits = self.ingress_limits();
        let entry_points = self.entry_points(address, &limits.trusted_proxies, machine);
        IngressConfig {
            address,
            entry_points,
            acme: self.acme(),
            acme_ca_file: self.text("client.ingress.acme.ca_file").map(Into::into),
            backend_ca_file: self.text("client.ingress.backend_ca_file").map(Into::into),
            backend_tls_skip_verify: self.bool("client.ingress.backend_tls_skip_verify", false),
            file: self.text("client.ingress.file").map(Into::into),
            limits,
            access_log: self.access_log(),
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
            trusted_proxies: self.ingress_proxies(),
        }
    }

    /// Those of the agent's HTTP API, unless the ingress has its own.
    fn ingress_proxies(&mut self) -> Vec<IpRange> {
        let key = "client.ingress.trusted_proxies";
        if self.is_set(key) {
            return self.ip_ranges(key);
        }
        // A mistake is reported for the HTTP API.
        let errors = self.errors.len();
        let ranges = self.ip_ranges("http_trusted_proxies");
        self.errors.truncate(errors);
        ranges
    }

    fn access_log(&mut self) -> Option<(PathBuf, LogFormat)> {
        let block = "client.ingress.access_log";
        let key = "client.ingress.access_log.format";
        let format = match self.text(key).as_deref() {
            None | Some("common") => LogFormat::Common,
            Some("json") => LogFormat::Json,
            Some(_) => {
                self.reject_value(key, "common or json");
                LogFormat::Common
            }
        };
        let key = "client.ingress.access_log.path";
        if self.is_set(block) && !self.is_set(key) {
            self.reject(block, " needs a path");
        }
        Some((self.path(key, key)?, format))
    }
}
