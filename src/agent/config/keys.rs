//! Checks that all keys exist and have an effect.

use std::collections::BTreeSet;

use super::schema::{self, KeySupport};
use super::values::ConfigReader;
use tumen_model::ConfigValue;

/// The blocks without any key that has an effect when it is on.
const WITHOUT_EFFECT: [&str; 4] = ["acl", "consul", "reporting", "sentinel"];

impl ConfigReader<'_> {
    pub(super) fn check_keys(&mut self) {
        for (key, setting) in self.settings.iter() {
            match schema::support(key) {
                Some(
                    KeySupport::Supported(_) | KeySupport::NoEffect(_) | KeySupport::Warned(_),
                ) => {}
                Some(KeySupport::Only(values, reason)) => {
                    let value = match &setting.value {
                        ConfigValue::String(text) => text.clone(),
                        ConfigValue::Bool(on) => on.to_string(),
                        ConfigValue::Int(number) => number.to_string(),
                        ConfigValue::Map(entries) if entries.is_empty() => continue, // a block
                        _ => String::new(),
                    };
                    if !values.contains(&&*value) {
                        let at = &setting.at;
                        let expected = values.join(" or ");
                        self.errors
                            .push(format!("{at}: {key} must be {expected}: {reason}"));
                    }
                }
                Some(KeySupport::Refused(reason)) => {
                    self.errors
                        .push(format!("{}: {key} cannot be used: {reason}", setting.at));
                }
                None => {
                    let hint = schema::nearest(key);
                    let hint = hint.map_or(String::new(), |n| format!("; did you mean {n}?"));
                    let (block, name) = key.rsplit_once('.').unwrap_or(("", key));
                    let what = match block {
                        "" => format!("unexpected keys {name}"),
                        block => format!("{block} unexpected keys {name}"),
                    };
                    self.errors.push(format!("{}: {what}{hint}", setting.at));
                }
            }
        }
    }

    /// One warning for each block or key that says why it has no effect. A block that is off needs
    /// none.
    pub(super) fn without_effect(&mut self) -> Vec<String> {
        let mut warned = BTreeSet::new();
        let mut warnings = Vec::new();
        let settings = self.settings;
        for (key, setting) in settings.iter() {
            let Some((pattern, KeySupport::Warned(reason))) = schema::pattern(key) else {
                continue;
            };
            let name = match pattern.strip_suffix(".*").unwrap_or(pattern) {
                block if WITHOUT_EFFECT.contains(&block) => block,
                "plugin" => {
                    let end = key.match_indices('.').nth(1);
                    end.map_or(key.as_str(), |(at, _)| &key[..at])
                }
                _ if matches!(setting.value, ConfigValue::Map(_)) => continue, // a block
                _ => key,
            };
            let is_off = |key: &str| {
                let value = settings.get(key).map(|s| &s.value);
                matches!(value, Some(ConfigValue::Bool(false)))
            };
            if !is_off(key) && !is_off(&format!("{name}.enabled")) && warned.insert(name) {
                let at = &setting.at;
                warnings.push(format!("WARNING: {at}: {name} has no effect: {reason}"));
            }
        }
        warnings
    }
}
