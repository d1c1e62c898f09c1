//! Entry points: which routes are at which port of an ingress.
//!
//! Pure.

use tumen_model::traffic::EntryPoint;

/// Traefik's names of the entry points with and without TLS, by convention.
const SECURE: [&str; 4] = ["websecure", "https", "web-secure", "web_secure"];
const PLAIN: [&str; 3] = ["web", "http", "insecure"];

/// An entry point, as routes see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// In the spelling of [`entry_point`].
    pub name: String,
    pub port: u16,
    /// Whether it serves the HTTP routers that name no entry point.
    pub is_default: bool,
    /// Whether it serves such TCP routers.
    pub is_tcp_default: bool,
    /// Whether all its HTTP routers have TLS.
    pub is_secure: bool,
    /// Those of the operator's file that act before the ones of each HTTP router.
    pub middlewares: Vec<String>,
}

impl Entry {
    /// `websecure` or `web`, without settings of their own.
    pub fn standard(is_secure: bool) -> Self {
        let (name, port) = if is_secure {
            (EntryPoint::HTTPS, 443)
        } else {
            (EntryPoint::HTTP, 80)
        };
        Self::from(&EntryPoint {
            name: name.to_string(),
            port,
            is_udp: false,
        })
    }

    /// Whether it is in a list of names, or of `:PORT`.
    pub(super) fn is_in(&self, entry_points: &[String]) -> bool {
        entry_points
            .iter()
            .any(|name| match name.strip_prefix(':') {
                Some(port) => port.parse() == Ok(self.port),
                None => *name == self.name,
            })
    }
}

/// An entry point that has only a name and a port.
impl From<&EntryPoint> for Entry {
    fn from(entry: &EntryPoint) -> Self {
        Self {
            name: entry.name.clone(),
            port: entry.port,
            is_default: entry.is_udp
                || [EntryPoint::HTTP, EntryPoint::HTTPS].contains(&entry.name.as_str()),
            is_tcp_default: entry.name != EntryPoint::HTTP,
            is_secure: entry.name == EntryPoint::HTTPS,
            middlewares: Vec::new(),
        }
    }
}

/// The one spelling of the name of an entry point.
pub fn entry_point(name: &str) -> String {
    match name.to_ascii_lowercase() {
        name if SECURE.contains(&name.as_str()) => EntryPoint::HTTPS.to_string(),
        name if PLAIN.contains(&name.as_str()) => EntryPoint::HTTP.to_string(),
        name => name,
    }
}
