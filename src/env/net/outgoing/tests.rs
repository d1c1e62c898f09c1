use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt, ready};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::net::fetch::{Fetch, Trust};
use crate::net::watch::Watch;
use crate::sim::SimWorld;
use crate::tls::testing::TestAuthority;
use crate::{Datagram, Listener};

const PROXY: &str = "192.0.2.1:3128";
/// With the password `p@ss`.
const WITH_LOGIN: &str = "http://me:p%40ss@192.0.2.1:3128";
const LOGIN: &str = "proxy-authorization: basic bwu6cebzcw==";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const DENIED: &str = "HTTP/1.1 403 Forbidden\r\nContent-Type: text/html\r\n\r\n<p>no";

fn proxies(variables: &[(&str, &str)]) -> Proxies {
    Proxies::read(&|name| {
        let found = variables.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| (*value).to_owned())
    })
}

/// A simulated network in which every name has these addresses.
struct Named(Arc<dyn Net>, Vec<SocketAddr>);

impl Net for Named {
    fn listen(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.0.listen(addr)
    }

    fn connect(&self, addr: SocketAddr, limit: Duration) -> BoxFuture<'_, io::Result<Conn>> {
        self.0.connect(addr, limit)
    }

    fn connect_watched(
        &self,
        addr: SocketAddr,
        limit: Duration,
        watch: Watch,
    ) -> BoxFuture<'_, io::Result<Conn>> {
        self.0.connect_watched(addr, limit, watch)
    }

    fn bind_udp(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagram>>> {
        self.0.bind_udp(addr)
    }

    fn resolve<'a>(&'a self, target: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        ready(Ok(target.parse().map_or(self.1.clone(), |one| vec![one]))).boxed()
    }
}

/// The heads of the requests that a server has got, in lower case.
type Heard = Arc<Mutex<Vec<String>>>;

struct World {
    sim: SimWorld,
    env: Env,
    authority: TestAuthority,
}

impl World {
    fn new(variables: &[(&str, &str)], addresses: &[&str]) -> Self {
        let sim = SimWorld::new(1);
        let mut env = sim.env("agent");
        let addresses = addresses.iter().map(|text| text.parse().unwrap());
        env.net = Arc::new(Named(env.net, addresses.collect()));
        env.proxies = Arc::new(proxies(variables));
        let authority = TestAuthority::new();
        Self {
            sim,
            env,
            authority,
        }
    }

    /// Gives each request this response. After `200` to a `CONNECT`, it is also the server `a.test`.
    async fn serve(&self, address: &str, response: &'static str) -> Heard {
        let env = self.sim.env(address);
        let listener = env.net.listen(address.parse().unwrap()).await.unwrap();
        let identity = self.authority.identity_for(&["a.test"]);
        let config = tls::server(&identity, tls::Clients::Any, &tls::Protocol::default());
        let config = Arc::new(config.unwrap());
        let heard = Heard::default();
        let log = heard.clone();
        tokio::spawn(async move {
            while let Ok((mut conn, _)) = listener.accept().await {
                let head = read_head(&mut conn, &log).await;
                conn.write_all(response.as_bytes()).await.unwrap();
                if head.starts_with("connect") && response.starts_with("HTTP/1.0 200") {
                    let secured = tls::accept(&*env.clock, conn, config.clone()).await;
                    conn = secured.unwrap().conn;
                    read_head(&mut conn, &log).await;
                    conn.write_all(OK.as_bytes()).await.unwrap();
                }
                conn.shutdown().await.unwrap();
            }
        });
        heard
    }

    /// Packets to this address are dropped.
    async fn silence(&self, address: &str) {
        self.serve(address, OK).await;
        self.sim.network().cut("agent", address);
    }

    async fn get(&self, url: &str, direct_first: DirectFirst) -> Result<(), String> {
        let fetch = Fetch {
            url,
            direct_first,
            trust: Trust::Config {
                config: Arc::new(tls::verifying(self.authority.roots(), None)),
                server_name: "",
            },
            ..Fetch::default()
        };
        assert_eq!(fetch.send(&self.env).await?.1, "ok");
        Ok(())
    }

    /// How many tenths of a simulated second a successful request takes.
    async fn tenths(&self, direct_first: DirectFirst) -> u128 {
        let start = self.env.clock.now();
        self.get("http://a.test", direct_first).await.unwrap();
        (self.env.clock.now() - start).as_millis() / 100
    }
}

async fn read_head(conn: &mut Conn, log: &Heard) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(char::from(conn.read_u8().await.unwrap()).to_ascii_lowercase());
    }
    log.lock().push(head.clone());
    head
}

