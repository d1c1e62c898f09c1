//! Lists the types that this crate stores with postcard; see `tests/released`.

use super::node_meta::DynamicMeta;
use super::state_db::AllocRecord;
use super::task_state::TaskExit;
use super::task_templates::SavedFile;
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<AllocRecord>("client journal allocation");
    roots.root::<(i64, TaskExit)>("client journal task exit");
    roots.root::<DynamicMeta>("client journal metadata");
    roots.root::<Vec<Option<SavedFile>>>("client journal templates");
}
