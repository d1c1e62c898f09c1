//! The certificates of clients and instances.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fs, io};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    ALL_VERSIONS, ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
    crypto, version,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::exchange::End;
use super::script::show;
use crate::harness::Agent;

type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// `member` and `instance` are signed by the CA in `ca.pem`, and `stranger` by another one.
pub struct Tls(BTreeMap<&'static str, Identity>);

#[allow(deprecated, reason = "the other provider needs a C toolchain")]
fn provider() -> Arc<crypto::CryptoProvider> {
    Arc::new(crypto::ring::default_provider())
}

fn params(name: &str) -> CertificateParams {
    let hosts = [format!("{name}.test"), "127.0.0.1".to_owned()];
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let subject = &mut params.distinguished_name;
    subject.push(DnType::OrganizationName, "Example, Inc.");
    params
}

impl Tls {
    pub fn new(agent: &Agent) -> Self {
        let [ca, other] = ["ca", "other"].map(|name| {
            let mut params = params(name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
        });
        fs::write(agent.path("ca.pem"), ca.pem()).unwrap();
        let all = [("member", &ca), ("instance", &ca), ("stranger", &other)];
        Self(BTreeMap::from(all.map(|(name, issuer)| {
            let key = KeyPair::generate().unwrap();
            let chain = vec![params(name).signed_by(&key, issuer).unwrap().into()];
            (name, (chain, key.serialize_der().try_into().unwrap()))
        })))
    }

    pub fn acceptor(&self, offers_http2: bool) -> TlsAcceptor {
        let (chain, key) = &self.0["instance"];
        let config =
            ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let config = config.unwrap().with_no_client_auth();
        let config = config.with_single_cert(chain.clone(), key.clone_key());
        let mut config = config.unwrap();
        config.alpn_protocols = Vec::from_iter(offers_http2.then(|| b"h2".to_vec()));
        Arc::new(config).into()
    }

    pub async fn connect(&self, tcp: TcpStream, end: &End) -> io::Result<TlsStream<TcpStream>> {
        let (case, old) = (&*end.case, [&version::TLS12]);
        let versions = if case.has("tls12") {
            &old
        } else {
            ALL_VERSIONS
        };
        let config =
            ClientConfig::builder_with_provider(provider()).with_protocol_versions(versions);
        let config = config.unwrap().dangerous();
        let config = config.with_custom_certificate_verifier(Arc::new(AnyServer));
        let mut config = match case.option("cert").map(|name| &self.0[name]) {
            Some((chain, key)) => {
                let config = config.with_client_auth_cert(chain.clone(), key.clone_key());
                config.unwrap()
            }
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![if case.has("h2") { "h2" } else { "http/1.1" }.into()];
        let name = case.option("sni").map_or_else(|| case.host(), String::from);
        let connector = TlsConnector::from(Arc::new(config));
        let stream = connector.connect(name.try_into().unwrap(), tcp).await?;
        let protocol = stream.get_ref().1.alpn_protocol();
        protocol.inspect(|protocol| end.note("ALPN", &show(protocol)));
        Ok(stream)
    }
}

/// Both proxies sign their own certificates.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
