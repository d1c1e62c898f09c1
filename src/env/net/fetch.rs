//! Requests to the HTTP APIs of other programs, such as identity providers and Vault.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderName, LOCATION, USER_AGENT};
use hyper::{Method, Request, Response, StatusCode};
use tokio_rustls::rustls::pki_types::ServerName;
use url::{Position, Url, form_urlencoded};

use super::outgoing::{Dialer, DirectFirst, Route, Scheme, Target};
use super::{PROGRAM, http1};
use crate::tls::{self, ClientConfig};
use crate::{Conn, Env, timeout};
use tumen_model::text::secrets::without_url_passwords;

const REDIRECTS_MAX: u32 = 5;

/// A request.
#[derive(Clone, Default)]
pub struct Fetch<'a> {
    pub url: &'a str,
    pub method: Method,
    pub headers: Vec<(HeaderName, String)>,
    pub body: Bytes,
    pub trust: Trust<'a>,
    pub redirects: Redirects,
    pub limits: Limits,
    pub direct_first: DirectFirst,
}

/// Which servers are trusted with HTTPS.
#[derive(Clone, Default)]
pub enum Trust<'a> {
    /// Those that the machine trusts.
    #[default]
    Machine,
    /// Those with a certificate of these authorities, in PEM format; empty: as the machine.
    Authorities(&'a [String]),
    Config {
        config: Arc<ClientConfig>,
        /// The name in the server's certificate; empty: the host in the URL.
        server_name: &'a str,
    },
}

/// Which redirects are followed. None leads from HTTPS to HTTP.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Redirects {
    /// Those of reads; with an `Authorization`, only to the same server.
    #[default]
    Reads,
    /// All, and the other server gets the whole request: it belongs to the same cluster.
    WithinCluster,
}

#[derive(Clone, Copy)]
pub struct Limits {
    /// How long a request may take, with redirects.
    pub time: Duration,
    /// The largest body of a response, in bytes.
    pub body: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            time: Duration::from_secs(10),
            body: 1 << 20,
        }
    }
}

impl Fetch<'_> {
    /// Posts the fields of a form.
    pub fn with_form(mut self, fields: &[(&str, &str)]) -> Self {
        let mut encoded = form_urlencoded::Serializer::new(String::new());
        self.body = encoded.extend_pairs(fields).finish().into();
        let kind = "application/x-www-form-urlencoded".to_string();
        self.headers.push((CONTENT_TYPE, kind));
        self.method = Method::POST;
        self
    }

    /// Sends the request and follows redirects. Returns the status and the body.
    pub async fn send(&self, env: &Env) -> Result<(StatusCode, Bytes), String> {
        let response = self.response(env).await?;
        Ok((response.status(), response.into_body()))
    }

    /// Sends the request and follows redirects.
    pub async fn response(&self, env: &Env) -> Result<Response<Bytes>, String> {
        let limit = self.limits.time;
        let sent = timeout(&*env.clock, limit, self.follow(env)).await;
        let sent = sent.unwrap_or_else(|_| Err(format!("no response within {limit:?}")));
        sent.map_err(|error| without_url_passwords(&format!("{}: {error}", self.url)))
    }

    async fn follow(&self, env: &Env) -> Result<Response<Bytes>, String> {
        let mut url = parse(self.url)?;
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send_once(env, &url).await?;
            let location = response.headers().get(LOCATION);
            let location = location.map(|l| String::from_utf8_lossy(l.as_bytes()).into_owned());
            let follows = self.method == Method::GET || self.redirects == Redirects::WithinCluster;
            let Some(location) = location.filter(|_| response.status().is_redirection() && follows)
            else {
                return Ok(response);
            };
            let target = url.join(&location).map_err(|error| error.to_string())?;
            let target = parse(target.as_str())?;
            if url.scheme() == "https" && target.scheme() != "https" {
                return Err(format!("it redirects to {target}, which is not encrypted"));
            }
            let has_secret = self.headers.iter().any(|(name, _)| name == AUTHORIZATION);
            if has_secret && url.origin() != target.origin() {
                return Err(format!(
                    "it redirects to {target}, which may not get the token"
                ));
            }
            url = target;
        }
        Err(format!("stopped after {REDIRECTS_MAX} redirects"))
    }

    async fn send_once(&self, env: &Env, url: &Url) -> Result<Response<Bytes>, String> {
        let (conn, route) = Box::pin(self.connect(env, url)).await?;
        let host = &url[Position::BeforeHost..Position::AfterPort];
        let mut request = Request::builder()
            .method(&self.method)
            .uri(&url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, host)
            .header(ACCEPT, "application/json")
            .header(USER_AGENT, PROGRAM);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let request = request.body(Full::new(self.body.clone()));
        let request = request.and_then(|request| route.address(request));
        let request = request.map_err(|error| error.to_string())?;
        let exchanged = http1::exchange(conn, request, async |response| {
            route.check(&response).map_err(|error| error.to_string())?;
            let (parts, body) = response.into_parts();
            let body = Limited::new(body, self.limits.body).collect().await;
            let body = body.map_err(|error| format!("the response cannot be read: {error}"))?;
            Ok(Response::from_parts(parts, body.to_bytes()))
        });
        exchanged.await.map_err(|error| error.to_string())?
    }

    async fn connect(&self, env: &Env, url: &Url) -> Result<(Conn, Route), String> {
        let target = Target::of(url).ok_or("it has no host")?;
        // It ends before the whole request does, so that its error is the one that is reported.
        let limit = self.limits.time.mul_f32(0.9);
        let dialer = Dialer::new(env, self.direct_first);
        let opened = dialer.connect(target, limit).await;
        let (conn, route) = opened.map_err(|error| error.to_string())?;
        match target.scheme {
            Scheme::Https => Ok((self.secure(conn, target.host).await?, route)),
            Scheme::Http | Scheme::WebSocket => Ok((conn, route)),
        }
    }

    async fn secure(&self, conn: Conn, host: &str) -> Result<Conn, String> {
        let (config, name) = match &self.trust {
            Trust::Machine | Trust::Authorities([]) => (tls::of_machine(), host),
            Trust::Authorities(given) => {
                let authorities = tls::authorities_of(given)?;
                (Arc::new(tls::verifying(authorities, None)), host)
            }
            Trust::Config {
                config,
                server_name: "",
            } => (config.clone(), host),
            Trust::Config {
                config,
                server_name,
            } => (config.clone(), *server_name),
        };
        let name = ServerName::try_from(name.to_string());
        let name = name.map_err(|error| error.to_string())?;
        let secured = tls::connect(conn, name, config).await;
        let secured = secured.map_err(|e| format!("TLS failed: {}", tls::explain(&e)))?;
        Ok(secured.conn)
    }
}

