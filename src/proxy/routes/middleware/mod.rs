//! Traefik's middlewares: what happens to a request on its way to a service, and to the response.
//!
//! Pure. These files read the options; `ingress/steps/` carries them out.

mod access;
mod content;
mod forward_auth;
mod headers;
mod limits;
mod retry;
mod rewrite;
mod source;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use hyper::StatusCode;
use hyper::header::HeaderName;
use regex::Regex;

pub use self::access::{BasicAuth, CertificateInfo, PassCertificate};
pub use self::content::{Buffering, Compress};
pub use self::forward_auth::{ForwardAuth, Trust};
pub use self::headers::{Cors, Headers, Security};
pub use self::limits::{InFlight, RateLimit};
pub use self::retry::Retry;
pub use self::rewrite::Rewrite;
pub use self::source::{IpStrategy, Source};
use super::options::{OptionError, Options};
pub use super::password::{Hash, HashError};
use super::path::{NormalPath, spelling};
use super::rule;
use tumen_model::text::address::IpRange;

/// One step for requests and responses.
#[derive(Clone, Debug)]
pub enum Middleware {
    StripPrefix(Vec<String>),
    /// The same, but later middlewares see `/` if nothing is left: `forceslash`.
    StripPrefixToSlash(Vec<String>),
    StripPrefixRegex(Vec<Regex>),
    AddPrefix(String),
    ReplacePath(String),
    ReplacePathRegex(Rewrite),
    RedirectScheme {
        scheme: String,
        /// `None`: the scheme's default port.
        port: Option<u16>,
        permanent: bool,
    },
    RedirectRegex {
        rewrite: Rewrite,
        permanent: bool,
    },
    BasicAuth(BasicAuth),
    ForwardAuth(Arc<ForwardAuth>),
    IpAllowList {
        ranges: Vec<IpRange>,
        strategy: IpStrategy,
        rejected: StatusCode,
    },
    PassCertificate(PassCertificate),
    Headers(Arc<Headers>),
    RateLimit(RateLimit),
    InFlight(InFlight),
    /// How many TCP connections one address may have.
    InFlightConn(u64),
    Retry(Retry),
    Buffering(Buffering),
    Compress(Compress),
    /// Whether a response without a type gets the one that its first bytes suggest.
    ContentType(bool),
    /// Other middlewares, by name.
    Chain(Vec<String>),
}

