//! Mutual TLS between agents.
//!
//! Both ends prove with a certificate of the cluster's authority that they belong to it. If
//! [names](RpcTlsConfig::region) are verified, the certificate also says what its owner may do: that
//! for `server.<region>.nomad` belongs to a server, that for `client.<region>.nomad` to a client.
//! Only servers replicate the state, and serve requests to the cluster. The servers of other regions
//! may only open the connections that [cross regions](ConnKind::crosses_regions).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;

use super::handshake::{ConnKind, ConnRefusal, HANDSHAKE_TIMEOUT};
use super::join;
use tumen_env::tls::{self, ClientConfig, ServerConfig};
use tumen_env::{Clock, Conn, Env, timeout};
use tumen_model::cluster::member_name::{MemberName, RemovedAgents};

/// How often a failed handshake is logged as a warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Why an agent is refused whose certificate is valid.
pub(super) const REMOVED: &str = "the agent was removed from the cluster";

/// What TLS between agents needs.
pub struct RpcTlsConfig {
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
    /// The region in the names of certificates; `None`: names are not verified, and every agent of
    /// the authority may act as a server.
    pub region: Option<String>,
    /// Whether connections without TLS are possible in both directions, while a cluster changes.
    pub allows_plain: bool,
    /// The subjects of the trusted authorities.
    pub issuers: Vec<String>,
    /// The SHA-256 hash of the first one's certificate, by which new agents know the cluster.
    pub authority: Option<[u8; 32]>,
}

/// The TLS configuration of the rpc port and of connections to other agents. Clones share it.
#[derive(Clone)]
pub struct RpcTls {
    config: Arc<watch::Sender<Arc<RpcTlsConfig>>>,
    /// The agents whose certificates are refused.
    removed: Arc<watch::Sender<RemovedAgents>>,
    last_warning: Arc<Mutex<Option<Instant>>>,
}

/// What the agent at the other end may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRole {
    /// Everything. Without TLS, or without verified names, every agent has this role.
    Server,
    /// Requests to the cluster and to other agents, but nothing that is for servers only.
    Client,
}

/// An accepted connection, and what the agent at its other end may do.
pub(super) struct Peer {
    pub(super) conn: Conn,
    pub(super) access: Access,
    /// Whether it wants a certificate ([`join`](super::join)), and speaks that protocol.
    pub(super) joins: bool,
}

/// What an agent may do.
pub(super) struct Access {
    /// A refusal if it may do nothing.
    role: Result<PeerRole, ConnRefusal>,
    /// Whether it is a server of another region. It has no role in this one.
    is_of_other_region: bool,
    /// Set in secure clusters.
    pub(super) member: Option<MemberCertificate>,
}

/// The verified certificate of an agent of a secure cluster.
#[derive(Clone)]
pub(super) struct MemberCertificate {
    pub(super) name: MemberName,
    /// It is valid while one of these authorities is trusted.
    authorities: Vec<String>,
}

/// What the certificate of an agent says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certified {
    pub role: PeerRole,
    pub member: Option<MemberName>,
}

impl Access {
    /// What the agent's certificate says; an error if it has none, or is refused.
    pub(super) fn certified(self) -> Result<Certified, String> {
        let role = self.role.map_err(|refusal| refusal.to_string())?;
        let member = self.member.map(|member| member.name);
        Ok(Certified { role, member })
    }

    /// On a port without TLS.
    pub(super) const UNVERIFIED: Self = Self {
        role: Ok(PeerRole::Server),
        is_of_other_region: false,
        member: None,
    };

    /// The role of the agent, if it may open a connection of this kind.
    pub(super) fn to(&self, kind: ConnKind) -> Result<PeerRole, ConnRefusal> {
        if self.is_of_other_region && kind.crosses_regions() {
            return Ok(PeerRole::Server);
        }
        let role = self.role.clone()?;
        let for_servers = matches!(kind, ConnKind::Raft | ConnKind::Snapshot);
        if for_servers && role != PeerRole::Server {
            let kind = kind.as_str();
            let text = format!("{kind} connections need the certificate of a server");
            return Err(ConnRefusal::Certificate(text));
        }
        Ok(role)
    }
}

/// Why an outgoing connection could not be secured.
pub(super) enum ConnectError {
    /// The other end may not speak TLS, and need not: try again without.
    TryPlain,
    Failed(String),
}

impl RpcTls {
    pub fn new(config: RpcTlsConfig) -> Self {
        Self {
            config: Arc::new(watch::Sender::new(Arc::new(config))),
            removed: Arc::new(watch::Sender::default()),
            last_warning: Arc::default(),
        }
    }

    /// Refuses the certificates of these agents from now on, and closes their connections.
    pub fn set_removed(&self, removed: RemovedAgents) {
        self.removed.send_if_modified(|known| {
            let changed = *known != removed;
            *known = removed;
            changed
        });
    }

    fn allows_plain(&self, config: &RpcTlsConfig) -> bool {
        config.allows_plain && !self.removed.borrow().include_plain()
    }

