//! Reads the values of templates from the servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::Identity;
use crate::task::vault::{Vault, VaultSession};
use tumen_env::{Env, TaskSet, tls};
use tumen_model::acl::access::TaskCaller;
use tumen_model::acl::identity::TokenRequest;
use tumen_model::catalog::{CatalogQuery, folded};
use tumen_model::failpoints::Failpoint;
use tumen_model::job::connect::{CertificateRequest, PROXY_SUFFIX, ProxyIdentity};
use tumen_model::{AllocId, Caller, Index, Node, ServiceRegistration, Timestamp, VariableMeta};
use tumen_rpc::AclStatus;
use tumen_rpc::api::{Api, ApiError, Query, Read, Reply, catalog, read};
use tumen_rpc::watch_cache::{Source, WatchCache, Watched};
use tumen_template::{Data, Dependency, Instance, NodeInfo, ServiceSummary, Variable};

/// How long one read waits for a change.
const READ_WAIT: Duration = Duration::from_secs(300);

/// The shortest time between two requests for the token or the certificate of a task.
const TOKEN_PAUSE: Duration = Duration::from_secs(1);

/// A value, and the task that reads it. `None`: all tasks may read the same, so they share it.
pub(super) type ValueKey = (Option<Arc<TaskCaller>>, Dependency);
/// The values that templates on this node read.
pub(crate) type ClusterValues = WatchCache<ValueKey, Arc<Data>>;
pub(super) type WatchedValue = Watched<ValueKey, Arc<Data>>;

/// The values of the cluster that one task reads.
#[derive(Clone)]
pub(crate) struct TaskReads {
    pub(crate) values: ClusterValues,
    pub(crate) caller: Arc<TaskCaller>,
    /// Whether the task's rights count by the agent's configuration.
    pub(crate) acl_enabled: bool,
    /// Whether they count by the cluster's state.
    pub(crate) acl_status: watch::Receiver<AclStatus>,
    /// Its access to Vault, if it has one.
    pub(crate) vault: Option<Arc<VaultSession>>,
}

impl TaskReads {
    pub(super) fn watch(&self, key: Dependency) -> WatchedValue {
        let caller = match &self.vault {
            Some(vault) if key.is_in_vault() => Some(vault.task().clone()),
            // Read once for the whole node.
            _ if key == Dependency::Proxies => None,
            _ if self.acl_enabled || *self.acl_status.borrow() == AclStatus::Enabled => {
                Some(self.caller.clone())
            }
            _ => None,
        };
        self.values.watch((caller, key))
    }
}

/// Whether ACLs decide who may read a value.
pub(super) fn needs_rights(key: &Dependency) -> bool {
    let is_issued = matches!(
        key,
        Dependency::Token { .. } | Dependency::Certificate { .. }
    );
    !is_issued && !key.is_in_vault()
}

/// The values of the cluster behind `api`, for the node with this identity. Their reads run in
/// `tasks`.
pub(crate) fn cluster_values(
    env: &Env,
    api: &Arc<dyn Api>,
    node: Identity,
    vault: Option<Arc<Vault>>,
    tasks: &TaskSet,
) -> ClusterValues {
    let cluster = Cluster {
        vault,
        env: env.clone(),
        api: api.clone(),
        node,
    };
    WatchCache::new(
        "template value",
        env.clone(),
        Arc::new(cluster),
        tasks.clone(),
    )
}

struct Cluster {
    vault: Option<Arc<Vault>>,
    env: Env,
    api: Arc<dyn Api>,
    node: Identity,
}

impl Source<ValueKey, Arc<Data>> for Cluster {
    fn read<'a>(
        &'a self,
        (task, key): &'a ValueKey,
        min_index: Index,
    ) -> BoxFuture<'a, Option<(Index, Arc<Data>)>> {
        async move {
            if let Dependency::Token {
                alloc,
                task,
                identity,
            } = key
            {
                let request = TokenRequest {
                    node: self.node.id,
                    secret: self.node.secret,
                    alloc: *alloc,
                    task: task.clone(),
                    identity: identity.clone(),
                };
                return self.token(request, min_index).await;
            }
            if let Dependency::Certificate { alloc, task } = key {
                return self.certificate(*alloc, task, min_index).await;
            }
            if key.is_in_vault() {
                let session = self.vault.as_ref()?.known_session(task.as_ref()?)?;
                return session.read(key, min_index).await;
            }
            let query = |read| Query {
                // An answer of one server alone may be older than one that was rendered.
                stale: Failpoint::StaleTemplate.is_active(),
                min_index,
                wait: READ_WAIT,
                caller: match task {
                    Some(task) => Caller::Task(Box::new((**task).clone())),
                    None => Caller::Anonymous,
                },
                ..Query::now(read)
            };
            let response = match read_value(&*self.api, key, query).await {
                Ok(response) => response?,
                Err(ApiError::Denied) => {
                    let task = task.as_ref().map(|reader| (reader.alloc, &reader.task));
                    tracing::warn!(
                        target: "client.templates", value = %key, ?task,
                        "no policy permits a task to read a value: its template waits"
                    );
                    return None;
                }
                Err(error) => {
                    tracing::debug!(
                        target: "client.templates", value = %key, %error,
                        "could not read a value from the servers"
                    );
                    return None;
                }
            };
            Some((response.index, Arc::new(response.value)))
        }
        .boxed()
    }
}

