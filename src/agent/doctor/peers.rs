//! Probes other agents, and lets them probe this one.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;

use super::firewall;
use super::interface::{Interface, mtu_towards};
use crate::config::Addrs;
use tumen_env::{Env, timeout};
use tumen_gossip::{Gossip, PushPullError};
use tumen_model::{Member, MemberRecord, MemberStatus, Members};
use tumen_rpc::reach::{AgentPorts, PacketSizes, Probe, Reach};
use tumen_rpc::{AgentApi, AgentError, CallError, ConnKind, Pool, members_at, probe_from, time_at};

/// How many clients are probed beside all servers.
const CLIENTS_MAX: usize = 8;
/// Long enough for the handshake of TCP to be repeated twice.
pub(super) const PROBE_MAX: Duration = Duration::from_secs(4);
/// The format level from which agents answer echoes, tell their time, and probe others.
const LEVEL: u16 = 6;
/// Jumbo frames, and what is taken for an unknown route.
const MTU_MAX: u16 = 9000;
const MTU_USUAL: u16 = 1500;

/// What is known of another agent.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub name: String,
    pub ports: AgentPorts,
    pub is_server: bool,
    pub has_failed: bool,
    /// From this agent to it.
    pub there: Reach,
    /// From it to this agent; `None`: it could not be asked.
    pub back: Option<Result<Reach, AgentError>>,
    /// By how many nanoseconds its clock is ahead, at least.
    pub ahead: Option<i64>,
}

pub(crate) struct Prober {
    pub env: Env,
    pub gossip: Gossip,
    pub pool: Pool,
    pub own: AgentPorts,
}

pub(super) fn ports_of(addrs: Addrs) -> AgentPorts {
    AgentPorts {
        rpc: addrs.rpc,
        serf: addrs.serf,
    }
}

fn ports_in(record: &MemberRecord) -> AgentPorts {
    AgentPorts {
        rpc: record.rpc_addr,
        serf: record.serf_addr,
    }
}

impl Prober {
    pub(crate) fn new(env: Env, gossip: Gossip, pool: Pool, own: Addrs) -> Self {
        let own = ports_of(own);
        Self {
            env,
            gossip,
            pool,
            own,
        }
    }

    /// Probes all servers and some clients, in both directions.
    pub(super) async fn examine(&self, agent: &dyn AgentApi) -> Vec<Peer> {
        let mut members: Vec<_> = agent.members().into_values().collect();
        // An agent that gossip does not reach knows only the rpc addresses of servers.
        if let ([_], Some(server)) = (&members[..], agent.servers().first()) {
            let known = members_at(&self.pool, *server, PROBE_MAX).await;
            members = known.unwrap_or_default();
        }
        let chosen = choose(members, self.own);
        join_all(chosen.into_iter().map(|member| self.peer(member))).await
    }

    async fn peer(&self, member: Member) -> Peer {
        let (ports, is_new) = (ports_in(&member.record), member.record.protocol.1 >= LEVEL);
        let there = self.reach(ports, is_new).await;
        let (mut ahead, mut back) = (None, None);
        if is_new && there.rpc == Probe::Open {
            ahead = self.ahead(ports.rpc).await;
            let asked = probe_from(&self.pool, ports.rpc, self.own, PROBE_MAX * 3).await;
            back = asked.ok();
        }
        Peer {
            name: member.record.name,
            ports,
            is_server: member.record.server.is_some(),
            has_failed: member.status == MemberStatus::Failed,
            there,
            back,
            ahead,
        }
    }

    /// The other clock was read between two readings of this one.
    async fn ahead(&self, addr: SocketAddr) -> Option<i64> {
        let before = self.env.clock.wall();
        let theirs = time_at(&self.pool, addr, PROBE_MAX).await.ok()?.0;
        let after = self.env.clock.wall().max(before);
        Some(theirs.saturating_sub(theirs.clamp(before, after)))
    }

    /// Probes the agent that asks for it from the address `sender`.
    pub(crate) async fn probe_for(
        &self,
        ports: AgentPorts,
        sender: IpAddr,
    ) -> Result<Reach, AgentError> {
        if !may_probe(ports, sender, &self.gossip.members().borrow()) {
            return Err(AgentError::Failed(format!(
                "it sees this agent at {sender}, and knows no member at {}",
                ports.rpc
            )));
        }
        Ok(self.reach(ports, true).await)
    }

    async fn reach(&self, to: AgentPorts, answers_echoes: bool) -> Reach {
        let interface = Interface::with(self.own.serf.ip());
        let sent = mtu_towards(to.serf.ip()).map_or(MTU_USUAL, |mtu| mtu.min(MTU_MAX));
        let udp = async {
            let echo = answers_echoes.then(|| self.gossip.largest_packet(to.serf, sent))?;
            let arrived = echo.await.ok().flatten();
            Some(PacketSizes { sent, arrived })
        };
        let (rpc, serf, udp) = tokio::join!(self.rpc(to.rpc), self.serf(to.serf), udp);
        Reach {
            rpc,
            serf,
            udp,
            interface: interface.map(|i| i.name).unwrap_or_default(),
            firewall: firewall::manager(),
        }
    }

