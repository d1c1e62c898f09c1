//! What the machine holds for the testnet. Others may use the same kernel and engine, so a thing counts
//! only if its description has a name, an id or an address of the testnet.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::output;
use super::usage::{Counts, Kinds, entries, kinds};
use crate::Result;
use crate::agent::Agent;
use crate::docker::docker;

const CGROUPS: &str = "/sys/fs/cgroup";
const NODE_LABEL: &str = "tumen.node_id";
/// How much of an id is in the names of interfaces.
const SHORT_ID: usize = 8;

pub(super) struct Machine {
    has_docker: bool,
    nodes: Vec<String>,
    marks: BTreeSet<String>,
}

impl Machine {
    pub(super) fn new(has_docker: bool) -> Self {
        let mut machine = Self {
            has_docker,
            nodes: Vec::new(),
            marks: BTreeSet::new(),
        };
        machine.marks.insert(machine.cgroup_parent());
        machine
    }

    pub(super) fn cgroup_parent(&self) -> String {
        format!("soak{}.slice", std::process::id())
    }

    pub(super) fn own_agent(&mut self, agent: &Agent) {
        self.marks.insert(agent.data_dir().display().to_string());
        self.marks.insert(format!(" {}/32", agent.http.ip()));
    }

    pub(super) fn own_node(&mut self, id: &str) {
        self.nodes.push(id.to_owned());
        self.marks.insert(id.chars().take(SHORT_ID).collect());
    }

    pub(super) fn own_alloc(&mut self, id: &str) {
        self.marks.insert(id.chars().take(SHORT_ID).collect());
    }

    /// Notes the ids of the present containers, their namespaces and file systems, and the networks.
    pub(super) fn own_containers(&mut self) -> Result<()> {
        let containers = self.containers()?;
        if !containers.is_empty() {
            // A container that has gone since makes it fail, but the others are printed.
            let inspected = Command::new("docker")
                .arg("inspect")
                .args(&containers)
                .output()?;
            for container in serde_json::from_slice::<Vec<Value>>(&inspected.stdout)? {
                let paths = ["/NetworkSettings/SandboxKey", "/GraphDriver/Data/MergedDir"];
                let paths = paths
                    .iter()
                    .filter_map(|at| container.pointer(at)?.as_str());
                let own = paths.filter(|path| !path.is_empty() && !path.ends_with("/default"));
                // `/var/run` is a link, which the list of mounts has resolved.
                let own = own.map(|path| path.trim_start_matches("/var"));
                self.marks.extend(own.map(str::to_owned));
            }
        }
        self.marks.extend(containers);
        self.marks.extend(self.networks()?);
        Ok(())
    }

    fn containers(&self) -> Result<Vec<String>> {
        self.labelled(&["ps", "--all"])
    }

    fn networks(&self) -> Result<Vec<String>> {
        self.labelled(&["network", "ls"])
    }

    fn labelled(&self, list: &[&str]) -> Result<Vec<String>> {
        let mut ids = Vec::new();
        for node in self.nodes.iter().filter(|_| self.has_docker) {
            let filter = format!("label={NODE_LABEL}={node}");
            let listed = docker(&[list, &["--quiet", "--filter", &filter]].concat())?;
            ids.extend(listed.lines().map(str::to_owned));
        }
        Ok(ids)
    }

    fn is_own(&self, description: &str) -> bool {
        self.marks.iter().any(|mark| description.contains(mark))
    }

    fn own_among<T: AsRef<str>>(&self, all: impl IntoIterator<Item = T>) -> Kinds {
        let own = all.into_iter().filter(|one| self.is_own(one.as_ref()));
        kinds(own.map(|one| one.as_ref().to_owned()))
    }

    pub(super) fn counts(&self) -> Result<Counts> {
        let shown = |path: PathBuf| path.display().to_string();
        let mounts = fs::read_to_string("/proc/self/mounts")?;
        let cgroups = directories(Path::new(CGROUPS)).into_iter().map(shown);
        let (namespaces, mounts): (Vec<_>, Vec<_>) =
            mounts.lines().partition(|mount| mount.contains(" nsfs "));
        let links = output("ip", &["-oneline", "link"])?;
        let links = links.lines().filter(|link| self.is_own(link));
        let links = links.filter_map(|link| Some(link.split(": ").nth(1)?.to_owned()));
        Ok(vec![
            ("processes of tasks", self.processes()),
            ("mounts", self.own_among(mounts)),
            ("cgroups", self.own_among(cgroups)),
            ("firewall rules", self.rules()?),
            ("network namespaces", self.own_among(namespaces)),
            ("network links", kinds(links)),
            ("containers", kinds(self.containers()?)),
            ("Docker networks", kinds(self.networks()?)),
        ])
    }

    /// Found by their cgroups: those of a restarted agent are no longer its children.
    fn processes(&self) -> Kinds {
        let read = |process: &Path, file| fs::read_to_string(process.join(file)).ok();
        let own = entries(Path::new("/proc"))
            .filter(|process| read(process, "cgroup").is_some_and(|groups| self.is_own(&groups)));
        kinds(own.filter_map(|process| Some(read(&process, "comm")?.trim().to_owned())))
    }

    /// The engine's rules in iptables, and the lines of the nodes' own tables in nftables.
    fn rules(&self) -> Result<Kinds> {
        let mut rules = self.own_among(output("iptables-save", &[])?.lines());
        let tables = output("nft", &["list", "tables"])?;
        for table in tables.lines().filter(|table| self.is_own(table)) {
            let lines = output("nft", &["--stateless", "list", table])?;
            rules.extend(kinds(
                lines
                    .lines()
                    .map(|line| format!("{table}: {}", line.trim())),
            ));
        }
        Ok(rules)
    }

    fn clean(&self) -> Result<()> {
        for container in self.containers()? {
            docker(&["rm", "--force", &container])?;
        }
        for network in self.networks()? {
            docker(&["network", "rm", &network])?;
        }
        let parent = self.cgroup_parent();
        let cgroups = directories(Path::new(CGROUPS));
        for cgroup in cgroups
            .iter()
            .filter(|dir| dir.iter().any(|name| *name == *parent))
        {
            fs::remove_dir(cgroup).map_err(|e| format!("{}: {e}", cgroup.display()))?;
        }
        Ok(())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Err(error) = self.clean() {
            eprintln!("figures: could not clean up after the soak: {error}");
        }
    }
}

/// The directories below one, children before their parents.
fn directories(dir: &Path) -> Vec<PathBuf> {
    let children = fs::read_dir(dir).into_iter().flatten().flatten();
    let children = children.filter(|child| child.file_type().is_ok_and(|kind| kind.is_dir()));
    let below = |child: fs::DirEntry| directories(&child.path()).into_iter().chain([child.path()]);
    children.flat_map(below).collect()
}
