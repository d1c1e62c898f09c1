//! Selects what a request asks for from a snapshot of the catalog, and leaves out what its caller may
//! not see.
//!
//! Pure.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::copy::Snapshot;
use super::error::ConsulError;
use super::json;
use super::request::{Question, Subject};
use super::rights::{Rights, needed_for};
use tumen_model::catalog::{CatalogNode, folded, is_agent};
use tumen_model::{Access, Index, Namespace, NodeId, ServiceHealth, ServiceRegistration};

/// The keys of newer versions of Consul, which filters may name.
const ABSENT_KEYS: [&str; 3] = ["Namespace", "Partition", "PeerName"];

impl Subject {
    /// The only service that it is about.
    pub(super) fn service(&self) -> Option<&str> {
        match self {
            Self::Service(name) | Self::ServiceHealth(name) | Self::ServiceChecks(name) => {
                Some(name)
            }
            _ => None,
        }
    }

    /// An index since which it has not changed.
    pub(super) fn changed_at(&self, snapshot: &Snapshot) -> Index {
        let service = self.service().and_then(|name| snapshot.services.get(name));
        service.map_or(snapshot.index, |service| service.index)
    }

    /// The rights that decide what a caller sees of it.
    pub(super) fn needs(&self, snapshot: &Snapshot) -> Vec<Access> {
        let one_of_each = self.instances(snapshot).map(|one| (&one.namespace, one));
        let one_of_each: BTreeMap<_, _> = one_of_each.collect();
        let nodes = self.service().is_none().then_some(Access::ReadNodes);
        let services = one_of_each.into_values().map(needed_for);
        services.chain(nodes).collect()
    }

    fn instances<'a>(
        &self,
        snapshot: &'a Snapshot,
    ) -> impl Iterator<Item = &'a ServiceRegistration> + use<'a> {
        let services: Vec<_> = match (self, self.service()) {
            (Self::Nodes | Self::Datacenters | Self::FabioKey, _) => Vec::new(),
            (_, Some(name)) => snapshot.services.get(name).into_iter().collect(),
            (_, None) => snapshot.services.values().collect(),
        };
        services.into_iter().flat_map(|one| one.instances.iter())
    }
}

pub(super) struct Answer {
    /// JSON; `None`: the object does not exist.
    pub body: Option<Vec<u8>>,
    /// Whether it is an empty list.
    pub is_empty: bool,
}

/// An instance with its node.
type Placed<'a> = (&'a ServiceRegistration, Cow<'a, CatalogNode>);

/// The catalog as one request sees it.
pub(super) struct View<'a> {
    snapshot: &'a Snapshot,
    rights: &'a Rights,
    question: &'a Question,
    /// The node of this agent.
    local: &'a CatalogNode,
}

