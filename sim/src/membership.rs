//! Faults of the Raft group: disputed elections, and operators who transfer leadership or remove,
//! add and replace servers.

use std::time::Duration;

use hyper::Method;
use serde_json::Value;

use tumen_consensus::ServerId;

use crate::cluster::Cluster;
use crate::fault::LEADER;
use crate::http::send_request;

/// How long the other servers may take to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of a membership change.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of voters.
const SERVERS_MAX: usize = 5;

/// Isolates the leader until the other servers have elected a new one. Then, after `delay`,
/// isolates the new leader instead, and cuts the power of its voters. After their restart the
/// voters can only reach the old leader, and must not follow it again.
pub(crate) async fn disputed_election(cluster: &mut Cluster, delay: Duration) {
    let Some(old) = cluster.leader() else { return };
    let others = |cluster: &Cluster, name: &str| {
        let mut others = cluster.names('s');
        others.retain(|other| other != name);
        others
    };
    let cut_off = |cluster: &Cluster, name: &str| {
        let others = others(cluster, name);
        others.iter().for_each(|other| cluster.cut(name, other));
    };
    cut_off(cluster, &old);
    let Some(new) = cluster.next_leader(&old, ELECTION_TIMEOUT).await else {
        return;
    };
    cluster.env.clock.sleep(delay).await;
    cut_off(cluster, &new);
    let mut voters = others(cluster, &new);
    voters.retain(|name| *name != old && cluster.machine(name).is_up());
    for voter in &voters {
        cluster.power_cut(voter).await;
        cluster.network().heal(&old, voter);
    }
    for voter in &voters {
        cluster.start(voter).await;
    }
}

/// Transfers leadership to a server, or to the most up-to-date one.
pub(crate) async fn transfer(cluster: &Cluster, to: Option<&str>) {
    let to = to.and_then(|name| member(cluster, name));
    let query = to.map_or(String::new(), |id| format!("?id={id}"));
    let path = format!("/v1/operator/raft/transfer-leadership{query}");
    operator_request(cluster, Method::PUT, &path).await;
}

/// Removes a server from the group. It may be running.
pub(crate) async fn remove(cluster: &Cluster, name: &str) {
    if let Some(id) = member(cluster, name) {
        let path = format!("/v1/operator/raft/peer?id={id}");
        operator_request(cluster, Method::DELETE, &path).await;
    }
}

/// Starts another server, which joins the group.
pub(crate) async fn add(cluster: &mut Cluster) {
    if cluster.names('s').len() < SERVERS_MAX {
        let name = cluster.add_server();
        cluster.start(&name).await;
    }
}

/// Replaces a server's disk if all servers are voters. With another server missing, acknowledged
/// writes could be lost.
pub(crate) async fn replace_disk(cluster: &mut Cluster, name: &str) {
    if cluster.names('s').len() > 2 && cluster.all_servers_vote() {
        cluster.machine_mut(name).lose_disk().await;
        cluster.start(name).await;
    }
}

/// Id of the newest member with this name, as the leader knows it.
fn member(cluster: &Cluster, name: &str) -> Option<ServerId> {
    let members = cluster.machine(LEADER).consensus()?.members();
    let found = members.iter().rfind(|member| member.name == name);
    found.map(|member| member.id)
}

/// Sends an operator's request to the leader. It may fail.
async fn operator_request(cluster: &Cluster, method: Method, path: &str) {
    let leader = cluster.machine(LEADER);
    let description = format!("{method} {path} of {}", leader.name);
    let request = (method, path, Value::Null);
    let response = send_request(&cluster.env, leader.http(), request, REQUEST_TIMEOUT).await;
    let result = response.map_or_else(|error| error, |r| format!("{} {}", r.status, r.body));
    cluster.trace.add("op", format!("{description}: {result}"));
}
