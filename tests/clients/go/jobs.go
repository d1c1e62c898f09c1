package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/nomad/api"
	"github.com/hashicorp/nomad/api/contexts"
)

// running waits for a running allocation of the current version of the job web.
func running(c *api.Client) (found *api.Allocation) {
	version := *read(c.Jobs().Info("web", nil)).Version
	eventually("an allocation runs", func() bool {
		for _, one := range read(c.Jobs().Allocations("web", false, nil)) {
			if one.ClientStatus == "running" && one.DesiredStatus == "run" && one.JobVersion == version {
				found = read(c.Allocations().Info(one.ID, nil))
			}
		}
		return found != nil
	})
	return found
}

// jobs leaves the job web running, for the next subjects.
func jobs(c *api.Client) {
	all := c.Jobs()
	text := string(value(os.ReadFile("../web.nomad.hcl")))
	job := value(all.ParseHCL(text, false))
	equal(*value(all.ParseHCLOpts(&api.JobsParseRequest{JobHCL: text, Canonicalize: true})).Priority, 50)
	equal(read(all.Validate(job, nil)).Error, "")
	equal(read(all.Plan(job, true, nil)).Diff.Type, "Added")
	source := &api.JobSubmission{Source: text, Format: "hcl2"}
	registered := read(all.RegisterOpts(job, &api.RegisterOptions{Submission: source}, nil))
	contains(refused(all.EnforceRegister(job, 0, nil)), api.RegisterEnforceIndexErrPrefix)
	equal(read(all.EnforceRegister(job, registered.JobModifyIndex, nil)).JobModifyIndex, registered.JobModifyIndex)
	running(c)
	equal(read(all.PlanOpts(job, &api.PlanOptions{Diff: true}, nil)).Diff.Type, "None")
	equal(read(all.Submission("web", 0, nil)).Source, text)
	equal(read(all.List(nil))[0].JobModifyIndex, registered.JobModifyIndex)
	equal(len(read(all.PrefixList("x"))), 0)
	withMeta := &api.JobListOptions{Fields: &api.JobListFields{Meta: true}}
	equal(read(all.ListOptions(withMeta, nil))[0].Meta["team"], "shop")
	equal(read(all.Summary("web", nil)).Summary["web"].Running, 1)
	forced := read(all.EvaluateWithOpts("web", api.EvalOptions{ForceReschedule: true}, nil))
	equal(read(all.Evaluations("web", nil))[0].ID, forced)

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	events := <-value(c.EventStream().Stream(ctx, map[api.Topic][]string{api.TopicJob: {"web"}}, 0, nil))
	ok(events.Err)
	equal(*value(events.Events[0].Job()).ID, "web")
}

func allocations(c *api.Client) {
	all, alloc := c.Allocations(), running(c)
	equal(read(all.List(nil))[0].ID, alloc.ID)
	equal(len(read(all.PrefixList(alloc.ID[:8]))), 1)
	holds(value(all.Stats(alloc, nil)).Tasks["web"].ResourceUsage.MemoryStats.RSS > 0, "it uses memory")
	eventually("the check has run", func() bool { return len(value(all.Checks(alloc.ID, nil))) == 1 })
	ctx, out := context.Background(), &strings.Builder{}
	script := []string{"sh", "-c", "cat; exit 3"}
	equal(value(all.Exec(ctx, alloc, "web", false, script, strings.NewReader("a "), out, out, nil, nil)), 3)
	equal(value(c.Jobs().ActionExec(ctx, alloc, "web", "web", false, nil, "greet", strings.NewReader(""), out, out, nil, nil)), 0)
	equal(out.String(), "a good day\n")
	ok(all.Signal(alloc, nil, "web", "SIGCONT"))
	restarted := func(count uint64) {
		eventually("it has restarted", func() bool {
			task := running(c).TaskStates["web"]
			return task.Restarts == count && task.State == "running"
		})
	}
	ok(all.Restart(alloc, "web", nil))
	restarted(1)
	ok(all.RestartAllTasks(alloc, nil))
	restarted(2)
}

func collection(c *api.Client) {
	stopped := func() *api.Allocation {
		alloc := running(c)
		holds(value(c.Allocations().Stop(alloc, nil)).EvalID != "", "there is an evaluation")
		eventually("it has ended", func() bool { return read(c.Allocations().Info(alloc.ID, nil)).ClientTerminalStatus() })
		read(c.AllocFS().List(alloc, "/", nil))
		return alloc
	}
	collected := func(alloc *api.Allocation) {
		eventually("it is collected", func() bool { return errorOf(c.AllocFS().List(alloc, "/", nil)) != nil })
	}
	first := stopped()
	ok(c.Nodes().GcAlloc(first.ID, nil))
	collected(first)
	second := stopped()
	// This method always fails: it expects JSON, and the response is empty, as Nomad's is.
	contains(fmt.Sprint(c.Allocations().GC(second, nil)), "0 byte response")
	coverage.lastWas(expectedError)
	collected(second)
}

