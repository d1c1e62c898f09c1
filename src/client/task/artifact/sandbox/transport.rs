//! Sends single HTTP requests for this process, whose other work blocks.

use std::io::{self, Read};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body_util::{BodyExt, Full};
use hyper::Response;
use hyper::body::{Body as _, Incoming};
use tokio::runtime::{Builder, Runtime};
use tokio_rustls::rustls::pki_types::ServerName;
use url::{Position, Url};

use super::http::Headers;
use crate::task::artifact::request::{Failure, Request};
use tumen_env::net::outgoing::{ConnectError, Dialer, DirectFirst, Proxies, Route, Scheme, Target};
use tumen_env::net::{PROGRAM, http1};
use tumen_env::real::{RealClock, RealNet};
use tumen_env::{Conn, timeout, tls};
use tumen_model::error_chain;

/// For a connection, and again for the start of TLS.
const CONNECT_MAX: Duration = Duration::from_secs(30);

static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build());

fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    match &*RUNTIME {
        Ok(runtime) => Ok(runtime.block_on(work)),
        Err(error) => Err(io::Error::other(format!("no runtime: {error}"))),
    }
}

/// The body of a response, which arrives while it is read.
pub(super) struct Body {
    incoming: Incoming,
    unread: Bytes,
}

impl Body {
    /// The length that the server has declared. Valid before the first read.
    pub(super) fn length(&self) -> Option<u64> {
        self.incoming.size_hint().exact()
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            let Some(frame) = block_on(self.incoming.frame())? else {
                return Ok(0);
            };
            let frame = frame.map_err(|error| io::Error::other(error_chain(&error)))?;
            self.unread = frame.into_data().unwrap_or_default();
        }
        let length = buffer.len().min(self.unread.len());
        self.unread.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// Returns the response when its headers have arrived.
pub(super) fn get(
    request: &Request,
    url: &Url,
    headers: &Headers,
) -> Result<Response<Body>, Failure> {
    let response = block_on(send(request, url, headers)).map_err(|error| error.to_string())??;
    Ok(response.map(|incoming| Body {
        incoming,
        unread: Bytes::new(),
    }))
}

/// Whether a server needs no proxy. Finding out may take a connection.
pub(super) fn is_direct(request: &Request, target: Target<'_>) -> bool {
    if !proxies(request).apply_to(target) {
        return true;
    }
    let opened = block_on(connect(request, target));
    matches!(opened, Ok(Ok((_, route))) if route.is_direct())
}

async fn send(
    request: &Request,
    url: &Url,
    headers: &Headers,
) -> Result<Response<Incoming>, Failure> {
    let unsupported = || format!("the scheme {} is not supported", url.scheme());
    let target = Target::of(url).ok_or_else(unsupported)?;
    let mut get = hyper::Request::get(&url[Position::BeforePath..Position::AfterQuery]);
    let host = &url[Position::BeforeHost..Position::AfterPort];
    for (name, value) in [("host", host), ("user-agent", PROGRAM), ("accept", "*/*")] {
        if !headers.contains_key(name) {
            get = get.header(name, value);
        }
    }
    for (name, value) in headers {
        get = get.header(name, value);
    }
    let invalid = |error| format!("the request is not valid: {error}");
    let get = get.body(Full::default()).map_err(invalid)?;

    let (mut conn, route) = connect(request, target).await.map_err(|error| Failure {
        transient: error.is_transient(),
        message: error.to_string(),
    })?;
    if target.scheme == Scheme::Https {
        conn = secure(request, conn, target.host).await?;
    }
    let get = route.address(get).map_err(invalid)?;
    let response = http1::send(conn, get, |driver| drop(tokio::spawn(driver))).await;
    let response = response.map_err(|error| Failure::transient(error_chain(&error)))?;
    route.check(&response).map_err(|error| Failure {
        transient: error.is_transient(),
        message: error.to_string(),
    })?;
    Ok(response)
}

async fn connect(request: &Request, target: Target<'_>) -> Result<(Conn, Route), ConnectError> {
    let dialer = Dialer {
        net: &RealNet::default(),
        clock: &RealClock,
        proxies: &proxies(request),
        direct_first: if request.insists_on_proxy {
            DirectFirst::Never
        } else {
            DirectFirst::Private
        },
    };
    dialer.connect(target, CONNECT_MAX).await
}

/// A proxy that the configuration names is for both schemes, unless it names one for each.
fn proxies(request: &Request) -> Proxies {
    let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let either = |name: &str| set(name).or_else(|| set(&name.to_lowercase()));
    Proxies::read(&|name| match name {
        "http_proxy" | "https_proxy" if request.insists_on_proxy => {
            let others = ["ALL_PROXY", "HTTPS_PROXY", "HTTP_PROXY"];
            set(name).or_else(|| others.into_iter().find_map(either))
        }
        _ => set(name),
    })
}

async fn secure(request: &Request, conn: Conn, host: &str) -> Result<Conn, Failure> {
    let config = if request.insecure {
        Arc::new(tls::trusting(None))
    } else {
        tls::of_machine()
    };
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let secured = timeout(&RealClock, CONNECT_MAX, tls::connect(conn, name, config)).await;
    let secured = secured.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let secured = secured.map_err(|error| Failure {
        transient: error.kind() != io::ErrorKind::InvalidData,
        message: format!("TLS failed: {}", tls::explain(&error)),
    })?;
    Ok(secured.conn)
}
