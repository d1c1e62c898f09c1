//! Connections to HTTP servers outside of the cluster: identity providers, ACME, Vault, artifacts,
//! and an agent as the command line sees it.
//!
//! **Owns** the choice between a [proxy](Proxies) and a direct connection, and among the addresses of
//! a host. **Does not** start TLS with the server or follow redirects. Health checks, the ingress and
//! the connections between agents use [`Net`] itself, which knows no proxy.

mod addresses;
mod error;
mod no_proxy;
mod proxies;
#[cfg(test)]
mod tests;
mod tunnel;

use std::fmt;
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::Either;
use hyper::header::{CONTENT_TYPE, PROXY_AUTHORIZATION};
use hyper::{Request, Response, StatusCode, Uri};
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::ServerName;
use url::Url;

pub use error::{ConnectError, DialError, InvalidProxy, ProxyError, ProxyFault};
use proxies::Proxy;
pub use proxies::{PROXY_VARIABLES, Proxies};

use crate::{Clock, Conn, Env, Net, timeout_at, tls};
use tumen_model::text::address::join_host_port;

/// How long an attempt to connect runs alone before the next one begins (RFC 8305, 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(300);
/// The same before a proxy that forwards requests, enough for one lost packet. Such a proxy accepts
/// a connection whether or not it reaches the server.
const FORWARD_DELAY: Duration = Duration::from_millis(1500);

/// What is spoken with a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
    /// Without TLS. It needs a tunnel through the proxy of HTTP.
    WebSocket,
}

/// A server.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub scheme: Scheme,
    /// An IPv6 address has no brackets.
    pub host: &'a str,
    pub port: u16,
}

impl<'a> Target<'a> {
    /// `None` unless it is a URL of HTTP or HTTPS.
    pub fn of(url: &'a Url) -> Option<Self> {
        let scheme = match url.scheme() {
            "http" => Scheme::Http,
            "https" => Scheme::Https,
            _ => return None,
        };
        Some(Self {
            scheme,
            host: url.host_str()?.trim_matches(['[', ']']),
            port: url.port_or_known_default()?,
        })
    }
}

impl fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&join_host_port(self.host, self.port))
    }
}

/// Which servers are tried directly before the proxy that is set for them. A proxy for the internet
/// seldom reaches those of a private network, or ports other than 80 and 443.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DirectFirst {
    Never,
    /// Those with a private address.
    #[default]
    Private,
    Always,
}

impl DirectFirst {
    fn allows(self, ip: IpAddr) -> bool {
        match self {
            Self::Never => false,
            Self::Private => addresses::is_private(ip),
            Self::Always => true,
        }
    }
}

/// Whether requests on a connection are addressed to the server, or to a proxy that forwards them.
#[derive(Clone, Debug, Default)]
pub struct Route(Way);

#[derive(Clone, Debug, Default)]
enum Way {
    #[default]
    Direct,
    Tunnel,
    Forward {
        proxy: Proxy,
        /// `http://host:port`
        origin: String,
    },
}

impl Route {
    pub fn is_direct(&self) -> bool {
        matches!(self.0, Way::Direct)
    }

    /// Completes a request that has only a path and a query (RFC 9112, 3.2.2).
    pub fn address<B>(&self, mut request: Request<B>) -> hyper::http::Result<Request<B>> {
        if let Way::Forward { proxy, origin } = &self.0 {
            *request.uri_mut() = Uri::try_from(format!("{origin}{}", request.uri()))?;
            if let Some(login) = &proxy.login {
                let headers = request.headers_mut();
                headers.insert(PROXY_AUTHORIZATION, login.clone());
            }
        }
        Ok(request)
    }

    /// Refuses the error pages of a proxy, which would pass for responses of the server.
    pub fn check<B>(&self, response: &Response<B>) -> Result<(), ProxyError> {
        let Way::Forward { proxy, .. } = &self.0 else {
            return Ok(());
        };
        let kind = response.headers().get(CONTENT_TYPE);
        let is_page = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        let status = response.status();
        let is_refusal = status.is_server_error() || matches!(status.as_u16(), 401 | 403);
        if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED || is_page && is_refusal {
            return Err(proxy.failed(proxy.refusal(status)));
        }
        Ok(())
    }
}

/// Opens connections.
#[derive(Clone, Copy)]
pub struct Dialer<'a> {
    pub net: &'a dyn Net,
    pub clock: &'a dyn Clock,
    pub proxies: &'a Proxies,
    pub direct_first: DirectFirst,
}