func files(c *api.Client) {
	all, alloc, path := c.AllocFS(), running(c), "web/local/out"
	stop := make(chan struct{})
	defer close(stop)
	first := func(frames <-chan *api.StreamFrame, errors <-chan error) string {
		select {
		case frame := <-frames:
			return string(frame.Data)
		case err := <-errors:
			return err.Error()
		}
	}
	equal(first(all.Logs(alloc, true, "web", "stdout", "start", 0, stop, nil)), "hello\n")
	equal(first(all.Stream(alloc, path, "start", 0, stop, nil)), "hello\n")
	equal(read(all.List(alloc, "web/local", nil))[0].Name, "out")
	equal(read(all.Stat(alloc, path, nil)).Size, int64(6))
	equal(string(value(io.ReadAll(value(all.Cat(alloc, path, nil))))), "hello\n")
	equal(string(value(io.ReadAll(value(all.ReadAt(alloc, path, 1, 2, nil))))), "el")
}

// healthy declares the running allocation healthy, and returns its deployment.
func healthy(c *api.Client) string {
	alloc := running(c)
	read(c.Deployments().SetAllocHealth(alloc.DeploymentID, []string{alloc.ID}, nil, nil))
	return alloc.DeploymentID
}

// unblocking needs the first deployment of web, while it runs.
func unblocking(c *api.Client) {
	// Only deployments in several regions are ever blocked.
	contains(refused(c.Deployments().Unblock(running(c).DeploymentID, nil)), "400 ")
}

func deployments(c *api.Client) {
	all := c.Deployments()
	ends := func(id, status string) {
		eventually(status, func() bool { return read(all.Info(id, nil)).Status == status })
	}
	update := func(version string) {
		job := read(c.Jobs().Info("web", nil))
		job.TaskGroups[0].Tasks[0].Env = map[string]string{"VERSION": version}
		read(c.Jobs().Register(job, nil))
	}
	id := read(c.Jobs().LatestDeployment("web", nil)).ID
	equal(read(all.List(nil))[0].ID, id)
	equal(len(read(all.PrefixList(id[:8]))), 1)
	equal(read(all.Allocations(id, nil))[0].JobID, "web")
	read(all.Pause(id, true, nil))
	ends(id, "paused")
	read(all.Fail(id, nil))
	ends(id, "failed")

	update("1")
	read(all.PromoteAll(healthy(c), nil))
	ends(running(c).DeploymentID, "successful")
	update("2")
	read(all.PromoteGroups(healthy(c), []string{"web"}, nil))
	ends(running(c).DeploymentID, "successful")
	var ended []string
	for _, one := range read(c.Jobs().Deployments("web", false, nil)) {
		ended = append(ended, fmt.Sprint(one.JobVersion, " ", one.Status))
	}
	slices.Sort(ended)
	equal(ended, []string{"0 failed", "1 successful", "2 successful"})
}

func differences(c *api.Client) {
	_, diffs, _, err := c.Jobs().VersionsOpts("web", &api.VersionsOptions{Diffs: true, DiffVersion: new(uint64(1))}, nil)
	ok(err)
	equal(names(diffs, func(diff *api.JobDiff) string { return diff.Type }), []string{"Edited", "None", "Edited"})
}

func versions(c *api.Client) {
	all := c.Jobs()
	found, diffs, _, err := all.Versions("web", true, nil)
	ok(err)
	equal([]int{len(found), len(diffs)}, []int{3, 2})
	read(all.Stable("web", 0, true, nil))
	done(all.TagVersion("web", 0, "first", "", nil))
	equal(*read(all.VersionByTag("web", "first", nil)).Stable, true)
	done(all.UntagVersion("web", "first", nil))
	contains(fmt.Sprint(errorOf(all.VersionByTag("web", "first", nil))), "not found")
	done(all.TagVersionOpts("web", "newest", &api.TagVersionRequest{Latest: true}, nil))
	equal(*read(all.VersionByTag("web", "newest", nil)).Version, uint64(2))
	remark := &api.ScalingRequest{Target: map[string]string{"Group": "web"}, Message: "no data", Error: true}
	read(all.ScaleWithRequest("web", remark, nil))
	equal(read(all.ScaleStatus("web", nil)).TaskGroups["web"].Events[0].Message, "no data")
	read(all.Scale("web", "web", new(2), "more", false, nil, nil))
	equal(read(all.ScaleStatus("web", nil)).TaskGroups["web"].Desired, 2)
	policy := read(c.Scaling().ListPolicies(nil))[0]
	equal(*read(c.Scaling().GetPolicy(policy.ID, nil)).Max, int64(5))
	read(all.Revert("web", 2, new(uint64(3)), nil, "", ""))
	equal(*read(all.Info("web", nil)).TaskGroups[0].Count, 1)
}

