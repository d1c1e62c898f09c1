//! Traefik's rules: which requests a route is for, such as ``Host(`a.example`) && PathPrefix(`/api`)``.
//!
//! Pure.

use std::net::IpAddr;

use hyper::HeaderMap;
use regex::Regex;

use super::path::{NormalPath, spelling};
use tumen_model::ingress_hosts::canonical;
use tumen_model::text::address::IpRange;

/// How deep parentheses and `!` may be nested.
const DEPTH_MAX: usize = 32;
const NAMES: [&str; 16] = [
    "Host",
    "HostHeader",
    "HostRegexp",
    "HostSNI",
    "HostSNIRegexp",
    "Path",
    "PathPrefix",
    "PathRegexp",
    "Method",
    "Header",
    "Headers",
    "HeaderRegexp",
    "HeadersRegexp",
    "Query",
    "QueryRegexp",
    "ClientIP",
];

/// The parts of a request that rules look at.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// In small letters, without the port and a final dot.
    pub host: &'a str,
    /// The one in the host, or else the default of the scheme.
    pub port: u16,
    pub method: &'a str,
    pub path: &'a NormalPath,
    pub query: &'a str,
    pub headers: &'a HeaderMap,
    pub client: IpAddr,
}

/// A condition for requests.
#[derive(Clone, Debug)]
pub enum Rule {
    /// `*.` at the start of a host stands for one label.
    Host(Vec<String>),
    HostRegexp(Vec<Regex>),
    Path(Vec<String>),
    PathPrefix(Vec<String>),
    PathRegexp(Vec<Regex>),
    Method(Vec<String>),
    Header(String, String),
    HeaderRegexp(String, Regex),
    Query(String, Option<String>),
    QueryRegexp(String, Regex),
    ClientIp(Vec<IpRange>),
    /// Only in Fabio's tags.
    Port(u16),
    Not(Box<Rule>),
    All(Vec<Rule>),
    Any(Vec<Rule>),
}

impl Rule {
    /// Parses a rule of Traefik 2 or 3.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::parse_with(text, matcher)
    }

    /// Parses the rule of a TCP router. Its hosts are the names that clients ask for with TLS (SNI).
    pub fn parse_tcp(text: &str) -> Result<Self, String> {
        Self::parse_with(text, tcp_matcher)
    }

    /// A rule for all requests that a text may be meant for, which `parse` does not understand: only
    /// the conditions that it understands are left.
    pub(super) fn widest(text: &str, parse: fn(&str) -> Result<Self, String>) -> Self {
        let negates_group = text
            .split('!')
            .skip(1)
            .any(|rest| rest.trim_start().starts_with('('));
        if negates_group {
            return Self::All(Vec::new());
        }
        let all = |text: &str| Self::All(text.split("&&").flat_map(parse).collect());
        Self::Any(text.split("||").map(all).collect())
    }

    fn parse_with(text: &str, matcher: Matcher) -> Result<Self, String> {
        let mut parser = Parser {
            text,
            at: 0,
            matcher,
        };
        let rule = parser.any(0)?;
        parser.skip_spaces();
        if parser.at < text.len() {
            return Err(parser.expected("`&&`, `||` or the end"));
        }
        Ok(rule)
    }

    pub fn matches(&self, request: &Request<'_>) -> bool {
        let asked = request.path.as_str();
        match self {
            Self::Host(hosts) => hosts.iter().any(|host| is_host(host, request.host)),
            Self::HostRegexp(hosts) => hosts.iter().any(|host| host.is_match(request.host)),
            Self::Path(paths) => paths.iter().any(|path| path == asked),
            Self::PathPrefix(paths) => paths.iter().any(|path| asked.starts_with(path)),
            Self::PathRegexp(paths) => paths.iter().any(|path| path.is_match(asked)),
            Self::Method(methods) => methods.iter().any(|method| method == request.method),
            Self::Header(name, value) => {
                let mut values = request.headers.get_all(name).iter();
                values.any(|found| found.as_bytes() == value.as_bytes())
            }
            Self::HeaderRegexp(name, value) => {
                let mut values = request.headers.get_all(name).iter();
                values.any(|found| value.is_match(&String::from_utf8_lossy(found.as_bytes())))
            }
            Self::Query(key, value) => url::form_urlencoded::parse(request.query.as_bytes())
                .any(|(k, v)| k == *key && value.as_ref().is_none_or(|value| v == *value)),
            Self::QueryRegexp(key, value) => url::form_urlencoded::parse(request.query.as_bytes())
                .any(|(k, v)| k == *key && value.is_match(&v)),
            Self::Port(port) => *port == request.port,
            Self::ClientIp(ranges) => ranges.iter().any(|range| range.contains(request.client)),
            Self::Not(rule) => !rule.matches(request),
            Self::All(rules) => rules.iter().all(|rule| rule.matches(request)),
            Self::Any(rules) => rules.iter().any(|rule| rule.matches(request)),
        }
    }

    /// Whether the rule is for certain hosts only.
    pub fn needs_host(&self) -> bool {
        match self {
            Self::Host(_) | Self::HostRegexp(_) => true,
            Self::All(rules) => rules.iter().any(Self::needs_host),
            Self::Any(rules) => rules.iter().all(Self::needs_host),
            _ => false,
        }
    }

    /// The hosts that the rule names.
    pub fn hosts(&self) -> Vec<&str> {
        match self {
            Self::Host(hosts) => hosts.iter().map(String::as_str).collect(),
            Self::All(rules) | Self::Any(rules) => rules.iter().flat_map(Self::hosts).collect(),
            _ => Vec::new(),
        }
    }
}

