//! Makes certificate authorities, and certificates of theirs.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    NameConstraints, PublicKeyData, SanType, SignatureAlgorithm, SigningKey,
};
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio_rustls::rustls::sign::Signer;

use super::Identity;
use super::files::{FileError, PemFile};

/// Certificates are valid this much earlier than they were made, for machines whose clock is slow.
pub const CLOCK_SKEW: Duration = Duration::from_secs(300);

/// A new certificate and its private key, in PEM format.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

/// The lifetime of a certificate.
#[derive(Clone, Copy, Debug)]
pub struct Lifetime {
    pub from: Timestamp,
    pub length: Duration,
}

impl Lifetime {
    pub fn days(from: Timestamp, days: u32) -> Self {
        let length = Duration::from_secs(24 * 3600) * days;
        Self { from, length }
    }
}

/// The names of a certificate.
#[derive(Clone, Debug, Default)]
pub struct Names {
    pub common: String,
    pub dns: Vec<String>,
    pub ips: Vec<IpAddr>,
    pub uris: Vec<String>,
}

/// The subject of an authority, such as its country.
pub type Subject = Vec<(SubjectPart, String)>;

/// A part of an authority's subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectPart {
    CommonName,
    Country,
    Province,
    Locality,
    StreetAddress,
    PostalCode,
    Organization,
    OrganizationalUnit,
}

impl SubjectPart {
    fn kind(self) -> DnType {
        match self {
            Self::CommonName => DnType::CommonName,
            Self::Country => DnType::CountryName,
            Self::Province => DnType::StateOrProvinceName,
            Self::Locality => DnType::LocalityName,
            Self::StreetAddress => DnType::CustomDnType(vec![2, 5, 4, 9]),
            Self::PostalCode => DnType::CustomDnType(vec![2, 5, 4, 17]),
            Self::Organization => DnType::OrganizationName,
            Self::OrganizationalUnit => DnType::OrganizationalUnitName,
        }
    }
}

/// Makes a certificate authority. `domains`: those that its certificates may be for; empty: all.
pub fn create_authority(
    subject: &Subject,
    domains: &[String],
    lifetime: Lifetime,
) -> Result<Issued, rcgen::Error> {
    let key = new_key()?;
    let certificate = authority_params(subject, domains, lifetime).self_signed(&key)?;
    Ok(Issued {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    })
}

fn authority_params(
    subject: &Subject,
    domains: &[String],
    lifetime: Lifetime,
) -> CertificateParams {
    let mut params = params(lifetime);
    for (part, text) in subject {
        params.distinguished_name.push(part.kind(), text.as_str());
    }
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    let permitted = domains.iter().cloned().map(GeneralSubtree::DnsName);
    params.name_constraints = (!domains.is_empty()).then(|| NameConstraints {
        permitted_subtrees: permitted.collect(),
        excluded_subtrees: Vec::new(),
    });
    params
}

/// An authority that replaces another one.
pub struct Successor {
    pub authority: Issued,
    /// Its certificate from the other one: with it, those who trust only that one accept certificates
    /// of the new one.
    pub cross: String,
}

/// An authority that signs certificates.
pub struct Authority {
    identity: Identity,
    key: AuthorityKey,
}