impl Cluster {
    /// Reads a token when it is time for a new one. Its index is that time in seconds.
    async fn token(&self, request: TokenRequest, renew_at: Index) -> Option<(Index, Arc<Data>)> {
        self.wait_until(renew_at).await;
        let response = read::token(request).send(&*self.api, Query::now).await;
        let (renew_at, text) = match response.map(|response| response.value) {
            Ok(Some(token)) => (seconds(token.renew_at), Some(token.text)),
            Ok(None) => (0, None),
            Err(error) => {
                tracing::debug!(target: "client.templates", %error, "no token from the servers");
                return None;
            }
        };
        Some((self.not_at_once(renew_at), Arc::new(Data::Token(text))))
    }

    /// Gets a certificate for a new key of a proxy when it is time for one; indexes are as above.
    async fn certificate(
        &self,
        alloc: AllocId,
        task: &str,
        renew_at: Index,
    ) -> Option<(Index, Arc<Data>)> {
        self.wait_until(renew_at).await;
        let (signing_request, key) = tls::signing_request().ok()?;
        let request = CertificateRequest {
            node: self.node.id,
            secret: self.node.secret,
            alloc,
            task: task.to_string(),
            signing_request,
        };
        let response = read::proxy_certificate(request).send(&*self.api, Query::now);
        let (renew_at, identity) = match response.await.map(|response| response.value) {
            Ok(Some(new)) => {
                let identity = ProxyIdentity {
                    certificate: new.certificate,
                    key,
                    authorities: new.authorities,
                };
                (seconds(new.renew_at), Some(identity))
            }
            Ok(None) => (0, None),
            Err(error) => {
                tracing::debug!(
                    target: "client.templates", %error, "no certificate from the servers"
                );
                return None;
            }
        };
        let data = Data::Certificate(identity);
        Some((self.not_at_once(renew_at), Arc::new(data)))
    }

    async fn wait_until(&self, at: Index) {
        let now = seconds(Timestamp(self.env.clock.wall()));
        let early = Duration::from_secs(at.saturating_sub(now));
        self.env.clock.sleep(early).await;
    }

    fn not_at_once(&self, renew_at: Index) -> Index {
        let now = seconds(Timestamp(self.env.clock.wall()));
        renew_at.max(now + TOKEN_PAUSE.as_secs())
    }
}

fn seconds(time: Timestamp) -> Index {
    u64::try_from(time.0 / 1_000_000_000).unwrap_or(0)
}

/// Reads a value with the options that `query` adds. `None`: it is not in the state of the cluster.
async fn read_value(
    api: &dyn Api,
    key: &Dependency,
    query: impl Fn(Read) -> Query,
) -> Result<Option<Reply<Data>>, ApiError> {
    let all = |namespace: &str| (namespace != "*").then(|| namespace.into());
    Ok(Some(match key {
        Dependency::Variable { namespace, path } => {
            let read = read::variable(namespace.as_str().into(), path.clone());
            read.send(api, query).await?.map(|found| {
                Data::Variable(found.map(|found| Variable {
                    items: found.items.0.clone(),
                    ..variable(&found.meta)
                }))
            })
        }
        Dependency::Variables { namespace, prefix } => {
            let read = read::variables(all(namespace), prefix.clone());
            let reply = read.send(api, query).await?;
            reply.map(|found| Data::Variables(found.iter().map(variable).collect()))
        }
        Dependency::Service { namespace, name } => {
            let read = read::service(namespace.as_str().into(), name.clone());
            let reply = read.send(api, query).await?;
            reply.map(|found| Data::Service(found.into_iter().map(instance).collect()))
        }
        Dependency::Services { namespace } => {
            let reply = read::services(all(namespace)).send(api, query).await?;
            let key = |one: &ServiceRegistration| (one.namespace.clone(), one.name.clone());
            reply.map(|found| Data::Services(summaries(found, key)))
        }
        Dependency::Catalog(asked) => {
            let reply = catalog::read(api, asked, query).await?;
            reply.map(|found| match asked.name {
                Some(_) => Data::Service(found.instances.into_iter().map(instance).collect()),
                None => Data::Services(summaries(found.instances, |one| folded(&one.name))),
            })
        }
        Dependency::Nodes => {
            let reply = read::nodes().send(api, query).await?;
            reply.map(|found| Data::Nodes(found.iter().map(|n| node(n)).collect()))
        }
        Dependency::Proxies => {
            let mut reply = read::services(None).send(api, query).await?;
            reply.value.retain(|one| one.name.ends_with(PROXY_SUFFIX));
            reply.map(|found| Data::Service(found.into_iter().map(instance).collect()))
        }
        Dependency::Sources(service) => {
            let reply = read::sources(service.clone()).send(api, query).await?;
            reply.map(Data::Sources)
        }
        // The renderer reads files, and the others have requests of their own.
        Dependency::File { .. }
        | Dependency::Token { .. }
        | Dependency::Certificate { .. }
        | Dependency::VaultToken
        | Dependency::VaultSecret { .. }
        | Dependency::VaultNames { .. } => return Ok(None),
    }))
}

