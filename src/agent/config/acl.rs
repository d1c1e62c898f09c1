//! Reads the block `acl`, and how the identities of tasks are signed.

use std::time::Duration;

use super::values::ConfigReader;
use tumen_model::Secret;
use tumen_server::{AclConfig, Enforcement, IdentityConfig, IntroductionConfig};

impl ConfigReader<'_> {
    pub(super) fn acl(&mut self) -> AclConfig {
        let default = AclConfig::default();
        let (min, max) = default.ttl;
        let ttl: (Duration, Duration) = (
            self.duration("acl.token_min_expiration_ttl", min),
            self.duration("acl.token_max_expiration_ttl", max),
        );
        if ttl.0 > ttl.1 {
            let key = "acl.token_min_expiration_ttl";
            self.reject(key, " is longer than acl.token_max_expiration_ttl");
        }
        let enabled = self.bool("acl.enabled", false);
        let own = self.text("region").unwrap_or_else(|| "global".to_string());
        let authoritative = self.text("server.authoritative_region");
        let is_other = |region: &String| enabled && !region.is_empty() && *region != own;
        // The leader's log says so if it is not a token.
        let token = self.text("acl.replication_token");
        AclConfig {
            enabled,
            authoritative_region: authoritative.filter(is_other),
            replication_token: token.and_then(|text| text.trim().parse().ok().map(Secret)),
            ttl,
            gc: self.duration("server.acl_token_gc_threshold", default.gc),
            ..default
        }
    }

    pub(super) fn identities(&mut self) -> IdentityConfig {
        let key = "server.oidc_issuer";
        let issuer = self.text(key).unwrap_or_default();
        let is_url = |text: &str| {
            url::Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
        };
        if !issuer.is_empty() && !is_url(&issuer) {
            self.reject_value(key, "a URL, such as https://tumen.example.com");
        }
        IdentityConfig {
            region: self.text("region").unwrap_or_else(|| "global".to_string()),
            issuer,
            vault: self.vault_identity(),
            vault_claims: self.vault_claims(),
            introductions: self.introductions(),
        }
    }

    fn introductions(&mut self) -> IntroductionConfig {
        let default = IntroductionConfig::default();
        let key = "server.client_introduction.enforcement";
        let enforcement = match self.text(key).as_deref() {
            None | Some("none") => Enforcement::None,
            Some("warn") => Enforcement::Warn,
            Some("strict") => Enforcement::Strict,
            Some(_) => {
                self.reject_value(key, "none, warn or strict");
                Enforcement::None
            }
        };
        let block = "server.client_introduction";
        IntroductionConfig {
            enforcement,
            ttl: self.duration(&format!("{block}.default_identity_ttl"), default.ttl),
            ttl_max: self.duration(&format!("{block}.max_identity_ttl"), default.ttl_max),
        }
    }
}
