//! Checks that every sidecar proxy of a settled cluster knows exactly the healthy instances of its
//! upstreams.

use std::collections::BTreeSet;
use std::path::Path;

use tumen_env::files::alloc_fs::RootedPath;
use tumen_model::job::connect::{MeshService, ProxySettings, proxy_service};
use tumen_model::service::ServiceHealth;
use tumen_state::Snapshot;

use crate::cluster::Cluster;
use crate::machine::Machine;
use crate::names::{KNOWN_WITHIN, RETRY};

impl Cluster {
    pub async fn check_proxies(&self) {
        let deadline = self.env.clock.now() + KNOWN_WITHIN;
        for machine in self.machines().filter(|machine| machine.is_up()) {
            while let Err(what) = self.check_proxies_of(machine).await {
                if self.env.clock.now() > deadline {
                    return self.trace.fail(&machine.name, what);
                }
                self.env.clock.sleep(RETRY).await;
            }
        }
    }

    async fn check_proxies_of(&self, machine: &Machine) -> Result<(), String> {
        for dir in machine.engine.proxies() {
            let settings = read(machine, &dir).await.ok_or("a proxy has no settings")?;
            for upstream in settings.upstreams {
                let (service, known) = (upstream.service, BTreeSet::from_iter(upstream.instances));
                let healthy = healthy(&self.view(), &service);
                if known != healthy {
                    return Err(format!(
                        "a proxy has {known:?} for {service}, not {healthy:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}

async fn read(machine: &Machine, dir: &Path) -> Option<ProxySettings> {
    let file = RootedPath::new(dir, ProxySettings::FILE).ok()?;
    serde_json::from_slice(&machine.env.files.read(&file, 0, 1 << 20).await.ok()?).ok()
}

/// The addresses of the proxies in the allocations where the service itself is healthy.
fn healthy(view: &Snapshot, service: &MeshService) -> BTreeSet<String> {
    let named = |name: String| view.services().filter(move |one| one.name == name);
    let working = named(service.name.clone()).filter(|one| one.health != ServiceHealth::Critical);
    let allocs: BTreeSet<_> = working.map(|one| one.alloc_id).collect();
    let proxies = named(proxy_service(&service.name)).filter(|one| allocs.contains(&one.alloc_id));
    proxies
        .map(|one| format!("{}:{}", one.address, one.port))
        .collect()
}
