//! The name server of an agent: answers for services and nodes below `.nomad` and `.consul`, and
//! passes requests for other names to the name servers of the machine.

mod forward;
mod name;
mod response;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hickory_proto::op::{Message, MessageType, OpCode};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use self::forward::Transport;
use self::name::Subject;
use self::response::Missing;
use super::catalog::Catalog;
use super::gate::{ConnLimits, Gate};
use super::instances::{self, Filter, Origin};
use tumen_env::{Conn, Datagram, Env, Listener, TaskSet, timeout};
use tumen_model::job::connect::{MeshService, PROXY_SUFFIX, proxy_service};
use tumen_model::{MemberRecord, MemberStatus, Members, Namespace, ServiceRegistration};
use tumen_rpc::Gateway;

/// The port that programs ask.
pub const PORT: u16 = 53;
/// How many requests of one socket are answered at once; more have to wait.
const REQUESTS_MAX: usize = 1000;
/// The size of the largest request by UDP.
const REQUEST_MAX: usize = 4096;
/// How many TCP connections one socket has at once.
const CONNS_MAX: u32 = 100;
/// How long a TCP connection may take to send a request, or to read an answer.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How long to wait before trying a port again that somebody else uses.
const RETRY: Duration = Duration::from_secs(2);
/// How long the resolver of the machine may take for the address of a service that is a name.
const RESOLVE_MAX: Duration = Duration::from_secs(2);

/// The namespace of the task that has an address in its own network.
pub type TaskNamespaces = Arc<dyn Fn(IpAddr) -> Option<Namespace> + Send + Sync>;

/// Answers requests. Clones share its sockets.
#[derive(Clone)]
pub struct NameServer {
    pub env: Env,
    pub catalog: Arc<Catalog>,
    pub origin: Arc<Origin>,
    /// The agents of the cluster, whose names are those of nodes.
    pub members: Arc<dyn Fn() -> Members + Send + Sync>,
    pub task_namespaces: TaskNamespaces,
    /// The addresses that are served.
    pub own: Arc<Mutex<BTreeSet<IpAddr>>>,
}

/// Sends an answer, if there is one.
async fn reply(socket: &dyn Datagram, answer: Option<Vec<u8>>, to: SocketAddr) {
    let Some(answer) = answer else { return };
    if let Err(error) = socket.send_to(&answer, to).await {
        tracing::debug!(target: "dns", %to, %error, "could not send an answer");
    }
}

/// The virtual address of the service that a proxy is for.
fn virtual_address(proxy: &ServiceRegistration) -> Option<SocketAddr> {
    let service = MeshService {
        namespace: proxy.namespace.to_string(),
        name: proxy.name.strip_suffix(PROXY_SUFFIX)?.to_string(),
    };
    Some((service.virtual_ip(), 0).into())
}

impl NameServer {
    /// Serves `addr`, and the gateways of bridges as soon as they exist, until `tasks` is shut down.
    pub async fn run(
        self,
        addr: SocketAddr,
        mut gateways: mpsc::Receiver<Gateway>,
        tasks: TaskSet,
    ) {
        match self.bind(addr).await {
            Ok(sockets) => self.serve(sockets, &tasks),
            // Several agents run on this machine, or Consul does.
            Err(error) => tracing::info!(
                target: "dns", %addr, %error, "names of services are not served on this address"
            ),
        }
        let token = tasks.token().clone();
        while let Some(Some(gateway)) = token.run_until_cancelled(gateways.recv()).await {
            if self.own.lock().insert(gateway.address) {
                let server = self.clone();
                let set = tasks.clone();
                tasks.spawn("dns gateway", async move {
                    server.serve_gateway(gateway, set).await
                });
            }
        }
        tasks.wait_all().await;
    }

