//! Nodes whose machine or agent fails, on a simulated network with gossip and rpc ports.

use std::net::SocketAddr;

use crate::leader::heartbeat::{HEARTBEAT_TIMEOUT, OpenPoll};
use crate::leader::node_liveness::MASS_FAILURE_DELAY;
use crate::{GracePeriods, NodeProber};
use tumen_env::Listener;
use tumen_env::sim::SimWorld;
use tumen_gossip as gossip;
use tumen_gossip::{Gossip, Keyring};
use tumen_model::{Member, MemberRecord, MemberStatus, Members};
use tumen_rpc::{ClusterToken, Pool, Services, serve};

use super::*;

const SERVER: &str = "10.0.0.1:4647";

/// A node with an agent that accepts connections on its rpc port.
struct Machine {
    node: Node,
    rpc: Task<()>,
}

async fn machine(world: &SimWorld, n: u128) -> Machine {
    let env = world.env(&format!("n{n}"));
    let mut node = node(n);
    node.rpc_addr = format!("10.0.1.{n}:4647").parse().unwrap();
    let listener = env.net.listen(node.rpc_addr).await.unwrap();
    let stop = CancellationToken::new();
    let token = ClusterToken::default();
    let run = serve(env, listener, Services::new(), token, stop.clone());
    Machine {
        node,
        rpc: spawn("rpc", stop, run),
    }
}

/// A server on a machine of its own; gossip reports the members in `members`.
async fn boot(world: &SimWorld, members: watch::Receiver<Members>) -> Cluster {
    let env = world.env("s");
    let token = CancellationToken::new();
    let pool = Pool::new(env.clone(), ClusterToken::default(), token.clone());
    let raft = Arc::new(SingleNodeLog::leading());
    let prober = NodeProber::new(
        members,
        pool,
        GracePeriods::default(),
        SERVER.parse().unwrap(),
    );
    let keystore = Keystore::open(&env, Path::new("/keystore")).await.unwrap();
    let server = Server::new(
        env,
        raft.clone(),
        Some(prober),
        None,
        keystore,
        AclConfig::default(),
        IdentityConfig::default(),
    );
    let run = spawn("server", token.clone(), server.clone().run(token.clone()));
    let mut tasks = server.ctx.leader_tasks.subscribe();
    tasks.wait_for(Option::is_some).await.unwrap();
    Cluster {
        server,
        raft,
        token,
        tasks: vec![run],
    }
}

fn record(id: NodeId, rpc: SocketAddr) -> MemberRecord {
    let addr = |port| SocketAddr::new(rpc.ip(), port);
    MemberRecord {
        id: id.0,
        name: format!("agent {id}"),
        region: "global".to_string(),
        datacenter: "dc1".to_string(),
        server: None,
        client: true,
        http_addr: addr(4646),
        rpc_addr: rpc,
        serf_addr: addr(4648),
        build: String::new(),
        revision: String::new(),
        protocol: (1, 1),
        version: 0,
    }
}

async fn member(world: &SimWorld, machine: &str, record: MemberRecord) -> (Gossip, Task<()>) {
    let env = world.env(machine);
    let keys = Keyring::new(Vec::new(), env.entropy.clone());
    let bound = gossip::bind(env, record.serf_addr).await.unwrap();
    bound.start(record, keys, CancellationToken::new()).unwrap()
}

async fn register(cluster: &Cluster, node: &Node) {
    let op = Op::RegisterNode(Box::new(node.clone()));
    cluster.op(op).await.unwrap();
}

async fn until_down(cluster: &Cluster, id: NodeId) -> Duration {
    let clock = cluster.server.ctx.env.clock.clone();
    let start = clock.now();
    let down = |view: &Snapshot| {
        let node = view.node(id)?;
        (node.status == NodeStatus::Down).then_some(())
    };
    cluster.until("down", down).await;
    clock.now() - start
}

#[tokio::test(start_paused = true)]
async fn a_dead_machine_is_down_in_seconds_though_its_poll_is_open() {
    let world = SimWorld::new(3);
    let server = record(NodeId(uuid::Uuid::from_u128(99)), SERVER.parse().unwrap());
    let (gossip, _own) = member(&world, "s", server).await;
    let cluster = boot(&world, gossip.members()).await;
    let (mut agents, mut machines, mut polls) = (Vec::new(), Vec::new(), Vec::new());
    for n in 1..=4 {
        let machine = machine(&world, n).await;
        let record = record(machine.node.id, machine.node.rpc_addr);
        let serf = record.serf_addr;
        agents.push(member(&world, &format!("n{n}"), record).await);
        gossip.join_one(serf).await.unwrap();
        register(&cluster, &machine.node).await;
        polls.push(cluster.server.ctx.heartbeats.open_poll(machine.node.id));
        machines.push(machine);
    }
    let all = |m: &Members| {
        m.values()
            .filter(|m| m.status == MemberStatus::Alive)
            .count()
            == 5
    };
    gossip.members().wait_for(all).await.unwrap();

    world.network().power_off("n4");
    let took = until_down(&cluster, node(4).id).await;
    assert!(took <= Duration::from_secs(4), "{took:?}");
    let ready = cluster.raft.store().snapshot();
    let ready = ready
        .nodes()
        .iter()
        .filter(|n| n.status == NodeStatus::Ready)
        .count();
    assert_eq!(ready, 3);
    cluster.stop().await;
}

