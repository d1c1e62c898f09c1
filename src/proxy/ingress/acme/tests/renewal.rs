use super::*;

/// The example of RFC 9773, 4.1.
const FIRST_ID: &str = "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE";

fn advise(world: &World, from: Duration, length: Duration) {
    let start = later(now(&world.env), from);
    world.ca.state.lock().window = Some((start, later(start, length)));
}

#[tokio::test(start_paused = true)]
async fn without_advice_a_third_of_the_time_is_left() {
    let world = World::new().await;
    let _ingress = world.start().await;
    world.pass(60 * DAY - HOUR).await;
    assert_eq!(world.ca.ordered().len(), 1);
    world.pass(2 * HOUR).await;
    assert_eq!(world.ca.ordered().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_certificate_is_replaced_within_the_window_of_its_authority() {
    let world = World::new().await;
    advise(&world, 59 * DAY, DAY);
    let _both = [world.start().await, world.start().await];
    world.pass(3 * DAY + HOUR).await;
    advise(&world, DAY, HOUR);
    world.pass(DAY).await;
    assert_eq!(world.ca.ordered().len(), 1);
    // They keep this advice until they ask again.
    advise(&world, 59 * DAY, DAY);
    world.pass(HOUR + MINUTE).await;
    assert_eq!(world.ca.ordered().len(), 2);
    assert_eq!(world.ca.state.lock().orders[1]["replaces"], FIRST_ID);
}

#[tokio::test(start_paused = true)]
async fn an_authority_that_always_urges_causes_one_order_a_day() {
    let world = World::new().await;
    advise(&world, Duration::ZERO, Duration::from_secs(1));
    let _ingress = world.start().await;
    assert_eq!(world.ca.ordered().len(), 2);
    world.pass(2 * DAY + HOUR).await;
    assert_eq!(world.ca.ordered().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_refused_replacement_is_ordered_as_a_new_certificate() {
    let world = World::new().await;
    world.ca.state.lock().refuses_replaces = true;
    advise(&world, Duration::ZERO, Duration::from_secs(1));
    let _ingress = world.start().await;
    let state = world.ca.state.lock();
    let replaced = state.orders.iter().map(|order| order["replaces"].as_str());
    assert_eq!(Vec::from_iter(replaced), [None, Some(FIRST_ID), None]);
    assert_eq!(world.variables.below(FAILURES), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn another_directory_replaces_a_certificate_which_serves_until_then() {
    let world = World::new().await;
    let old = world.start().await;
    let other = Authority::start(&world.env, "10.0.0.6").await;
    other.state.lock().fails_validation = true;
    let new = world.start_with(config(&other)).await;
    assert_eq!(new.issuer(HOST), "CN=10.0.0.5");
    other.state.lock().fails_validation = false;
    world.pass(DAY).await;
    // The ingress that is not restarted yet does not undo it.
    assert_eq!([old.issuer(HOST), new.issuer(HOST)], ["CN=10.0.0.6"; 2]);
    assert_eq!([world.ca.ordered().len(), other.ordered().len()], [1, 2]);

    drop((old, new));
    let back = world.start().await;
    assert_eq!(back.issuer(HOST), "CN=10.0.0.5");
    assert_eq!(world.ca.state.lock().registrations.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn what_older_versions_stored_is_used_and_replaced_alike() {
    let world = World::new().await;
    drop(world.start().await);
    let mut account = world.variables.get(ACCOUNT).unwrap();
    account
        .0
        .retain(|name, _| ["credentials", "directory"].contains(&name.as_str()));
    world.variables.put(ACCOUNT, account);
    world.store(CERTIFICATE, HOST);
    world.store(&format!("{PATH}z~org"), "z.org");
    world.store(&format!("{PATH}own"), "own.org");
    let rule =
        format!("web.rule=Host(`{HOST}`) || Host(`z.org`) || Host(`own.org`) || Host(`new.org`)");
    world.route(&[&rule, "web.tls=true"]);
    drop(world.start().await);
    assert_eq!(world.ca.ordered(), [HOST, "new.org"]);
    assert_eq!(world.ca.state.lock().registrations.len(), 1);

    let other = Authority::start(&world.env, "10.0.0.6").await;
    let ingress = world.start_with(config(&other)).await;
    assert_eq!(other.ordered(), ["new.org", HOST, "z.org"]);
    assert_eq!(ingress.issuer("own.org"), "CN=10.0.0.5");
}

#[tokio::test(start_paused = true)]
async fn a_variable_of_the_operator_is_never_replaced() {
    let world = World::new().await;
    drop(world.start().await);
    // The operator edits the variable of the ordered one, and leaves its other items.
    let mut items = world.variables.get(CERTIFICATE).unwrap();
    items.0.extend(world.store(CERTIFICATE, HOST).0);
    world.variables.put(CERTIFICATE, items.clone());
    let other = Authority::start(&world.env, "10.0.0.6").await;
    let ingress = world.start_with(config(&other)).await;
    assert_eq!(other.ordered(), [""; 0]);

    // Near its end, another one is ordered beside it.
    world.pass(61 * DAY).await;
    assert_eq!(ingress.issuer(HOST), "CN=10.0.0.6");
    assert_eq!(world.variables.get(CERTIFICATE), Some(items));
}