    async fn serve_gateway(&self, gateway: Gateway, tasks: TaskSet) {
        let addr = SocketAddr::new(gateway.address, PORT);
        let mut warned = false;
        loop {
            match self.bind(addr).await {
                Ok(sockets) => {
                    self.serve(sockets, &tasks);
                    // The client may not wait any more.
                    gateway.served.send(()).ok();
                    return;
                }
                Err(error) if !warned => {
                    warned = true;
                    tracing::warn!(
                        target: "dns", %addr, %error,
                        "tasks in bridge networks cannot look up services"
                    );
                }
                Err(_) => {}
            }
            let pause = self.env.clock.sleep(RETRY);
            if tasks.token().run_until_cancelled(pause).await.is_none() {
                return;
            }
        }
    }

    async fn bind(&self, addr: SocketAddr) -> io::Result<(Box<dyn Datagram>, Box<dyn Listener>)> {
        let udp = self.env.net.bind_udp(addr).await?;
        let tcp = self.env.net.listen(addr).await?;
        Ok((udp, tcp))
    }

    fn serve(&self, (udp, tcp): (Box<dyn Datagram>, Box<dyn Listener>), tasks: &TaskSet) {
        let (server, token) = (self.clone(), tasks.token().clone());
        tasks.spawn("dns udp", async move {
            token.run_until_cancelled(server.serve_udp(&*udp)).await;
        });
        let (server, token) = (self.clone(), tasks.token().clone());
        tasks.spawn("dns tcp", async move {
            token.run_until_cancelled(server.serve_tcp(tcp)).await;
        });
    }

    async fn serve_udp(&self, socket: &dyn Datagram) {
        let mut answers = FuturesUnordered::new();
        let mut buffer = vec![0; REQUEST_MAX];
        loop {
            tokio::select! {
                biased;
                Some((answer, to)) = answers.next() => reply(socket, answer, to).await,
                received = socket.recv_from(&mut buffer), if answers.len() < REQUESTS_MAX => {
                    // An error belongs to an answer that did not arrive.
                    if let Ok((length, from)) = received {
                        let request = buffer[..length].to_vec();
                        answers.push(async move {
                            let answer = self.answer(&request, from.ip(), Transport::Udp).await;
                            (answer, from)
                        });
                    }
                }
            }
        }
    }

