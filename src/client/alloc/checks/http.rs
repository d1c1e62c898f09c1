//! HTTP requests of health checks.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::LOCATION;
use hyper::{Method, Request, StatusCode};
use url::Url;

use super::tls;
use tumen_env::net::http1;
use tumen_env::{Env, timeout};
use tumen_model::text::address::join_host_port;

/// How many bytes of a response's body are kept as output.
pub(super) const OUTPUT_MAX: usize = 3 * 1024;
/// How long a check waits for these. The status is known then, and some bodies never end.
const OUTPUT_WAIT: Duration = Duration::from_millis(500);
/// How many redirects are followed.
const REDIRECTS_MAX: u32 = 10;

/// The request of a check.
#[derive(Clone)]
pub(super) struct CheckRequest<'a> {
    pub(super) tls: bool,
    pub(super) tls_skip_verify: bool,
    /// Empty: the host.
    pub(super) tls_server_name: &'a str,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) path: String,
    pub(super) method: &'a str,
    pub(super) headers: &'a BTreeMap<String, Vec<String>>,
    pub(super) body: &'a str,
    /// The limit for connecting.
    pub(super) timeout: Duration,
}

impl CheckRequest<'_> {
    /// Sends the request and follows redirects. Returns the status and the start of the body.
    pub(super) async fn send(mut self, env: &Env) -> Result<(u16, String), String> {
        for _ in 0..=REDIRECTS_MAX {
            let (status, location, output) = self.send_once(env).await?;
            let Some(location) = location.filter(|_| status.is_redirection()) else {
                return Ok((status.as_u16(), output));
            };
            self.follow(status, &location)?;
        }
        Err(format!("stopped after {REDIRECTS_MAX} redirects"))
    }

    fn address(&self) -> String {
        join_host_port(&self.host, self.port)
    }

    async fn send_once(&self, env: &Env) -> Result<(StatusCode, Option<String>, String), String> {
        let mut conn = super::probe::connect(env, &self.host, self.port, self.timeout).await?;
        if self.tls {
            conn = tls::connect(
                conn,
                tls::server_name(self.tls_server_name, &self.host),
                self.tls_skip_verify,
            )
            .await?;
        }
        let mut request = Request::builder()
            .method(self.method)
            .uri(self.path.as_str());
        if !self.headers.keys().any(|k| k.eq_ignore_ascii_case("host")) {
            request = request.header("Host", self.address());
        }
        for (key, values) in self.headers {
            for value in values {
                request = request.header(key.as_str(), value.as_str());
            }
        }
        let request = request.body(Full::new(Bytes::from(self.body.to_string())));
        let request = request.map_err(|e| format!("the check's request is not valid: {e}"))?;
        let response = http1::exchange(conn, request, async |response| {
            let status = response.status();
            let location = response.headers().get(LOCATION);
            let location = location.map(|l| String::from_utf8_lossy(l.as_bytes()).into_owned());
            (status, location, start_of(env, response.into_body()).await)
        });
        let failed = |e| format!("no response from {}: {e}", self.address());
        response.await.map_err(failed)
    }

    /// Changes the request to the one that a redirect asks for.
    fn follow(&mut self, status: StatusCode, location: &str) -> Result<(), String> {
        let invalid = |e| format!("invalid redirect to `{location}`: {e}");
        let scheme = if self.tls { "https" } else { "http" };
        let current = format!("{scheme}://{}{}", self.address(), self.path);
        let url = Url::parse(&current).and_then(|url| url.join(location));
        let url = url.map_err(|e| invalid(e.to_string()))?;
        self.tls = match url.scheme() {
            "https" => true,
            "http" => false,
            other => return Err(invalid(format!("the scheme {other} is not supported"))),
        };
        let host = url.host_str().unwrap_or_default();
        if host != self.host {
            self.tls_server_name = "";
        }
        self.host = host.trim_matches(['[', ']']).to_string();
        self.port = url.port_or_known_default().unwrap_or_default();
        self.path = url[url::Position::BeforePath..url::Position::AfterQuery].to_string();
        let keeps_method = [
            StatusCode::TEMPORARY_REDIRECT,
            StatusCode::PERMANENT_REDIRECT,
        ];
        if !keeps_method.contains(&status) && self.method != Method::HEAD.as_str() {
            (self.method, self.body) = (Method::GET.as_str(), "");
        }
        Ok(())
    }
}

/// The start of a body, as far as it arrives soon.
async fn start_of(env: &Env, mut body: Incoming) -> String {
    let mut output = Vec::new();
    let read = async {
        while let Some(Ok(frame)) = body.frame().await {
            output.extend_from_slice(frame.data_ref().map_or(&[], |data| &data[..]));
            if output.len() >= OUTPUT_MAX {
                break;
            }
        }
    };
    // The output may be incomplete: only the status counts.
    let read = timeout(&*env.clock, OUTPUT_WAIT, read).await;
    read.unwrap_or_default();
    output.truncate(OUTPUT_MAX);
    String::from_utf8_lossy(&output).into_owned()
}
