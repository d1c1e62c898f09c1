//! Decides whether a request is permitted.

use std::collections::BTreeSet;

use super::policy::{Grade, Policy};
use super::rules::Rules;
use tumen_model::acl::access::{
    Access, Capability, PoolCapability, VariableCapability, VolumeCapability,
};
use tumen_model::cluster::trust;
use tumen_model::{JobId, Namespace};

/// Separates the namespace from the path in the patterns for variables. Neither contains it.
const SEPARATOR: char = '\0';

/// What several policies permit together.
///
/// For an object, only one rule counts: the one with its name, or else the closest pattern. Rules
/// with the same name in several policies are merged, and then `deny` wins.
#[derive(Clone, Debug, Default)]
pub struct Acl {
    management: bool,
    namespaces: Rules<Capability>,
    variables: Rules<VariableCapability>,
    node_pools: Rules<PoolCapability>,
    host_volumes: Rules<VolumeCapability>,
    agent: Option<Grade>,
    node: Option<Grade>,
    operator: Option<Grade>,
    quota: Option<Grade>,
    /// The task that sends the request, if it is one.
    workload: Option<Workload>,
}

/// A task. It may read its own variables and the services of its namespace without a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    pub namespace: Namespace,
    pub job: JobId,
    pub group: String,
    pub task: String,
}

impl Workload {
    /// Whether the variable at this path is for the task.
    fn owns(&self, namespace: &Namespace, path: &str) -> bool {
        let Some(rest) = path.strip_prefix("nomad/jobs") else {
            return false;
        };
        let (job, group, task) = (self.job.as_str(), &self.group, &self.task);
        let own = ["".to_string(), format!("/{job}"), format!("/{job}/{group}")];
        *namespace == self.namespace
            && (own.iter().any(|own| own == rest) || rest == format!("/{job}/{group}/{task}"))
    }
}

impl Acl {
    /// Permits everything.
    pub fn management() -> Self {
        Self {
            management: true,
            ..Self::default()
        }
    }

    /// Permits what the policies permit together.
    pub fn new<'p>(policies: impl IntoIterator<Item = &'p Policy>) -> Self {
        let mut acl = Self::default();
        for policy in policies {
            acl.add(policy);
        }
        acl
    }

    /// Adds the rights of a task to those of its policies.
    pub fn for_workload(self, workload: Workload) -> Self {
        Self {
            workload: Some(workload),
            ..self
        }
    }

    fn add(&mut self, policy: &Policy) {
        for rule in &policy.namespaces {
            self.namespaces
                .add(&rule.name, &rule.capabilities, Capability::Deny);
            for path in &rule.variables {
                let pattern = format!("{}{SEPARATOR}{}", rule.name, path.path);
                let deny = VariableCapability::Deny;
                self.variables.add(&pattern, &path.capabilities, deny);
            }
        }
        for rule in &policy.node_pools {
            self.node_pools
                .add(&rule.name, &rule.capabilities, PoolCapability::Deny);
        }
        for rule in &policy.host_volumes {
            let deny = VolumeCapability::Deny;
            self.host_volumes.add(&rule.name, &rule.capabilities, deny);
        }
        self.agent = self.agent.max(policy.agent);
        self.node = self.node.max(policy.node);
        self.operator = self.operator.max(policy.operator);
        self.quota = self.quota.max(policy.quota);
    }

    pub fn is_management(&self) -> bool {
        self.management
    }

    /// Whether a request that needs this right is permitted.
    pub fn permits(&self, access: &Access) -> bool {
        if self.management {
            return true;
        }
        match access {
            Access::Open | Access::SignedIn => true,
            Access::Management => false,
            Access::Namespace(namespace, capability) => self.in_namespace(namespace, *capability),
            Access::AnyNamespace(capability) => self.in_any_namespace(*capability),
            Access::AnythingIn(namespace) => self.sees_namespace(namespace),
            Access::Services(namespace) => self.reads_services(namespace),
            Access::Variable {
                namespace,
                path,
                capability,
            } => self.variable(namespace, path, *capability),
            Access::NodePool(name, capability) => {
                let found = self.node_pools.of(name);
                found.is_some_and(|found| found.contains(capability))
            }
            Access::HostVolume(name, capability) => {
                let found = self.host_volumes.of(name);
                found.is_some_and(|found| found.contains(capability))
            }
            Access::ReadNodes => reads(self.node),
            Access::ChangeNodes => self.node == Some(Grade::Write),
            Access::ReadAgent => reads(self.agent),
            Access::ChangeAgent => self.agent == Some(Grade::Write),
            Access::ReadOperator => reads(self.operator),
            Access::ChangeOperator => self.operator == Some(Grade::Write),
            Access::ReadQuotas => reads(self.quota),
            Access::ChangeQuotas => self.quota == Some(Grade::Write),
        }
    }

    /// Whether a capability is permitted in a namespace.
    pub fn in_namespace(&self, namespace: &Namespace, capability: Capability) -> bool {
        let found = self.namespaces.of(namespace.as_str());
        self.management || found.is_some_and(|found| includes(found, capability))
    }

    /// Whether anything is permitted in a namespace.
    pub fn sees_namespace(&self, namespace: &Namespace) -> bool {
        let found = self.namespaces.of(namespace.as_str());
        let sees = |found: &BTreeSet<_>| !found.is_empty() && !found.contains(&Capability::Deny);
        self.management || found.is_some_and(sees)
    }

    fn in_any_namespace(&self, capability: Capability) -> bool {
        let mut all = self.namespaces.all();
        self.management || all.any(|found| includes(found, capability))
    }

    /// Whether the services of a namespace can be read.
    pub fn reads_services(&self, namespace: &Namespace) -> bool {
        let own = self.workload.as_ref().map(|workload| &workload.namespace);
        own == Some(namespace) || self.in_namespace(namespace, Capability::ReadJob)
    }

    /// Whether a capability is permitted for the variable at a path. Some decide which agents belong
    /// to the cluster, so no policy opens them.
    pub fn variable(
        &self,
        namespace: &Namespace,
        path: &str,
        capability: VariableCapability,
    ) -> bool {
        use VariableCapability as V;
        if self.management {
            return true;
        }
        if trust::is_internal(path) {
            return false;
        }
        let name = format!("{namespace}{SEPARATOR}{path}");
        let exactly = self.variables.exactly(&name);
        let is_own = || {
            self.workload
                .as_ref()
                .is_some_and(|w| w.owns(namespace, path))
        };
        if exactly.is_none() && is_own() {
            return matches!(capability, V::Read | V::List);
        }
        let found = exactly.or_else(|| self.variables.closest(&name));
        let lists = |found: &BTreeSet<V>| found.contains(&V::Read) || found.contains(&V::Write);
        found.is_some_and(|found| {
            found.contains(&capability) || (capability == V::List && lists(found))
        })
    }
}

fn reads(grade: Option<Grade>) -> bool {
    matches!(grade, Some(Grade::Read | Grade::Write))
}

fn includes(found: &BTreeSet<Capability>, capability: Capability) -> bool {
    let broader = capability.included_in();
    found.contains(&capability) || broader.is_some_and(|broader| found.contains(&broader))
}