impl Authority {
    /// Reads the files of an authority and its key.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, FileError> {
        Self::of(&PemFile::read(certificate)?, &PemFile::read(key)?)
    }

    /// The same for files that were read, which may be the same one.
    pub fn of(certificate: &PemFile, key: &PemFile) -> Result<Self, FileError> {
        let identity = Identity::of(certificate, key)?;
        let (certificate, key) = (certificate.path(), key.path());
        let invalid = |reason: &str| FileError::Certificate {
            path: certificate.to_owned(),
            reason: reason.to_owned(),
        };
        let der = identity.certificate();
        let parsed = x509_parser::parse_x509_certificate(der);
        let (_, parsed) = parsed.map_err(|error| invalid(&error.to_string()))?;
        if !parsed.is_ca() {
            return Err(invalid("it is not that of an authority"));
        }
        let public = parsed.public_key().subject_public_key.data.to_vec();
        let schemes = [
            (
                SignatureScheme::ECDSA_NISTP256_SHA256,
                &rcgen::PKCS_ECDSA_P256_SHA256,
            ),
            (
                SignatureScheme::ECDSA_NISTP384_SHA384,
                &rcgen::PKCS_ECDSA_P384_SHA384,
            ),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let signer = schemes
            .iter()
            .find_map(|(scheme, algorithm)| Some((identity.signer(*scheme)?, *algorithm)));
        let (signer, algorithm) = signer.ok_or_else(|| FileError::Key {
            path: key.to_owned(),
            reason: "it is of an unknown kind".to_owned(),
        })?;
        Ok(Self {
            identity,
            key: AuthorityKey {
                signer,
                algorithm,
                public,
            },
        })
    }

    /// Makes the authority whose key follows from `seed`, always the same one. Returns its certificate in
    /// PEM format, too.
    pub fn from_seed(
        seed: &[u8; 32],
        name: &str,
        lifetime: Lifetime,
    ) -> Result<(Self, String), String> {
        // The private key of Ed25519 in PKCS#8, which ends with the seed (RFC 8410).
        let mut der = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20".to_vec();
        der.extend(seed);
        let der = PrivatePkcs8KeyDer::from(der);
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&der, &rcgen::PKCS_ED25519);
        let key = key.map_err(|error| error.to_string())?;
        let subject = vec![(SubjectPart::CommonName, name.to_owned())];
        let certificate = authority_params(&subject, &[], lifetime).self_signed(&key);
        let certificate = certificate.map_err(|error| error.to_string())?.pem();
        let identity = Identity::from_pem(&certificate, &key.serialize_pem())?;
        let signer = identity.signer(SignatureScheme::ED25519);
        let key = AuthorityKey {
            signer: signer.ok_or("the key cannot sign")?,
            algorithm: &rcgen::PKCS_ED25519,
            public: key.public_key_raw().to_vec(),
        };
        Ok((Self { identity, key }, certificate))
    }

    /// Makes the authority that replaces this one.
    pub fn successor(
        &self,
        subject: &Subject,
        lifetime: Lifetime,
    ) -> Result<Successor, rcgen::Error> {
        let key = new_key()?;
        let params = authority_params(subject, &[], lifetime);
        let issuer = self.identity.certificate().into();
        let issuer = Issuer::from_ca_cert_der(&issuer, &self.key)?;
        let cross = params.signed_by(&key, &issuer)?.pem();
        let certificate = params.self_signed(&key)?.pem();
        let key = key.serialize_pem();
        let authority = Issued { certificate, key };
        Ok(Successor { authority, cross })
    }

    /// Issues a certificate with a new key. Those of agents prove their identity in both directions;
    /// others only that of a client.
    pub fn issue(
        &self,
        names: &Names,
        for_agent: bool,
        lifetime: Lifetime,
    ) -> Result<Issued, rcgen::Error> {
        let key = new_key()?;
        Ok(Issued {
            certificate: self.certify(&key, names, for_agent, lifetime)?,
            key: key.serialize_pem(),
        })
    }

    /// Issues an agent's certificate for the key that signed this request. Only the key is taken
    /// from the request.
    pub fn sign(
        &self,
        request: &str,
        names: &Names,
        lifetime: Lifetime,
    ) -> Result<String, rcgen::Error> {
        let request = CertificateSigningRequestParams::from_pem(request)?;
        self.certify(&request.public_key, names, true, lifetime)
    }

    fn certify(
        &self,
        key: &impl PublicKeyData,
        names: &Names,
        for_agent: bool,
        lifetime: Lifetime,
    ) -> Result<String, rcgen::Error> {
        let mut params = params(lifetime);
        let common = names.common.as_str();
        params.distinguished_name.push(DnType::CommonName, common);
        for name in &names.dns {
            let name = SanType::DnsName(name.as_str().try_into()?);
            params.subject_alt_names.push(name);
        }
        let ips = names.ips.iter().copied().map(SanType::IpAddress);
        params.subject_alt_names.extend(ips);
        for uri in &names.uris {
            let uri = SanType::URI(uri.as_str().try_into()?);
            params.subject_alt_names.push(uri);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if for_agent {
            let server = ExtendedKeyUsagePurpose::ServerAuth;
            params.extended_key_usages.push(server);
        }
        params.use_authority_key_identifier_extension = true;
        let authority = self.identity.certificate().into();
        let issuer = Issuer::from_ca_cert_der(&authority, &self.key)?;
        Ok(params.signed_by(key, &issuer)?.pem())
    }
}

/// Makes a key, and the request for a certificate of it. Returns both in PEM format, the request
/// first.
pub fn signing_request() -> Result<(String, String), rcgen::Error> {
    let key = new_key()?;
    let request = CertificateParams::default().serialize_request(&key)?;
    Ok((request.pem()?, key.serialize_pem()))
}

/// A certificate for a host and its key. Nobody else has signed it.
pub(super) fn self_signed(
    host: &str,
    lifetime: Lifetime,
    extensions: Vec<rcgen::CustomExtension>,
) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), rcgen::Error> {
    let key = new_key()?;
    let mut params = params(lifetime);
    params.distinguished_name.push(DnType::CommonName, host);
    let name = match host.parse() {
        Ok(ip) => SanType::IpAddress(ip),
        Err(_) => SanType::DnsName(host.try_into()?),
    };
    params.subject_alt_names.push(name);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.custom_extensions = extensions;
    let certificate = params.self_signed(&key)?.der().clone();
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    Ok((certificate, key.into()))
}

/// Makes a key, and the request for a certificate of a host, in DER format. The key comes first, in PEM
/// format.
pub fn host_request(host: &str) -> Result<(String, Vec<u8>), rcgen::Error> {
    let key = new_key()?;
    let mut params = CertificateParams::new([host.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&key)?;
    Ok((key.serialize_pem(), request.der().to_vec()))
}

/// Makes a key of the kind that connections check quickest: rcgen's default, P-384, takes milliseconds.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn params(lifetime: Lifetime) -> CertificateParams {
    let from = u64::try_from(lifetime.from.as_second()).unwrap_or(0);
    let from = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(from);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.not_before = from - CLOCK_SKEW;
    params.not_after = from + lifetime.length;
    params
}

/// The private key of an authority, for rcgen, which reads fewer formats of keys than rustls.
struct AuthorityKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public: Vec<u8>,
}

impl PublicKeyData for &AuthorityKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl SigningKey for &AuthorityKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer
            .sign(message)
            .map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_keys_are_of_the_quickest_kind() {
        let (request, _) = signing_request().unwrap();
        let request = CertificateSigningRequestParams::from_pem(&request).unwrap();
        let algorithm = request.public_key.algorithm();
        assert_eq!(algorithm, &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}
