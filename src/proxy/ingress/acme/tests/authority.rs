//! An authority that speaks as much of RFC 8555 and 9773 as the tests need. It checks no signatures.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use parking_lot::Mutex;
use rcgen::{CertificateParams, DnType, Issuer, KeyIdMethod, KeyPair, PublicKeyData};
use serde_json::{Value, json};

use super::super::now;
use super::DAY;
use tumen_env::Env;

pub struct Authority {
    env: Env,
    pub address: String,
    pub state: Mutex<State>,
}

#[derive(Default)]
pub struct State {
    /// The keys of accounts, by their URLs.
    pub accounts: BTreeMap<String, Value>,
    /// The payloads of all requests for a new account, and for an order.
    pub registrations: Vec<Value>,
    pub orders: Vec<Value>,
    /// The status, the problem and the `Retry-After` with which orders are refused.
    pub refusal: Option<(u16, &'static str, String)>,
    /// The status and the problem for an account that is not there, if not those of the RFC.
    pub unknown_account: Option<(u16, &'static str)>,
    pub fails_validation: bool,
    pub never_validates: bool,
    pub refuses_replaces: bool,
    /// The window for the renewal of all certificates; `None`: it gives no advice.
    pub window: Option<(Timestamp, Timestamp)>,
    issued: u8,
    certificate: Option<String>,
}

impl Authority {
    pub async fn start(env: &Env, address: &str) -> Arc<Self> {
        let listener = env
            .net
            .listen(format!("{address}:80").parse().unwrap())
            .await
            .unwrap();
        let authority = Arc::new(Self {
            env: env.clone(),
            address: address.to_string(),
            state: Mutex::default(),
        });
        let own = authority.clone();
        tokio::spawn(async move {
            while let Ok((conn, _)) = listener.accept().await {
                let own = own.clone();
                let service = service_fn(move |request| own.clone().handle(request));
                let builder = hyper::server::conn::http1::Builder::new();
                tokio::spawn(builder.serve_connection(TokioIo::new(conn), service));
            }
        });
        authority
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }

    /// The hosts of all requests for an order.
    pub fn ordered(&self) -> Vec<String> {
        let host = |order: &Value| {
            order["identifiers"][0]["value"]
                .as_str()
                .unwrap()
                .to_string()
        };
        self.state.lock().orders.iter().map(host).collect()
    }

    /// A certificate for 90 days. Its authority key identifier and serial are those of the example in
    /// RFC 9773, but for the last byte.
    pub fn sign(&self, host: &str, key: &impl PublicKeyData, serial: u8) -> String {
        let mut issuer = CertificateParams::default();
        issuer
            .distinguished_name
            .push(DnType::CommonName, &self.address);
        let id =
            b"\x69\x88\x5b\x6b\x87\x46\x40\x41\xe1\xb3\x7b\x84\x7b\xa0\xae\x2c\xde\x01\xc8\xd4";
        issuer.key_identifier_method = KeyIdMethod::PreSpecified(id.to_vec());
        let mut params = CertificateParams::new([host.to_string()]).unwrap();
        let since = Duration::try_from(now(&self.env).as_duration()).unwrap();
        params.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(since.as_secs());
        params.not_after = params.not_before + 90 * DAY;
        params.serial_number = Some(vec![0x87, 0x65, 0x43, 0x20 + serial].into());
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::new(issuer, KeyPair::generate().unwrap());
        params.signed_by(key, &issuer).unwrap().pem()
    }

    async fn handle(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<String>, Infallible> {
        let path = request.uri().path()[1..].to_string();
        let body = request.collect().await.unwrap().to_bytes();
        let signed: Value = serde_json::from_slice(&body).unwrap_or_default();
        let part = |name: &str| {
            let bytes = URL_SAFE_NO_PAD.decode(signed[name].as_str().unwrap_or_default());
            serde_json::from_slice(&bytes.unwrap()).unwrap_or_default()
        };
        let mut response = self.respond(&path, &part("protected"), part("payload"));
        response
            .headers_mut()
            .insert("replay-nonce", "bm9uY2U".parse().unwrap());
        Ok(response)
    }

    fn respond(&self, path: &str, header: &Value, payload: Value) -> Response<String> {
        let state = &mut *self.state.lock();
        let challenge = json!({
            "type": "http-01", "url": self.url("challenge"), "token": "dG9rZW4", "status": "pending",
            "error": state.fails_validation.then(|| json!({ "detail": "connection refused" })),
        });
        match path {
            "dir" => ok(
                "",
                &json!({
                    "newNonce": self.url("nonce"),
                    "newAccount": self.url("new-account"),
                    "newOrder": self.url("new-order"),
                    "renewalInfo": state.window.map(|_| self.url("advice")),
                }),
            ),
            "nonce" => Response::default(),
            "new-account" => self.register(state, &header["jwk"], payload),
            "new-order" => self.place_order(state, header["kid"].as_str().unwrap(), payload),
            "authorization" => ok(
                "",
                &json!({
                    "identifier": state.orders.last().unwrap()["identifiers"][0],
                    "status": "pending",
                    "challenges": [challenge],
                }),
            ),
            "challenge" => ok("", &challenge),
            "finalize" => {
                let der = URL_SAFE_NO_PAD
                    .decode(payload["csr"].as_str().unwrap())
                    .unwrap();
                let request = rcgen::CertificateSigningRequestParams::from_der(&der.into());
                let host = &state.orders.last().unwrap()["identifiers"][0]["value"];
                state.issued += 1;
                let key = request.unwrap().public_key;
                state.certificate = Some(self.sign(host.as_str().unwrap(), &key, state.issued));
                self.order(state)
            }
            "order" => self.order(state),
            "certificate" => Response::new(state.certificate.clone().unwrap()),
            _ => {
                let (start, end) = state.window.unwrap();
                let window = json!({ "start": start.to_string(), "end": end.to_string() });
                ok("", &json!({ "suggestedWindow": window }))
            }
        }
    }

    fn register(&self, state: &mut State, key: &Value, payload: Value) -> Response<String> {
        if let Some((url, _)) = state.accounts.iter().find(|(_, known)| *known == key) {
            return ok(url, &json!({}));
        }
        if payload["onlyReturnExisting"] == true {
            return problem(400, "accountDoesNotExist", "");
        }
        state.registrations.push(payload);
        let url = self.url(&format!("account/{}", state.registrations.len()));
        state.accounts.insert(url.clone(), key.clone());
        ok(&url, &json!({}))
    }

    fn place_order(&self, state: &mut State, account: &str, payload: Value) -> Response<String> {
        if !state.accounts.contains_key(account) {
            let (status, kind) = state
                .unknown_account
                .unwrap_or((400, "accountDoesNotExist"));
            return problem(status, kind, "");
        }
        let is_replacement = payload["replaces"].is_string();
        state.orders.push(payload);
        state.certificate = None;
        match &state.refusal {
            Some((status, kind, wait)) => problem(*status, kind, wait),
            None if is_replacement && state.refuses_replaces => problem(409, "alreadyReplaced", ""),
            None => self.order(state),
        }
    }

    fn order(&self, state: &State) -> Response<String> {
        let status = match &state.certificate {
            Some(_) => "valid",
            None if state.fails_validation => "invalid",
            None if state.never_validates => "pending",
            None => "ready",
        };
        let order = json!({
            "status": status,
            "authorizations": [self.url("authorization")],
            "finalize": self.url("finalize"),
            "certificate": self.url("certificate"),
            "replaces": state.orders.last().unwrap()["replaces"],
        });
        ok(&self.url("order"), &order)
    }
}

fn ok(location: &str, body: &Value) -> Response<String> {
    let response = Response::builder().header("location", location);
    response.body(body.to_string()).unwrap()
}

fn problem(status: u16, kind: &str, retry_after: &str) -> Response<String> {
    let body = json!({ "type": format!("urn:ietf:params:acme:error:{kind}"), "detail": "no" });
    let response = Response::builder()
        .status(status)
        .header("retry-after", retry_after);
    response.body(body.to_string()).unwrap()
}
