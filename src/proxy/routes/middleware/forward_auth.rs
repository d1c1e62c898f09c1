//! `forwardauth`: another server decides about each request.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{HeaderName, HeaderValue};
use regex::Regex;
use url::Url;

use super::content::HELD_MAX;
use super::{
    MiddlewareError, OptionError, Options, Parsed, flag, header_name, header_names, regex, size,
    text,
};
use crate::routes::transport::Transport;

/// The options below `tls.`, and their names in a transport.
const PEM_OPTIONS: [(&str, &str); 3] = [
    ("tls.ca", "rootcas[0]"),
    ("tls.cert", "certificates[0].certfile"),
    ("tls.key", "certificates[0].keyfile"),
];

/// Whom to ask, and what to pass on.
#[derive(Debug)]
pub struct ForwardAuth {
    pub address: Url,
    /// The user and password in the address, as an `Authorization`.
    pub credentials: Option<HeaderValue>,
    pub(crate) transport: Arc<Transport>,
    pub trust: Trust,
    /// The headers that the server gets. Empty: all.
    pub request_headers: Vec<HeaderName>,
    /// The headers that the service gets from the server, and never from the client.
    pub response_headers: Vec<HeaderName>,
    pub response_regex: Option<Regex>,
    /// The cookies of the server that the client gets with the service's response.
    pub cookies: Vec<String>,
    /// The header in which the server names the user, for the access log.
    pub user_header: Option<HeaderName>,
    /// Where a client is sent in place of the status 401.
    pub sign_in: Option<HeaderValue>,
    pub keeps_location: bool,
    pub keeps_method: bool,
    /// How large the body may be, if the server gets it.
    pub body_max: Option<usize>,
    pub response_max: Option<usize>,
}

/// What the server learns from the `X-Forwarded-*` of a trusted proxy or an earlier middleware.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    All,
    /// Not the client, method and URL.
    Details,
    Nothing,
}

impl ForwardAuth {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        let is_http = |url: &Url| ["http", "https"].contains(&url.scheme());
        let url = |text: &str| Url::parse(text).ok().filter(is_http);
        let address = options.take_with("address", "no URL with http or https", url)?;
        let mut address = address.ok_or_else(|| OptionError::Missing("address".to_string()))?;
        let pattern = text(options, "authresponseheadersregex");
        let any_case = |pattern: String| {
            regex(&format!("(?i){pattern}")).map_err(|_| MiddlewareError::Regex(pattern))
        };
        let location = |text: &str| HeaderValue::try_from(text).ok();
        let sign_in = options.take_with("authsigninurl", "no URL", location)?;
        let body_max = size(options, "maxbodysize")?.map_or(HELD_MAX, |max| max.min(HELD_MAX));
        Ok(Self {
            credentials: take_credentials(&mut address),
            address,
            transport: Arc::new(transport(options)?),
            trust: match options.take_bool("trustforwardheader")? {
                Some(true) => Trust::All,
                None => Trust::Details,
                Some(false) => Trust::Nothing,
            },
            request_headers: header_names(options, "authrequestheaders")?,
            response_headers: header_names(options, "authresponseheaders")?,
            response_regex: pattern.map(any_case).transpose()?,
            cookies: options.take_list("addauthcookiestoresponse"),
            user_header: text(options, "headerfield").map(header_name).transpose()?,
            sign_in: sign_in.filter(|url| !url.is_empty()),
            keeps_location: flag(options, "preservelocationheader")?,
            keeps_method: flag(options, "preserverequestmethod")?,
            body_max: flag(options, "forwardbody")?.then_some(body_max),
            response_max: size(options, "maxresponsebodysize")?.map(|max| max.min(HELD_MAX)),
        })
    }
}

/// Removes the user and password, which must not reach clients in a `Location`, nor the log.
fn take_credentials(address: &mut Url) -> Option<HeaderValue> {
    if address.username().is_empty() && address.password().is_none() {
        return None;
    }
    let pair = format!(
        "{}:{}",
        address.username(),
        address.password().unwrap_or_default()
    );
    address.set_username("").ok()?;
    address.set_password(None).ok()?;
    // In a form, `+` and `&` mean something; `=` is escaped already.
    let pair = pair.replace('+', "%2B").replace('&', "%26");
    let (pair, _) = url::form_urlencoded::parse(pair.as_bytes()).next()?;
    let mut value = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(&*pair))).ok()?;
    value.set_sensitive(true);
    Some(value)
}

fn transport(options: &mut Options) -> Parsed<Transport> {
    let mut own = Options::default();
    for (option, name) in PEM_OPTIONS {
        match text(options, option) {
            Some(pem) if pem.contains("-----BEGIN") => own.set(name.to_string(), pem),
            Some(_) => return Err(MiddlewareError::File(option)),
            None => {}
        }
    }
    if flag(options, "tls.insecureskipverify")? {
        own.set("insecureskipverify".to_string(), "true".to_string());
    }
    // It is about servers, and has never had an effect here in Traefik.
    flag(options, "tls.caoptional")?;
    Transport::parse(own).map_err(|error| MiddlewareError::Tls(error.to_string()))
}
