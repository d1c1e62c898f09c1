//! Requests while a route has no instance, and behind a load balancer that ends TLS.

use super::*;

const SHOP: &str = "routers.web.rule=Host(`shop.example`)";

#[tokio::test(start_paused = true)]
async fn a_request_waits_until_the_promoted_canary_has_its_tags() {
    let canary = tagged("10.0.0.2", &["routers.canary.rule=Host(`canary.example`)"]);
    let world = World::start(vec![tagged("10.0.0.1", &[SHOP]), canary.clone()]).await;
    world.serve("10.0.0.2").await;
    world.cluster.set(vec![canary]);
    world.env.clock.sleep(Duration::from_millis(1)).await;
    let promote = async {
        world.env.clock.sleep(Duration::from_millis(1500)).await;
        world.cluster.set(vec![tagged("10.0.0.2", &[SHOP])]);
    };
    let start = world.env.clock.now();
    let (response, ()) = tokio::join!(world.get("/", ""), promote);
    assert!(response.contains("from 10.0.0.2"), "{response}");
    assert!(world.env.clock.now() - start < Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn a_host_without_instances_is_unavailable_until_its_job_is_stopped() {
    let world = World::start(vec![tagged("10.0.0.1", &[SHOP])]).await;
    world.cluster.set(Vec::new());
    world.env.clock.sleep(Duration::from_secs(600)).await;
    let response = world.get("/", "").await;
    assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
    world.cluster.stopped.send_replace(true);
    world.env.clock.sleep(Duration::from_millis(1)).await;
    assert_eq!(world.get("/", "").await, "there is no route");
}

#[tokio::test(start_paused = true)]
async fn only_a_trusted_proxy_can_say_that_a_request_had_tls() {
    for (trusted, status) in [("0.0.0.0/0", "200"), ("192.0.2.1", "308")] {
        let cluster = Arc::new(FakeServers::default());
        cluster.set(vec![tagged("10.0.0.1", &[SHOP, "routers.web.tls=true"])]);
        let mut settings = Settings::default();
        settings.limits.trusted_proxies = vec![trusted.parse().unwrap()];
        let world = World::start_with(cluster, settings).await;
        world.serve("10.0.0.1").await;
        let response = world.get("/", "X-Forwarded-Proto: https\r\n").await;
        assert_eq!(&response[9..12], status, "{response}");
    }
}

/// The catalog still has the old instance, whose port is closed.
#[tokio::test(start_paused = true)]
async fn a_request_that_no_old_instance_takes_goes_to_the_promoted_canary() {
    let canary = tagged("10.0.0.2", &[]);
    let world = World::start(vec![tagged("10.0.0.1", &[SHOP]), canary]).await;
    world.serve("10.0.0.2").await;
    let promote = async {
        world.env.clock.sleep(Duration::from_millis(500)).await;
        world.cluster.set(vec![tagged("10.0.0.2", &[SHOP])]);
    };
    let (response, ()) = tokio::join!(world.get("/", ""), promote);
    assert!(response.contains("from 10.0.0.2"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_until_the_only_instance_is_healthy_again() {
    let world = World::start(vec![tagged("10.0.0.1", &[SHOP])]).await;
    world.serve("10.0.0.1").await;
    let mut restarting = tagged("10.0.0.1", &[SHOP]);
    restarting.health = tumen_model::service::ServiceHealth::Critical;
    world.cluster.set(vec![restarting]);
    world.env.clock.sleep(Duration::from_millis(1)).await;
    let recover = async {
        world.env.clock.sleep(Duration::from_millis(1500)).await;
        world.cluster.set(vec![tagged("10.0.0.1", &[SHOP])]);
    };
    let (response, ()) = tokio::join!(world.get("/", ""), recover);
    assert!(response.contains("from 10.0.0.1"), "{response}");
}
