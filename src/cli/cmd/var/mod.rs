//! `var …`

mod descendants;
mod init;
mod lock;
mod output;
mod read;
mod spec;
mod write;

use hyper::StatusCode;

use crate::context::Ctx;
use crate::error::CommandError;
use crate::http_client::{Response, escape};
use tumen_dto::variable::Variable;

commands! {
    /// `var …`
    Command {
        Put(write::PutArgs) => write::put,
        Get(read::GetArgs) => read::get,
        List(read::ListArgs) => read::list,
        Purge(write::PurgeArgs) => write::purge,
        Lock(lock::LockArgs) => lock::lock,
        Init(init::InitArgs) => init::init,
    }
}

/// The path of a variable in the API.
fn api_path(path: &str) -> String {
    let segments: Vec<String> = path.split('/').map(escape).collect();
    format!("/v1/var/{}", segments.join("/"))
}

/// The error for a write that expected another modify index, or a variable that is locked.
fn conflict(ctx: &Ctx, response: &Response, expected: u64) -> Option<CommandError> {
    if response.status != StatusCode::CONFLICT {
        return None;
    }
    let found: Variable = response.json().unwrap_or_default();
    let index = found.modify_index;
    if index == 0 {
        return Some(if expected == 0 {
            CommandError::new("The variable is locked by somebody else")
        } else {
            CommandError::new(format!(
                "Check-and-Set conflict: there is no variable at index {expected}, or it is locked"
            ))
        });
    }
    let changed = ctx.time(found.modify_time);
    Some(
        CommandError::new(format!(
            "Check-and-Set conflict: the variable is at index {index}, not {expected}; it was last \
             changed on {changed}"
        ))
        .hint(format!(
            "To overwrite it, add -check-index={index} or -force before the path."
        )),
    )
}
