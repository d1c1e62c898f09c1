//! The types that this crate stores with postcard; see `tests/released`.

use super::command::Command;
use super::dump::Dump;
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<Command>("command");
    roots.root::<Dump>("state snapshot");
}
