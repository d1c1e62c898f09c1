//! Fabio's tags, `urlprefix-HOST/PATH OPTION=VALUE …`, as routers.
//!
//! Pure. An option that is not understood stays with its router, which is then refused.

use super::error::RouterError;
use super::labels::Kind;
use super::middleware::Middleware;
use super::options::{OptionError, Options};
use super::rule::Rule;
use super::service::Tagged;
use super::variant::Destination;
use super::{Backend, Protocol};

pub(super) const PREFIX: &str = "urlprefix-";
/// The whole of [`Place::share`].
pub(super) const SHARES: u32 = 10_000;
/// Takes a URL apart: host, path without its first slash, and query.
const URL: &str = r"^[a-z]+://([^/]*)/([^?]*)(\?.*)?$";

/// A tag in the words of Traefik.
struct Tag {
    kind: Kind,
    router: Options,
    service: Options,
    extras: Extras,
}

/// What Traefik has no words for.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Extras {
    pub(super) place: Place,
    port: Option<u16>,
    /// Each with its options, in the order in which they act.
    middlewares: Vec<Options>,
    has_allow_list: bool,
    skips_verification: bool,
}

/// Where a route stands among the others of Fabio.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The highest wins: an exact host, a longer host, one with a port, and then a longer path.
    pub(super) rank: (bool, usize, bool, usize),
    /// The part of the requests that each of its instances gets, beside routes with the same prefix.
    pub(super) share: Option<u32>,
}

impl Extras {
    pub(super) fn has_guard(&self) -> bool {
        self.has_allow_list
    }

    /// The rule of the router, with the port in the tag.
    pub(super) fn narrowed(&self, rule: Rule) -> Rule {
        match self.port {
            Some(port) => Rule::All(vec![rule, Rule::Port(port)]),
            None => rule,
        }
    }

    pub(super) fn middlewares(&self) -> Result<Vec<Middleware>, RouterError> {
        let parse = |options| {
            Middleware::parse(options).map_err(|reason| RouterError::Rule(reason.to_string()))
        };
        self.middlewares.iter().map(parse).collect()
    }

    pub(super) fn adjust(&self, backend: &mut Backend) {
        if self.skips_verification && backend.protocol == Protocol::Https {
            backend.protocol = Protocol::UnverifiedHttps;
        }
    }

    fn add(&mut self, middleware: &[(&str, &str)]) {
        let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
        self.middlewares
            .push(middleware.iter().map(owned).collect());
    }
}

/// Parses what follows [`PREFIX`].
pub(super) fn parse(tag: &str) -> Result<Tagged, RouterError> {
    let mut words = tag.split_whitespace();
    let source = words.next().ok_or(RouterError::Fabio("it is empty"))?;
    let options = words.map(|word| word.split_once('=').unwrap_or((word, "")));
    let options = options.map(|(name, value)| (name.to_string(), value.to_string()));
    let mut options: Options = options.collect();
    let mut tag = Tag {
        kind: Kind::Http,
        router: Options::default(),
        service: Options::default(),
        extras: Extras::default(),
    };
    let share = |text: &str| text.parse().ok().filter(|part: &f64| part.is_finite());
    let share = options.take_with("weight", "no number", share)?;
    let share = share.filter(|part| *part > 0.0);
    tag.extras.place.share = share.map(|part| (part.min(1.0) * f64::from(SHARES)) as u32);
    if let Some(list) = options.take("allow") {
        tag.extras
            .add(&[("ipallowlist.sourcerange", &list.replace("ip:", ""))]);
        tag.extras.has_allow_list = true;
    }
    match options.take("proto").as_deref() {
        Some("tcp") => tag.tcp(source)?,
        proto => tag.http(source, proto, &mut options)?,
    }
    for (name, value) in options.take_all("") {
        // With `=`, it is none of Traefik's.
        tag.router.set(format!("{name}={value}"), String::new());
    }
    Ok(Tagged {
        kind: tag.kind,
        name: source.to_string(),
        options: tag.router,
        destination: Ok(Destination::Own(tag.service)),
        fabio: Some(tag.extras),
    })
}

