//! The options of a transport, against servers with TLS.

use std::fs::read_to_string;

use hyper::Version;
use hyper::body::Incoming;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::connector::Direct;
use crate::http_server::serve;
use crate::routes::options::Options;
use tumen_env::tls::testing::TestAuthority;
use tumen_env::tls::{self, Clients};

const ADDRESS: &str = "10.0.0.1:443";

/// A server for `inner.test` that wants a certificate, and says which version of HTTP it gets.
async fn start(env: &Env, authority: &TestAuthority, tasks: &TaskSet) {
    let (identity, clients) = (
        authority.identity("inner.test"),
        Clients::Verified(authority.roots()),
    );
    let mut config = tls::server(&identity, clients, &tls::Protocol::default()).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let listener = env.net.listen(ADDRESS.parse().unwrap()).await.unwrap();
    let (env, set, config) = (env.clone(), tasks.clone(), Arc::new(config));
    tasks.spawn_cancellable("server", async move {
        while let Ok((conn, _)) = listener.accept().await {
            let Ok(secured) = tls::accept(&*env.clock, conn, config.clone()).await else {
                continue;
            };
            let (env, tasks) = (env.clone(), set.clone());
            set.spawn("connection", async move {
                let respond = async |request: Request<Incoming>| {
                    tokio::time::sleep(Duration::from_secs(2)).await;
                    let is_http2 = request.version() == Version::HTTP_2;
                    text(StatusCode::OK, if is_http2 { "2" } else { "1" })
                };
                serve(&env, secured.conn, &tasks, respond).await.ok();
            });
        }
    });
}

/// Threat: borrowed-connection
#[tokio::test(start_paused = true)]
async fn each_transport_has_its_own_tls_and_its_own_connections() {
    let (env, tasks) = (Env::sim(1), TaskSet::new(CancellationToken::new()));
    let (authority, other) = (TestAuthority::new(), TestAuthority::new());
    start(&env, &authority, &tasks).await;
    let [certificate, key] = authority
        .files("ingress", 1)
        .map(|file| read_to_string(file).unwrap());
    let [roots, other] = [&authority, &other].map(|one| read_to_string(one.file()).unwrap());
    let identity = [
        ("certificates[0].certfile", &*certificate),
        ("certificates[0].keyfile", &key),
    ];
    let (name, roots) = (("servername", "inner.test"), ("rootcas[0]", &*roots));
    let any = ("insecureskipverify", "true");
    let connector = Direct {
        env: env.clone(),
        tls: None,
    };
    let forwarder = Forwarder::new(&env, connector, &tasks);
    for (options, has_identity, expected) in [
        (vec![name, roots], true, Some("2")),
        (vec![name, roots], false, None),
        (vec![roots], true, None),
        (vec![name, ("rootcas[0]", &other)], true, None),
        (vec![any], true, Some("2")),
        (vec![any, ("disablehttp2", "true")], true, Some("1")),
        (
            vec![any, ("forwardingtimeouts.responseheadertimeout", "1s")],
            true,
            None,
        ),
    ] {
        let all = options
            .iter()
            .chain(identity.iter().filter(|_| has_identity));
        let all =
            Options::from_iter(all.map(|(name, value)| (name.to_string(), value.to_string())));
        let transport = Transport::parse(all).unwrap();
        let asked = forwarder.ask(ADDRESS, Protocol::Https, &transport, Request::default());
        let body = match asked.await {
            Ok(response) => Some(axum::body::to_bytes(response.into_body(), 1).await.unwrap()),
            Err(_) => None,
        };
        assert_eq!(
            body,
            expected.map(Bytes::from),
            "{options:?} {has_identity}"
        );
    }
}
