//! The connection to the Docker engine.
//!
//! Request bodies are bollard's models. Lists, inspections, logs and pulls are read with
//! [`Engine::send`] and lenient types instead: bollard's enums refuse an entire list because of one
//! unknown value, and its log and pull decoders lose frame boundaries.

use std::error::Error as _;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::Docker;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, Response};
use serde::de::DeserializeOwned;
use tokio::net::unix::UCred;
use tokio::net::{TcpStream, UnixStream};

use super::options::EngineKind;
use super::socket::RUNTIME_DIRS;
use tumen_env::TaskSet;
use tumen_env::net::http1;
use tumen_env::real::host_files;
use tumen_model::error_chain;

/// The default socket of the engine.
pub(super) const SOCKET: &str = "/var/run/docker.sock";
/// How long the engine may take to begin a response.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

/// The longest body that is read, in bytes.
const BODY_MAX: usize = 64 << 20;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a request to the engine failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum EngineError {
    /// No connection; the text says how to fix that.
    #[error("{0}")]
    Unreachable(String),
    /// The engine responded with an error.
    #[error("{message}")]
    Refused { status: u16, message: String },
    /// There was no valid response.
    #[error("{0}")]
    NoResponse(String),
}

impl EngineError {
    pub(super) fn timeout(waited: Duration) -> Self {
        Self::NoResponse(format!("the engine did not respond within {waited:?}"))
    }

    pub(super) fn is_status(&self, wanted: u16) -> bool {
        matches!(self, Self::Refused { status, .. } if *status == wanted)
    }

    /// Whether the same request may succeed later.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::NoResponse(_) => true,
            Self::Refused { status, .. } => *status >= 500,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Endpoint {
    Unix(PathBuf),
    /// `host:port`.
    Tcp(String),
    /// No engine can be reached there; the text explains why.
    Unusable(String),
}

/// The port of an engine without TLS.
const PORT: u16 = 2375;

impl Endpoint {
    /// Parses `unix://…`, `tcp://…`, `host:port`, or an empty text for the default socket.
    fn parse(text: &str) -> Self {
        let unusable = |why: &str| Self::Unusable(format!("Docker endpoint {text:?} {why}"));
        let (scheme, rest) = text.split_once("://").unwrap_or(("tcp", text));
        let rest = rest.trim_end_matches('/');
        match scheme {
            _ if text.is_empty() => Self::Unix(PathBuf::from(SOCKET)),
            "unix" if rest.is_empty() => Self::Unix(PathBuf::from(SOCKET)),
            "unix" => Self::Unix(PathBuf::from(rest)),
            "tcp" | "http" if rest.is_empty() => unusable("has no host"),
            "tcp" | "http" => Self::Tcp(with_port(rest)),
            "https" => unusable("needs TLS, which is not supported yet"),
            "ssh" => unusable(
                "cannot be used: forward the engine's socket with ssh -L, and name that socket",
            ),
            _ => unusable("is neither unix:// nor tcp://"),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "{}", path.display()),
            Self::Tcp(addr) => f.write_str(addr),
            Self::Unusable(why) => f.write_str(why),
        }
    }
}

/// Why no engine can ever be reached at `endpoint`.
pub fn check_endpoint(endpoint: &str) -> Result<(), String> {
    match Endpoint::parse(endpoint) {
        Endpoint::Unix(_) | Endpoint::Tcp(_) => Ok(()),
        Endpoint::Unusable(why) => Err(why),
    }
}

/// `host` with the default port, unless it has one.
fn with_port(host: &str) -> String {
    if let Ok(ip) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
        return SocketAddr::new(ip, PORT).to_string();
    }
    let port = host.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    match port {
        Some(Ok(_)) => host.to_string(),
        Some(Err(_)) | None => format!("{host}:{PORT}"),
    }
}

/// A client of the engine. Every request uses a new connection.
#[derive(Clone)]
pub(super) struct Engine {
    kind: EngineKind,
    endpoint: Endpoint,
    /// Runs the connections.
    tasks: TaskSet,
}

