//! Lists the types that this crate stores with postcard; see `tests/released`.

use super::state_db::AllocRecord;
use crate::state_db::DynamicMeta;
use crate::task::state::TaskExit;
use crate::task::templates::SavedFile;
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<AllocRecord>("client journal allocation");
    roots.root::<(i64, TaskExit)>("client journal task exit");
    roots.root::<DynamicMeta>("client journal metadata");
    roots.root::<Vec<Option<SavedFile>>>("client journal templates");
}
