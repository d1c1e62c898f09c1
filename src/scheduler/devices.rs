//! Devices: which ones of a node a group's tasks can have.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use tumen_model::cluster::device::{AllocatedDevices, DeviceRequest, NodeDevices};
use tumen_model::scheduling::constraints::{ConstraintChecker, resolve};
use tumen_model::{Affinity, Constraint, Node, TaskGroup};

/// The requests of a group, with their tasks.
pub(super) struct DeviceRequests<'a>(Vec<(&'a str, &'a DeviceRequest)>);

impl<'a> DeviceRequests<'a> {
    pub(super) fn new(group: &'a TaskGroup) -> Self {
        let of_tasks = group.tasks.iter().flat_map(|task| {
            let devices = task.resources.devices.iter();
            devices.map(|request| (task.name.as_str(), request))
        });
        Self(of_tasks.collect())
    }

    /// The devices of each task, without those in `used`; `None` if there are too few.
    pub(super) fn assign(
        &self,
        node: &Node,
        used: &BTreeSet<String>,
    ) -> Option<BTreeMap<&'a str, Vec<AllocatedDevices>>> {
        let mut taken: BTreeSet<&String> = used.iter().collect();
        let mut assigned: BTreeMap<&str, Vec<AllocatedDevices>> = BTreeMap::new();
        for (task, request) in &self.0 {
            let free = |devices: &&NodeDevices| {
                let free = devices.ids.iter().filter(|id| !taken.contains(id));
                free.count() >= request.count as usize
            };
            let all = node.resources.devices.iter();
            let fitting = all.filter(|d| request.names(d) && meets(request, node, d));
            // The first of equally good ones.
            let best = fitting
                .filter(free)
                .rev()
                .max_by_key(|d| preference(request, node, d))?;
            let free = best.ids.iter().filter(|id| !taken.contains(id));
            let ids: Vec<&String> = free.take(request.count as usize).collect();
            taken.extend(&ids);
            assigned.entry(task).or_default().push(AllocatedDevices {
                vendor: best.vendor.clone(),
                kind: best.kind.clone(),
                model: best.model.clone(),
                ids: ids.into_iter().cloned().collect(),
            });
        }
        Some(assigned)
    }
}

fn meets(request: &DeviceRequest, node: &Node, devices: &NodeDevices) -> bool {
    let holds = |c: &Constraint| compare(node, devices, &c.left, c.operand, &c.right);
    request.constraints.iter().all(holds)
}

/// The sum of the weights of the affinities that match.
fn preference(request: &DeviceRequest, node: &Node, devices: &NodeDevices) -> i32 {
    let matching = |a: &&Affinity| compare(node, devices, &a.left, a.operand, &a.right);
    let weights = request.affinities.iter().filter(matching);
    weights.map(|a| i32::from(a.weight)).sum()
}

fn compare(
    node: &Node,
    devices: &NodeDevices,
    left: &str,
    operand: tumen_model::Operand,
    right: &str,
) -> bool {
    let value = |target| device_value(devices, target).or_else(|| resolve(node, target));
    let (left, right) = (value(left), value(right));
    let (left, right) = match (left.as_deref(), right.as_deref()) {
        (Some(l), Some(r)) => match (base_units(l), base_units(r)) {
            (Some(l), Some(r)) => (Some(Cow::Owned(l)), Some(Cow::Owned(r))),
            _ => (left, right),
        },
        _ => (left, right),
    };
    ConstraintChecker::default().holds(left.as_deref(), operand, right.as_deref())
}

/// The value of `${device.…}`; `None` for other targets and missing attributes.
fn device_value<'a>(devices: &'a NodeDevices, target: &str) -> Option<Cow<'a, str>> {
    let name = target.strip_prefix("${device.")?.strip_suffix('}')?;
    match name {
        "vendor" => Some(Cow::Borrowed(&devices.vendor)),
        "type" => Some(Cow::Borrowed(&devices.kind)),
        "model" => Some(Cow::Borrowed(&devices.model)),
        "ids" => Some(Cow::Owned(devices.ids.join(","))),
        _ => {
            let value = devices.attributes.get(name.strip_prefix("attr.")?)?;
            Some(Cow::Borrowed(value))
        }
    }
}

