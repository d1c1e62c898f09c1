//! The JSON of tasks and their resources.

use serde::Serializer;

use super::group::{Network, Restart, network, restart};
use super::service::{Service, service};
use super::template::{Template, template};
use super::{
    Affinity, Constraint, StringMap, Unused, affinity, constraint, list, serialize_only,
    string_map, strings,
};
use crate::convert::nanos;
use tumen_model as model;
use tumen_model::ConfigValue;
use tumen_model::cluster::cores::NumaAffinity;
use tumen_model::job::connect;
use tumen_model::job::value::plain_json;
use tumen_model::scheduling::resources;

serialize_only! {
    pub struct Task<'a> {
        actions: Option<Vec<Action<'a>>>,
        affinities: Option<Vec<Affinity<'a>>>,
        artifacts: Option<Vec<Artifact<'a>>>,
        #[serde(rename = "CSIPluginConfig")]
        csi_plugin_config: Unused,
        #[serde(serialize_with = "plain_value")]
        config: Option<&'a ConfigValue>,
        constraints: Option<Vec<Constraint<'a>>>,
        consul: Unused,
        dispatch_payload: Option<DispatchPayload<'a>>,
        driver: &'a str,
        env: StringMap<'a>,
        identities: Option<Vec<Identity<'a>>>,
        identity: Option<Identity<'a>>,
        kill_signal: &'a str,
        kill_timeout: i64,
        kind: String,
        leader: bool,
        lifecycle: Option<Lifecycle<'a>>,
        log_config: LogConfig,
        meta: StringMap<'a>,
        name: &'a str,
        resources: Resources<'a>,
        restart_policy: Restart<'a>,
        scaling_policies: Unused,
        schedule: Unused,
        secrets: Option<Vec<Secret<'a>>>,
        services: Option<Vec<Service<'a>>>,
        shutdown_delay: i64,
        templates: Option<Vec<Template<'a>>>,
        user: &'a str,
        vault: Option<Vault<'a>>,
        volume_mounts: Option<Vec<VolumeMount<'a>>>,
    }

    pub struct Artifact<'a> {
        chown: bool,
        getter_headers: StringMap<'a>,
        getter_insecure: bool,
        getter_mode: &'a str,
        getter_options: StringMap<'a>,
        getter_source: &'a str,
        relative_dest: &'a str,
    }

    pub struct VolumeMount<'a> {
        destination: &'a str,
        propagation_mode: &'a str,
        read_only: bool,
        #[serde(rename = "SELinuxLabel")]
        selinux_label: &'a str,
        volume: &'a str,
    }

    pub struct Action<'a> {
        args: Option<&'a [String]>,
        command: &'a str,
        name: &'a str,
    }

    pub struct Identity<'a> {
        audience: Option<&'a [String]>,
        change_mode: &'a str,
        change_signal: &'a str,
        env: bool,
        extra_claims: Option<&'a [String]>,
        file: bool,
        filepath: &'a str,
        name: &'a str,
        service_name: &'a str,
        #[serde(rename = "TTL")]
        ttl: i64,
    }

    pub struct Vault<'a> {
        allow_token_expiration: bool,
        change_mode: &'a str,
        change_signal: &'a str,
        cluster: &'a str,
        disable_file: bool,
        env: bool,
        namespace: &'a str,
        policies: Option<&'a [String]>,
        role: &'a str,
    }

    pub struct Secret<'a> {
        config: StringMap<'a>,
        env: StringMap<'a>,
        name: &'a str,
        path: &'a str,
        provider: &'a str,
    }

    pub struct DispatchPayload<'a> {
        file: &'a str,
    }

    pub struct Lifecycle<'a> {
        hook: &'a str,
        sidecar: bool,
    }

    pub struct Device<'a> {
        affinities: Option<Vec<Affinity<'a>>>,
        constraints: Option<Vec<Constraint<'a>>>,
        count: u32,
        name: &'a str,
    }

    pub struct Numa<'a> {
        affinity: &'a str,
        devices: Unused,
    }

    pub struct Resources<'a> {
        #[serde(rename = "CPU")]
        cpu: u32,
        cores: u32,
        devices: Option<Vec<Device<'a>>>,
        #[serde(rename = "DiskMB")]
        disk_mb: u32,
        #[serde(rename = "IOPS")]
        iops: u32,
        #[serde(rename = "MemoryMB")]
        memory_mb: u32,
        #[serde(rename = "MemoryMaxMB")]
        memory_max_mb: u32,
        #[serde(rename = "NUMA")]
        numa: Option<Numa<'a>>,
        networks: Option<Vec<Network<'a>>>,
        #[serde(rename = "SecretsMB")]
        secrets_mb: u32,
    }
}

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct LogConfig {
    disabled: bool,
    #[serde(rename = "MaxFileSizeMB")]
    max_file_size_mb: u32,
    max_files: u32,
}

