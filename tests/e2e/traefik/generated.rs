//! Writes cases from a seed: sets of rules, and chains of middlewares, with requests for them.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

const RULE_SETS: usize = 10;
const ROUTERS_OF_SET: usize = 7;
pub const ROUTERS: usize = RULE_SETS * ROUTERS_OF_SET;
const CHAINS: usize = 20;

/// `@` stands for the domain of a set.
const MATCHERS: &str = r"Host(`a.@`) Host(`b.@`) Host(`A.@`) Host(`*.@`) Host(`x.a.@`) Host(`@`)
    HostRegexp(`^[ab]\.`) HostRegexp(`a\.@\.?$`) Path(`/`) Path(`/a`) Path(`/a/`) Path(`/a/b`)
    PathPrefix(`/`) PathPrefix(`/a`) PathPrefix(`/a/`) PathPrefix(`/ab`) PathPrefix(`/b`)
    PathPrefix(`/é`) PathRegexp(`b$`) PathRegexp(`^/[ab]/.`) PathRegexp(`(?i)^/a`) Method(`GET`)
    Method(`POST`) Header(`X-A`,`1`) Header(`x-a`,`2`) HeaderRegexp(`X-A`,`^[12]$`) Query(`q`,`1`)
    Query(`q`) QueryRegexp(`q`,`^[12]`) ClientIP(`127.0.0.1`) ClientIP(`127.0.0.8/30`)";
const HOSTS: &str = "a.@ a.@ b.@ A.@ a.@:81 a.@. x.a.@ c.@ @";
const SEGMENTS: &str = "a a a b b ab A %61 %C3%A9 %c3%a9 a%20b a+b a:b@c ~ . .. %2e a.b";
const QUERIES: &str = "? ?q ?q= ?q=1 ?q=2&q=1 ?r=1&q=%31 ?Q=1 ?q=a+b ?r=/a/../b";
const HEADERS: &str = r"X-A:1 x-a:2 X-A:3\r\nX-A:1 X-A:1,2 X-A: X-B:1 X-Forwarded-Prefix:/p
    Origin:http://o.test Accept-Encoding:gzip Cookie:a=1\r\nCookie:b=2";
/// A semicolon separates the options of one middleware.
const MIDDLEWARES: &str = r"stripprefix.prefixes=/a stripprefix.prefixes=/a/
    stripprefixregex.regex=/[ab]+ addprefix.prefix=/a addprefix.prefix=/b/ replacepath.path=/a/b
    replacepathregex.regex=^/a(.*);replacepathregex.replacement=/b$1
    replacepathregex.regex=b;replacepathregex.replacement=ab
    redirectregex.regex=/b/(.*);redirectregex.replacement=/c/$1
    headers.customrequestheaders.X-A=9 headers.customrequestheaders.X-A=;headers.framedeny=true
    headers.accesscontrolalloworiginlist=http://o.test;headers.addvaryheader=true
    ipallowlist.sourcerange=127.0.0.1 retry.attempts=2 buffering.maxrequestbodybytes=1000
    compress=true forwardauth.address=http://127.0.0.1:{port_auth}/";

struct Dice(StdRng);

impl Dice {
    fn pick(&mut self, words: &'static str) -> &'static str {
        let words: Vec<&str> = words.split_whitespace().collect();
        words.choose(&mut self.0).unwrap()
    }

    fn maybe(&mut self, words: &'static str) -> &'static str {
        if self.0.random() {
            self.pick(words)
        } else {
            ""
        }
    }

    fn rule(&mut self, depth: usize) -> String {
        match self.0.random_range(0..if depth == 0 { 1 } else { 7 }) {
            0 => self.pick(MATCHERS).to_owned(),
            1 => format!("!({})", self.rule(depth - 1)),
            2 => format!("{} || {}", self.rule(depth - 1), self.rule(depth - 1)),
            3 => format!("({} || {})", self.rule(depth - 1), self.rule(depth - 1)),
            _ => format!("{} && {}", self.rule(depth - 1), self.rule(depth - 1)),
        }
    }

    fn request(&mut self, options: &str) -> String {
        let mut path = String::new();
        for _ in 0..self.0.random_range(1..4) {
            path += self.pick("/ / / / / //");
            path += self.pick(SEGMENTS);
        }
        let (slash, query) = (self.maybe("/"), self.maybe(QUERIES));
        let (method, from) = (self.pick("GET GET POST"), self.pick("1 1 1 9"));
        let (tls, h2) = (self.pick("- - - - - tls"), self.pick("- - h2"));
        let options = format!("any from=127.0.0.{from} {tls} {h2} ").replace(" -", "") + options;
        let body = if method == "POST" {
            "  body data\n"
        } else {
            ""
        };
        let header = self.pick(HEADERS);
        format!("{method} {path}{slash}{query} | {options}\n  {header}\n{body}")
    }

    /// Traefik leaves the order of equal priorities open, so there are none.
    fn rule_set(&mut self, set: usize) -> String {
        let (domain, mut taken) = (format!("set{set}.test"), Vec::new());
        let mut text = format!("service rules-{set}\n");
        while taken.len() < ROUTERS_OF_SET {
            let rule = self.rule(2).replace('@', &domain);
            let rule = format!("({rule}) && Header(`X-Set`,`{set}`)");
            let given = self.0.random_range(0..300_usize).saturating_sub(150);
            let priority = if given == 0 { rule.len() } else { given };
            if !taken.contains(&priority) {
                taken.push(priority);
                text += &format!("  route {rule} | {given}\n");
            }
        }
        for _ in 0..25 {
            let host = self.pick(HOSTS).replace('@', &domain);
            let request = self.request(&format!("as=generated sni={domain} host={host}"));
            text += &request.replacen('\n', &format!("\n  X-Set: {set}\n"), 1);
        }
        text
    }

    fn chain(&mut self, number: usize) -> String {
        let mut all: Vec<&str> = MIDDLEWARES.split_whitespace().collect();
        all.shuffle(&mut self.0);
        let mut text = format!("site chain-{number}\n");
        text += "  router middlewares={name}-0,{name}-1,{name}-2\n";
        for (place, middleware) in all[..3].iter().enumerate() {
            for option in middleware.replace('_', " ").split(';') {
                text += &format!("  tag http.middlewares.{{name}}-{place}.{option}\n");
            }
        }
        text.extend((0..8).map(|_| self.request("as=generated")));
        text
    }
}

pub fn cases(seed: u64) -> String {
    let mut dice = Dice(StdRng::seed_from_u64(seed));
    let mut text: String = (0..RULE_SETS).map(|set| dice.rule_set(set)).collect();
    text.extend((0..CHAINS).map(|number| dice.chain(number)));
    text
}