/// A number with a unit, such as `16 GiB`, in bytes, Hz or mW.
fn base_units(text: &str) -> Option<String> {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit())?;
    let number: u128 = text[..end].parse().ok()?;
    let factor: u128 = match text[end..].trim() {
        "B" | "Hz" | "mW" => 1,
        "kB" | "kHz" | "KHz" | "W" => 1_000,
        "MB" | "MHz" | "kW" => 1_000_000,
        "GB" | "GHz" => 1_000_000_000,
        "TB" => 1_000_000_000_000,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "TiB" => 1 << 40,
        _ => return None,
    };
    Some(number.checked_mul(factor)?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::Operand;
    use tumen_model::testing::{job, node};

    fn gpus(model: &str, memory: &str, ids: &[&str]) -> NodeDevices {
        NodeDevices {
            vendor: "nvidia".into(),
            kind: "gpu".into(),
            model: model.into(),
            attributes: [("memory".to_string(), memory.to_string())].into(),
            ids: ids.iter().map(ToString::to_string).collect(),
            ..NodeDevices::default()
        }
    }

    /// The ids that a group with these requests gets on a node with five GPUs.
    fn assign(requests: Vec<DeviceRequest>, used: &[&str]) -> Option<Vec<String>> {
        let mut node = node(1);
        node.resources.devices = vec![
            gpus("T4", "16384 MiB", &["a", "b", "c"]),
            gpus("H200", "144384 MiB", &["x", "y"]),
        ];
        let mut job = job("web", 1);
        job.spec.groups[0].tasks[0].resources.devices = requests;
        let used = used.iter().map(ToString::to_string).collect();
        let requests = DeviceRequests::new(&job.spec.groups[0]);
        let tasks = requests.assign(&node, &used)?;
        let devices = tasks.into_values().flatten();
        Some(devices.flat_map(|d| d.ids).collect())
    }

    fn request(name: &str, count: u32) -> DeviceRequest {
        DeviceRequest {
            name: name.into(),
            count,
            ..DeviceRequest::default()
        }
    }

    fn ids(list: &[&str]) -> Option<Vec<String>> {
        Some(list.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn a_task_gets_free_devices_of_one_model() {
        assert_eq!(assign(vec![request("gpu", 2)], &[]), ids(&["a", "b"]));
        assert_eq!(
            assign(vec![request("gpu", 2)], &["a", "b"]),
            ids(&["x", "y"])
        );
        assert_eq!(assign(vec![request("gpu", 2)], &["a", "b", "x"]), None);
        let h200 = request("nvidia/gpu/H200", 1);
        assert_eq!(assign(vec![h200.clone(), h200], &[]), ids(&["x", "y"]));
        assert_eq!(assign(vec![request("amd/gpu", 1)], &[]), None);
    }

    #[test]
    fn constraints_and_affinities_choose_the_model() {
        let mut large = request("nvidia/gpu", 1);
        large.constraints.push(Constraint {
            left: "${device.attr.memory}".into(),
            operand: Operand::GreaterOrEqual,
            right: "80 GiB".into(),
        });
        assert_eq!(assign(vec![large.clone()], &[]), ids(&["x"]));
        assert_eq!(assign(vec![large], &["x", "y"]), None);
        let mut preferred = request("gpu", 1);
        preferred.affinities.push(Affinity {
            left: "${device.model}".into(),
            operand: Operand::Equal,
            right: "H200".into(),
            weight: 50,
        });
        assert_eq!(assign(vec![preferred], &[]), ids(&["x"]));
    }
}