/// What is wrong with the options of a middleware.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MiddlewareError {
    #[error("it has no type")]
    NoType,
    #[error("it has several types")]
    SeveralTypes,
    #[error("the type {0} is not supported")]
    Type(String),
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error("{0} and {1} exclude each other")]
    Exclusive(&'static str, &'static str),
    #[error("{0:?} is no regular expression")]
    Regex(String),
    #[error("{0:?} is neither an IP address nor a range of them")]
    Range(String),
    #[error("{0} is no header")]
    HeaderName(String),
    #[error("the value of {0} is invalid")]
    HeaderValue(String),
    #[error("a user is NAME:HASH, as htpasswd prints it")]
    User,
    #[error(transparent)]
    Hash(#[from] HashError),
    #[error("{0} names a file, which only the operator's file may do")]
    File(&'static str),
    #[error("tls: {0}")]
    Tls(String),
    #[error("encodings lacks gzip, the only one that is supported")]
    NoGzip,
}

type Parsed<T> = Result<T, MiddlewareError>;

impl Middleware {
    /// Whether it keeps some clients out.
    pub(super) fn is_guard(&self) -> bool {
        matches!(
            self,
            Self::BasicAuth(_) | Self::ForwardAuth(_) | Self::IpAllowList { .. }
        )
    }

    /// The prefix that it removes from a path.
    pub(crate) fn stripped<'p>(&self, path: &'p NormalPath) -> Option<&'p str> {
        let path = path.as_str();
        match self {
            Self::StripPrefix(prefixes) | Self::StripPrefixToSlash(prefixes) => {
                let found = prefixes.iter().find(|prefix| path.starts_with(*prefix));
                found.map(|prefix| &path[..prefix.len()])
            }
            Self::StripPrefixRegex(regexes) => {
                let mut found = regexes.iter().filter_map(|regex| regex.find(path));
                found
                    .find(|found| found.start() == 0)
                    .map(|found| found.as_str())
            }
            _ => None,
        }
    }

    /// Reads the options of one middleware, which begin with its type.
    pub(super) fn parse(options: &Options) -> Parsed<Self> {
        let (mut kind, mut own) = (None, Options::default());
        for (name, value) in options.clone().take_all("") {
            // `compress=true` has no options.
            let (first, rest) = name.split_once('.').unwrap_or((&name, ""));
            if kind.get_or_insert_with(|| first.to_string()) != first {
                return Err(MiddlewareError::SeveralTypes);
            }
            if !rest.is_empty() {
                own.set(rest.to_string(), value);
            }
        }
        let parsed = Self::of_type(&kind.ok_or(MiddlewareError::NoType)?, &mut own)?;
        own.finish()?;
        Ok(parsed)
    }

    fn of_type(kind: &str, options: &mut Options) -> Parsed<Self> {
        Ok(match kind {
            "stripprefix" => {
                let prefixes = options.take_list("prefixes");
                let prefixes = prefixes.iter().map(|prefix| spelling(prefix)).collect();
                match options.take_bool("forceslash")? {
                    Some(true) => Self::StripPrefixToSlash(prefixes),
                    _ => Self::StripPrefix(prefixes),
                }
            }
            "stripprefixregex" => Self::StripPrefixRegex(regexes(options, "regex")?),
            "addprefix" => Self::AddPrefix(options.take_required("prefix")?),
            "replacepath" => Self::ReplacePath(options.take_required("path")?),
            "replacepathregex" => {
                let regex = regex(&options.take_required("regex")?)?;
                let replacement = options.take("replacement").unwrap_or_default();
                Self::ReplacePathRegex(Rewrite::new(regex, &replacement))
            }
            "redirectscheme" => Self::RedirectScheme {
                scheme: options.take_required("scheme")?,
                port: options.take_number("port")?,
                permanent: flag(options, "permanent")?,
            },
            "redirectregex" => {
                let regex = regex(&options.take_required("regex")?)?;
                Self::RedirectRegex {
                    rewrite: Rewrite::new(regex, &options.take_required("replacement")?),
                    permanent: flag(options, "permanent")?,
                }
            }
            "basicauth" => Self::BasicAuth(BasicAuth::parse(options)?),
            "forwardauth" => Self::ForwardAuth(Arc::new(ForwardAuth::parse(options)?)),
            "ipallowlist" | "ipwhitelist" => access::allow_list(options)?,
            "passtlsclientcert" => Self::PassCertificate(PassCertificate::parse(options)?),
            "headers" => Self::Headers(Arc::new(Headers::parse(options)?)),
            "ratelimit" => Self::RateLimit(RateLimit::parse(options)?),
            "inflightreq" => Self::InFlight(InFlight::parse(options)?),
            "inflightconn" => Self::InFlightConn(required_number(options, "amount")?),
            "retry" => Self::Retry(Retry::parse(options)?),
            "buffering" => Self::Buffering(Buffering::parse(options)?),
            "compress" => Self::Compress(Compress::parse(options)?),
            "contenttype" => Self::ContentType(options.take_bool("autodetect")?.unwrap_or(true)),
            "chain" => Self::Chain(options.take_list("middlewares")),
            _ => return Err(MiddlewareError::Type(kind.to_string())),
        })
    }
}

/// An option that is false unless it is set.
fn flag(options: &mut Options, name: &str) -> Parsed<bool> {
    Ok(options.take_bool(name)?.unwrap_or(false))
}

/// An option that is not empty.
fn text(options: &mut Options, name: &str) -> Option<String> {
    options.take(name).filter(|value| !value.is_empty())
}

fn required_number(options: &mut Options, name: &str) -> Parsed<u64> {
    let number = options.take_number(name)?;
    Ok(number.ok_or_else(|| OptionError::Missing(name.to_string()))?)
}

/// A number of bytes; 0 and less stand for none.
fn size(options: &mut Options, name: &str) -> Parsed<Option<usize>> {
    let bytes = options.take_number::<i64>(name)?.filter(|bytes| *bytes > 0);
    Ok(bytes.and_then(|bytes| bytes.try_into().ok()))
}

fn regex(text: &str) -> Parsed<Regex> {
    rule::compile(text).map_err(|_| MiddlewareError::Regex(text.to_string()))
}

fn regexes(options: &mut Options, name: &str) -> Parsed<Vec<Regex>> {
    let texts = options.take_list(name);
    texts.iter().map(|text| regex(text)).collect()
}

fn ranges(options: &mut Options, name: &str) -> Parsed<Vec<IpRange>> {
    let range = |text: String| text.parse().map_err(|_| MiddlewareError::Range(text));
    options.take_list(name).into_iter().map(range).collect()
}

fn header_name(name: String) -> Parsed<HeaderName> {
    HeaderName::try_from(&name).map_err(|_| MiddlewareError::HeaderName(name))
}

fn header_names(options: &mut Options, name: &str) -> Parsed<Vec<HeaderName>> {
    let names = options.take_list(name);
    names.into_iter().map(header_name).collect()
}
