//! Signs a browser in at an identity provider, with an auth method of the type OIDC.
//!
//! 1. [`BEGIN`] sends the browser to the provider. A cookie remembers the attempt.
//! 2. The provider sends the browser back to [`END`], the address that Nomad's pages use.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use url::form_urlencoded::{byte_serialize, parse};

use super::Ui;
use tumen_dto::page::{Page, PageRequest};
use tumen_model::acl::sign_in::{
    AuthKind, OidcAnswer, OidcRequest, SecretText, SignInObjects, SignInRead, SignInWrite,
};
use tumen_model::acl::{AclObjects, AclRead, AclWrite};
use tumen_model::{Caller, RequestId};
use tumen_rpc::{ApiError, Call, CallResponse, Op, Query, read};

pub(super) const BEGIN: &str = "/ui/sign-in/provider";
pub(super) const END: &str = "/ui/settings/tokens";

/// The requests to the provider take up to 10 s each.
const TIMEOUT: Duration = Duration::from_secs(45);

/// The names of the methods with which a browser can sign in.
pub(super) async fn methods(ui: &Ui) -> Vec<String> {
    let read = read::acl(AclRead::SignIn(SignInRead::Methods));
    let Ok(reply) = read.send(&*ui.api, Query::stale).await else {
        // Users can still sign in with a token.
        return Vec::new();
    };
    let AclObjects::SignIn(SignInObjects::Methods(found)) = *reply.value else {
        return Vec::new();
    };
    let found = found.into_iter().filter(|m| m.kind == AuthKind::Oidc);
    found.map(|method| method.name).collect()
}

async fn call(ui: &Ui, op: SignInWrite) -> Result<AclObjects, ApiError> {
    let call = Call {
        request: RequestId(ui.env.entropy.uuid()),
        timeout: TIMEOUT,
        op: Op::ChangeAcl(Box::new(AclWrite::SignIn(op))),
        caller: Caller::Anonymous,
    };
    match ui.api.call(call).await? {
        CallResponse::Acl { objects, .. } => Ok(*objects),
        other => Err(super::unexpected_response(&other)),
    }
}

/// Sends the browser to the provider.
pub(super) async fn begin(ui: &Ui, request: &PageRequest) -> Result<Page, ApiError> {
    let mut nonce = [0; 20];
    ui.env.entropy.fill(&mut nonce);
    let mut attempt = OidcRequest {
        method: request.text("method").to_string(),
        redirect: String::new(),
        nonce: BASE64_URL_SAFE_NO_PAD.encode(nonce),
    };
    let mut refused = ApiError::Denied;
    // A proxy before this agent may speak TLS for it.
    for scheme in ["https", "http"] {
        attempt.redirect = format!("{scheme}://{}{END}", request.host);
        match call(ui, SignInWrite::OidcUrl(attempt.clone())).await {
            Ok(AclObjects::SignIn(SignInObjects::Url(url))) => {
                let to = request.text("to");
                let fields = [&attempt.method, &attempt.redirect, &attempt.nonce, to];
                let fields = fields.map(|field| byte_serialize(field.as_bytes()).collect());
                let attempt: [String; 4] = fields;
                return Ok(Page::Provider {
                    url,
                    attempt: attempt.join("&"),
                });
            }
            Ok(_) => return Err(ApiError::Denied),
            Err(error @ ApiError::BadRequest(_)) => refused = error,
            Err(error) => return Err(error),
        }
    }
    Err(refused)
}

/// Signs the browser in with what the provider has sent.
pub(super) async fn end(ui: &Ui, request: &PageRequest) -> Result<Page, ApiError> {
    let refused = |text: &str| Err(ApiError::BadRequest(text.to_string()));
    let [error, reason] = ["error", "error_description"].map(|key| request.text(key));
    if !error.is_empty() {
        return refused(&format!(
            "the provider did not sign you in: {error} {reason}"
        ));
    }
    if request.text("code").is_empty() {
        return Ok(Page::Redirect(super::sign_in::SIGN_IN.to_string()));
    }
    // Each field is a key without a value.
    let attempt = request.attempt.as_deref().unwrap_or_default();
    let mut fields = parse(attempt.as_bytes()).map(|(field, _)| field.into_owned());
    let (Some(method), Some(redirect), Some(nonce)) = (fields.next(), fields.next(), fields.next())
    else {
        return refused("this attempt to sign in is unknown or too old: try again");
    };
    let answer = OidcAnswer {
        request: OidcRequest {
            method,
            redirect,
            nonce,
        },
        state: request.text("state").to_string(),
        code: SecretText(request.text("code").to_string()),
        issuer: request.text("iss").to_string(),
    };
    match call(ui, SignInWrite::OidcLogin(Box::new(answer))).await? {
        AclObjects::Token(Some(token)) => Ok(Page::SignIn {
            secret: Some(token.secret),
            to: super::sign_in::target(&fields.next().unwrap_or_default()),
            from_elsewhere: true,
        }),
        _ => Err(ApiError::Denied),
    }
}
