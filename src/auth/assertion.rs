//! Keys with which a client proves to an identity provider who it is.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RsaEncoding, RsaKeyPair,
};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// A key with the algorithm of its signatures.
pub enum SigningKey {
    Secret(hmac::Key),
    Rsa(Box<RsaKeyPair>, &'static dyn RsaEncoding),
}

impl SigningKey {
    /// The secret that a client shares with its provider.
    pub fn secret(algorithm: &str, secret: &str) -> Result<Self, String> {
        let kind = match algorithm {
            "HS256" => hmac::HMAC_SHA256,
            "HS384" => hmac::HMAC_SHA384,
            "HS512" => hmac::HMAC_SHA512,
            other => return Err(format!("{other} does not sign with a secret")),
        };
        Ok(Self::Secret(hmac::Key::new(kind, secret.as_bytes())))
    }

    /// A private key in PEM format.
    pub fn rsa(algorithm: &str, pem: &str) -> Result<Self, String> {
        let encoding: &'static dyn RsaEncoding = match algorithm {
            "RS256" => &RSA_PKCS1_SHA256,
            "RS384" => &RSA_PKCS1_SHA384,
            "RS512" => &RSA_PKCS1_SHA512,
            other => return Err(format!("{other} does not sign with an RSA key")),
        };
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes());
        let pair = match key.map_err(|_| "it is not a private key in PEM format")? {
            PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()),
            PrivateKeyDer::Pkcs8(key) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()),
            _ => return Err("it is not an RSA key".to_string()),
        };
        let pair = pair.map_err(|error| format!("it is not an RSA key that can sign: {error}"))?;
        Ok(Self::Rsa(Box::new(pair), encoding))
    }

    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Secret(key) => hmac::sign(key, message).as_ref().to_vec(),
            Self::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                // The random numbers only blind the calculation: the signature is always the same.
                pair.sign(*encoding, &SystemRandom::new(), message, &mut signature)
                    .expect("the signature has the length of the modulus");
                signature
            }
        }
    }
}

/// What the header `x5t` or `x5t#S256` says about a certificate in PEM format.
pub fn thumbprint(header: &str, pem: &str) -> Result<String, String> {
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes());
    let certificate = certificate.map_err(|_| "it is not a certificate in PEM format")?;
    let algorithm = match header {
        "x5t" => &SHA1_FOR_LEGACY_USE_ONLY,
        _ => &SHA256,
    };
    Ok(BASE64_URL_SAFE_NO_PAD.encode(digest(algorithm, &certificate)))
}

#[cfg(test)]
mod tests {
    use base64::prelude::BASE64_STANDARD;
    use ring::rsa::PublicKeyComponents;
    use serde_json::json;

    use super::*;
    use crate::jwk::from_jwks;
    use crate::jwt::{Algorithm, Jwt, encode};

    #[test]
    fn a_provider_can_verify_the_signatures() {
        let der = include_bytes!("../env/sim/rsa.pk8");
        let text = BASE64_STANDARD.encode(der);
        let pem = format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----\n");
        let pair = RsaKeyPair::from_pkcs8(der).unwrap();
        let public = PublicKeyComponents::<Vec<u8>>::from(pair.public());
        let [n, e] = [public.n, public.e].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
        let jwks = json!({"keys": [{"kty": "RSA", "n": n, "e": e}]}).to_string();
        let keys = from_jwks(jwks.as_bytes()).unwrap();
        for name in ["RS256", "RS384", "RS512"] {
            let key = SigningKey::rsa(name, &pem).unwrap();
            let token = encode(&json!({ "alg": name }), &json!({}), |m| key.sign(m));
            let algorithm = Algorithm::named(name).unwrap();
            let verified = Jwt::parse(&token).unwrap().verify(&[algorithm], &keys);
            assert_eq!(verified, Ok(()), "{name}");
        }
        let error = SigningKey::rsa("RS256", "secret").err().unwrap();
        assert_eq!(error, "it is not a private key in PEM format");
        assert!(SigningKey::rsa("HS256", &pem).is_err());
    }

    /// The signature was made with `openssl dgst -sha256 -hmac`.
    #[test]
    fn a_shared_secret_signs() {
        let key = SigningKey::secret("HS256", "a secret").unwrap();
        let token = encode(&json!({"alg": "HS256"}), &json!({}), |m| key.sign(m));
        assert_eq!(
            token,
            "eyJhbGciOiJIUzI1NiJ9.e30.Os6fdkbqAYm1iVnjv8Vg3ZDwdFLdVFB0D7WzZGL-FZM"
        );
        assert!(SigningKey::secret("none", "a secret").is_err());
    }
}
