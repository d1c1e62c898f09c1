//! An OpenID Connect provider on the simulated network.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use url::{Url, form_urlencoded};

use super::*;
use tumen_auth::testing::Issuer;

pub(super) const URL: &str = "http://10.9.9.9:80";

/// What the provider knows.
pub(super) struct Provider {
    pub(super) issuer: Issuer,
    /// The user who is signed in, by claims.
    pub(super) user: Value,
    /// The address at which the user signs in.
    pub(super) login: Option<Url>,
    pub(super) requests: Vec<String>,
    /// The last token with which the client has proved who it is.
    pub(super) assertion: Option<String>,
}

impl Provider {
    /// Starts it as long as the cluster runs.
    pub(super) async fn start(cluster: &mut Cluster) -> Arc<Mutex<Self>> {
        let provider = Arc::new(Mutex::new(Self {
            issuer: Issuer::ed25519(1),
            user: json!({}),
            login: None,
            requests: Vec::new(),
            assertion: None,
        }));
        let at = URL.strip_prefix("http://").unwrap().parse().unwrap();
        let env = cluster.server.ctx.env.clone();
        let listener = env.net.listen(at).await.unwrap();
        let token = cluster.token.child_token();
        let (stopped, serving) = (token.clone(), provider.clone());
        let task = spawn("provider", token, async move {
            loop {
                let (mut conn, _) = tokio::select! {
                    () = stopped.cancelled() => return,
                    conn = listener.accept() => conn.unwrap(),
                };
                let request = read(&mut conn).await;
                let now = env.clock.wall() / 1_000_000_000;
                let (status, body) = serving.lock().respond(&request, now);
                let body = body.to_string();
                let length = body.len();
                let response =
                    format!("HTTP/1.1 {status} X\r\nContent-Length: {length}\r\n\r\n{body}");
                conn.write_all(response.as_bytes()).await.unwrap();
            }
        });
        cluster.tasks.push(task);
        provider
    }

    fn respond(&mut self, request: &str, now: i64) -> (u16, Value) {
        let path = request.split(' ').nth(1).unwrap().to_string();
        self.requests.push(path.clone());
        let body = request.split_once("\r\n\r\n").unwrap().1;
        match path.as_str() {
            "/.well-known/openid-configuration" => (
                200,
                json!({
                    "issuer": URL,
                    "jwks_uri": format!("{URL}/keys"),
                    "authorization_endpoint": format!("{URL}/login?x=y"),
                    "token_endpoint": format!("{URL}/token"),
                    "userinfo_endpoint": format!("{URL}/user"),
                }),
            ),
            "/keys" => (200, self.issuer.jwks()),
            "/token" => self.exchange(request, body, now),
            "/user" if request.contains("Bearer access") || request.contains("bearer access") => {
                (200, json!({"sub": self.user["sub"], "team": "web"}))
            }
            _ => (404, json!({})),
        }
    }

    /// Gives an ID token for the code, if everything fits to the address of the login.
    fn exchange(&mut self, request: &str, body: &str, now: i64) -> (u16, Value) {
        let form: BTreeMap<_, _> = form_urlencoded::parse(body.as_bytes()).collect();
        let login = self.login.clone().unwrap();
        let login: BTreeMap<_, _> = login.query_pairs().collect();
        let hash = Sha256::digest(form["code_verifier"].as_bytes());
        self.assertion = form.get("client_assertion").map(ToString::to_string);
        let is_client = match self.assertion {
            Some(_) => {
                let kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
                form["client_assertion_type"] == kind && !form.contains_key("client_secret")
            }
            // The client `tumen` with the secret `s&t`, whose form encoding is `s%26t`.
            None => request.contains("Basic dHVtZW46cyUyNnQ="),
        };
        let fits = form["code"] == "right"
            && form["redirect_uri"] == login["redirect_uri"]
            && BASE64_URL_SAFE_NO_PAD.encode(hash) == login["code_challenge"]
            && is_client;
        if !fits {
            return (400, json!({"error": "invalid_grant"}));
        }
        let mut claims = self.user.clone();
        claims["iss"] = json!(URL);
        claims["aud"] = json!(["tumen"]);
        claims["iat"] = json!(now);
        claims["exp"] = json!(now + 300);
        claims["nonce"] = json!(login["nonce"]);
        let id_token = self.issuer.token(&claims);
        (200, json!({"id_token": id_token, "access_token": "access"}))
    }
}

/// Reads a request with its body.
async fn read(conn: &mut tumen_env::Conn) -> String {
    let mut request = String::new();
    loop {
        let mut part = [0; 4096];
        let length = conn.read(&mut part).await.unwrap();
        request.push_str(std::str::from_utf8(&part[..length]).unwrap());
        let Some((head, body)) = request.split_once("\r\n\r\n") else {
            continue;
        };
        let head = head.to_ascii_lowercase();
        let size = head.split("content-length: ").nth(1);
        let size = size.map_or(0, |size| size.lines().next().unwrap().parse().unwrap());
        if body.len() >= size {
            return request;
        }
    }
}
