//! The proxies that the environment names.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use parking_lot::Mutex;
use url::Url;

use super::no_proxy::NoProxy;
use super::{InvalidProxy, ProxyError, ProxyFault, Scheme, Target};
use tumen_model::job::artifact::percent_decoded;
use tumen_model::text::address::join_host_port;

/// The variables for HTTP, for HTTPS and for the exceptions. Of each pair, the first that is not empty
/// counts.
pub const PROXY_VARIABLES: [[&str; 2]; 3] = [
    ["HTTP_PROXY", "http_proxy"],
    ["HTTPS_PROXY", "https_proxy"],
    ["NO_PROXY", "no_proxy"],
];

/// How many servers are remembered as needing their proxy.
const NEEDED_MAX: usize = 64;

/// Which proxy is for which server. The default has none.
#[derive(Debug, Default)]
pub struct Proxies {
    http: Option<Result<Proxy, InvalidProxy>>,
    https: Option<Result<Proxy, InvalidProxy>>,
    exceptions: NoProxy,
    /// The servers to which the last connection went through a proxy.
    needed: Mutex<BTreeSet<String>>,
}

impl Proxies {
    /// Those of this process's environment.
    pub fn of_process() -> Self {
        Self::read(&|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    /// Reads the [`PROXY_VARIABLES`].
    pub fn read(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let set = |name| Some((name, variable(name).filter(|v| !v.trim().is_empty())?));
        let [http, https, exceptions] = PROXY_VARIABLES.map(|pair| pair.into_iter().find_map(set));
        let is_cgi = set("REQUEST_METHOD").is_some();
        Self {
            http: http.map(|(name, value)| match name {
                "HTTP_PROXY" if is_cgi => Err(InvalidProxy::Cgi),
                _ => Proxy::parse(name, &value),
            }),
            https: https.map(|(name, value)| Proxy::parse(name, &value)),
            exceptions: NoProxy::parse(&exceptions.unwrap_or_default().1),
            needed: Mutex::default(),
        }
    }

    /// What is wrong with the variables.
    pub fn problems(&self) -> impl Iterator<Item = &InvalidProxy> {
        let both = self.http.iter().chain(&self.https);
        both.filter_map(|proxy| proxy.as_ref().err())
    }

    /// Whether a proxy is set for a server.
    pub fn apply_to(&self, target: Target<'_>) -> bool {
        self.of(target).is_some()
    }

    pub(super) fn of(&self, target: Target<'_>) -> Option<Result<&Proxy, &InvalidProxy>> {
        let proxy = match target.scheme {
            Scheme::Http | Scheme::WebSocket => self.http.as_ref()?,
            Scheme::Https => self.https.as_ref()?,
        };
        (!self.exceptions.contains(target.host, target.port)).then_some(proxy.as_ref())
    }

    pub(super) fn was_needed(&self, target: Target<'_>) -> bool {
        self.needed.lock().contains(&target.to_string())
    }

    pub(super) fn set_needed(&self, target: Target<'_>, is_needed: bool) {
        let mut needed = self.needed.lock();
        if !is_needed {
            needed.remove(&target.to_string());
        } else if needed.len() < NEEDED_MAX {
            needed.insert(target.to_string());
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Proxy {
    variable: &'static str,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) has_tls: bool,
    /// The value of `Proxy-Authorization`, which `Debug` hides.
    pub(super) login: Option<HeaderValue>,
}

impl Proxy {
    fn parse(variable: &'static str, value: &str) -> Result<Self, InvalidProxy> {
        let value = value.trim();
        let url = if value.contains("://") {
            Url::parse(value)
        } else {
            Url::parse(&format!("http://{value}"))
        };
        let url = url.map_err(|_| InvalidProxy::Malformed(variable))?;
        let Some(target) = Target::of(&url) else {
            return Err(if url.scheme().starts_with("socks") {
                InvalidProxy::Socks(variable)
            } else {
                InvalidProxy::Scheme(variable)
            });
        };
        // In `http://me:12/34@host`, the user and the start of the password pass for host and port.
        if url[url::Position::BeforePath..].contains('@') {
            return Err(InvalidProxy::Malformed(variable));
        }
        Ok(Self {
            variable,
            host: target.host.to_owned(),
            port: target.port,
            has_tls: target.scheme == Scheme::Https,
            login: login(&url),
        })
    }

    /// What a status other than success means.
    pub(super) fn refusal(&self, status: StatusCode) -> ProxyFault {
        match (status, &self.login) {
            (StatusCode::PROXY_AUTHENTICATION_REQUIRED, None) => ProxyFault::NoLogin,
            (StatusCode::PROXY_AUTHENTICATION_REQUIRED, Some(_)) => ProxyFault::WrongLogin,
            _ => ProxyFault::Refused(status),
        }
    }

    pub(super) fn failed(&self, fault: ProxyFault) -> ProxyError {
        ProxyError::Failed {
            address: join_host_port(&self.host, self.port),
            variable: self.variable,
            fault,
        }
    }
}

fn login(url: &Url) -> Option<HeaderValue> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let parts = [url.username(), url.password().unwrap_or_default()].map(percent_decoded);
    let encoded = STANDARD.encode(parts.join(&b':'));
    let mut login = HeaderValue::try_from(format!("Basic {encoded}")).ok()?;
    login.set_sensitive(true);
    Some(login)
}
