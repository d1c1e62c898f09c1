//! Tests the pool and the accept loop on the simulated network, with valid and invalid input.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::sync::CancellationToken;

use super::{
    frame::{FRAME_MAX, Frame, FrameKind, FrameReader, encode},
    handshake::ConnRefusal,
    stream::{RawFrame, RawStream, StreamFailure},
    *,
};
use tumen_env::{Conn, Task, sim::SimWorld, spawn};

const SECOND: Duration = Duration::from_secs(1);

fn server_addr() -> SocketAddr {
    "10.0.0.1:4647".parse().unwrap()
}

/// Echoes requests. `slow…` gets no response, `bad…` is rejected, `large…` is repeated a million
/// times.
#[derive(Default)]
struct Echo {
    cancelled: AtomicUsize,
}

impl Service for Echo {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>> {
        async move {
            if request.bytes.starts_with(b"slow") {
                request.cancelled.cancelled().await;
                self.cancelled.fetch_add(1, Ordering::Relaxed);
            }
            if request.bytes.starts_with(b"bad") {
                return Err(Reject("no such thing".to_owned()));
            }
            if request.bytes.starts_with(b"large") {
                return Ok(request.bytes.repeat(1_000_000).into());
            }
            Ok(request.bytes)
        }
        .boxed()
    }
}

/// Echoes the opening request, and then all data in upper case.
struct Shout;

impl StreamService for Shout {
    fn open(&self, request: Request, mut stream: RawStream) -> BoxFuture<'_, ()> {
        async move {
            stream.data(request.bytes).await;
            while let Some(RawFrame::Data(bytes)) = stream.recv.recv().await {
                if &bytes[..] == b"fail" {
                    let message = "asked to".to_owned();
                    return stream
                        .fail(StreamFailure::Failed {
                            status: 500,
                            message,
                        })
                        .await;
                }
                stream.data(bytes.to_ascii_uppercase()).await;
            }
        }
        .boxed()
    }
}

struct Rig {
    world: SimWorld,
    server: Env,
    echo: Arc<Echo>,
    pool: Pool,
    serving: Task<()>,
}

use tumen_env::Env;

async fn rig() -> Rig {
    let world = SimWorld::new(11);
    let (server, client) = (world.env("server"), world.env("client"));
    let echo = Arc::new(Echo::default());
    let services = Services::new()
        .with(ConnKind::Api, echo.clone())
        .with_streams(Arc::new(Shout));
    let listener = server.net.listen(server_addr()).await.unwrap();
    let stop = CancellationToken::new();
    let serving = serve(
        server.clone(),
        listener,
        services,
        token(b"k"),
        stop.clone(),
    );
    let serving = spawn("serve", stop, serving);
    let pool = Pool::new(client, token(b"k"), CancellationToken::new());
    Rig {
        world,
        server,
        echo,
        pool,
        serving,
    }
}

fn token(bytes: &[u8]) -> ClusterToken {
    ClusterToken(bytes.to_vec())
}

impl Rig {
    async fn call(&self, request: &'static [u8]) -> Result<Bytes, CallError> {
        let request = Bytes::from_static(request);
        self.pool
            .call_bytes(server_addr(), ConnKind::Api, request, SECOND)
            .await
    }

    fn counted(&self, name: &str) -> u64 {
        let counters = self.server.metrics.snapshot().counters;
        counters
            .iter()
            .filter(|c| c.key.name == name)
            .map(|c| c.total.count)
            .sum()
    }
}

