//! Agents that must not join, and other traffic to the serf port: nothing is merged, and a refused
//! agent receives the reason.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use tumen_env::Conn;
use tumen_model::ServerRole;

/// Why `from` could not join `to`.
async fn refused(from: &Node, to: &Node) -> String {
    from.gossip.join_one(to.addr).await.unwrap_err().to_string()
}

#[tokio::test(start_paused = true)]
async fn incompatible_agents_are_refused_and_nothing_is_merged() {
    let world = SimWorld::new(11);
    let nodes = cluster(&world, 2).await;
    let server = |cluster: u128| ServerRole {
        expect: 1,
        cluster: Some(Uuid::from_u128(cluster)),
    };
    nodes[0]
        .gossip
        .update(move |record| record.server = Some(server(7)))
        .await
        .unwrap();
    let cluster_known = |m: &Members| m.values().any(|m| m.record.server.is_some());
    sees(&world, &nodes[1], "the server", cluster_known).await;

    let check = async |change: fn(&mut MemberRecord), expected: &str| {
        let mut other = record(9, 0);
        change(&mut other);
        other.serf_addr = "10.0.0.9:4648".parse().unwrap();
        let stranger = node_with(&world, other, Vec::new()).await;
        for node in &nodes {
            for error in [
                refused(&stranger, node).await,
                refused(node, &stranger).await,
            ] {
                assert!(error.contains(expected), "{error}");
            }
        }
        assert_eq!(stranger.gossip.members().borrow().len(), 1);
        stranger.task.stop().await.unwrap();
    };
    check(
        |r| r.region = "mars".to_owned(),
        "only servers can join another region",
    )
    .await;
    check(|r| r.protocol = (4, 9), "upgrade the older one").await;
    let other_cluster = |r: &mut MemberRecord| {
        r.server = Some(ServerRole {
            expect: 1,
            cluster: Some(Uuid::from_u128(8)),
        });
    };
    check(other_cluster, "two clusters cannot become one").await;
    check(|r| r.id = Uuid::from_u128(2), "two agents with the id").await;
    for node in &nodes {
        assert_eq!(node.gossip.members().borrow().len(), 2);
    }
    let own = nodes[0].gossip.join_one(nodes[0].addr).await;
    assert!(matches!(own, Err(PushPullError::OwnAddress)), "{own:?}");
}

#[tokio::test(start_paused = true)]
async fn only_agents_with_a_common_key_communicate() {
    let world = SimWorld::new(12);
    let key = |fill: u8| Key::new(vec![fill; 32]).unwrap();
    let one = node_with(&world, record(1, 0), vec![key(1)]).await;
    let two = node_with(&world, record(2, 0), vec![key(2), key(1)]).await;
    let wrong = node_with(&world, record(3, 0), vec![key(3)]).await;
    let open = node_with(&world, record(4, 0), Vec::new()).await;
    for stranger in [&wrong, &open] {
        for error in [refused(stranger, &one).await, refused(&one, stranger).await] {
            assert!(error.contains("`encrypt` keys"), "{error}");
        }
    }
    // `two` has the key of `one`, but encrypts with another: neither direction may work.
    assert!(refused(&two, &one).await.contains("`encrypt` keys"));
    let again = one.gossip.join_one(two.addr).await;
    assert!(matches!(again, Err(PushPullError::Keys)), "{again:?}");
    two.gossip.keys().use_key(&key(1)).unwrap();
    two.gossip.join_one(one.addr).await.unwrap();
    for node in [&one, &two] {
        sees(&world, node, "both", |m| alive(m) == 2).await;
    }
    one.gossip
        .update(|r| r.build = "next".to_owned())
        .await
        .unwrap();
    let id = one.id;
    sees(&world, &two, "the update", |m| {
        m[&id].record.build == "next"
    })
    .await;

    // Datagrams that are not encrypted, or with another key, change nothing.
    let clock = world.env("observer").clock;
    clock.sleep(Duration::from_secs(20)).await;
    assert_eq!(alive(&one.gossip.members().borrow()), 2);
    assert_eq!(wrong.gossip.members().borrow().len(), 1);
}

/// Sends bytes to the TCP port of a member; returns the response.
async fn send_bytes(env: &Env, to: &Node, bytes: &[u8]) -> Vec<u8> {
    let limit = Duration::from_secs(1);
    let mut conn: Conn = env.net.connect(to.addr, limit).await.unwrap();
    conn.write_all(bytes).await.unwrap();
    let mut back = Vec::new();
    conn.read_to_end(&mut back).await.unwrap();
    back
}

