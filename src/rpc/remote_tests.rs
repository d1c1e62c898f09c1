//! Tests the traits on the simulated network: forwarding, failover, streams.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    node::{
        ExecInput, ExecOpen, ExecOutput, ExecStream, FrameStream, Nodes, StreamFrame, StreamOpen,
    },
    *,
};
use tumen_env::{Task, TaskSet, sim::SimWorld, spawn};
use tumen_model::cluster::root_key::RootKey;
use tumen_model::{AllocId, NodeId, RequestId};

/// A server that responds with its own number, or with the address of its leader.
struct Fake {
    number: u64,
    leader: Mutex<Option<Option<SocketAddr>>>,
    calls: AtomicUsize,
    root_key: Mutex<Option<RootKey>>,
}

impl Fake {
    fn respond<T>(&self, value: T) -> BoxFuture<'_, Result<T, ApiError>>
    where
        T: Send + 'static,
    {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let other_leader = *self.leader.lock().unwrap();
        let result = match other_leader {
            Some(hint) => Err(ApiError::NotLeader { hint }),
            None => Ok(value),
        };
        std::future::ready(result).boxed()
    }
}

impl Api for Fake {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        if query.stale && query.min_index >= self.number {
            return std::future::pending().boxed();
        }
        self.respond(QueryResponse {
            index: self.number,
            known_leader: true,
            last_contact: Duration::ZERO,
            body: Body::Nodes(Vec::new()),
        })
    }

    fn call(&self, _: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
        self.respond(CallResponse::Done { index: self.number })
    }
}

/// Echoes exec input as output; streams one frame per byte of a path.
struct FakeNode;

impl NodeApi for FakeNode {
    fn request(&self, request: NodeRequest) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        let result = match request {
            NodeRequest::GcAll => Ok(NodeResponse::Done),
            other => Err(NodeError::NotFound(format!("no {other:?}"))),
        };
        std::future::ready(result).boxed()
    }

    fn stream(&self, open: StreamOpen) -> BoxFuture<'_, Result<FrameStream, NodeError>> {
        async move {
            let StreamOpen::File { path, .. } = open else {
                return Err(NodeError::NotFound("unknown allocation".to_owned()));
            };
            let (send, recv) = mpsc::channel(64);
            for byte in path.into_bytes() {
                let data = Bytes::copy_from_slice(&[byte]);
                send.send(Ok(StreamFrame {
                    data,
                    ..StreamFrame::default()
                }))
                .await
                .unwrap();
            }
            Ok(recv)
        }
        .boxed()
    }

    fn exec(&self, _: ExecOpen) -> BoxFuture<'_, Result<ExecStream, NodeError>> {
        let (input, mut inputs) = mpsc::channel(4);
        let (outputs, output) = mpsc::channel(4);
        drop(spawn(
            "fake command",
            CancellationToken::new(),
            async move {
                while let Some(ExecInput::Stdin(bytes)) = inputs.recv().await {
                    outputs.send(ExecOutput::Stdout(bytes)).await.unwrap();
                }
                outputs.send(ExecOutput::Exited(3)).await.unwrap();
            },
        ));
        std::future::ready(Ok(ExecStream { input, output })).boxed()
    }
}

struct Server {
    fake: Arc<Fake>,
    addr: SocketAddr,
    _serving: Task<()>,
}

async fn server(world: &SimWorld, number: u64) -> Server {
    let env = world.env(&format!("s{number}"));
    let addr: SocketAddr = format!("10.0.0.{number}:4647").parse().unwrap();
    let fake = Arc::new(Fake {
        number,
        leader: Mutex::default(),
        calls: AtomicUsize::new(0),
        root_key: Mutex::default(),
    });
    let stop = CancellationToken::new();
    let pool = Pool::new(env.clone(), ClusterToken::default(), stop.clone());
    let leaders: LeaderWatch = Arc::new(|| std::future::pending().boxed());
    let forwarding = Arc::new(ForwardingApi::new(env.clone(), pool, fake.clone(), leaders));
    let node = Arc::new(NodeService::new(Arc::new(FakeNode)));
    let services = Services::new()
        .with(
            ConnKind::Api,
            Arc::new(ApiService::new(fake.clone(), forwarding, fake.clone())),
        )
        .with(ConnKind::Node, node.clone())
        .with_streams(node);
    let listener = env.net.listen(addr).await.unwrap();
    let serving = serve(
        env,
        listener,
        services,
        ClusterToken::default(),
        stop.clone(),
    );
    Server {
        fake,
        addr,
        _serving: spawn("server", stop, serving),
    }
}