fn is_host(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest == domain),
        None => pattern == host,
    }
}

/// The name of a matcher as the manual writes it: Traefik also takes it in other cases.
fn spelled(name: &str) -> &str {
    let known = NAMES.iter().find(|known| known.eq_ignore_ascii_case(name));
    known.copied().unwrap_or(name)
}

/// Makes the rule for the name of a matcher and its arguments.
type Matcher = fn(&str, Vec<String>) -> Result<Rule, String>;

struct Parser<'a> {
    matcher: Matcher,
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn skip_spaces(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    fn accept(&mut self, token: &str) -> bool {
        self.skip_spaces();
        let found = self.rest().starts_with(token);
        if found {
            self.at += token.len();
        }
        found
    }

    fn expected(&self, what: &str) -> String {
        let found = match self.rest() {
            "" => "the end".to_string(),
            rest => format!("{:?}", rest.chars().take(20).collect::<String>()),
        };
        format!("expected {what}, found {found}")
    }

    fn any(&mut self, depth: usize) -> Result<Rule, String> {
        let mut rules = vec![self.all(depth)?];
        while self.accept("||") {
            rules.push(self.all(depth)?);
        }
        Ok(one_or(rules, Rule::Any))
    }

    fn all(&mut self, depth: usize) -> Result<Rule, String> {
        let mut rules = vec![self.one(depth)?];
        while self.accept("&&") {
            rules.push(self.one(depth)?);
        }
        Ok(one_or(rules, Rule::All))
    }

    fn one(&mut self, depth: usize) -> Result<Rule, String> {
        if depth > DEPTH_MAX {
            return Err("the rule is nested too deeply".to_string());
        }
        if self.accept("!") {
            return Ok(Rule::Not(Box::new(self.one(depth + 1)?)));
        }
        if self.accept("(") {
            let rule = self.any(depth + 1)?;
            if !self.accept(")") {
                return Err(self.expected("`)`"));
            }
            return Ok(rule);
        }
        let name: String = self
            .rest()
            .chars()
            .take_while(char::is_ascii_alphanumeric)
            .collect();
        if name.is_empty() {
            return Err(self.expected("a matcher, such as Host(`…`)"));
        }
        self.at += name.len();
        let args = self.args()?;
        (self.matcher)(spelled(&name), args)
    }

    fn args(&mut self) -> Result<Vec<String>, String> {
        if !self.accept("(") {
            return Err(self.expected("`(`"));
        }
        let mut args = Vec::new();
        loop {
            self.skip_spaces();
            let quote = match self.rest().chars().next() {
                Some(quote @ ('`' | '"')) => quote,
                _ => return Err(self.expected("a text in backquotes")),
            };
            let inside = &self.rest()[1..];
            let Some(end) = inside.find(quote) else {
                return Err(format!("the text {} has no end", self.rest()));
            };
            args.push(inside[..end].to_string());
            self.at += end + 2;
            if self.accept(")") {
                return Ok(args);
            }
            if !self.accept(",") {
                return Err(self.expected("`,` or `)`"));
            }
        }
    }
}

fn one_or(mut rules: Vec<Rule>, many: fn(Vec<Rule>) -> Rule) -> Rule {
    match (rules.len(), rules.pop()) {
        (1, Some(only)) => only,
        (_, last) => {
            rules.extend(last);
            many(rules)
        }
    }
}

