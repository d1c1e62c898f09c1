//! The routers and services that the tags of an instance stand for.
//!
//! Pure.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::error::RouterError;
use super::labels::{Kind, Labels};
use super::options::Options;
use super::router::Name;
use tumen_model::ServiceRegistration;

/// The instances of a service that have the same tags for routes.
#[derive(Debug)]
pub(super) struct Variant {
    pub(super) tags: Vec<String>,
    pub(super) labels: Labels,
    /// Not empty; the newest first.
    pub(super) instances: Vec<ServiceRegistration>,
    /// Since when none has these tags any more. `instances` are then the last ones, as critical.
    pub(super) absent_since: Option<Instant>,
}

/// Where a router leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Destination {
    /// To the instances that have the router, with these options of a service.
    Own(Options),
    /// To the service of this name in other tags of the namespace.
    Other(String),
    /// Its middlewares respond.
    Nowhere,
}

/// Instances, with the options that their tags give a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Servers {
    pub(super) instances: Vec<ServiceRegistration>,
    pub(super) options: Options,
}

impl Variant {
    /// Its routers for Traefik, by name.
    pub(super) fn routers(&self) -> Vec<(Kind, String, Options)> {
        let of_kind = |kind| {
            let routers = self.labels.objects[kind].routers.clone().into_iter();
            routers.map(move |(name, options)| (kind, name, options))
        };
        match self.labels.enable {
            Some(false) => Vec::new(),
            Some(true) if !self.labels.have_routers() => {
                let name = self.instances[0].name.to_ascii_lowercase();
                vec![(Kind::Http, name, Options::default())]
            }
            _ => Kind::ALL.into_iter().flat_map(of_kind).collect(),
        }
    }

    /// Its services by name. Without any in the tags, there is one with the registered name, also as
    /// Traefik spells it.
    pub(super) fn services(&self, kind: Kind) -> BTreeMap<String, Options> {
        let mut all = self.labels.objects[kind].services.clone();
        if all.is_empty() {
            let name = &self.instances[0].name;
            all.extend(
                [dashed(name), name.to_ascii_lowercase()].map(|one| (one, Options::default())),
            );
        }
        // Sidecar proxies pass no datagrams on.
        if let Some(connect) = (kind == Kind::Udp).then_some(false).or(self.labels.connect) {
            for options in all.values_mut() {
                options.set("connect".to_string(), connect.to_string());
            }
        }
        all
    }

    /// The service that a router names, or the only one.
    pub(super) fn destination(
        &self,
        kind: Kind,
        named: Option<&str>,
    ) -> Result<Destination, RouterError> {
        let mut services = self.services(kind);
        let name = match named {
            None if self.labels.objects[kind].services.len() > 1 => {
                return Err(RouterError::SeveralServices);
            }
            None => services.keys().next().cloned().unwrap_or_default(),
            Some("noop@internal") => return Ok(Destination::Nowhere),
            Some(named) => match Name::parse(named)? {
                Name::Near(name) | Name::Tags(name) => name.to_ascii_lowercase(),
                Name::File(_) => return Err(RouterError::NoService(named.to_string())),
            },
        };
        Ok(services
            .remove(&name)
            .map_or(Destination::Other(name), Destination::Own))
    }
}

/// A name as Traefik spells it: its letters and digits, with one dash for whatever is between them.
pub(super) fn dashed(name: &str) -> String {
    let words = name.split(|c: char| !c.is_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_lowercase()
}