/// The last column is what `http.ProxyFromEnvironment` of Go 1.26 says.
#[test]
fn exceptions_are_those_of_go() {
    for (list, url, is_proxied) in [
        ("", "http://a.test", true),
        ("", "http://localhost:4646", false),
        ("", "https://127.8.0.1", false),
        ("", "http://[::1]:4646", false),
        ("", "http://[::ffff:127.0.0.1]", false),
        ("", "http://10.0.0.1", true),
        ("*", "https://a.test", false),
        ("b.test, *", "http://10.0.0.1", false),
        ("*:80", "http://a.test", true),
        ("a.test", "https://a.test", false),
        ("A.Test", "https://x.y.a.test", false),
        ("a.test", "https://nota.test", true),
        ("a.test", "https://a.test.other.test", true),
        (".a.test", "https://a.test", true),
        (".a.test", "https://x.a.test", false),
        ("*.a.test", "https://a.test", true),
        ("*.a.test", "https://x.a.test", false),
        ("a.test:443", "https://a.test", false),
        ("a.test:443", "http://a.test", true),
        ("a.test:x", "http://a.test", true),
        ("b.test a.test", "http://a.test", true),
        (" b.test ,, a.test ", "http://a.test", false),
        (":80", "http://a.test", true),
        ("bücher.test", "http://xn--bcher-kva.test", false),
        ("10.0.0.1", "http://10.0.0.1:8200", false),
        ("10.0.0.1:8200", "http://10.0.0.1:8200", false),
        ("10.0.0.1:8200", "http://10.0.0.1", true),
        ("0.1", "http://10.0.0.1", true),
        ("10.*", "http://10.0.0.1", true),
        ("10.1.2.3/8", "http://10.200.0.1", false),
        ("10.0.0.0/8", "http://11.0.0.1", true),
        ("10.0.0.0/33", "http://10.0.0.0", true),
        ("0.0.0.0/0", "http://a.test", true),
        ("fd00::/8", "http://[fd12::1]", false),
        ("fd00::1", "http://[fd00:0::1]", false),
        ("[fd00::1]:80", "http://[fd00::1]", false),
        ("[fd00::1]:81", "http://[fd00::1]", true),
    ] {
        let all = [
            ("HTTP_PROXY", "p:1"),
            ("HTTPS_PROXY", "p:1"),
            ("NO_PROXY", list),
        ];
        let parsed = url.parse().unwrap();
        let found = proxies(&all).apply_to(Target::of(&parsed).unwrap());
        assert_eq!(found, is_proxied, "{url} with {list:?}");
    }
}

#[test]
fn each_scheme_has_its_variable_and_capitals_count_first() {
    let chosen = |variables: &[(&str, &str)], url: &str| {
        let (all, url) = (proxies(variables), url.parse().unwrap());
        let proxy = all.of(Target::of(&url).unwrap())?.unwrap();
        Some((proxy.host.clone(), proxy.port))
    };
    let both = [("https_proxy", "small:1"), ("HTTPS_PROXY", "https://big/")];
    assert_eq!(chosen(&both, "https://a"), Some(("big".into(), 443)));
    assert_eq!(chosen(&both, "http://a"), None);
    let empty = [("http_proxy", "[fd00::1]"), ("HTTP_PROXY", "")];
    assert_eq!(chosen(&empty, "http://a"), Some(("fd00::1".into(), 80)));
    let cgi = proxies(&[("HTTP_PROXY", "p:1"), ("REQUEST_METHOD", "GET")]);
    assert_eq!(cgi.problems().next(), Some(&InvalidProxy::Cgi));
}

