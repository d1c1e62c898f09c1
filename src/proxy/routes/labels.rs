//! Traefik's tags of a service: `traefik.http.routers.NAME.OPTION=VALUE`.
//!
//! Pure.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use super::options::{Options, boolean};
use super::traefik1;

/// What a router forwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Http,
    Tcp,
    Udp,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Http, Self::Tcp, Self::Udp];

    /// What messages call its routers.
    pub(super) fn router(self) -> &'static str {
        match self {
            Self::Http => "router",
            Self::Tcp => "TCP router",
            Self::Udp => "UDP router",
        }
    }
}

/// One value for each [`Kind`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Protocols<T>([T; 3]);

impl<T> Index<Kind> for Protocols<T> {
    type Output = T;

    fn index(&self, kind: Kind) -> &T {
        &self.0[kind as usize]
    }
}

impl<T> IndexMut<Kind> for Protocols<T> {
    fn index_mut(&mut self, kind: Kind) -> &mut T {
        &mut self.0[kind as usize]
    }
}

/// The objects for one protocol, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Objects {
    pub(super) routers: BTreeMap<String, Options>,
    pub(super) services: BTreeMap<String, Options>,
    pub(super) middlewares: BTreeMap<String, Options>,
}

/// The objects in the tags of an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Labels {
    pub(super) enable: Option<bool>,
    /// Whether it is to be reached through the service mesh.
    pub(super) connect: Option<bool>,
    pub(super) objects: Protocols<Objects>,
    /// Whether a tag that is not understood may be meant for a router, such as its misspelled
    /// middlewares.
    pub(super) are_incomplete: bool,
    /// The tags without effect, each with the reason.
    pub(super) notes: Vec<String>,
}

impl Labels {
    pub(super) fn parse(tags: &[String]) -> Self {
        let (mut labels, mut old) = (Self::default(), Options::default());
        for tag in tags {
            let Some(label) = tag.strip_prefix("traefik.") else {
                continue;
            };
            let (key, value) = label.split_once('=').unwrap_or((label, ""));
            let (key, value) = (key.trim().to_ascii_lowercase(), value.trim());
            // With other characters, it is more likely to have the wrong one in place of `=`.
            let is_word = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            if label.chars().all(is_word) {
                labels.notes.push(format!("{tag}: the tag has no value"));
            } else if traefik1::has(&key) {
                old.set(key, value.to_string());
            } else if !label.contains('=') || labels.add(&key, value).is_none() {
                labels.are_incomplete |= key.starts_with("http.") || key.starts_with("tcp.");
                labels
                    .notes
                    .push(format!("{tag}: the tag is not supported"));
            }
        }
        traefik1::translate(old, &mut labels);
        labels
    }

    /// Whether they ask for a route.
    pub(super) fn have_routers(&self) -> bool {
        Kind::ALL
            .iter()
            .any(|kind| !self.objects[*kind].routers.is_empty())
    }

    /// `None`: the label is not understood.
    fn add(&mut self, key: &str, value: &str) -> Option<()> {
        match key {
            "enable" => self.enable = Some(boolean(value)?),
            "consulcatalog.connect" => self.connect = Some(boolean(value)?),
            // Each instance is only in the routes of its own tags anyway.
            "nomad.canary" | "consulcatalog.canary" => drop(boolean(value)?),
            // They choose between networks, and between Traefiks.
            "tags" | "docker.network" => {}
            _ => {
                let mut parts = key.splitn(4, '.');
                let objects = &mut self.objects[match parts.next()? {
                    "http" => Kind::Http,
                    "tcp" => Kind::Tcp,
                    "udp" => Kind::Udp,
                    _ => return None,
                }];
                let objects = match parts.next()? {
                    "routers" => &mut objects.routers,
                    "services" => &mut objects.services,
                    "middlewares" => &mut objects.middlewares,
                    _ => return None,
                };
                let (name, option) = (parts.next()?, parts.next()?);
                let options = objects.entry(name.to_string()).or_default();
                options.set(option.to_string(), value.to_string());
            }
        }
        Some(())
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
            "traefik.http.services.web.loadbalancer.sticky",
            "traefik.sctp.routers.dns.entrypoints=dns",
        ];
        let labels = Labels::parse(&tags.map(str::to_string));
        assert_eq!(labels.enable, Some(true));
        let mut web = labels.objects[Kind::Http].routers["web"].clone();
        assert_eq!(web.take("rule").unwrap(), "Host(`a`) && Query(`b=c`)");
        assert_eq!(web.take_list("entrypoints"), ["web", "websecure"]);
        web.finish().unwrap();
        let notes = [
            format!("{}: the tag has no value", tags[4]),
            format!("{}: the tag is not supported", tags[5]),
        ];
        assert_eq!(labels.notes, notes);
        assert!(!labels.are_incomplete);
        let colon = ["traefik.http.routers.web.middlewares:auth".to_string()];
        assert!(Labels::parse(&colon).are_incomplete);
    }
}
