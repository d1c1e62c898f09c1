//! Tests a client that gossip does not reach.

use tumen_test_support::free_ports;

use super::client_of;
use crate::harness::{Agent, Role, eventually};

/// The server advertises a wrong Serf address. The client works with RPC alone, and its node
/// reports this.
#[test]
fn a_client_without_gossip_works_and_reports_it() {
    let [unused] = free_ports();
    let config = format!("advertise {{\n serf = \"127.0.0.1:{unused}\"\n}}");
    let server = Agent::started(Role::Server, &config);
    let _client = Agent::started(Role::Unset, &client_of(&server, "mock_driver"));
    eventually("its node reports it", || {
        let nodes = server.try_api("/v1/nodes")?;
        let node = server.try_api(&format!("/v1/node/{}", nodes[0]["ID"].as_str()?))?;
        let reported = node["Attributes"]["unique.network.gossip"] == "none";
        let events = node["Events"].as_array()?;
        let last = events.last()?["Message"].as_str()?;
        (reported
            && node["Status"] == "ready"
            && last.starts_with("Node not reached by the gossip"))
        .then_some(())
    });
}