/// Waits until a node has a status; returns how long that took.
async fn until_status(cluster: &Cluster, id: NodeId, status: NodeStatus) -> Duration {
    let clock = cluster.server.ctx.env.clock.clone();
    let start = clock.now();
    let has_status = |view: &Snapshot| (view.node(id)?.status == status).then_some(());
    cluster.until(status.as_str(), has_status).await;
    clock.now() - start
}

/// The allocations are unknown at once, but replaced only if the agent does not return in time.
#[tokio::test(start_paused = true)]
async fn allocations_of_a_crashed_agent_are_replaced_after_a_grace_period() {
    let world = SimWorld::new(4);
    let (_members, seen) = watch::channel(Members::new());
    let mut cluster = boot(&world, seen).await;
    let one = machine(&world, 1).await;
    let id = one.node.id;
    cluster.client_on(one.node.clone()).await;
    cluster.register(&job("web", 1)).await.unwrap();
    let running = |view: &Snapshot, status| {
        let allocs = view.allocs_of_node(id);
        allocs
            .iter()
            .any(|a| a.client_status == status)
            .then_some(())
    };
    let runs = |view: &Snapshot| running(view, AllocClientStatus::Running);
    cluster.until("running", runs).await;
    cluster.server.ctx.env.clock.sleep(HEARTBEAT_TIMEOUT).await;

    // The agent no longer polls, and its port refuses connections.
    cluster.stop_clients().await;
    one.rpc.stop().await.unwrap();
    let noticed = until_status(&cluster, id, NodeStatus::Unreachable).await;
    assert!(noticed <= Duration::from_millis(500), "{noticed:?}");
    let view = cluster.raft.store().snapshot();
    assert!(running(&view, AllocClientStatus::Unknown).is_some());
    let took = until_status(&cluster, id, NodeStatus::Disconnected).await;
    assert!(took >= GracePeriods::default().agent_restart, "{took:?}");
    assert!(took < HEARTBEAT_TIMEOUT, "{took:?}");
    // Its allocation is replaced as soon as another node has capacity; it may still reconnect.
    cluster.client(2).await;
    let replaced = |view: &Snapshot| {
        let allocs = view.allocs_of_node(id);
        allocs.iter().any(|a| a.next.is_some()).then_some(())
    };
    cluster.until("replaced", replaced).await;
    let view = cluster.raft.store().snapshot();
    assert!(running(&view, AllocClientStatus::Unknown).is_some());
    cluster.running(1).await;
    cluster.stop().await;
}

/// A node whose agent accepts connections and does not respond to them.
async fn stall(world: &SimWorld, machine: Machine) -> Box<dyn Listener> {
    let rpc = machine.node.rpc_addr;
    machine.rpc.stop().await.unwrap();
    world.env(&machine.node.name).net.listen(rpc).await.unwrap()
}

/// Stalled agents most likely have running tasks, and to replace all of them would stall others.
#[tokio::test(start_paused = true)]
async fn nodes_with_stalled_agents_are_marked_down_late_and_one_at_a_time() {
    let world = SimWorld::new(12);
    let (cluster, mut machines) = ten_nodes(&world).await;
    let _polls = open_polls(&cluster, &machines[2..]);
    let clock = cluster.server.ctx.env.clock.clone();
    let start = clock.now();
    let mut stalled = Vec::new();
    for machine in machines.drain(..2) {
        stalled.push(stall(&world, machine).await);
    }
    let unreachable = |view: &Snapshot| (count(view, NodeStatus::Unreachable) == 2).then_some(());
    cluster.until("unreachable", unreachable).await;
    let noticed = clock.now() - start;
    assert!(noticed <= Duration::from_secs(2), "{noticed:?}");
    let grace = GracePeriods::default().agent_stall;
    for down in 1..=2 {
        let enough = |view: &Snapshot| (count(view, NodeStatus::Down) == down).then_some(());
        cluster.until("marked down", enough).await;
        let took = clock.now() - start;
        let times = u32::try_from(down).unwrap();
        assert!(took >= grace * times, "{down} after {took:?}");
        assert!(
            took < grace * times + Duration::from_secs(5),
            "{down} after {took:?}"
        );
    }
    cluster.stop().await;
}

/// An overloaded agent may answer pings while its client does nothing.
#[tokio::test(start_paused = true)]
async fn nodes_that_respond_without_polling_are_marked_down_one_at_a_time() {
    let world = SimWorld::new(13);
    let (cluster, machines) = ten_nodes(&world).await;
    let _polls = open_polls(&cluster, &machines[2..]);
    let clock = cluster.server.ctx.env.clock.clone();
    let down = |n: usize| move |view: &Snapshot| (count(view, NodeStatus::Down) == n).then_some(());
    cluster.until("one is marked down", down(1)).await;
    let first = clock.now();
    cluster.until("both are marked down", down(2)).await;
    let took = clock.now() - first;
    assert!(took >= GracePeriods::default().agent_stall, "{took:?}");
    cluster.stop().await;
}

