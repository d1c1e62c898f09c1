//! Reads services and requests: see `cases/README.md`.

use std::collections::BTreeMap;

use super::script::Script;

/// One instance of a service.
#[derive(Clone, Default)]
pub struct Service {
    pub name: String,
    pub instance: String,
    pub is_down: bool,
    pub is_checked: bool,
    pub tags: Vec<String>,
    /// Those of the router that has the service's name.
    middlewares: Vec<String>,
}

impl Service {
    pub fn all_tags(&self) -> Vec<String> {
        let (name, list) = (&self.name, self.middlewares.join(","));
        let list = (!list.is_empty()).then(|| format!("http.routers.{name}.middlewares={list}"));
        let tags = self.tags.iter().chain(&list);
        tags.map(|tag| format!("traefik.{tag}")).collect()
    }
}

/// A request, with the responses of those who may get it.
#[derive(Clone, Default)]
pub struct Case {
    pub place: String,
    /// Its name in the list of differences.
    pub label: String,
    pub service: String,
    /// What Traefik must do. Generated requests have none.
    pub outcome: Option<String>,
    pub request: Script,
    pub response: Script,
    /// The response of the service `auth`.
    pub verdict: Script,
    options: BTreeMap<String, String>,
    text: String,
}

const OPTIONS: [&str; 19] = [
    "any", "as", "at", "cert", "early", "from", "h2", "host", "leaves", "own", "proxy", "second",
    "sni", "status", "sticky", "times", "tls", "tls12", "udp",
];

impl Case {
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    pub fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    pub fn host(&self) -> String {
        let host = self.option("host").map(str::to_owned);
        host.unwrap_or_else(|| format!("{}.test", self.service))
    }

    fn parse(place: String, service: &str, first: &str, more: &[&str]) -> Self {
        let (line, words) = first.split_once(" | ").unwrap_or((first, ""));
        let mut case = Self {
            place,
            service: service.to_owned(),
            text: [&[first], more].concat().join("\n    "),
            ..Self::default()
        };
        for word in words.split_whitespace() {
            let (name, value) = match word.parse::<u16>() {
                Ok(_) => ("status", word),
                Err(_) => word.split_once('=').unwrap_or((word, "")),
            };
            assert!(OPTIONS.contains(&name), "{}: {word}", case.place);
            case.options.insert(name.to_owned(), value.to_owned());
        }
        case.label = case.option("as").unwrap_or(service).to_owned();
        let status = case.option("status").unwrap_or("200");
        let way = if case.has("own") { "" } else { " forwarded" };
        case.outcome = (!case.has("any")).then(|| format!("{status}{way}"));
        let behind = |sign| Vec::from_iter(more.iter().filter_map(|l| l.strip_prefix(sign)));
        let own = more.iter().filter(|line| !line.starts_with(['<', '?']));
        case.request = Script::request(line, &case.host(), own.copied());
        case.response = Script::response(&behind("< "));
        case.verdict = Script::response(&behind("? "));
        case
    }
}

#[derive(Default)]
pub struct Cases {
    pub services: Vec<Service>,
    pub requests: Vec<Case>,
}

impl Cases {
    pub fn add(&mut self, file: &str, text: &str) {
        let is_content = |(_, line): &(_, &str)| !line.is_empty() && !line.starts_with('#');
        let mut lines = (1..).zip(text.lines()).filter(is_content).peekable();
        while let Some((number, first)) = lines.next() {
            let more = std::iter::from_fn(|| lines.next_if(|(_, line)| line.starts_with(' ')));
            let more: Vec<&str> = more.map(|(_, line)| line.trim_start()).collect();
            let words: Vec<&str> = first.split(' ').collect();
            if matches!(words[0], "site" | "service" | "instance") {
                self.add_service(&words, &more);
            } else {
                let service = &self.services.last().unwrap().name;
                let place = format!("{file}:{number} ({service})");
                let case = Case::parse(place, service, first, &more);
                self.requests.push(case);
            }
        }
    }

    fn add_service(&mut self, words: &[&str], lines: &[&str]) {
        let mut service = Service {
            name: words[1].to_owned(),
            instance: words[1].to_owned(),
            is_down: words.contains(&"down"),
            is_checked: words.contains(&"checked"),
            ..Service::default()
        };
        if words[0] == "instance" {
            let first = self.services.last().unwrap();
            service.name.clone_from(&first.name);
            if lines.is_empty() {
                service.tags.clone_from(&first.tags);
                service.middlewares.clone_from(&first.middlewares);
            }
        }
        let (name, tags) = (&service.name, &mut service.tags);
        if words[0] == "site" {
            tags.push(format!("http.routers.{name}.rule=Host(`{name}.test`)"));
        }
        for (number, line) in lines.iter().enumerate() {
            let line = line.replace("{name}", name);
            match line.split_once(' ').unwrap() {
                ("tag", tag) => tags.push(tag.to_owned()),
                ("router", tag) => tags.push(format!("http.routers.{name}.{tag}")),
                ("balancer", tag) => tags.push(format!("http.services.{name}.loadbalancer.{tag}")),
                ("use", tag) => {
                    let middleware = format!("{name}-{}", tag.split(['.', '=']).next().unwrap());
                    tags.push(format!("http.middlewares.{middleware}.{tag}"));
                    if !service.middlewares.contains(&middleware) {
                        service.middlewares.push(middleware);
                    }
                }
                ("route", rule) => {
                    let id = format!("{name}-{number}");
                    let (rule, priority) = rule.split_once(" | ").unwrap_or((rule, "0"));
                    tags.extend([
                        format!("http.routers.{id}.rule={rule}"),
                        format!("http.routers.{id}.priority={priority}"),
                        format!("http.routers.{id}.middlewares={id}"),
                        format!("http.middlewares.{id}.headers.customrequestheaders.X-Router={id}"),
                    ]);
                }
                _ => panic!("{name}: {line}"),
            }
        }
        self.services.push(service);
    }

    /// The tags and the request.
    pub fn describe(&self, case: &Case) -> String {
        let instances = self.services.iter().filter(|s| s.name == case.service);
        let tags = instances.flat_map(Service::all_tags);
        let tags = tags.filter(|tag| !tag.contains("X-Router="));
        let tags: String = tags.map(|tag| format!("  {tag}\n")).collect();
        format!("{}\n{tags}  > {}\n", case.place, case.text)
    }
}
