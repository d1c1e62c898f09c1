//! Finds out who sends a request: the owner of the token in its headers, or a task by its identity.

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};

use super::error::HttpError;
use super::params::Params;
use tumen_model::{Caller, Jwt, Secret};
use tumen_rpc::{Api, Query, Read};

/// The caller that the headers name. Servers decide whether the token exists.
pub(super) fn caller(headers: &HeaderMap) -> Caller {
    named_in(headers, "x-nomad-token")
}

/// The caller of a request to Consul's API, where the parameter `token` counts before the headers.
pub(super) fn consul_caller(request: &Parts) -> Caller {
    let params = Params::parse(request.uri.query().unwrap_or_default());
    match params.text("token").trim() {
        "" => named_in(&request.headers, "x-consul-token"),
        token => with_token(token),
    }
}

/// The caller whose token is in `own_header`, or else in `Authorization`.
fn named_in(headers: &HeaderMap, own_header: &str) -> Caller {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let own = text(own_header)
        .map(str::trim)
        .filter(|token| !token.is_empty());
    let bearer = || {
        let (scheme, token) = text(header::AUTHORIZATION.as_str())?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    };
    own.or_else(bearer).map_or(Caller::Anonymous, with_token)
}

/// Returns an error unless the caller has a valid token.
pub(super) async fn authenticate(api: &dyn Api, caller: &Caller) -> Result<(), HttpError> {
    if *caller == Caller::Anonymous {
        let text = "this needs a token, such as NOMAD_TOKEN of a task with identity { env = true }";
        return Err(HttpError::new(StatusCode::UNAUTHORIZED, text));
    }
    let query = Query {
        caller: caller.clone(),
        ..Query::now(Read::Authenticate)
    };
    api.read(query).await?;
    Ok(())
}

/// The cookie with the secret of the token with which a browser is signed in. Scripts cannot read
/// it, and browsers send it only with requests of the agent's own pages to `/ui`: the API does not
/// accept it.
const COOKIE: &str = "tumen_token";

/// The cookie of a browser that signs in at an identity provider.
const ATTEMPT_COOKIE: &str = "tumen_sign_in";

/// The value of a cookie.
fn cookie_value<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let cookies = headers.get_all(header::COOKIE).iter();
    let cookies = cookies.filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|value| value.split(';'));
    pairs.find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

/// What [`attempt_cookie`] has stored.
pub(super) fn attempt(headers: &HeaderMap) -> Option<String> {
    cookie_value(headers, ATTEMPT_COOKIE).map(str::to_string)
}

/// The header that keeps a text while the browser is at an identity provider.
pub(super) fn attempt_cookie(attempt: &str, https: bool) -> String {
    // The browser must send it when the provider sends the browser back.
    let secure = if https { "; Secure" } else { "" };
    format!("{ATTEMPT_COOKIE}={attempt}; Max-Age=600; Path=/ui; HttpOnly; SameSite=Lax{secure}")
}

/// The caller that is signed in on the pages.
pub(super) fn page_viewer(headers: &HeaderMap) -> Caller {
    let token = cookie_value(headers, COOKIE);
    match caller(headers) {
        Caller::Anonymous => token.map_or(Caller::Anonymous, with_token),
        named => named,
    }
}

/// The path in the API for one below `/ui/v1/`, to which browsers send their cookie. Only what a form
/// cannot do is there: downloads and terminals.
pub(super) fn api_path_of_page(path: &str) -> Option<&str> {
    let api = path.strip_prefix("/ui")?;
    let parts: Vec<_> = api.strip_prefix("/v1/")?.split('/').collect();
    let is_offered = matches!(
        parts[..],
        ["client", "fs", "cat" | "logs", _]
            | ["client", "allocation", _, "exec"]
            | ["job", _, .., "action"]
    );
    is_offered.then_some(api)
}

/// The header that sets or removes the cookie. `https`: whether the agent speaks TLS.
pub(super) fn cookie(secret: Option<Secret>, https: bool) -> String {
    let secure = if https { "; Secure" } else { "" };
    let rest = format!("Path=/ui; HttpOnly; SameSite=Strict{secure}");
    match secret {
        Some(secret) => format!("{COOKIE}={}; {rest}", secret.0),
        None => format!("{COOKIE}=; Max-Age=0; {rest}"),
    }
}

/// The token that names a caller in a forwarded request.
pub(super) fn token_of(caller: &Caller) -> Option<String> {
    match caller {
        Caller::Token(secret) => Some(secret.0.to_string()),
        Caller::Workload(token) => Some(token.0.to_string()),
        // It must not get the rights of requests without a token.
        Caller::Unknown => Some("invalid".to_owned()),
        Caller::Anonymous
        | Caller::Node(_)
        | Caller::Task(_)
        | Caller::Agent
        | Caller::Introduced(_) => None,
    }
}

/// The owner of a token, or the task with an identity.
fn with_token(token: &str) -> Caller {
    // The three parts of a signed token (JWT). UUIDs have no dots.
    if token.split('.').count() == 3 {
        return Caller::Workload(Jwt(token.into()));
    }
    // Other forms of UUIDs, such as those without hyphens, are no tokens.
    let secret = token.parse().ok().filter(|_| token.len() == 36);
    secret.map_or(Caller::Unknown, |secret| Caller::Token(Secret(secret)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_in_one_of_two_headers() {
        let secret = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a";
        let token = Caller::Token(Secret(secret.parse().unwrap()));
        for (name, value, expected) in [
            ("x-nomad-token", secret.to_string(), token.clone()),
            ("authorization", format!("Bearer {secret}"), token),
            (
                "authorization",
                format!("Basic {secret}"),
                Caller::Anonymous,
            ),
            ("x-nomad-token", "nonsense".to_string(), Caller::Unknown),
            ("x-nomad-token", secret.replace('-', ""), Caller::Unknown),
            ("x-nomad-token", String::new(), Caller::Anonymous),
            (
                "authorization",
                "Bearer a.b.c".to_string(),
                Caller::Workload(Jwt("a.b.c".into())),
            ),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            assert_eq!(caller(&headers), expected, "{name}: {value}");
        }
        assert_eq!(caller(&HeaderMap::new()), Caller::Anonymous);
    }

    #[test]
    fn only_pages_accept_the_cookie() {
        let secret = Secret("2b778dd9-f5f1-6f29-b4b4-9a5fa948757a".parse().unwrap());
        let set = cookie(Some(secret), true);
        assert!(set.contains("; HttpOnly; SameSite=Strict"), "{set}");
        let mut headers = HeaderMap::new();
        let sent = format!("theme=dark; {}", set.split(';').next().unwrap());
        headers.insert(header::COOKIE, sent.parse().unwrap());
        assert_eq!(page_viewer(&headers), Caller::Token(secret));
        assert_eq!(caller(&headers), Caller::Anonymous);
    }
}
