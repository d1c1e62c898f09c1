//! Deletes what containers have written under other user ids than the agent's.
//!
//! An agent without root cannot, but the engine can: when it unpacks an archive into a container, a file
//! replaces a whole directory of the same name. No program has to run for that.

use std::io;

use bollard::models::{HostConfig, Mount, MountType};
use bollard::query_parameters::UploadToContainerOptions;

use super::Inner;
use super::engine::EngineError;
use tumen_env::files::alloc_dir::AllocDir;
use tumen_env::real::host_files;

/// Where the container has the allocation's directory.
const TARGET: &str = "/allocation";

impl Inner {
    /// Replaces all entries of the directory by empty files, which the agent can delete.
    pub(super) async fn clear(&self, dir: &AllocDir) -> Result<(), EngineError> {
        let archive = empty_files(dir).map_err(|e| EngineError::NoResponse(e.to_string()))?;
        let alloc = dir.path().file_name().unwrap_or_default().display();
        let name = format!("nomad_clear_{alloc}");
        // No task can replace this directory by a link: it is above all that they mount.
        let mount = Mount {
            typ: Some(MountType::BIND),
            source: Some(dir.path().display().to_string()),
            target: Some(TARGET.to_string()),
            ..Mount::default()
        };
        let body = self.idle_container(HostConfig {
            mounts: Some(vec![mount]),
            network_mode: Some("none".to_string()),
            ..HostConfig::default()
        });
        let options = UploadToContainerOptions {
            path: TARGET.to_string(),
            no_overwrite_dir_non_dir: Some("false".to_string()),
            ..UploadToContainerOptions::default()
        };
        let api = self.engine.api()?;
        self.create_idle(&name, body).await?;
        let archive = bollard::body_full(archive.into());
        let unpacked = api.upload_to_container(&name, Some(options), archive).await;
        self.remove_idle(&name).await;
        unpacked.map_err(|e| self.engine.error(e))
    }
}

/// An archive with an empty file for each entry of the directory.
fn empty_files(dir: &AllocDir) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for entry in host_files::read_dir(dir.path())? {
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, entry?.file_name(), io::empty())?;
    }
    archive.into_inner()
}
