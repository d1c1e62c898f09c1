package main

import (
	"os"

	"github.com/hashicorp/nomad/api"
)

func hostVolume(name string) *api.HostVolume {
	return &api.HostVolume{Name: name, RequestedCapabilities: []*api.HostVolumeCapability{{
		AttachmentMode: api.HostVolumeAttachmentModeFilesystem,
		AccessMode:     api.HostVolumeAccessModeSingleNodeWriter,
	}}}
}

func hostVolumes(c *api.Client) {
	all, node := c.HostVolumes(), read(c.Nodes().List(nil))[0].ID
	wanted := hostVolume("made")
	wanted.PluginID = "mkdir"
	made := read(all.Create(&api.HostVolumeCreateRequest{Volume: wanted}, nil)).Volume
	eventually("it is ready", func() bool { return read(all.Get(made.ID, nil)).State == api.HostVolumeStateReady })
	path := read(all.Get(made.ID, nil)).HostPath
	holds(value(os.Stat(path)).IsDir(), "it has a directory")

	wanted = hostVolume("found")
	wanted.NodeID, wanted.HostPath = node, value(os.MkdirTemp("", "volume"))
	defer os.Remove(wanted.HostPath)
	found := read(all.Register(&api.HostVolumeRegisterRequest{Volume: wanted}, nil)).Volume
	equal(found.HostPath, wanted.HostPath)
	equal(len(read(all.List(&api.HostVolumeListRequest{NodeID: node}, nil))), 2)
	equal(len(read(all.List(&api.HostVolumeListRequest{NodePool: "other"}, nil))), 0)

	for _, volume := range []*api.HostVolume{made, found} {
		read(all.Delete(&api.HostVolumeDeleteRequest{ID: volume.ID}, nil))
		equal(refused(all.Get(volume.ID, nil)), "404 volume not found")
	}
	eventually("its directory is removed", func() bool {
		_, err := os.Stat(path)
		return os.IsNotExist(err)
	})
}

func volumeClaims(c *api.Client) {
	wanted := hostVolume("data")
	wanted.PluginID = "mkdir"
	volume := read(c.HostVolumes().Create(&api.HostVolumeCreateRequest{Volume: wanted}, nil)).Volume
	task := api.NewTask("t", "raw_exec").SetConfig("command", "sleep").SetConfig("args", []string{"600"})
	group := api.NewTaskGroup("g", 1).AddTask(task)
	group.Volumes = map[string]*api.VolumeRequest{"data": {Name: "data", Type: "host", Source: "data", Sticky: true}}
	read(c.Jobs().Register(api.NewServiceJob("ledger", "ledger", "north", 50).AddTaskGroup(group), nil))

	all := c.TaskGroupHostVolumeClaims()
	of := func(job string) []*api.TaskGroupHostVolumeClaim {
		return read(all.List(&api.TaskGroupHostVolumeClaimsListRequest{JobID: job}, nil))
	}
	eventually("it is claimed", func() bool { return len(of("ledger")) == 1 })
	claim := of("ledger")[0]
	equal([]string{claim.VolumeID, claim.VolumeName, claim.TaskGroupName}, []string{volume.ID, "data", "g"})
	equal(len(of("other")), 0)
	done(all.Delete(claim.ID, nil))
	equal(len(of("ledger")), 0)
	read(c.Jobs().Deregister("ledger", true, nil))
}

// csiReads expects what Nomad returns without a CSI plugin.
func csiReads(c *api.Client) {
	all := c.CSIVolumes()
	equal(len(read(all.List(nil))), 0)
	equal(len(read(all.PluginList("disks"))), 0)
	equal(len(read(c.CSIPlugins().List(nil))), 0)
	equal(refused(all.Info("disk", nil)), "404 volume not found")
	equal(refused(c.CSIPlugins().Info("disks", nil)), "404 plugin not found")
	const noPlugin = "500 no such plugin"
	equal(refused(all.ListExternal("disks", &api.QueryOptions{})), noPlugin)
	equal(refused(all.ListSnapshots("disks", "", &api.QueryOptions{})), noPlugin)
	equal(refused(all.ListSnapshotsOpts(&api.CSISnapshotListRequest{PluginID: "disks"})), noPlugin)
}