func launches(c *api.Client) {
	all := c.Jobs()
	batch := func(id string) *api.Job {
		task := api.NewTask("t", "raw_exec").SetConfig("command", "true")
		return api.NewBatchJob(id, id, "north", 50).AddTaskGroup(api.NewTaskGroup("g", 1).AddTask(task))
	}
	read(all.Register(batch("tick").AddPeriodicConfig(&api.PeriodicConfig{Spec: new("0 0 1 1 *")}), nil))
	contains(read(c.Evaluations().Info(read(all.PeriodicForce("tick", nil)), nil)).JobID, "tick/periodic-")
	call := batch("call")
	call.ParameterizedJob = &api.ParameterizedJobConfig{MetaRequired: []string{"a"}}
	read(all.Register(call, nil))
	child := read(all.Dispatch("call", map[string]string{"a": "b"}, []byte("data"), "", nil)).DispatchedJobID
	equal(string(read(all.Info(child, nil)).Payload), "data")
	contains(refused(all.DispatchOpts(&api.DispatchOptions{JobID: "call"}, nil)), "required meta")
	again := &api.DispatchOptions{JobID: "call", Meta: map[string]string{"a": "b"}, Priority: 70}
	once := &api.WriteOptions{IdempotencyToken: "once"}
	child = read(all.DispatchOpts(again, once)).DispatchedJobID
	equal(read(all.DispatchOpts(again, once)).DispatchedJobID, child)
	equal(*read(all.Info(child, nil)).Priority, 70)
	read(all.Deregister("tick", false, nil))
	equal(*read(all.Info("tick", nil)).Stop, true)
	read(all.DeregisterOpts("call", &api.DeregisterOptions{Purge: true}, nil))
	equal(refused(all.Info("call", nil)), "404 job not found")
}

func catalog(c *api.Client) {
	alloc := running(c)
	eventually("one is registered", func() bool { return len(read(c.Jobs().Services("web", nil))) == 1 })
	instance := read(c.Allocations().Services(alloc.ID, nil))[0]
	equal(read(c.Services().List(nil))[0].Services[0].ServiceName, "web")
	equal(read(c.Services().Get("web", nil))[0].ID, instance.ID)
	done(c.Services().Delete("web", instance.ID, nil))
	equal(len(read(c.Services().Get("web", nil))), 0)
	equal(read(c.Search().PrefixSearch("we", contexts.Jobs, nil)).Matches[contexts.Jobs], []string{"web"})
	equal(read(c.Search().FuzzySearch("eb", contexts.Jobs, nil)).Matches[contexts.Jobs][0].ID, "web")
}

func evaluations(c *api.Client) {
	all, placing := c.Evaluations(), running(c).EvalID
	pause := func(paused bool) {
		config := read(c.Operator().SchedulerGetConfiguration(nil)).SchedulerConfig
		config.PauseEvalBroker = paused
		holds(read(c.Operator().SchedulerCASConfiguration(config, nil)).Updated, "it is updated")
	}
	equal(read(all.Allocations(placing, nil))[0].JobID, "web")
	equal(len(read(all.PrefixList(placing[:8]))), 1)
	contains(notDone(all.Delete([]string{placing}, nil)), "eval broker must be paused")
	pause(true)
	defer pause(false)
	contains(notDone(all.Delete([]string{placing}, nil)), "not safe to delete")
	id := read(c.Jobs().ForceEvaluate("web", nil))
	done(all.Delete([]string{id}, nil))
	equal(refused(all.Info(id, nil)), "404 eval not found")
	filter := &api.QueryOptions{Filter: `ID == "` + read(c.Jobs().ForceEvaluate("web", nil)) + `"`}
	equal(read(all.Count(filter)).Count, 1)
	equal(read(all.DeleteOpts(&api.EvalDeleteRequest{Filter: filter.Filter}, nil)).Count, 1)
	equal(len(read(all.List(filter))), 0)
}