impl<'a> View<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        rights: &'a Rights,
        question: &'a Question,
        local: &'a CatalogNode,
    ) -> Self {
        Self {
            snapshot,
            rights,
            question,
            local,
        }
    }

    pub(super) fn answer(&self, subject: &Subject) -> Result<Answer, ConsulError> {
        let mut datacenters = self.snapshot.nodes.values().chain([self.local]);
        if !datacenters.any(|node| self.is_in_datacenter(&node.datacenter)) {
            return Err(ConsulError::Datacenter);
        }
        let instances = self.instances(subject);
        let on = |name: &'a str| {
            let all = instances.iter();
            all.filter(move |(_, node)| node.name == name)
        };
        let service = |(one, _): &Placed<'_>| json::service(one);
        let check = |(one, node): &Placed<'_>| json::service_check(one, node);
        let value = match subject {
            Subject::Datacenters => json!(self.datacenters()),
            Subject::Services => json!(self.services(&instances)?),
            Subject::Service(_) => {
                let all = instances.iter();
                return self.list(all.map(|(one, node)| json::catalog_entry(one, node)));
            }
            Subject::ServiceHealth(_) => return self.health(&instances),
            Subject::ServiceChecks(_) => return self.list(instances.iter().map(check)),
            Subject::State(state) => {
                let (nodes, dead) = (self.nodes(), self.dead_nodes());
                let of_nodes = nodes.iter().map(|node| node_check(node, &dead));
                let all = of_nodes.chain(instances.iter().map(check));
                return self.list(all.filter(|one| state == "any" || one["Status"] == **state));
            }
            Subject::Nodes => return self.list(self.nodes().into_iter().map(json::node)),
            Subject::Node(name) => match self.node(name) {
                Some(node) => {
                    let services = self.by_key("ID", on(&node.name).map(service))?;
                    json!({"Node": json::node(node), "Services": services})
                }
                None => Value::Null,
            },
            Subject::NodeServices(name) => match self.node(name) {
                Some(node) => {
                    let services = self.by_key("ID", on(&node.name).map(service))?;
                    let services: Vec<_> = services.into_values().collect();
                    json!({"Node": json::node(node), "Services": services})
                }
                None => json!({"Node": null, "Services": null}),
            },
            Subject::NodeChecks(name) => {
                let (node, dead) = (self.node(name), self.dead_nodes());
                let own = node.map(|node| node_check(node, &dead));
                let of_services = node.into_iter().flat_map(|node| on(&node.name)).map(check);
                return self.list(own.into_iter().chain(of_services));
            }
            Subject::LocalServices => json!(self.by_key("ID", on(&self.local.name).map(service))?),
            Subject::LocalChecks => json!(self.by_key("CheckID", on(&self.local.name).map(check))?),
            Subject::FabioKey => {
                return Ok(Answer {
                    body: None,
                    is_empty: true,
                });
            }
        };
        Ok(Answer {
            body: Some(serde_json::to_vec(&value)?),
            is_empty: false,
        })
    }

    /// The instances that the caller may see and the parameters select, except for the filter.
    fn instances(&self, subject: &Subject) -> Vec<Placed<'a>> {
        let question = self.question;
        let has_tags = |one: &ServiceRegistration| {
            let has = |tag: &String| one.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
            question.tags.iter().all(has)
        };
        let is_in_namespace = |one: &ServiceRegistration| match &question.namespace {
            Some(wanted) if is_agent(one) => *wanted == Namespace::default(),
            Some(wanted) => *wanted == one.namespace,
            None => true,
        };
        let mut found: Vec<_> = (subject.instances(self.snapshot))
            .filter(|one| self.rights.sees(one) && is_in_namespace(one) && has_tags(one))
            .filter(|one| self.is_in_datacenter(&one.datacenter))
            .filter(|one| !question.passing || one.health == ServiceHealth::Passing)
            .map(|one| (one, self.node_of(one)))
            .collect();
        let origin = self.origin();
        found.sort_by(|(_, a), (_, b)| order(origin, a).cmp(&order(origin, b)));
        found
    }

    fn node_of(&self, instance: &ServiceRegistration) -> Cow<'a, CatalogNode> {
        let known = self.snapshot.nodes.get(&instance.node_id);
        // Older servers list no nodes.
        let unknown = || CatalogNode {
            id: instance.node_id,
            name: instance.node_id.to_string(),
            address: instance.address.clone(),
            datacenter: instance.datacenter.clone(),
        };
        known.map_or_else(|| Cow::Owned(unknown()), Cow::Borrowed)
    }

    fn is_in_datacenter(&self, datacenter: &str) -> bool {
        let wanted = self.question.datacenter.as_ref();
        wanted.is_none_or(|wanted| wanted.eq_ignore_ascii_case(datacenter))
    }

    /// The nodes that the caller may see, each name once.
    fn nodes(&self) -> Vec<&'a CatalogNode> {
        let all = self.snapshot.nodes.values();
        let mut nodes: Vec<_> = all
            .filter(|node| self.rights.reads_nodes() && self.is_in_datacenter(&node.datacenter))
            .collect();
        let origin = self.origin();
        nodes.sort_by_key(|node| order(origin, node));
        nodes.dedup_by(|a, b| a.name == b.name);
        nodes
    }

    /// A node by its name or its id.
    fn node(&self, name: &str) -> Option<&'a CatalogNode> {
        let id = name.parse::<NodeId>().ok();
        let mut nodes = self.nodes().into_iter();
        nodes.find(|node| node.name.eq_ignore_ascii_case(name) || Some(node.id) == id)
    }

    /// The node whose neighbours come first.
    fn origin(&self) -> Option<&'a CatalogNode> {
        match self.question.near.as_deref()? {
            "_agent" | "_ip" => Some(self.local),
            name => self.snapshot.nodes.values().find(|node| node.name == name),
        }
    }

    /// Those of failed servers. Clients that are down are not in the catalog.
    fn dead_nodes(&self) -> BTreeSet<NodeId> {
        let all = Subject::Services.instances(self.snapshot);
        let dead = all.filter(|one| is_agent(one) && one.health == ServiceHealth::Critical);
        dead.map(|one| one.node_id).collect()
    }

    /// That of this agent comes first.
    fn datacenters(&self) -> Vec<&'a str> {
        let own = self.local.datacenter.as_str();
        let all = self.nodes().into_iter().map(|node| &*node.datacenter);
        let others: BTreeSet<_> = all.filter(|name| *name != own).collect();
        [own].into_iter().chain(others).collect()
    }

    /// The tags of each service. Of several spellings of a name, the first stands for all.
    fn services(
        &self,
        instances: &[Placed<'a>],
    ) -> Result<BTreeMap<&'a str, BTreeSet<&'a str>>, ConsulError> {
        let mut services: BTreeMap<String, (&str, BTreeSet<&str>)> = BTreeMap::new();
        for (one, node) in instances {
            if self.question.filter.is_none() || self.passes(&json::catalog_entry(one, node))? {
                let new = (one.name.as_str(), BTreeSet::new());
                let (_, tags) = services.entry(folded(&one.name)).or_insert(new);
                tags.extend(one.tags.iter().map(String::as_str));
            }
        }
        Ok(services.into_values().collect())
    }

    fn health(&self, instances: &[Placed<'a>]) -> Result<Answer, ConsulError> {
        let mut list = List::default();
        for (one, node) in instances {
            let of_node = Some(one.health).filter(|_| is_agent(one));
            let checks = [
                json::node_check(node, of_node.unwrap_or_default()),
                json::service_check(one, node),
            ];
            let mut entry = json!({"Node": json::node(node), "Service": json::service(one)});
            // `Checks.Status == …` holds if it does for one of the checks.
            let mut passes = self.question.filter.is_none();
            for check in &checks {
                if !passes {
                    entry["Checks"] = check.clone();
                    passes = self.passes(&entry)?;
                }
            }
            if passes {
                entry["Checks"] = Vec::from(checks).into();
                list.push(&entry)?;
            }
        }
        Ok(list.into_answer())
    }

    /// The items that pass the filter.
    fn list(&self, items: impl Iterator<Item = Value>) -> Result<Answer, ConsulError> {
        let mut list = List::default();
        for item in items {
            if self.passes(&item)? {
                list.push(&item)?;
            }
        }
        Ok(list.into_answer())
    }

    /// The items that pass the filter, by one of their keys.
    fn by_key(
        &self,
        key: &str,
        items: impl Iterator<Item = Value>,
    ) -> Result<BTreeMap<String, Value>, ConsulError> {
        let mut found = BTreeMap::new();
        for item in items {
            if self.passes(&item)? {
                found.insert(item[key].as_str().unwrap_or_default().to_owned(), item);
            }
        }
        Ok(found)
    }

    fn passes(&self, item: &Value) -> Result<bool, ConsulError> {
        match &self.question.filter {
            Some(filter) => Ok(filter.matches(item, &ABSENT_KEYS)?),
            None => Ok(true),
        }
    }
}

/// Sorts `origin` first, then its datacenter, and otherwise by name.
fn order<'n>(origin: Option<&CatalogNode>, node: &'n CatalogNode) -> (bool, bool, &'n str) {
    let is_other = origin.is_some_and(|origin| origin.name != node.name);
    let is_far = origin.is_some_and(|origin| origin.datacenter != node.datacenter);
    (is_other, is_far, &node.name)
}

fn node_check(node: &CatalogNode, dead: &BTreeSet<NodeId>) -> Value {
    if dead.contains(&node.id) {
        json::node_check(node, ServiceHealth::Critical)
    } else {
        json::node_check(node, ServiceHealth::Passing)
    }
}

/// A JSON list that is written item by item: as values, thousands of them take much more memory.
#[derive(Default)]
struct List(Vec<u8>);

impl List {
    fn push(&mut self, item: &Value) -> Result<(), ConsulError> {
        self.0.push(if self.0.is_empty() { b'[' } else { b',' });
        Ok(serde_json::to_writer(&mut self.0, item)?)
    }

    fn into_answer(mut self) -> Answer {
        let is_empty = self.0.is_empty();
        self.0.extend(if is_empty { &b"[]"[..] } else { b"]" });
        Answer {
            body: Some(self.0),
            is_empty,
        }
    }
}
