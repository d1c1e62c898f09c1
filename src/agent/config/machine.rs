//! Reads values that depend on the agent's machine: address templates, host names and interfaces.
//!
//! `config validate` often runs on another machine, so it checks only their syntax.

use std::net::IpAddr;

use super::HostInfo;
use super::template::{self, TemplateError};
use super::values::ConfigReader;
use tumen_model::ConfigValue;

/// The keys whose values tools fill in for each machine.
const FILLED_IN: [&str; 12] = [
    "addresses.",
    "advertise.",
    "bind_addr",
    "client.bridge_network_subnet",
    "client.host_ip",
    "client.host_network.",
    "client.host_volume.",
    "client.ingress.address",
    "client.ingress.entry_point.",
    "client.network_interface",
    "server.oidc_issuer",
    "vault.address",
];

impl ConfigReader<'_> {
    /// Adds an error that another machine may not have.
    pub(super) fn reject_here(&mut self, key: &str, reason: &str) {
        if !self.for_any_machine {
            self.reject(key, reason);
        }
    }

    /// Whether a tool is yet to fill in the value, in a file that is only checked.
    pub(super) fn is_unfinished(&self, key: &str) -> bool {
        let Some(ConfigValue::String(text)) = self.settings.get(key).map(|s| &s.value) else {
            return false;
        };
        let is_path = key.starts_with("client.host_volume.") && key.ends_with(".path");
        self.for_any_machine
            && FILLED_IN.iter().any(|start| key.starts_with(start))
            && (is_path || has_placeholder(text))
    }

    /// The text, with the results of its address templates.
    pub(super) fn resolve(&mut self, key: &str, text: &str, machine: &HostInfo) -> Option<String> {
        match template::resolve(text, machine) {
            Ok(text) => return Some(text),
            Err(error @ TemplateError::NoMatch(_)) => self.reject_here(key, &format!(": {error}")),
            Err(error @ TemplateError::Unsupported(_)) => self.reject(key, &format!(": {error}")),
        }
        None
    }

    /// An IP address, or that of a host name.
    pub(super) fn host(&mut self, key: &str, text: &str, machine: &HostInfo) -> Option<IpAddr> {
        let ip = text.trim_matches(['[', ']']).parse().ok();
        let ip = ip.or_else(|| machine.names.get(text).copied());
        if ip.is_none() {
            let reason =
                format!(": `{text}` is not an IP address, and there is no host of that name");
            if is_host_name(text) {
                self.reject_here(key, &reason);
            } else {
                self.reject(key, &reason);
            }
        }
        ip
    }

    /// An IP address, a host name or a template.
    pub(super) fn ip(&mut self, key: &str, machine: &HostInfo) -> Option<IpAddr> {
        let text = self.text(key)?;
        let text = self.resolve(key, &text, machine)?;
        self.host(key, &text, machine)
    }
}

fn is_host_name(text: &str) -> bool {
    let text = text.strip_suffix('.').unwrap_or(text);
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let is_number = |label: &str| label.chars().all(|c| c.is_ascii_digit());
    text.split('.')
        .all(|label| !label.is_empty() && label.chars().all(fits))
        && !text.rsplit('.').next().is_some_and(is_number)
}

/// Such as `${ip}`, `<IP>`, `%%IP%%` or `{{ ansible_host }}`.
fn has_placeholder(text: &str) -> bool {
    match text.split_once("{{") {
        // The functions of address templates have names like `GetPrivateIP`.
        Some((_, inner)) => {
            let mut name = inner.trim_start_matches([' ', '-']).chars();
            let is_function = name.next().is_some_and(|c| c.is_ascii_uppercase())
                && name.next().is_some_and(|c| c.is_ascii_lowercase());
            inner.contains("}}") && !is_function
        }
        None => text.contains(['$', '<', '%', '@', '{']) || text.contains("[["),
    }
}
