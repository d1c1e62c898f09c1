//! What a request needs the right to do, and who sends it.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::operation::NodeCredentials;
use crate::{AllocId, Namespace};

/// The secret of a token. Whoever has it may do what the token permits, so `Debug` does not show it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Secret(pub Uuid);

impl Secret {
    /// What is stored to recognize the secret: its SHA-256 hash, as a UUID of version 8.
    pub fn digest(self) -> Self {
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&Sha256::digest(self.0)[..16]);
        Self(uuid::Builder::from_custom_bytes(bytes).into_uuid())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The signed identity of a workload (JWT). Whoever has it may do what the workload may, so `Debug`
/// does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jwt(pub Box<str>);

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jwt")
    }
}

/// Who sends a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    /// Nobody has signed in.
    #[default]
    Anonymous,
    /// The owner of a token.
    Token(Secret),
    /// Somebody with a token that cannot exist.
    Unknown,
    /// The client of a node, for its own work.
    Node(NodeCredentials),
    /// A task, for which the client of its node reads.
    Task(Box<TaskCaller>),
    /// The agent that received the request, for its own work. It is not accepted from others.
    Agent,
    /// Somebody with the identity of a task.
    Workload(Jwt),
    /// The client of a new node, which somebody has introduced.
    Introduced(Jwt),
}

/// A task that reads the cluster's data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskCaller {
    pub node: NodeCredentials,
    pub alloc: AllocId,
    pub task: String,
}

/// What the caller does with the allocation or node that it reads. It needs the right to that
/// instead of the right to read the object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Uses this capability in the object's namespace.
    Use(Capability),
    /// Uses this capability in a namespace, on the node that it reads.
    UseIn(Namespace, Capability),
    ChangeNode,
    /// Uses this capability in some namespace, on the nodes that it reads.
    UseInAny(Capability),
}

/// The right that a request needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// None: everybody may send the request.
    Open,
    /// Any valid token, or the anonymous one.
    SignedIn,
    /// Only tokens of the type `management`.
    Management,
    Namespace(Namespace, Capability),
    /// In any namespace. The results are filtered by namespace.
    AnyNamespace(Capability),
    /// To anything at all in a namespace.
    AnythingIn(Namespace),
    /// To read the services of a namespace.
    Services(Namespace),
    Variable {
        namespace: Namespace,
        path: String,
        capability: VariableCapability,
    },
    NodePool(String, PoolCapability),
    /// To mount a host volume.
    HostVolume(String, VolumeCapability),
    ReadNodes,
    ChangeNodes,
    ReadAgent,
    ChangeAgent,
    ReadOperator,
    ChangeOperator,
    ReadQuotas,
    ChangeQuotas,
}

/// Declares an enum whose variants have names in policies.
macro_rules! named {
    ($($(#[$meta:meta])* $name:ident { $($variant:ident = $text:literal,)* })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $name { $($variant,)* }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name in policies.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }

            pub fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.as_str() == name)
            }
        }
    )*};
}

