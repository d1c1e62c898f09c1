package main

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/hashicorp/nomad/api"
)

func agent(c *api.Client) {
	leader := value(c.Status().Leader())
	equal(value(c.Status().Peers()), []string{leader})
	equal(value(c.Status().RegionLeader("north")), leader)
	equal(value(c.Regions().List()), []string{"north"})
	// A handle remembers these three after its first request.
	equal([]string{value(c.Agent().Region()), value(c.Agent().Datacenter())}, []string{"north", "dc1"})
	equal(value(c.Agent().NodeName()), value(c.Agent().Self()).Member.Name)
	holds(value(c.Agent().Health()).Server.Ok, "the server is healthy")
}

func members(c *api.Client) {
	own := c.Agent()
	member := value(own.Members()).Members[0]
	equal(member.Status, "alive")
	equal(value(own.Join(fmt.Sprintf("%s:%d", member.Addr, member.Port))), 1)
	closed := value(net.Listen("tcp", "127.0.0.1:0"))
	ok(closed.Close())
	_, err := own.Join(closed.Addr().String())
	contains(fmt.Sprint(err), closed.Addr().String())
	ok(own.ForceLeave("nobody"))
	ok(own.ForceLeaveWithOptions("nobody", api.ForceLeaveOpts{Prune: true}))
	equal(value(own.MembersOpts(&api.QueryOptions{Region: "north"})).Members, []*api.AgentMember{member})
}

func servers(c *api.Client) {
	leader := []string{value(c.Status().Leader())}
	equal(refusal(c.Agent().SetServers(nil)), "400 missing server address")
	ok(c.Agent().SetServers(leader))
	equal(value(c.Agent().Servers()), leader)
}

func gossipKeys(c *api.Client) {
	own := c.Agent()
	keys := func() []string { return slices.Collect(maps.Keys(value(own.ListKeys()).Keys)) }
	first, second := keys()[0], base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{2}, 32))
	equal(value(own.InstallKey(second)).NumNodes, 1)
	equal(value(own.ListKeys()).Keys, map[string]int{first: 1, second: 1})
	value(own.UseKey(second))
	value(own.RemoveKey(first)) // which is refused for the key in use
	equal(keys(), []string{second})
}

func monitor(c *api.Client) {
	stop := make(chan struct{})
	defer close(stop)
	frames, errors := c.Agent().Monitor(stop, &api.QueryOptions{Params: map[string]string{"server_id": "leader"}})
	ok(c.Agent().Reload(nil, nil)) // which is logged
	select {
	case frame := <-frames:
		equal(frame.FileEvent, "log")
	case err := <-errors:
		ok(err)
	}
}

func logExport(c *api.Client) {
	stop := make(chan struct{})
	defer close(stop)
	frames, errors := c.Agent().MonitorExport(stop, &api.QueryOptions{Params: map[string]string{"on_disk": "true"}})
	if frames == nil {
		ok(<-errors)
	}
	var log strings.Builder
	for frame := range frames {
		log.Write(frame.Data)
	}
	equal(<-errors, io.EOF)
	contains(log.String(), "[INFO]")
}

func host(c *api.Client) {
	node := read(c.Nodes().List(nil))[0].ID
	equal(value(c.Agent().Host("", node, nil)).AgentID, node)
	data := value(c.Agent().Host("", "", nil)).HostData
	contains(data.OS, "Linux")
	disks := slices.Collect(maps.Values(data.Disk))
	holds(slices.ContainsFunc(disks, func(disk api.DiskUsage) bool { return disk.DiskMB > 0 }), "it has a disk")
	holds(len(data.Network) > 0, "it has a network")
}

func cpuProfile(c *api.Client) {
	packed := value(c.Agent().CPUProfile(api.PprofOptions{Seconds: 1}, nil))
	profile := value(io.ReadAll(value(gzip.NewReader(bytes.NewReader(packed)))))
	contains(string(profile), "nanoseconds") // the unit of its samples
}

func namedProfiles(c *api.Client) {
	contains(string(value(c.Agent().Lookup("cmdline", api.PprofOptions{}, nil))), "-dev")
	holds(len(value(c.Agent().Lookup("goroutine", api.PprofOptions{Debug: 2}, nil))) > 0, "there is a dump")
	_, err := c.Agent().Lookup("nope", api.PprofOptions{}, nil)
	contains(refusal(err), "404 ")
}

func schedulers(c *api.Client) {
	own := c.Agent()
	config := value(own.GetSchedulerWorkerConfig(nil))
	holds(slices.Contains(config.EnabledSchedulers, "service"), "it schedules services")
	workers := value(own.GetSchedulerWorkersInfo(nil))
	equal(len(workers.Schedulers), config.NumSchedulers)
	holds(workers.ServerID != "" && workers.Schedulers[0].ID != "", "they have ids")
	none := api.SchedulerWorkerPoolArgs{EnabledSchedulers: config.EnabledSchedulers}
	equal(value(own.SetSchedulerWorkerConfig(none, nil)).NumSchedulers, 0)
	equal(len(value(own.GetSchedulerWorkersInfo(nil)).Schedulers), 0)
	equal(value(own.SetSchedulerWorkerConfig(*config, nil)), config)
	config.NumSchedulers = -1
	_, err := own.SetSchedulerWorkerConfig(*config, nil)
	contains(refusal(err), "400 ")
}

func rawRequests(c *api.Client) {
	raw, path := c.Raw(), "/v1/namespace/raw"
	done(raw.Write(path, api.Namespace{Name: "raw", Description: "d"}, nil, nil))
	var found api.Namespace
	meta := value(raw.Query(path, &found, nil))
	equal([]any{found.Description, meta.LastIndex, meta.KnownLeader}, []any{"d", found.ModifyIndex, true})
	contains(string(value(io.ReadAll(value(raw.Response(path, nil))))), `"Name":"raw"`)
	done(raw.Delete(path, nil, nil))
	request := value(http.NewRequest("GET", c.Address()+path, nil))
	request.Header.Set("Authorization", "Bearer "+secret)
	equal(value(raw.Do(request)).StatusCode, http.StatusNotFound)
}