/// An agent that lost its data directory returns at the same address with a new node id.
#[tokio::test(start_paused = true)]
async fn a_node_whose_agent_returned_with_a_new_id_is_marked_down() {
    let world = SimWorld::new(9);
    let (_members, seen) = watch::channel(Members::new());
    let cluster = boot(&world, seen).await;
    let old = machine(&world, 1).await;
    register(&cluster, &old.node).await;
    old.rpc.stop().await.unwrap();
    until_status(&cluster, old.node.id, NodeStatus::Unreachable).await;
    let new = machine(&world, 1).await;
    let took = until_down(&cluster, old.node.id).await;
    assert!(took >= HEARTBEAT_TIMEOUT, "{took:?}");
    new.rpc.stop().await.unwrap();
    cluster.stop().await;
}

/// A cluster of ten nodes.
async fn ten_nodes(world: &SimWorld) -> (Cluster, Vec<Machine>) {
    let (_members, seen) = watch::channel(Members::new());
    let cluster = boot(world, seen).await;
    let mut machines = Vec::new();
    for n in 1..=10 {
        let machine = machine(world, n).await;
        register(&cluster, &machine.node).await;
        machines.push(machine);
    }
    (cluster, machines)
}

fn count(view: &Snapshot, status: NodeStatus) -> usize {
    let nodes = view.nodes();
    nodes.iter().filter(|n| n.status == status).count()
}

/// The open polls of healthy clients.
fn open_polls(cluster: &Cluster, machines: &[Machine]) -> Vec<OpenPoll> {
    let heartbeats = &cluster.server.ctx.heartbeats;
    let nodes = machines.iter().map(|m| m.node.id);
    nodes.map(|id| heartbeats.open_poll(id)).collect()
}

/// Six of ten agents crash at once: they get more time to return than a single one.
#[tokio::test(start_paused = true)]
async fn many_agents_that_crash_at_once_are_marked_down_later() {
    let world = SimWorld::new(8);
    let (cluster, machines) = ten_nodes(&world).await;
    let _polls = open_polls(&cluster, &machines[6..]);
    for machine in machines.into_iter().take(6) {
        machine.rpc.stop().await.unwrap();
    }
    let clock = cluster.server.ctx.env.clock.clone();
    let start = clock.now();
    let all_unreachable =
        |view: &Snapshot| (count(view, NodeStatus::Unreachable) == 6).then_some(());
    cluster.until("all are unreachable", all_unreachable).await;
    let one_down = |view: &Snapshot| (count(view, NodeStatus::Down) > 0).then_some(());
    cluster.until("one is marked down", one_down).await;
    let took = clock.now() - start;
    assert!(took >= MASS_FAILURE_DELAY, "{took:?}");
    cluster.stop().await;
}

/// Six of ten machines lose power at once: the leader waits before it marks them all down.
#[tokio::test(start_paused = true)]
async fn many_machines_that_fail_at_once_are_marked_down_later() {
    let world = SimWorld::new(6);
    let (cluster, machines) = ten_nodes(&world).await;
    let _polls = open_polls(&cluster, &machines[6..]);
    for n in 1..=6 {
        world.network().power_off(&format!("n{n}"));
    }
    let six_missing = |view: &Snapshot| (count(view, NodeStatus::Ready) == 4).then_some(());
    cluster.until("unreachable or down", six_missing).await;
    let view = cluster.raft.store().snapshot();
    let (unreachable, down) = (
        count(&view, NodeStatus::Unreachable),
        count(&view, NodeStatus::Down),
    );
    assert!(
        unreachable >= 2 && down <= 4,
        "{unreachable} unreachable, {down} down"
    );

    let clock = cluster.server.ctx.env.clock.clone();
    let start = clock.now();
    let all_down = |view: &Snapshot| (count(view, NodeStatus::Down) == 6).then_some(());
    cluster.until("all down", all_down).await;
    let took = clock.now() - start;
    assert!(
        took >= MASS_FAILURE_DELAY - Duration::from_secs(5),
        "{took:?}"
    );
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_responds_stays_ready_even_if_gossip_reports_it_as_failed() {
    let world = SimWorld::new(5);
    let (members, seen) = watch::channel(Members::new());
    let mut cluster = boot(&world, seen).await;
    let one = machine(&world, 1).await;
    cluster.client_on(one.node.clone()).await;
    let record = record(one.node.id, one.node.rpc_addr);
    let status = MemberStatus::Failed;
    members.send_replace(Members::from([(record.id, Member { record, status })]));
    let clock = cluster.server.ctx.env.clock.clone();
    clock.sleep(HEARTBEAT_TIMEOUT * 2).await;
    let view = cluster.raft.store().snapshot();
    assert_eq!(view.node(one.node.id).unwrap().status, NodeStatus::Ready);
    cluster.stop().await;
    one.rpc.stop().await.unwrap();
}