    /// Whether this is the certificate of an agent that was removed.
    pub fn refuses(&self, certificate: &CertificateDer<'_>) -> bool {
        let member = self.config.borrow().member(certificate);
        self.is_removed(member.as_ref())
    }

    fn is_removed(&self, member: Option<&MemberCertificate>) -> bool {
        member.is_some_and(|member| self.removed.borrow().includes(&member.name))
    }

    /// Changes the configuration of new connections. Open ones stay as they are while the authority of
    /// their certificate is trusted.
    pub fn replace(&self, config: RpcTlsConfig) {
        self.config.send_replace(Arc::new(config));
    }

    /// The SHA-256 hash of the certificate of the authority.
    pub fn authority(&self) -> Option<[u8; 32]> {
        self.config.borrow().authority
    }

    /// The handshake of the accepting end. `None`: it failed.
    pub(super) async fn accept(&self, env: &Env, conn: Conn, from: SocketAddr) -> Option<Peer> {
        let config = self.config.borrow().clone();
        let allows_plain = self.allows_plain(&config);
        let accepting = config.accept(&*env.clock, conn, allows_plain);
        match timeout(&*env.clock, HANDSHAKE_TIMEOUT, accepting).await {
            Ok(Ok(mut peer)) => {
                if self.is_removed(peer.access.member.as_ref()) {
                    self.failed(env, from, REMOVED);
                    peer.access.role = Err(ConnRefusal::Certificate(REMOVED.to_owned()));
                }
                Some(peer)
            }
            // Connections that are closed at once only test whether the port is open.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Ok(Err(error)) => {
                self.failed(env, from, &tls::explain(&error));
                None
            }
            Err(_) => {
                self.failed(env, from, "it did not complete the TLS handshake in time");
                None
            }
        }
    }

    /// Secures a connection to the agent at `to`. In a secure cluster, also returns who that is.
    pub(super) async fn connect(
        &self,
        env: &Env,
        conn: Conn,
        kind: ConnKind,
        to: SocketAddr,
    ) -> Result<(Conn, Option<MemberCertificate>), ConnectError> {
        let config = self.config.borrow().clone();
        let connecting = async {
            let (conn, certificate) = config.connect(conn, kind).await?;
            let member = certificate.and_then(|certificate| config.member(&certificate));
            if self.is_removed(member.as_ref()) {
                return Err(io::Error::other(REMOVED));
            }
            Ok((conn, member))
        };
        let connected = timeout(&*env.clock, HANDSHAKE_TIMEOUT, connecting).await;
        let reason = match connected {
            Ok(Ok(secured)) => return Ok(secured),
            Ok(Err(error))
                if self.allows_plain(&config) && tls::Cause::of(&error) == tls::Cause::NotTls =>
            {
                return Err(ConnectError::TryPlain);
            }
            Ok(Err(error)) => tls::explain(&error),
            Err(_) => "no TLS handshake in time".to_owned(),
        };
        self.failed(env, to, &reason);
        Err(ConnectError::Failed(format!("TLS failed: {reason}")))
    }

    /// Finds out whether the other end speaks TLS, for an agent that does not.
    pub(super) async fn probe(env: &Env, conn: Conn) -> Result<Conn, ConnectError> {
        let name = ServerName::try_from("tumen").expect("it is a valid host name");
        let connecting = tls::connect(conn, name, Arc::new(tls::trusting(None)));
        match timeout(&*env.clock, HANDSHAKE_TIMEOUT, connecting).await {
            Ok(Ok(secured)) => Ok(secured.conn),
            Ok(Err(_)) | Err(_) => Err(ConnectError::TryPlain),
        }
    }

    /// Reports a failed handshake: without a log line, a wrong certificate is hard to find.
    pub(super) fn failed(&self, env: &Env, peer: SocketAddr, reason: &str) {
        env.metrics.incr("tumen.rpc.tls_error", &[]);
        let now = env.clock.now();
        let mut last = self.last_warning.lock();
        if last.is_none_or(|last| now >= last + WARNING_INTERVAL) {
            *last = Some(now);
            tracing::warn!(target: "rpc", %peer, reason, "TLS with another agent failed");
        } else {
            tracing::debug!(target: "rpc", %peer, reason, "TLS with another agent failed");
        }
    }
}

/// Completes when `member` is removed from its secure cluster, or the authority of its certificate is not
/// trusted any more. In other clusters it never does.
pub(super) async fn removal(tls: Option<RpcTls>, member: Option<MemberCertificate>) {
    let Some((tls, member)) = tls.zip(member) else {
        return std::future::pending().await;
    };
    let (mut removed, mut config) = (tls.removed.subscribe(), tls.config.subscribe());
    let is_trusted = |config: &RpcTlsConfig| {
        let mut authorities = member.authorities.iter();
        authorities.any(|authority| config.issuers.contains(authority))
    };
    // Neither fails: `tls` has the senders.
    tokio::select! {
        biased;
        _ = removed.wait_for(|removed| removed.includes(&member.name)) => {}
        _ = config.wait_for(|config| !is_trusted(config)) => {}
    }
}

