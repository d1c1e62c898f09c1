//! Instances that are busy, dead or leaving.

use super::connections::{ALL, OK, respond};
use super::wire::{received, sent};
use super::*;

const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
const POST: &str = "POST / HTTP/1.1\r\nHost: a\r\n\r\n";
const SECOND: Duration = Duration::from_secs(1);

async fn status(client: &mut Conn) -> String {
    read_head(client).await.unwrap()[9..12].to_string()
}

/// An ingress for the instances at 10.0.0.1 and so on, and the port of the first, on the machine `first`.
async fn with_instances(count: u8) -> (World, Box<dyn Listener>) {
    let rule = ["routers.web.rule=PathPrefix(`/`)"];
    let instances = (1..=count).map(|n| tagged(&format!("10.0.0.{n}"), &rule));
    let world = World::start(instances.collect()).await;
    let machine = world.sim.env("first");
    let listener = machine.net.listen(addr("10.0.0.1:8080")).await.unwrap();
    (world, listener)
}

/// The connection of an instance that has responded once.
async fn used(world: &World, listener: &dyn Listener) -> Conn {
    let mut client = sent(world, GET).await;
    let (mut conn, _) = listener.accept().await.unwrap();
    respond(&mut conn, OK).await;
    assert!(received(world, &mut client).await.ends_with("ok"));
    conn
}

/// The connection to a machine that has died stays open.
#[tokio::test(start_paused = true)]
async fn a_dead_machine_does_not_keep_clients_waiting() {
    for dies_before_request in [false, true] {
        let (world, listener) = with_instances(2).await;
        let mut conn = used(&world, &*listener).await;
        // By now the second one has refused a connection, and comes last.
        tokio::join!(world.get("/", ""), respond(&mut conn, OK));
        world.serve("10.0.0.2").await;
        if dies_before_request {
            world.sim.network().power_off("first");
        }
        let mut client = sent(&world, GET).await;
        if !dies_before_request {
            read_head(&mut conn).await.unwrap();
            world.sim.network().power_off("first");
        }
        let responded = timeout(&*world.env.clock, 4 * SECOND, status(&mut client));
        assert_eq!(responded.await.unwrap(), "200");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_a_place_in_a_full_listen_queue() {
    // The second instance refuses connections.
    let (world, listener) = with_instances(2).await;
    let mut waiting = Vec::new();
    while let Ok(conn) = world.env.net.connect(addr("10.0.0.1:8080"), SECOND).await {
        waiting.push(conn);
    }
    assert_eq!(status(&mut sent(&world, POST).await).await, "504");
    let mut client = sent(&world, POST).await;
    world.env.clock.sleep(10 * SECOND).await;
    for _ in waiting {
        listener.accept().await.unwrap();
    }
    let (mut conn, _) = listener.accept().await.unwrap();
    let another = timeout(&*world.env.clock, 20 * SECOND, listener.accept());
    assert!(another.await.is_err());
    respond(&mut conn, OK).await;
    assert_eq!(status(&mut client).await, "200");
}

#[tokio::test(start_paused = true)]
async fn an_instance_may_read_slowly() {
    let (world, listener) = with_instances(1).await;
    let mut conn = used(&world, &*listener).await;
    let mut body = vec![b'a'; 4_000_000];
    let head = format!(
        "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let request = head + str::from_utf8(&body).unwrap();
    let client = async { status(&mut sent(&world, &request).await).await };
    let server = async {
        read_head(&mut conn).await.unwrap();
        world.env.clock.sleep(20 * SECOND).await;
        conn.read_exact(&mut body).await.unwrap();
        conn.write_all(OK.as_bytes()).await.unwrap();
    };
    assert_eq!(tokio::join!(client, server).0, "200");
}

#[tokio::test(start_paused = true)]
async fn a_websocket_outlasts_a_short_failure_of_the_network() {
    let (world, listener) = with_instances(1).await;
    let upgrade = "Upgrade: websocket\r\nConnection: upgrade\r\n\r\n";
    let mut client = sent(&world, &format!("GET / HTTP/1.1\r\nHost: a\r\n{upgrade}")).await;
    let (mut conn, _) = listener.accept().await.unwrap();
    respond(&mut conn, &format!("HTTP/1.1 101 OK\r\n{upgrade}")).await;
    assert_eq!(status(&mut client).await, "101");
    world.sim.network().cut("ingress", "first");
    world.env.clock.sleep(20 * SECOND).await;
    world.sim.network().heal_all();
    conn.write_u8(7).await.unwrap();
    assert_eq!(client.read_u8().await.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_post_avoids_a_connection_that_the_instance_may_be_closing() {
    let (world, listener) = with_instances(1).await;
    let mut old = used(&world, &*listener).await;
    world.env.clock.sleep(2 * SECOND).await;
    let mut client = sent(&world, POST).await;
    assert_eq!(read_head(&mut old).await, None);
    respond(&mut listener.accept().await.unwrap().0, OK).await;
    assert_eq!(status(&mut client).await, "200");
}

#[tokio::test(start_paused = true)]
async fn a_request_passes_any_number_of_instances_that_are_gone() {
    let (world, listener) = with_instances(9).await;
    drop(listener);
    world.serve("10.0.0.5").await;
    assert_eq!(status(&mut sent(&world, POST).await).await, "200");
}

#[tokio::test(start_paused = true)]
async fn a_broken_upload_is_not_held_against_the_instance() {
    let (world, listener) = with_instances(2).await;
    drop(listener);
    world.serve("10.0.0.2").await;
    world.serve("10.0.0.1").await;
    let mut client = sent(
        &world,
        "PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    )
    .await;
    assert_eq!(status(&mut client).await, "400");
    let both = world.get("/", "").await + &world.get("/", "").await;
    assert!(
        both.contains("from 10.0.0.1") && both.contains("from 10.0.0.2"),
        "{both}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_malformed_response_is_not_asked_for_again() {
    let (world, listener) = World::with_instance(&[ALL]).await;
    let mut conn = used(&world, &*listener).await;
    let mut client = sent(&world, GET).await;
    respond(&mut conn, "nonsense\r\n\r\n").await;
    assert!(
        received(&world, &mut client)
            .await
            .starts_with("HTTP/1.1 502 ")
    );
}
