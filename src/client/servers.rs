//! Writes to the servers.

use std::time::Duration;

use tumen_env::Env;
use tumen_model::{Caller, RequestId};
use tumen_rpc::api::{Api, ApiError, Call, Op};

/// How long a write to the servers may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends a write to the servers.
pub(crate) async fn call(env: &Env, api: &dyn Api, op: Op) -> Result<(), ApiError> {
    call_as(env, api, op, Caller::Anonymous).await
}

pub(crate) async fn call_as(
    env: &Env,
    api: &dyn Api,
    op: Op,
    caller: Caller,
) -> Result<(), ApiError> {
    let call = Call {
        request: RequestId(env.entropy.uuid()),
        timeout: REQUEST_TIMEOUT,
        op,
        caller,
    };
    api.call(call).await.map(drop)
}
