//! Joins the cluster through the address of any member, or another region through one of its servers.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;

use tumen_env::Env;
use tumen_federation::Federation;
use tumen_gossip::{Gossip, JoinRefusal, PushPullError};
use tumen_model::{MemberRecord, MemberStatus};
use tumen_rpc as rpc;
use tumen_rpc::{CallError, Pool};

use super::config::{JoinConfig, RPC_PORT, SERF_PORT};

/// The timeout for requesting an agent's members.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two attempts to join the authoritative region.
const REGION_RETRY: Duration = Duration::from_secs(5);

/// Why joining an address failed. The message contains the address, and both agents if one refused.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("could not resolve `{addr}`: {source}")]
    Resolve {
        addr: String,
        #[source]
        source: std::io::Error,
    },
    #[error("`{addr}` does not resolve to an address")]
    NoAddress { addr: String },
    #[error("could not join through {at}: {source}")]
    Exchange {
        at: SocketAddr,
        #[source]
        source: PushPullError,
    },
    #[error("no agent responds at {at}: tried as serf port: {serf}; tried as rpc port: {rpc}")]
    NoMember {
        at: SocketAddr,
        serf: PushPullError,
        rpc: CallError,
    },
    #[error("the agent at {at} knows no live server")]
    NoServer { at: SocketAddr },
    #[error("could not join the region of {at}: {reason}")]
    Region { at: SocketAddr, reason: String },
    /// The rpc port responds, so requests to the servers work although gossip does not.
    #[error("the serf ports do not respond: {source}")]
    NoGossip {
        /// The rpc addresses of the servers in the agent's region.
        servers: Vec<SocketAddr>,
        #[source]
        source: PushPullError,
    },
}

impl JoinError {
    /// Whether the address is this agent's own: a list may contain all agents.
    pub fn is_own(&self) -> bool {
        let source = match self {
            Self::Exchange { source, .. } | Self::NoMember { serf: source, .. } => source,
            Self::Resolve { .. }
            | Self::NoAddress { .. }
            | Self::NoServer { .. }
            | Self::Region { .. }
            | Self::NoGossip { .. } => return false,
        };
        matches!(source, PushPullError::OwnAddress)
    }

    /// Whether a member refused this agent.
    pub fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Exchange {
                source: PushPullError::Refused(_) | PushPullError::Keys,
                ..
            }
        )
    }
}

/// What an address has led to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joined {
    OwnRegion,
    OtherRegion,
}

/// Joins the cluster. Cloning shares it.
#[derive(Clone)]
pub struct Joiner {
    env: Env,
    gossip: Gossip,
    pool: Pool,
    federation: Federation,
}

impl Joiner {
    pub fn new(env: Env, gossip: Gossip, pool: Pool, federation: Federation) -> Self {
        Self {
            env,
            gossip,
            pool,
            federation,
        }
    }

