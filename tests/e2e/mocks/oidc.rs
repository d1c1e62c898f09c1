//! An OpenID Connect provider on loopback ports, where everybody is signed in already.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned, crypto};
use url::{Url, form_urlencoded};

/// Starts a provider, which ends with the process. Returns its address and, if it speaks TLS, the
/// certificate of its CA. The page where users sign in never speaks TLS.
pub fn start(with_tls: bool) -> (String, String) {
    let [api, pages] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let at = |listener: &TcpListener| listener.local_addr().unwrap();
    let scheme = if with_tls { "https" } else { "http" };
    let url = format!("{scheme}://{}", at(&api));
    let provider = Arc::new(Mutex::new(Provider {
        url: url.clone(),
        pages: format!("http://{}", at(&pages)),
        key: Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap(),
        login: BTreeMap::new(),
    }));
    let shared = provider.clone();
    accept(pages, move |conn| serve(&shared, conn));
    if !with_tls {
        accept(api, move |conn| serve(&provider, conn));
        return (url, String::new());
    }
    let (config, ca) = tls();
    accept(api, move |conn| {
        let session = ServerConnection::new(config.clone()).unwrap();
        serve(&provider, StreamOwned::new(session, conn));
    });
    (url, ca)
}

#[allow(deprecated, reason = "the other provider needs a C toolchain")]
fn tls() -> (Arc<ServerConfig>, String) {
    let made = generate_simple_self_signed(["127.0.0.1".to_owned()]);
    let CertifiedKey { cert, signing_key } = made.unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![cert.der().clone()],
            signing_key.serialize_der().try_into().unwrap(),
        );
    (Arc::new(config.unwrap()), cert.pem())
}

/// Browsers open connections that they do not use yet, so each has a thread.
fn accept(listener: TcpListener, serve: impl Fn(TcpStream) + Clone + Send + 'static) {
    std::thread::spawn(move || {
        for conn in listener.incoming() {
            let serve = serve.clone();
            std::thread::spawn(move || serve(conn.unwrap()));
        }
    });
}

/// Answers one request.
fn serve(provider: &Mutex<Provider>, mut conn: impl Read + Write) {
    let mut reader = BufReader::new(&mut conn);
    let (mut first, mut headers) = (String::new(), BTreeMap::new());
    // Whoever does not trust the certificate hangs up.
    if !reader.read_line(&mut first).is_ok_and(|size| size > 0) {
        return;
    }
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let Some((name, value)) = line.trim_end().split_once(": ") else {
            break;
        };
        headers.insert(name.to_ascii_lowercase(), value.to_owned());
    }
    let size = headers.get("content-length").map(|size| size.parse());
    let mut body = vec![0; size.map_or(0, Result::unwrap)];
    reader.read_exact(&mut body).unwrap();
    let target = first.split(' ').nth(1).unwrap_or_default();
    let response = provider.lock().unwrap().respond(target, &headers, &body);
    conn.write_all(response.as_bytes()).unwrap();
    conn.flush().unwrap();
}

struct Provider {
    url: String,
    /// The address of the page where users sign in.
    pages: String,
    key: Ed25519KeyPair,
    /// The parameters of the last login.
    login: BTreeMap<String, String>,
}

impl Provider {
    fn respond(&mut self, target: &str, headers: &BTreeMap<String, String>, body: &[u8]) -> String {
        let url = Url::parse(&self.url).unwrap().join(target).unwrap();
        let (status, header, body) = match url.path() {
            "/login" => (
                "302 Found",
                format!("Location: {}", self.log_in(&url)),
                None,
            ),
            path => match self.document(path, headers, body) {
                Some(json) => ("200 OK", "X-Path: known".to_owned(), Some(json)),
                None => ("404 Not Found", format!("X-Path: {path}"), None),
            },
        };
        let body = body.map_or(String::new(), |json| json.to_string());
        let length = body.len();
        format!(
            "HTTP/1.1 {status}\r\n{header}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n\
             {body}"
        )
    }

    /// Sends the browser back.
    fn log_in(&mut self, url: &Url) -> Url {
        self.login = url.query_pairs().into_owned().collect();
        let mut to = Url::parse(&self.login["redirect_uri"]).unwrap();
        to.query_pairs_mut()
            .append_pair("code", "secret code")
            .append_pair("state", &self.login["state"])
            .append_pair("iss", &self.url);
        to
    }

    fn document(
        &self,
        path: &str,
        headers: &BTreeMap<String, String>,
        body: &[u8],
    ) -> Option<Value> {
        let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let (url, pages) = (&self.url, &self.pages);
        let found = match path {
            "/.well-known/openid-configuration" => json!({
                "issuer": url,
                "jwks_uri": format!("{url}/keys"),
                "authorization_endpoint": format!("{pages}/login"),
                "token_endpoint": format!("{url}/token"),
            }),
            "/keys" => {
                let key = text(self.key.public_key().as_ref());
                json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "a", "x": key}]})
            }
            "/token" => {
                let form: BTreeMap<_, _> = form_urlencoded::parse(body).collect();
                let hash = digest(&SHA256, form["code_verifier"].as_bytes());
                assert_eq!(text(hash.as_ref()), self.login["code_challenge"]);
                assert_eq!(form["code"], "secret code");
                // The client proves who it is.
                assert!(headers.contains_key("authorization"));
                json!({ "id_token": self.id_token() })
            }
            _ => return None,
        };
        Some(found)
    }

    fn id_token(&self) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let now = now.as_secs();
        let claims = json!({
            "iss": self.url, "aud": "tumen", "sub": "alice", "groups": ["ops"],
            "iat": now, "exp": now + 300, "nonce": self.login["nonce"],
        });
        let part = |json: Value| BASE64_URL_SAFE_NO_PAD.encode(json.to_string());
        let header = part(json!({"alg": "EdDSA", "kid": "a"}));
        let signed = format!("{header}.{}", part(claims));
        let signature = self.key.sign(signed.as_bytes());
        format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }
}
