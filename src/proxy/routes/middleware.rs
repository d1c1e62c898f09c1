//! Traefik's middlewares: what happens to a request on its way to a service, and to the response.
//!
//! Pure.

use std::time::Duration;

use hyper::StatusCode;
use hyper::header::{HeaderName, HeaderValue};
use regex::Regex;

use super::options::Options;
pub use super::password::Hash;
use super::path::{NormalPath, spelling};
use super::rule::compile as regex;
use tumen_model::text::address::IpRange;
use tumen_model::text::duration;

/// One step for requests and responses.
#[derive(Clone, Debug)]
pub enum Middleware {
    StripPrefix(Vec<String>),
    StripPrefixRegex(Vec<Regex>),
    AddPrefix(String),
    ReplacePath(String),
    ReplacePathRegex {
        regex: Regex,
        replacement: String,
    },
    RedirectScheme {
        scheme: String,
        /// `None`: the scheme's default port.
        port: Option<u16>,
        permanent: bool,
    },
    RedirectRegex {
        regex: Regex,
        replacement: String,
        permanent: bool,
    },
    BasicAuth {
        users: Vec<(String, Hash)>,
        realm: String,
        removes_header: bool,
    },
    Headers(Headers),
    RateLimit(RateLimit),
    IpAllowList {
        ranges: Vec<IpRange>,
        rejected: StatusCode,
    },
    Compress,
    /// Other middlewares, by name.
    Chain(Vec<String>),
}

/// Headers to set; one without a value is removed.
#[derive(Clone, Debug, Default)]
pub struct Headers {
    pub request: Vec<(HeaderName, Option<HeaderValue>)>,
    pub response: Vec<(HeaderName, Option<HeaderValue>)>,
}

/// How many requests one client may send: `average` in `period`, and up to `burst` at once.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RateLimit {
    pub average: f64,
    pub period: Duration,
    pub burst: f64,
}

impl Middleware {
    /// Whether it keeps some clients out.
    pub(super) fn is_guard(&self) -> bool {
        matches!(self, Self::BasicAuth { .. } | Self::IpAllowList { .. })
    }

    /// The prefix that it removes from a path.
    pub(crate) fn stripped<'p>(&self, path: &'p NormalPath) -> Option<&'p str> {
        let path = path.as_str();
        match self {
            Self::StripPrefix(prefixes) => {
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
    pub(super) fn parse(options: &Options) -> Result<Self, String> {
        let mut all = options.clone();
        let all = all.take_all("");
        let kind = |name: &str| name.split('.').next().unwrap_or_default().to_string();
        let Some(first) = all.first().map(|(name, _)| kind(name)) else {
            return Err("it has no type".to_string());
        };
        if all.iter().any(|(name, _)| kind(name) != first) {
            return Err("it has several types".to_string());
        }
        let mut options = options.clone();
        let prefix = format!("{first}.");
        let mut own = Options::default();
        for (name, value) in options.take_all(&prefix) {
            own.set(name, value);
        }
        let parsed = Self::of_type(&first, &mut own)?;
        own.finish()?;
        // `compress=true` has no options.
        options.take(&first);
        options.finish()?;
        Ok(parsed)
    }

    fn of_type(kind: &str, options: &mut Options) -> Result<Self, String> {
        Ok(match kind {
            "stripprefix" => {
                // Traefik 2 can keep a slash; no service needs the difference.
                options.take("forceslash");
                let prefixes = options.take_list("prefixes");
                Self::StripPrefix(prefixes.iter().map(|prefix| spelling(prefix)).collect())
            }
            "stripprefixregex" => {
                let regexes = options.take_list("regex");
                let regexes = regexes.iter().map(|text| regex(text));
                Self::StripPrefixRegex(regexes.collect::<Result<_, _>>()?)
            }
            "addprefix" => Self::AddPrefix(required(options, "prefix")?),
            "replacepath" => Self::ReplacePath(required(options, "path")?),
            "replacepathregex" => Self::ReplacePathRegex {
                regex: regex(&required(options, "regex")?)?,
                replacement: replacement(&required(options, "replacement")?),
            },
            "redirectscheme" => Self::RedirectScheme {
                scheme: required(options, "scheme")?,
                port: options.take_number("port")?,
                permanent: options.take_bool("permanent")?.unwrap_or(false),
            },
            "redirectregex" => Self::RedirectRegex {
                regex: regex(&required(options, "regex")?)?,
                replacement: replacement(&required(options, "replacement")?),
                permanent: options.take_bool("permanent")?.unwrap_or(false),
            },
            "basicauth" => {
                let users = options.take_list("users");
                let user = |line: &String| {
                    let (name, hash) = line
                        .split_once(':')
                        .ok_or("a user is NAME:HASH, as htpasswd prints it")?;
                    Ok::<_, String>((name.to_string(), Hash::parse(hash)?))
                };
                let realm = options.take("realm");
                Self::BasicAuth {
                    users: users.iter().map(user).collect::<Result<_, _>>()?,
                    realm: realm.unwrap_or_else(|| "traefik".to_string()),
                    removes_header: options.take_bool("removeheader")?.unwrap_or(false),
                }
            }
            "headers" => Self::Headers(headers(options)?),
            "ratelimit" => {
                let period = options.take("period");
                let period = period.as_deref().map(duration::parse).transpose();
                let period = period.map_err(|_| "period is no duration".to_string())?;
                let period = period.and_then(|nanos| u64::try_from(nanos).ok());
                let period = period.filter(|nanos| *nanos > 0);
                Self::RateLimit(RateLimit {
                    average: options.take_number("average")?.unwrap_or(0.0),
                    period: period.map_or(Duration::from_secs(1), Duration::from_nanos),
                    burst: options.take_number("burst")?.unwrap_or(1.0),
                })
            }
            "ipallowlist" | "ipwhitelist" => {
                let ranges = options.take_list("sourcerange");
                let ranges = ranges.iter().map(|range| range.parse());
                let rejected = options.take_number("rejectstatuscode")?;
                let rejected = rejected.and_then(|code| StatusCode::from_u16(code).ok());
                Self::IpAllowList {
                    ranges: ranges.collect::<Result<_, _>>()?,
                    rejected: rejected.unwrap_or(StatusCode::FORBIDDEN),
                }
            }
            "compress" => Self::Compress,
            "chain" => Self::Chain(options.take_list("middlewares")),
            _ => return Err(format!("the type {kind} is not supported")),
        })
    }
}

fn required(options: &mut Options, name: &str) -> Result<String, String> {
    let value = options.take(name).filter(|value| !value.is_empty());
    value.ok_or_else(|| format!("{name} is missing"))
}

/// `$1x` is the first group and an `x` in Go, and a group with the name `1x` here.
fn replacement(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        let digits = after.len() - after.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        out.push_str(before);
        match digits {
            0 => out.push('$'),
            _ => out.push_str(&format!("${{{}}}", &after[..digits])),
        }
        rest = &after[digits..];
    }
    out + rest
}

