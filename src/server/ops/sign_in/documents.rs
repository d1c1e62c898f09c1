//! Documents of identity providers: their descriptions, and their keys. They are kept for a while,
//! so that not every attempt to sign in sends requests to the provider.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Ctx;
use tumen_env::net::fetch::{Fetch, Trust};
use tumen_rpc::api::ApiError;

/// How long a document is used.
pub(super) const AGE_MAX: Duration = Duration::from_secs(300);
/// The same if it lacks something that the provider may have added.
pub(super) const AGE_MAX_INCOMPLETE: Duration = Duration::from_secs(10);
/// How many documents are kept.
const DOCUMENTS_MAX: usize = 100;

/// The address of a document, and the authorities of its certificate.
type Source = (String, Vec<String>);

/// Documents, with the time at which they were fetched.
#[derive(Default)]
pub(crate) struct DocumentCache(Mutex<BTreeMap<Source, (Instant, Bytes)>>);

/// The document at an address, not older than `age`.
pub(super) async fn document(
    ctx: &Ctx,
    url: &str,
    authorities: &[String],
    age: Duration,
) -> Result<Bytes, ApiError> {
    let key = (url.to_string(), authorities.to_vec());
    let now = ctx.env.clock.now();
    let kept = ctx.documents.0.lock().get(&key).cloned();
    if let Some((_, document)) = kept.filter(|(at, _)| now < *at + age) {
        return Ok(document);
    }
    let get = Fetch {
        url,
        trust: Trust::Authorities(authorities),
        ..Fetch::default()
    };
    let fetched = get.send(&ctx.env).await;
    let fetched = fetched.and_then(|(status, body)| {
        if status.is_success() {
            Ok(body)
        } else {
            Err(format!("{url}: the provider responded with {status}"))
        }
    });
    let document = fetched.map_err(ApiError::Unavailable)?;
    let mut cache = ctx.documents.0.lock();
    if cache.len() >= DOCUMENTS_MAX {
        cache.clear();
    }
    cache.insert(key, (now, document.clone()));
    Ok(document)
}
