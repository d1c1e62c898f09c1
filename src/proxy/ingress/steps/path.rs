//! The middlewares that change the path.

use axum::response::IntoResponse;
use hyper::header::{HeaderName, HeaderValue};

use super::Own;
use crate::forward::{Inbound, remove_alike};
use crate::routes::middleware::{Middleware, Rewrite};
use crate::routes::path::{NormalPath, PathError, encode};

const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const REPLACED: HeaderName = HeaderName::from_static("x-replaced-path");

impl From<PathError> for Own {
    fn from(error: PathError) -> Self {
        error.into_response().into()
    }
}

pub(super) fn strip(middleware: &Middleware, request: &mut Inbound) -> Result<(), PathError> {
    let found = middleware.stripped(request.path());
    let Some(prefix) = found.filter(|prefix| !prefix.is_empty() && !request.path_text().is_empty())
    else {
        return Ok(());
    };
    let rest = &request.path_text()[prefix.len()..];
    let empties = rest.is_empty() && !matches!(middleware, Middleware::StripPrefixToSlash(_));
    let rest = NormalPath::rewritten(rest)?.cleaned();
    if let Ok(prefix) = HeaderValue::try_from(prefix) {
        request.headers_mut().append(PREFIX, prefix);
    }
    if empties {
        request.empty_path()
    } else {
        request.set_path(rest)
    }
}

pub(super) fn prepend(prefix: &str, request: &mut Inbound) -> Result<(), PathError> {
    let new = format!("{prefix}{}", request.path_text());
    request.set_path(NormalPath::rewritten(&new)?)
}

/// `is_replaced`: whether `X-Replaced-Path` is from an earlier middleware, and not from the client.
pub(super) fn replace(
    new: &str,
    request: &mut Inbound,
    is_replaced: &mut bool,
) -> Result<(), PathError> {
    if !std::mem::replace(is_replaced, true) {
        remove_alike(request.headers_mut(), &REPLACED);
    }
    if let Ok(old) = HeaderValue::try_from(encode(request.path_text())) {
        request.headers_mut().append(REPLACED, old);
    }
    request.set_path(NormalPath::rewritten(new)?)
}

pub(super) fn rewrite(
    rewrite: &Rewrite,
    request: &mut Inbound,
    is_replaced: &mut bool,
) -> Result<(), PathError> {
    let new = rewrite.apply(request.path_text())?;
    new.map_or(Ok(()), |new| replace(&new, request, is_replaced))
}
