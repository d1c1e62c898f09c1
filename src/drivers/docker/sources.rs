//! Opens what a container mounts of its allocation, before the engine does.
//!
//! The engine takes paths and follows their links, and a running task can replace any part of a path
//! in its directories. So each source is created and opened here, and what was opened is mounted at a
//! place of the agent, whose path the engine gets. If the agent cannot mount, or the engine does not
//! see its mounts, the engine gets the source's own path without links.

use std::ffi::OsStr;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bollard::models::{ContainerCreateBody, MountType};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, mount_bind, unmount};

use super::DockerOptions;
use crate::spec::SHARED;
use crate::{TaskDirs, TaskSpec};
use tumen_env::files::alloc_dir::{AllocDir, PRIVATE};
use tumen_env::files::alloc_fs::{FsError, RootedPath};
use tumen_env::real::{Opened, host_files};

/// Why a source cannot be mounted.
#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error("cannot mount a path of the allocation")]
    Path(#[from] FsError),
    #[error("could not hand `{0}` to the engine")]
    Hold(String, #[source] io::Error),
}

/// Whether containers may mount a place of their allocation without `volumes.enabled`: the shared
/// directory, and what is below that of a task.
pub(super) fn is_for_tasks(place: &RootedPath) -> bool {
    let mut names = place.path.iter();
    match (names.next(), names.next()) {
        (Some(top), _) if top == SHARED => true,
        (Some(_), Some(below)) => below != PRIVATE,
        (_, _) => false,
    }
}

/// Replaces all sources in the allocation by paths that are safe for the engine, whose process is
/// `engine`. [`release`] must follow.
pub(super) fn prepare(
    body: &mut ContainerCreateBody,
    spec: &TaskSpec,
    options: &DockerOptions,
    engine: Option<i32>,
) -> Result<(), SourceError> {
    release(spec.dirs.dir(), &spec.task);
    let Some(host) = &mut body.host_config else {
        return Ok(());
    };
    let mut sources = Sources {
        dirs: &spec.dirs,
        volumes_enabled: options.volumes_enabled,
        engine,
        places: places(spec.dirs.dir(), &spec.task),
        held: 0,
    };
    for bind in host.binds.iter_mut().flatten() {
        if let Some((source, rest)) = bind.split_once(':') {
            *bind = format!("{}:{rest}", sources.replace(source, true)?);
        }
    }
    let mounts = host.mounts.iter_mut().flatten();
    let binds = mounts.filter(|mount| mount.typ == Some(MountType::BIND));
    for source in binds.filter_map(|mount| mount.source.as_mut()) {
        *source = sources.replace(source, false)?;
    }
    Ok(())
}

/// Removes the agent's mounts for a task. A container that runs keeps its own.
pub(super) fn release(dir: &AllocDir, task: &str) {
    let places = places(dir, task);
    let Ok(entries) = host_files::read_dir(&places) else {
        return;
    };
    let removed = entries.flatten().try_for_each(|e| remove_place(&e.path()));
    if let Err(error) = removed.and_then(|()| host_files::remove_dir(&places)) {
        tracing::warn!(
            target: "docker", dir = %places.display(), %error, "could not remove the mounts of a task"
        );
    }
}

/// Where the sources of a task are mounted. It is not below what is deleted with the allocation: by
/// then a source may belong to the allocation that replaces it.
fn places(dir: &AllocDir, task: &str) -> PathBuf {
    let private = dir.private();
    let mut name = private.path().file_name().unwrap_or_default().to_owned();
    name.extend([OsStr::new("."), OsStr::new(task)]);
    private.path().with_file_name(name)
}

fn remove_place(place: &Path) -> io::Result<()> {
    match unmount(place, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
        // Nothing is mounted there.
        Ok(()) | Err(Errno::INVAL | Errno::PERM) => {}
        Err(error) => return Err(error.into()),
    }
    if host_files::is_dir(place) {
        host_files::remove_dir(place)
    } else {
        host_files::remove_file(place)
    }
}

/// The sources of one container.
struct Sources<'a> {
    dirs: &'a TaskDirs,
    volumes_enabled: bool,
    engine: Option<i32>,
    places: PathBuf,
    /// How many are mounted there.
    held: usize,
}

