//! The `acme` block of an ingress.

use std::time::Duration;

use super::values::ConfigReader;
use tumen_proxy::ingress::{
    AcmeConfig, Challenge, DnsWebhook, ExternalAccount, is_public_directory,
};

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
const DNS_DELAY: Duration = Duration::from_secs(60);

impl ConfigReader<'_> {
    /// Without the certificates in `ca_file`.
    pub(super) fn acme(&mut self) -> Option<AcmeConfig> {
        let email = self.text("client.ingress.acme.email");
        let directory = self.text("client.ingress.acme.directory");
        let external_account = self.external_account(directory.is_some());
        let directory = directory.or(email.is_some().then(|| LETS_ENCRYPT.to_string()));
        let challenge = self.challenge();
        let is_public = directory.as_deref().is_some_and(is_public_directory);
        let key = "client.ingress.acme.private_names";
        let private_names = self.bool(key, !is_public);
        if private_names && is_public {
            self.reject(key, ": the directory is that of a public CA");
        }
        let needs_resolver = self.bool("client.ingress.acme.require_certresolver", false);
        Some(AcmeConfig {
            directory: directory?,
            email: email.unwrap_or_default(),
            trusted: Vec::new(),
            challenge,
            external_account,
            private_names,
            needs_resolver,
        })
    }

    fn external_account(&mut self, has_directory: bool) -> Option<ExternalAccount> {
        let (id_key, key_key) = (
            "client.ingress.acme.eab_kid",
            "client.ingress.acme.eab_hmac_key",
        );
        match (self.text(id_key), self.text(key_key)) {
            (None, None) => {}
            (Some(_), None) => self.reject(id_key, ": it needs eab_hmac_key"),
            (None, Some(_)) => self.reject(key_key, ": it needs eab_kid"),
            (Some(_), Some(_)) if !has_directory => {
                self.reject(id_key, ": it needs the directory of its CA");
            }
            (Some(id), Some(key)) => match ExternalAccount::new(id, &key) {
                Some(account) => return Some(account),
                None => self.reject(key_key, ": it is not in Base64"),
            },
        }
        None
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
