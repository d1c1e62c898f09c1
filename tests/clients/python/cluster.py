"""The agent, its node and the cluster."""

from nomad.api import exceptions

from check import equal, eventually, refused, refused_by_name


def agent(api):
    [member] = api.agent.get_members()["Members"]
    equal(api.agent.get_agent()["member"]["Name"], member["Name"])
    leader = api.status.leader.get_leader()
    equal(api.status.peers.get_peers(), [leader])
    assert leader in api.status.leader and leader in api.status.peers and "nope" not in api.status.peers
    equal(len(api.status.leader), len(leader))
    equal(([peer for peer in api.status.peers], len(api.status.peers), api.status.peers[leader]), ([leader], 1, leader))
    equal(api.operator.get_configuration()["Servers"][0]["Address"], leader)
    assert "by address" in refused(exceptions.BadRequestNomadException, api.operator.delete_peer, leader)
    equal(api.agent.force_leave("nobody"), 200)
    equal(api.regions.get_regions(), ["global"])
    assert "global" in api.regions and "nope" not in api.regions
    equal(([region for region in api.regions], len(api.regions), api.regions["global"]), (["global"], 1, "global"))
    assert "Gauges" in api.metrics.get_metrics()
    assert api.system.initiate_garbage_collection() and api.system.reconcile_summaries()


def joining(api):
    [member] = api.agent.get_members()["Members"]
    equal(api.agent.join_agent(f"{member['Addr']}:{member['Port']}")["num_joined"], 1)


def servers(api):
    leader = api.status.leader.get_leader()
    equal(api.agent.update_servers([leader]), 200)
    equal(api.agent.get_servers(), [leader])


def sentinel(api):
    refused_by_name(api.sentinel.get_policies)
    refused_by_name(api.sentinel.get_policy, "rule")
    refused_by_name(api.sentinel.create_policy, "rule", {"Name": "rule"})
    refused_by_name(api.sentinel.update_policy, "rule", {"Name": "rule"})
    refused_by_name(api.sentinel.delete_policy, "rule")


def nodes(api):
    node = api.nodes.get_nodes()[0]["ID"]
    assert api.client.stats.read_stats(node)["Memory"]["Total"] > 0
    assert all(alloc["NodeID"] == node for alloc in api.node.get_allocations(node))
    assert "EvalIDs" in api.node.evaluate_node(node)
    api.node.eligible_node(node, ineligible=True)
    equal(api.node.get_node(node)["SchedulingEligibility"], "ineligible")
    # This form is that of Nomad before 1.1.
    refused(exceptions.BadRequestNomadException, api.node.drain_node, node, True)
    api.node.drain_node_with_spec(node, {"Deadline": -1})
    eventually(lambda: api.node[node]["LastDrain"]["Status"] == "complete")
    assert api.node.purge_node(node)["NodeModifyIndex"] > 0


SUBJECTS = [agent, joining, servers, sentinel, nodes]
