//! What the operator has defined for the tags of all services, which call it `NAME@file`.
//!
//! Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::backend::Transports;
use super::entry::Entry;
use super::error::RouterError;
use super::labels::{Kind, Protocols};
use super::options::Options;
use super::router::{Scope, middlewares};
use super::tls_options::TlsOptions;
use super::transport::Transport;

/// The sections of Traefik's dynamic configuration that are read.
const HTTP_MIDDLEWARES: &str = "http.middlewares";
const TCP_MIDDLEWARES: &str = "tcp.middlewares";
const TRANSPORTS: &str = "http.serverstransports";
const TLS_OPTIONS: &str = "tls.options";

/// The objects of the operator's file, by their names in small letters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definitions {
    pub(super) middlewares: Protocols<BTreeMap<String, Options>>,
    pub(super) transports: Transports,
    pub(super) tls_options: BTreeMap<String, Arc<Options>>,
}

/// What is wrong with the operator's file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    #[error(
        "{0} is not supported: the file may have http.middlewares, tcp.middlewares, \
         http.serversTransports and tls.options"
    )]
    Section(String),
    #[error("{section}.{name}: {reason}")]
    Invalid {
        section: &'static str,
        name: String,
        reason: String,
    },
}

impl Definitions {
    /// The attribute of a node that has the [`names`](Self::names) in its file.
    pub const ATTRIBUTE: &str = "tumen.ingress.file";

    /// Reads the values of a file, each with the keys that lead to it. It must have the middlewares of
    /// `entries`.
    pub fn new(
        values: Vec<(Vec<String>, String)>,
        entries: &[Entry],
    ) -> Result<Self, DefinitionError> {
        let mut found = Self::default();
        for (keys, value) in values {
            let keys: Vec<_> = keys.iter().map(|key| key.to_ascii_lowercase()).collect();
            let section = keys[..keys.len().min(2)].join(".");
            let Some(name) = keys.get(2) else {
                if value.is_empty() {
                    continue;
                }
                return Err(DefinitionError::Section(section));
            };
            let options = found.object(&section, name);
            let options = options.ok_or(DefinitionError::Section(section))?;
            if keys.len() > 3 || !value.is_empty() {
                // The users of a file are added to the others.
                let option = keys[3..].join(".");
                let all: Vec<_> = options.take(&option).into_iter().chain([value]).collect();
                options.set(option, all.join(","));
            }
        }
        found.check(entries)?;
        Ok(found)
    }

    fn object(&mut self, section: &str, name: &str) -> Option<&mut Options> {
        let name = name.to_string();
        Some(match section {
            HTTP_MIDDLEWARES => self.middlewares[Kind::Http].entry(name).or_default(),
            TCP_MIDDLEWARES => self.middlewares[Kind::Tcp].entry(name).or_default(),
            TRANSPORTS => self.transports.entry(name).or_default(),
            TLS_OPTIONS => Arc::make_mut(self.tls_options.entry(name).or_default()),
            _ => return None,
        })
    }

    /// A mistake is the operator's to mend, so it is found now, and not when a job uses the object.
    fn check(&self, entries: &[Entry]) -> Result<(), DefinitionError> {
        let invalid = |section, name: &String, reason: String| DefinitionError::Invalid {
            section,
            name: name.clone(),
            reason,
        };
        for (section, kind) in [(HTTP_MIDDLEWARES, Kind::Http), (TCP_MIDDLEWARES, Kind::Tcp)] {
            for name in self.middlewares[kind].keys() {
                let found = middlewares(&[format!("{name}@file")], &Scope::of_file(self, kind));
                found.map_err(|error| match error {
                    RouterError::Middleware { name, reason } => {
                        invalid(section, &name, reason.to_string())
                    }
                    other => invalid(section, name, other.to_string()),
                })?;
            }
        }
        for (name, options) in &self.transports {
            Transport::parse(options.clone())
                .map_err(|error| invalid(TRANSPORTS, name, error.to_string()))?;
        }
        for (name, options) in &self.tls_options {
            let parsed = TlsOptions::parse(Options::clone(options));
            parsed.map_err(|error| invalid(TLS_OPTIONS, name, error.to_string()))?;
        }
        for entry in entries {
            let found = middlewares(&entry.middlewares, &Scope::of_file(self, Kind::Http));
            found.map_err(|error| invalid("entry_point", &entry.name, error.to_string()))?;
        }
        Ok(())
    }

    /// The names of all objects.
    pub fn names(&self) -> String {
        let sections: [(_, Vec<_>); 4] = [
            (
                HTTP_MIDDLEWARES,
                self.middlewares[Kind::Http].keys().collect(),
            ),
            (
                TCP_MIDDLEWARES,
                self.middlewares[Kind::Tcp].keys().collect(),
            ),
            (TRANSPORTS, self.transports.keys().collect()),
            (TLS_OPTIONS, self.tls_options.keys().collect()),
        ];
        let names = sections
            .iter()
            .flat_map(|(section, names)| names.iter().map(move |name| format!("{section}:{name}")));
        names.collect::<Vec<_>>().join(",")
    }

    /// Objects without effect under these [`names`](Self::names): enough to list the routes that nodes
    /// have, without the secrets in their files.
    pub fn named<'a>(lists: impl IntoIterator<Item = &'a str>) -> Self {
        let mut found = Self::default();
        let names = lists.into_iter().flat_map(|list| list.split(','));
        for (section, name) in names.filter_map(|name| name.split_once(':')) {
            if let Some(options) = found.object(section, name)
                && [HTTP_MIDDLEWARES, TCP_MIDDLEWARES].contains(&section)
            {
                options.set("chain.middlewares".to_string(), String::new());
            }
        }
        found
    }
}