#[tokio::test(start_paused = true)]
async fn garbage_is_dropped_and_counted() {
    let world = SimWorld::new(8);
    let nodes = cluster(&world, 2).await;
    let stranger = world.env("stranger");
    let at = "10.0.8.8:9".parse().unwrap();
    let socket = stranger.net.bind_udp(at).await.unwrap();
    let mut bytes = vec![0; 1300];
    for length in [0, 1, 9, 10, 11, 40, 1300] {
        stranger.entropy.fill(&mut bytes);
        bytes[0] = 1;
        let sent = socket.send_to(&bytes[..length], nodes[0].addr);
        sent.await.unwrap();
    }
    for bytes in [
        &b"\x01\xff\xff\xff\xffx"[..],
        b"GET / HTTP/1.1\r\n",
        b"\x01\x02\0\0\0\x63\x63",
    ] {
        assert!(send_bytes(&stranger, &nodes[0], bytes).await.is_empty());
    }
    nodes[1]
        .gossip
        .update(|record| record.build = "next".to_owned())
        .await
        .unwrap();
    let id = nodes[1].id;
    sees(&world, &nodes[0], "the update", |m| {
        m[&id].record.build == "next"
    })
    .await;
    assert_eq!(counted(&nodes[0], "tumen.gossip.dropped", "foreign"), 7.0);
    let exchanges = |outcome| counted(&nodes[0], "tumen.gossip.exchanges", outcome);
    assert_eq!(exchanges("not_ours") + exchanges("malformed"), 3.0);
}

/// Gives its first connections another address: in the simulated network, all have the same.
struct FirstFromElsewhere(Box<dyn Listener>, parking_lot::Mutex<std::ops::Range<u16>>);

impl Listener for FirstFromElsewhere {
    fn accept(&self) -> futures_util::future::BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        Box::pin(async {
            let (conn, from) = self.0.accept().await?;
            let port = self.1.lock().next();
            Ok((conn, port.map_or(from, |port| ([10, 0, 8, 8], port).into())))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// Threat: slow-peer
#[tokio::test(start_paused = true)]
async fn silent_connections_of_one_address_keep_nobody_from_joining() {
    let world = SimWorld::new(14);
    let own = record(1, 0);
    let (name, id, addr) = (own.name.clone(), own.id, own.serf_addr);
    let mut bound = bind(world.env("m1"), addr).await.unwrap();
    bound.listener = Box::new(FirstFromElsewhere(bound.listener, (0..300).into()));
    let keys = Keyring::new(Vec::new(), bound.env.entropy.clone());
    let (gossip, task) = bound.start(own, keys, CancellationToken::new()).unwrap();
    let one = Node {
        name,
        id,
        addr,
        gossip,
        task,
    };
    let two = node(&world, 2).await;
    let stranger = world.env("stranger");
    let mut silent = Vec::new();
    for _ in 0..300 {
        let connected = stranger.net.connect(one.addr, Duration::from_secs(1)).await;
        silent.push(connected.unwrap());
    }
    let joined = two.gossip.join_one(one.addr);
    let joined = timeout(&*stranger.clock, Duration::from_secs(1), joined).await;
    joined.expect("it waits for the stranger").unwrap();
    assert_eq!(counted(&one, "tumen.gossip.exchanges", "crowd"), 44.0);
    for mut conn in silent {
        let closed = timeout(&*stranger.clock, Duration::from_secs(11), conn.read_u8()).await;
        closed.expect("it stays open").unwrap_err();
    }
}

/// The list of members is fifty times as large as the request for it, whose source address may be
/// forged.
#[tokio::test(start_paused = true)]
async fn the_member_list_is_not_sent_to_strangers() {
    let world = SimWorld::new(9);
    let nodes = cluster(&world, 2).await;
    let stranger = world.env("stranger");
    let at = "10.0.8.8:9".parse().unwrap();
    let socket = stranger.net.bind_udp(at).await.unwrap();
    let identity = |addr| identity::Identity {
        addr,
        generation: 1,
    };
    let announce = foca::Header {
        src: identity(at),
        src_incarnation: 0,
        dst: identity(nodes[0].addr),
        message: foca::Message::<identity::Identity>::Announce,
    };
    let body = postcard::to_stdvec(&announce).unwrap();
    let datagram = [
        &swim::preamble(digest::region_tag("global"), 0, 0)[..],
        &body,
    ]
    .concat();
    socket.send_to(&datagram, nodes[0].addr).await.unwrap();
    let mut buffer = [0; 2000];
    let response = socket.recv_from(&mut buffer);
    let waited = timeout(&*stranger.clock, Duration::from_secs(60), response).await;
    assert!(waited.is_err(), "a stranger received a response");
    assert_eq!(counted(&nodes[0], "tumen.gossip.dropped", "stranger"), 1.0);
}

/// An address that was configured by mistake: another service responds there, or nothing does.
#[tokio::test(start_paused = true)]
async fn an_address_without_a_member_is_reported() {
    let world = SimWorld::new(13);
    let one = node(&world, 1).await;
    let other = world.env("web");
    let at = "10.0.0.7:80".parse().unwrap();
    let listener = other.net.listen(at).await.unwrap();
    let web: Task<()> = spawn("web", CancellationToken::new(), async move {
        for response in [&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], b""] {
            let (mut conn, _) = listener.accept().await.unwrap();
            conn.read_u8().await.unwrap();
            conn.write_all(response).await.unwrap();
            conn.shutdown().await.unwrap();
        }
        std::future::pending().await
    });
    for _ in 0..2 {
        let error = one.gossip.join_one(at).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "this address is not the serf port of a member"
        );
    }
    let error = one.gossip.join_one(at).await.unwrap_err();
    assert!(matches!(error, PushPullError::Timeout), "{error}");
    assert_eq!(one.gossip.members().borrow().len(), 1);
    web.cancel();
}
