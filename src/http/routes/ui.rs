//! `/ui/…`: passes requests to the web UI and adds the HTTP headers.

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use maud::{DOCTYPE, html};

use crate::context::Ctx;
use crate::error::HttpError;
use crate::handle::StreamingResponse;
use crate::identity;
use crate::params::Params;
use crate::respond;
use tumen_dto::page::{Page, PageRequest};

/// `/ui/…`
pub(super) async fn page(ctx: &Ctx) -> Result<Response, HttpError> {
    let form = if ["/ui/sign-in", "/ui/sign-out"].contains(&&*ctx.path) {
        ctx.allow(&[Method::GET, Method::HEAD, Method::POST])?;
        (ctx.method == Method::POST).then(|| String::from_utf8_lossy(&ctx.body))
    } else {
        ctx.allow(&[Method::GET, Method::HEAD])?;
        None
    };
    let Some(pages) = &ctx.app.pages else {
        return Err(HttpError::no_such_path());
    };
    let request = PageRequest {
        path: ctx.path.clone(),
        query: ctx.params.pairs().to_vec(),
        caller: identity::page_viewer(&ctx.headers),
        form: form.map(|form| Params::parse(&form).pairs().to_vec()),
        host: ctx
            .headers
            .get(header::HOST)
            .and_then(|host| host.to_str().ok())
            .unwrap_or_default()
            .to_string(),
        attempt: identity::attempt(&ctx.headers),
    };
    let mut response = match pages(request).await {
        Page::Content {
            status,
            kind,
            body,
            immutable,
        } => {
            let mut response = respond::content(kind, Body::from(body));
            *response.status_mut() = StatusCode::from_u16(status)
                .map_err(|_| HttpError::failed("the page has an invalid HTTP status"))?;
            let cache_control = if immutable {
                "public, max-age=31536000, immutable"
            } else {
                "no-store"
            };
            let cache_control = HeaderValue::from_static(cache_control);
            response
                .headers_mut()
                .insert(header::CACHE_CONTROL, cache_control);
            response
        }
        Page::Redirect(to) => respond::redirect(&to)?,
        Page::SignIn {
            secret,
            to,
            from_elsewhere,
        } => {
            let response = if from_elsewhere {
                next_page(&to)
            } else {
                see_other(&to)?
            };
            let cookie = identity::cookie(secret, ctx.app.agent.info().https);
            with_cookie(response, &cookie)?
        }
        Page::Provider { url, attempt } => {
            let cookie = identity::attempt_cookie(&attempt, ctx.app.agent.info().https);
            with_cookie(see_other(&url)?, &cookie)?
        }
        Page::Stream { kind, chunks } => update_stream(ctx, kind, chunks),
    };
    protect(response.headers_mut());
    Ok(response)
}

/// Forbids browsers to load content of other origins into a page, and to embed it.
pub(crate) fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'self'; frame-ancestors 'none'; form-action 'self'; base-uri 'none'",
        ),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

/// A redirect at which the browser does not repeat the form that it has sent.
fn see_other(to: &str) -> Result<Response, HttpError> {
    let mut response = respond::redirect(to)?;
    *response.status_mut() = StatusCode::SEE_OTHER;
    Ok(response)
}

/// A page that leads to the next one. The browser would not send its cookies after a redirect in a
/// request that began on another site.
fn next_page(to: &str) -> Response {
    let page = html! {
        (DOCTYPE)
        meta http-equiv="refresh" content={ "0;url=" (to) };
        title { "Tumen" }
        p { a href=(to) { "You are signed in." } }
    };
    respond::content("text/html; charset=utf-8", Body::from(page.into_string()))
}

fn with_cookie(mut response: Response, cookie: &str) -> Result<Response, HttpError> {
    let cookie = HeaderValue::from_str(cookie)
        .map_err(|_| HttpError::failed("the cookie is not a valid header value"))?;
    let headers = response.headers_mut();
    headers.insert(header::SET_COOKIE, cookie);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// A stream of updates for a page, until the client disconnects or the agent stops.
fn update_stream(ctx: &Ctx, kind: &'static str, chunks: BoxStream<'static, Bytes>) -> Response {
    let stopped = ctx.token.clone().cancelled_owned();
    let body = chunks.map(Ok::<_, Infallible>).take_until(stopped);
    let mut response = respond::content(kind, respond::streamed(body));
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response.extensions_mut().insert(StreamingResponse);
    response
}