/// Nomad's name of a value, which its events show.
pub(super) fn nomad_name(key: &Dependency) -> String {
    match key {
        Dependency::Variable { namespace, path } => {
            format!("nomad.var.block({path}@{namespace}.global)")
        }
        Dependency::Variables { namespace, prefix } => {
            format!("nomad.var.list({prefix}@{namespace}.global)")
        }
        Dependency::Service { name, .. }
        | Dependency::Catalog(CatalogQuery {
            name: Some(name), ..
        }) => format!("nomad.service({name})"),
        Dependency::Services { .. } | Dependency::Catalog(_) => "nomad.services".to_string(),
        Dependency::Nodes => "catalog.nodes".to_string(),
        Dependency::File { path } => format!("file({path})"),
        Dependency::Token { identity, .. } => format!("identity({identity})"),
        Dependency::Certificate { task, .. } => format!("connect.certificate({task})"),
        Dependency::Sources(service) => format!("connect.intentions({})", service.name),
        Dependency::Proxies => "connect.proxies".to_string(),
        Dependency::VaultToken => "vault.token".to_string(),
        Dependency::VaultSecret { path, .. } => format!("vault.read({path})"),
        Dependency::VaultNames { path } => format!("vault.list({path})"),
    }
}

/// The name of a missing value, with the reason if there is one, and whether an answer is known.
pub(super) fn unknown(key: &Dependency, data: Option<&Data>) -> (String, bool) {
    let name = nomad_name(key);
    match data {
        Some(Data::Failed(reason)) => (format!("{name}: {reason}"), true),
        data => (name, data.is_some()),
    }
}

fn variable(of: &VariableMeta) -> Variable {
    Variable {
        namespace: of.namespace.to_string(),
        path: of.path.clone(),
        items: BTreeMap::new(),
        create_index: of.create_index,
        modify_index: of.modify_index,
        create_time: of.create_time,
        modify_time: of.modify_time,
    }
}

/// One summary for all instances with the same `key`.
fn summaries<K: Ord>(
    services: Vec<ServiceRegistration>,
    key: impl Fn(&ServiceRegistration) -> K,
) -> Vec<ServiceSummary> {
    let mut all = BTreeMap::new();
    for one in services {
        let first = (one.name.clone(), one.namespace.to_string(), BTreeSet::new());
        all.entry(key(&one)).or_insert(first).2.extend(one.tags);
    }
    let summary = |(name, namespace, tags): (_, _, BTreeSet<String>)| ServiceSummary {
        name,
        namespace,
        tags: tags.into_iter().collect(),
    };
    all.into_values().map(summary).collect()
}

fn instance(of: ServiceRegistration) -> Instance {
    Instance {
        id: of.id,
        name: of.name,
        namespace: of.namespace.to_string(),
        address: of.address,
        port: of.port,
        tags: of.tags,
        meta: of.meta,
        job_id: of.job_id.to_string(),
        alloc_id: of.alloc_id.to_string(),
        node_id: of.node_id.to_string(),
        datacenter: of.datacenter,
        status: of.health.as_str().to_string(),
    }
}

fn node(of: &Node) -> NodeInfo {
    NodeInfo {
        id: of.id.to_string(),
        name: of.name.clone(),
        address: of.host_ip.clone(),
        datacenter: of.datacenter.clone(),
        meta: of.meta.clone(),
    }
}