named! {
    /// What a policy may permit in a namespace.
    Capability {
        Deny = "deny",
        ListJobs = "list-jobs",
        ParseJob = "parse-job",
        ReadJob = "read-job",
        SubmitJob = "submit-job",
        DispatchJob = "dispatch-job",
        ReadLogs = "read-logs",
        ReadFs = "read-fs",
        AllocExec = "alloc-exec",
        AllocNodeExec = "alloc-node-exec",
        AllocLifecycle = "alloc-lifecycle",
        SentinelOverride = "sentinel-override",
        CsiRegisterPlugin = "csi-register-plugin",
        CsiWriteVolume = "csi-write-volume",
        CsiReadVolume = "csi-read-volume",
        CsiListVolume = "csi-list-volume",
        CsiMountVolume = "csi-mount-volume",
        ListScalingPolicies = "list-scaling-policies",
        ReadScalingPolicy = "read-scaling-policy",
        ReadJobScaling = "read-job-scaling",
        ScaleJob = "scale-job",
        SubmitRecommendation = "submit-recommendation",
        HostVolumeCreate = "host-volume-create",
        HostVolumeRegister = "host-volume-register",
        HostVolumeWrite = "host-volume-write",
        HostVolumeDelete = "host-volume-delete",
        HostVolumeRead = "host-volume-read",
        RegisterJob = "register-job",
        RevertJob = "revert-job",
        DeregisterJob = "deregister-job",
        PurgeJob = "purge-job",
        EvaluateJob = "evaluate-job",
        PlanJob = "plan-job",
        StableJob = "stable-job",
        TagJobVersion = "tag-job-version",
        ForcePeriodicJob = "force-periodic-job",
        FailDeployment = "fail-deployment",
        PauseDeployment = "pause-deployment",
        PromoteDeployment = "promote-deployment",
        UnblockDeployment = "unblock-deployment",
        CancelDeployment = "cancel-deployment",
        SetAllocHealthDeployment = "set-alloc-health-deployment",
        GcAllocation = "gc-allocation",
        PauseAllocation = "pause-allocation",
        DeleteServiceRegistration = "delete-service-registration",
    }

    /// What a policy may permit for the variables at a path.
    VariableCapability {
        Deny = "deny",
        List = "list",
        Read = "read",
        Write = "write",
        Destroy = "destroy",
    }

    /// What a policy may permit for a node pool.
    PoolCapability {
        Deny = "deny",
        Read = "read",
        Write = "write",
        Delete = "delete",
    }

    /// What a policy may permit for a host volume.
    VolumeCapability {
        Deny = "deny",
        MountReadOnly = "mount-readonly",
        MountReadWrite = "mount-readwrite",
    }
}

impl Capability {
    /// The broader capability that includes this one.
    pub fn included_in(self) -> Option<Self> {
        Some(match self {
            Self::ReadLogs => Self::ReadFs,
            Self::ListScalingPolicies | Self::ReadScalingPolicy | Self::ReadJobScaling => {
                Self::ReadJob
            }
            Self::ScaleJob
            | Self::RegisterJob
            | Self::RevertJob
            | Self::DeregisterJob
            | Self::PurgeJob
            | Self::EvaluateJob
            | Self::PlanJob
            | Self::StableJob
            | Self::TagJobVersion
            | Self::ForcePeriodicJob
            | Self::FailDeployment
            | Self::PauseDeployment
            | Self::PromoteDeployment
            | Self::UnblockDeployment
            | Self::CancelDeployment
            | Self::SetAllocHealthDeployment
            | Self::GcAllocation
            | Self::DeleteServiceRegistration => Self::SubmitJob,
            Self::HostVolumeCreate | Self::HostVolumeRegister | Self::HostVolumeDelete => {
                Self::HostVolumeWrite
            }
            Self::PauseAllocation => Self::AllocLifecycle,
            Self::Deny
            | Self::ListJobs
            | Self::ParseJob
            | Self::ReadJob
            | Self::SubmitJob
            | Self::DispatchJob
            | Self::ReadFs
            | Self::AllocExec
            | Self::AllocNodeExec
            | Self::AllocLifecycle
            | Self::SentinelOverride
            | Self::CsiRegisterPlugin
            | Self::CsiWriteVolume
            | Self::CsiReadVolume
            | Self::CsiListVolume
            | Self::CsiMountVolume
            | Self::SubmitRecommendation
            | Self::HostVolumeWrite
            | Self::HostVolumeRead => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_never_shown_by_debug() {
        let caller = Caller::Token(Secret(Uuid::from_u128(7)));
        assert_eq!(format!("{caller:?}"), "Token(Secret)");
    }

    #[test]
    fn names_are_unique() {
        for capability in Capability::ALL {
            assert_eq!(Capability::named(capability.as_str()), Some(*capability));
        }
        assert_eq!(Capability::named("maybe"), None);
    }
}
