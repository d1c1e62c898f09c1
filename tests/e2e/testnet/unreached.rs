//! Tests a client that gossip does not reach.

use crate::agents::{Agent, get_json};
use crate::nets::wait_for;
use crate::ports::free_ports;

/// The server advertises a wrong Serf address. The client works with RPC alone, and its node
/// reports this.
#[test]
fn a_client_without_gossip_works_and_reports_it() {
    let dir = tempfile::tempdir().unwrap();
    let [http, rpc, serf, unused, c_http, c_rpc, c_serf] = free_ports();
    let server = format!(
        "ports {{\n http = {http}\n rpc = {rpc}\n serf = {serf}\n}}\n\
         advertise {{\n serf = \"127.0.0.1:{unused}\"\n}}\nserver {{\n enabled = true\n}}\n"
    );
    let client = format!(
        "ports {{\n http = {c_http}\n rpc = {c_rpc}\n serf = {c_serf}\n}}\n\
         client {{\n enabled = true\n servers = [\"127.0.0.1:{rpc}\"]\n \
         options = {{ \"driver.allowlist\" = \"mock_driver\" }}\n}}\n"
    );
    let _server = Agent::start(dir.path(), "s", &server);
    let _client = Agent::start(dir.path(), "c", &client);
    wait_for("its node reports it", || {
        let nodes = get_json(&format!("http://127.0.0.1:{http}/v1/nodes"))?;
        let id = nodes[0]["ID"].as_str()?;
        let node = get_json(&format!("http://127.0.0.1:{http}/v1/node/{id}"))?;
        let reported = node["Attributes"]["unique.network.gossip"] == "none";
        let events = node["Events"].as_array()?;
        let last = events.last()?["Message"].as_str()?;
        (reported
            && node["Status"] == "ready"
            && last.starts_with("Node not reached by the gossip"))
        .then_some(())
    });
}
