//! Why tasks lack limits.

use std::io;
use std::path::PathBuf;

/// Why `exec` and `java` tasks run without some or all of their limits.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LimitsError {
    #[error("could not read the mounts: {0}")]
    Mounts(io::Error),
    #[error("no cgroups are mounted")]
    NotMounted,
    #[error("{} is mounted read-only", .0.display())]
    ReadOnly(PathBuf),
    #[error("the cgroup controller memory is not available")]
    NoMemory,
    #[error("the cgroup controller cpu is not available")]
    NoCpu,
    #[error("the cgroup controllers cpu and memory are not available")]
    NoControllers,
    #[error("could not create the cgroup {0}: {1}")]
    Create(String, io::Error),
}

impl LimitsError {
    /// What tasks lack, and why: `without a limit of memory: …`.
    pub fn consequence(&self) -> String {
        let lacking = match self {
            Self::NoMemory => "a limit of memory",
            Self::NoCpu => "a share of CPU",
            Self::Mounts(_)
            | Self::NotMounted
            | Self::ReadOnly(_)
            | Self::NoControllers
            | Self::Create(..) => "limits of CPU and memory",
        };
        format!("without {lacking}: {self}")
    }

    /// What the operator can do.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Mounts(_) => "mount -t proc proc /proc",
            Self::NotMounted => "mount -t cgroup2 cgroup2 /sys/fs/cgroup",
            Self::ReadOnly(_) => {
                "run the agent's container with --privileged, or its service without \
                 ProtectControlGroups"
            }
            Self::NoMemory | Self::NoControllers => {
                "add cgroup_enable=memory to the kernel's command line (on a Raspberry Pi: \
                 /boot/firmware/cmdline.txt) and reboot; in a container, delegate the controllers to it"
            }
            Self::NoCpu => "delegate the controller cpu to the agent's container or cgroup_parent",
            Self::Create(..) => "run the agent as root, and check client.cgroup_parent",
        }
    }
}
