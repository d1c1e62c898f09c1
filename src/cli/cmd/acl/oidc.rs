//! Signs in with a browser at an OpenID Connect provider.

use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use url::Url;

use crate::context::Ctx;
use crate::error::{CommandError, ErrorContext};
use crate::http_client::Client;
use tumen_dto::sign_in::{OidcLoginRequest, OidcUrlRequest, OidcUrlResponse};

/// The path to which the provider sends the browser back.
const CALLBACK: &str = "/oidc/callback";
/// The longest request of a browser, in bytes.
const REQUEST_MAX: usize = 64 << 10;

/// Opens the provider's page in the browser, and waits until the user has signed in there.
pub(super) fn sign_in(
    ctx: &mut Ctx,
    client: &Client,
    method: &str,
    callback: &str,
) -> Result<Value, CommandError> {
    let listener = client.block_on(TcpListener::bind(callback));
    let listener = listener.map_err(|error| {
        CommandError::new(format!("Error listening on {callback}: {error}"))
            .hint("Set another address with -oidc-callback-addr; the auth method must allow it.")
    })?;
    let nonce: [u8; 20] = rand::random();
    let request = OidcUrlRequest {
        auth_method_name: method.to_owned(),
        client_nonce: BASE64_URL_SAFE_NO_PAD.encode(nonce),
        redirect_uri: format!("http://{callback}{CALLBACK}"),
    };
    let call = client.put_json("/v1/acl/oidc/auth-url", &request);
    let found: OidcUrlResponse = call
        .read()
        .context("Error getting the provider's address")?;
    let url = found.auth_url;
    ctx.err.println(format!(
        "Sign in at your provider. If no browser opens, open this address:\n\n    {url}\n"
    ));
    open_browser(ctx, &url);
    client.block_on(async {
        let (mut browser, answer) = wait(&listener).await;
        let done = match answer {
            Ok([code, state, iss]) => {
                let request = OidcLoginRequest {
                    auth_method_name: request.auth_method_name,
                    client_nonce: request.client_nonce,
                    redirect_uri: request.redirect_uri,
                    code,
                    state,
                    iss,
                };
                let call = client.put_json("/v1/acl/oidc/complete-auth", &request);
                let response = call.send_async().await.and_then(|response| response.json());
                response.context("Error performing login")
            }
            Err(reason) => Err(CommandError::new(format!(
                "The provider did not sign you in: {reason}"
            ))),
        };
        let text = match &done {
            Ok(_) => "You are signed in. You can close this window.",
            Err(_) => "Signing in failed. The reason is in your terminal.",
        };
        respond(&mut browser, "200 OK", text).await;
        done
    })
}

/// Opens an address if there is a desktop.
fn open_browser(ctx: &Ctx, url: &str) {
    let has_desktop = ["DISPLAY", "WAYLAND_DISPLAY"]
        .iter()
        .any(|name| (ctx.env)(name).is_some_and(|value| !value.is_empty()));
    if has_desktop {
        let mut browser = Command::new("xdg-open");
        let browser = browser.arg(url).stdin(Stdio::null());
        let started = browser.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        // Without it, the user opens the address that was printed.
        drop(started);
    }
}

/// The code, the state and the name of a provider, or why there is no code.
type Answer = Result<[String; 3], String>;

/// Waits until the browser comes back. Browsers may open more connections than they use.
async fn wait(listener: &TcpListener) -> (TcpStream, Answer) {
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((conn, _)) = accepted {
                    open.push(read(conn));
                }
            }
            Some(found) = open.next() => {
                if let Some(found) = found {
                    return found;
                }
            }
        }
    }
}

/// Reads the request of a browser; `None` if it does not come from the provider.
async fn read(mut conn: TcpStream) -> Option<(TcpStream, Answer)> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        let read = conn.read_buf(&mut request).await.ok()?;
        if read == 0 || request.len() > REQUEST_MAX {
            return None;
        }
    }
    let request = String::from_utf8_lossy(&request);
    let target = request
        .strip_prefix("GET ")
        .and_then(|r| r.split(' ').next());
    let url = target.and_then(|target| Url::parse(&format!("http://localhost{target}")).ok());
    let Some(url) = url.filter(|url| url.path() == CALLBACK) else {
        respond(&mut conn, "404 Not Found", "There is nothing here.").await;
        return None;
    };
    let field = |name: &str| {
        let mut fields = url.query_pairs();
        let found = fields.find(|(key, _)| key == name);
        found.map(|(_, value)| value.into_owned())
    };
    let answer = match (field("code"), field("state")) {
        (Some(code), Some(state)) => Ok([code, state, field("iss").unwrap_or_default()]),
        _ => {
            let texts = [field("error"), field("error_description")];
            let texts: Vec<String> = texts.into_iter().flatten().collect();
            Err(if texts.is_empty() {
                "it sent no code".to_owned()
            } else {
                texts.join(": ")
            })
        }
    };
    Some((conn, answer))
}

async fn respond(conn: &mut TcpStream, status: &str, text: &str) {
    let body = format!("<!doctype html><title>Tumen</title><p>{text}</p>\n");
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/html; charset=utf-8\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    // The user has the result in the terminal, too.
    drop(conn.write_all(response.as_bytes()).await);
    drop(conn.shutdown().await);
}
