//! How the errors of consensus appear to callers of the API.

use tumen_rpc::api::ApiError;

use crate::error::{Leader, ProposeError, ReadError};

/// The error for a call that only the leader can process.
pub fn not_leader(leader: Option<&Leader>) -> ApiError {
    ApiError::NotLeader {
        hint: leader.and_then(|leader| leader.rpc.parse().ok()),
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { hint } => not_leader(hint.as_ref()),
            ProposeError::Unknown => Self::Unknown("leadership was lost".to_string()),
            ProposeError::TooLarge { .. }
            | ProposeError::Encode(_)
            | ProposeError::NeedsLevel(_) => Self::Refused(error.to_string()),
            ProposeError::Storage(why) => {
                Self::Stopped(format!("{why} (whether the change was made is unknown)"))
            }
            ProposeError::Stopped => Self::Stopped(error.to_string()),
        }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotLeader { hint } => not_leader(hint.as_ref()),
            ReadError::NoQuorum => Self::NoLeader,
            ReadError::Storage(_) | ReadError::Stopped => Self::Stopped(error.to_string()),
        }
    }
}