/// Threat: proxy-password
#[tokio::test(start_paused = true)]
async fn an_unusable_proxy_is_an_error_without_its_password() {
    for (value, expected) in [
        ("socks5://me:hunter2@p:1080", "names a SOCKS proxy"),
        ("ftp://me:hunter2@p", "has a scheme that is not supported"),
        ("http://me:hunter2/x@p:3128", "is not the URL of a proxy"),
        ("http://hunter2:12#x@p:3128", "is not the URL of a proxy"),
        ("me:hunter2@p:port", "is not the URL of a proxy"),
    ] {
        let world = World::new(&[("https_proxy", value)], &["203.0.113.1:443"]);
        let error = world.get("https://a.test", DirectFirst::Private).await;
        let error = error.unwrap_err();
        assert!(
            error.contains(&format!("https_proxy {expected}")),
            "{error}"
        );
        assert!(!format!("{error} {:?}", world.env.proxies).contains("hunter2"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_proxy_gets_the_whole_url_of_a_plain_request() {
    let world = World::new(&[("HTTP_PROXY", WITH_LOGIN)], &["203.0.113.1:80"]);
    let proxy = world.serve(PROXY, OK).await;
    let server = world.serve("203.0.113.1:80", OK).await;
    for url in ["http://a.test/keys?a=b", "http://[2001:db8::1]:8080/"] {
        world.get(url, DirectFirst::Private).await.unwrap();
        let head = proxy.lock().remove(0);
        assert!(head.starts_with(&format!("get {url} http/1.1")), "{head}");
        assert!(head.contains(LOGIN), "{head}");
    }
    assert!(server.lock().is_empty());
}

/// Threat: proxy-password
#[tokio::test(start_paused = true)]
async fn tls_passes_through_a_tunnel_and_the_server_gets_no_login() {
    let world = World::new(&[("HTTPS_PROXY", WITH_LOGIN)], &[]);
    let heard = world.serve(PROXY, "HTTP/1.0 200 Established\r\n\r\n").await;
    let got = world.get("https://a.test/keys", DirectFirst::Private).await;
    got.unwrap();
    let [outer, inner] = &heard.lock()[..] else {
        panic!("there are two requests");
    };
    assert!(outer.starts_with("connect a.test:443 http/1.1") && outer.contains(LOGIN));
    assert!(inner.starts_with("get /keys http/1.1") && !inner.contains("proxy-"));
}

#[tokio::test(start_paused = true)]
async fn errors_name_the_proxy() {
    const NEEDS_LOGIN: &str = "HTTP/1.1 407 Login\r\nContent-Length: 0\r\n\r\n";
    for (value, response, expected) in [
        (PROXY, Some(NEEDS_LOGIN), "needs a user and a password"),
        (WITH_LOGIN, Some(NEEDS_LOGIN), "refused the user"),
        (WITH_LOGIN, Some(DENIED), "responded with 403 Forbidden"),
        (WITH_LOGIN, None, "is not reachable: could not connect to"),
    ] {
        for (variable, url) in [("HTTP_PROXY", "http://a"), ("HTTPS_PROXY", "https://a")] {
            let world = World::new(&[(variable, value)], &[]);
            match response {
                Some(response) => drop(world.serve(PROXY, response).await),
                None => world.silence(PROXY).await,
            }
            let error = world.get(url, DirectFirst::Private).await.unwrap_err();
            let start = format!("{url}: the proxy {PROXY} of {variable} {expected}");
            assert!(error.starts_with(&start), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_tried_first_needs_no_exception() {
    for (address, direct_first, is_direct) in [
        ("10.0.0.1:80", DirectFirst::Private, true),
        ("100.100.0.1:80", DirectFirst::Private, true),
        ("[fd00::1]:80", DirectFirst::Private, true),
        ("203.0.113.1:80", DirectFirst::Private, false),
        ("203.0.113.1:80", DirectFirst::Always, true),
        ("10.0.0.1:80", DirectFirst::Never, false),
    ] {
        for value in [PROXY, "socks5://p"] {
            let world = World::new(&[("HTTP_PROXY", value)], &[address]);
            let proxy = world.serve(PROXY, DENIED).await;
            world.serve(address, OK).await;
            let got = world.get("http://a.test", direct_first).await;
            assert_eq!(got.is_ok(), is_direct, "{address}: {got:?}");
            assert!(!is_direct || proxy.lock().is_empty());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn behind_a_silent_firewall_only_the_first_request_waits_long() {
    let world = World::new(&[("HTTP_PROXY", PROXY)], &["10.0.0.1:80"]);
    world.serve(PROXY, OK).await;
    world.silence("10.0.0.1:80").await;
    assert_eq!(world.tenths(DirectFirst::Always).await, 15);
    assert_eq!(world.tenths(DirectFirst::Always).await, 3);
    world.sim.network().heal_all();
    assert_eq!(world.tenths(DirectFirst::Always).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_other_family_is_tried_after_300_ms() {
    let all = ["[2001:db8::1]:80", "[2001:db8::2]:80", "203.0.113.1:80"];
    let world = World::new(&[], &all);
    world.silence(all[0]).await;
    world.silence(all[1]).await;
    let error = world.get("http://a.test", DirectFirst::Private).await;
    let error = error.unwrap_err();
    assert!(all.iter().all(|one| error.contains(one)), "{error}");
    world.serve(all[2], OK).await;
    assert_eq!(world.tenths(DirectFirst::Private).await, 3);
}