impl RpcTlsConfig {
    async fn accept(&self, clock: &dyn Clock, conn: Conn, allows_plain: bool) -> io::Result<Peer> {
        let (is_tls, conn) = tls::is_hello(conn).await?;
        if !is_tls {
            let role = if allows_plain {
                Ok(PeerRole::Server)
            } else {
                // Agents of every version understand this refusal.
                Err(ConnRefusal::NotServed("unencrypted".to_owned()))
            };
            return Ok(Peer {
                conn,
                access: Access {
                    role,
                    is_of_other_region: false,
                    member: None,
                },
                joins: false,
            });
        }
        let secured = tls::accept(clock, conn, self.server.clone()).await?;
        let certificate = secured.certificate.as_ref();
        let role = self.role(certificate).map_err(ConnRefusal::Certificate);
        let member = certificate.and_then(|certificate| self.member(certificate));
        Ok(Peer {
            conn: secured.conn,
            access: Access {
                is_of_other_region: role.is_err() && is_of_any_server(certificate),
                role,
                member,
            },
            joins: secured.protocol.as_deref() == Some(join::JOIN_PROTOCOL),
        })
    }

    /// Returns the secured connection, and the certificate of its other end.
    async fn connect(
        &self,
        conn: Conn,
        kind: ConnKind,
    ) -> io::Result<(Conn, Option<CertificateDer<'static>>)> {
        let name = ServerName::try_from("tumen").expect("it is a valid host name");
        let secured = tls::connect(conn, name, self.client.clone()).await?;
        let certificate = secured.certificate.as_ref();
        let role = match self.role(certificate) {
            Err(_) if kind.crosses_regions() && is_of_any_server(certificate) => PeerRole::Server,
            role => role.map_err(io::Error::other)?,
        };
        let is_server_only = match kind {
            ConnKind::Raft
            | ConnKind::Snapshot
            | ConnKind::Api
            | ConnKind::Region
            | ConnKind::Tunnel => true,
            ConnKind::Ping | ConnKind::Node | ConnKind::Agent | ConnKind::Stream => false,
        };
        if is_server_only && role != PeerRole::Server {
            let text = "it acts as a server, but its certificate is that of a client";
            return Err(io::Error::other(text));
        }
        Ok((secured.conn, secured.certificate))
    }

    /// Reads a certificate that was verified. `None`: it is not of a secure cluster.
    fn member(&self, certificate: &CertificateDer<'_>) -> Option<MemberCertificate> {
        let region = self.region.as_ref()?;
        let certificate = tls::Certificate::read(certificate).ok()?;
        let mut names = certificate.names.iter();
        let name = names.find_map(|name| MemberName::from_host(name, region))?;
        let mut authorities = Vec::new();
        if !self.issuers.contains(&certificate.issuer) {
            // This agent has not heard of the new authority yet, which an older one has cross-signed.
            authorities.clone_from(&self.issuers);
        }
        authorities.push(certificate.issuer);
        Some(MemberCertificate { name, authorities })
    }

    /// The role in a certificate that was verified.
    fn role(&self, certificate: Option<&CertificateDer<'_>>) -> Result<PeerRole, String> {
        if certificate.is_none() {
            return Err("it has no certificate".to_owned());
        }
        let Some(region) = &self.region else {
            return Ok(PeerRole::Server);
        };
        let parsed = certificate.and_then(|der| ParsedCertificate::try_from(der).ok());
        let names = [PeerRole::Server, PeerRole::Client].map(|role| (role, role.name(region)));
        let found = names.iter().find(|(_, name)| {
            let name = ServerName::try_from(name.as_str());
            let certificate = parsed.as_ref();
            name.is_ok_and(|name| certificate.is_some_and(|c| verify_server_name(c, &name).is_ok()))
        });
        found.map(|(role, _)| *role).ok_or_else(|| {
            let [(_, server), (_, client)] = &names;
            format!("its certificate is neither for {server} nor for {client}")
        })
    }
}

/// Whether a certificate that was verified is for `server.<region>.nomad`, whatever the region.
fn is_of_any_server(certificate: Option<&CertificateDer<'_>>) -> bool {
    let read = certificate.and_then(|der| tls::Certificate::read(der).ok());
    let names = read
        .map(|certificate| certificate.names)
        .unwrap_or_default();
    names.iter().any(|name| {
        let region = name.strip_prefix("server.");
        let region = region.and_then(|rest| rest.strip_suffix(".nomad"));
        region.is_some_and(|region| !region.is_empty())
    })
}

impl PeerRole {
    /// The host name in certificates of this role.
    pub fn name(self, region: &str) -> String {
        match self {
            Self::Server => format!("server.{region}.nomad"),
            Self::Client => format!("client.{region}.nomad"),
        }
    }
}
