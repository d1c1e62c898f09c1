//! What the access log says about a request, in the formats of Traefik.
//!
//! Pure.

use std::fmt::{self, Display};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::body::{Body as _, Incoming};
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderValue, REFERER, USER_AGENT};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio_rustls::rustls::ProtocolVersion;

use crate::forward::Answered;
use crate::http_server::without_port;
use crate::ingress::connection::Visit;
use crate::ingress::steps::User;
use crate::routes::Route;

/// The status of a request whose client has left before the response, as in nginx and Traefik.
const CLIENT_LEFT: u16 = 499;
/// Longer texts of a client are cut, so that a few requests cannot displace all other lines.
const TEXT_MAX: usize = 4096;

/// The router and the service of a request, by the names that they have in Traefik.
pub(super) struct Routed {
    router: String,
    service: String,
}

impl Routed {
    pub(super) fn new(route: &Route) -> Self {
        Self {
            router: format!("{}@nomad", route.name),
            service: format!("{}@nomad", route.backend.service),
        }
    }
}

pub(super) struct Line {
    visit: Arc<Visit>,
    /// Behind trusted proxies, the one that they name.
    client: IpAddr,
    number: u64,
    start: Timestamp,
    method: Method,
    uri: Uri,
    version: Version,
    host: Option<HeaderValue>,
    referer: Option<HeaderValue>,
    agent: Option<HeaderValue>,
    authorization: Option<HeaderValue>,
    announced: u64,
    pub(super) routed: Option<Routed>,
    user: Option<Vec<u8>>,
    instance: Option<Answered>,
    status: u16,
    pub(super) sent: u64,
}

impl Line {
    /// `now`: in nanoseconds since 1970.
    pub(super) fn new(
        request: &Request<Incoming>,
        visit: Arc<Visit>,
        number: u64,
        now: i64,
    ) -> Self {
        let header = |name| request.headers().get(name).cloned();
        Self {
            client: client_of(request.headers(), &visit),
            visit,
            number,
            start: Timestamp::from_nanosecond(now.into()).unwrap_or_default(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            version: request.version(),
            host: header(HOST),
            referer: header(REFERER),
            agent: header(USER_AGENT),
            authorization: header(AUTHORIZATION),
            announced: request.body().size_hint().lower(),
            routed: None,
            user: None,
            instance: None,
            status: CLIENT_LEFT,
            sent: 0,
        }
    }

    pub(super) fn answered(&mut self, response: &Response<Body>) {
        self.status = response.status().as_u16();
        self.instance = response.extensions().get().cloned();
        // fail2ban tells a wrong password from the first request of a browser by the name.
        let tried = self.authorization.take();
        let tried = tried.filter(|_| response.status() == StatusCode::UNAUTHORIZED);
        self.user = match response.extensions().get::<User>() {
            Some(user) => Some(user.0.as_bytes().to_vec()),
            None => tried.and_then(|value| basic_user(&value)),
        };
    }

    fn target(&self) -> &[u8] {
        let target = self.uri.path_and_query();
        target.map_or(b"", |target| target.as_str().as_bytes())
    }

    fn url(&self) -> Option<String> {
        let Answered { address, has_tls } = self.instance.as_ref()?;
        Some(format!(
            "http{}://{address}",
            if *has_tls { "s" } else { "" }
        ))
    }

    pub(super) fn common(&self, duration: Duration) -> String {
        fn quoted(text: Option<&impl AsRef<[u8]>>) -> Escaped<'_> {
            Escaped(text.map_or(b"", AsRef::as_ref), b"")
        }
        format!(
            "{} - {} [{}] \"{} {} {:?}\" {} {} \"{}\" \"{}\" {} \"{}\" \"{}\" {}ms\n",
            self.client,
            Escaped(self.user.as_deref().unwrap_or_default(), b" []"),
            self.start.strftime("%d/%b/%Y:%H:%M:%S +0000"),
            Escaped(self.method.as_str().as_bytes(), b" "),
            Escaped(self.target(), b" "),
            self.version,
            self.status,
            self.sent,
            quoted(self.referer.as_ref()),
            quoted(self.agent.as_ref()),
            self.number,
            quoted(self.routed.as_ref().map(|routed| &routed.router)),
            quoted(self.url().as_ref()),
            duration.as_millis(),
        )
    }

