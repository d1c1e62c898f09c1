//! Binds the agent's ports, before anything else starts.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_all};

use tumen_env::{Conn, Env, Listener};
use tumen_gossip as gossip;

use super::config::{Addrs, Config};
use super::error::BuildError;

/// Bound sockets that are not served yet.
pub(super) struct Sockets {
    pub(super) http: Box<dyn Listener>,
    /// One for each address of Consul's API.
    pub(super) consul: Vec<Box<dyn Listener>>,
    pub(super) rpc: Box<dyn Listener>,
    pub(super) serf: gossip::Bound,
    pub(super) addrs: Addrs,
}

/// Binds all ports. If the default rpc or serf port of a client is in use, a free port is bound
/// instead, so that several clients can run on one machine.
pub(super) async fn bind(env: &Env, config: &Config) -> Result<Sockets, BuildError> {
    let wanted = config.bind;
    let fail = |what, protocol, addr| {
        move |source| BuildError::Listen {
            what,
            protocol,
            addr,
            source,
        }
    };
    let is_dual = wanted.http.ip() == Ipv4Addr::UNSPECIFIED && config.bind_http_also.is_empty();
    let listen_http = async |addr| {
        let listener = if is_dual {
            env.net.listen_dual(addr).await
        } else {
            env.net.listen(addr).await
        };
        listener.map_err(fail("failed to start HTTP listener", "tcp", addr))
    };
    let mut http = listen_http(wanted.http).await?;
    if !config.bind_http_also.is_empty() {
        let mut all = vec![http];
        for addr in &config.bind_http_also {
            all.push(listen_http(*addr).await?);
        }
        http = Box::new(Listeners(all));
    }
    let mut consul = Vec::new();
    for addr in &config.consul {
        let listener = env.net.listen(*addr).await;
        let what = "failed to serve Consul's API (ports.consul)";
        consul.push(listener.map_err(fail(what, "tcp", *addr))?);
    }
    let listen_rpc = |addr| env.network_runtime.within(env.net.listen(addr));
    let mut rpc = listen_rpc(wanted.rpc).await;
    if in_use(&rpc) && !config.ports.rpc_required {
        rpc = listen_rpc(any_port(wanted.rpc)).await;
    }
    let rpc = rpc.map_err(fail("failed to start RPC layer", "tcp", wanted.rpc))?;
    let mut serf = gossip::bind(env.clone(), wanted.serf).await;
    if in_use(&serf) && !config.ports.serf_required {
        serf = gossip::bind(env.clone(), any_port(wanted.serf)).await;
    }
    let what = "failed to start the gossip";
    let serf = serf.map_err(fail(what, "tcp and udp", wanted.serf))?;
    let bound = http.local_addr().unwrap_or(wanted.http);
    if is_dual && bound.is_ipv6() && !config.acl.enabled {
        tracing::warn!(
            target: "agent", port = bound.port(),
            "the HTTP API also listens on all IPv6 addresses, and acl.enabled is not set: close the \
             port in the firewall for IPv6, too, or name addresses in addresses.http"
        );
    }
    let addrs = Addrs {
        http: SocketAddr::new(wanted.http.ip(), bound.port()),
        rpc: rpc.local_addr().unwrap_or(wanted.rpc),
        serf: serf.addr(),
    };
    Ok(Sockets {
        http,
        consul,
        rpc,
        serf,
        addrs,
    })
}

/// Several listeners with one address each; the first one gives the address of all.
struct Listeners(Vec<Box<dyn Listener>>);

impl Listener for Listeners {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        let accepting = self.0.iter().map(|listener| listener.accept());
        select_all(accepting).map(|(accepted, ..)| accepted).boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0[0].local_addr()
    }
}

fn in_use<T>(bound: &io::Result<T>) -> bool {
    matches!(bound, Err(error) if error.kind() == io::ErrorKind::AddrInUse)
}

fn any_port(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip(), 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings::{self, Settings};
    use crate::config::{HostInfo, flags};

    fn config(args: &str, text: &str) -> Config {
        let mut settings = Settings::default();
        settings::parse("a.hcl".as_ref(), text, &mut settings).unwrap();
        let words: Vec<_> = args.split(' ').map(str::to_string).collect();
        for (key, setting) in flags::parse(&words).unwrap().settings().iter() {
            settings.set(key.clone(), setting.value.clone(), setting.at.clone());
        }
        Config::new(&settings, &HostInfo::default()).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_http_api_listens_on_several_addresses() {
        let env = Env::sim(1);
        let text = "addresses { http = \"127.0.0.1 10.0.0.1\" }";
        let config = config("-client -bind=127.0.0.1 -data-dir=/d", text);
        let sockets = bind(&env, &config).await.unwrap();
        assert_eq!(sockets.addrs.http, "10.0.0.1:4646".parse().unwrap());
        for addr in ["127.0.0.1:4646", "10.0.0.1:4646"] {
            let connect = env
                .net
                .connect(addr.parse().unwrap(), std::time::Duration::from_secs(1));
            let (connected, accepted) = tokio::join!(connect, sockets.http.accept());
            connected.unwrap();
            accepted.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_clients_without_configured_ports_bind_free_ones() {
        let env = Env::sim(1);
        let client = "-client -bind=127.0.0.1 -data-dir=/d";
        let first = bind(&env, &config(client, "")).await.unwrap();
        let port = |addrs: Addrs| (addrs.http.port(), addrs.rpc.port(), addrs.serf.port());
        assert_eq!(port(first.addrs), (4646, 4647, 4648));

        let http_alone = "ports { http = 5656 }";
        let second = bind(&env, &config(client, http_alone)).await.unwrap();
        let (http, rpc, serf) = port(second.addrs);
        assert!(http == 5656 && rpc != 4647 && serf != 4648);
        assert!(rpc != 0 && serf != 0);

        let refused = |error: Option<BuildError>| error.unwrap().to_string();
        let http = bind(&env, &config(client, "")).await.err();
        assert!(refused(http).starts_with("failed to start HTTP listener"));
        let named = config(client, "ports {\n http = 1\n rpc = 4647\n}");
        let rpc = bind(&env, &named).await.err();
        assert!(refused(rpc).starts_with("failed to start RPC layer"));
        let server = config(
            "-server -bind=127.0.0.1 -data-dir=/d",
            "ports {\n http = 2\n rpc = 9\n}",
        );
        let serf = bind(&env, &server).await.err();
        assert!(refused(serf).starts_with("failed to start the gossip"));
    }
}
