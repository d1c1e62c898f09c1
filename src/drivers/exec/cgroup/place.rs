//! Decides where the cgroup of a task is.

use std::path::Path;

use super::limits::{Curve, Limits};
use super::scope::{Scope, Slice, slice_name, unified_path, unit_name};
use super::trees::Controllers;
use super::{Cgroup, CgroupSpec, Hierarchies, LimitsError};
use crate::exec::launch::LaunchSpec;
use crate::exec::{ExecDriver, Kind};
use crate::process::Process;
use crate::{EventSink, TaskSpec};
use tumen_env::real::host_files;

/// The group of all supervisors that are in no scope.
const SUPERVISORS: &str = "supervisors";
/// The longest name of a group's directory, in bytes.
const NAME_MAX: usize = 200;

/// Where a task and its supervisor go.
pub(super) struct Place {
    pub(super) group: Cgroup,
    supervisors: Cgroup,
    controllers: Controllers,
    scope: Option<Scope>,
}

/// What the groups of a task are called.
fn name_of(spec: &TaskSpec) -> String {
    dir_name(&format!("{}.{}", spec.alloc, spec.task))
}

pub(super) fn dir_name(name: &str) -> String {
    name.chars()
        .map(|c| if c.is_control() || c == '/' { '_' } else { c })
        .scan(0, |bytes, c| {
            *bytes += c.len_utf8();
            (*bytes <= NAME_MAX).then_some(c)
        })
        .collect()
}

impl Place {
    fn in_scope(scope: Scope, name: &str) -> Self {
        Self {
            group: Cgroup::new([scope.dir.join(format!("{name}.scope"))]),
            supervisors: scope.supervisor(),
            controllers: Controllers::of(&scope.dir),
            scope: Some(scope),
        }
    }

    /// Without systemd, below a parent that is prepared.
    pub(super) fn below(trees: &Hierarchies, parent: &str, name: &str) -> Self {
        let group = match trees {
            Hierarchies::V1(_) => trees.group(&format!("{parent}/{name}.scope")),
            Hierarchies::V2(root) => {
                let outer = root.join(parent).join(format!("tumen-{name}"));
                let group = Cgroup::new([outer.join(format!("{name}.scope"))]);
                Cgroup {
                    outer: Some(outer),
                    ..group
                }
            }
        };
        Self {
            group,
            supervisors: trees.group(&format!("{parent}/{SUPERVISORS}")),
            controllers: trees.controllers(parent),
            scope: None,
        }
    }
}

impl ExecDriver {
    /// The parent of the tasks' groups, if systemd makes them there.
    fn slice(&self, trees: &Hierarchies) -> Option<Slice> {
        match trees {
            Hierarchies::V1(_) => None,
            Hierarchies::V2(root) => Slice::find(root, &self.options.cgroup_parent),
        }
    }

    /// Whether the next task gets all its limits.
    pub(in crate::exec) fn check_limits(&self) -> Result<(), LimitsError> {
        let (trees, parent) = (Hierarchies::find()?, &self.options.cgroup_parent);
        if self.slice(&trees).is_some() {
            return trees.controllers("").check();
        }
        trees.prepare(parent)?;
        trees.controllers(parent).check()
    }

    /// Gives a task its cgroup, and reports the limits that it does not get. The result must be kept
    /// until the supervisor runs.
    pub(in crate::exec) async fn place(
        &self,
        spec: &TaskSpec,
        launch: &mut LaunchSpec,
        events: &EventSink,
    ) -> Option<Scope> {
        let report = |error: LimitsError| {
            if self.kind != Kind::RawExec {
                let text = format!("The task runs {}", error.consequence());
                tracing::warn!(target: "exec", alloc_id = %spec.alloc, task = spec.task, "{text}");
                events.send(text);
            }
        };
        let trees = Hierarchies::find().map_err(report).ok()?;
        let limits = self.limits(&trees, spec).await;
        let place = self.find_place(&trees, spec, limits).await;
        let place = place.map_err(report).ok()?;
        place.controllers.check().unwrap_or_else(report);
        match &mut launch.cgroup {
            Some(named) => named.supervisors = place.supervisors,
            None => {
                launch.cgroup = Some(CgroupSpec {
                    group: place.group,
                    supervisors: place.supervisors,
                    limits: limits.map(|limits| limits.within(place.controllers)),
                    cores: spec.cores.clone(),
                });
            }
        }
        place.scope
    }

