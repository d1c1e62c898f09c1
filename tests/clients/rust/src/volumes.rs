//! CSI volumes, which Tumen lacks.

use nomad_client_rs::NomadClient;
use nomad_client_rs::volume::{
    CreateVolumeRequest, CreateVolumeSnapshotRequest, CsiSnapshot, CsiVolume,
    DeleteVolumeSnapshotOptions, DetachVolumeOptions, ListExternalVolumesOptions,
    ListVolumeSnapshotsOptions, RegisterVolumeRequest,
};

use crate::check::{default, only, refused, refused_by_name, some};

/// Expects what Nomad returns without a CSI plugin.
pub fn reads(api: &NomadClient) {
    assert_eq!(call!(api.list_volumes(&default())), []);
    assert_eq!(
        refused(attempt!(api.read_volume("disk", &default()))),
        "404 volume not found"
    );
    let volumes = ListExternalVolumesOptions {
        plugin_id: some("disks"),
        ..default()
    };
    assert_eq!(
        refused(attempt!(api.list_external_volumes(&volumes))),
        "500 no such plugin"
    );
    let snapshots = ListVolumeSnapshotsOptions {
        plugin_id: some("disks"),
        ..default()
    };
    assert_eq!(
        refused(attempt!(api.list_volume_snapshots(None, &snapshots))),
        "500 no such plugin"
    );
}

pub fn writes(api: &NomadClient) {
    let volumes = vec![CsiVolume {
        id: some("disk"),
        plugin_id: some("disks"),
        ..default()
    }];
    let existing = RegisterVolumeRequest {
        volumes: volumes.clone(),
    };
    refused_by_name("CSI", attempt!(api.register_volume("disk", &existing)));
    refused_by_name(
        "CSI",
        attempt!(api.create_volume("disk", &CreateVolumeRequest { volumes })),
    );
    let node = only(call!(api.list_nodes(&default()))).id;
    let from_node = DetachVolumeOptions { node, ..default() };
    refused_by_name("CSI", attempt!(api.detach_volume("disk", &from_node)));
    refused_by_name("CSI", attempt!(api.deregister_volume("disk", &default())));
    refused_by_name("CSI", attempt!(api.delete_volume("disk", None, &default())));

    let snapshots = vec![CsiSnapshot {
        source_volume_id: some("disk"),
        plugin_id: some("disks"),
        ..default()
    }];
    let new = CreateVolumeSnapshotRequest { snapshots };
    refused_by_name("CSI", attempt!(api.create_volume_snapshot(&new)));
    let old = DeleteVolumeSnapshotOptions {
        plugin_id: some("disks"),
        snapshot_id: some("copy"),
    };
    refused_by_name("CSI", attempt!(api.delete_volume_snapshot(None, &old)));
}
