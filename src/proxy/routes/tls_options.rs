//! The operator's `tls.options`: what a handshake demands of a client.
//!
//! Pure.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{self, CryptoProvider, SupportedKxGroup};
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{NoClientAuth, NoServerSessionStorage};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    CipherSuite, DigitallySignedStruct, DistinguishedName, Error, NamedGroup, SignatureScheme,
    SupportedProtocolVersion,
};

use super::options::{OptionError, Options};
use tumen_env::tls::{self, KnownClients, Protocol, ServerConfig};

/// The parts of the names of cipher suites that Go has and rustls has not.
const OLD_SUITES: [&str; 4] = [
    "TLS_RSA_WITH_",
    "_CBC_SHA",
    "_RC4_128_",
    "TLS_FALLBACK_SCSV",
];

/// What is wrong with TLS options.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsOptionsError {
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error("{0}: {1} is unknown")]
    Unknown(&'static str, String),
    #[error("clientAuth.caFiles: {0}")]
    Authorities(String),
    #[error("clientAuthType={0} needs caFiles")]
    NoAuthorities(String),
    #[error("minVersion, maxVersion and cipherSuites leave neither TLS 1.2 nor 1.3")]
    NoVersion,
    #[error("curvePreferences has none of X25519, CurveP256 and CurveP384")]
    NoCurve,
    #[error(transparent)]
    Tls(#[from] Error),
}

/// The settings of a handshake.
pub(crate) struct TlsOptions {
    provider: CryptoProvider,
    versions: Vec<&'static SupportedProtocolVersion>,
    clients: Arc<dyn ClientCertVerifier>,
    /// Empty: those of the router's kind.
    protocols: Vec<String>,
    resumes: bool,
    /// Whether a client must name a host that has a certificate of its own.
    pub(crate) is_strict: bool,
}

impl TlsOptions {
    pub(crate) fn parse(mut options: Options) -> Result<Self, TlsOptionsError> {
        let mut provider = CryptoProvider::clone(&tls::provider());
        let suites = take_suites(&mut options)?;
        provider.cipher_suites.retain(|suite| {
            suite.tls13().is_some() || suites.as_ref().is_none_or(|s| s.contains(&suite.suite()))
        });
        provider.kx_groups = take_curves(&mut options, &provider.kx_groups)?;
        let mut version = |name| options.take_with(name, "no version of TLS", minor_version);
        let range = version("minversion")?.unwrap_or(2)..=version("maxversion")?.unwrap_or(3);
        let has_suite = provider.cipher_suites.iter().any(|s| s.tls13().is_none());
        let versions = [
            range.contains(&3).then_some(&TLS13),
            (range.contains(&2) && has_suite).then_some(&TLS12),
        ];
        let clients = take_clients(&mut options)?;
        let mut protocols = options.take_list("alpnprotocols");
        // Challenges are answered before any options count.
        protocols.retain(|name| name != "acme-tls/1");
        // Go has ignored it for years.
        options.take_bool("preferserverciphersuites")?;
        let parsed = Self {
            provider,
            versions: versions.into_iter().flatten().collect(),
            // A resumed session would not verify the client's certificate again.
            resumes: options.take_bool("disablesessiontickets")? != Some(true)
                && !clients.offer_client_auth(),
            clients,
            protocols,
            is_strict: options.take_bool("snistrict")?.unwrap_or(false),
        };
        options.finish()?;
        if parsed.versions.is_empty() {
            return Err(TlsOptionsError::NoVersion);
        }
        Ok(parsed)
    }

    pub(crate) fn asks_for_certificate(&self) -> bool {
        self.clients.offer_client_auth()
    }

    /// A configuration with the certificates of `base`, and by default with its protocols. It resumes
    /// only its own sessions.
    pub(crate) fn config(&self, base: &ServerConfig) -> Result<ServerConfig, TlsOptionsError> {
        let mut config = ServerConfig::builder_with_provider(Arc::new(self.provider.clone()))
            .with_protocol_versions(&self.versions)?
            .with_client_cert_verifier(self.clients.clone())
            .with_cert_resolver(base.cert_resolver.clone());
        config.alpn_protocols = match &self.protocols[..] {
            [] => base.alpn_protocols.clone(),
            names => names.iter().map(|name| name.as_bytes().to_vec()).collect(),
        };
        if !self.resumes {
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(config)
    }
}

fn minor_version(name: &str) -> Option<u8> {
    let minor = name.strip_prefix("VersionTLS1")?.parse().ok();
    minor.filter(|minor| *minor <= 3)
}

/// `None`: all.
fn take_suites(options: &mut Options) -> Result<Option<Vec<CipherSuite>>, TlsOptionsError> {
    let names = options.take_list("ciphersuites");
    let mut suites = Vec::new();
    for name in &names {
        let found = Protocol::cipher_suite(name);
        let found = found.or_else(|| Protocol::cipher_suite(&name.replacen("TLS_", "TLS13_", 1)));
        if found.is_none() && !OLD_SUITES.iter().any(|part| name.contains(part)) {
            return Err(TlsOptionsError::Unknown("cipherSuites", name.clone()));
        }
        suites.extend(found);
    }
    Ok((!names.is_empty()).then_some(suites))
}

fn take_curves(
    options: &mut Options,
    all: &[&'static dyn SupportedKxGroup],
) -> Result<Vec<&'static dyn SupportedKxGroup>, TlsOptionsError> {
    let curve = |name: String| match name.to_ascii_lowercase().as_str() {
        "x25519" => Ok(NamedGroup::X25519),
        "curvep256" | "secp256r1" => Ok(NamedGroup::secp256r1),
        "curvep384" | "secp384r1" => Ok(NamedGroup::secp384r1),
        "curvep521" | "secp521r1" => Ok(NamedGroup::secp521r1),
        "x25519mlkem768" => Ok(NamedGroup::X25519MLKEM768),
        _ => Err(TlsOptionsError::Unknown("curvePreferences", name)),
    };
    let names = options.take_list("curvepreferences").into_iter();
    let mut wanted = names.map(curve).collect::<Result<Vec<_>, _>>()?;
    if wanted.is_empty() {
        // P-384 takes ten times as long.
        wanted = vec![NamedGroup::X25519, NamedGroup::secp256r1];
    }
    let mut groups = all.to_vec();
    groups.retain(|group| wanted.contains(&group.name()));
    if groups.is_empty() {
        return Err(TlsOptionsError::NoCurve);
    }
    Ok(groups)
}

fn take_clients(options: &mut Options) -> Result<Arc<dyn ClientCertVerifier>, TlsOptionsError> {
    let files = options.take_list("clientauth.cafiles");
    let authorities = tls::authorities_of(&files).map_err(TlsOptionsError::Authorities)?;
    let kind = options.take("clientauth.clientauthtype");
    let default = match files[..] {
        [] => "NoClientCert",
        _ => "RequireAndVerifyClientCert",
    };
    let kind = kind.as_deref().filter(|kind| !kind.is_empty());
    Ok(match kind.unwrap_or(default) {
        "NoClientCert" => Arc::new(NoClientAuth),
        "RequestClientCert" => Arc::new(AnyClient { is_required: false }),
        "RequireAnyClientCert" => Arc::new(AnyClient { is_required: true }),
        kind @ ("VerifyClientCertIfGiven" | "RequireAndVerifyClientCert") => {
            if authorities.is_empty() {
                return Err(TlsOptionsError::NoAuthorities(kind.to_string()));
            }
            Arc::new(KnownClients::new(authorities, kind.ends_with("IfGiven"))?)
        }
        kind => return Err(TlsOptionsError::Unknown("clientAuthType", kind.to_string())),
    })
}

/// Accepts every certificate whose key the client has.
#[derive(Debug)]
struct AnyClient {
    is_required: bool,
}

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _own: &CertificateDer<'_>,
        _issuers: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = tls::provider().signature_verification_algorithms;
        crypto::verify_tls12_signature(message, certificate, signature, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = tls::provider().signature_verification_algorithms;
        crypto::verify_tls13_signature(message, certificate, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = tls::provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Threat: unknown-guard
    #[test]
    fn what_is_not_understood_is_an_error() {
        for (written, expected) in [
            ("minversion=VersionTLS99", "no version of TLS"),
            ("maxversion=VersionTLS11", "neither TLS 1.2 nor 1.3"),
            (
                "maxversion=VersionTLS12 ciphersuites=TLS_RSA_WITH_AES_128_CBC_SHA",
                "neither TLS 1.2 nor 1.3",
            ),
            (
                "ciphersuites=TLS_AES_128_GCM_SHA256,AES",
                ": AES is unknown",
            ),
            ("curvepreferences=CurveP521", "has none of"),
            ("clientauth.clientauthtype=Require", "Require is unknown"),
            (
                "clientauth.clientauthtype=VerifyClientCertIfGiven",
                "needs caFiles",
            ),
            ("clientauth.cafiles[0]=text", "no certificate"),
            ("clientauth.cafile=text", "is not supported"),
        ] {
            let pairs = written.split(' ').filter_map(|pair| pair.split_once('='));
            let options = pairs.map(|(name, value)| (name.to_string(), value.to_string()));
            let error = TlsOptions::parse(options.collect()).err().unwrap();
            assert!(error.to_string().contains(expected), "{written}: {error}");
        }
    }
}
