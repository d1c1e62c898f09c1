//! Reads the settings of secure clusters.

use std::time::Duration;

use super::values::ConfigReader;
use tumen_model::JoinToken;

/// The settings of a member of a secure cluster.
pub(super) struct Secure {
    pub(super) on: bool,
    pub(super) token: Option<JoinToken>,
    pub(super) certificate_ttl: Duration,
}

/// The shortest life of a certificate.
const TTL_MIN: Duration = Duration::from_secs(30);

impl ConfigReader<'_> {
    pub(super) fn secure(&mut self, dev: bool) -> Secure {
        let token = self.text("join_token").map(|text| text.parse());
        if let Some(Err(error)) = &token {
            self.reject("join_token", &format!(": {error}"));
        }
        let token: Option<JoinToken> = token.and_then(Result::ok);
        let on = self.bool("secure", false) || token.is_some();
        if on && dev {
            self.errors
                .push("an agent in dev mode cannot belong to a secure cluster".to_string());
        }
        let certificate_ttl = self.duration("certificate_ttl", Duration::from_secs(90 * 24 * 3600));
        if certificate_ttl < TTL_MIN {
            self.reject_value("certificate_ttl", "at least 30s");
        }
        Secure {
            on,
            token,
            certificate_ttl,
        }
    }
}
