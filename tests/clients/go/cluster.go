package main

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/hashicorp/nomad/api"
)

func operator(c *api.Client) {
	all := c.Operator()
	server := value(all.RaftGetConfiguration(nil)).Servers[0]
	holds(server.Leader && server.Voter, "it leads")
	ok(all.RaftTransferLeadershipByID(server.ID, nil))
	ok(all.RaftTransferLeadershipByAddress(server.Address, nil))
	contains(refusal(all.RaftRemovePeerByID("00000000-0000-0000-0000-000000000001", nil)), "was not found")
	contains(refusal(all.RaftRemovePeerByAddress(server.Address, nil)), "400 ") // Nomad takes only ids
	config := read(all.AutopilotGetConfiguration(nil))
	config.MaxTrailingLogs = 77
	done(all.AutopilotSetConfiguration(config, nil))
	equal(read(all.AutopilotGetConfiguration(nil)).MaxTrailingLogs, uint64(77))
	equal(read(all.AutopilotCASConfiguration(config, nil)), false)
	equal(read(all.AutopilotServerHealth(nil)).Servers[0].ID, server.ID)
	contains(string(value(all.Metrics(nil))), "Gauges")
	holds(len(read(all.MetricsSummary(nil)).Gauges) > 0, "there are gauges")

	saved := value(io.ReadAll(value(all.Snapshot(nil))))
	read(all.SchedulerSetConfiguration(&api.SchedulerConfiguration{SchedulerAlgorithm: "spread"}, nil))
	done(all.SnapshotRestore(bytes.NewReader(saved), nil))
	equal(read(all.SchedulerGetConfiguration(nil)).SchedulerConfig.SchedulerAlgorithm, api.SchedulerAlgorithmBinpack)
	ok(c.System().ReconcileSummaries())
	ok(c.System().GarbageCollect())
}

func upgradeCheck(c *api.Client) {
	holds(read(c.Operator().UpgradeCheckVaultWorkloadIdentity(nil)).Ready(), "no job needs a Vault token")
}

func nodeIdentity(c *api.Client) {
	all, id := c.Nodes().Identity(), read(c.Nodes().List(nil))[0].ID
	claims := func() map[string]any { return value(all.Get(&api.NodeIdentityGetRequest{NodeID: id}, nil)).Claims }
	first := claims()
	equal([]any{first["nomad_node_id"], first["nomad_node_pool"]}, []any{id, "default"})
	value(all.Renew(&api.NodeIdentityRenewRequest{NodeID: id}, nil))
	eventually("it is replaced", func() bool { return claims()["jti"] != first["jti"] })
}

func nodeClients(c *api.Client) {
	id := read(c.Nodes().List(nil))[0].ID
	for _, direct := range []*api.Client{
		value(c.GetNodeClient(id, nil)),
		value(c.GetNodeClientWithTimeout(id, time.Minute, nil)),
	} {
		equal(direct.Address(), c.Address())
	}
}

func pools(c *api.Client) {
	all := c.NodePools()
	done(all.Register(&api.NodePool{Name: "gpu", Description: "d"}, nil))
	equal(read(all.Info("gpu", nil)).Description, "d")
	equal(len(read(all.PrefixList("g", nil))), 1)
	equal(len(read(all.ListJobs("gpu", nil))), 0)
	equal(len(read(all.ListNodes("default", nil))), 1)
	done(all.Delete("gpu", nil))
	equal(len(read(all.List(nil))), 2)
}

func nodes(c *api.Client) {
	all := c.Nodes()
	id := read(all.List(nil))[0].ID
	equal(len(read(all.PrefixList(id[:8]))), 1)
	withResources := &api.QueryOptions{Params: map[string]string{"resources": "true"}}
	holds(read(all.PrefixListOpts(id[:8], withResources))[0].NodeResources.Memory.MemoryMB > 0, "it has memory")
	equal(read(all.Allocations(id, nil))[0].NodeID, id)
	holds(value(all.Stats(id, nil)).Memory.Total > 0, "it has memory")
	equal(len(value(all.CSIVolumes(id, nil))), 0)
	value(all.Meta().Apply(&api.NodeMetaApplyRequest{NodeID: id, Meta: map[string]*string{"rack": new("r1")}}, nil))
	equal(value(all.Meta().Read(id, nil)).Meta["rack"], "r1")
	read(all.ForceEvaluate(id, nil))
	value(all.ToggleEligibility(id, false, nil))
	equal(read(all.Info(id, nil)).SchedulingEligibility, "ineligible")
	drain := value(all.UpdateDrain(id, &api.DrainSpec{Deadline: -1}, false, nil))
	for message := range all.MonitorDrain(context.Background(), id, drain.LastIndex, false) {
		holds(message.Level != api.MonitorMsgLevelError, message.Message)
	}
	equal(read(all.Info(id, nil)).LastDrain.Status, api.DrainStatusComplete)
	// Otherwise, its replacement would start while the node is purged.
	read(c.Jobs().Deregister("web", true, nil))
	value(all.UpdateDrainOpts(id, &api.DrainOptions{MarkEligible: true}, nil))
	equal(read(all.Info(id, nil)).SchedulingEligibility, "eligible")
	ok(all.GC(id, nil))
	holds(read(all.Purge(id, nil)).NodeModifyIndex > drain.LastIndex, "it is purged")
}