/// Traefik's rules name an IPv6 address without its brackets.
fn as_in_url(host: &str) -> String {
    match host.parse::<std::net::Ipv6Addr>() {
        Ok(_) => format!("[{}]", canonical(host)),
        Err(_) => canonical(host),
    }
}

fn tcp_matcher(name: &str, args: Vec<String>) -> Result<Rule, String> {
    match name {
        "HostSNI" if args.iter().any(|host| host == "*") => Ok(Rule::All(Vec::new())),
        "HostSNI" => matcher("Host", args),
        "HostSNIRegexp" => matcher("HostRegexp", args),
        "ClientIP" => matcher(name, args),
        _ => Err(format!("the matcher {name} is not supported for TCP")),
    }
}

fn matcher(name: &str, args: Vec<String>) -> Result<Rule, String> {
    let two = |args: Vec<String>| match <[String; 2]>::try_from(args) {
        Ok(two) => Ok(two),
        Err(_) => Err(format!("{name} needs a name and a value")),
    };
    let regexes = |args: &[String]| {
        args.iter()
            .map(|text| regex(text))
            .collect::<Result<_, _>>()
    };
    let paths = |args: &[String]| args.iter().map(|path| spelling(path)).collect();
    Ok(match name {
        "Host" | "HostHeader" => Rule::Host(args.iter().map(|host| as_in_url(host)).collect()),
        "HostRegexp" => Rule::HostRegexp(regexes(&args)?),
        // Traefik 2 allows expressions in paths.
        "Path" | "PathPrefix" if args.iter().any(|path| path.contains('{')) => {
            let end = if name == "Path" { "$" } else { "" };
            let whole = args.iter().map(|path| regex_of_template(path, end));
            Rule::PathRegexp(whole.collect::<Result<_, _>>()?)
        }
        "Path" => Rule::Path(paths(&args)),
        "PathPrefix" => Rule::PathPrefix(paths(&args)),
        "PathRegexp" => Rule::PathRegexp(regexes(&args)?),
        "Method" => Rule::Method(args.iter().map(|m| m.to_ascii_uppercase()).collect()),
        "Header" | "Headers" => {
            let [name, value] = two(args)?;
            Rule::Header(name.to_ascii_lowercase(), value)
        }
        "HeaderRegexp" | "HeadersRegexp" => {
            let [name, value] = two(args)?;
            Rule::HeaderRegexp(name.to_ascii_lowercase(), regex(&value)?)
        }
        "Query" => match &args[..] {
            [key, value] if !key.contains('=') => Rule::Query(key.clone(), Some(value.clone())),
            [key] if !key.contains('=') => Rule::Query(key.clone(), Some(String::new())),
            // Traefik 2: `key=value`, several of which must all be there.
            _ => {
                let pair = |arg: &String| match arg.split_once('=') {
                    Some((key, value)) => Rule::Query(key.to_string(), Some(value.to_string())),
                    None => Rule::Query(arg.clone(), None),
                };
                one_or(args.iter().map(pair).collect(), Rule::All)
            }
        },
        "QueryRegexp" => match &args[..] {
            [key] => Rule::Query(key.clone(), None),
            _ => {
                let [key, value] = two(args)?;
                Rule::QueryRegexp(key, compile(&value)?)
            }
        },
        "ClientIP" => {
            let range = |text: &String| {
                let range = text.parse();
                range.map_err(|_| format!("{text:?} is no range of addresses"))
            };
            Rule::ClientIp(args.iter().map(range).collect::<Result<_, _>>()?)
        }
        _ => return Err(format!("the matcher {name} is unknown")),
    })
}

pub(super) fn compile(text: &str) -> Result<Regex, String> {
    let built = regex::RegexBuilder::new(text).size_limit(1 << 20).build();
    built.map_err(|_| format!("{text:?} is no regular expression"))
}

/// A regular expression, or a text with some of them in braces, as in Traefik 2:
/// `{subdomain:[a-z]+}.example.com`.
fn regex(text: &str) -> Result<Regex, String> {
    let is_template = text.split('{').skip(1).any(|part| {
        let name = part.split([':', '}']).next().unwrap_or_default();
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphabetic() || c == '_')
    });
    if is_template {
        regex_of_template(text, "$")
    } else {
        compile(text)
    }
}

