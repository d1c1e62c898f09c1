//! `headers`: custom ones, those of CORS, and those that protect a site.

use hyper::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, HeaderMap, HeaderName, HeaderValue,
    PUBLIC_KEY_PINS, STRICT_TRANSPORT_SECURITY,
};
use regex::Regex;

use super::{MiddlewareError, Options, Parsed, flag, header_name, header_names, regexes, text};

/// Options that are true or false, with the header and its value.
const FLAGS: [(&str, &str, &str); 3] = [
    ("framedeny", "x-frame-options", "DENY"),
    ("contenttypenosniff", "x-content-type-options", "nosniff"),
    ("browserxssfilter", "x-xss-protection", "1; mode=block"),
];
/// Options that are the value of a header. They win over `FLAGS`.
const VALUES: [(&str, &str); 7] = [
    ("customframeoptionsvalue", "x-frame-options"),
    ("custombrowserxssvalue", "x-xss-protection"),
    ("contentsecuritypolicy", "content-security-policy"),
    (
        "contentsecuritypolicyreportonly",
        "content-security-policy-report-only",
    ),
    ("referrerpolicy", "referrer-policy"),
    ("permissionspolicy", "permissions-policy"),
    ("featurepolicy", "feature-policy"),
];

/// Headers to set; one without a value is removed.
#[derive(Clone, Debug, Default)]
pub struct Headers {
    pub request: Vec<(HeaderName, Option<HeaderValue>)>,
    pub response: Vec<(HeaderName, Option<HeaderValue>)>,
    pub cors: Option<Cors>,
    pub security: Security,
}

/// What the pages of other origins may do.
#[derive(Clone, Debug)]
pub struct Cors {
    /// `*` is any.
    pub origins: Vec<HeaderValue>,
    pub origin_regexes: Vec<Regex>,
    /// For the response to a preflight request, and for all others.
    pub preflight: HeaderMap,
    pub response: HeaderMap,
    /// Whether responses say that they depend on the origin.
    pub varies: bool,
}

/// What protects a site.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// Headers for all responses, and for those with TLS.
    pub always: HeaderMap,
    pub with_tls: HeaderMap,
    /// With one of these, a request counts as one with TLS.
    pub tls_signs: Vec<(HeaderName, HeaderValue)>,
    /// Empty: all.
    pub allowed_hosts: Vec<String>,
    /// Headers that name the host in place of `Host`.
    pub host_headers: Vec<HeaderName>,
    /// Whether requests without TLS are redirected, to which host, and whether for now only.
    pub redirects: bool,
    pub tls_host: Option<String>,
    pub is_temporary: bool,
    /// Whether requests with TLS for another host than `tls_host` are redirected, too.
    pub forces_host: bool,
}

impl Headers {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        Ok(Self {
            request: custom(options, "customrequestheaders.")?,
            response: custom(options, "customresponseheaders.")?,
            cors: Cors::parse(options)?,
            security: Security::parse(options)?,
        })
    }
}

fn value(name: &str, text: &str) -> Parsed<HeaderValue> {
    HeaderValue::try_from(text).map_err(|_| MiddlewareError::HeaderValue(name.to_string()))
}

fn custom(options: &mut Options, prefix: &str) -> Parsed<Vec<(HeaderName, Option<HeaderValue>)>> {
    let header = |(name, text): (String, String)| {
        let value = Some(value(&name, &text)?).filter(|value| !value.is_empty());
        Ok((header_name(name)?, value))
    };
    options.take_all(prefix).into_iter().map(header).collect()
}