    async fn serve_tcp(&self, listener: Box<dyn Listener>) {
        let gate = Gate::new(&self.env, listener, ConnLimits::of(CONNS_MAX));
        let mut conns = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(_) = conns.next() => {}
                (conn, from) = gate.accept() => conns.push(self.serve_conn(conn, from.ip())),
            }
        }
    }

    /// Answers the requests of a connection until it is closed, silent for too long, or broken.
    async fn serve_conn(&self, mut conn: Conn, from: IpAddr) -> io::Result<()> {
        loop {
            let next = async {
                let length = conn.read_u16().await?;
                let mut request = vec![0; usize::from(length)];
                conn.read_exact(&mut request).await?;
                Ok::<_, io::Error>(request)
            };
            let next = timeout(&*self.env.clock, IDLE_MAX, next).await;
            let request = next.map_err(|_| io::ErrorKind::TimedOut)??;
            let answer = self.answer(&request, from, Transport::Tcp).await;
            let answer = answer.ok_or(io::ErrorKind::InvalidData)?;
            let answer = forward::framed(&answer);
            let sent = timeout(&*self.env.clock, IDLE_MAX, conn.write_all(&answer)).await;
            sent.map_err(|_| io::ErrorKind::TimedOut)??;
        }
    }

    /// The answer to a request; `None` if it is none.
    async fn answer(&self, bytes: &[u8], from: IpAddr, transport: Transport) -> Option<Vec<u8>> {
        let request = Message::from_vec(bytes).ok()?;
        if request.message_type != MessageType::Query {
            return None; // answering an answer could go on for ever
        }
        let found = match &request.queries[..] {
            [query] if request.op_code == OpCode::Query => match name::parse(query.name()) {
                Subject::Foreign => {
                    let own: Vec<_> = self.own.lock().iter().copied().collect();
                    let answer = forward::ask_others(&self.env, &own, bytes, transport).await;
                    if answer.is_some() {
                        return answer;
                    }
                    Err(Missing::Server)
                }
                subject => self.find(subject, from).await,
            },
            _ => Err(Missing::Operation),
        };
        let response = match found {
            Ok(addresses) => response::found(&request, &addresses),
            Err(missing) => response::missing(&request, missing),
        };
        match transport {
            Transport::Udp => response::encode_for_udp(&request, response),
            Transport::Tcp => response.to_vec().ok(),
        }
    }

    /// The addresses of what a name of the cluster stands for.
    async fn find(&self, subject: Subject, from: IpAddr) -> Result<Vec<SocketAddr>, Missing> {
        let found = match subject {
            Subject::Foreign | Subject::Nothing => Vec::new(),
            Subject::Zone => return Err(Missing::Records),
            Subject::Address(ip) => vec![SocketAddr::new(ip, 0)],
            Subject::Node { name, datacenter } => self.node(&name, datacenter.as_deref()),
            Subject::Service {
                name,
                filter,
                namespace,
            } => {
                self.working(&self.instances(name, namespace, from).await?, &filter)
                    .await
            }
            Subject::Virtual { name, namespace } => {
                let proxies = self
                    .instances(proxy_service(&name), namespace, from)
                    .await?;
                proxies
                    .first()
                    .and_then(virtual_address)
                    .into_iter()
                    .collect()
            }
        };
        if found.is_empty() {
            return Err(Missing::Name);
        }
        Ok(found)
    }

    fn node(&self, name: &str, datacenter: Option<&str>) -> Vec<SocketAddr> {
        let members = (self.members)();
        let is_asked_for = |record: &MemberRecord| {
            record.name.eq_ignore_ascii_case(name)
                && datacenter.is_none_or(|wanted| record.datacenter.eq_ignore_ascii_case(wanted))
        };
        members
            .into_values()
            .filter(|member| member.status == MemberStatus::Alive && is_asked_for(&member.record))
            .map(|member| SocketAddr::new(member.record.rpc_addr.ip(), 0))
            .collect()
    }

    /// The instances of a service. Without a namespace, it is that of the task that asks, and if that
    /// has no such service the default one.
    async fn instances(
        &self,
        name: String,
        namespace: Option<Namespace>,
        from: IpAddr,
    ) -> Result<Arc<[ServiceRegistration]>, Missing> {
        let namespaces = match namespace {
            Some(named) => vec![named],
            None => {
                let default = Namespace::from("default");
                let own = (self.task_namespaces)(from).filter(|own| *own != default);
                own.into_iter().chain([default]).collect()
            }
        };
        // Names in DNS are the same in small and capital letters, those of services are not.
        let mut names = vec![name.to_ascii_lowercase(), name];
        names.dedup();
        for namespace in namespaces {
            for name in &names {
                let service = (namespace.clone(), name.clone());
                let known = self.catalog.instances(service).await;
                let known = known.ok_or(Missing::Server)?;
                if !known.is_empty() {
                    return Ok(known);
                }
            }
        }
        Ok(Arc::default())
    }

    /// The addresses of the instances that work, nearest first.
    async fn working(&self, known: &[ServiceRegistration], filter: &Filter) -> Vec<SocketAddr> {
        let chosen = instances::choose(known, filter, &self.origin, || self.env.entropy.u64());
        let addresses = chosen.iter().map(|i| self.addresses(&i.address, i.port));
        futures_util::future::join_all(addresses).await.concat()
    }

    /// The addresses of an instance, whose own may be a name.
    async fn addresses(&self, address: &str, port: u16) -> Vec<SocketAddr> {
        if let Ok(ip) = address.parse() {
            return vec![SocketAddr::new(ip, port)];
        }
        let is_own = hickory_proto::rr::Name::from_utf8(address)
            .is_ok_and(|address| name::parse(&address) != Subject::Foreign);
        if is_own {
            return Vec::new(); // it may stand for itself
        }
        let target = format!("{address}:{port}");
        let resolved = timeout(&*self.env.clock, RESOLVE_MAX, self.env.net.resolve(&target));
        resolved.await.ok().and_then(Result::ok).unwrap_or_default()
    }
}
