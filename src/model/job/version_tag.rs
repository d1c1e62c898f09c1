//! Names for versions of a job. A version with a tag is kept.

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The tag of a job version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionTag {
    /// Unique within the job.
    pub name: String,
    pub description: String,
    pub time: Timestamp,
}
