//! Writes the payload of a dispatch to the file that a task asks for.

use tumen_drivers::TaskDirs;
use tumen_env::files::alloc_fs::{AllocFs, FsError, RootedPath};
use tumen_model::Allocation;
use tumen_model::job::Task;

/// Writes the payload, if the job was dispatched and the task has a `dispatch_payload` block.
pub(super) async fn write_payload(
    fs: &dyn AllocFs,
    dirs: &TaskDirs,
    alloc: &Allocation,
    task: &Task,
) -> Result<(), FsError> {
    let (Some(dispatch), Some(file)) = (&alloc.job.spec.dispatch, &task.dispatch_payload) else {
        return Ok(());
    };
    let file = RootedPath::new(&dirs.local, file)?;
    if let Some(folder) = file.path.parent().filter(|f| !f.as_os_str().is_empty()) {
        let folder = RootedPath {
            path: folder.to_owned(),
            ..file.clone()
        };
        fs.create_dir_all(&folder, 0o777).await?;
    }
    fs.write(&file, &dispatch.payload, 0o666).await
}
