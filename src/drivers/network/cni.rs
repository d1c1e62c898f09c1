//! Calls CNI plugins, as the specification of the Container Network Interface 1.0 says.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::process::Command;

use super::NetworkOptions;
use super::program::{Programs, find};
use crate::{SharedNetwork, TaskPort};
use tumen_env::real::host_files;
use tumen_model::scheduling::resources::{CniRequest, Dns, NetworkStatus};
use tumen_model::text::decode_text;
use tumen_model::{AllocId, Allocation};

/// The versions of the specification whose results are understood, the preferred one first.
const VERSIONS: [&str; 5] = ["1.0.0", "1.1.0", "0.4.0", "0.3.1", "0.3.0"];

/// The configuration of one plugin.
type Plugin = Map<String, Value>;

/// How an allocation is added to a network. It is removed in the same way, also if the network's file
/// has changed.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Attachment {
    plugins: Vec<Plugin>,
    args: String,
    /// What the last plugin has returned.
    result: Option<Value>,
}

pub(super) struct Cni {
    programs: Programs,
    path: String,
    config_dir: PathBuf,
    /// The invalid files that the log has named.
    reported: Mutex<BTreeSet<PathBuf>>,
}

impl Cni {
    pub(super) fn new(programs: &Programs, options: &NetworkOptions) -> Self {
        Self {
            programs: programs.clone(),
            path: options.cni_path.clone(),
            config_dir: options.cni_config_dir.clone(),
            reported: Mutex::default(),
        }
    }

    /// The configured networks by name. Of two files with the same one, the first counts.
    pub(super) async fn networks(&self) -> BTreeMap<String, Vec<Plugin>> {
        let entries = host_files::read_dir(&self.config_dir)
            .into_iter()
            .flatten()
            .flatten();
        let files: BTreeSet<PathBuf> = entries.map(|entry| entry.path()).collect();
        let mut networks = BTreeMap::new();
        for file in files {
            let extension = file.extension().and_then(|text| text.to_str());
            if !matches!(extension, Some("conf" | "conflist" | "json")) {
                continue;
            }
            match host_files::read(&file).and_then(parse) {
                Ok((name, plugins)) => {
                    networks.entry(name).or_insert(plugins);
                }
                Err(error) if self.reported.lock().insert(file.clone()) => {
                    tracing::warn!(target: "client.network", ?file, %error, "invalid CNI network");
                }
                Err(_) => {}
            }
        }
        networks
    }

    /// How to add an allocation to a network.
    pub(super) async fn plan(
        &self,
        alloc: &Allocation,
        request: &CniRequest,
        ports: &[TaskPort],
    ) -> io::Result<Attachment> {
        let (name, dir) = (&request.name, self.config_dir.display());
        let missing = || io::Error::other(format!("no file in {dir} defines the network {name:?}"));
        let mut plugins = self.networks().await.remove(name).ok_or_else(missing)?;
        let mappings = ports.iter().flat_map(|port| {
            ["tcp", "udp"].map(|protocol| {
                json!({
                    "hostIP": port.host_ip,
                    "hostPort": port.host_port,
                    "containerPort": port.inside(),
                    "protocol": protocol,
                })
            })
        });
        let runtime = json!({ "portMappings": mappings.collect::<Vec<_>>() });
        for plugin in &mut plugins {
            find(&self.path, kind(plugin))?;
            if plugin
                .remove("capabilities")
                .is_some_and(|has| has["portMappings"] == true)
            {
                plugin.insert("runtimeConfig".to_string(), runtime.clone());
            }
        }
        Ok(Attachment {
            plugins,
            args: args(alloc, request),
            result: None,
        })
    }

