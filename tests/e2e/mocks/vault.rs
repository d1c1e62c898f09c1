//! A small Vault on a loopback port: tokens from identities, a store of secrets, and users of a
//! database that it makes on demand. Made from the documentation of Vault's API.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

#[derive(Default)]
struct State {
    /// The jobs that have them.
    tokens: BTreeMap<String, String>,
    /// How many tokens and users there were.
    made: u32,
    password: String,
    version: u32,
    requests: Vec<String>,
}

pub struct VaultServer {
    pub address: String,
    state: Arc<Mutex<State>>,
}

impl VaultServer {
    /// Tokens live `ttl` seconds unless they are renewed. The server ends with the test.
    pub fn start(ttl: u32) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State {
            password: "first".to_string(),
            ..State::default()
        }));
        let shared = state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                // A client may give up.
                serve(stream.unwrap(), &shared, ttl).unwrap_or_default();
            }
        });
        Self { address, state }
    }

    /// Ends all tokens. Their tasks must log in again.
    pub fn revoke_tokens(&self) {
        self.state.lock().unwrap().tokens.clear();
    }

    /// The requests so far, without those that only look something up.
    pub fn requests(&self) -> Vec<String> {
        self.state.lock().unwrap().requests.clone()
    }
}

fn serve(stream: TcpStream, state: &Mutex<State>, ttl: u32) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let (request, _) = line.trim_end().rsplit_once(' ').unwrap_or_default();
    let (request, mut length, mut token) = (request.to_string(), 0, String::new());
    loop {
        let mut header = String::new();
        reader.read_line(&mut header)?;
        let Some((name, value)) = header.trim_end().split_once(": ") else {
            break;
        };
        match name.to_ascii_lowercase().as_str() {
            "content-length" => length = value.parse().unwrap(),
            "x-vault-token" => token = value.to_string(),
            _ => {}
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let (status, response) = respond(&request, &token, &body, state, ttl);
    let response = response.to_string();
    let mut stream = stream;
    write!(
        stream,
        "HTTP/1.1 {status} X\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{response}",
        response.len()
    )
}

fn respond(
    request: &str,
    token: &str,
    body: &Value,
    state: &Mutex<State>,
    ttl: u32,
) -> (u16, Value) {
    let mut state = state.lock().unwrap();
    let refuse = |status, text: &str| (status, json!({"errors": [text]}));
    let auth = |token: &str| {
        let auth = json!({"client_token": token, "lease_duration": ttl, "renewable": true});
        (200, json!({ "auth": auth }))
    };
    if !request.contains("/sys/internal/") {
        state.requests.push(request.to_string());
    }
    if request == "PUT /v1/auth/jwt-nomad/login" {
        let claims = body["jwt"].as_str().unwrap().split('.').nth(1).unwrap();
        let claims = BASE64_URL_SAFE_NO_PAD.decode(claims).unwrap();
        let claims: Value = serde_json::from_slice(&claims).unwrap();
        if body["role"] != "app" || claims["aud"] != "vault.io" {
            return refuse(400, "role \"other\" could not be found");
        }
        state.made += 1;
        let token = format!("hvs.{}", state.made);
        let job = claims["nomad_job_id"].as_str().unwrap().to_string();
        state.tokens.insert(token.clone(), job);
        return auth(&token);
    }
    if request == "GET /v1/sys/health" {
        let health = json!({"initialized": true, "sealed": false, "version": "2.0.1"});
        return (200, health);
    }
    if !state.tokens.contains_key(token) {
        return refuse(403, "permission denied");
    }
    match request {
        "PUT /v1/auth/token/renew-self" => auth(token),
        "GET /v1/auth/token/lookup-self" => (200, json!({"data": {"ttl": ttl, "renewable": true}})),
        _ if request.contains("/sys/internal/ui/mounts/kv/") => (
            200,
            json!({"data": {"path": "kv/", "options": {"version": "2"}}}),
        ),
        "GET /v1/kv/data/db" => {
            let data = json!({"password": state.password, "port": 5432});
            let metadata = json!({"version": state.version});
            (
                200,
                json!({"lease_id": "", "data": {"data": data, "metadata": metadata}}),
            )
        }
        "GET /v1/database/creds/app" => {
            state.made += 1;
            let user = format!("user-{}", state.made);
            let lease = format!("database/creds/app/{}", state.made);
            (
                200,
                json!({"lease_id": lease, "lease_duration": 3600, "renewable": true,
                       "data": {"username": user}}),
            )
        }
        "PUT /v1/sys/leases/renew" => (
            200,
            json!({"lease_id": body["lease_id"], "lease_duration": 3600, "renewable": true}),
        ),
        _ => refuse(404, "no handler for route"),
    }
}
