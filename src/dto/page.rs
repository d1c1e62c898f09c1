//! The interface between the HTTP server and the web UI: requests for pages, and their responses.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use tumen_model::{Caller, Secret};

/// A request for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageRequest {
    /// The path, which starts with `/ui/` and is still percent-encoded: an encoded `@` or `/`
    /// belongs to a name.
    pub path: String,
    /// The decoded query parameters, in their order.
    pub query: Vec<(String, String)>,
    /// Who looks at the page.
    pub caller: Caller,
    /// The fields of a form that was sent.
    pub form: Option<Vec<(String, String)>>,
    /// The name and port by which the browser knows this agent.
    pub host: String,
    /// What [`Page::Provider`] has stored in the browser.
    pub attempt: Option<String>,
}

/// Where forms of the pages are sent that stand for a request to the API.
pub const ACT: &str = "/ui/act";
/// Where the form with a job file is sent.
pub const RUN: &str = "/ui/run";

/// Percent-encodes text for a URL.
pub fn encoded(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~/".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

/// Decodes percent encoding; with `plus`, `+` is a space as in forms. Invalid codes are kept.
pub fn decode(text: &str, plus: bool) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let code = (bytes[at] == b'%')
            .then(|| text.get(at + 1..at + 3))
            .flatten()
            .and_then(|hex| u8::from_str_radix(hex, 16).ok());
        match (code, bytes[at]) {
            (Some(byte), _) => {
                out.push(byte);
                at += 3;
                continue;
            }
            (None, b'+') if plus => out.push(b' '),
            (None, byte) => out.push(byte),
        }
        at += 1;
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Decodes a part of a [`PageRequest::path`].
pub fn decoded(part: &str) -> String {
    decode(part, false)
}

impl PageRequest {
    /// The first value of `key`, trimmed; empty if it is missing.
    pub fn text(&self, key: &str) -> &str {
        self.query
            .iter()
            .find(|(k, _)| k == key)
            .map_or("", |(_, value)| value.trim())
    }
}

/// The response to a [`PageRequest`].
pub enum Page {
    /// A page or a static file.
    Content {
        /// The HTTP status.
        status: u16,
        /// The media type.
        kind: &'static str,
        body: String,
        /// Whether browsers may cache it forever.
        immutable: bool,
    },
    /// A redirect to this percent-encoded address.
    Redirect(String),
    /// Lets the browser keep a token, or with `None` forget it, and redirects it.
    SignIn {
        secret: Option<Secret>,
        to: String,
        /// Whether a page of another site has sent the browser here.
        from_elsewhere: bool,
    },
    /// Redirects the browser to an identity provider, and lets it keep a text until it comes back.
    Provider { url: String, attempt: String },
    /// A streaming response, produced only as fast as the client reads.
    Stream {
        kind: &'static str,
        chunks: BoxStream<'static, Bytes>,
    },
}

/// Renders pages.
pub type Pages = Arc<dyn Fn(PageRequest) -> BoxFuture<'static, Page> + Send + Sync>;
