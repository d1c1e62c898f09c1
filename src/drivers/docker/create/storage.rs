//! The storage part of a create request: bind mounts, volumes, tmpfs.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bollard::models::{
    Mount, MountBindOptions, MountBindOptionsPropagationEnum, MountTmpfsOptions, MountType,
    MountVolumeOptions, MountVolumeOptionsDriverConfig,
};

use super::{CreateRequest, map, some};
use crate::TaskVolume;
use crate::docker::sources::is_for_tasks;
use crate::spec::normal;
use tumen_env::real::host_files;
use tumen_model::error_chain;
use tumen_model::job::driver_config::{MountConfig, MountKind};
use tumen_model::volume::Propagation;

impl CreateRequest<'_> {
    pub(super) fn binds(&self) -> Result<Vec<String>, String> {
        let dirs = &self.spec.dirs;
        let label = match self.options.volumes_selinux_label.as_str() {
            "" => String::new(),
            label => format!(":{label}"),
        };
        let mut binds = vec![
            format!("{}:/alloc{label}", dirs.alloc.display()),
            format!("{}:/local{label}", dirs.local.display()),
            format!("{}:/secrets{label}", dirs.secrets.display()),
        ];
        // Tasks must not change the log files that the agent writes.
        let read_only = if label.is_empty() {
            ":ro".to_string()
        } else {
            format!("{label},ro")
        };
        binds.push(format!("{}:/alloc/logs{read_only}", dirs.logs().display()));
        for volume in &self.config.volumes {
            let (source, rest) = volume
                .split_once(':')
                .filter(|(source, rest)| !source.is_empty() && rest.starts_with('/'))
                .ok_or_else(|| format!("invalid docker volume: {volume:?}"))?;
            if !self.config.volume_driver.is_empty() {
                self.require_volumes(source)?;
                binds.push(volume.clone());
                continue;
            }
            let source = self.host_path(source)?;
            // `rest` may have a mode already.
            let label = if rest.contains(':') {
                label.replacen(':', ",", 1)
            } else {
                label.clone()
            };
            binds.push(format!("{}:{rest}{label}", source.display()));
        }
        binds.extend(self.spec.volumes.iter().map(host_volume));
        Ok(binds)
    }

    /// The host path for a path in the job, relative to the task's directory. The links in those of
    /// the allocation are for [`sources`](crate::docker::sources).
    fn host_path(&self, path: &str) -> Result<PathBuf, String> {
        let dirs = &self.spec.dirs;
        let inside = dirs.locate(Path::new(path));
        if !inside.as_ref().is_some_and(is_for_tasks) {
            self.require_volumes(path)?;
        }
        Ok(inside.map_or_else(|| normal(&dirs.task.join(path)), |path| path.joined()))
    }

    /// Opens the archive that the option `load` names.
    pub(in crate::docker) fn image_archive(&self) -> Result<File, String> {
        let (dirs, name) = (&self.spec.dirs, &self.config.load);
        let failed = |why: String| format!("Failed to load image from {name}: {why}");
        let open = |dir: &Path| match dirs.locate(&dir.join(name)) {
            Some(path) => {
                let found = dirs.open(&path).map_err(|e| failed(error_chain(&e)))?;
                found.read().map_err(|e| failed(e.to_string()))
            }
            None => {
                self.require_volumes(name)?;
                host_files::open(dir.join(name)).map_err(|e| failed(e.to_string()))
            }
        };
        open(&dirs.local).or_else(|error| open(&dirs.task).map_err(|_| error))
    }

    fn require_volumes(&self, path: &str) -> Result<(), String> {
        if self.options.volumes_enabled {
            return Ok(());
        }
        let plugin = self.options.kind.plugin();
        Err(format!(
            "volumes are not enabled; cannot mount host path: {path:?} (set volumes.enabled in \
             plugin {plugin:?} to allow it)"
        ))
    }

    pub(super) fn mounts(&self) -> Result<Option<Vec<Mount>>, String> {
        let mounts: Vec<Mount> = self
            .config
            .mounts
            .iter()
            .map(|mount| self.mount(mount))
            .collect::<Result<_, _>>()?;
        Ok((!mounts.is_empty()).then_some(mounts))
    }

    fn mount(&self, mount: &MountConfig) -> Result<Mount, String> {
        let mut body = Mount {
            target: Some(mount.target.clone()),
            read_only: Some(mount.readonly),
            ..Mount::default()
        };
        match mount.kind {
            MountKind::Bind => {
                let source = self.host_path(&mount.source)?;
                body.typ = Some(MountType::BIND);
                body.source = Some(source.display().to_string());
                let propagation = &mount.bind.propagation;
                if !propagation.is_empty() {
                    let parsed = MountBindOptionsPropagationEnum::from_str(propagation);
                    body.bind_options = Some(MountBindOptions {
                        propagation: Some(parsed.map_err(|_| {
                            format!("{propagation:?} is not a valid propagation of bind mounts")
                        })?),
                        ..MountBindOptions::default()
                    });
                }
            }
            MountKind::Volume => {
                body.typ = Some(MountType::VOLUME);
                body.source = some(&mount.source);
                body.volume_options = Some(self.volume_options(mount)?);
            }
            MountKind::Tmpfs => {
                body.typ = Some(MountType::TMPFS);
                body.tmpfs_options = Some(MountTmpfsOptions {
                    size_bytes: (mount.tmpfs.size > 0).then_some(mount.tmpfs.size),
                    mode: (mount.tmpfs.mode > 0).then_some(mount.tmpfs.mode),
                    options: None,
                });
            }
        }
        Ok(body)
    }

    fn volume_options(&self, mount: &MountConfig) -> Result<MountVolumeOptions, String> {
        let volume = &mount.volume;
        // Other tasks may use a named volume, and the options of a volume driver can contain any
        // host path.
        if !self.options.volumes_enabled && (!mount.source.is_empty() || !volume.driver.is_empty())
        {
            return Err(format!(
                "volumes are not enabled; cannot mount volume: {:?} (set volumes.enabled in \
                 plugin {:?} to allow it)",
                mount.source,
                self.options.kind.plugin()
            ));
        }
        Ok(MountVolumeOptions {
            no_copy: Some(volume.no_copy),
            labels: map(&volume.labels),
            driver_config: (!volume.driver.is_empty()).then(|| MountVolumeOptionsDriverConfig {
                name: Some(volume.driver.clone()),
                options: map(&volume.driver_options),
            }),
            subpath: None,
        })
    }
}

/// The operator has allowed the volume, so no other setting matters.
fn host_volume(volume: &TaskVolume) -> String {
    let mount = &volume.mount;
    let propagation = match mount.propagation {
        Propagation::Private => "rprivate",
        Propagation::HostToTask => "rslave",
        Propagation::Bidirectional => "rshared",
    };
    let access = if mount.read_only { "ro" } else { "rw" };
    let mut options = vec![access, propagation];
    options.extend(Some(mount.selinux_label.as_str()).filter(|label| !label.is_empty()));
    format!(
        "{}:{}:{}",
        volume.source,
        mount.destination,
        options.join(",")
    )
}
