//! Traefik's `serversTransports`: how connections to instances are made and kept.
//!
//! Pure.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio_rustls::rustls::client::ResolvesClientCert;
use tokio_rustls::rustls::pki_types::ServerName;

use super::options::{OptionError, Options};
use tumen_env::tls::{self, ClientConfig, Identity};

/// How instances are reached.
#[derive(Debug)]
pub struct Transport {
    /// Equal for equal options.
    pub(crate) id: u128,
    /// Verifies instances; `None`: as the agent does.
    pub(crate) verifier: Option<Arc<ClientConfig>>,
    /// The certificate that instances get.
    pub(crate) identity: Option<Arc<dyn ResolvesClientCert>>,
    /// The name in their certificates, if it is not their address.
    pub(crate) server_name: Option<ServerName<'static>>,
    pub(crate) offers_http2: bool,
    /// How many unused connections to an instance are kept, and how long at most.
    pub(crate) idle_max: usize,
    pub(crate) idle_timeout: Duration,
    /// How long a request may wait for any instance to accept a connection.
    pub(crate) dial_timeout: Duration,
    /// How long it may wait for the header of the response.
    pub(crate) response_timeout: Option<Duration>,
    /// After which silence a connection of HTTP/2 gets a ping, and how long the answer may take.
    pub(crate) ping_interval: Option<Duration>,
    pub(crate) ping_timeout: Duration,
}

/// What is wrong with a transport.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error("rootcas: {0}")]
    Authorities(String),
    #[error("certificates: {0}")]
    Identity(String),
}

impl Transport {
    /// That without options.
    pub fn usual() -> Arc<Self> {
        static USUAL: LazyLock<Arc<Transport>> = LazyLock::new(|| {
            Arc::new(Transport::parse(Options::default()).expect("no option is needed"))
        });
        USUAL.clone()
    }

    pub(crate) fn parse(mut options: Options) -> Result<Self, TransportError> {
        let digest = Sha256::digest(format!("{options:?}"));
        let mut timeout = |name: &str, usual: Option<u64>| {
            let given = options.take_duration(&format!("forwardingtimeouts.{name}timeout"))?;
            let limit = given.or(usual.map(Duration::from_secs));
            Ok::<_, OptionError>(limit.filter(|limit| !limit.is_zero()))
        };
        let transport = Self {
            id: digest[..16]
                .iter()
                .fold(0, |id, byte| id << 8 | u128::from(*byte)),
            dial_timeout: timeout("dial", Some(30))?.unwrap_or(Duration::MAX),
            idle_timeout: timeout("idleconn", None)?.unwrap_or(Duration::MAX),
            response_timeout: timeout("responseheader", None)?,
            ping_interval: timeout("readidle", None)?,
            ping_timeout: timeout("ping", None)?.unwrap_or(Duration::from_secs(15)),
            verifier: verifier(&mut options)?.map(Arc::new),
            identity: identity(&mut options)?,
            server_name: options.take_with("servername", "no host name", |name| {
                ServerName::try_from(name.to_string()).ok()
            })?,
            offers_http2: options.take_bool("disablehttp2")? != Some(true),
            idle_max: match options.take_number::<isize>("maxidleconnsperhost")? {
                None | Some(0) => usize::MAX,
                Some(max) => max.try_into().unwrap_or(0),
            },
        };
        options.finish()?;
        Ok(transport)
    }
}

fn verifier(options: &mut Options) -> Result<Option<ClientConfig>, TransportError> {
    let mut texts = Vec::from_iter(options.take("rootcas"));
    texts.extend((0..).map_while(|index| options.take(&format!("rootcas[{index}]"))));
    // The items of a list may be joined with commas, which base64 does not have.
    let texts: Vec<_> = texts.iter().map(|text| text.replace(',', "\n")).collect();
    let authorities = tls::authorities_of(&texts).map_err(TransportError::Authorities)?;
    Ok(match options.take_bool("insecureskipverify")? {
        Some(true) => Some(tls::trusting(None)),
        _ => (!texts.is_empty()).then(|| tls::verifying(authorities, None)),
    })
}

fn identity(options: &mut Options) -> Result<Option<Arc<dyn ResolvesClientCert>>, TransportError> {
    let Some(certificate) = options.take("certificates[0].certfile") else {
        return Ok(None);
    };
    let key = options.take_required("certificates[0].keyfile")?;
    let identity = Identity::from_pem(&certificate, &key).map_err(TransportError::Identity)?;
    Ok(Some(
        tls::trusting(Some(&identity)).client_auth_cert_resolver,
    ))
}
