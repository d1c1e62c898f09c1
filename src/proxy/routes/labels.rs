//! Traefik's tags of a service: `traefik.http.routers.NAME.OPTION=VALUE`.
//!
//! Pure.

use std::collections::BTreeMap;

/// The options of one object, with their names in small letters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Options(BTreeMap<String, String>);

impl Options {
    pub(super) fn set(&mut self, name: String, value: String) {
        self.0.insert(name, value);
    }

    /// Removes an option.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Removes an option with several values.
    pub(super) fn take_list(&mut self, name: &str) -> Vec<String> {
        let text = self.take(name).unwrap_or_default();
        let values = text.split(',').map(|value| value.trim().to_string());
        values.filter(|value| !value.is_empty()).collect()
    }

    /// Removes an option that is `true` or `false`.
    pub(super) fn take_bool(&mut self, name: &str) -> Result<Option<bool>, String> {
        let parsed = self.take(name).map(|text| match text.trim() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            other => Err(format!("{name}={other} is neither true nor false")),
        });
        parsed.transpose()
    }

    /// Removes an option that is a number.
    pub(super) fn take_number<T: std::str::FromStr>(
        &mut self,
        name: &str,
    ) -> Result<Option<T>, String> {
        let parse = |text: String| {
            let number = text.trim().parse();
            number.map_err(|_| format!("{name}={text} is no valid number"))
        };
        self.take(name).map(parse).transpose()
    }

    /// Removes the options that begin with `prefix`, and returns them without it.
    pub(super) fn take_all(&mut self, prefix: &str) -> Vec<(String, String)> {
        let mut taken = Vec::new();
        self.0
            .retain(|name, value| match name.strip_prefix(prefix) {
                Some(rest) => {
                    taken.push((rest.to_string(), value.clone()));
                    false
                }
                None => true,
            });
        taken
    }

    /// An error if there are options left, which nobody has understood.
    pub(super) fn finish(self) -> Result<(), String> {
        match self.0.keys().next() {
            None => Ok(()),
            Some(left) => Err(format!("the option {left} is not supported")),
        }
    }
}

/// The objects for one protocol, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Objects {
    pub(super) routers: BTreeMap<String, Options>,
    pub(super) services: BTreeMap<String, Options>,
    pub(super) middlewares: BTreeMap<String, Options>,
}

/// The objects in the tags of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Labels {
    pub(super) enable: Option<bool>,
    pub(super) http: Objects,
    pub(super) tcp: Objects,
    /// Tags for Traefik that are not understood.
    pub(super) unknown: Vec<String>,
}

impl Labels {
    pub(super) fn parse(tags: &[String]) -> Self {
        let mut labels = Self::default();
        for tag in tags {
            if let Some(label) = tag.strip_prefix("traefik.")
                && !labels.add(label)
            {
                labels.unknown.push(tag.clone());
            }
        }
        labels
    }

    /// Whether a tag that is not understood may be meant for a router, such as its misspelled
    /// middlewares.
    pub(super) fn are_incomplete(&self) -> bool {
        self.unknown.iter().any(|tag| {
            let protocol = tag.split('.').nth(1).unwrap_or_default();
            ["http", "tcp"].contains(&protocol.to_ascii_lowercase().as_str())
        })
    }

    /// Returns whether the label is understood.
    fn add(&mut self, label: &str) -> bool {
        let (key, value) = label.split_once('=').unwrap_or((label, ""));
        let (key, value) = (key.trim(), value.trim());
        let lower = key.to_ascii_lowercase();
        match lower.as_str() {
            "enable" => {
                self.enable = match value.to_ascii_lowercase().as_str() {
                    "true" | "1" => Some(true),
                    "false" | "0" => Some(false),
                    _ => return false,
                };
                return true;
            }
            // They choose between networks, and between Traefiks.
            "tags" | "docker.network" => return true,
            "consulcatalog.connect" => return value == "false",
            _ => {}
        }
        let (of_protocol, rest) = match lower.split_once('.') {
            Some(("http", rest)) => (&mut self.http, rest),
            Some(("tcp", rest)) => (&mut self.tcp, rest),
            _ => return false,
        };
        let Some((kind, rest)) = rest.split_once('.') else {
            return false;
        };
        let objects = match kind {
            "routers" => &mut of_protocol.routers,
            "services" => &mut of_protocol.services,
            "middlewares" => &mut of_protocol.middlewares,
            _ => return false,
        };
        let Some((name, option)) = rest.split_once('.') else {
            return false;
        };
        let options = objects.entry(name.to_string()).or_default();
        options.0.insert(option.to_string(), value.to_string());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_grouped_by_their_object() {
        let tags = [
            "primary",
            "traefik.enable=true",
            "traefik.http.routers.Web.rule=Host(`a`) && Query(`b=c`)",
            "traefik.http.routers.web.entryPoints = web, websecure",
            "traefik.udp.routers.dns.entrypoints=dns",
        ];
        let labels = Labels::parse(&tags.map(str::to_string));
        assert_eq!(labels.enable, Some(true));
        let mut web = labels.http.routers["web"].clone();
        assert_eq!(web.take("rule").unwrap(), "Host(`a`) && Query(`b=c`)");
        assert_eq!(web.take_list("entrypoints"), ["web", "websecure"]);
        web.finish().unwrap();
        assert_eq!(labels.unknown, [tags[4]]);
    }
}