impl Engine {
    /// The process that listens on the engine's socket, if this one can see it.
    pub(super) async fn process(&self) -> Result<Option<i32>, EngineError> {
        let peer = self.peer().await?;
        Ok(peer.and_then(|peer| peer.pid()).filter(|pid| *pid > 0))
    }

    /// Who listens on the engine's socket; `None`: it has none.
    pub(super) async fn peer(&self) -> Result<Option<UCred>, EngineError> {
        let Endpoint::Unix(path) = &self.endpoint else {
            return Ok(None);
        };
        let peer = UnixStream::connect(path).await.and_then(|s| s.peer_cred());
        peer.map(Some).map_err(|e| self.unreachable(&e))
    }

    /// The Docker engine at `endpoint`: `unix://…`, `tcp://…`, or empty for the default socket. If
    /// there can be none, every request explains why.
    pub(super) fn new(endpoint: &str, tasks: TaskSet) -> Self {
        Self::of(EngineKind::Docker, endpoint, tasks)
    }

    /// Like [`Engine::new`], for another engine.
    pub(super) fn of(kind: EngineKind, endpoint: &str, tasks: TaskSet) -> Self {
        let endpoint = Endpoint::parse(endpoint);
        Self {
            kind,
            endpoint,
            tasks,
        }
    }

    /// A bollard client for this engine.
    pub(super) fn api(&self) -> Result<Docker, EngineError> {
        let (seconds, version) = (RESPONSE_TIMEOUT.as_secs(), bollard::API_DEFAULT_VERSION);
        let docker = match &self.endpoint {
            Endpoint::Unix(path) => {
                Docker::connect_with_unix(&path.to_string_lossy(), seconds, version)
            }
            Endpoint::Tcp(host) => {
                Docker::connect_with_http(&format!("http://{host}"), seconds, version)
            }
            Endpoint::Unusable(why) => return Err(EngineError::Unreachable(why.clone())),
        };
        docker.map_err(|e| self.error(e))
    }

    /// Converts an error of bollard.
    pub(super) fn error(&self, error: bollard::errors::Error) -> EngineError {
        use bollard::errors::Error;
        match error {
            Error::DockerResponseServerError {
                status_code,
                message,
            } => EngineError::Refused {
                status: status_code,
                message,
            },
            Error::SocketNotFoundError(_) => {
                self.unreachable(&io::Error::from(io::ErrorKind::NotFound))
            }
            Error::RequestTimeoutError => EngineError::timeout(RESPONSE_TIMEOUT),
            other => {
                let mut cause = other.source();
                while let Some(inner) = cause {
                    if let Some(io) = inner.downcast_ref::<io::Error>()
                        && is_connecting(io.kind())
                    {
                        return self.unreachable(io);
                    }
                    cause = inner.source();
                }
                EngineError::NoResponse(error_chain(&other))
            }
        }
    }

    /// Why the engine's socket cannot be opened, and the group that owns it.
    pub(super) async fn socket_error(&self) -> Option<(io::ErrorKind, String)> {
        let Endpoint::Unix(path) = &self.endpoint else {
            return None;
        };
        let error = UnixStream::connect(path).await.err()?;
        Some((error.kind(), group_of(path)))
    }

    fn unreachable(&self, error: &io::Error) -> EngineError {
        let (title, start) = (self.kind.title(), self.kind.start_command());
        EngineError::Unreachable(match (&self.endpoint, error.kind()) {
            (Endpoint::Unix(path), io::ErrorKind::NotFound) => format!(
                "no {title}: {} does not exist; install or start {}, or name another socket as {}",
                path.display(),
                self.kind.product(),
                self.kind.socket_setting()
            ),
            (Endpoint::Unix(path), io::ErrorKind::PermissionDenied) => format!(
                "may not open {}: run the agent as root, or add its user to the group that owns \
                 the socket (usermod -aG {} USER)",
                path.display(),
                group_of(path)
            ),
            (Endpoint::Unix(path), io::ErrorKind::ConnectionRefused)
                if path.starts_with(RUNTIME_DIRS) =>
            {
                format!(
                    "the {title} behind {} does not run; start it ({})",
                    path.display(),
                    start.replace("systemctl", "systemctl --user")
                )
            }
            (Endpoint::Unix(path), io::ErrorKind::ConnectionRefused) => format!(
                "the {title} behind {} does not run; start it ({start})",
                path.display()
            ),
            (Endpoint::Unix(path), _) => {
                format!("could not reach the {title} at {}: {error}", path.display())
            }
            (Endpoint::Tcp(host), _) => {
                format!("could not reach the {title} at {host}: {error}")
            }
            (Endpoint::Unusable(why), _) => why.clone(),
        })
    }