    /// Connects a namespace, and fills in its addresses.
    pub(super) async fn add(
        &self,
        alloc: AllocId,
        attachment: &mut Attachment,
        network: &mut SharedNetwork,
    ) -> io::Result<Dns> {
        let namespace = Some(network.namespace.as_path());
        if network.container.is_empty() {
            self.programs.ip(namespace, "link set lo up").await?;
        }
        for plugin in attachment.plugins.clone() {
            let output = self
                .call("ADD", plugin, alloc, attachment, namespace)
                .await?;
            attachment.result = Some(serde_json::from_slice(&output)?);
        }
        Ok(read_result(
            attachment.result.as_ref().unwrap_or(&Value::Null),
            network,
        ))
    }

    /// Releases all that [`add`](Self::add) may have taken. `namespace` `None`: it is gone.
    pub(super) async fn delete(
        &self,
        alloc: AllocId,
        attachment: &Attachment,
        namespace: Option<&Path>,
    ) -> io::Result<()> {
        let mut deleted = Ok(());
        for plugin in attachment.plugins.iter().rev().cloned() {
            let called = self.call("DEL", plugin, alloc, attachment, namespace).await;
            deleted = deleted.and(called.map(drop));
        }
        match deleted {
            // A configuration that ADD has refused would never be accepted.
            Err(error) if attachment.result.is_none() => {
                tracing::debug!(target: "client.network", %alloc, %error, "could not undo a failed ADD");
                Ok(())
            }
            deleted => deleted,
        }
    }

    async fn call(
        &self,
        action: &str,
        mut plugin: Plugin,
        alloc: AllocId,
        attachment: &Attachment,
        namespace: Option<&Path>,
    ) -> io::Result<Vec<u8>> {
        if let Some(result) = &attachment.result {
            plugin.insert("prevResult".to_string(), result.clone());
        }
        let mut command = Command::new(find(&self.path, kind(&plugin))?);
        command
            .env("CNI_COMMAND", action)
            .env("CNI_CONTAINERID", alloc.to_string())
            .env("CNI_NETNS", namespace.unwrap_or(Path::new("")))
            .env("CNI_IFNAME", NetworkStatus::INTERFACE)
            .env("CNI_ARGS", &attachment.args)
            .env("CNI_PATH", &self.path);
        let output = self
            .programs
            .run(&mut command, None, &serde_json::to_vec(&plugin)?)
            .await?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let error: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let reason = [
            error["msg"].as_str(),
            error["details"].as_str(),
            Some(&stderr),
        ];
        let reason = reason.into_iter().flatten().collect::<Vec<_>>().join(" ");
        Err(io::Error::other(format!(
            "{action} of the CNI plugin {:?} failed: {}",
            kind(&plugin),
            reason.trim()
        )))
    }
}

