//! Reads the block `audit`.

use std::path::Path;
use std::time::Duration;

use super::values::ConfigReader;
use crate::log_file::LogFileConfig;
use tumen_http::AuditFilter;
use tumen_model::ConfigValue;

/// The audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    pub file: LogFileConfig,
    /// Whether requests fail that cannot be logged.
    pub enforced: bool,
    pub filters: Vec<AuditFilter>,
}

const SINK: &str = "audit.sink";
const FILTER: &str = "audit.filter";
const SINK_KEYS: [&str; 8] = [
    "type",
    "format",
    "delivery_guarantee",
    "path",
    "mode",
    "rotate_bytes",
    "rotate_duration",
    "rotate_max_files",
];
const FILTER_KEYS: [&str; 4] = ["type", "endpoints", "operations", "stages"];

impl ConfigReader<'_> {
    /// `None`: there is no audit log.
    pub(super) fn audit(&mut self, data_dir: Option<&Path>) -> Option<AuditConfig> {
        let enabled = self.bool("audit.enabled", false);
        let sinks = self.labels(SINK, &SINK_KEYS);
        if sinks.len() > 1 {
            self.reject_as(&sinks[1], "audit can have only one sink");
        }
        let sink = sinks.first().cloned().unwrap_or_else(|| SINK.to_owned());
        let file = self.audit_file(&sink, data_dir);
        let enforced = self.one_of(
            &format!("{sink}.delivery_guarantee"),
            "enforced",
            &["best-effort"],
        );
        let filters = self.labels(FILTER, &FILTER_KEYS);
        let filters = filters.iter().map(|filter| self.audit_filter(filter));
        let filters = filters.collect();
        enabled.then_some(AuditConfig {
            file,
            enforced,
            filters,
        })
    }

    /// The full names of the labelled blocks, whose keys must be known.
    fn labels(&mut self, block: &str, known: &[&str]) -> Vec<String> {
        let mut found: Vec<String> = Vec::new();
        let settings = self.settings;
        for (key, setting) in settings.below(block) {
            let (label, name) = key.split_once('.').unwrap_or((key, ""));
            let label = format!("{block}.{label}");
            if !found.contains(&label) {
                found.push(label);
            }
            let is_block = name.is_empty() && matches!(setting.value, ConfigValue::Map(_));
            if !is_block && !known.contains(&name) {
                let known = known.join(", ");
                self.reject(
                    &format!("{block}.{key}"),
                    &format!(" is unknown: there are {known}"),
                );
            }
        }
        found
    }

    /// Whether the value is `default`; it can only be that or one of `others`.
    fn one_of(&mut self, key: &str, default: &str, others: &[&str]) -> bool {
        let value = self.text(key);
        let value = value.as_deref().unwrap_or(default);
        if value != default && !others.contains(&value) {
            let all = [&[default], others].concat().join(" or ");
            self.reject_value(key, &all);
        }
        value == default
    }

    fn audit_file(&mut self, sink: &str, data_dir: Option<&Path>) -> LogFileConfig {
        let key = |name: &str| format!("{sink}.{name}");
        self.one_of(&key("type"), "file", &[]);
        self.one_of(&key("format"), "json", &[]);
        let path = self.path(&key("path"), &key("path"));
        let path = path.map(|path| {
            if path.is_dir() {
                path.join("audit.log")
            } else {
                path
            }
        });
        if path.is_none() && data_dir.is_none() && self.bool("audit.enabled", false) {
            let error = format!("{} must be set in dev mode", key("path"));
            self.reject_as("audit.enabled", &error);
        }
        let default = || {
            data_dir
                .unwrap_or(Path::new("/"))
                .join("audit")
                .join("audit.log")
        };
        let mode = self.text(&key("mode"));
        let mode = mode.map(|mode| {
            u32::from_str_radix(&mode, 8)
                .ok()
                .filter(|mode| *mode <= 0o777)
        });
        if mode == Some(None) {
            self.reject_value(&key("mode"), "the permissions of a file, such as \"0600\"");
        }
        let files: i64 = self.int(&key("rotate_max_files"), 0);
        LogFileConfig {
            path: path.unwrap_or_else(default),
            bytes_max: self.int(&key("rotate_bytes"), 0),
            duration_max: self.duration(&key("rotate_duration"), Duration::from_secs(24 * 3600)),
            files_max: usize::try_from(files).ok().filter(|files| *files > 0),
            mode: mode.flatten().unwrap_or(0o600),
        }
    }

    fn audit_filter(&mut self, filter: &str) -> AuditFilter {
        let key = |name: &str| format!("{filter}.{name}");
        self.one_of(&key("type"), "HTTPEvent", &[]);
        AuditFilter {
            endpoints: self.list(&key("endpoints")),
            methods: self.list(&key("operations")),
            stages: self.list(&key("stages")),
        }
    }
}
