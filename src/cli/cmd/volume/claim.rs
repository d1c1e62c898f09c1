//! `volume claim …`

use super::short;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::{Client, escape};
use crate::json::FormatFlags;
use crate::output::table;
use tumen_dto::volume::VolumeClaim;

commands! {
    /// `volume claim …`
    Command {
        List(ListArgs) => list,
        Delete(DeleteArgs) => delete,
    }
}

/// List the sticky volumes that allocations have
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Id or prefix of a claim
    claim: Option<String>,
    /// Only claims of this job
    #[arg(long, value_name = "JOB")]
    job: Option<String>,
    /// Only claims of task groups with this name
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Only claims of volumes with this name
    #[arg(long, value_name = "NAME")]
    volume_name: Option<String>,
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Release allocations from a sticky volume
///
/// The next replacement of the allocation may run on any node that has a volume of the name. The
/// volume and its data stay.
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Id or prefix of the claim
    claim: String,
    /// Do not ask for confirmation
    #[arg(long = "y")]
    yes: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

fn claims(
    client: &Client,
    filters: &[(&str, Option<&str>)],
) -> Result<Vec<VolumeClaim>, CommandError> {
    let mut call = client.get("/v1/volumes/claims");
    for (name, value) in filters {
        call = call.query_opt(name, *value);
    }
    call.read().context("Error querying volume claims")
}

fn rows(found: &[VolumeClaim], verbose: bool) -> String {
    let rows = found.iter().map(|claim| {
        vec![
            short(&claim.id, verbose),
            claim.namespace.clone(),
            claim.job_id.clone(),
            short(&claim.volume_id, verbose),
            claim.volume_name.clone(),
        ]
    });
    table(["ID", "Namespace", "Job ID", "Volume ID", "Volume Name"])
        .rows(rows)
        .render()
}

fn list(ctx: &mut Ctx, args: &ListArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let filters = [
        ("prefix", args.claim.as_deref()),
        ("job_id", args.job.as_deref()),
        ("task_group", args.group.as_deref()),
        ("volume_name", args.volume_name.as_deref()),
    ];
    let found = claims(&client, &filters)?;
    if let Some(done) = ctx.print_formatted(&args.format, || {
        Ok(serde_json::to_value(&found).expect("plain data always has a JSON form"))
    }) {
        return done;
    }
    ctx.println(if found.is_empty() {
        "No volume claims".to_owned()
    } else {
        rows(&found, args.verbose)
    });
    Ok(OK)
}

fn delete(ctx: &mut Ctx, args: &DeleteArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let prefix = &args.claim;
    let found = claims(&client, &[("prefix", Some(prefix))])?;
    let claim = match found.as_slice() {
        [one] => one,
        [] => {
            let text = format!("No volume claim with prefix \"{prefix}\" found");
            return Err(CommandError::new(text));
        }
        many => {
            let list = rows(many, true);
            let text = format!("Prefix matched multiple volume claims\n\n{list}");
            return Err(CommandError::new(text));
        }
    };
    let (id, volume, job) = (&claim.id, &claim.volume_name, &claim.job_id);
    if !args.yes {
        ctx.println(format!(
            "The next replacement of the allocation of job \"{job}\" may get another volume \
             \"{volume}\", without the data of this one."
        ));
        let question = format!("Are you sure you want to delete the volume claim {id}?");
        if !ctx.confirm(&question)? {
            ctx.println("Cancelling the deletion of the volume claim");
            return Ok(OK);
        }
    }
    let call = client.delete(format!("/v1/volumes/claim/{}", escape(id)));
    call.namespace(&claim.namespace)
        .send()
        .context("Error deleting volume claim")?;
    ctx.println(format!("Volume claim {id} deleted"));
    Ok(OK)
}
