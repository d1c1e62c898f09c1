//! Reads the catalog from servers of any version.

use tumen_model::Namespace;
use tumen_model::catalog::{CatalogQuery, Listing, Scope};

use super::{Api, ApiError, Query, Read, Reply, read as reads};

/// Performs [`Read::Catalog`] with the options that `options` adds.
///
/// Older servers list no agents and no nodes. There, [`Scope::From`] stands for its namespace, and
/// for `default` if that lacks the name.
pub async fn read(
    api: &dyn Api,
    query: &CatalogQuery,
    options: impl Fn(Read) -> Query,
) -> Result<Reply<Listing>, ApiError> {
    match reads::catalog(query.clone()).send(api, &options).await {
        // It cannot be encoded for this server, or for its leader.
        Err(ApiError::BadRequest(_)) => {}
        reply => return reply,
    }
    let home = query.scope.namespace();
    let reply = match (&query.scope, &query.name) {
        (Scope::From(_), Some(_)) => reads::services(None),
        _ => reads::services(home.cloned()),
    };
    let reply = reply.send(api, &options).await?;
    Ok(reply.map(|mut instances| {
        if let Some(name) = &query.name {
            instances.retain(|one| one.name.eq_ignore_ascii_case(name));
        }
        if let Some(home) = home {
            let is_at_home = instances.iter().any(|one| one.namespace == *home);
            let default = Namespace::default();
            let wanted = if is_at_home { home } else { &default };
            instances.retain(|one| one.namespace == *wanted);
        }
        Listing {
            instances,
            nodes: Vec::new(),
        }
    }))
}