    /// With a new connection: those of the pool may be older than the firewall's rules.
    async fn rpc(&self, addr: SocketAddr) -> Probe {
        let connecting = self.pool.connect(addr, ConnKind::Ping);
        match timeout(&*self.env.clock, PROBE_MAX, connecting).await {
            Ok(Ok(_)) => Probe::Open,
            Ok(Err(CallError::Connect { refused: true, .. })) => Probe::Refused,
            Ok(Err(error)) if self.pool.accepts(addr, PROBE_MAX / 4).await => {
                Probe::Failed(error.to_string())
            }
            Err(_) if self.pool.accepts(addr, PROBE_MAX / 4).await => {
                Probe::Failed("it accepts connections, but does not respond".to_owned())
            }
            Ok(Err(_)) | Err(_) => Probe::Blocked,
        }
    }

    async fn serf(&self, addr: SocketAddr) -> Probe {
        match timeout(&*self.env.clock, PROBE_MAX, self.gossip.identify(addr)).await {
            Ok(Ok(record)) if record.serf_addr == addr => Probe::Open,
            Ok(Ok(record)) => Probe::Failed(format!("the agent {} answers there", record.name)),
            Ok(Err(PushPullError::Io(error))) => match error.kind() {
                ErrorKind::ConnectionRefused => Probe::Refused,
                // Older agents do not know the request.
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => Probe::Open,
                _ => Probe::Blocked,
            },
            Ok(Err(error)) => Probe::Failed(error.to_string()),
            Err(_) => Probe::Blocked,
        }
    }
}

/// An agent must not be able to scan other machines through this one.
fn may_probe(ports: AgentPorts, sender: IpAddr, members: &Members) -> bool {
    let is_senders = |addr: SocketAddr| addr.ip().to_canonical() == sender.to_canonical();
    (is_senders(ports.rpc) && is_senders(ports.serf))
        || members.values().any(|m| ports_in(&m.record) == ports)
}

/// All servers, and of the clients first those that have failed.
fn choose(mut members: Vec<Member>, own: AgentPorts) -> Vec<Member> {
    members.retain(|member| {
        matches!(member.status, MemberStatus::Alive | MemberStatus::Failed)
            && ports_in(&member.record) != own
    });
    let servers = members.iter().filter(|m| m.record.server.is_some()).count();
    members.sort_by_cached_key(|member| {
        let is_alive = member.status == MemberStatus::Alive;
        let record = &member.record;
        (record.server.is_none(), is_alive, record.name.clone())
    });
    members.truncate(servers + CLIENTS_MAX);
    members
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use tumen_rpc::reach::Firewall;

    /// Those of the machine with this number.
    pub fn ports(number: u8) -> AgentPorts {
        AgentPorts {
            rpc: ([10, 0, 0, number], 4647).into(),
            serf: ([10, 0, 0, number], 4648).into(),
        }
    }

    pub fn open() -> Reach {
        Reach {
            rpc: Probe::Open,
            serf: Probe::Open,
            udp: Some(PacketSizes {
                sent: 1500,
                arrived: Some(1500),
            }),
            interface: "eth0".to_owned(),
            firewall: Firewall::Ufw,
        }
    }

    /// A server with which all is well.
    pub fn peer(number: u8) -> Peer {
        Peer {
            name: format!("s{number}"),
            ports: ports(number),
            is_server: true,
            has_failed: false,
            there: open(),
            back: Some(Ok(open())),
            ahead: Some(0),
        }
    }

    pub fn member(number: u8) -> Member {
        let AgentPorts { rpc, serf } = ports(number);
        let record = MemberRecord {
            id: uuid::Uuid::from_u128(number.into()),
            name: format!("c{number}"),
            region: "global".to_owned(),
            datacenter: "dc1".to_owned(),
            server: None,
            client: true,
            http_addr: rpc,
            rpc_addr: rpc,
            serf_addr: serf,
            build: "0.1.0".to_owned(),
            revision: "aaaaaaa".to_owned(),
            protocol: (1, LEVEL),
            version: 1,
        };
        let status = MemberStatus::Alive;
        Member { record, status }
    }

    /// Threat: probe
    #[test]
    fn only_the_sender_and_members_are_probed() {
        let members = Members::from([(uuid::Uuid::nil(), member(1))]);
        let allowed = |ports| may_probe(ports, [10, 0, 0, 2].into(), &members);
        assert!(allowed(ports(1)) && allowed(ports(2)));
        assert!(!allowed(ports(3)));
        let mut other = ports(1);
        other.rpc.set_port(22);
        assert!(!allowed(other));
        other = ports(2);
        other.serf = ports(3).serf;
        assert!(!allowed(other));
    }

    #[test]
    fn of_many_clients_those_that_have_failed_are_probed() {
        let mut members: Vec<_> = (1..=30).map(member).collect();
        members[29].record.server = Some(tumen_model::ServerRole {
            expect: 1,
            cluster: None,
        });
        members[20].status = MemberStatus::Failed;
        members[9].status = MemberStatus::Left;
        let chosen = choose(members, ports(1));
        let names: Vec<_> = chosen.iter().map(|m| m.record.name.as_str()).collect();
        assert_eq!(names[..3], ["c30", "c21", "c11"]);
        assert_eq!(names.len(), 1 + CLIENTS_MAX);
    }
}
