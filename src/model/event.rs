//! Events: what has changed in the cluster, for programs that follow it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::acl::{AclPolicy, AclRole, AclToken};
use super::ids::Namespace;
use super::{
    Allocation, Deployment, Evaluation, Index, Job, Node, ServiceRegistration, VariableMeta,
};
use crate::cluster::pool::NodePool;

/// The kind of the object that has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Topic {
    Job,
    Evaluation,
    Allocation,
    Deployment,
    Node,
    NodePool,
    Service,
    Variable,
    AclToken,
    AclPolicy,
    AclRole,
}

impl Topic {
    pub const ALL: [Self; 11] = [
        Self::Job,
        Self::Evaluation,
        Self::Allocation,
        Self::Deployment,
        Self::Node,
        Self::NodePool,
        Self::Service,
        Self::Variable,
        Self::AclToken,
        Self::AclPolicy,
        Self::AclRole,
    ];

    /// The name in Nomad's API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Job => "Job",
            Self::Evaluation => "Evaluation",
            Self::Allocation => "Allocation",
            Self::Deployment => "Deployment",
            Self::Node => "Node",
            Self::NodePool => "NodePool",
            Self::Service => "Service",
            Self::Variable => "Variable",
            Self::AclToken => "ACLToken",
            Self::AclPolicy => "ACLPolicy",
            Self::AclRole => "ACLRole",
        }
    }
}

/// Which events a program follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventFilter {
    /// Topics, each with a key, or `*` for all.
    pub topics: Vec<(Topic, String)>,
    /// `None`: all.
    pub namespace: Option<Namespace>,
    /// Only later ones.
    pub after: Index,
}

impl EventFilter {
    pub fn accepts(&self, event: &Event) -> bool {
        let namespace = event.namespace();
        let is_named = |key: &str| {
            let of_event = event.filter_keys();
            key == "*" || key == event.key() || of_event.iter().any(|one| one == key)
        };
        let mut topics = self.topics.iter();
        event.index > self.after
            && topics.any(|(topic, key)| *topic == event.topic() && is_named(key))
            && (self.namespace.as_ref())
                .is_none_or(|wanted| namespace.is_none_or(|namespace| namespace == wanted))
    }
}

/// A change of one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    pub index: Index,
    /// What has happened, with Nomad's names.
    pub kind: String,
    pub object: EventObject,
}

/// The object as it was after the change, or before it was deleted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EventObject {
    Job(Arc<Job>),
    Evaluation(Arc<Evaluation>),
    Allocation(Arc<Allocation>),
    Deployment(Arc<Deployment>),
    Node(Arc<Node>),
    NodePool(NodePool),
    Service(Box<ServiceRegistration>),
    Variable(VariableMeta),
    /// Without its secret.
    AclToken(Box<AclToken>),
    AclPolicy(AclPolicy),
    AclRole(AclRole),
}

impl Event {
    pub fn topic(&self) -> Topic {
        match &self.object {
            EventObject::Job(_) => Topic::Job,
            EventObject::Evaluation(_) => Topic::Evaluation,
            EventObject::Allocation(_) => Topic::Allocation,
            EventObject::Deployment(_) => Topic::Deployment,
            EventObject::Node(_) => Topic::Node,
            EventObject::NodePool(_) => Topic::NodePool,
            EventObject::Service(_) => Topic::Service,
            EventObject::Variable(_) => Topic::Variable,
            EventObject::AclToken(_) => Topic::AclToken,
            EventObject::AclPolicy(_) => Topic::AclPolicy,
            EventObject::AclRole(_) => Topic::AclRole,
        }
    }

    pub fn key(&self) -> String {
        match &self.object {
            EventObject::Job(job) => job.spec.id.to_string(),
            EventObject::Evaluation(eval) => eval.id.to_string(),
            EventObject::Allocation(alloc) => alloc.id.to_string(),
            EventObject::Deployment(deployment) => deployment.id.to_string(),
            EventObject::Node(node) => node.id.to_string(),
            EventObject::NodePool(pool) => pool.name.clone(),
            EventObject::Service(service) => service.id.clone(),
            EventObject::Variable(variable) => variable.path.clone(),
            EventObject::AclToken(token) => token.accessor.to_string(),
            EventObject::AclPolicy(policy) => policy.name.clone(),
            EventObject::AclRole(role) => role.id.to_string(),
        }
    }

    /// Other keys by which a program can choose the event.
    pub fn filter_keys(&self) -> Vec<String> {
        let deployment =
            |id: Option<super::DeploymentId>| id.map_or(String::new(), |id| id.to_string());
        match &self.object {
            EventObject::Evaluation(eval) => {
                vec![eval.job_id.to_string(), deployment(eval.deployment_id)]
            }
            EventObject::Allocation(alloc) => {
                vec![alloc.job_id.to_string(), deployment(alloc.deployment_id)]
            }
            EventObject::Deployment(deployment) => vec![deployment.job_id.to_string()],
            EventObject::Service(service) => {
                vec![service.job_id.to_string(), service.name.clone()]
            }
            _ => Vec::new(),
        }
    }

    /// `None`: the object is in no namespace.
    pub fn namespace(&self) -> Option<&Namespace> {
        match &self.object {
            EventObject::Job(job) => Some(&job.spec.namespace),
            EventObject::Evaluation(eval) => Some(&eval.namespace),
            EventObject::Allocation(alloc) => Some(&alloc.namespace),
            EventObject::Deployment(deployment) => Some(&deployment.namespace),
            EventObject::Service(service) => Some(&service.namespace),
            EventObject::Variable(variable) => Some(&variable.namespace),
            EventObject::Node(_)
            | EventObject::NodePool(_)
            | EventObject::AclToken(_)
            | EventObject::AclPolicy(_)
            | EventObject::AclRole(_) => None,
        }
    }
}
