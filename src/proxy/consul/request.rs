//! What a request asks for: its path and its parameters.
//!
//! Pure.

use std::time::Duration;

use axum::http::{Method, Request};

use super::error::ConsulError;
use tumen_model::catalog::folded;
use tumen_model::job::artifact::percent_decoded;
use tumen_model::job::connect::proxy_service;
use tumen_model::text::filter::Filter;
use tumen_model::text::{duration, parse_bool};
use tumen_model::{Index, Namespace};

const WAIT_DEFAULT: Duration = Duration::from_secs(300);
const WAIT_MAX: Duration = Duration::from_secs(600);
/// How many unknown parameters are reported, and how many characters of each.
const UNKNOWN_MAX: (usize, usize) = (10, 60);

/// What takes the place of the paths that are not served, by their beginning.
const INSTEAD: [(&str, &str); 6] = [
    ("/v1/kv", "; keep keys in variables"),
    ("/v1/session", "; variables have locks"),
    (
        "/v1/agent/connect/",
        "; only sidecar proxies and the ingress get certificates of the mesh, so turn off Traefik's \
         connectAware",
    ),
    ("/v1/agent/service/", REGISTER),
    ("/v1/agent/check/", REGISTER),
    ("/v1/catalog/register", REGISTER),
];
const REGISTER: &str = "; register services and checks with a service block in the job";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Endpoint {
    Catalog(Subject),
    Agent,
    Leader,
    Peers,
}

/// A part of the catalog, and its form. Names of services are [`folded`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Datacenters,
    Services,
    Service(String),
    ServiceHealth(String),
    ServiceChecks(String),
    /// The checks with a status, or `any`.
    State(String),
    Nodes,
    /// With its services by id.
    Node(String),
    /// With its services in a list.
    NodeServices(String),
    NodeChecks(String),
    LocalServices,
    LocalChecks,
    /// A key that Fabio watches. There is none, and it runs without.
    FabioKey,
}

/// A request that is understood.
#[derive(Debug)]
pub(super) struct Question {
    pub endpoint: Endpoint,
    /// What the caller has seen; 0: nothing.
    pub index: Index,
    pub wait: Duration,
    pub consistent: bool,
    pub cached: bool,
    pub max_stale: Option<Duration>,
    /// An instance needs all of them.
    pub tags: Vec<String>,
    pub passing: bool,
    pub filter: Option<Filter>,
    pub datacenter: Option<String>,
    pub namespace: Option<Namespace>,
    /// The name of a node, or `_agent`.
    pub near: Option<String>,
    /// The names of parameters that have no meaning here.
    pub unknown: Vec<String>,
}

