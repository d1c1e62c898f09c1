//! Decides whether the certificate of the other end is trusted. Every configuration uses this.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

use super::config::provider;

/// The object identifier of the curve P-521, in DER.
const P521: &[u8] = b"\x06\x05\x2b\x81\x04\x00\x23";
const RSA_BITS_MIN: usize = 2048;

/// What other programs accept in a certificate, but not this one. "It" is the other end.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unusable {
    #[error(
        "its certificate has version 1 of X.509: issue it again with an extension, such as \
         subjectAltName"
    )]
    Version1,
    #[error("its certificate is that of an authority (CA:TRUE): issue it again with CA:FALSE")]
    Authority,
    #[error(
        "{0} has a key on the curve P-521, which is not supported: use P-256, P-384, Ed25519 or RSA"
    )]
    P521(&'static str),
    #[error("{0} has an RSA key of only {1} bits: use one with at least {RSA_BITS_MIN}")]
    ShortRsa(&'static str, usize),
}

impl From<Unusable> for Error {
    fn from(unusable: Unusable) -> Self {
        CertificateError::Other(OtherError(Arc::new(unusable))).into()
    }
}

#[derive(Clone, Copy)]
enum Role {
    Server,
    Client,
}

/// What the other end has sent.
#[derive(Clone, Copy)]
struct Chain<'a> {
    own: &'a CertificateDer<'a>,
    issuers: &'a [CertificateDer<'a>],
}

impl Chain<'_> {
    /// Verifies it as that of a server, without its names.
    fn verify_server(self, trusted: &RootCertStore, now: UnixTime) -> Result<(), Error> {
        let verified = ParsedCertificate::try_from(self.own).and_then(|own| {
            let all = algorithms().all;
            verify_server_cert_signed_by_trust_anchor(&own, trusted, self.issuers, now, all)
        });
        verified.or_else(|error| self.reconsider(error, trusted, Role::Server, now))
    }

    /// After webpki has refused it: accepts a certificate that is itself trusted, as Go does, or else
    /// finds the best reason.
    ///
    /// This trusts nobody more: the other end still proves that it has the key, and with the key of an
    /// authority it could issue any certificate. That is not so if the authority has name constraints.
    fn reconsider(
        self,
        error: Error,
        trusted: &RootCertStore,
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(own) = parse(self.own) else {
            return Err(error);
        };
        if own.version() == X509Version::V1 {
            return Err(Unusable::Version1.into());
        }
        // It refuses unknown critical extensions.
        ParsedCertificate::try_from(self.own)?;
        let is_own = |anchor: &TrustAnchor<'_>| {
            anchor.name_constraints.is_none()
                && sequence(&anchor.subject) == own.subject().as_raw()
                && sequence(&anchor.subject_public_key_info) == own.public_key().raw
        };
        if trusted.roots.iter().any(is_own) {
            return Ok(check_use(&own, role, now)?);
        }
        if is_authority_error(&error) {
            return Err(if own.issuer() == own.subject() {
                CertificateError::UnknownIssuer.into()
            } else {
                Unusable::Authority.into()
            });
        }
        let unusable = self.unusable_issuer(&own, trusted);
        Err(unusable
            .filter(|_| is_signature_error(&error))
            .map_or(error, Error::from))
    }

    fn unusable_issuer(
        self,
        own: &X509Certificate<'_>,
        trusted: &RootCertStore,
    ) -> Option<Unusable> {
        const OWNER: &str = "the authority of its certificate";
        let issuers: Vec<_> = self.issuers.iter().filter_map(|der| parse(der)).collect();
        let has_issued = |anchor: &&TrustAnchor<'_>| {
            let subject = sequence(&anchor.subject);
            issuers
                .iter()
                .chain([own])
                .any(|one| one.issuer().as_raw() == subject)
        };
        let roots = trusted.roots.iter().filter(has_issued);
        let roots = roots.map(|anchor| sequence(&anchor.subject_public_key_info));
        let sent = issuers
            .iter()
            .map(|issuer| issuer.public_key().raw.to_vec());
        sent.chain(roots).find_map(|key| unusable_key(&key, OWNER))
    }
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(der)
        .ok()
        .map(|(_, parsed)| parsed)
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// The DER of a sequence. A trust anchor has only the contents of its sequences.
fn sequence(content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[length.iter().take_while(|byte| **byte == 0).count()..];
    let head = match *length {
        [] => vec![0],
        [short @ ..0x80] => vec![short],
        _ => [&[0x80 | length.len() as u8], length].concat(),
    };
    [&[0x30], &head[..], content].concat()
}

