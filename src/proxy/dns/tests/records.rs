//! The records of the cluster's domains.

use hickory_proto::op::Edns;
use hickory_proto::rr::Record;

use super::*;

const HOST: &str = "127.0.0.1:0";

fn service(name: &str, address: &str) -> ServiceRegistration {
    ServiceRegistration {
        name: name.to_string(),
        ..instance(address, 1, "dc1")
    }
}

fn texts(records: &[Record]) -> Vec<String> {
    let text = |r: &Record| format!("{} {} {}", r.name.to_ascii(), r.record_type(), r.data);
    records.iter().map(text).collect()
}

impl World {
    async fn answers(&self, name: &str, kind: RecordType) -> Vec<String> {
        texts(&self.ask(HOST, name, kind).await.answers)
    }
}

#[tokio::test(start_paused = true)]
async fn any_spelling_finds_a_service_and_is_echoed() {
    let mut proxy = service("MyApp-sidecar-proxy", "10.0.0.1");
    proxy.port += 1;
    let world = World::start(vec![service("MyApp", "10.0.0.1"), proxy]);
    for name in ["myapp.service.consul.", "mYaPP.SerVice.DC1.cOnsul."] {
        let found = world.answers(name, RecordType::A).await;
        assert_eq!(found, [format!("{name} A 10.0.0.1")]);
    }
    assert_eq!(world.addresses("MYAPP.virtual.consul.").await.len(), 1);
    assert_eq!(world.cluster.reads.lock().len(), 2, "one for each service");
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_host_name_as_the_address_is_an_alias() {
    let world = World::start(vec![
        service("web", "10.0.0.1"),
        service("alias", "web.service.consul"),
        service("db", "db.example.com"),
        service("short", "localhost"),
        service("mixed", "10.0.0.2"),
        service("mixed", "alias.service.consul"),
        service("mixed", "mixed.service.consul"),
        service("circle", "circle.service.consul"),
    ]);
    assert_eq!(
        world.answers("alias.service.consul.", RecordType::A).await,
        [
            "alias.service.consul. CNAME web.service.consul.",
            "web.service.consul. A 10.0.0.1"
        ]
    );
    for kind in [RecordType::A, RecordType::CNAME, RecordType::TXT] {
        let found = world.answers("db.service.consul.", kind).await;
        assert_eq!(found, ["db.service.consul. CNAME db.example.com."]);
    }
    let found = world.answers("db.service.consul.", RecordType::SRV).await;
    assert_eq!(found, ["db.service.consul. SRV 1 1 8080 db.example.com."]);
    assert_eq!(
        world.addresses("short.service.consul.").await,
        ["127.0.0.1"]
    );
    let mixed = world.addresses("mixed.service.consul.").await;
    assert_eq!(mixed, ["10.0.0.2", "10.0.0.1"]);
    let circle = world
        .ask(HOST, "circle.service.consul.", RecordType::A)
        .await;
    assert_eq!(circle.response_code, ResponseCode::ServFail);
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn names_above_others_exist_without_records() {
    let mut web = service("web", "10.0.0.1");
    web.tags = vec!["v1.2".to_string()];
    let world = World::start(vec![web]);
    let (ok, none) = (ResponseCode::NoError, ResponseCode::NXDomain);
    for (name, kind, code) in [
        ("consul.", RecordType::A, ok),
        ("service.consul.", RecordType::A, ok),
        ("node.DC1.consul.", RecordType::NS, ok),
        ("dc1.consul.", RecordType::SOA, ok),
        ("_tcp.service.consul.", RecordType::SRV, ok),
        ("2.web.service.consul.", RecordType::A, ok),
        ("web.service.consul.", RecordType::TXT, ok),
        ("alpha.node.consul.", RecordType::SRV, ok),
        ("3.web.service.consul.", RecordType::A, none),
        ("service.dc9.consul.", RecordType::A, none),
    ] {
        let response = world.ask(HOST, name, kind).await;
        assert_eq!(
            (response.response_code, response.answers.len()),
            (code, 0),
            "{name}"
        );
        let soa = "consul. SOA ns.consul. hostmaster.consul. 1 3600 600 86400 0";
        assert_eq!(texts(&response.authorities), [soa], "{name}");
    }
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn the_domains_have_a_name_server_and_nodes_a_reverse_name() {
    let world = World::start(Vec::new());
    let soa = "nomad. SOA ns.nomad. hostmaster.nomad. 1 3600 600 86400 0";
    assert_eq!(world.answers("nomad.", RecordType::SOA).await, [soa]);
    let servers = world.ask(HOST, "consul.", RecordType::NS).await;
    assert_eq!(texts(&servers.answers), ["consul. NS ns.consul."]);
    assert_eq!(texts(&servers.additionals), ["ns.consul. A 127.0.0.1"]);
    assert_eq!(world.addresses("ns.consul.").await, ["127.0.0.1"]);

    let found = world
        .answers("7.0.0.10.in-addr.arpa.", RecordType::PTR)
        .await;
    assert_eq!(found, ["7.0.0.10.in-addr.arpa. PTR Alpha.node.dc1.consul."]);
    let other = world
        .ask(HOST, "8.0.0.10.in-addr.arpa.", RecordType::PTR)
        .await;
    assert_eq!(other.response_code, ResponseCode::Refused);
    world.tasks.shutdown().await;
}

/// RFC 6891, 6.1.3.
#[tokio::test(start_paused = true)]
async fn a_newer_version_of_edns_is_refused() {
    let world = World::start(vec![service("web", "10.0.0.1")]);
    let mut request = request("web.service.consul.", RecordType::A);
    let mut edns = Edns::new();
    edns.set_version(1);
    request.set_edns(edns);
    let response = world.send(HOST, request).await;
    assert_eq!(u16::from(response.response_code), 16);
    assert_eq!(response.edns.as_ref().map(Edns::version), Some(0));
    assert!(response.answers.is_empty());
    world.tasks.shutdown().await;
}

/// Threat: consul-name
#[tokio::test(start_paused = true)]
async fn the_service_consul_is_the_agent_that_serves_its_api() {
    let world = World::start(vec![service("consul", "10.0.0.9")]);
    let found = world.addresses("consul.service.consul.").await;
    assert_eq!(found, ["10.0.0.7"]);
    world.tasks.shutdown().await;
}
