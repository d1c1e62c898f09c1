//! Responds with lists that are filtered and paged as the request says.

use axum::response::Response;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::as_value;
use crate::context::Ctx;
use crate::error::HttpError;
use crate::fields::fields_of;
use crate::page::{Key, Listing};
use crate::respond::Meta;

/// Responds with `items`, or with a page of them in the order of their keys. The filter applies to
/// their JSON.
pub(super) fn page<T: Clone + Serialize + DeserializeOwned>(
    ctx: &Ctx,
    items: impl IntoIterator<Item = T>,
    meta: Meta,
    key: impl for<'k> Fn(&'k T) -> Key<'k>,
) -> Result<Response, HttpError> {
    page_as(ctx, items, meta, key, T::clone)
}

/// [`page`] of items whose JSON is that of what `convert` returns.
pub(super) fn page_as<T: Clone, J: Serialize + DeserializeOwned>(
    ctx: &Ctx,
    items: impl IntoIterator<Item = T>,
    meta: Meta,
    key: impl for<'k> Fn(&'k T) -> Key<'k>,
    convert: impl Fn(&T) -> J,
) -> Result<Response, HttpError> {
    let show = |item: &T| as_value(&convert(item));
    let listing = Listing::of(&ctx.params)?.keeping_order();
    let page = listing.page(items, key, fields_of::<J>(), show)?;
    let shown: Vec<J> = page.items.iter().map(convert).collect();
    ctx.json(&shown, meta.next(page.next_token))
}
