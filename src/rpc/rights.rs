//! The right that each request to a single agent needs. Sender and receiver both use this table.

use super::agent::KeyringOp;
use super::node::{NodeRequest, StreamOpen};
use super::wire::{AgentRequest, StreamRequest};
use tumen_model::acl::permit::AgentRight;
use tumen_model::{Access, AllocId, Capability};

/// Who may send a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Needs {
    /// Every agent.
    Nothing,
    /// Only servers, for their own work.
    Server,
    Right(AgentRight),
}

/// A request to a single agent.
pub(super) trait Guarded {
    fn needs(&self) -> Needs;
}

fn access(access: Access) -> Needs {
    Needs::Right(AgentRight::Access(access))
}

fn on_alloc(alloc: AllocId, capability: Capability) -> Needs {
    Needs::Right(AgentRight::Allocs(vec![alloc], capability))
}

impl Guarded for NodeRequest {
    fn needs(&self) -> Needs {
        match self {
            Self::List { alloc, path } if path == "alloc/logs" => {
                on_alloc(*alloc, Capability::ReadLogs)
            }
            Self::Tree { alloc, path } | Self::ReadPart { alloc, path, .. }
                if is_on_ephemeral_disk(path) =>
            {
                Needs::Right(AgentRight::EphemeralDisk(*alloc))
            }
            Self::List { alloc, .. }
            | Self::Stat { alloc, .. }
            | Self::ReadAt { alloc, .. }
            | Self::Tree { alloc, .. }
            | Self::ReadPart { alloc, .. } => on_alloc(*alloc, Capability::ReadFs),
            Self::Restart { alloc, .. } | Self::Signal { alloc, .. } => {
                on_alloc(*alloc, Capability::AllocLifecycle)
            }
            Self::Stats { alloc } | Self::Checks { alloc } => on_alloc(*alloc, Capability::ReadJob),
            Self::AllocHistory(allocs) => {
                Needs::Right(AgentRight::Allocs(allocs.clone(), Capability::ReadJob))
            }
            Self::Gc { alloc } => on_alloc(*alloc, Capability::GcAllocation),
            Self::Host
            | Self::HostHistory
            | Self::Meta
            | Self::Identity
            | Self::RouteTraffic
            | Self::PeerTraffic(_) => access(Access::ReadNodes),
            Self::GcAll | Self::SetMeta(_) | Self::ForgetCluster | Self::RenewIdentity => {
                access(Access::ChangeNodes)
            }
            Self::CreateVolume(volume) => {
                let capability = match volume.plugin.as_str() {
                    "" => Capability::HostVolumeRegister,
                    _ => Capability::HostVolumeCreate,
                };
                access(Access::Namespace(
                    volume.namespace.as_str().into(),
                    capability,
                ))
            }
            Self::DeleteVolume(id) => Needs::Right(AgentRight::DeleteVolume(*id)),
            Self::Redirect(_) => Needs::Server,
        }
    }
}

impl Guarded for StreamRequest {
    fn needs(&self) -> Needs {
        match self {
            Self::Files(StreamOpen::Logs { alloc, .. }) => on_alloc(*alloc, Capability::ReadLogs),
            Self::Files(StreamOpen::File { alloc, .. }) => on_alloc(*alloc, Capability::ReadFs),
            Self::Exec(open) => Needs::Right(AgentRight::Exec(open.alloc, open.task.clone())),
            Self::Log(_) => access(Access::ReadAgent),
            Self::Inspect(open) => access(open.what.access()),
        }
    }
}

impl Guarded for AgentRequest {
    fn needs(&self) -> Needs {
        match self {
            // The gossip tells every agent the same.
            Self::Members => Needs::Nothing,
            // An agent asks for itself when it starts. The targets of probes are limited.
            Self::Time | Self::Probe(_) => Needs::Nothing,
            Self::Keyring(
                KeyringOp::List | KeyringOp::Install(_) | KeyringOp::Use(_) | KeyringOp::Remove(_),
            ) => access(Access::ChangeAgent),
        }
    }
}

/// Whether a path of an allocation is in `alloc/data` or in the `local` of a task.
fn is_on_ephemeral_disk(path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').collect();
    let is_plain = parts.iter().all(|part| !matches!(*part, "" | "." | ".."));
    is_plain && matches!(parts[..], ["alloc", "data", ..] | [_, "local", ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_reads_only_the_ephemeral_disk() {
        for path in ["alloc/data", "alloc/data/a/b", "web/local", "web/local/..x"] {
            assert!(is_on_ephemeral_disk(path), "{path}");
        }
        for path in [
            "",
            "alloc/logs",
            "web/secrets/token",
            "web/local/../secrets",
            "../local",
            "/local",
            "alloc/database",
        ] {
            assert!(!is_on_ephemeral_disk(path), "{path}");
        }
    }
}
