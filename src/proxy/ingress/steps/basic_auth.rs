//! Checks the user and password of a request.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{Own, User, bare};
use crate::forward::{Inbound, remove_alike};
use crate::routes::middleware::BasicAuth;
use tumen_env::Env;

/// How many correct passwords are remembered, since checking one may take long.
const PASSWORDS_MAX: usize = 1000;

/// Hashes of correct passwords with the hash that they fit.
#[derive(Default)]
pub(super) struct Passwords(Mutex<BTreeSet<[u8; 32]>>);

impl Passwords {
    pub(super) async fn check(
        &self,
        env: &Env,
        auth: &BasicAuth,
        request: &mut Inbound,
    ) -> Result<User, Own> {
        let given = request.headers().get(AUTHORIZATION).and_then(credentials);
        let (name, password) = given.ok_or_else(|| challenge(auth))?;
        if !self.is_correct(env, auth, &name, password).await {
            return Err(challenge(auth));
        }
        let headers = request.headers_mut();
        if auth.removes_header {
            headers.remove(AUTHORIZATION);
        }
        if let Some(header) = &auth.user_header {
            remove_alike(headers, header);
            headers.insert(
                header,
                HeaderValue::try_from(&name).map_err(|_| challenge(auth))?,
            );
        }
        Ok(User(name))
    }

    async fn is_correct(&self, env: &Env, auth: &BasicAuth, name: &str, password: String) -> bool {
        let own = auth.users.iter().find(|(user, _)| user == name);
        // A user who does not exist takes as long as one who does.
        let Some((_, hash)) = own.or(auth.users.first()) else {
            return false;
        };
        let proof = Sha256::digest(format!("{hash:?}\0{password}")).into();
        if own.is_some() && self.0.lock().contains(&proof) {
            return true;
        }
        let hash = hash.clone();
        let checked = env.run_cpu_bound("password", move || hash.is_of(&password));
        let is_correct = checked.await.unwrap_or(false) && own.is_some();
        if is_correct {
            let mut known = self.0.lock();
            if known.len() >= PASSWORDS_MAX {
                known.clear();
            }
            known.insert(proof);
        }
        is_correct
    }
}

fn challenge(auth: &BasicAuth) -> Own {
    let mut response = bare(StatusCode::UNAUTHORIZED, "401 Unauthorized\n");
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    let challenge = format!("Basic realm=\"{}\"", auth.realm.replace(['"', '\\'], ""));
    if let Ok(challenge) = HeaderValue::try_from(challenge) {
        headers.insert(WWW_AUTHENTICATE, challenge);
    }
    response.into()
}

fn credentials(header: &HeaderValue) -> Option<(String, String)> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let text = String::from_utf8(decoded).ok()?;
    let (name, password) = text.split_once(':')?;
    let found = (name.to_string(), password.to_string());
    Some(found).filter(|_| scheme.eq_ignore_ascii_case("basic"))
}
