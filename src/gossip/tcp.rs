//! The TCP side of the serf port: connections to other members, and those that they open.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{
    handle::Handle,
    push_pull::{self, PushPullError},
};
use tumen_env::{Conn, Env, Listener, TaskSet, timeout};
use tumen_model::MemberRecord;

/// The maximum number of open inbound connections; further ones wait to be accepted.
const INBOUND_MAX: usize = 1024;
/// The same for one address, which hundreds of agents may share; further ones are closed.
const INBOUND_PER_ADDRESS: usize = 256;

/// How many connections are served at once, in all and for one address. The others wait, unread.
const EXCHANGES_MAX: usize = 32;
const EXCHANGES_PER_ADDRESS: usize = 4;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of a probe over TCP. A later ack would be too late for the probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);

/// Connects to the member at `addr` and exchanges state with it. `always`: even if the digests are
/// equal.
pub(super) async fn push_pull(
    env: &Env,
    handle: &Handle,
    addr: SocketAddr,
    always: bool,
) -> Result<(), PushPullError> {
    let exchange = async {
        let mut conn = env.net.connect(addr, CONNECT_TIMEOUT).await?;
        push_pull::call(handle, &mut conn, always).await
    };
    let result = timeout(&*env.clock, push_pull::TIMEOUT, exchange).await;
    let result = result.unwrap_or(Err(PushPullError::Timeout));
    record(env, addr, &result);
    result
}

/// The record of the agent at `addr`, which need not be a member.
pub(super) async fn identify(
    env: &Env,
    handle: &Handle,
    addr: SocketAddr,
) -> Result<MemberRecord, PushPullError> {
    let exchange = async {
        let mut conn = env.net.connect(addr, CONNECT_TIMEOUT).await?;
        push_pull::identify(handle, &mut conn).await
    };
    let result = timeout(&*env.clock, push_pull::TIMEOUT, exchange).await;
    result.unwrap_or(Err(PushPullError::Timeout))
}

/// Repeats an unanswered probe over TCP: UDP may be blocked between the two members.
pub(super) async fn probe(env: &Env, handle: &Handle, addr: SocketAddr, datagram: Vec<u8>) {
    let probe = async {
        let mut conn = env.net.connect(addr, PROBE_TIMEOUT).await?;
        push_pull::send_datagram(handle, &mut conn, addr, datagram).await
    };
    let outcome = match timeout(&*env.clock, PROBE_TIMEOUT, probe).await {
        Ok(Ok(())) => "answered",
        Ok(Err(PushPullError::Io(error))) if error.kind() == ErrorKind::ConnectionRefused => {
            // An error only means that this agent is stopping.
            drop(handle.port_refused(addr).await);
            "refused"
        }
        Ok(Err(_)) | Err(_) => "failed",
    };
    env.metrics
        .incr("tumen.gossip.relays", &[("outcome", outcome)]);
}

/// Counts the outcome of an exchange, and logs an error.
fn record(env: &Env, addr: SocketAddr, result: &Result<(), PushPullError>) {
    let outcome = match result {
        Ok(()) => "ok",
        Err(PushPullError::Refused(_)) => "refused",
        Err(PushPullError::Keys) => "keys",
        Err(PushPullError::NotMember | PushPullError::Version(_)) => "not_ours",
        Err(
            PushPullError::TooLarge(_) | PushPullError::Codec(_) | PushPullError::UnexpectedFrame,
        ) => "malformed",
        Err(PushPullError::Timeout) => "slow",
        Err(PushPullError::Io(_) | PushPullError::OwnAddress | PushPullError::Stopped) => "error",
    };
    env.metrics
        .incr("tumen.gossip.exchanges", &[("outcome", outcome)]);
    if let Err(error) = result {
        tracing::debug!(target: "gossip", %addr, %error, "push/pull exchange failed");
    }
}

/// Serves the connections that other members open.
#[derive(Clone)]
pub(super) struct Server {
    env: Env,
    handle: Handle,
    tasks: TaskSet,
    slots: Arc<Semaphore>,
    exchanges: Arc<Semaphore>,
}

impl Server {
    pub(super) fn new(env: Env, handle: Handle, tasks: TaskSet) -> Self {
        Self {
            env,
            handle,
            tasks,
            slots: Arc::new(Semaphore::new(INBOUND_MAX)),
            exchanges: Arc::new(Semaphore::new(EXCHANGES_MAX)),
        }
    }

    pub(super) async fn run(self, listener: Box<dyn Listener>) {
        // The exchanges of each address. Each of its connections has a reference.
        let mut addresses: BTreeMap<IpAddr, Arc<Semaphore>> = BTreeMap::new();
        loop {
            let next = async {
                let slot = self.slots.clone().acquire_owned().await;
                (slot, listener.accept().await)
            };
            let (slot, accepted) = tokio::select! {
                biased;
                () = self.tasks.token().cancelled() => return,
                next = next => next,
            };
            let Ok(slot) = slot else { return }; // the semaphore is never closed
            match accepted {
                Ok((conn, from)) => {
                    addresses.retain(|_, own| Arc::strong_count(own) > 1);
                    let new = || Arc::new(Semaphore::new(EXCHANGES_PER_ADDRESS));
                    let own = addresses.entry(from.ip()).or_insert_with(new);
                    if Arc::strong_count(own) <= INBOUND_PER_ADDRESS {
                        self.serve(conn, from, slot, own.clone());
                    } else {
                        tracing::debug!(target: "gossip", %from, "too many connections from one address");
                        let outcome = [("outcome", "crowd")];
                        self.env.metrics.incr("tumen.gossip.exchanges", &outcome);
                    }
                }
                Err(error) => {
                    tracing::warn!(target: "gossip", %error, "could not accept a connection");
                    self.env.clock.sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn serve(
        &self,
        mut conn: Conn,
        from: SocketAddr,
        slot: OwnedSemaphorePermit,
        own: Arc<Semaphore>,
    ) {
        let Self {
            env,
            handle,
            tasks,
            exchanges,
            ..
        } = self.clone();
        let token = tasks.token().clone();
        let serving = async move {
            let serve = async {
                // The semaphores are never closed.
                let _turns = (own.acquire().await, exchanges.acquire().await);
                push_pull::serve(&handle, &mut conn).await
            };
            let result = tokio::select! {
                biased;
                () = token.cancelled() => Err(PushPullError::Stopped),
                result = timeout(&*env.clock, push_pull::TIMEOUT, serve) => {
                    result.unwrap_or(Err(PushPullError::Timeout))
                }
            };
            drop(slot);
            if matches!(result, Err(PushPullError::Keys)) {
                handle.keys.warn_undecryptable(from, env.clock.now());
            }
            record(&env, from, &result);
        };
        self.tasks
            .spawn(format!("gossip exchange from {from}"), serving);
    }
}
