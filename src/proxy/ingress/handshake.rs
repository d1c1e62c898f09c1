//! Ends the TLS of clients, with the options that their routes have.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Ingress;
use super::certificates::Certificates;
use super::connection::{ConnError, HANDSHAKE_MAX};
use crate::http_server::Secrecy;
use crate::routes::tls_options::{TlsOptions, TlsOptionsError};
use crate::routes::{Entry, Options, Route};
use tumen_env::tls::{self, Secured, ServerConfig};
use tumen_env::{Conn, timeout};

/// Each change of the operator's file may add options; with this many, all are made anew.
const KEPT_MAX: usize = 256;

/// The configurations of rustls for one set of options. Each has its own sessions.
struct Configs {
    http: Arc<ServerConfig>,
    tcp: Arc<ServerConfig>,
    is_strict: bool,
    asks_for_certificate: bool,
}

/// What follows the handshake.
#[derive(Clone, Copy)]
pub(super) enum Inside {
    Http,
    Tcp,
}

/// The configurations for all options in use.
pub(super) struct Handshakes {
    standard: Arc<Configs>,
    by_options: Mutex<BTreeMap<Arc<Options>, Arc<Configs>>>,
}

impl Handshakes {
    pub(super) fn new(certificates: &Arc<Certificates>) -> Self {
        Self {
            standard: Arc::new(Configs {
                http: certificates.config(&[b"h2", b"http/1.1"]),
                tcp: certificates.config(&[]),
                is_strict: false,
                asks_for_certificate: false,
            }),
            by_options: Mutex::default(),
        }
    }

    fn configs(&self, options: Option<&Arc<Options>>) -> Result<Arc<Configs>, TlsOptionsError> {
        let Some(options) = options else {
            return Ok(self.standard.clone());
        };
        let mut known = self.by_options.lock();
        if let Some(configs) = known.get(options) {
            return Ok(configs.clone());
        }
        let parsed = TlsOptions::parse(Options::clone(options))?;
        let configs = Arc::new(Configs {
            http: Arc::new(parsed.config(&self.standard.http)?),
            tcp: Arc::new(parsed.config(&self.standard.tcp)?),
            is_strict: parsed.is_strict,
            asks_for_certificate: parsed.asks_for_certificate(),
        });
        if known.len() >= KEPT_MAX {
            known.clear();
        }
        known.insert(options.clone(), configs.clone());
        Ok(configs)
    }

    /// Whether a request has come with the handshake that its route demands.
    pub(super) fn suffices(&self, secrecy: Option<&Secrecy>, route: &Route, at: &Entry) -> bool {
        match (secrecy, &route.tls_options) {
            (Some(secrecy), wanted) => secrecy.options == *wanted,
            (None, None) => true,
            (None, Some(_)) if route.is_at(at, false) => true,
            // A trusted proxy has ended TLS, and nobody has asked the client for its certificate.
            (None, wanted) => self
                .configs(wanted.as_ref())
                .is_ok_and(|c| !c.asks_for_certificate),
        }
    }
}

impl Ingress {
    /// `host`: the one that the client has named.
    pub(super) async fn decrypt(
        &self,
        conn: Conn,
        host: &str,
        options: Option<&Arc<Options>>,
        inside: Inside,
    ) -> Result<(Conn, Secrecy), ConnError> {
        let configs = self.handshakes.configs(options)?;
        if configs.is_strict && !self.certificates.has_own(host) {
            return Err(ConnError::NoCertificate);
        }
        let config = match inside {
            Inside::Http => configs.http.clone(),
            Inside::Tcp => configs.tcp.clone(),
        };
        let secured = self.shake_hands(conn, config).await?;
        let own = secured.certificate.into_iter();
        let secrecy = Secrecy {
            certificates: own.chain(secured.issuers).collect(),
            version: secured.version,
            cipher_suite: secured.cipher_suite,
            options: options.cloned(),
        };
        Ok((secured.conn, secrecy))
    }

    pub(super) async fn shake_hands(
        &self,
        conn: Conn,
        config: Arc<ServerConfig>,
    ) -> Result<Secured, ConnError> {
        let clock = &*self.env.clock;
        let accepted = timeout(clock, HANDSHAKE_MAX, tls::accept(clock, conn, config)).await?;
        accepted.map_err(|error: io::Error| ConnError::Handshake(tls::explain(&error)))
    }
}
