//! `/v1/job/<id>/why`, and the same for allocations, evaluations and nodes.

use axum::response::Response;

use crate::blocking;
use crate::context::Ctx;
use crate::error::HttpError;
use crate::respond::Meta;
use tumen_dto::explain;
use tumen_model::scheduling::why::Subject;
use tumen_rpc::read;

/// Responds with the explanation of `subject`; `missing` is the error text if it does not exist.
pub(super) async fn explain(
    ctx: &Ctx,
    subject: Subject,
    missing: &str,
) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let app = &ctx.app;
    let explanation = read::explain(subject).send_with(|read| async move {
        let query = blocking::query(&ctx.params, &*app.env.entropy, read)?;
        let explanation = explain::explain(&*app.api, &*app.nodes, &*app.env.clock, query);
        explanation.await.map_err(HttpError::from)
    });
    let reply = tokio::select! {
        biased;
        reply = explanation => reply?,
        () = ctx.token.cancelled() => return Err(HttpError::failed("the agent is shutting down")),
    };
    let meta = Meta::from(&reply);
    match reply.value {
        Some(why) => ctx.json(&why, meta),
        None => Err(HttpError::missing(missing, meta)),
    }
}