/// An address of HTTP or HTTPS.
fn parse(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("it is not a valid URL: {error}"))?;
    match url.scheme() {
        "http" | "https" if url.has_host() => Ok(url),
        other => Err(format!("the scheme {other} is not supported")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::Listener;

    /// Answers one request after the other; returns what was requested.
    async fn serve(listener: Box<dyn Listener>, responses: &[&str]) -> Vec<String> {
        let mut requests = Vec::new();
        for response in responses {
            let (mut conn, _) = listener.accept().await.unwrap();
            let mut request = String::new();
            let is_whole = |request: &str| {
                request.ends_with("%26b")
                    || request.starts_with("GET") && request.ends_with("\r\n\r\n")
            };
            while !is_whole(&request) {
                let mut read = [0; 4096];
                let length = conn.read(&mut read).await.unwrap();
                request.push_str(std::str::from_utf8(&read[..length]).unwrap());
            }
            requests.push(request);
            conn.write_all(response.as_bytes()).await.unwrap();
            conn.shutdown().await.unwrap();
        }
        requests
    }

    #[tokio::test]
    async fn redirects_are_followed_and_forms_posted() {
        let env = Env::real();
        let listener = env.net.listen("127.0.0.1:0".parse().unwrap());
        let listener = listener.await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let responses = [
            "HTTP/1.1 302 Found\r\nLocation: /keys?a=b\r\nContent-Length: 0\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}",
            "HTTP/1.1 400 Bad Request\r\nContent-Length: 2\r\n\r\nno",
        ];
        let requesting = async {
            let get = Fetch {
                url: &url,
                ..Fetch::default()
            };
            let (status, body) = get.send(&env).await.unwrap();
            assert_eq!((status.as_u16(), &body[..]), (200, &b"{}"[..]));
            let post = get.with_form(&[("code", "a&b")]);
            let (status, body) = post.send(&env).await.unwrap();
            assert_eq!((status.as_u16(), &body[..]), (400, &b"no"[..]));
        };
        let (requests, ()) = tokio::join!(serve(listener, &responses), requesting);
        assert!(requests[1].starts_with("GET /keys?a=b HTTP/1.1"));
        assert!(requests[2].starts_with("POST / HTTP/1.1"));
        assert!(requests[2].ends_with("code=a%26b"), "{requests:?}");
    }

    #[tokio::test]
    async fn errors_name_the_address_without_its_password() {
        let get = Fetch {
            url: "ftp://me:hunter2@example.invalid",
            ..Fetch::default()
        };
        let error = get.send(&Env::real()).await.unwrap_err();
        assert_eq!(
            error,
            "ftp://redacted@example.invalid: the scheme ftp is not supported"
        );
    }
}