    /// Joins the member at `host`, `host:serf-port` or `host:rpc-port`.
    pub async fn join(&self, addr: &str) -> Result<Joined, JoinError> {
        let mut last = JoinError::NoAddress {
            addr: addr.to_owned(),
        };
        for at in resolve(&self.env, addr).await? {
            match self.join_at(at).await {
                Ok(joined) => return Ok(joined),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Tries the configured addresses until this server knows `region`. The search for members ends as
    /// soon as the servers of its own region are found.
    pub async fn find_region(&self, region: &str, join: &JoinConfig) {
        while !join.retry.is_empty() {
            self.env.clock.sleep(REGION_RETRY).await;
            if self.federation.knows(region) {
                return;
            }
            for result in join_all(join.retry.iter().map(|addr| self.join(addr))).await {
                if let Err(error) = result {
                    tracing::debug!(target: "agent", region, %error, "could not join yet");
                }
            }
        }
    }

    /// Joins through the member with this serf port, or through a server that the agent with this
    /// rpc port knows.
    pub async fn join_at(&self, at: SocketAddr) -> Result<Joined, JoinError> {
        let serf = match self.gossip.join_one(at).await {
            Ok(()) => return Ok(Joined::OwnRegion),
            Err(PushPullError::Refused(refusal)) => return self.refused(at, refusal).await,
            Err(source @ (PushPullError::Keys | PushPullError::OwnAddress)) => {
                return Err(JoinError::Exchange { at, source });
            }
            Err(error) => error,
        };
        let members = match rpc::members_at(&self.pool, at, REQUEST_TIMEOUT).await {
            Ok(members) => members,
            Err(rpc) => {
                // With TLS, the servers of other regions refuse that request.
                let federates = self.federation.is_server() && !rpc.connection_refused();
                if federates && self.federation.join(at).await.is_ok() {
                    return Ok(Joined::OtherRegion);
                }
                return Err(JoinError::NoMember { at, serf, rpc });
            }
        };
        let servers: Vec<_> = members
            .into_iter()
            .filter(|m| m.status == MemberStatus::Alive && m.record.server.is_some())
            .map(|m| m.record)
            .collect();
        let mut last = JoinError::NoServer { at };
        for record in &servers {
            last = match self.gossip.join_one(record.serf_addr).await {
                Ok(()) => return Ok(Joined::OwnRegion),
                Err(PushPullError::Refused(refusal)) => {
                    return self.refused(record.serf_addr, refusal).await;
                }
                Err(source @ PushPullError::OwnAddress) => {
                    let at = record.serf_addr;
                    return Err(JoinError::Exchange { at, source });
                }
                Err(source) => JoinError::NoGossip {
                    servers: self.in_own_region(&servers),
                    source,
                },
            };
        }
        Err(last)
    }

    /// The agent with the serf address `at` has refused this one as a member. If both are servers of
    /// different regions, their regions join.
    async fn refused(
        &self,
        at: SocketAddr,
        refusal: Box<JoinRefusal>,
    ) -> Result<Joined, JoinError> {
        let federates = self.federation.is_server() && matches!(*refusal, JoinRefusal::Region(..));
        let source = PushPullError::Refused(refusal);
        if !federates {
            return Err(JoinError::Exchange { at, source });
        }
        let joined = match self.gossip.identify(at).await {
            Ok(record) if record.server.is_some() => self.federation.join(record.rpc_addr).await,
            Ok(_) => return Err(JoinError::Exchange { at, source }),
            Err(PushPullError::NotMember) => {
                Err("it runs an older version, which has no regions: upgrade it".to_owned())
            }
            Err(error) => Err(error.to_string()),
        };
        joined.map_err(|reason| JoinError::Region { at, reason })?;
        Ok(Joined::OtherRegion)
    }

    fn in_own_region(&self, servers: &[MemberRecord]) -> Vec<SocketAddr> {
        let own = servers
            .iter()
            .filter(|r| r.region == self.federation.region());
        own.map(|r| r.rpc_addr).collect()
    }
}

/// The addresses that `addr` may stand for.
pub(super) async fn resolve(env: &Env, addr: &str) -> Result<Vec<SocketAddr>, JoinError> {
    let mut found = Vec::new();
    for target in targets(addr, &[SERF_PORT, RPC_PORT]) {
        let resolved = env.net.resolve(&target).await;
        found.extend(resolved.map_err(|source| JoinError::Resolve {
            addr: addr.to_owned(),
            source,
        })?);
    }
    Ok(found)
}

/// `host:port` with the port in `addr`, else with each of `ports`.
fn targets(addr: &str, ports: &[u16]) -> Vec<String> {
    let addr = addr.trim();
    if let Ok(ip) = addr.parse::<IpAddr>() {
        let with = |port: &u16| SocketAddr::new(ip, *port).to_string();
        return ports.iter().map(with).collect();
    }
    let has_port = addr
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port {
        vec![addr.to_owned()]
    } else {
        ports.iter().map(|port| format!("{addr}:{port}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_of_an_address_is_optional() {
        let check = |addr: &str, expected: &[&str]| {
            assert_eq!(targets(addr, &[4648, 4647]), expected, "{addr}");
        };
        check("10.0.0.1", &["10.0.0.1:4648", "10.0.0.1:4647"]);
        check("10.0.0.1:5647", &["10.0.0.1:5647"]);
        check("s1.example", &["s1.example:4648", "s1.example:4647"]);
        check(" s1.example:1 ", &["s1.example:1"]);
        check("::1", &["[::1]:4648", "[::1]:4647"]);
        check("[::1]:7", &["[::1]:7"]);
    }
}