fn remote(world: &SimWorld, servers: &[&Server]) -> (RemoteApi, watch::Sender<Vec<SocketAddr>>) {
    let env = world.env("agent");
    let pool = Pool::new(
        env.clone(),
        ClusterToken::default(),
        CancellationToken::new(),
    );
    let known = watch::Sender::new(servers.iter().map(|server| server.addr).collect::<Vec<_>>());
    (RemoteApi::new(env, pool, known.subscribe()), known)
}

fn node(world: &SimWorld, server: &Server) -> RemoteNode {
    let env = world.env("agent");
    let pool = Pool::new(env, ClusterToken::default(), CancellationToken::new());
    RemoteNode::new(pool, server.addr, TaskSet::new(CancellationToken::new()))
}

fn call() -> Call {
    let request = RequestId(Uuid::from_u128(1));
    Call {
        request,
        timeout: Duration::from_secs(10),
        op: Op::SystemGc,
        caller: tumen_model::Caller::Anonymous,
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_query_leaves_a_server_that_is_cut_off() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    *one.fake.leader.lock().unwrap() = Some(None);
    let (api, _known) = remote(&world, &[&one, &two]);
    api.redirect(one.addr);
    let waiting = Query {
        min_index: 1,
        wait: Duration::from_secs(300),
        ..Query::stale(Read::Nodes)
    };
    let (changed, other) = tokio::join!(api.read(waiting), api.read(Query::stale(Read::Nodes)));
    assert_eq!(other.unwrap_err(), ApiError::NoLeader);
    assert_eq!(changed.unwrap().index, 2);
}

#[tokio::test(start_paused = true)]
async fn any_server_forwards_calls_to_the_leader() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    *one.fake.leader.lock().unwrap() = Some(Some(two.addr));
    let (api, _known) = remote(&world, &[&one]);
    assert_eq!(api.call(call()).await, Ok(CallResponse::Done { index: 2 }));
    assert_eq!(api.read(Query::now(Read::Nodes)).await.unwrap().index, 2);
    assert_eq!(api.current(), Some(one.addr));
}

/// Two servers that consider each other the leader must not forward a request forever.
#[tokio::test(start_paused = true)]
async fn a_forwarded_request_is_not_forwarded_again() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    *one.fake.leader.lock().unwrap() = Some(Some(two.addr));
    *two.fake.leader.lock().unwrap() = Some(Some(one.addr));
    let (api, _known) = remote(&world, &[&one]);
    assert_eq!(api.call(call()).await, Err(ApiError::NoLeader));
    let (first, second) = (
        one.fake.calls.load(Ordering::Relaxed),
        two.fake.calls.load(Ordering::Relaxed),
    );
    assert!(first.abs_diff(second) <= 1, "{first} and {second}");
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_an_election() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    *one.fake.leader.lock().unwrap() = Some(None);
    let (api, _known) = remote(&world, &[&one]);
    let elect = async {
        world.env("x").clock.sleep(Duration::from_secs(2)).await;
        *one.fake.leader.lock().unwrap() = None;
    };
    let (reply, ()) = tokio::join!(api.call(call()), elect);
    assert_eq!(reply, Ok(CallResponse::Done { index: 1 }));
}

/// An agent that was removed from a secure cluster may go on for days.
#[tokio::test(start_paused = true)]
async fn attempts_become_rarer() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    *one.fake.leader.lock().unwrap() = Some(None);
    let (api, _known) = remote(&world, &[&one]);
    assert_eq!(api.call(call()).await, Err(ApiError::NoLeader));
    let calls = one.fake.calls.load(Ordering::Relaxed);
    assert!((10..=30).contains(&calls), "{calls}");
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_waits_no_longer_for_a_leader_than_other_reads() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    *one.fake.leader.lock().unwrap() = Some(None);
    let (api, _known) = remote(&world, &[&one]);
    let clock = world.env("x").clock;
    let start = clock.now();
    let poll = Query {
        wait: Duration::from_secs(300),
        ..Query::now(Read::Nodes)
    };
    assert_eq!(api.read(poll).await.unwrap_err(), ApiError::NoLeader);
    assert!(clock.now() - start < Duration::from_secs(6));
}

