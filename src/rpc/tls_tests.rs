//! TLS between simulated agents.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::handshake::{ClusterToken, ConnKind};
use super::{
    JoinRequest, Pool, Reject, Request, RpcTls, RpcTlsConfig, Service, Services, request_join,
    serve,
};
use tumen_env::sim::SimWorld;
use tumen_env::spawn;
use tumen_env::tls::testing::TestAuthority;
use tumen_env::tls::{self, Protocol};

/// Responds with the caller's role.
struct Roles;

impl Service for Roles {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>> {
        async move { Ok(format!("{:?}", request.role).into()) }.boxed()
    }
}

/// TLS with a certificate for `name`.
fn config(authority: &TestAuthority, name: &str) -> RpcTlsConfig {
    config_with(authority, &authority.identity(name))
}

fn config_with(authority: &TestAuthority, identity: &tls::Identity) -> RpcTlsConfig {
    let server = tls::server(
        identity,
        tls::Clients::Verified(authority.roots()),
        &Protocol::default(),
    );
    RpcTlsConfig {
        server: Arc::new(server.unwrap()),
        client: Arc::new(tls::agent_client(identity, authority.roots()).unwrap()),
        region: Some("global".to_owned()),
        allows_plain: false,
        issuers: Vec::new(),
        authority: None,
    }
}

fn upgrading(authority: &TestAuthority, name: &str) -> RpcTlsConfig {
    RpcTlsConfig {
        allows_plain: true,
        ..config(authority, name)
    }
}

/// What an agent with the TLS `ours` gets from one with `theirs`: its role there, or an error.
async fn call(ours: Option<RpcTlsConfig>, theirs: Option<RpcTlsConfig>, kind: ConnKind) -> String {
    let world = SimWorld::new(5);
    let (server, client) = (world.env("server"), world.env("client"));
    let addr: SocketAddr = "10.0.0.1:4647".parse().unwrap();
    let listener = server.net.listen(addr).await.unwrap();
    let services = Services::new()
        .with(kind, Arc::new(Roles))
        .with_tls(theirs.map(RpcTls::new));
    let stop = CancellationToken::new();
    let token = ClusterToken::default();
    let serving = serve(server, listener, services, token.clone(), stop.clone());
    let serving = spawn("serve", stop, serving);
    let pool = Pool::with_tls(
        client,
        token,
        ours.map(RpcTls::new),
        CancellationToken::new(),
    );
    let response = pool.call_bytes(addr, kind, Bytes::new(), Duration::from_secs(20));
    let text = match response.await {
        Ok(role) => String::from_utf8(role.to_vec()).unwrap(),
        Err(error) => error.to_string(),
    };
    pool.shutdown().await;
    serving.stop().await.unwrap();
    text
}

const SERVER: &str = "server.global.nomad";
const CLIENT: &str = "client.global.nomad";

#[tokio::test(start_paused = true)]
async fn a_certificate_decides_what_its_agent_may_do() {
    let authority = TestAuthority::new();
    let of = |name| Some(config(&authority, name));
    let check = async |ours, theirs, kind, expected: &str| {
        let text = call(of(ours), of(theirs), kind).await;
        assert!(text.contains(expected), "{ours} to {theirs}: {text}");
    };
    check(SERVER, SERVER, ConnKind::Raft, "Server").await;
    check(CLIENT, SERVER, ConnKind::Api, "Client").await;
    check(CLIENT, CLIENT, ConnKind::Node, "Client").await;
    let refusal = "raft connections need the certificate of a server";
    check(CLIENT, SERVER, ConnKind::Raft, refusal).await;
    let refusal = "its certificate is that of a client";
    check(CLIENT, CLIENT, ConnKind::Api, refusal).await;
    let refusal = "neither for server.global.nomad nor for client.global.nomad";
    check("cli.global.nomad", SERVER, ConnKind::Api, refusal).await;
    check("server.mars.nomad", SERVER, ConnKind::Api, refusal).await;
    check(CLIENT, "server.mars.nomad", ConnKind::Api, refusal).await;

    let any_name = |name| RpcTlsConfig {
        region: None,
        ..config(&authority, name)
    };
    let (ours, theirs) = (any_name("a.example"), any_name("b.example"));
    let role = call(Some(ours), Some(theirs), ConnKind::Raft).await;
    assert_eq!(role, "Server");
}

