//! This machine's address on a bridge, and whether the tasks there reach its name server.
//!
//! A resolver waits seconds for a server that is silent, before every lookup. So tasks get their
//! name servers only from here, and the gateway is one of them unless a probe has failed.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Shared, join_all};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::firewall::{Blocked, Firewall};
use super::program::Programs;
use super::{probe, resolver};
use tumen_env::{Clock, timeout};
use tumen_rpc::Gateway;

/// How long a task waits until the agent's name server listens.
const LISTEN_MAX: Duration = Duration::from_secs(10);
/// From how many networks a probe is sent at most. Several, as a task may have a firewall of its own.
pub(crate) const WITNESSES_MAX: usize = 3;

/// The facts of a bridge.
pub(crate) struct Link {
    pub(crate) interface: String,
    pub(crate) subnet: String,
    pub(crate) gateway: IpAddr,
}

pub(crate) struct BridgeGateway {
    programs: Programs,
    link: Link,
    /// Ends when the name server listens, and fails if it never will.
    serving: Shared<oneshot::Receiver<()>>,
    blocked: Mutex<Option<Blocked>>,
}

impl BridgeGateway {
    /// Lets the agent's name server answer at the gateway, if the agent has one.
    pub(crate) async fn serve(
        clock: Arc<dyn Clock>,
        gateways: &mpsc::Sender<Gateway>,
        link: Link,
    ) -> Self {
        let (served, serving) = oneshot::channel();
        let (address, serving) = (link.gateway, serving.shared());
        drop(gateways.send(Gateway { address, served }).await);
        // Somebody else may use the port. The next server is asked then.
        drop(timeout(&*clock, LISTEN_MAX, serving.clone()).await);
        Self {
            programs: Programs { clock },
            link,
            serving,
            blocked: Mutex::default(),
        }
    }

    /// Whether the name server listens; `None`: not yet.
    pub(crate) fn is_served(&self) -> Option<bool> {
        let served = self.serving.clone().now_or_never();
        served.map(|served| served.is_ok())
    }

    /// The gateway if it is of use, and the name servers of the machine. Empty if the agent has none.
    pub(crate) fn name_servers(&self) -> Vec<String> {
        if self.is_served() == Some(false) {
            return Vec::new();
        }
        let is_reached = self.blocked().is_none_or(|blocked| !blocked.names);
        let own = is_reached.then(|| self.link.gateway.to_string());
        own.into_iter().chain(resolver::of_machine()).collect()
    }

    /// What the last probe has found.
    pub(crate) fn blocked(&self) -> Option<Blocked> {
        self.blocked.lock().clone()
    }

    /// Probes from these namespaces on the bridge, and logs a change. A way is open if it is so from one
    /// of them. Without any, nothing is known, and so nothing is blocked.
    pub(crate) async fn check(&self, namespaces: &[PathBuf], with_forwarding: bool) {
        if namespaces.is_empty() {
            self.blocked.lock().take();
            return;
        }
        let (names, forwarding) = tokio::join!(
            self.are_names_closed(namespaces),
            self.is_forwarding_closed(if with_forwarding { namespaces } else { &[] })
        );
        let before = self.ways();
        let (names, forwarding) = (names.unwrap_or(before.0), forwarding.unwrap_or(before.1));
        if (names, forwarding) != before {
            self.change(names, forwarding).await;
        }
    }

    /// Whether one of these namespaces reaches the name server. Only a success is remembered.
    pub(crate) async fn is_reached_from(&self, namespaces: &[PathBuf]) -> bool {
        let is_reached = self.are_names_closed(namespaces).await == Some(false);
        if is_reached {
            self.change(false, self.ways().1).await;
        }
        is_reached
    }

    async fn are_names_closed(&self, namespaces: &[PathBuf]) -> Option<bool> {
        self.is_served().filter(|is_served| *is_served)?;
        let (clock, gateway) = (&*self.programs.clock, self.link.gateway);
        let probes = namespaces
            .iter()
            .map(|from| probe::reaches_names(clock, from, gateway));
        is_closed(join_all(probes).await)
    }

    async fn is_forwarding_closed(&self, namespaces: &[PathBuf]) -> Option<bool> {
        let (clock, gateway) = (&*self.programs.clock, self.link.gateway);
        let probes = namespaces
            .iter()
            .map(|from| probe::is_forwarded(clock, from, gateway));
        is_closed(join_all(probes).await)
    }

    /// Whether names, and whether forwarding is blocked.
    fn ways(&self) -> (bool, bool) {
        let ways = |blocked: Blocked| (blocked.names, blocked.forwarding);
        self.blocked().map(ways).unwrap_or_default()
    }

    async fn change(&self, names: bool, forwarding: bool) {
        let (interface, subnet) = (&self.link.interface, &self.link.subnet);
        let found = if names || forwarding {
            let firewall = Firewall::of_machine(&self.programs).await;
            Some(Blocked {
                command: firewall.command(interface, subnet, names, forwarding),
                interface: interface.clone(),
                subnet: subnet.clone(),
                names,
                forwarding,
            })
        } else {
            None
        };
        // Several tasks may find the same at once.
        if std::mem::replace(&mut *self.blocked.lock(), found.clone()) == found {
            return;
        }
        match found {
            Some(blocked) => tracing::warn!(
                target: "client.network", "{blocked}; open it with: {}", blocked.command
            ),
            None => tracing::info!(
                target: "client.network", interface, "the firewall lets the tasks on the bridge through"
            ),
        }
    }
}

/// Whether all probes that could be sent have failed; `None`: there were none.
fn is_closed(probes: Vec<io::Result<bool>>) -> Option<bool> {
    let sent = probes.into_iter().filter_map(|probe| {
        let log = |error: &io::Error| {
            tracing::debug!(target: "client.network", %error, "could not probe the firewall");
        };
        probe.inspect_err(log).ok()
    });
    sent.max().map(|is_open| !is_open)
}