impl<'a> Dialer<'a> {
    pub fn new(env: &'a Env, direct_first: DirectFirst) -> Self {
        Self {
            net: &*env.net,
            clock: &*env.clock,
            proxies: &env.proxies,
            direct_first,
        }
    }

    /// Opens a connection within `limit`. Each request on it must pass through the route.
    pub async fn connect(
        &self,
        target: Target<'_>,
        limit: Duration,
    ) -> Result<(Conn, Route), ConnectError> {
        let deadline = self.clock.now() + limit;
        let Some(proxy) = self.proxies.of(target) else {
            let conn = addresses::dial(self, (target.host, target.port), |_| true, deadline).await;
            return Ok((conn?, Route::default()));
        };
        let proxied = async {
            let proxy = proxy.map_err(InvalidProxy::clone)?;
            // With TLS it is large, and would be part of the future of every request.
            let opened = Box::pin(self.through(proxy, target, deadline)).await;
            opened.map_err(|fault| proxy.failed(fault))
        };
        match self.direct_first {
            DirectFirst::Never => Ok(proxied.await?),
            DirectFirst::Private | DirectFirst::Always => {
                self.directly_or(proxied, target, deadline).await
            }
        }
    }

    /// Gives a direct connection a head start, and then takes the first one that is made.
    async fn directly_or(
        &self,
        proxied: impl Future<Output = Result<(Conn, Route), ProxyError>>,
        target: Target<'_>,
        deadline: Instant,
    ) -> Result<(Conn, Route), ConnectError> {
        let allowed = |ip| self.direct_first.allows(ip);
        let direct = addresses::dial(self, (target.host, target.port), allowed, deadline);
        let (mut direct, mut proxied) = (pin!(direct), pin!(proxied));
        let is_patient = target.scheme == Scheme::Http && !self.proxies.was_needed(target);
        let delay = if is_patient {
            FORWARD_DELAY
        } else {
            ATTEMPT_DELAY
        };
        let delayed = async {
            self.clock.sleep(delay).await;
            proxied.as_mut().await
        };
        let first = tokio::select! {
            biased;
            direct = &mut direct => Either::Left(direct),
            proxied = delayed => Either::Right(proxied),
        };
        let opened = match first {
            Either::Left(Ok(conn)) => Ok((conn, Route::default())),
            Either::Right(Ok(opened)) => Ok(opened),
            Either::Left(Err(direct)) => proxied.await.map_err(|proxy| (direct, proxy)),
            Either::Right(Err(proxy)) => match direct.await {
                Ok(conn) => Ok((conn, Route::default())),
                Err(direct) => Err((direct, proxy)),
            },
        };
        let (conn, route) = opened.map_err(|(direct, proxy)| match direct {
            DialError::NoAddress(_) => ConnectError::Proxy(proxy),
            direct => ConnectError::Both { direct, proxy },
        })?;
        self.proxies.set_needed(target, !route.is_direct());
        Ok((conn, route))
    }

    async fn through(
        &self,
        proxy: &Proxy,
        target: Target<'_>,
        deadline: Instant,
    ) -> Result<(Conn, Route), ProxyFault> {
        let conn = addresses::dial(self, (&proxy.host, proxy.port), |_| true, deadline).await;
        let conn = conn.map_err(ProxyFault::Unreachable)?;
        let opening = async {
            let conn = if proxy.has_tls {
                Box::pin(secure(conn, &proxy.host)).await?
            } else {
                conn
            };
            if target.scheme != Scheme::Http {
                return Ok((tunnel::open(conn, proxy, target).await?, Route(Way::Tunnel)));
            }
            let origin = format!("http://{target}");
            let origin = origin.strip_suffix(":80").unwrap_or(&origin).to_owned();
            let proxy = proxy.clone();
            Ok((conn, Route(Way::Forward { proxy, origin })))
        };
        let opened = timeout_at(self.clock, deadline, opening).await;
        opened.unwrap_or(Err(ProxyFault::Silent))
    }
}

/// Starts TLS with a proxy.
async fn secure(conn: Conn, host: &str) -> Result<Conn, ProxyFault> {
    let name = ServerName::try_from(host.to_owned());
    let name = name.map_err(|error| ProxyFault::Tls(error.to_string()))?;
    let secured = tls::connect(conn, name, tls::of_machine()).await;
    let secured = secured.map_err(|error| ProxyFault::Tls(tls::explain(&error)))?;
    Ok(secured.conn)
}
