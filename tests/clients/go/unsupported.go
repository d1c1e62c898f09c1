package main

import "github.com/hashicorp/nomad/api"

const enterprise = "Nomad Enterprise only endpoint"

func sentinel(c *api.Client) {
	all := c.SentinelPolicies()
	refusedByName(enterprise, errorOf(all.List(nil)))
	refusedByName(enterprise, errorOf(all.Info("rule", nil)))
	refusedByName(enterprise, writeError(all.Upsert(&api.SentinelPolicy{Name: "rule"}, nil)))
	refusedByName(enterprise, writeError(all.Delete("rule", nil)))
}

func recommendations(c *api.Client) {
	all := c.Recommendations()
	refusedByName(enterprise, errorOf(all.List(nil)))
	refusedByName(enterprise, errorOf(all.Info(nowhere, nil)))
	refusedByName(enterprise, errorOf(all.Upsert(&api.Recommendation{JobID: "web"}, nil)))
	refusedByName(enterprise, errorOf(all.Apply([]string{nowhere}, false)))
	refusedByName(enterprise, writeError(all.Delete([]string{nowhere}, nil)))
}

func licenses(c *api.Client) {
	all := c.Operator()
	refusedByName(enterprise, errorOf(all.LicenseGet(nil)))
	refusedByName(enterprise, writeError(all.LicensePut("text", nil)))
	refusedByName(enterprise, writeError(all.ApplyLicense("text", &api.ApplyLicenseOptions{Force: true}, nil)))
	refusedByName(enterprise, errorOf(all.Utilization(&api.OperatorUtilizationOptions{}, nil)))
}

func taskSchedules(c *api.Client) {
	alloc := running(c)
	refusedByName("Enterprise only", c.Allocations().SetPauseState(alloc, nil, "web", "pause"))
	refusedByName("Enterprise only", errorOf(c.Allocations().GetPauseState(alloc, nil, "web")))
}

// trace asks for a record of Go's runtime.
func trace(c *api.Client) {
	_, err := c.Agent().Trace(api.PprofOptions{Seconds: 1}, nil)
	refusedByName(`"trace" is not available`, err)
}

func csiWrites(c *api.Client) {
	all, node := c.CSIVolumes(), read(c.Nodes().List(nil))[0].ID
	volumes := []*api.CSIVolume{{ID: "disk", Name: "disk", PluginID: "disks"}}
	refusedByName("CSI", writeError(all.Register(volumes[0], nil)))
	refusedByName("CSI", errorOf(all.RegisterOpts(&api.CSIVolumeRegisterRequest{Volumes: volumes}, nil)))
	refusedByName("CSI", errorOf(all.Create(volumes[0], nil)))
	refusedByName("CSI", errorOf(all.CreateOpts(&api.CSIVolumeCreateRequest{Volumes: volumes}, nil)))
	refusedByName("CSI", all.Detach("disk", node, nil))
	refusedByName("CSI", all.Deregister("disk", false, nil))
	refusedByName("CSI", all.Delete("disk", nil))
	refusedByName("CSI", all.DeleteOpts(&api.CSIVolumeDeleteRequest{ExternalVolumeID: "disk"}, nil))
	snapshot := &api.CSISnapshot{ID: "copy", SourceVolumeID: "disk", PluginID: "disks"}
	refusedByName("CSI", errorOf(all.CreateSnapshot(snapshot, nil)))
	refusedByName("CSI", all.DeleteSnapshot(snapshot, nil))
}
