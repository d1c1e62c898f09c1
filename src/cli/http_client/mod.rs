//! A client for an agent's `/v1` API. Every request has its own connection and a timeout.
//!
//! [`Client::get`] and its siblings build a [`Call`]. [`Call::send`] waits for the complete
//! response, [`Call::stream`] only for its headers; the body has no timeout.

mod connection;
mod error;
mod page;

pub use connection::connect;
pub use error::ApiError;
pub use page::{PageFlags, next_page};

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::api_config::ApiConfig;
use super::context::Out;
use tumen_dto::{AUTHORITY_HEADER, WARNING_HEADER};
use tumen_env::net::outgoing::Scheme;
use tumen_env::net::{PROGRAM, http1};

/// The response timeout, in addition to the wait of a blocking query.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The warnings in the responses so far.
pub type Warnings = Rc<RefCell<BTreeSet<String>>>;

/// The API of one agent.
#[derive(Clone)]
pub struct Client {
    pub config: ApiConfig,
    pub warnings: Warnings,
    runtime: Rc<Runtime>,
}

/// A response with its complete body.
#[derive(Debug)]
pub struct Response {
    call: String,
    pub status: StatusCode,
    pub headers: Vec<(String, String)>,
    /// The index of the state that was read.
    pub index: u64,
    /// The token of the next page.
    pub next_token: Option<String>,
    pub body: Bytes,
}

impl Response {
    /// The body as `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let body: &[u8] = if self.body.is_empty() {
            b"null"
        } else {
            &self.body
        };
        serde_json::from_slice(body).map_err(|source| ApiError::Decode {
            call: self.call.clone(),
            source,
        })
    }

    /// Sorts the list in the body, newest first. The sort is stable.
    pub fn newest_first(mut self) -> Result<Self, ApiError> {
        let mut list: Value = self.json()?;
        if let Some(items) = list.as_array_mut() {
            let created = |item: &Value| item.get("CreateIndex").and_then(Value::as_u64);
            items.sort_by_key(|item| Reverse(created(item)));
        }
        self.body = list.to_string().into();
        Ok(self)
    }
}

/// A streaming response.
pub struct Stream {
    call: String,
    pub status: StatusCode,
    pub headers: HeaderMap,
    body: Incoming,
}

impl Stream {
    /// The next chunk of the body; `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ApiError> {
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|e| ApiError::Transport {
                call: self.call.clone(),
                cause: e.to_string(),
            })?;
            if let Ok(data) = frame.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// An error unless the status is 2xx.
    pub async fn checked(mut self) -> Result<Self, ApiError> {
        if self.status.is_success() {
            return Ok(self);
        }
        let mut text = Vec::new();
        while let Some(piece) = self.next().await? {
            text.extend_from_slice(&piece);
        }
        Err(status_error(self.status, &text))
    }

    /// Writes the body as it arrives, until it ends or writing fails.
    pub async fn copy_to(mut self, out: &mut Out) -> Result<(), ApiError> {
        while out.failed.is_none()
            && let Some(piece) = self.next().await?
        {
            out.write_raw(&piece);
        }
        Ok(())
    }
}

/// A request being built.
pub struct Call<'a> {
    client: &'a Client,
    method: Method,
    path: String,
    query: Vec<(String, String)>,
    headers: Vec<(String, String)>,
    body: Bytes,
    timeout: Duration,
    namespace: Option<String>,
}

impl Client {
    /// A client that uses the given runtime.
    pub fn new(config: ApiConfig, runtime: Rc<Runtime>) -> Self {
        Self {
            config,
            warnings: Warnings::default(),
            runtime,
        }
    }

    /// A client whose requests are for this region.
    pub fn in_region(&self, region: &str) -> Self {
        let mut client = self.clone();
        client.config.region = Some(region.to_owned());
        client
    }

    /// Runs a future to completion.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    pub fn sleep(&self, time: Duration) {
        self.block_on(async move { tokio::time::sleep(time).await });
    }

    pub fn call(&self, method: Method, path: impl Into<String>) -> Call<'_> {
        Call {
            client: self,
            method,
            path: path.into(),
            query: Vec::new(),
            headers: Vec::new(),
            body: Bytes::new(),
            timeout: RESPONSE_TIMEOUT,
            namespace: self.config.namespace.clone(),
        }
    }

    pub fn get(&self, path: impl Into<String>) -> Call<'_> {
        self.call(Method::GET, path)
    }

    pub fn put(&self, path: impl Into<String>) -> Call<'_> {
        self.call(Method::PUT, path)
    }

    pub fn put_json(&self, path: impl Into<String>, body: &impl Serialize) -> Call<'_> {
        let mut call = self.put(path);
        call.body = serde_json::to_vec(body)
            .expect("the API's types have text keys")
            .into();
        call
    }

    pub fn delete(&self, path: impl Into<String>) -> Call<'_> {
        self.call(Method::DELETE, path)
    }
}