impl Tag {
    fn set(&mut self, name: &str, value: &str) {
        self.router.set(name.to_string(), value.to_string());
    }

    /// `:PORT` takes all connections to a port, `HOST/` those with TLS for a host.
    fn tcp(&mut self, source: &str) -> Result<(), RouterError> {
        self.kind = Kind::Tcp;
        let host = source.trim_end_matches('/');
        if source.starts_with(':') {
            self.set("rule", "HostSNI(`*`)");
            self.set("entrypoints", source);
        } else if host.is_empty() || host.contains([':', '/', '*']) {
            let forms = "only TCP routes of the forms :PORT and HOST/ are supported";
            return Err(RouterError::Fabio(forms));
        } else {
            self.set("rule", &format!("HostSNI(`{host}`)"));
            self.set("tls.passthrough", "true");
        }
        Ok(())
    }

    fn http(
        &mut self,
        source: &str,
        proto: Option<&str>,
        options: &mut Options,
    ) -> Result<(), RouterError> {
        let (mut host, path) = source.split_once('/').unwrap_or((source, ""));
        if let Some((name, port)) = host.rsplit_once(':').filter(|_| !host.ends_with(']')) {
            let port = port
                .parse()
                .map_err(|_| RouterError::Fabio("its port is no number"))?;
            (host, self.extras.port) = (name, Some(port));
        }
        let host = host.to_ascii_lowercase();
        let condition = match host.strip_prefix('*') {
            _ if host.is_empty() || host == "*" => String::new(),
            Some(domain) => format!("HostRegexp(`{{any:.+}}{domain}`) && "),
            None => format!("Host(`{host}`) && "),
        };
        self.set("rule", &format!("{condition}PathPrefix(`/{path}`)"));
        let is_exact = !host.is_empty() && !host.starts_with('*');
        self.extras.place.rank = (is_exact, host.len(), self.extras.port.is_some(), path.len());
        let scheme = match proto.unwrap_or("http") {
            "grpc" => "h2c",
            "grpcs" => "https",
            other => other,
        };
        self.service
            .set("loadbalancer.server.scheme".into(), scheme.into());
        self.extras.skips_verification = options.take_bool("tlsskipverify")?.unwrap_or(false);
        if let Some(prefix) = options.take("strip") {
            self.extras.add(&[
                ("stripprefix.prefixes[0]", &prefix),
                ("stripprefix.forceslash", "true"),
            ]);
        }
        if let Some(prefix) = options.take("prepend") {
            self.extras.add(&[("addprefix.prefix", &prefix)]);
        }
        match options.take("host").as_deref() {
            Some("dst") => self
                .service
                .set("loadbalancer.passhostheader".into(), "false".into()),
            Some(host) => self
                .extras
                .add(&[("headers.customrequestheaders.host", host)]),
            None => {}
        }
        Ok(self.redirect(options)?)
    }

    /// `redirect=301,https://$host$path`
    fn redirect(&mut self, options: &mut Options) -> Result<(), OptionError> {
        let parse = |text: &str| {
            let (status, url) = text.split_once(',')?;
            let status = status
                .parse()
                .ok()
                .filter(|code| (300..400).contains(code))?;
            Some(([301, 308].contains(&status), url.to_string()))
        };
        let expected = "not a status of 3xx, a comma and a URL";
        if let Some((is_permanent, url)) = options.take_with("redirect", expected, parse)? {
            let url = url.replace("/$path", "$path").replace("$path", "/${2}${3}");
            self.extras.add(&[
                ("redirectregex.regex", URL),
                ("redirectregex.replacement", &url.replace("$host", "${1}")),
                ("redirectregex.permanent", &is_permanent.to_string()),
            ]);
        }
        Ok(())
    }
}
