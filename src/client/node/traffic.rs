//! Collects what the ingress and the sidecar proxies of this node have counted.

use crate::Client;
use tumen_env::telemetry::metrics::Observed;
use tumen_model::AllocId;
use tumen_model::job::connect::{MeshService, proxy_config};
use tumen_model::traffic::{self, PeerTraffic, RouteId, RouteTraffic};

/// How much of a proxy's file is read: thousands of services.
const FILE_MAX: usize = 1 << 20;

impl Client {
    pub(crate) fn route_traffic(&self) -> Vec<RouteTraffic> {
        let counters = self.context.env.metrics.snapshot().counters.into_iter();
        let of_routes = counters
            .filter(|one| [traffic::REQUESTS, traffic::CONNECTIONS].contains(&one.key.name));
        let read = |Observed { key, total, .. }| RouteTraffic {
            route: RouteId {
                namespace: key.label("namespace").to_string(),
                service: key.label("service").to_string(),
                router: key.label("router").to_string(),
                is_tcp: key.name == traffic::CONNECTIONS,
            },
            count: total.count,
            failed: key.label("code").starts_with('5') || key.label("result") == traffic::FAILED,
        };
        of_routes.map(read).collect()
    }

    pub(crate) async fn peer_traffic(&self, service: &MeshService) -> Vec<PeerTraffic> {
        let mut found = Vec::new();
        for state in self.allocs.unfinished_states() {
            let group = state
                .alloc
                .task_group()
                .filter(|_| state.alloc.namespace.as_str() == service.namespace);
            for task in group.map_or(&[][..], |group| &group.tasks) {
                if proxy_config(task).is_some_and(|proxy| proxy.service == service.name) {
                    found.extend(
                        self.reported(state.alloc.id, &task.name)
                            .await
                            .unwrap_or_default(),
                    );
                }
            }
        }
        found
    }

    /// `None`: the proxy has not started yet, or is of a version that reports nothing.
    async fn reported(&self, alloc: AllocId, task: &str) -> Option<Vec<PeerTraffic>> {
        let root = self.context.alloc_dirs.of(alloc);
        let file = root
            .at(&format!("{task}/secrets/{}", PeerTraffic::FILE))
            .ok()?;
        serde_json::from_slice(&self.context.fs.read(&file, 0, FILE_MAX).await.ok()?).ok()
    }
}