    /// Sends a request and returns the response before its body has arrived. An error response is
    /// read and returned as an error.
    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
    ) -> Result<Response<Incoming>, EngineError> {
        with_timeout(self.send_and_wait(method, path, &[])).await
    }

    /// Like [`Engine::send`], but without a timeout.
    #[expect(clippy::disallowed_methods, reason = "a real engine is not simulated")]
    pub(super) async fn send_and_wait(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, String)],
    ) -> Result<Response<Incoming>, EngineError> {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "docker");
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request
            .body(Full::<Bytes>::new(Bytes::new()))
            .map_err(|e| EngineError::NoResponse(format!("could not write the request: {e}")))?;
        // Boxed to save memory: two such requests per running task wait for the end of a response.
        let response = match &self.endpoint {
            Endpoint::Unix(path) => {
                let stream = UnixStream::connect(path).await;
                let stream = stream.map_err(|e| self.unreachable(&e))?;
                Box::pin(self.exchange(stream, request)).await?
            }
            Endpoint::Tcp(host) => {
                let stream = TcpStream::connect(host).await;
                let stream = stream.map_err(|e| self.unreachable(&e))?;
                Box::pin(self.exchange(stream, request)).await?
            }
            Endpoint::Unusable(why) => return Err(EngineError::Unreachable(why.clone())),
        };
        if response.status().is_success() {
            return Ok(response);
        }
        let status = response.status().as_u16();
        let body = read_body(response).await.unwrap_or_default();
        Err(EngineError::Refused {
            status,
            message: message_of(&body),
        })
    }

    async fn exchange<S>(
        &self,
        stream: S,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, EngineError>
    where
        S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin + 'static,
    {
        let broken = |e: hyper::Error| {
            EngineError::NoResponse(format!(
                "the connection to the {} at {} failed: {}",
                self.kind.title(),
                self.endpoint,
                error_chain(&e)
            ))
        };
        let token = self.tasks.token().clone();
        let mut stopping = false;
        let response = http1::send(stream, request, |connection| {
            let drive = async move {
                tokio::select! {
                    biased;
                    () = token.cancelled() => {}
                    result = connection => if let Err(error) = result {
                        tracing::debug!(target: "docker", %error, "connection failed");
                    },
                }
            };
            stopping = !self.tasks.spawn("docker connection", drive);
        })
        .await;
        if stopping {
            return Err(EngineError::NoResponse("the agent is stopping".to_string()));
        }
        response.map_err(broken)
    }

    /// Sends a GET request and parses the JSON response.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, EngineError> {
        let body = with_timeout(async {
            let response = self.send_and_wait(Method::GET, path, &[]).await?;
            let body = read_body(response).await;
            body.map_err(|e| {
                EngineError::NoResponse(format!("the response to {path} is incomplete: {e}"))
            })
        })
        .await?;
        serde_json::from_slice(&body)
            .map_err(|e| EngineError::NoResponse(format!("invalid response to {path}: {e}")))
    }
}

/// Waits for a response for [`RESPONSE_TIMEOUT`].
#[expect(
    clippy::disallowed_methods,
    reason = "the connection to a real engine has no Clock"
)]
async fn with_timeout<T>(
    response: impl Future<Output = Result<T, EngineError>>,
) -> Result<T, EngineError> {
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await;
    response.unwrap_or_else(|_| Err(EngineError::timeout(RESPONSE_TIMEOUT)))
}

