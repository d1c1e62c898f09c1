//! Snapshots of the state: save and restore.

use bytes::Bytes;

use super::CallCtx;
use crate::Ctx;
use tumen_env::files::archive::{Archive, Configuration, Meta, Server};
use tumen_model::operation::SnapshotChunk;
use tumen_model::{ClusterView, EvalTrigger, Evaluation, Job, JobStatus};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Change, Snapshot, State};

/// How many evaluations one command creates after a restore.
const EVALS_MAX: usize = 1_000;

/// Packs the state into an archive.
pub(super) async fn save(ctx: &Ctx, view: &Snapshot) -> Result<Bytes, ApiError> {
    let (view, mut meta) = (view.clone(), meta(ctx, view));
    let pack = move || {
        let state = view.dump();
        meta.size = state.len() as u64;
        Archive::pack(&meta, &state)
    };
    let failed = |error: &dyn std::error::Error| {
        ApiError::Unavailable(format!("could not pack the snapshot: {error}"))
    };
    let packed = ctx.env.run_cpu_bound("save-state", pack).await;
    let packed = packed.map_err(|e| failed(&e))?.map_err(|e| failed(&e))?;
    Ok(packed.into())
}

fn meta(ctx: &Ctx, view: &Snapshot) -> Meta {
    let group = ctx.raft.view();
    let (index, term) = (view.index(), group.term);
    let server = |server: &tumen_rpc::api::RaftServer| Server {
        suffrage: u8::from(!server.voter),
        id: server.id.to_string(),
        address: server.addr.to_string(),
    };
    Meta {
        version: 1,
        id: format!("{term}-{index}-{}", ctx.now().0 / 1_000_000),
        index,
        term,
        configuration: Configuration {
            servers: group.servers.iter().map(server).collect(),
        },
        ..Meta::default()
    }
}

/// Uploads a piece of a snapshot. The first piece is checked for the header of a snapshot.
pub(super) async fn upload_piece(
    call: &CallCtx<'_>,
    piece: SnapshotChunk,
) -> Result<CallResponse, ApiError> {
    if piece.offset == 0 {
        let level = State::dump_level(&piece.bytes);
        let level = level.map_err(|error| ApiError::BadRequest(error.to_string()))?;
        if level > call.ctx.snapshot().level() {
            return Err(call.ctx.needs_level(level));
        }
    }
    call.done(Change::SnapshotChunk(piece)).await
}

/// Restores the uploaded snapshot and evaluates every job: what ended meanwhile has to run again.
pub(super) async fn restore(
    call: &CallCtx<'_>,
    digest: [u8; 32],
) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    let index = call.propose(Change::Restore { digest }).await?.index;
    tracing::warn!(target: "server", index, "snapshot restored");
    for evals in job_evals(ctx).chunks(EVALS_MAX) {
        ctx.propose(Change::UpsertEvals(evals.to_vec())).await?;
    }
    Ok(CallResponse::Done { index })
}

fn job_evals(ctx: &Ctx) -> Vec<Evaluation> {
    let (view, now) = (ctx.snapshot(), ctx.now());
    let jobs = view.job_rows().filter_map(|(_, row)| row.versions.first());
    // A batch job that is done must not run again, whatever is left of its allocations.
    let is_done = |job: &Job| job.spec.kind.is_batch() && job.status == JobStatus::Dead;
    let live = jobs.filter(|job| !job.stop && !is_done(job) && !job.spec.is_parent());
    let eval = |job| Evaluation::pending(ctx.eval_id(), job, EvalTrigger::JobRegister, now);
    live.map(|job| eval(job)).collect()
}
