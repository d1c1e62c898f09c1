//! Converts the artifacts of a task.

use super::text;
use crate::canonicalize::{Diagnostics, ScopeRef};
use crate::draft::{ArtifactDraft, TaskDraft};
use tumen_model::job::artifact::{Artifact, Mode};

pub(super) fn artifacts(
    task: &TaskDraft,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Vec<Artifact> {
    super::each(&task.artifacts, |a| artifact(a, at, diag))
}

fn artifact(artifact: &ArtifactDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Artifact {
    let mode = artifact.getter_mode.as_deref().unwrap_or("any");
    Artifact {
        source: text(&artifact.getter_source),
        destination: text(&artifact.relative_dest),
        mode: Mode::parse(mode).unwrap_or_else(|| {
            let message = format!("invalid artifact mode {mode:?}; must be one of: any, file, dir");
            diag.error(at, message);
            Mode::default()
        }),
        options: artifact.getter_options.clone().unwrap_or_default(),
        headers: artifact.getter_headers.clone().unwrap_or_default(),
        insecure: artifact.getter_insecure.unwrap_or(false),
        chown: artifact.chown.unwrap_or(false),
    }
}
