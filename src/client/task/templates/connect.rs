//! The file that tells a sidecar proxy its certificate, and where the instances of other services are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::evaluate::Evaluated;
use super::file::{FileContext, TemplateFile};
use super::saved::digest;
use super::source::unknown;
use tumen_model::failpoints::Failpoint;
use tumen_model::job::Task;
use tumen_model::job::connect::{
    MeshService, PROXY_DRIVER, PROXY_SUFFIX, ProxySettings, UpstreamSettings, proxy_service,
};
use tumen_model::job::driver_config::{DriverConfig, Upstream};
use tumen_model::job::template::{ChangeMode, Template};
use tumen_model::text::address::join_host_port;
use tumen_model::{AllocId, ConfigValue};
use tumen_template::{Data, Dependency, Instance};

/// A proxy whose settings are written.
#[derive(Clone, Debug)]
pub(super) struct Proxy {
    alloc: AllocId,
    task: String,
    /// The options of its driver, with references.
    config: ConfigValue,
}

impl Proxy {
    pub(super) fn new(alloc: AllocId, task: &Task) -> Self {
        Self {
            alloc,
            task: task.name.clone(),
            config: task.config.clone(),
        }
    }

    /// The file. The proxy notices by itself that it has changed.
    pub(super) fn file() -> Template {
        Template {
            destination: format!("secrets/{}", ProxySettings::FILE),
            change_mode: ChangeMode::Noop,
            perms: "0644".to_string(),
            ..Template::default()
        }
    }
}

impl TemplateFile {
    /// The settings of a proxy; `None`: there is no certificate yet, or no answer about a service.
    pub(super) fn evaluate_proxy(
        &mut self,
        proxy: &Proxy,
        context: &FileContext,
    ) -> Result<Option<Evaluated>, String> {
        let host = &context.values.host;
        let options = host.interpolate_value(&proxy.config);
        let config = match DriverConfig::decode(PROXY_DRIVER, &options) {
            Ok(DriverConfig::ConnectProxy(config)) => config,
            Ok(_) => return Err("the task is not a proxy".to_string()),
            Err(errors) => return Err(errors.join("\n")),
        };
        self.unknown = BTreeSet::new();
        let identity = self.read(
            Dependency::Certificate {
                alloc: proxy.alloc,
                task: proxy.task.clone(),
            },
            context,
        );
        let service = MeshService {
            namespace: context.namespace.clone(),
            name: config.service.clone(),
        };
        let sources = self.read(Dependency::Sources(service.clone()), context);
        let datacenter = host.interpolate("${node.datacenter}");
        let mut upstreams = Vec::new();
        for upstream in &config.upstreams {
            let service = destination(upstream, context);
            let found = self.read(
                Dependency::Service {
                    namespace: service.namespace.clone(),
                    name: proxy_service(&service.name),
                },
                context,
            );
            if let Some(Data::Service(instances)) = found.as_deref() {
                upstreams.push(UpstreamSettings {
                    bind: join_host_port(&upstream.address, upstream.port),
                    instances: choose(instances, &upstream.datacenter, &datacenter),
                    hosts: upstream.hosts.clone(),
                    http2: upstream.http2,
                    service,
                });
            }
        }
        if config.transparent.is_some()
            && let Some(Data::Service(proxies)) = self.read(Dependency::Proxies, context).as_deref()
        {
            upstreams.extend(all_services(proxies, &datacenter));
        }
        let (Some(Data::Certificate(Some(identity))), Some(Data::Sources(sources))) =
            (identity.as_deref(), sources.as_deref())
        else {
            return Ok(None);
        };
        if !self.unknown.is_empty() {
            return Ok(None);
        }
        let settings = ProxySettings {
            service,
            port: config.port,
            local_service: config.local_service,
            identity: identity.clone(),
            upstreams,
            sources: sources.clone(),
            exposed: config.exposed,
            metrics: config.metrics,
            outbound_port: config.transparent.map_or(0, |own| own.outbound_port),
        };
        let text = serde_json::to_vec_pretty(&settings).map_err(|error| error.to_string())?;
        Ok(Some(Evaluated {
            inputs: digest(&text),
            text,
        }))
    }

    /// The value, if it is known.
    fn read(&mut self, key: Dependency, context: &FileContext) -> Option<Arc<Data>> {
        let watched = self.watched.entry(key.clone());
        let watched = watched.or_insert_with(|| context.cluster.watch(key.clone()));
        let known = watched.value.borrow_and_update().clone();
        if matches!(known.as_deref(), None | Some(Data::Certificate(None))) {
            self.unknown.insert(unknown(&key, known.as_deref()));
        }
        known
    }
}

/// The upstreams of a transparent proxy.
fn all_services(proxies: &[Instance], datacenter: &str) -> Vec<UpstreamSettings> {
    let mut services: BTreeMap<MeshService, Vec<Instance>> = BTreeMap::new();
    for proxy in proxies {
        let name = proxy
            .name
            .strip_suffix(PROXY_SUFFIX)
            .unwrap_or(&proxy.name)
            .to_string();
        let service = MeshService {
            namespace: proxy.namespace.clone(),
            name,
        };
        services.entry(service).or_default().push(proxy.clone());
    }
    let upstream = |(service, instances): (_, Vec<_>)| UpstreamSettings {
        service,
        bind: String::new(),
        instances: choose(&instances, "", datacenter),
        hosts: Vec::new(),
        http2: false,
    };
    services.into_iter().map(upstream).collect()
}

fn destination(upstream: &Upstream, context: &FileContext) -> MeshService {
    let namespace = match upstream.namespace.as_str() {
        "" => &context.namespace,
        own => own,
    };
    MeshService {
        namespace: namespace.to_string(),
        name: upstream.destination.clone(),
    }
}

/// The addresses of the instances that work in the datacenter `wanted`. If that is empty: those in the
/// node's own, or else all.
fn choose(instances: &[Instance], wanted: &str, own: &str) -> Vec<String> {
    let within = |datacenter: &str| {
        let mut working: Vec<String> = instances
            .iter()
            .filter(|one| one.status != "critical" || Failpoint::UnhealthyUpstream.is_active())
            .filter(|one| datacenter.is_empty() || one.datacenter == datacenter)
            .map(|one| join_host_port(&one.address, one.port))
            .collect();
        working.sort();
        working
    };
    let near = within(if wanted.is_empty() { own } else { wanted });
    if near.is_empty() && wanted.is_empty() {
        return within("");
    }
    near
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn working_instances_in_the_own_datacenter_come_first() {
        let instance = |address: &str, datacenter: &str, status: &str| Instance {
            address: address.to_string(),
            port: 1,
            datacenter: datacenter.to_string(),
            status: status.to_string(),
            ..Instance::default()
        };
        let mut all = vec![
            instance("10.0.0.3", "dc2", "passing"),
            instance("10.0.0.2", "dc1", "warning"),
            instance("10.0.0.1", "dc1", "critical"),
        ];
        assert_eq!(choose(&all, "", "dc1"), ["10.0.0.2:1"]);
        assert_eq!(choose(&all, "dc2", "dc1"), ["10.0.0.3:1"]);
        assert_eq!(choose(&all, "dc3", "dc1"), [""; 0]);
        all.remove(1);
        assert_eq!(choose(&all, "", "dc1"), ["10.0.0.3:1"]);
    }
}