#[tokio::test(start_paused = true)]
async fn calls_fail_over_to_another_server() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    let (api, _known) = remote(&world, &[&one, &two]);
    api.call(call()).await.unwrap();
    let first = api.current().unwrap();
    world
        .network()
        .crash(if first == one.addr { "s1" } else { "s2" });
    api.call(call()).await.unwrap();
    assert_ne!(api.current(), Some(first));
}

/// Clients must leave a server that is disconnected from the others.
#[tokio::test(start_paused = true)]
async fn a_server_without_a_leader_is_not_used_again() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    let (api, _known) = remote(&world, &[&one, &two]);
    *one.fake.leader.lock().unwrap() = Some(None);
    api.redirect(one.addr);
    let result = api.read(Query::now(Read::Nodes)).await;
    assert_eq!(result.unwrap_err(), ApiError::NoLeader);
    assert_eq!(api.read(Query::now(Read::Nodes)).await.unwrap().index, 2);
}

/// This includes requests that are waiting at the old server.
#[tokio::test(start_paused = true)]
async fn a_redirected_agent_changes_its_server_immediately() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    let (api, _known) = remote(&world, &[&one, &two]);
    *one.fake.leader.lock().unwrap() = Some(None);
    api.redirect(one.addr);
    let clock = world.env("x").clock;
    let start = clock.now();
    let redirect = async {
        clock.sleep(Duration::from_secs(1)).await;
        api.redirect(two.addr);
    };
    let (result, ()) = tokio::join!(api.read(Query::now(Read::Nodes)), redirect);
    assert_eq!(result.unwrap().index, 2);
    assert!(clock.now() - start < Duration::from_millis(1100));
}

/// The agent and the server may not see each other through gossip.
#[tokio::test(start_paused = true)]
async fn an_agent_can_be_redirected_to_an_unknown_server() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    let (api, _known) = remote(&world, &[&one]);
    *one.fake.leader.lock().unwrap() = Some(None);
    api.redirect(two.addr);
    assert_eq!(api.read(Query::now(Read::Nodes)).await.unwrap().index, 2);
}

/// Its gossip reaches only a server that is cut off.
#[tokio::test(start_paused = true)]
async fn an_agent_tries_saved_servers_that_seem_to_have_failed() {
    let world = SimWorld::new(5);
    let (one, two) = (server(&world, 1).await, server(&world, 2).await);
    *one.fake.leader.lock().unwrap() = Some(None);
    let env = world.env("agent");
    let pool = Pool::new(
        env.clone(),
        ClusterToken::default(),
        CancellationToken::new(),
    );
    let servers = ServerList {
        live: watch::channel(vec![one.addr]).1,
        saved: watch::channel(vec![one.addr, two.addr]).1,
    };
    let api = RemoteApi::new(env, pool, servers);
    assert_eq!(api.call(call()).await, Err(ApiError::NoLeader));
    assert_eq!(api.call(call()).await, Ok(CallResponse::Done { index: 2 }));
}

