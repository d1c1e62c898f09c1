//! Names of other domains.

use super::*;
use crate::dns::socket::{REQUESTS_MAX, read_framed};

const HOST: &str = "127.0.0.1:0";

#[tokio::test(start_paused = true)]
async fn other_names_are_refused_where_the_resolver_of_the_machine_asks() {
    let world = World::start(Vec::new());
    let response = world.ask(HOST, "example.com.", RecordType::A).await;
    assert_eq!(response.response_code, ResponseCode::Refused);
    assert!(!response.recursion_available && !response.authoritative);
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn recursors_get_other_names() {
    let recursor = addr("10.0.0.9:5353");
    let world = World::start_at("127.0.0.1:8600", &[recursor], Vec::new());
    let udp = world.env.net.bind_udp(recursor).await.unwrap();
    let answers = async {
        let mut buffer = vec![0; 512];
        let (length, from) = udp.recv_from(&mut buffer).await.unwrap();
        let response = Message::from_vec(&buffer[..length])
            .unwrap()
            .into_response();
        udp.send_to(&response.to_vec().unwrap(), from)
            .await
            .unwrap();
    };
    let ((), response) = tokio::join!(answers, world.ask(HOST, "example.com.", RecordType::A));
    assert_eq!(response.response_code, ResponseCode::NoError);
    world.tasks.shutdown().await;
}

#[test]
fn no_request_is_passed_to_where_it_may_come_from() {
    let gateways = BTreeSet::from([IpAddr::from([172, 18, 0, 1])]);
    for (from, own, other, expected) in [
        ("127.0.0.1", "127.0.0.1:53", "127.0.0.1:53", true),
        ("127.0.0.1", "0.0.0.0:53", "127.0.0.1:53", true),
        ("127.0.0.1", "127.0.0.1:53", "127.0.0.53:53", true),
        ("10.0.0.1", "10.0.0.1:53", "127.0.0.53:53", true),
        ("172.18.0.2", "172.18.0.1:53", "172.18.0.1:53", true),
        ("127.0.0.1", "127.0.0.1:8600", "127.0.0.1:53", false),
        // Tasks and other machines need the resolver of this one.
        ("172.18.0.2", "172.18.0.1:53", "127.0.0.53:53", false),
        ("10.0.0.2", "10.0.0.1:53", "127.0.0.53:53", false),
    ] {
        let found = forward::comes_back(addr(other), addr(own), &gateways, from.parse().unwrap());
        assert_eq!(found, expected, "{from} {own} {other}");
    }
}

#[tokio::test(start_paused = true)]
async fn names_of_the_cluster_do_not_wait_for_a_silent_name_server() {
    let world = World::start_at("127.0.0.1:53", &[], vec![instance("10.0.0.1", 1, "dc1")]);
    let (net, clock) = (&world.env.net, &world.env.clock);
    let _udp = net.bind_udp(addr("10.255.0.53:53")).await.unwrap();
    let _tcp = net.listen(addr("10.255.0.53:53")).await.unwrap();
    world.addresses("web.service.consul.").await;

    let foreign = request("example.com.", RecordType::A).to_vec().unwrap();
    let flood = net.bind_udp(addr(HOST)).await.unwrap();
    for _ in 0..REQUESTS_MAX + 10 {
        flood.send_to(&foreign, world.addr).await.unwrap();
        tokio::task::yield_now().await;
    }
    // The clock is simulated: it only moves while everything waits.
    let start = clock.now();
    assert_eq!(world.addresses("web.service.consul.").await, ["10.0.0.1"]);
    assert!(clock.now() - start < Duration::from_secs(1));

    let mut conn = net.connect(world.addr, RETRY).await.unwrap();
    let own = request("web.service.consul.", RecordType::A)
        .to_vec()
        .unwrap();
    let both = [forward::framed(&foreign), forward::framed(&own)].concat();
    conn.write_all(&both).await.unwrap();
    for expected in [ResponseCode::NoError, ResponseCode::ServFail] {
        let response = Message::from_vec(&read_framed(&mut conn).await.unwrap()).unwrap();
        assert_eq!(response.response_code, expected);
    }
    world.tasks.shutdown().await;
}