#[tokio::test(start_paused = true)]
async fn only_servers_of_other_regions_connect_and_only_as_such() {
    let authority = TestAuthority::new();
    let of = |name| Some(config(&authority, name));
    let (server, client) = ("server.mars.nomad", "client.mars.nomad");
    assert_eq!(
        call(of(server), of(SERVER), ConnKind::Region).await,
        "Server"
    );
    assert_eq!(
        call(of(CLIENT), of(SERVER), ConnKind::Region).await,
        "Client"
    );
    for (ours, theirs, kind) in [
        (server, SERVER, ConnKind::Raft),
        (server, SERVER, ConnKind::Agent),
        (server, CLIENT, ConnKind::Node),
        (client, SERVER, ConnKind::Region),
        (SERVER, client, ConnKind::Region),
    ] {
        // It does not check whom it connects to, so only the accepting end can refuse.
        let region = Some("global".to_owned()).filter(|_| ours == SERVER);
        let ours = of(ours).map(|config| RpcTlsConfig { region, ..config });
        let text = call(ours, of(theirs), kind).await;
        assert!(
            text.contains("neither for server.global.nomad"),
            "{kind:?}: {text}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn errors_name_the_cause() {
    let (authority, foreign) = (TestAuthority::new(), TestAuthority::new());
    let ours = || Some(config(&authority, SERVER));
    let check = async |ours, theirs, expected: &str| {
        let text = call(ours, theirs, ConnKind::Api).await;
        assert!(text.contains(expected), "{text}");
    };
    let stranger = || Some(config(&foreign, SERVER));
    let unknown = "its certificate is of an unknown authority";
    check(stranger(), ours(), unknown).await;
    // One that trusts the cluster, but has a certificate of another authority.
    let mut half = config(&foreign, SERVER);
    half.client =
        Arc::new(tls::agent_client(&foreign.identity(SERVER), authority.roots()).unwrap());
    let text = "it does not know the authority of this end's certificate";
    check(Some(half), ours(), text).await;
    check(ours(), None, "it may not speak TLS").await;
    check(None, ours(), "it does not serve unencrypted requests").await;

    let [certificate, key] = authority.files(SERVER, 0);
    let expired = tls::Identity::read(&certificate, &key).unwrap();
    let server = tls::server(
        &expired,
        tls::Clients::Verified(authority.roots()),
        &Protocol::default(),
    );
    let mut theirs = config(&authority, SERVER);
    theirs.server = Arc::new(server.unwrap());
    check(ours(), Some(theirs), "its certificate expired on 20").await;
}

#[tokio::test(start_paused = true)]
async fn agents_with_and_without_tls_work_together_during_an_upgrade() {
    let authority = TestAuthority::new();
    let (strict, upgrading) = (
        || Some(config(&authority, SERVER)),
        || Some(upgrading(&authority, SERVER)),
    );
    for (ours, theirs) in [
        (upgrading(), None),
        (None, upgrading()),
        (upgrading(), upgrading()),
        (upgrading(), strict()),
        (strict(), upgrading()),
    ] {
        assert_eq!(call(ours, theirs, ConnKind::Raft).await, "Server");
    }
}

/// It has the key of the old authority, and could answer a renewal with an authority of its own.
#[tokio::test(start_paused = true)]
async fn an_agent_no_longer_talks_to_a_removed_server() {
    let (authority, world) = (TestAuthority::new(), SimWorld::new(5));
    let (server, client) = (world.env("server"), world.env("client"));
    let addr: SocketAddr = "10.0.0.1:4647".parse().unwrap();
    let identity = authority.identity_for(&[SERVER, "gone.member.global.nomad"]);
    let services = Services::new()
        .with(ConnKind::Api, Arc::new(Roles))
        .with_tls(Some(RpcTls::new(config_with(&authority, &identity))));
    let listener = server.net.listen(addr).await.unwrap();
    let (token, stop) = (ClusterToken::default(), CancellationToken::new());
    let serving = serve(server, listener, services, token.clone(), stop.clone());
    let _serving = spawn("serve", stop.clone(), serving);
    let issuer = tls::Certificate::read(identity.certificate())
        .unwrap()
        .issuer;
    let ours = RpcTls::new(RpcTlsConfig {
        issuers: vec![issuer],
        ..config(&authority, CLIENT)
    });
    let pool = Pool::with_tls(client.clone(), token, Some(ours.clone()), stop);
    let limit = Duration::from_secs(20);
    let call = || pool.call_bytes(addr, ConnKind::Api, Bytes::new(), limit);
    call().await.unwrap();

    let remove = async { ours.set_removed(["gone".to_owned()].into_iter().collect()) };
    let closing = async { tokio::join!(pool.wait_closed(addr, ConnKind::Api), remove) };
    let closed = tumen_env::timeout(&*client.clock, limit, closing).await;
    assert!(closed.is_ok(), "the connection stays open");
    let reason = "the agent was removed from the cluster";
    let refused = call().await.unwrap_err().to_string();
    assert!(refused.contains(reason), "{refused}");

    let (csr, name) = (String::new(), "client".to_owned());
    let request = JoinRequest::Renew { csr, name };
    let config = tls::verifying(authority.roots(), Some(&authority.identity(CLIENT)));
    let renewed = request_join(&client, addr, SERVER, config, Some(&ours), &request).await;
    assert_eq!(renewed.err().unwrap().to_string(), reason);
}