#[tokio::test(start_paused = true)]
async fn calls_share_a_connection_and_may_finish_in_any_order() {
    let rig = rig().await;
    let (slow, fast) = tokio::join!(rig.call(b"slow"), rig.call(b"fast"));
    assert!(matches!(slow, Err(CallError::TimedOut { .. })), "{slow:?}");
    assert_eq!(&fast.unwrap()[..], b"fast");
    assert_eq!(&rig.call(b"again").await.unwrap()[..], b"again");
    rig.pool.ping(server_addr(), SECOND).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_timeout_cancels_the_handler() {
    let rig = rig().await;
    rig.call(b"slow").await.unwrap_err();
    while rig.echo.cancelled.load(Ordering::Relaxed) == 0 {
        rig.server.clock.sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_request_is_safe_to_retry() {
    let error = rig().await.call(b"bad").await.unwrap_err();
    assert!(error.is_safe_to_retry());
    assert_eq!(
        error.to_string(),
        "10.0.0.1:4647 rejected the request: no such thing"
    );
}

#[tokio::test(start_paused = true)]
async fn other_clusters_and_kinds_are_refused_with_a_reason() {
    let rig = rig().await;
    let raft = rig
        .pool
        .call_bytes(server_addr(), ConnKind::Raft, Bytes::new(), SECOND)
        .await;
    let Err(CallError::Refused { refusal, .. }) = raft else {
        panic!("{raft:?}")
    };
    assert_eq!(refusal, ConnRefusal::NotServed("raft".to_owned()));

    let env = rig.world.env("stranger");
    let stranger = Pool::new(env, token(b"other"), CancellationToken::new());
    let result = stranger
        .call_bytes(server_addr(), ConnKind::Api, Bytes::new(), SECOND)
        .await;
    let Err(CallError::Refused { refusal, .. }) = result else {
        panic!("{result:?}")
    };
    assert_eq!(refusal, ConnRefusal::OtherCluster);
}

#[tokio::test(start_paused = true)]
async fn a_crash_fails_calls_in_flight_and_later_connections_are_refused() {
    let rig = rig().await;
    rig.call(b"warm").await.unwrap();
    let crash = async {
        rig.server.clock.sleep(SECOND / 10).await;
        rig.world.network().crash("server");
    };
    let (result, ()) = tokio::join!(rig.call(b"slow"), crash);
    assert!(matches!(result, Err(CallError::Lost { .. })), "{result:?}");
    let next = rig.call(b"fast").await.unwrap_err();
    assert!(
        next.connection_refused() && next.is_safe_to_retry(),
        "{next:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_broken_link_is_detected_and_reconnected_after_it_heals() {
    let rig = rig().await;
    rig.call(b"warm").await.unwrap();
    rig.world.network().cut("server", "client");
    let request = Bytes::from_static(b"x");
    let long = SECOND * 60;
    let start = rig.server.clock.now();
    let result = rig
        .pool
        .call_bytes(server_addr(), ConnKind::Api, request, long)
        .await;
    assert!(matches!(result, Err(CallError::Lost { .. })), "{result:?}");
    assert!(rig.server.clock.now() - start <= frame_io::IDLE_TIMEOUT + SECOND);
    rig.world.network().heal_all();
    rig.call(b"back").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_stays_open() {
    let rig = rig().await;
    rig.call(b"first").await.unwrap();
    rig.server.clock.sleep(SECOND * 60).await;
    rig.call(b"second").await.unwrap();
    assert_eq!(rig.counted("tumen.rpc.broken"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_large_frame_on_a_slow_link_does_not_time_out() {
    let env = SimWorld::new(11).env("server");
    let (mut far, near) = tokio::io::duplex(64);
    let (half, _write) = tokio::io::split(Box::new(near) as Conn);
    let mut reader = FrameReader::new(half, FRAME_MAX);
    let frame = Frame::new(FrameKind::Request, 7, &b"a large request"[..]);
    let mut wire = bytes::BytesMut::new();
    encode(&frame, FRAME_MAX, &mut wire).unwrap();
    let slowly = async {
        for part in wire.chunks(8) {
            env.clock.sleep(SECOND).await;
            far.write_all(part).await.unwrap();
        }
    };
    let next = frame_io::next_frame(&env, &mut reader, frame_io::AGENT_IDLE_TIMEOUT);
    let (next, ()) = tokio::join!(next, slowly);
    assert_eq!(next.unwrap(), Some(frame));
    let silence = frame_io::next_frame(&env, &mut reader, frame_io::AGENT_IDLE_TIMEOUT).await;
    assert!(matches!(silence, Err(frame_io::ConnError::IdleTimeout(_))));
}

#[tokio::test(start_paused = true)]
async fn stopping_the_server_waits_until_all_handlers_have_ended() {
    let Rig {
        server,
        echo,
        pool,
        serving,
        ..
    } = rig().await;
    let slow = pool.call_bytes(
        server_addr(),
        ConnKind::Api,
        Bytes::from_static(b"slow"),
        SECOND,
    );
    let (result, stopped) = tokio::join!(slow, async {
        server.clock.sleep(SECOND / 10).await;
        serving.stop().await
    });
    assert!(result.is_err());
    stopped.unwrap();
    assert_eq!(echo.cancelled.load(Ordering::Relaxed), 1);
    pool.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_request_beyond_the_limit_is_not_sent() {
    let rig = rig().await;
    let request = Bytes::from(vec![0; FRAME_MAX]);
    let result = rig
        .pool
        .call_bytes(server_addr(), ConnKind::Api, request, SECOND)
        .await;
    assert!(
        matches!(result, Err(CallError::TooLarge { .. })),
        "{result:?}"
    );
}

/// Large responses are sent in parts, with other responses between them.
#[tokio::test(start_paused = true)]
async fn a_response_larger_than_a_frame_is_sent_in_parts() {
    let rig = rig().await;
    let large = async |name: &'static [u8]| {
        let request = Bytes::from_static(name);
        let limit = 60 * SECOND;
        rig.pool
            .call_bytes(server_addr(), ConnKind::Api, request, limit)
            .await
            .unwrap()
    };
    let (a, b, small) = tokio::join!(large(b"large-a"), large(b"large-b"), large(b"small"));
    assert!(a.len() > FRAME_MAX && a == b"large-a".repeat(1_000_000));
    assert!(b == b"large-b".repeat(1_000_000));
    assert_eq!(&small[..], b"small");
}

#[tokio::test(start_paused = true)]
async fn a_stream_carries_data_in_both_directions() {
    let rig = rig().await;
    let opened = rig.pool.open(server_addr(), "hello", SECOND).await;
    let mut stream = opened.unwrap();
    assert!(stream.data(&b"more"[..]).await);
    for expected in [&b"\x05hello"[..], b"MORE"] {
        let frame = stream.recv.recv().await.unwrap();
        assert_eq!(frame, RawFrame::Data(Bytes::from_static(expected)));
    }
    drop(stream.send);
    assert_eq!(stream.recv.recv().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_stream_distinguishes_its_end_from_errors_and_lost_connections() {
    let rig = rig().await;
    let open = || rig.pool.open(server_addr(), "o", SECOND);
    let mut stream = open().await.unwrap();
    stream.data(&b"fail"[..]).await;
    stream.recv.recv().await.unwrap();
    let failed = StreamFailure::Failed {
        status: 500,
        message: "asked to".to_owned(),
    };
    assert_eq!(stream.recv.recv().await, Some(RawFrame::Failed(failed)));

    let mut stream = open().await.unwrap();
    stream.recv.recv().await.unwrap();
    rig.world.network().crash("server");
    assert_eq!(
        stream.recv.recv().await,
        Some(RawFrame::Failed(StreamFailure::Lost))
    );
    assert_eq!(stream.recv.recv().await, None);
}

/// Invalid input closes the sender's connection and has no other effect.
#[tokio::test(start_paused = true)]
async fn invalid_input_is_counted_and_other_connections_keep_working() {
    let rig = rig().await;
    let mut hello = bytes::BytesMut::new();
    encode(
        &Frame::new(FrameKind::Request, 0, &b"early"[..]),
        FRAME_MAX,
        &mut hello,
    )
    .unwrap();
    let random: Vec<u8> = {
        let mut bytes = vec![0; 4096];
        rig.server.entropy.fill(&mut bytes);
        bytes
    };
    let cases: [&[u8]; 6] = [
        b"GET / HTTP/1.1\r\n\r\n",
        b"\xff\xff\xff\xff and more",
        b"\x03\0\0\0abc",
        b"\x0e\0\0\0\x01",
        &hello,
        &random,
    ];
    for bytes in cases {
        let stranger = rig.world.env("stranger");
        let mut conn = stranger.net.connect(server_addr(), SECOND).await.unwrap();
        conn.write_all(bytes).await.unwrap();
        conn.shutdown().await.unwrap();
        let mut rest = Vec::new();
        conn.read_to_end(&mut rest).await.unwrap();
    }
    assert_eq!(rig.counted("tumen.rpc.hello_error"), 6);
    rig.call(b"still here").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn invalid_input_after_the_handshake_closes_only_that_connection() {
    let rig = rig().await;
    let env = rig.world.env("client");
    let conn = env.net.connect(server_addr(), SECOND).await.unwrap();
    let connected = handshake::connect(&env, conn, ConnKind::Api, &token(b"k")).await;
    let mut conn = connected.unwrap();
    conn.writer
        .send(&Frame::bare(FrameKind::Welcome, 1))
        .await
        .unwrap();
    assert_eq!(conn.reader.next().await.unwrap(), None);
    assert_eq!(rig.counted("tumen.rpc.broken"), 1);
    rig.call(b"still here").await.unwrap();
}

/// One address cannot use up the connections of others; closed connections are available again.
#[tokio::test(start_paused = true)]
async fn connections_per_address_are_limited() {
    let world = SimWorld::new(11);
    let (server, client) = (world.env("server"), world.env("client"));
    let listener = server.net.listen(server_addr()).await.unwrap();
    let services = Services::new().with_conns_per_address(1);
    let stop = CancellationToken::new();
    let serving = serve(server, listener, services, token(b"k"), stop.clone());
    let serving = spawn("serve", stop, serving);

    let held = client.net.connect(server_addr(), SECOND).await.unwrap();
    let mut late = client.net.connect(server_addr(), SECOND).await.unwrap();
    assert_eq!(late.read(&mut [0; 1]).await.unwrap_or(0), 0);
    drop(held);
    let pool = Pool::new(client, token(b"k"), CancellationToken::new());
    while pool
        .call_bytes(server_addr(), ConnKind::Ping, Bytes::new(), SECOND)
        .await
        .is_err()
    {}
    serving.stop().await.unwrap();
}
