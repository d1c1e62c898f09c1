//! Traefik's tags of a service: `traefik.http.routers.NAME.OPTION=VALUE`.
//!
//! Pure.

use std::collections::BTreeMap;

use super::options::Options;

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
        options.set(option.to_string(), value.to_string());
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
