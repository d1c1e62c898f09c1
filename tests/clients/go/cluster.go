package main

import (
	"bytes"
	"context"
	"io"

	"github.com/hashicorp/nomad/api"
)

func agent(c *api.Client) {
	own := c.Agent()
	leader := value(c.Status().Leader())
	equal(value(c.Status().Peers()), []string{leader})
	equal(value(c.Status().RegionLeader("north")), leader)
	equal(value(c.Regions().List()), []string{"north"})
	equal([]string{value(own.Region()), value(own.Datacenter())}, []string{"north", "dc1"})
	equal(value(own.Self()).Member.Name, value(own.NodeName()))
	equal(value(own.Members()).Members[0].Status, "alive")
	equal(value(own.Servers()), []string{leader})
	holds(value(own.Health()).Server.Ok, "the server is healthy")
	ok(own.ForceLeave("nobody"))
	stop := make(chan struct{})
	defer close(stop)
	frames, errors := own.Monitor(stop, &api.QueryOptions{Params: map[string]string{"server_id": "leader"}})
	ok(own.Reload(nil, nil)) // which is logged
	select {
	case frame := <-frames:
		equal(frame.FileEvent, "log")
	case err := <-errors:
		ok(err)
	}
}

func operator(c *api.Client) {
	all := c.Operator()
	server := value(all.RaftGetConfiguration(nil)).Servers[0]
	holds(server.Leader && server.Voter, "it leads")
	ok(all.RaftTransferLeadershipByID(server.ID, nil))
	ok(all.RaftTransferLeadershipByAddress(server.Address, nil))
	contains(refusal(all.RaftRemovePeerByID("00000000-0000-0000-0000-000000000001", nil)), "was not found")
	config := read(all.AutopilotGetConfiguration(nil))
	config.MaxTrailingLogs = 77
	done(all.AutopilotSetConfiguration(config, nil))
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
	ok(all.GC(id, nil))
	holds(read(all.Purge(id, nil)).NodeModifyIndex > drain.LastIndex, "it is purged")
}