pub(super) fn task<'a>(task: &'a model::Task, namespace: &'a str) -> Task<'a> {
    let identities = task.identities.iter();
    let (default, named): (Vec<_>, Vec<_>) = identities.partition(|i| i.is_default());
    let no_config = matches!(&task.config, ConfigValue::Map(entries) if entries.is_empty());
    Task {
        actions: list(&task.actions, |action| Action {
            args: strings(&action.args),
            command: &action.command,
            name: &action.name,
        }),
        affinities: list(&task.affinities, affinity),
        artifacts: list(&task.artifacts, artifact),
        config: (!no_config).then_some(&task.config),
        constraints: list(&task.constraints, constraint),
        dispatch_payload: task
            .dispatch_payload
            .as_ref()
            .map(|file| DispatchPayload { file }),
        driver: &task.driver,
        env: string_map(&task.env),
        identities: (!named.is_empty()).then(|| named.into_iter().map(identity).collect()),
        identity: default.into_iter().next().map(identity),
        kill_signal: &task.kill_signal,
        kind: connect::proxy_config(task).map_or(String::new(), |proxy| proxy.kind()),
        kill_timeout: nanos(task.kill_timeout),
        leader: task.leader,
        lifecycle: task.lifecycle.map(|lifecycle| Lifecycle {
            hook: lifecycle.hook.as_str(),
            sidecar: lifecycle.sidecar,
        }),
        log_config: LogConfig {
            disabled: task.logs.disabled,
            max_file_size_mb: task.logs.max_file_size_mb,
            max_files: task.logs.max_files,
        },
        meta: string_map(&task.meta),
        name: &task.name,
        resources: resources(&task.resources),
        restart_policy: restart(&task.restart),
        secrets: list(&task.secrets, |secret| Secret {
            config: string_map(&secret.config),
            env: None,
            name: &secret.name,
            path: &secret.path,
            provider: secret.provider.as_str(),
        }),
        services: list(&task.services, |s| service(s, namespace)),
        shutdown_delay: nanos(task.shutdown_delay),
        templates: list(&task.templates, template),
        user: &task.user,
        vault: task.vault.as_ref().map(|vault| Vault {
            allow_token_expiration: vault.allow_token_expiration,
            change_mode: vault.change_mode.as_str(),
            change_signal: &vault.change_signal,
            cluster: &vault.cluster,
            disable_file: vault.disable_file,
            env: vault.env,
            namespace: &vault.namespace,
            policies: strings(&vault.policies),
            role: &vault.role,
        }),
        volume_mounts: list(&task.volume_mounts, volume_mount),
        ..Task::default()
    }
}

fn identity(identity: &model::acl::identity::Identity) -> Identity<'_> {
    Identity {
        audience: strings(&identity.audience),
        change_mode: identity.change_mode.as_str(),
        change_signal: &identity.change_signal,
        env: identity.env,
        extra_claims: strings(&identity.extra_claims),
        file: identity.file,
        filepath: &identity.filepath,
        name: &identity.name,
        ttl: nanos(identity.ttl),
        ..Identity::default()
    }
}

fn artifact(artifact: &model::job::artifact::Artifact) -> Artifact<'_> {
    Artifact {
        chown: artifact.chown,
        getter_headers: string_map(&artifact.headers),
        getter_insecure: artifact.insecure,
        getter_mode: artifact.mode.as_str(),
        getter_options: string_map(&artifact.options),
        getter_source: &artifact.source,
        relative_dest: &artifact.destination,
    }
}

fn volume_mount(mount: &model::volume::VolumeMount) -> VolumeMount<'_> {
    VolumeMount {
        destination: &mount.destination,
        propagation_mode: mount.propagation.as_str(),
        read_only: mount.read_only,
        selinux_label: &mount.selinux_label,
        volume: &mount.volume,
    }
}

/// Writes a free-form value as plain JSON.
pub(super) fn plain_value<S: Serializer>(
    config: &Option<&ConfigValue>,
    to: S,
) -> Result<S::Ok, S::Error> {
    match config {
        Some(config) => plain_json::serialize(config, to),
        None => to.serialize_none(),
    }
}

fn resources(resources: &resources::Resources) -> Resources<'_> {
    Resources {
        cpu: resources.cpu_mhz,
        cores: resources.cores,
        devices: list(&resources.devices, |device| Device {
            affinities: list(&device.affinities, affinity),
            constraints: list(&device.constraints, constraint),
            count: device.count,
            name: &device.name,
        }),
        memory_mb: resources.memory_mb,
        memory_max_mb: resources.memory_max_mb,
        numa: (resources.numa != NumaAffinity::None).then(|| Numa {
            affinity: resources.numa.as_str(),
            devices: None,
        }),
        networks: list(&resources.networks, network),
        secrets_mb: resources.secrets_mb,
        disk_mb: 0,
        iops: 0,
    }
}
