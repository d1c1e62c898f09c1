//! The tags of Traefik 1, `traefik.frontend.rule=Host:a.example`, as routers and middlewares.
//!
//! Pure. An option that is not understood stays with its router, which is then refused.

use std::collections::BTreeMap;

use super::entry::entry_point;
use super::labels::{Kind, Labels, Objects};
use super::options::Options;
use tumen_model::traffic::EntryPoint;

/// The options of a frontend that are those of a middleware, in the order in which they act.
const MIDDLEWARES: [(&str, &str); 10] = [
    ("whitelist.sourcerange", "ipallowlist.sourcerange"),
    ("whitelistsourcerange", "ipallowlist.sourcerange"),
    ("redirect.regex", "redirectregex.regex"),
    ("redirect.replacement", "redirectregex.replacement"),
    ("auth.basic", "basicauth.users"),
    ("auth.basic.users", "basicauth.users"),
    ("auth.basic.removeheader", "basicauth.removeheader"),
    ("auth.forward.address", "forwardauth.address"),
    (
        "auth.forward.trustforwardheader",
        "forwardauth.trustforwardheader",
    ),
    (
        "auth.forward.authresponseheaders",
        "forwardauth.authresponseheaders",
    ),
];

/// Whether a key, without `traefik.`, is one of Traefik 1.
pub(super) fn has(key: &str) -> bool {
    let first = key.split('.').next().unwrap_or_default();
    [
        "frontend",
        "frontends",
        "backend",
        "port",
        "protocol",
        "weight",
    ]
    .contains(&first)
}

/// Adds the objects that the tags stand for, unless those of a later Traefik ask for routes.
pub(super) fn translate(mut tags: Options, labels: &mut Labels) {
    if labels.have_routers() {
        let unused = tags.take_all("").into_iter();
        let note =
            |(key, _)| format!("traefik.{key}: a tag of Traefik 1 has no effect beside routers");
        return labels.notes.extend(unused.map(note));
    }
    let mut frontends: BTreeMap<String, Options> = BTreeMap::new();
    for (key, value) in tags.take_all("frontend.") {
        frontends
            .entry("frontend".into())
            .or_default()
            .set(key, value);
    }
    for (key, value) in tags.take_all("frontends.") {
        let (name, key) = key.split_once('.').unwrap_or((&key, ""));
        let frontend = frontends.entry(format!("frontend-{name}")).or_default();
        frontend.set(key.to_string(), value);
    }
    let service = backend(&mut tags);
    let objects = &mut labels.objects[Kind::Http];
    if frontends.is_empty() && !service.is_empty() && objects.services.is_empty() {
        objects.services.insert("backend".into(), service.clone());
    }
    for (name, frontend) in frontends {
        add_frontend(&name, frontend, service.clone(), objects);
    }
    let unknown = tags.take_all("").into_iter();
    let note = |(key, _)| format!("traefik.{key}: the tag is not supported");
    labels.notes.extend(unknown.map(note));
}

/// The options of the service.
fn backend(tags: &mut Options) -> Options {
    // With a catalog, Traefik 1 takes the registered port too. The name is only shown.
    tags.take("port");
    tags.take("backend");
    let known = [
        ("protocol", "server.scheme"),
        ("weight", "server.weight"),
        ("backend.loadbalancer.sticky", "sticky.cookie"),
        ("backend.loadbalancer.stickiness", "sticky.cookie"),
        (
            "backend.loadbalancer.stickiness.cookiename",
            "sticky.cookie.name",
        ),
    ];
    let option = |(old, new)| Some((format!("loadbalancer.{new}"), tags.take(old)?));
    known.into_iter().filter_map(option).collect()
}

fn add_frontend(name: &str, mut frontend: Options, mut service: Options, objects: &mut Objects) {
    let mut steps = middlewares(&mut frontend);
    if let Some(passes) = frontend.take("passhostheader") {
        service.set("loadbalancer.passhostheader".into(), passes);
    }
    let mut router = frontend;
    if let Some(text) = router.take("rule") {
        // The default priority is the length of the rule as it is written.
        let priority = router.take("priority");
        router.set(
            "priority".into(),
            priority.unwrap_or(text.len().to_string()),
        );
        router.set("rule".into(), rule(&text, &mut steps));
    }
    let mut names = Vec::new();
    for (option, value) in steps {
        let kind = option.split('.').next().unwrap_or_default();
        let middleware = format!("{name}-{kind}");
        if !names.contains(&middleware) {
            names.push(middleware.clone());
        }
        objects
            .middlewares
            .entry(middleware)
            .or_default()
            .set(option, value);
    }
    if !names.is_empty() {
        router.set("middlewares".into(), names.join(","));
    }
    router.set("service".into(), name.to_string());
    objects.routers.insert(name.to_string(), router);
    objects.services.insert(name.to_string(), service);
}

/// Removes the options that are those of middlewares, and returns them in the order in which they act.
fn middlewares(frontend: &mut Options) -> Vec<(String, String)> {
    let mut steps = Vec::new();
    let mut redirect = "redirectregex";
    match frontend.take("redirect.entrypoint") {
        Some(entry) if entry_point(&entry) == EntryPoint::HTTPS => {
            redirect = "redirectscheme";
            steps.push(("redirectscheme.scheme".into(), "https".into()));
        }
        Some(other) => frontend.set("redirect.entrypoint".into(), other),
        None => {}
    }
    let option = |(old, new): (&str, &str)| Some((new.to_string(), frontend.take(old)?));
    steps.extend(MIDDLEWARES.into_iter().filter_map(option));
    if let Some(permanent) = frontend.take("redirect.permanent") {
        steps.push((format!("{redirect}.permanent"), permanent));
    }
    for (option, value) in frontend.take_all("headers.") {
        if [
            "customrequestheaders",
            "customresponseheaders",
            "sslproxyheaders",
        ]
        .contains(&&*option)
        {
            let headers = value
                .split("||")
                .map(|one| one.split_once(':').unwrap_or((one, "")));
            steps.extend(headers.map(|(name, value)| {
                let name = name.trim().to_ascii_lowercase();
                (format!("headers.{option}.{name}"), value.trim().to_string())
            }));
        } else {
            steps.push((format!("headers.{option}"), value));
        }
    }
    steps
}

/// `Host:a,b;PathPrefixStrip:/x` as a rule of today, with what it does to the path added to `steps`.
fn rule(text: &str, steps: &mut Vec<(String, String)>) -> String {
    let mut conditions = Vec::new();
    for part in text.split(';').filter(|part| !part.trim().is_empty()) {
        let Some((name, list)) = part.split_once(':') else {
            conditions.push(part.to_string());
            continue;
        };
        let mut step = |option: &str, value: &str| steps.push((option.into(), value.trim().into()));
        let matcher = match name.trim() {
            "AddPrefix" => {
                step("addprefix.prefix", list);
                continue;
            }
            "ReplacePath" => {
                step("replacepath.path", list);
                continue;
            }
            "ReplacePathRegex" => {
                let (regex, replacement) = list.trim().split_once(' ').unwrap_or((list, ""));
                step("replacepathregex.regex", regex);
                step("replacepathregex.replacement", replacement);
                continue;
            }
            name => name.strip_suffix("Strip").map_or(name, |name| {
                step("stripprefix.prefixes", list);
                name
            }),
        };
        let args: Vec<_> = list
            .split(',')
            .map(|arg| format!("`{}`", arg.trim()))
            .collect();
        conditions.push(format!("{matcher}({})", args.join(", ")));
    }
    conditions.join(" && ")
}