impl Sources<'_> {
    /// The path for the engine. With `create`, a missing source becomes a directory.
    fn replace(&mut self, source: &str, create: bool) -> Result<String, SourceError> {
        let path = Path::new(source);
        let Some(asked) = self.dirs.locate(path).filter(|_| path.is_absolute()) else {
            return Ok(source.to_string());
        };
        // No container can rename these: they are its mount points, or above those.
        let dirs = self.dirs;
        let fixed = [&dirs.local, &dirs.secrets, &dirs.logs()];
        if asked.path.iter().count() < 2 || fixed.iter().any(|fixed| *fixed == path) {
            Opened::find(&asked)?;
            return Ok(source.to_string());
        }
        let opened = self.open(&asked, create)?;
        let found = opened.resolved()?;
        if !self.volumes_enabled && !is_for_tasks(&found) {
            return Err(FsError::Escapes(asked.shown()).into());
        }
        let place = self.hold(&opened);
        let place = place.map_err(|error| SourceError::Hold(asked.shown(), error))?;
        if let Some(place) = place {
            return Ok(place.display().to_string());
        }
        // The engine would take what follows a colon for the target of the mount.
        if found.shown().contains(':') && found != asked {
            return Err(FsError::Escapes(asked.shown()).into());
        }
        let path = found.joined().display().to_string();
        tracing::info!(
            target: "docker", path,
            "mounting by path, which a running task could change: the engine sees no mounts of the agent"
        );
        Ok(path)
    }

    fn open(&self, asked: &RootedPath, create: bool) -> Result<Opened, FsError> {
        match self.dirs.open(asked) {
            Err(missing @ FsError::NotFound(_)) if create => {
                let name = asked.path.file_name().ok_or(missing)?;
                let above = self.open(&asked.above(), true)?.resolved()?;
                Opened::find_or_create(&self.dirs.check(asked, above.join(name))?, 0o755)
            }
            found => found,
        }
    }

    /// Mounts a source at a place that no task reaches; `None` if that is of no use here.
    fn hold(&mut self, source: &Opened) -> io::Result<Option<PathBuf>> {
        let Some(engine) = self.engine else {
            return Ok(None);
        };
        let above = self.places.parent().unwrap_or(&self.places);
        let above = host_files::below(above, "");
        let closed = above.and_then(|above| Opened::find_or_create(&above, 0o700));
        closed.map_err(io::Error::other)?;
        let place = self.places.join(self.held.to_string());
        host_files::create_dir_all(if source.is_dir() {
            &place
        } else {
            &self.places
        })?;
        if !source.is_dir() {
            host_files::create(&place)?;
        }
        let is_seen = match mount_bind(source.descriptor(), &place) {
            Ok(()) => is_same(&source.descriptor(), &seen_by(engine, &place)),
            Err(Errno::PERM | Errno::ACCESS) => false,
            Err(error) => return Err(error.into()),
        };
        if !is_seen {
            self.engine = None;
            return remove_place(&place).map(|()| None);
        }
        self.held += 1;
        Ok(Some(place))
    }
}

/// An absolute path as another process sees it.
fn seen_by(process: i32, path: &Path) -> PathBuf {
    let path = host_files::canonicalize(path).unwrap_or_default();
    format!("/proc/{process}/root{}", path.display()).into()
}

fn is_same(one: &Path, other: &Path) -> bool {
    let id = |path| host_files::metadata(path).map(|m| (m.dev(), m.ino())).ok();
    id(one).is_some_and(|one| Some(one) == id(other))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use bollard::models::HostConfig;

    use super::*;
    use crate::testing;
    use tumen_model::error_chain;

    struct Fixture {
        spec: TaskSpec,
        dir: tempfile::TempDir,
    }

    impl Fixture {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            for made in ["a1/web/local", "a1/db/secrets", "a1/alloc/data", "host"] {
                fs::create_dir_all(dir.path().join(made)).unwrap();
            }
            let config = testing::config("docker", r#"{"image": "i"}"#);
            let spec = testing::spec(dir.path().join("a1"), config);
            Self { spec, dir }
        }

        fn at(&self, path: &str) -> PathBuf {
            self.spec.dirs.root.join(path)
        }

        /// What the engine gets for the last of these sources.
        fn source(&self, paths: &[&str], engine: Option<i32>) -> Result<PathBuf, String> {
            let binds = paths.iter().map(|p| format!("{}:/x", self.at(p).display()));
            let mut body = ContainerCreateBody {
                host_config: Some(HostConfig {
                    binds: Some(binds.collect()),
                    ..HostConfig::default()
                }),
                ..ContainerCreateBody::default()
            };
            let prepared = prepare(&mut body, &self.spec, &DockerOptions::default(), engine);
            prepared.map_err(|error| error_chain(&error))?;
            let bind = body.host_config.unwrap().binds.unwrap().pop().unwrap();
            Ok(bind.strip_suffix(":/x").unwrap().into())
        }
    }

    /// Threat: swapped-mount
    #[test]
    fn no_link_leads_a_mount_out_of_the_tasks_directories() {
        let f = Fixture::new();
        for (name, target) in [
            ("host", "../../../host"),
            ("dangling", "later/../../../../host"),
            ("nowhere", "missing"),
            ("root", "../.."),
            ("task", "../../web"),
            ("other", "../../db/secrets"),
        ] {
            let path = format!("alloc/data/{name}");
            symlink(target, f.at(&path)).unwrap();
            f.source(&[&path], None).unwrap_err();
            f.source(&["alloc/data/later", &path], None).unwrap_err();
        }
        f.source(&["alloc/data/host/new"], None).unwrap_err();
        assert!(!f.dir.path().join("host/new").exists());
    }

    #[test]
    fn sources_are_created_and_have_no_links() {
        let f = Fixture::new();
        symlink("../../alloc/data", f.at("web/local/x")).unwrap();
        let found = f.source(&["web/local/x/a/b"], None).unwrap();
        assert_eq!(found, f.at("alloc/data/a/b"));
        assert!(found.is_dir());
    }

    /// Threat: swapped-mount
    #[test]
    fn a_source_that_is_swapped_later_stays_what_was_opened() {
        tumen_test_support::require!(Root, Mounts);
        let f = Fixture::new();
        let engine = Some(std::process::id().cast_signed());
        fs::create_dir(f.at("alloc/data/x")).unwrap();
        fs::write(f.at("alloc/data/x/own"), "own").unwrap();
        let file = f.source(&["alloc/data/x/own"], engine).unwrap();
        assert_eq!(fs::read(file).unwrap(), b"own");
        let found = f.source(&["alloc/data/x"], engine).unwrap();
        fs::rename(f.at("alloc/data/x"), f.at("alloc/data/moved")).unwrap();
        symlink(f.dir.path().join("host"), f.at("alloc/data/x")).unwrap();
        let is_own = found.join("own").exists();
        release(f.spec.dirs.dir(), "web");
        assert!(is_own && !found.exists());
        assert!(f.at("alloc/data/moved/own").exists());
    }
}