impl Call<'_> {
    /// Adds a query parameter.
    pub fn query(mut self, key: &str, value: impl ToString) -> Self {
        self.query.push((key.to_owned(), value.to_string()));
        self
    }

    /// Adds a query parameter if there is a value.
    pub fn query_opt(self, key: &str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(key, value),
            None => self,
        }
    }

    /// Adds the parameters for filtering and pagination.
    pub fn page(self, flags: &PageFlags) -> Self {
        self.query_opt("filter", flags.filter.as_ref())
            .query_opt("per_page", flags.per_page)
            .query_opt("next_token", flags.page_token.as_ref())
    }

    /// Makes this a blocking query: it returns once the state is newer than `index`, or after
    /// `wait`.
    pub fn blocking(mut self, index: u64, wait: Duration) -> Self {
        self.timeout += wait + wait / 16;
        self.query("index", index)
            .query("wait", format!("{}ms", wait.as_millis()))
    }

    /// Sets the response timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    /// Overrides the client's namespace, unless `namespace` is empty.
    pub fn namespace(mut self, namespace: &str) -> Self {
        if !namespace.is_empty() {
            self.namespace = Some(namespace.to_owned());
        }
        self
    }

    /// The URL of the request.
    pub fn url(&self) -> String {
        format!("{}{}", self.client.config.url(), self.target())
    }

    /// Path and query.
    pub fn target(&self) -> String {
        let config = &self.client.config;
        let mut target = self.path.clone();
        let mut mark = if target.contains('?') { '&' } else { '?' };
        let common = [("namespace", &self.namespace), ("region", &config.region)];
        let common = common
            .iter()
            .filter_map(|(k, v)| v.as_ref().map(|v| (*k, v.as_str())));
        let own = self.query.iter().map(|(k, v)| (k.as_str(), v.as_str()));
        for (key, value) in common.chain(own) {
            target.push(mark);
            target.push_str(key);
            target.push('=');
            target.push_str(&escape(value));
            mark = '&';
        }
        target
    }

    /// Sends the request; returns the response with any status.
    fn send_any(self) -> Result<Response, ApiError> {
        let client = self.client;
        client.block_on(self.fetch())
    }

    /// Sends the request; a status other than 2xx is an error.
    pub fn send(self) -> Result<Response, ApiError> {
        let response = self.send_any()?;
        checked(response)
    }

    /// Like [`Self::send`], but accepts the status `code` too.
    pub fn send_allowing(self, code: StatusCode) -> Result<Response, ApiError> {
        match self.send_any()? {
            response if response.status == code => Ok(response),
            response => checked(response),
        }
    }

    /// Sends the request and decodes the list in the response, newest first.
    pub fn read_newest<T: DeserializeOwned>(self) -> Result<T, ApiError> {
        self.send()?.newest_first()?.json()
    }

    /// Sends the request and decodes the response as `T`.
    pub fn read<T: DeserializeOwned>(self) -> Result<T, ApiError> {
        self.send()?.json()
    }

    /// Like [`Self::send`], in an async context.
    pub async fn send_async(self) -> Result<Response, ApiError> {
        checked(self.fetch().await?)
    }

    /// Writes the response's body as it arrives, until it ends or writing fails.
    pub fn copy_to(self, out: &mut Out) -> Result<(), ApiError> {
        let client = self.client;
        client.block_on(async { self.stream().await?.copy_to(out).await })
    }

    /// Like [`Self::copy_to`] for a log: prints each line as text.
    pub fn print_to(self, out: &mut Out) -> Result<(), ApiError> {
        let client = self.client;
        let mut pending = Vec::new();
        let printed = client.block_on(async {
            let mut body = self.stream().await?;
            while out.failed.is_none()
                && let Some(piece) = body.next().await?
            {
                let end = piece.iter().rposition(|byte| *byte == b'\n');
                let end = end.map_or(0, |at| pending.len() + at + 1);
                pending.extend_from_slice(&piece);
                out.print(&String::from_utf8_lossy(pending.drain(..end).as_slice()));
            }
            Ok(())
        });
        out.print(&String::from_utf8_lossy(&pending));
        printed
    }

    /// Sends the request; returns the response without waiting for its body.
    pub async fn stream(self) -> Result<Stream, ApiError> {
        self.stream_any().await?.checked().await
    }

    /// Like [`Self::stream`], with any status.
    pub async fn stream_any(self) -> Result<Stream, ApiError> {
        let call = self.name();
        let (head, body) = self.head().await?.into_parts();
        Ok(Stream {
            call,
            status: head.status,
            headers: head.headers,
            body,
        })
    }

    fn name(&self) -> String {
        let method = self.method.as_str();
        let verb = format!("{}{}", &method[..1], method[1..].to_lowercase());
        format!("{verb} \"{}\"", self.url())
    }

    async fn fetch(self) -> Result<Response, ApiError> {
        let (call, limit) = (self.name(), self.timeout);
        let work = async {
            let response = self.head().await?;
            let (head, body) = response.into_parts();
            let body = body.collect().await.map_err(|e| ApiError::Transport {
                call: call.clone(),
                cause: e.to_string(),
            })?;
            let header = |name: &str| head.headers.get(name).and_then(|v| v.to_str().ok());
            Ok(Response {
                status: head.status,
                index: header("x-nomad-index")
                    .and_then(|v| v.parse().ok())
                    .unwrap_or(0),
                next_token: header("x-nomad-nexttoken").map(str::to_owned),
                headers: (head.headers.iter())
                    .map(|(k, v)| {
                        (
                            k.to_string(),
                            String::from_utf8_lossy(v.as_bytes()).into_owned(),
                        )
                    })
                    .collect(),
                body: body.to_bytes(),
                call: call.clone(),
            })
        };
        match timeout(limit, work).await {
            Ok(result) => result,
            Err(_) => Err(ApiError::Timeout { call, after: limit }),
        }
    }

    /// Sends the request. An agent on this machine that speaks TLS names the certificate with which
    /// it is sent again.
    async fn head(self) -> Result<hyper::Response<Incoming>, ApiError> {
        let response = self.attempt().await?;
        let Some(authority) = response.headers().get(AUTHORITY_HEADER) else {
            return Ok(response);
        };
        let path = Path::new(OsStr::from_bytes(authority.as_bytes()));
        match self.client.config.trust_own_agent(path) {
            Ok(true) => self.attempt().await,
            Ok(false) => Ok(response),
            Err(reason) => Err(ApiError::Authority {
                call: self.name(),
                authority: path.to_owned(),
                address: (self.client.config.address).replacen("http://", "https://", 1),
                reason,
            }),
        }
    }

    async fn attempt(&self) -> Result<hyper::Response<Incoming>, ApiError> {
        let call = self.name();
        let failed = |cause: String| ApiError::Transport {
            call: call.clone(),
            cause,
        };
        let config = &self.client.config;
        let (connection, route) = connection::open(config, &call, Scheme::Http).await?;
        let mut request = hyper::Request::builder()
            .method(self.method.clone())
            .uri(self.target())
            .header("Host", config.host())
            .header("User-Agent", PROGRAM);
        for (name, value) in config.headers().iter().chain(&self.headers) {
            request = request.header(name, value);
        }
        let request = request
            .body(Full::new(self.body.clone()))
            .and_then(|request| route.address(request))
            .map_err(|e| failed(e.to_string()))?;
        let response = http1::send(connection, request, |driver| {
            tokio::spawn(driver);
        });
        let response = timeout(self.timeout, response).await;
        match response {
            Ok(Ok(response)) => {
                route.check(&response).map_err(|e| failed(e.to_string()))?;
                let warnings = response.headers().get_all(WARNING_HEADER).iter();
                let warnings = warnings.map(|w| String::from_utf8_lossy(w.as_bytes()).into_owned());
                self.client.warnings.borrow_mut().extend(warnings);
                Ok(response)
            }
            Ok(Err(error)) => Err(match tls_cause(&error).filter(|_| config.tls().is_some()) {
                // An agent rejects a certificate only after this end has completed TLS.
                Some(cause) => ApiError::tls(config, &call, cause),
                None => failed(error.to_string()),
            }),
            Err(_) => Err(ApiError::Timeout {
                call: call.clone(),
                after: self.timeout,
            }),
        }
    }
}

/// The error of the connection below an error of HTTP.
fn tls_cause(error: &hyper::Error) -> Option<&std::io::Error> {
    std::error::Error::source(error)?.downcast_ref()
}

fn checked(response: Response) -> Result<Response, ApiError> {
    if response.status.is_success() {
        return Ok(response);
    }
    Err(status_error(response.status, &response.body))
}

fn status_error(status: StatusCode, body: &[u8]) -> ApiError {
    ApiError::Status {
        code: status.as_u16(),
        text: String::from_utf8_lossy(body).trim_end().to_owned(),
    }
}

/// Percent-encodes text for a path or query, except unreserved characters.
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~*,:".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}
