//! The page on which a browser signs in with a token or at an identity provider, and out.

use maud::{Markup, html};

use super::format::encoded;
use super::{PageError, Ui, View, provider};
use tumen_dto::page::{Page, PageRequest};
use tumen_model::{Caller, Secret};
use tumen_rpc::{ApiError, CallerApi, Query, read};

/// The address of the page.
pub(super) const SIGN_IN: &str = "/ui/sign-in";
/// The address to which the form to sign out is sent.
pub(super) const SIGN_OUT: &str = "/ui/sign-out";

/// The page after signing in: only pages of this agent.
pub(super) fn target(given: &str) -> String {
    let own = given.starts_with("/ui/") && !given.contains("//") && !given.contains('\\');
    if own { given } else { "/ui/" }.to_string()
}

/// `/ui/sign-in`
pub(super) async fn page(ui: &Ui, request: &PageRequest) -> View {
    form(ui, &target(request.text("to")), None).await
}

async fn form(ui: &Ui, to: &str, error: Option<&str>) -> View {
    let methods = provider::methods(ui).await;
    let content: Markup = html! {
        h1 { "Sign in" }
        @if let Some(error) = error { p.warning role="alert" { (error) } }
        form.sign-in action=(SIGN_IN) method="post" {
            input type="hidden" name="to" value=(to);
            label for="token" { "Secret ID of your token" }
            input #token type="password" name="token" required autocomplete="off" autofocus;
            button { "Sign in" }
        }
        @for method in methods {
            @let query = format!("?method={}&to={}", encoded(&method), encoded(to));
            p { a href={ (provider::BEGIN) (query) } { "Sign in with " (method) } }
        }
        p.soft {
            "Operators create tokens with " code { "tumen acl token create" } "."
        }
    };
    View::new("", "Sign in").part("sign-in", content)
}

/// Handles a form that was sent to one of the two addresses. `Err`: the page with the error.
pub(super) async fn submitted(
    ui: &Ui,
    request: &PageRequest,
    fields: &[(String, String)],
) -> Result<Page, View> {
    let field = |name: &str| {
        let mut fields = fields.iter();
        fields
            .find(|(key, _)| key == name)
            .map_or("", |(_, value)| value.trim())
    };
    if request.path == SIGN_OUT {
        return Ok(Page::SignIn {
            secret: None,
            to: SIGN_IN.to_string(),
            from_elsewhere: false,
        });
    }
    let to = target(field("to"));
    let Ok(secret) = field("token").parse().map(Secret) else {
        let text = "This is not the secret ID of a token.";
        return Err(form(ui, &to, Some(text)).await);
    };
    let error = match token(ui, secret).await {
        Ok(()) => {
            return Ok(Page::SignIn {
                secret: Some(secret),
                to,
                from_elsewhere: false,
            });
        }
        Err(ApiError::Denied) => "There is no such token, or it has expired.".to_string(),
        Err(error) => error.to_string(),
    };
    Err(form(ui, &to, Some(&error)).await)
}

/// Handles the way to an identity provider and back. `Err`: the page with the error.
pub(super) async fn at_provider(ui: &Ui, request: &PageRequest) -> Result<Page, View> {
    let done = if request.path == provider::BEGIN {
        provider::begin(ui, request).await
    } else {
        provider::end(ui, request).await
    };
    match done {
        Ok(page) => Ok(page),
        Err(error) => Err(form(ui, "/ui/", Some(&error.to_string())).await),
    }
}

/// Whether the token is valid.
async fn token(ui: &Ui, secret: Secret) -> Result<(), ApiError> {
    let api = CallerApi::new(ui.api.clone(), Caller::Token(secret));
    let own = read::acl_own_token().send(&api, Query::now).await?;
    own.value.map(drop).ok_or(ApiError::Denied)
}

/// The page for a request that the viewer's token does not permit.
pub(super) fn denied(request: &PageRequest) -> (u16, View) {
    let signed_in = request.caller != Caller::Anonymous;
    let content = html! {
        h1 { "Permission denied" }
        @if signed_in {
            p { "Your token does not permit to see this page, or it has expired." }
        } @else {
            p { "Sign in to see this page." }
        }
        p { a href={ (SIGN_IN) "?to=" (request.path) } { "Sign in" } }
    };
    (
        403,
        View::new("", "Permission denied").part("note", content),
    )
}

impl PageError {
    pub(super) fn is_denied(&self) -> bool {
        matches!(self, Self::Unavailable(ApiError::Denied))
    }
}
