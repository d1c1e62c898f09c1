//! Devices of nodes, such as GPUs, and the requests of tasks for them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::job::constraint::{Affinity, Constraint};
use crate::level::HintSince;

/// The devices of one model on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDevices {
    pub vendor: String,
    /// What it is, such as `gpu`.
    pub kind: String,
    pub model: String,
    /// Values with their unit, such as `memory` = `16384 MiB`.
    pub attributes: BTreeMap<String, String>,
    /// Those that tasks can be given.
    pub ids: Vec<String>,
    /// The others by their ids, each with the reason.
    #[serde(with = "HintSince::<6>")]
    pub unhealthy: BTreeMap<String, String>,
}

/// The devices that a task requests. All of them are of one model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceRequest {
    /// `type`, `vendor/type` or `vendor/type/model`
    pub name: String,
    pub count: u32,
    pub constraints: Vec<Constraint>,
    pub affinities: Vec<Affinity>,
}

/// The devices of one model that a task has for itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllocatedDevices {
    pub vendor: String,
    pub kind: String,
    pub model: String,
    pub ids: Vec<String>,
}

impl DeviceRequest {
    /// Whether the name includes these devices.
    pub fn names(&self, devices: &NodeDevices) -> bool {
        let mut parts = self.name.splitn(3, '/');
        match (parts.next(), parts.next(), parts.next()) {
            (Some(kind), None, _) => kind == devices.kind,
            (Some(vendor), Some(kind), model) => {
                vendor == devices.vendor
                    && kind == devices.kind
                    && model.is_none_or(|m| m == devices.model)
            }
            (None, _, _) => false,
        }
    }
}