/// Whether webpki has refused a certificate because it is that of an authority.
pub(super) fn is_authority_error(error: &Error) -> bool {
    // rustls does not export the type of this error.
    matches!(error, Error::InvalidCertificate(CertificateError::Other(other))
        if other.to_string() == "CaUsedAsEndEntity")
}

fn is_signature_error(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::BadSignature
                | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
        )
    )
}

/// Whether a certificate is valid now, and for this role.
fn check_use(
    own: &X509Certificate<'_>,
    role: Role,
    time: UnixTime,
) -> Result<(), CertificateError> {
    let validity = own.validity();
    let [not_before, not_after] = [validity.not_before, validity.not_after].map(|at| {
        let seconds = u64::try_from(at.timestamp()).unwrap_or(0);
        UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds))
    });
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before });
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after });
    }
    let usage = own.extended_key_usage();
    let usage = usage.map_err(|_| CertificateError::BadEncoding)?;
    let fits = usage.is_none_or(|usage| match role {
        Role::Server => usage.value.server_auth || usage.value.any,
        Role::Client => usage.value.client_auth || usage.value.any,
    });
    fits.then_some(()).ok_or(CertificateError::InvalidPurpose)
}

/// What is wrong with a public key in DER, if it is of a well-known kind that ring does not have.
fn unusable_key(der: &[u8], owner: &'static str) -> Option<Unusable> {
    let (_, key) = SubjectPublicKeyInfo::from_der(der).ok()?;
    match key.parsed().ok()? {
        PublicKey::RSA(rsa) => {
            let bits = 8 * rsa.modulus.iter().skip_while(|byte| **byte == 0).count();
            (bits < RSA_BITS_MIN).then_some(Unusable::ShortRsa(owner, bits))
        }
        PublicKey::EC(_) if der.windows(P521.len()).any(|part| part == P521) => {
            Some(Unusable::P521(owner))
        }
        _ => None,
    }
}

/// The best reason why the signature of the other end was refused.
fn signature_error(error: Error, certificate: &[u8]) -> Error {
    let unusable =
        parse(certificate).and_then(|own| unusable_key(own.public_key().raw, "its certificate"));
    unusable.map_or(error, Error::from)
}

macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let verified = verify_tls12_signature(message, cert, dss, &algorithms());
            verified.map_err(|error| signature_error(error, cert))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let verified = verify_tls13_signature(message, cert, dss, &algorithms());
            verified.map_err(|error| signature_error(error, cert))
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            algorithms().supported_schemes()
        }
    };
}

/// The servers that a client accepts.
#[derive(Debug)]
pub(super) enum Servers {
    /// Those with a certificate of these authorities for the right name.
    Named(RootCertStore),
    /// Those with a certificate of these authorities, whatever its names.
    AnyName(RootCertStore),
    /// Those with a certificate for the right name of the authority with this hash, which they send.
    OfAuthority([u8; 32]),
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = Chain { own, issuers };
        match self {
            Self::Named(trusted) | Self::AnyName(trusted) => chain.verify_server(trusted, now)?,
            Self::OfAuthority(hash) => {
                let is_known = |der: &&CertificateDer<'_>| Sha256::digest(der)[..] == *hash;
                let authority = issuers.iter().find(is_known);
                let authority = authority.ok_or(CertificateError::UnknownIssuer)?;
                let mut trusted = RootCertStore::empty();
                trusted.add(authority.clone().into_owned())?;
                // The authority may have issued the certificate of the one that replaces it.
                chain.verify_server(&trusted, now)?;
            }
        }
        if !matches!(self, Self::AnyName(_)) {
            verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

/// The clients that a server accepts: those with a certificate of certain authorities.
#[derive(Debug)]
pub struct KnownClients {
    trusted: Arc<RootCertStore>,
    webpki: Arc<dyn ClientCertVerifier>,
    /// Whether those without any certificate are accepted, too.
    optional: bool,
}

impl KnownClients {
    pub fn new(trusted: RootCertStore, optional: bool) -> Result<Self, Error> {
        let trusted = Arc::new(trusted);
        let webpki = WebPkiClientVerifier::builder_with_provider(trusted.clone(), provider());
        let webpki = webpki.build();
        Ok(Self {
            trusted,
            webpki: webpki.map_err(|error| Error::General(error.to_string()))?,
            optional,
        })
    }
}

impl ClientCertVerifier for KnownClients {
    fn client_auth_mandatory(&self) -> bool {
        !self.optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.webpki
            .verify_client_cert(own, issuers, now)
            .or_else(|error| {
                Chain { own, issuers }.reconsider(error, &self.trusted, Role::Client, now)?;
                Ok(ClientCertVerified::assertion())
            })
    }

    verify_signatures!();
}
