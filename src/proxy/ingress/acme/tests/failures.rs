use super::*;

const FAILURE: &str = "ingress/acme/failures/shop~tumen~org";

fn failure(world: &World, path: &str) -> Failure {
    Failure::read(&world.variables.get(path).unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn five_ingresses_and_their_restarts_make_one_attempt() {
    let world = World::new().await;
    world.ca.state.lock().fails_validation = true;
    let mut attempts = Vec::new();
    for _ in 0..6 {
        let _all = [(); 5].map(|()| world.spawn(config(&world.ca)));
        world.pass(10 * MINUTE).await;
        attempts.push(world.ca.ordered().len());
    }
    // After pauses of 15 and 30 minutes.
    assert_eq!(attempts, [1, 2, 2, 2, 3, 3]);
    let failure = failure(&world, FAILURE);
    assert_eq!((failure.host.as_str(), failure.attempts), (HOST, 3));
    assert_eq!(
        failure.reason,
        "the CA could not validate the host: connection refused"
    );
}

#[tokio::test(start_paused = true)]
async fn an_attempt_counts_although_its_agent_stops() {
    let world = World::new().await;
    world.ca.state.lock().never_validates = true;
    for _ in 0..10 {
        drop(world.start().await);
        world.variables.expire_locks();
    }
    assert_eq!(world.ca.ordered(), [HOST]);
}

#[tokio::test(start_paused = true)]
async fn deleting_a_failure_or_changing_the_configuration_causes_an_attempt() {
    let world = World::new().await;
    world.ca.state.lock().fails_validation = true;
    drop(world.start().await);
    let changed = AcmeConfig {
        email: "ops@tumen.org".to_string(),
        ..config(&world.ca)
    };
    let ingress = world.start_with(changed).await;
    assert_eq!(world.ca.ordered().len(), 2);

    world.ca.state.lock().fails_validation = false;
    world.variables.delete(FAILURE);
    world.pass(MINUTE).await;
    assert_eq!(ingress.issuer(HOST), "CN=10.0.0.5");
    assert_eq!(world.variables.below("ingress/acme/"), ["account"]);
}

#[tokio::test(start_paused = true)]
async fn retry_after_holds_for_all_ingresses() {
    for (status, kind, is_date, path) in [
        (429, "rateLimited", false, FAILURE),
        (429, "rateLimited", true, FAILURE),
        (503, "serverInternal", false, "ingress/acme/failures/ca"),
    ] {
        let world = World::new().await;
        let date = later(now(&world.env), 5 * HOUR).strftime("%a, %d %b %Y %T GMT");
        let wait = if is_date {
            date.to_string()
        } else {
            "18000".to_string()
        };
        world.ca.state.lock().refusal = Some((status, kind, wait));
        drop(world.start().await);
        assert!(failure(&world, path).reason.contains(kind));
        world.ca.state.lock().refusal = None;
        let ingress = world.start().await;
        world.pass(5 * HOUR - 3 * MINUTE).await;
        assert_eq!(world.ca.ordered().len(), 1);
        world.pass(2 * MINUTE).await;
        assert_eq!(ingress.issuer(HOST), "CN=10.0.0.5");
        assert_eq!(world.variables.below(FAILURES), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_authority_that_does_not_answer_is_tried_again_soon() {
    let world = World::new().await;
    let late = AcmeConfig {
        directory: "http://10.0.0.6/dir".to_string(),
        ..config(&world.ca)
    };
    let ingress = world.start_with(late).await;
    let failure = failure(&world, "ingress/acme/failures/ca");
    assert!(
        failure.reason.starts_with("the CA cannot be reached: "),
        "{failure:?}"
    );
    let _ca = Authority::start(&world.env, "10.0.0.6").await;
    world.pass(2 * MINUTE).await;
    assert_eq!(ingress.issuer(HOST), "CN=10.0.0.6");
}

#[tokio::test(start_paused = true)]
async fn the_failure_of_a_host_outlasts_its_route_for_a_while() {
    let world = World::new().await;
    world.ca.state.lock().fails_validation = true;
    let _ingress = world.start().await;
    let routes = world.routes.send_replace(Arc::default());
    world.pass(MINUTE).await;
    world.routes.send_replace(routes);
    world.pass(MINUTE).await;
    assert_eq!(world.ca.ordered().len(), 1);
    world.routes.send_replace(Arc::default());
    world.pass(2 * HOUR).await;
    assert_eq!(world.variables.below(FAILURES), [""; 0]);
}
