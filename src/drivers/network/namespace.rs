//! Finds and enters network namespaces.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::{io, thread};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::SharedNetwork;
use tumen_env::real::host_files;
use tumen_model::AllocId;
use tumen_model::scheduling::resources::NetworkStatus;

/// The file that `ip netns add` makes for an allocation.
pub(super) fn path(alloc: AllocId) -> PathBuf {
    format!("/run/netns/{alloc}").into()
}

/// The namespace of a process, unless it is that of the agent.
pub(crate) fn of_process(pid: u32) -> Option<PathBuf> {
    let path = PathBuf::from(format!("/proc/{pid}/ns/net"));
    let own = host_files::read_link("/proc/thread-self/ns/net").ok()?;
    (host_files::read_link(&path).ok()? != own).then_some(path)
}

/// The namespace of a recorded network, if it still exists. That of a container is named by a process
/// id, which may be another process's by now, with the interfaces of the machine.
pub(super) fn of_network(network: &SharedNetwork) -> Option<&Path> {
    let path = &network.namespace;
    let is_same = network.container.is_empty() || is_of_container(path, &network.container);
    (is_same && enter(path, || Ok(())).is_ok()).then_some(path)
}

/// The namespace of a container, if the agent sees its process under this id.
pub(crate) fn of_container(container: &str, pid: i64) -> Option<PathBuf> {
    let path = PathBuf::from(format!("/proc/{pid}/ns/net"));
    is_of_container(&path, container).then_some(path)
}

fn is_of_container(namespace: &Path, container: &str) -> bool {
    let process = namespace.ancestors().nth(2);
    let cgroups = process.and_then(|dir| host_files::read_to_string(dir.join("cgroup")).ok());
    cgroups.is_some_and(|cgroups| cgroups.contains(container))
}

/// Runs `work` on a thread in a namespace. Processes that it starts are in there, too.
pub(crate) fn enter<T: Send>(
    namespace: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let file = host_files::open(namespace)?;
    thread::scope(|scope| {
        let running = thread::Builder::new().spawn_scoped(scope, || {
            move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        })?;
        running
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Whether a namespace exists, with the interface that leads out of it.
pub(super) fn is_connected(namespace: &Path) -> bool {
    enter(namespace, || has_interface(NetworkStatus::INTERFACE)).unwrap_or(false)
}

/// Whether the namespace of this thread has an interface.
pub(super) fn has_interface(name: &str) -> io::Result<bool> {
    let table = host_files::read_to_string("/proc/thread-self/net/dev")?;
    let mut rows = table.lines().filter_map(|line| line.split_once(':'));
    Ok(rows.any(|(found, _)| found.trim() == name))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A plugin would delete `eth0` of the machine.
    #[test]
    fn the_process_id_of_an_ended_container_names_no_namespace() {
        let network = SharedNetwork {
            container: "0123456789abcdef".repeat(4),
            namespace: format!("/proc/{}/ns/net", std::process::id()).into(),
            ..SharedNetwork::default()
        };
        assert_eq!(of_network(&network), None);
    }
}