/// Reads the body of a response, up to [`BODY_MAX`].
pub(super) async fn read_body(response: Response<Incoming>) -> Result<Bytes, BoxError> {
    let body = Limited::new(response.into_body(), BODY_MAX);
    Ok(body.collect().await?.to_bytes())
}

fn is_connecting(kind: io::ErrorKind) -> bool {
    matches!(
        kind,
        io::ErrorKind::NotFound
            | io::ErrorKind::PermissionDenied
            | io::ErrorKind::ConnectionRefused
    )
}

/// The name of the group that may use the socket.
fn group_of(path: &Path) -> String {
    use std::os::unix::fs::MetadataExt;
    let gid = host_files::metadata(path).map(|m| m.gid().to_string());
    let groups = host_files::read_to_string("/etc/group").unwrap_or_default();
    let named = gid.ok().and_then(|gid| {
        groups.lines().find_map(|line| {
            let mut parts = line.split(':');
            let name = parts.next()?;
            (parts.nth(1)? == gid).then(|| name.to_string())
        })
    });
    named.unwrap_or_else(|| "docker".to_string())
}

/// The text in the engine's `{"message": …}`, or the entire body.
fn message_of(body: &[u8]) -> String {
    #[derive(serde::Deserialize)]
    struct Message {
        message: String,
    }
    serde_json::from_slice::<Message>(body)
        .map(|m| m.message)
        .unwrap_or_else(|_| String::from_utf8_lossy(body).trim().to_string())
}

/// Escapes a text for use in a path or a query.
pub(super) fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                out.push(char::from(byte));
            }
            _ => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_util::sync::CancellationToken;

    fn engine(endpoint: &str) -> Engine {
        Engine::new(endpoint, TaskSet::new(CancellationToken::new()))
    }

    #[test]
    fn endpoints_are_written_in_many_ways() {
        let tcp = |addr: &str| Endpoint::Tcp(addr.to_string());
        let unix = |path: &str| Endpoint::Unix(PathBuf::from(path));
        for (text, expected) in [
            ("", unix(SOCKET)),
            ("unix://", unix(SOCKET)),
            ("unix:///run/d.sock", unix("/run/d.sock")),
            ("tcp://192.0.2.1:1/", tcp("192.0.2.1:1")),
            ("192.0.2.1:1", tcp("192.0.2.1:1")),
            ("tcp://engine", tcp("engine:2375")),
            ("tcp://[::1]", tcp("[::1]:2375")),
            ("tcp://[::1]:7", tcp("[::1]:7")),
        ] {
            assert_eq!(Endpoint::parse(text), expected, "{text}");
        }
        for text in ["ssh://user@host", "https://h:2376", "tcp://", "npipe:///x"] {
            assert!(check_endpoint(text).unwrap_err().contains(text), "{text}");
        }
    }

    #[tokio::test]
    async fn an_endpoint_that_cannot_be_used_is_explained_by_every_request() {
        let error = engine("ssh://host").get::<()>("/version").await;
        assert!(error.unwrap_err().to_string().contains("ssh://host"));
    }

    #[tokio::test]
    async fn a_missing_socket_and_a_stopped_engine_have_different_errors() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("docker.sock");
        let engine = engine(&format!("unix://{}", path.display()));
        let message = |e: EngineError| e.to_string().replace(dir.path().to_str().unwrap(), "");
        let missing = engine.get::<()>("/version").await.unwrap_err();
        assert!(message(missing).starts_with("no Docker engine: /docker.sock does not exist;"));
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let dead = engine.get::<()>("/version").await.unwrap_err();
        assert!(message(dead).contains("does not run; start it"));
        let denied = engine.unreachable(&io::Error::from(io::ErrorKind::PermissionDenied));
        assert!(message(denied).contains("run the agent as root, or add its user to the group"));
    }

    #[test]
    fn the_message_is_extracted_from_an_error_response() {
        assert_eq!(
            message_of(br#"{"message":"no such image"}"#),
            "no such image"
        );
        assert_eq!(message_of(b" plain \n"), "plain");
    }

    #[test]
    fn names_are_escaped() {
        assert_eq!(escaped("a/b:1 \u{e4}"), "a%2Fb%3A1%20%C3%A4");
    }
}