impl Cors {
    /// `None` if no option asks for it.
    fn parse(options: &mut Options) -> Parsed<Option<Self>> {
        let (mut preflight, mut response) = (HeaderMap::new(), HeaderMap::new());
        if flag(options, "accesscontrolallowcredentials")? {
            preflight.insert(
                ACCESS_CONTROL_ALLOW_CREDENTIALS,
                HeaderValue::from_static("true"),
            );
            response.clone_from(&preflight);
        }
        let mut list = |headers: &mut HeaderMap, option, name| {
            let items = options.take_list(option);
            if !items.is_empty() {
                headers.insert::<HeaderName>(name, value(option, &items.join(","))?);
            }
            Parsed::Ok(())
        };
        list(
            &mut preflight,
            "accesscontrolallowheaders",
            ACCESS_CONTROL_ALLOW_HEADERS,
        )?;
        list(
            &mut preflight,
            "accesscontrolallowmethods",
            ACCESS_CONTROL_ALLOW_METHODS,
        )?;
        list(
            &mut response,
            "accesscontrolexposeheaders",
            ACCESS_CONTROL_EXPOSE_HEADERS,
        )?;
        let mut origins = options.take_list("accesscontrolalloworiginlist");
        // Its name before Traefik 2.2.
        origins.extend(options.take_list("accesscontrolalloworigin"));
        let origins = origins
            .iter()
            .map(|one| value("accesscontrolalloworiginlist", one));
        let origins: Vec<_> = origins.collect::<Parsed<_>>()?;
        let origin_regexes = regexes(options, "accesscontrolalloworiginlistregex")?;
        let age: i64 = options.take_number("accesscontrolmaxage")?.unwrap_or(0);
        let varies = flag(options, "addvaryheader")?;
        let has_headers = !preflight.is_empty() || !response.is_empty() || age != 0 || varies;
        let has_origins = !origins.is_empty() || !origin_regexes.is_empty();
        preflight.insert(ACCESS_CONTROL_MAX_AGE, age.into());
        Ok((has_headers || has_origins).then_some(Self {
            origins,
            origin_regexes,
            preflight,
            response,
            varies,
        }))
    }
}

impl Security {
    fn parse(options: &mut Options) -> Parsed<Self> {
        let (mut always, mut with_tls) = (HeaderMap::new(), HeaderMap::new());
        for (option, name, value) in FLAGS {
            if flag(options, option)? {
                always.insert(name, HeaderValue::from_static(value));
            }
        }
        for (option, name) in VALUES {
            if let Some(text) = text(options, option) {
                always.insert(name, value(option, &text)?);
            }
        }
        if let Some(pins) = text(options, "publickey") {
            with_tls.insert(PUBLIC_KEY_PINS, value("publickey", &pins)?);
        }
        let is_development = flag(options, "isdevelopment")?;
        let is_forced = flag(options, "forcestsheader")?;
        if let Some(strict) = strict_transport(options)?.filter(|_| !is_development) {
            let headers = if is_forced {
                &mut always
            } else {
                &mut with_tls
            };
            headers.insert(STRICT_TRANSPORT_SECURITY, strict);
        }
        let signs = custom(options, "sslproxyheaders.")?.into_iter();
        let is_temporary = flag(options, "ssltemporaryredirect")?;
        let mut security = Self {
            always,
            with_tls,
            tls_signs: signs
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
            allowed_hosts: options.take_list("allowedhosts"),
            host_headers: header_names(options, "hostsproxyheaders")?,
            redirects: flag(options, "sslredirect")? || is_temporary,
            tls_host: text(options, "sslhost"),
            is_temporary,
            forces_host: flag(options, "sslforcehost")?,
        };
        if is_development {
            security.with_tls.clear();
            security.allowed_hosts.clear();
            (security.redirects, security.forces_host) = (false, false);
        }
        Ok(security)
    }
}

fn strict_transport(options: &mut Options) -> Parsed<Option<HeaderValue>> {
    let seconds: u64 = options.take_number("stsseconds")?.unwrap_or(0);
    let mut text = format!("max-age={seconds}");
    for (option, part) in [
        ("stsincludesubdomains", "; includeSubDomains"),
        ("stspreload", "; preload"),
    ] {
        text.extend(flag(options, option)?.then_some(part));
    }
    Ok(Some(value("stsseconds", &text)?).filter(|_| seconds > 0))
}
