//! The exchange of root keys between servers, which never passes through the log.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::call_error::CallError;
use super::handshake::ConnKind;
use super::pool::Pool;
use super::wire::{ApiRequest, ApiResponse};
use tumen_model::cluster::root_key::RootKey;

/// The root keys of one server.
pub trait RootKeyApi: Send + Sync {
    /// The key, if this server has it.
    fn get(&self, id: Uuid) -> BoxFuture<'_, Option<RootKey>>;
    /// Stores a key durably.
    fn put(&self, key: RootKey) -> BoxFuture<'_, Result<(), String>>;
}

/// Asks the server at `addr` for a key.
pub async fn fetch_root_key(
    pool: &Pool,
    addr: SocketAddr,
    id: Uuid,
    limit: Duration,
) -> Result<Option<RootKey>, CallError> {
    exchange(pool, addr, ApiRequest::GetRootKey(id), limit).await
}

/// Stores a key on the server at `addr`.
pub async fn send_root_key(
    pool: &Pool,
    addr: SocketAddr,
    key: RootKey,
    limit: Duration,
) -> Result<(), CallError> {
    let stored = exchange(pool, addr, ApiRequest::PutRootKey(key), limit).await;
    stored.map(drop)
}

async fn exchange(
    pool: &Pool,
    addr: SocketAddr,
    request: ApiRequest,
    limit: Duration,
) -> Result<Option<RootKey>, CallError> {
    let rejected = |reason| CallError::Rejected { addr, reason };
    match pool.call(addr, ConnKind::Api, &request, limit).await? {
        ApiResponse::RootKey(result) => result.map_err(rejected),
        ApiResponse::Read(_) | ApiResponse::Call(_) => Err(rejected(
            "the response does not match the request".to_owned(),
        )),
    }
}