    async fn limits(&self, trees: &Hierarchies, spec: &TaskSpec) -> Option<Limits> {
        if self.kind == Kind::RawExec {
            return None;
        }
        let curve = match trees {
            Hierarchies::V1(_) => Curve::default(),
            Hierarchies::V2(_) => self.runc.curve(&*self.clock).await.unwrap_or_default(),
        };
        Some(Limits::of(&spec.resources, curve))
    }

    async fn find_place(
        &self,
        trees: &Hierarchies,
        spec: &TaskSpec,
        limits: Option<Limits>,
    ) -> Result<Place, LimitsError> {
        let (parent, name) = (&self.options.cgroup_parent, name_of(spec));
        if let Some(slice) = self.slice(trees) {
            let unit = unit_name(&name, self.clock.wall());
            let weight = limits.and_then(|limits| Some(limits.cpu?.weight));
            match slice.start_scope(&*self.clock, &unit, weight).await {
                Ok(scope) => return Ok(Place::in_scope(scope, &name)),
                // Such as for a poststop task while the machine shuts down.
                Err(error) => tracing::warn!(
                    target: "exec", alloc_id = %spec.alloc, task = spec.task, %error,
                    "systemd delegated no cgroup, so the agent makes one itself"
                ),
            }
        }
        trees.prepare(parent)?;
        Ok(Place::below(trees, parent, &name))
    }

    /// Where the first versions put a task.
    pub(in crate::exec) fn earlier_cgroup(&self, spec: &TaskSpec) -> Option<Cgroup> {
        let path = format!("{}/{}.scope", self.options.cgroup_parent, name_of(spec));
        Some(Hierarchies::find().ok()?.group(&path))
    }

    /// Protects the limits of a task whose group an earlier version has made directly in a slice. Its
    /// supervisor moves into a scope there, so the slice keeps its controllers until the task ends.
    pub(in crate::exec) async fn protect_earlier(&self, task: &str, supervisor: Process) {
        let Ok(Hierarchies::V2(root)) = Hierarchies::find() else {
            return;
        };
        let groups = host_files::read_to_string(format!("/proc/{}/cgroup", supervisor.pid));
        let groups = groups.unwrap_or_default();
        let shared = unified_path(&groups).filter(|path| Path::new(path).ends_with(SUPERVISORS));
        let parent = shared.and_then(|path| Some(path.rsplit_once('/')?.0));
        // A name with dashes is a slice only at systemd's path for it.
        let is_slice = |path: &&str| slice_name(path) != Some(path) || !path.contains('-');
        let slice = parent.filter(is_slice).and_then(|p| Slice::find(&root, p));
        let (Some(shared), Some(slice)) = (shared, slice) else {
            return;
        };
        let unit = unit_name(task, self.clock.wall());
        let moved = match slice.start_scope(&*self.clock, &unit, None).await {
            Ok(_) if !supervisor.is_alive() => Ok(()),
            Ok(scope) => {
                (scope.supervisor().add(supervisor.pid.cast_unsigned())).map_err(Into::into)
            }
            Err(error) => Err(error),
        };
        match moved {
            // It goes with the last of them.
            Ok(()) => Cgroup::new([root.join(shared)]).remove(),
            Err(error) => tracing::warn!(
                target: "exec", task, %error,
                "the task loses its limits when the node's last container ends: restart it"
            ),
        }
    }
}