impl Question {
    pub(super) fn parse(request: &Request<()>) -> Result<Self, ConsulError> {
        let path = request.uri().path();
        let not_served = || ConsulError::NotServed {
            path: format!("{} {path}", request.method()),
            instead: (INSTEAD.iter())
                .find(|(start, _)| path.starts_with(start))
                .map_or("", |(_, instead)| instead),
        };
        let endpoint = endpoint(path)?.ok_or_else(not_served)?;
        if request.method() != Method::GET {
            return Err(match endpoint {
                Endpoint::Catalog(Subject::FabioKey) => not_served(),
                _ => ConsulError::Method(request.method().clone()),
            });
        }
        let mut question = Self {
            endpoint,
            index: 0,
            wait: WAIT_DEFAULT,
            consistent: false,
            cached: false,
            max_stale: None,
            tags: Vec::new(),
            passing: false,
            filter: None,
            datacenter: None,
            namespace: None,
            near: None,
            unknown: Vec::new(),
        };
        for (header, name) in [
            ("x-consul-namespace", "ns"),
            ("x-consul-partition", "partition"),
        ] {
            if let Some(value) = request.headers().get(header) {
                question.set(name, &String::from_utf8_lossy(value.as_bytes()))?;
            }
        }
        let query = request.uri().query().unwrap_or_default();
        let mut is_stale = false;
        for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
            is_stale |= name == "stale";
            question.set(&name, &value)?;
        }
        match (question.consistent, is_stale, question.cached) {
            (true, true, _) => Err(ConsulError::NotConsistent("stale")),
            (true, _, true) => Err(ConsulError::NotConsistent("cached")),
            _ => Ok(question),
        }
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), ConsulError> {
        let refuse = |name, reason| Err(ConsulError::Parameter { name, reason });
        let time = |what| {
            let nanos = duration::parse(value).ok();
            let nanos = nanos.and_then(|nanos| u64::try_from(nanos).ok());
            nanos
                .map(Duration::from_nanos)
                .ok_or(ConsulError::Invalid(what))
        };
        match (name, value) {
            ("consistent", _) => self.consistent = true,
            ("cached", _) => self.cached = true,
            ("passing", "") => self.passing = true,
            ("passing", _) => {
                let invalid = ConsulError::Invalid("value for ?passing");
                self.passing = parse_bool(value).ok_or(invalid)?;
            }
            // The server reads the first two.
            ("token" | "pretty" | "stale" | "recurse", _) | ("partition", "default") => {}
            (
                "index" | "wait" | "max_stale" | "tag" | "filter" | "dc" | "ns" | "near"
                | "node-meta" | "partition" | "peer" | "sameness-group",
                "",
            ) => {}
            ("index", _) => self.index = value.parse().or(Err(ConsulError::Invalid("index")))?,
            ("wait", _) => {
                let wait = Some(time("wait time")?).filter(|wait| !wait.is_zero());
                self.wait = wait.unwrap_or(WAIT_DEFAULT).min(WAIT_MAX);
            }
            ("max_stale", _) => self.max_stale = Some(time("max_stale value")?),
            ("tag", _) => self.tags.push(value.to_owned()),
            ("filter", _) => self.filter = Some(Filter::parse(value)?),
            ("dc", _) => self.datacenter = Some(value.to_owned()),
            ("ns", _) => self.namespace = (value != "*").then(|| value.into()),
            ("near", _) => self.near = Some(value.to_owned()),
            ("node-meta", _) => {
                return refuse("node-meta", "nodes have no metadata in the catalog");
            }
            ("partition", _) => return refuse("partition", "there is only the default one"),
            ("peer", _) => return refuse("peer", "there are no peered clusters"),
            ("sameness-group", _) => return refuse("sameness-group", "there are none"),
            _ if self.unknown.len() < UNKNOWN_MAX.0 => {
                let shown = name.chars().take(UNKNOWN_MAX.1);
                self.unknown.push(shown.collect());
            }
            _ => {}
        }
        Ok(())
    }
}

/// `None`: the path is not served.
fn endpoint(path: &str) -> Result<Option<Endpoint>, ConsulError> {
    let Some(path) = path.strip_prefix("/v1/") else {
        return Ok(None);
    };
    let parts: Vec<_> = path.splitn(3, '/').collect();
    let named = |name: &str, what| match name {
        "" => Err(ConsulError::Missing(what)),
        name => Ok(String::from_utf8_lossy(&percent_decoded(name)).into_owned()),
    };
    let service = |name| named(name, "service name").map(|name| folded(&name));
    let node = |name| named(name, "node name");
    let subject = match parts[..] {
        ["agent", "self"] => return Ok(Some(Endpoint::Agent)),
        ["status", "leader"] => return Ok(Some(Endpoint::Leader)),
        ["status", "peers"] => return Ok(Some(Endpoint::Peers)),
        ["agent", "services"] => Subject::LocalServices,
        ["agent", "checks"] => Subject::LocalChecks,
        ["catalog", "datacenters"] => Subject::Datacenters,
        ["catalog", "services"] => Subject::Services,
        ["catalog", "service", name] => Subject::Service(service(name)?),
        ["catalog", "connect", name] => Subject::Service(proxy_service(&service(name)?)),
        ["catalog", "nodes"] => Subject::Nodes,
        ["catalog", "node", name] => Subject::Node(node(name)?),
        ["catalog", "node-services", name] => Subject::NodeServices(node(name)?),
        ["health", "service", name] => Subject::ServiceHealth(service(name)?),
        ["health", "connect", name] => Subject::ServiceHealth(proxy_service(&service(name)?)),
        ["health", "checks", name] => Subject::ServiceChecks(service(name)?),
        ["health", "state", state] => Subject::State(named(state, "check state")?),
        ["health", "node", name] => Subject::NodeChecks(node(name)?),
        ["kv", "fabio", "config" | "noroute.html"] => Subject::FabioKey,
        _ => return Ok(None),
    };
    Ok(Some(Endpoint::Catalog(subject)))
}