/// The custom headers, and those that have options of their own.
fn headers(options: &mut Options) -> Result<Headers, String> {
    let set = |headers: Vec<(String, String)>| {
        headers
            .into_iter()
            .map(|(name, value)| {
                let header = HeaderName::try_from(&name);
                let header = header.map_err(|_| format!("{name} is no header"))?;
                let content = HeaderValue::try_from(&value);
                let content = content.map_err(|_| format!("the value of {name} is invalid"))?;
                Ok((header, Some(content).filter(|_| !value.is_empty())))
            })
            .collect::<Result<Vec<_>, String>>()
    };
    let request = set(options.take_all("customrequestheaders."))?;
    let mut response = options.take_all("customresponseheaders.");
    for (option, header, value) in [
        ("framedeny", "x-frame-options", "DENY"),
        ("contenttypenosniff", "x-content-type-options", "nosniff"),
        ("browserxssfilter", "x-xss-protection", "1; mode=block"),
    ] {
        if options.take_bool(option)? == Some(true) {
            response.push((header.to_string(), value.to_string()));
        }
    }
    for (option, header) in [
        ("customframeoptionsvalue", "x-frame-options"),
        ("contentsecuritypolicy", "content-security-policy"),
        ("referrerpolicy", "referrer-policy"),
        ("permissionspolicy", "permissions-policy"),
    ] {
        if let Some(value) = options.take(option) {
            response.push((header.to_string(), value));
        }
    }
    let subdomains = options.take_bool("stsincludesubdomains")? == Some(true);
    let preload = options.take_bool("stspreload")? == Some(true);
    options.take_bool("forcestsheader")?;
    if let Some(seconds) = options.take_number::<u64>("stsseconds")?.filter(|s| *s > 0) {
        let mut value = format!("max-age={seconds}");
        for (is_set, text) in [(subdomains, "; includeSubDomains"), (preload, "; preload")] {
            value.push_str(if is_set { text } else { "" });
        }
        response.push(("strict-transport-security".to_string(), value));
    }
    Ok(Headers {
        request,
        response: set(response)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::labels::Labels;

    fn parsed(options: &[&str]) -> Result<Middleware, String> {
        let tags = options
            .iter()
            .map(|o| format!("traefik.http.middlewares.m.{o}"));
        let labels = Labels::parse(&tags.collect::<Vec<_>>());
        Middleware::parse(&labels.objects[crate::routes::labels::Kind::Http].middlewares["m"])
    }

    #[test]
    fn headers_have_options_of_their_own() {
        let Ok(Middleware::Headers(headers)) = parsed(&[
            "headers.customRequestHeaders.X-A=1",
            "headers.customRequestHeaders.X-B=",
            "headers.frameDeny=true",
            "headers.stsSeconds=60",
            "headers.stsPreload=true",
        ]) else {
            panic!("it is valid");
        };
        assert_eq!(headers.request.len(), 2);
        assert!(headers.request[1].1.is_none());
        let text = format!("{:?}", headers.response);
        assert!(text.contains("\"max-age=60; preload\""), "{text}");
        assert!(text.contains("\"DENY\""), "{text}");
    }

    /// One that is left out would let requests through that it refuses.
    #[test]
    fn unknown_middlewares_and_options_are_errors() {
        for (options, reason) in [
            (
                &["forwardauth.address=http://a"][..],
                "the type forwardauth is not supported",
            ),
            (
                &["stripprefix.prefixes=/a", "compress=true"],
                "it has several types",
            ),
            (&["addprefix.prefx=/a"], "prefix is missing"),
            (
                &["addprefix.prefix=/a", "addprefix.x=1"],
                "the option x is not supported",
            ),
            (
                &["ipallowlist.sourcerange=a"],
                "\"a\" is neither an IP address nor a range of them",
            ),
            (&["redirectregex.regex=("], "\"(\" is no regular expression"),
            (&["ratelimit.average=x"], "average=x is no valid number"),
        ] {
            assert_eq!(parsed(options).unwrap_err(), reason);
        }
        parsed(&["compress=true"]).unwrap();
    }

    #[test]
    fn groups_are_replaced_as_in_go() {
        let regex = Regex::new("^(a)(b)").unwrap();
        for (template, expected) in [("$2$1x", "bax"), ("${1}x", "ax"), ("$$", "$")] {
            let template = replacement(template);
            assert_eq!(regex.replace("ab", template.as_str()), expected);
        }
    }
}
