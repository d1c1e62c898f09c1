//! The cluster, its node, and the objects that belong to no job.

use std::collections::HashMap;

use nomad_client_rs::NomadClient;
use nomad_client_rs::event::{EventTopic, EventType, SubscribeToEventsOptions};
use nomad_client_rs::namespace::{
    CreateNamespaceRequest, ListNamespacesOptions, NamespaceCapabilities,
};
use nomad_client_rs::node::{ListNodesOptions, ReadNodeMetadataOptions, UpdateNodeMetadataRequest};
use nomad_client_rs::variable::{CreateVariableRequest, ListVariablesOptions};

use crate::check::{RUNTIME, default, entry, only, refused, some, wait};
use crate::coverage;

pub fn status(api: &NomadClient) {
    assert_eq!(call!(api.list_peers()), [call!(api.read_leader())]);
}

pub fn namespaces(api: &NomadClient) {
    let drivers = Some(vec!["raw_exec".to_owned()]);
    call!(api.create_namespace(&CreateNamespaceRequest {
        name: "team".to_owned(),
        meta: Some(entry("a", "b")),
        capabilities: Some(NamespaceCapabilities {
            disabled_task_drivers: drivers.clone(),
            ..default()
        }),
        ..default()
    }));
    let found = call!(api.read_namespace("team"));
    let listed = call!(api.list_namespaces(&ListNamespacesOptions { prefix: some("t") }));
    assert_eq!(only(listed), found);
    assert_eq!(found.meta, Some(entry("a", "b")));
    assert_eq!(found.capabilities.unwrap().disabled_task_drivers, drivers);
    call!(api.delete_namespace("team"));
    assert_eq!(
        refused(attempt!(api.read_namespace("team"))),
        "404 Namespace not found"
    );
}

pub fn variables(api: &NomadClient) {
    let variable = CreateVariableRequest {
        namespace: "default".to_owned(),
        path: "app/db".to_owned(),
        items: entry("user", "a"),
    };
    let created = call!(api.create_variable("app/db", &variable));
    assert_eq!(created.items, Some(variable.items));
    assert_eq!(call!(api.read_variable("app/db", &default())), created);
    let below = ListVariablesOptions {
        prefix: some("app/"),
        ..default()
    };
    let listed = only(call!(api.list_variables(&below)));
    assert_eq!((listed.path, listed.items), (some("app/db"), None));
    call!(api.delete_variable("app/db", &default()));
    assert_eq!(
        refused(attempt!(api.read_variable("app/db", &default()))),
        "404 variable not found"
    );
}

/// Needs the job `web`.
pub fn nodes(api: &NomadClient) {
    let with_details = ListNodesOptions {
        resources: Some(true),
        os: Some(true),
        ..default()
    };
    let listed = only(call!(api.list_nodes(&with_details)));
    let id = listed.id.unwrap();
    let node = call!(api.read_node(&id));
    assert_eq!(
        listed.attributes.unwrap()["os.name"],
        node.attributes.unwrap()["os.name"]
    );
    assert_eq!(listed.node_resources.unwrap(), node.node_resources.unwrap());
    assert_eq!(node.drivers.unwrap()["raw_exec"].healthy, Some(true));
    let alloc = only(call!(api.list_node_allocations(&id, &default())));
    assert_eq!(alloc.job.unwrap().id, some("web"));

    for rack in [some("r1"), None] {
        let updated = call!(api.update_node_metadata(&UpdateNodeMetadataRequest {
            node_id: some(&id),
            meta: HashMap::from([("rack".to_owned(), rack.clone())]),
        }));
        let found = call!(api.read_node_metadata(&ReadNodeMetadataOptions { node_id: some(&id) }));
        assert_eq!(found.meta, updated.meta);
        assert_eq!(found.meta.unwrap().remove("rack").flatten(), rack);
    }
}

/// Reads the events of all subjects before it, so that the library decodes every kind of them.
pub fn events(api: &NomadClient) {
    let _context = RUNTIME.enter();
    let (_, mut events) = api.subscribe_to_events(&SubscribeToEventsOptions {
        topics: vec![EventTopic::Service],
        ..default()
    });
    let first = wait(events.recv()).unwrap();
    assert_eq!(first.r#type, Some(EventType::ServiceRegistration));
    assert_eq!(
        first.payload.unwrap().service.unwrap().service_name,
        some("web")
    );

    let (stream, mut events) = api.subscribe_to_events(&default());
    let mut topics = Vec::new();
    loop {
        let Some(event) = wait(events.recv()) else {
            panic!("the stream has ended: {:?}", wait(stream));
        };
        topics.extend(event.topic);
        if event.r#type == Some(EventType::JobDeregistered) && event.key == "web" {
            break;
        }
    }
    for topic in [
        EventTopic::ACLPolicy,
        EventTopic::ACLToken,
        EventTopic::Allocation,
        EventTopic::Deployment,
        EventTopic::Evaluation,
        EventTopic::Node,
    ] {
        assert!(topics.contains(&topic), "{topic:?}");
    }
    coverage::note("subscribe_to_events", true);
}