#[tokio::test(start_paused = true)]
async fn without_servers_a_call_returns_no_leader() {
    let world = SimWorld::new(5);
    let (api, known) = remote(&world, &[]);
    assert_eq!(api.call(call()).await, Err(ApiError::NoLeader));
    let late = server(&world, 1).await;
    known.send_replace(vec![late.addr]);
    api.call(call()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_that_may_have_been_performed_returns_unknown() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    let (api, _known) = remote(&world, &[&one]);
    api.call(call()).await.unwrap();
    world.network().cut("agent", "s1");
    let result = api.call(call()).await;
    assert!(matches!(result, Err(ApiError::Unknown(_))), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn requests_to_a_client_return_its_response_or_error() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    let node = node(&world, &one);
    assert_eq!(
        node.request(NodeRequest::GcAll).await,
        Ok(NodeResponse::Done)
    );
    let error = node.request(NodeRequest::Host).await;
    assert_eq!(error, Err(NodeError::NotFound("no Host".to_owned())));
    world.network().crash("s1");
    assert_eq!(
        node.request(NodeRequest::GcAll).await,
        Err(NodeError::NoPath)
    );
}

fn file(path: &str) -> StreamOpen {
    let alloc = AllocId(Uuid::from_u128(1));
    let from = node::StreamOrigin::Start(0);
    StreamOpen::File {
        alloc,
        path: path.to_owned(),
        follow: false,
        from,
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_is_streamed_to_its_end_or_fails() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    let node = node(&world, &one);
    let mut frames = node.stream(file("abc")).await.unwrap();
    let mut got = Vec::new();
    while let Some(frame) = frames.recv().await {
        got.extend_from_slice(&frame.unwrap().data);
    }
    assert_eq!(got, b"abc");

    let alloc = AllocId(Uuid::from_u128(1));
    let from = node::StreamOrigin::Start(0);
    let task = "web".to_owned();
    let logs = StreamOpen::Logs {
        alloc,
        task,
        stderr: false,
        follow: true,
        from,
    };
    let error = node.stream(logs).await.unwrap_err();
    assert_eq!(error, NodeError::NotFound("unknown allocation".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_command_exchanges_data_and_exits() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    let open = ExecOpen {
        alloc: AllocId(Uuid::from_u128(1)),
        task: "web".to_owned(),
        command: vec!["cat".to_owned()],
        tty: false,
    };
    let mut exec = node(&world, &one).exec(open.clone()).await.unwrap();
    exec.input
        .send(ExecInput::Stdin(Bytes::from_static(b"hi")))
        .await
        .unwrap();
    let echoed = exec.output.recv().await;
    assert_eq!(echoed, Some(ExecOutput::Stdout(Bytes::from_static(b"hi"))));
    exec.input.send(ExecInput::CloseStdin).await.unwrap();
    assert_eq!(exec.output.recv().await, Some(ExecOutput::Exited(3)));

    let mut lost = node(&world, &one).exec(open).await.unwrap();
    world.network().crash("s1");
    let last = lost.output.recv().await;
    assert!(matches!(last, Some(ExecOutput::Failed(_))), "{last:?}");
}

#[tokio::test(start_paused = true)]
async fn the_agents_own_node_is_called_without_the_network() {
    let world = SimWorld::new(5);
    let one = server(&world, 1).await;
    let pool = Pool::new(
        world.env("agent"),
        ClusterToken::default(),
        CancellationToken::new(),
    );
    let (own, other) = (NodeId(Uuid::from_u128(1)), NodeId(Uuid::from_u128(2)));
    let local: Arc<dyn NodeApi> = Arc::new(FakeNode);
    let nodes = RemoteNodes::new(pool, Some((own, local.clone())), CancellationToken::new());
    assert!(Arc::ptr_eq(&nodes.node(own, one.addr), &local));
    let stream = nodes.node(other, one.addr).stream(file("abc")).await;
    assert!(stream.unwrap().recv().await.unwrap().is_ok());
}

impl RootKeyApi for Fake {
    fn get(&self, id: Uuid) -> BoxFuture<'_, Option<RootKey>> {
        let stored = self.root_key.lock().unwrap().clone();
        Box::pin(async move { stored.filter(|key| key.id == id) })
    }

    fn put(&self, key: RootKey) -> BoxFuture<'_, Result<(), String>> {
        *self.root_key.lock().unwrap() = Some(key);
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test(start_paused = true)]
async fn servers_exchange_root_keys() {
    let world = SimWorld::new(1);
    let server = server(&world, 1).await;
    let env = world.env("s2");
    let pool = Pool::new(env, ClusterToken::default(), CancellationToken::new());
    let key = RootKey {
        id: Uuid::from_u128(7),
        secret: [7; 32],
        rsa: vec![1, 2, 3],
    };
    let limit = Duration::from_secs(1);
    let get = async || {
        fetch_root_key(&pool, server.addr, key.id, limit)
            .await
            .unwrap()
    };
    assert_eq!(get().await, None);
    send_root_key(&pool, server.addr, key.clone(), limit)
        .await
        .unwrap();
    assert_eq!(get().await, Some(key.clone()));
}