/// The name of a plugin's program.
fn kind(plugin: &Plugin) -> &str {
    plugin
        .get("type")
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// Reads a list of plugins, or a single one. Returns the name of the network, too.
fn parse(bytes: Vec<u8>) -> io::Result<(String, Vec<Plugin>)> {
    let file: Plugin = serde_json::from_str(&decode_text(bytes)?)?;
    let name = file.get("name").and_then(Value::as_str);
    let name = name.ok_or_else(|| io::Error::other("it has no name"))?;
    let mut plugins: Vec<Plugin> = match file.get("plugins") {
        Some(list) => serde_json::from_value(list.clone())?,
        None => vec![file.clone()],
    };
    if plugins.is_empty() || plugins.iter().any(|plugin| kind(plugin).is_empty()) {
        return Err(io::Error::other("it needs plugins, each with a type"));
    }
    // A file of version 1.1 may have only a list of versions.
    let listed = file.get("cniVersions").and_then(Value::as_array);
    let known = VERSIONS
        .iter()
        .find_map(|known| listed?.iter().find(|listed| listed == known));
    let version = file.get("cniVersion").or(known);
    for plugin in &mut plugins {
        plugin.insert("name".to_string(), name.into());
        plugin.extend(version.map(|version| ("cniVersion".to_string(), version.clone())));
    }
    Ok((name.to_string(), plugins))
}

/// The arguments of the job, and those that say whose network it is, which the job cannot replace.
fn args(alloc: &Allocation, request: &CniRequest) -> String {
    let own = [
        ("IgnoreUnknown", "true".to_string()),
        ("NOMAD_REGION", alloc.job.spec.region.clone()),
        ("NOMAD_NAMESPACE", alloc.namespace.to_string()),
        ("NOMAD_JOB_ID", alloc.job_id.to_string()),
        ("NOMAD_GROUP_NAME", alloc.group.clone()),
        ("NOMAD_ALLOC_ID", alloc.id.to_string()),
    ];
    let mut all = request.args.clone();
    all.extend(own.map(|(key, value)| (key.to_string(), value.replace([';', '='], "_"))));
    let pairs = all.iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(";")
}

fn read_result(result: &Value, network: &mut SharedNetwork) -> Dns {
    // Only the interfaces in the namespace have a `sandbox`.
    let is_of_host = |ip: &Value| {
        let position = ip["interface"]
            .as_u64()
            .and_then(|n| usize::try_from(n).ok());
        let interface = position.and_then(|position| result["interfaces"].get(position));
        interface.is_some_and(|found| found["sandbox"].as_str().is_none_or(str::is_empty))
    };
    let listed = result["ips"].as_array().into_iter().flatten();
    // Some plugins name no sandbox at all.
    let has_own = listed.clone().any(|ip| !is_of_host(ip));
    let current = listed
        .filter(|ip| !(has_own && is_of_host(ip)))
        .map(|ip| &ip["address"]);
    // Before version 0.3 of the specification.
    let all = current.chain([&result["ip4"]["ip"], &result["ip6"]["ip"]]);
    let all = all.filter_map(|text| text.as_str()?.split('/').next()?.parse::<IpAddr>().ok());
    let shown = |ip: Option<IpAddr>| ip.map(|ip| ip.to_string()).unwrap_or_default();
    network.address = shown(all.clone().min_by_key(IpAddr::is_ipv6));
    network.address_ipv6 = shown(all.clone().find(IpAddr::is_ipv6));
    let list = |key: &str| Vec::deserialize(&result["dns"][key]).unwrap_or_default();
    Dns {
        servers: list("nameservers"),
        searches: list("search"),
        options: list("options"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_one_inside_of_the_namespace() {
        let result = json!({
            "interfaces": [{"name": "veth1"}, {"name": "eth0", "sandbox": "/run/netns/a"}],
            "ips": [
                {"address": "10.0.0.1/24", "interface": 0},
                {"address": "10.0.0.2/24", "interface": 1},
            ],
        });
        let mut network = SharedNetwork::default();
        read_result(&result, &mut network);
        assert_eq!(network.address, "10.0.0.2");
    }

    #[test]
    fn a_version_is_chosen_from_a_list() {
        let file = r#"{"name": "a", "cniVersions": ["0.4.0", "1.0.0", "9.0.0"], "type": "b"}"#;
        assert_eq!(parse(file.into()).unwrap().1[0]["cniVersion"], "1.0.0");
    }

    #[test]
    fn a_file_has_one_plugin_or_a_list() {
        let single = r#"{"type": "macvlan", "name": "lan", "cniVersion": "1.0.0"}"#;
        let list = "\u{feff}{\"name\": \"lan\", \"cniVersion\": \"1.0.0\",\r\n\"plugins\": [{\"type\": \"macvlan\"}]}";
        assert_eq!(parse(single.into()).unwrap(), parse(list.into()).unwrap());
        for invalid in [
            "",
            "[]",
            r#"{"type": "a"}"#,
            r#"{"name": "a"}"#,
            r#"{"name": "a", "plugins": [1]}"#,
        ] {
            assert!(parse(invalid.into()).is_err(), "{invalid}");
        }
    }
}