fn regex_of_template(text: &str, end: &str) -> Result<Regex, String> {
    let mut pattern = "^".to_string();
    let mut rest = text;
    while let Some((before, inside)) = rest.split_once('{') {
        // Expressions may have braces of their own.
        let mut open = 1;
        let close = inside.char_indices().find(|(_, c)| {
            open += match c {
                '{' => 1,
                '}' => -1,
                _ => 0,
            };
            open == 0
        });
        let Some((close, _)) = close else {
            return Err(format!("a brace in {text:?} has no end"));
        };
        let expression = inside[..close].split_once(':').map_or("[^/]+", |(_, e)| e);
        pattern += &format!("{}(?:{expression})", regex::escape(before));
        rest = &inside[close + 1..];
    }
    compile(&(pattern + &regex::escape(rest) + end))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a rule is for `GET https://HOST/PATH`, from 10.0.0.1 with the header `X-Key: 1`.
    fn is_for(rule: &str, host: &str, target: &str) -> bool {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let headers = HeaderMap::from_iter([("x-key".parse().unwrap(), "1".parse().unwrap())]);
        let request = Request {
            host,
            port: 443,
            method: "GET",
            path: &NormalPath::parse(path).unwrap(),
            query,
            headers: &headers,
            client: IpAddr::from([10, 0, 0, 1]),
        };
        Rule::parse(rule).unwrap().matches(&request)
    }

    #[test]
    fn rules_of_both_versions_are_understood() {
        for (rule, expected) in [
            ("Host(`a.example`)", true),
            ("Host(\"A.example\")", true),
            ("Host(`b.example`, `a.example`)", true),
            ("Host(`b.example`)", false),
            ("host(`a.example`) && PATHPREFIX(`/`)", true),
            ("Host(`*.example`)", true),
            ("Host(`*.a.example`)", false),
            ("QueryRegexp(`q`, `^a.b$`)", true),
            ("QueryRegexp(`r`, `^2`)", false),
            ("HostRegexp(`^[a-z]+\\.example$`)", true),
            ("HostRegexp(`{any:[a-z]{1,9}}.example`)", true),
            ("HostRegexp(`{any:[b-z]+}.example`)", false),
            ("Path(`/api`)", false),
            ("PathPrefix(`/api`)", true),
            ("PathPrefix(`/{any:a.i}/`)", true),
            ("Path(`/{first}/{second}`)", true),
            ("Path(`/{first}`)", false),
            ("Method(`post`, `get`)", true),
            ("Headers(`X-Key`, `1`)", true),
            ("HeaderRegexp(`x-key`, `^[2-9]`)", false),
            ("Query(`q`, `a b`)", true),
            ("Query(`q=a b`, `r`)", true),
            ("Query(`r=2`)", false),
            ("Query(`r`)", false),
            ("ClientIP(`192.0.2.0/24`, `10.0.0.0/8`)", true),
        ] {
            let target = "/api/items?q=a%20b&r=1";
            assert_eq!(is_for(rule, "a.example", target), expected, "{rule}");
        }
    }

    #[test]
    fn and_binds_stronger_than_or() {
        let rule = "Host(`a`) || Host(`b`) && !(Path(`/x`) || Path(`/y`))";
        assert!(is_for(rule, "a", "/x"));
        assert!(is_for(rule, "b", "/z"));
        assert!(!is_for(rule, "b", "/x"));
        assert_eq!(Rule::parse(rule).unwrap().hosts(), ["a", "b"]);
    }

    #[test]
    fn mistakes_are_named() {
        for (rule, reason) in [
            ("", "expected a matcher, such as Host(`…`), found the end"),
            ("Host(`a`", "expected `,` or `)`, found the end"),
            ("Host(a)", "expected a text in backquotes, found \"a)\""),
            (
                "Host(`a`) Path(`/`)",
                "expected `&&`, `||` or the end, found \"Path(`/`)\"",
            ),
            ("Host(`a)", "the text `a) has no end"),
            ("Hots(`a`)", "the matcher Hots is unknown"),
            ("Headers(`a`)", "Headers needs a name and a value"),
            ("PathRegexp(`(`)", "\"(\" is no regular expression"),
            ("HostRegexp(`{a:b`)", "a brace in \"{a:b\" has no end"),
            ("ClientIP(`x`)", "\"x\" is no range of addresses"),
        ] {
            assert_eq!(Rule::parse(rule).unwrap_err(), reason, "{rule}");
        }
        let deep = "!".repeat(10_000) + "Host(`a`)";
        assert!(Rule::parse(&deep).is_err());
    }
}
