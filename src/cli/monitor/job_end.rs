//! Waits for the end of a batch job.

use serde_json::Value;

use super::eval::Line;
use super::{POLL_INTERVAL, WAIT, print, with_retries};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::format;
use crate::http_client::{Client, escape};
use tumen_dto::alloc::AllocListStub;

/// Waits until a job is dead. It is an error if one of its allocations failed and was not replaced.
pub fn job_end(
    ctx: &mut Ctx,
    client: &Client,
    id: &str,
    namespace: &str,
    verbose: bool,
) -> CommandResult {
    let path = format!("/v1/job/{}", escape(id));
    print(
        ctx,
        &Line::Step(format!("Waiting for the end of job \"{id}\"")),
    );
    let mut index = 0;
    loop {
        let (job, reached): (Value, u64) = with_retries(client, |c| {
            let call = c.get(path.clone()).namespace(namespace);
            if index == 0 {
                call
            } else {
                call.blocking(index, WAIT)
            }
        })
        .context("Error reading the job")?;
        if job["Status"] == "dead" {
            break;
        }
        if reached <= index {
            client.sleep(POLL_INTERVAL);
        }
        index = reached.max(1);
    }
    let (allocs, _): (Option<Vec<AllocListStub>>, u64) = with_retries(client, |c| {
        c.get(format!("{path}/allocations")).namespace(namespace)
    })
    .context("Error retrieving allocations")?;
    let mut last = allocs.unwrap_or_default();
    last.retain(|alloc| alloc.next_allocation.is_empty());
    if let Some(failed) = last.iter().find(|alloc| alloc.client_status != "complete") {
        let (alloc, status) = (format::id(&failed.id, verbose), &failed.client_status);
        let text = format!("Job \"{id}\" ended, but its allocation \"{alloc}\" is \"{status}\"");
        return Err(CommandError::new(text));
    }
    print(ctx, &Line::Step(format!("Job \"{id}\" is complete")));
    Ok(OK)
}
