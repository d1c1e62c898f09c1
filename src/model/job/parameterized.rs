//! Jobs that run once for each dispatch, with its payload and metadata.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The longest payload, in bytes.
const PAYLOAD_MAX: usize = 16 * 1024;

/// What a dispatch of the job must and may contain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameterized {
    pub payload: PayloadRule,
    pub meta_required: Vec<String>,
    pub meta_optional: Vec<String>,
}

/// Whether a dispatch has a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PayloadRule {
    Optional,
    Required,
    Forbidden,
}

/// What a job was dispatched with, besides its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dispatch {
    pub payload: Bytes,
    /// Of several dispatches with the same token, only the first one creates a job.
    pub idempotency_token: String,
}

impl PayloadRule {
    /// The name in job files and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Optional => "optional",
            Self::Required => "required",
            Self::Forbidden => "forbidden",
        }
    }

    /// The rule with this name.
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Optional, Self::Required, Self::Forbidden];
        all.into_iter().find(|rule| rule.as_str() == name)
    }
}

impl Parameterized {
    /// The keys that are both required and optional.
    pub fn ambiguous_keys(&self) -> Vec<&str> {
        let keys = self.meta_required.iter().map(String::as_str);
        keys.filter(|key| self.meta_optional.iter().any(|k| k == key))
            .collect()
    }

    /// Why a dispatch is refused.
    pub fn refusal(&self, payload: &[u8], meta: &BTreeMap<String, String>) -> Option<String> {
        match self.payload {
            PayloadRule::Required if payload.is_empty() => {
                return Some("Payload is not provided but required by parameterized job".into());
            }
            PayloadRule::Forbidden if !payload.is_empty() => {
                return Some("Payload provided but forbidden by parameterized job".into());
            }
            PayloadRule::Optional | PayloadRule::Required | PayloadRule::Forbidden => {}
        }
        if payload.len() > PAYLOAD_MAX {
            let len = payload.len();
            return Some(format!(
                "Payload exceeds maximum size; {len} > {PAYLOAD_MAX}"
            ));
        }
        let required: BTreeSet<&String> = self.meta_required.iter().collect();
        let unknown = |key: &&String| !required.contains(key) && !self.meta_optional.contains(key);
        let unknown: Vec<&str> = meta.keys().filter(unknown).map(String::as_str).collect();
        if !unknown.is_empty() {
            let keys = unknown.join(" ");
            return Some(format!(
                "Dispatch request included unpermitted metadata keys: [{keys}]"
            ));
        }
        let missing = required.into_iter().filter(|key| !meta.contains_key(*key));
        let missing: Vec<&str> = missing.map(String::as_str).collect();
        (!missing.is_empty()).then(|| {
            let keys = missing.join(" ");
            format!("Dispatch did not provide required meta keys: [{keys}]")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dispatch_must_match_the_parameters() {
        let keys = |keys: &[&str]| keys.iter().map(ToString::to_string).collect::<Vec<_>>();
        let mut job = Parameterized {
            payload: PayloadRule::Optional,
            meta_required: keys(&["file", "by"]),
            meta_optional: keys(&["quality"]),
        };
        let meta = |keys: &[&str]| {
            keys.iter()
                .map(|k| (k.to_string(), String::new()))
                .collect()
        };
        let refusal = |job: &Parameterized, payload: usize, given: &[&str]| {
            job.refusal(&vec![0; payload], &meta(given))
                .unwrap_or_default()
        };
        assert_eq!(refusal(&job, 16_384, &["file", "by", "quality"]), "");
        assert_eq!(
            refusal(&job, 0, &["file", "b", "a"]),
            "Dispatch request included unpermitted metadata keys: [a b]"
        );
        assert_eq!(
            refusal(&job, 0, &["quality"]),
            "Dispatch did not provide required meta keys: [by file]"
        );
        assert_eq!(
            refusal(&job, 17_000, &[]),
            "Payload exceeds maximum size; 17000 > 16384"
        );
        job.payload = PayloadRule::Required;
        assert!(refusal(&job, 0, &["file", "by"]).contains("required by"));
        job.payload = PayloadRule::Forbidden;
        assert!(refusal(&job, 1, &["file", "by"]).contains("forbidden by"));
    }
}