    pub(super) fn json(&self, duration: Duration) -> String {
        let text = |bytes: &[u8]| String::from_utf8_lossy(cut(bytes)).into_owned();
        let header = |value: &Option<HeaderValue>| value.as_ref().map(|v| text(v.as_bytes()));
        let authority = self.uri.authority().map(|a| text(a.as_str().as_bytes()));
        let host = authority.or(header(&self.host)).unwrap_or_default();
        let name = without_port(&host);
        let (peer, secrecy) = (self.visit.client.addr, self.visit.secrecy.as_deref());
        let suite = secrecy.and_then(|secrecy| secrecy.cipher_suite?.as_str());
        let end = self.start.checked_add(duration).unwrap_or(self.start);
        let mut fields = json!({
            "ClientAddr": SocketAddr::new(self.client, peer.port()).to_string(),
            "ClientHost": self.client.to_string(),
            "ClientPort": peer.port().to_string(),
            "ClientUsername": text(self.user.as_deref().unwrap_or(b"-")),
            "DownstreamContentSize": self.sent,
            "DownstreamStatus": self.status,
            "Duration": u64::try_from(duration.as_nanos()).ok(),
            "OriginStatus": self.instance.as_ref().map_or(0, |_| self.status),
            "RequestAddr": host,
            "RequestContentSize": self.announced,
            "RequestCount": self.number,
            "RequestHost": name,
            "RequestMethod": text(self.method.as_str().as_bytes()),
            "RequestPath": text(self.target()),
            "RequestPort": host[name.len()..].strip_prefix(':').unwrap_or("-"),
            "RequestProtocol": format!("{:?}", self.version),
            "RequestScheme": secrecy.map_or("http", |_| "https"),
            "RouterName": self.routed.as_ref().map(|routed| &routed.router),
            "ServiceAddr": self.instance.as_ref().map(|instance| &instance.address),
            "ServiceName": self.routed.as_ref().map(|routed| &routed.service),
            "ServiceURL": self.url(),
            "StartLocal": self.start.to_string(),
            "StartUTC": self.start.to_string(),
            "TLSCipher": suite.map(|name| name.replacen("TLS13_", "TLS_", 1)),
            "TLSVersion": secrecy.map(|secrecy| match secrecy.version {
                Some(ProtocolVersion::TLSv1_2) => "1.2",
                _ => "1.3",
            }),
            "entryPointName": self.visit.port.entry.name,
            "level": "info",
            "msg": "",
            "request_Referer": header(&self.referer),
            "request_User-Agent": header(&self.agent),
            "time": format!("{end:.0}"),
        });
        if let Value::Object(fields) = &mut fields {
            fields.retain(|_, value| !value.is_null());
        }
        format!("{fields}\n")
    }
}

/// The last address before the trusted proxies. Those before it are what that client claims.
fn client_of(headers: &HeaderMap, visit: &Visit) -> IpAddr {
    let values = headers.get_all("x-forwarded-for").iter().rev();
    let named = values.flat_map(|value| value.as_bytes().rsplit(|byte| *byte == b','));
    let mut named = named.map(|ip| str::from_utf8(ip).ok()?.trim().parse::<IpAddr>().ok());
    let mut client = visit.client.addr.ip();
    while visit.port.config.trusts(client)
        && let Some(Some(before)) = named.next()
    {
        client = before.to_canonical();
    }
    client
}

fn basic_user(authorization: &HeaderValue) -> Option<Vec<u8>> {
    let (scheme, encoded) = authorization.to_str().ok()?.split_once(' ')?;
    let mut pair = STANDARD.decode(encoded.trim()).ok()?;
    pair.truncate(pair.iter().position(|byte| *byte == b':')?);
    scheme.eq_ignore_ascii_case("basic").then_some(pair)
}

fn cut(text: &[u8]) -> &[u8] {
    &text[..text.len().min(TEXT_MAX)]
}

/// A text that cannot end its field or its line, and the bytes that would do so besides quotes. `-` if it
/// is empty.
struct Escaped<'a>(&'a [u8], &'static [u8]);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("-");
        }
        cut(self.0).iter().try_for_each(|&byte| match byte {
            b' '..=b'~' if !b"\"\\".contains(&byte) && !self.1.contains(&byte) => {
                fmt::Write::write_char(f, char::from(byte))
            }
            _ => write!(f, "\\x{byte:02X}"),
        })
    }
}
