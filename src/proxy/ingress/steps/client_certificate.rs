//! Tells a service the certificates of the client.

use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{X509Certificate, X509Name};

use crate::forward::Inbound;
use crate::http_server::Secrecy;
use crate::routes::middleware::{CertificateInfo, PassCertificate};

/// The labels of the parts of a name, and their object identifiers (RFC 4519).
const ATTRIBUTES: [(&str, &str); 8] = [
    ("DC", "0.9.2342.19200300.100.1.25"),
    ("CN", "2.5.4.3"),
    ("SN", "2.5.4.5"),
    ("C", "2.5.4.6"),
    ("L", "2.5.4.7"),
    ("ST", "2.5.4.8"),
    ("O", "2.5.4.10"),
    ("OU", "2.5.4.11"),
];

/// A client cannot have set these headers: they begin with `X-Forwarded-`.
pub(super) fn pass(wanted: &PassCertificate, request: &mut Inbound) {
    let Some(secrecy) = request.extensions().get::<Arc<Secrecy>>().cloned() else {
        return;
    };
    let chain = || secrecy.certificates.iter();
    let mut set = |name: &'static str, text: String| {
        if let Ok(value) = HeaderValue::try_from(text)
            && !value.is_empty()
        {
            request.headers_mut().insert(name, value);
        }
    };
    if wanted.pem {
        let all: Vec<_> = chain().map(|der| STANDARD.encode(der)).collect();
        set("x-forwarded-tls-client-cert", all.join(","));
    }
    if wanted.info != CertificateInfo::default() {
        let all: Vec<_> = chain().map(|der| describe(&wanted.info, der)).collect();
        set("x-forwarded-tls-client-cert-info", escape(&all.join(",")));
    }
}

fn describe(wanted: &CertificateInfo, der: &[u8]) -> String {
    let Ok((_, own)) = x509_parser::parse_x509_certificate(der) else {
        return String::new();
    };
    let (from, until) = (own.validity().not_before, own.validity().not_after);
    let fields = [
        ("Subject", true, name(own.subject(), &wanted.subject)),
        ("Issuer", true, name(own.issuer(), &wanted.issuer)),
        ("SerialNumber", wanted.serial_number, own.serial.to_string()),
        ("NB", wanted.not_before, from.timestamp().to_string()),
        ("NA", wanted.not_after, until.timestamp().to_string()),
        ("SAN", wanted.sans, alternative_names(&own)),
    ];
    let fields = fields
        .iter()
        .filter(|(_, is_wanted, text)| *is_wanted && !text.is_empty());
    let fields: Vec<_> = fields
        .map(|(label, _, text)| format!("{label}=\"{text}\""))
        .collect();
    fields.join(";")
}

fn name(name: &X509Name<'_>, labels: &[&str]) -> String {
    let mut parts = Vec::new();
    for label in labels {
        for attribute in name.iter_attributes() {
            if ATTRIBUTES.contains(&(label, &attribute.attr_type().to_id_string())) {
                parts.extend(attribute.as_str().map(|text| format!("{label}={text}")));
            }
        }
    }
    parts.join(",")
}

/// Hosts, then email addresses, IP addresses and URIs.
fn alternative_names(certificate: &X509Certificate<'_>) -> String {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let all = extension
        .iter()
        .flat_map(|names| &names.value.general_names);
    let ranked = all.filter_map(|name| match *name {
        GeneralName::DNSName(host) => Some((0, host.to_string())),
        GeneralName::RFC822Name(email) => Some((1, email.to_string())),
        GeneralName::IPAddress(bytes) => {
            let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let ip = short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some((2, ip.ok()?.to_string()))
        }
        GeneralName::URI(uri) => Some((3, uri.to_string())),
        _ => None,
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    let names: Vec<_> = ranked.into_iter().map(|(_, name)| name).collect();
    names.join(",")
}

/// As the value in a query.
fn escape(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => out.push('+'),
            _ if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) => out.push(byte.into()),
            _ => write!(out, "%{byte:02X}").expect("a string takes any text"),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::tls::certificate_of;

    /// The expected text is what Traefik 3.7.1 sends for this certificate.
    #[test]
    fn a_certificate_is_described_as_by_traefik() {
        let der = certificate_of(include_str!("client_certificate.pem")).unwrap();
        let wanted = CertificateInfo {
            subject: vec!["DC", "C", "ST", "L", "O", "OU", "SN", "CN"],
            issuer: vec!["DC", "C", "ST", "L", "O", "SN", "CN"],
            serial_number: true,
            not_before: true,
            not_after: true,
            sans: true,
        };
        let expected = "\
            Subject%3D%22DC%3Dorg%2CDC%3Dex%2CC%3DDE%2CST%3DB+W%2CL%3DUlm%2CO%3DO1%2CO%3DO2%2COU\
            %3DU%2CSN%3D7%2CCN%3Deva%2A~%22%3BIssuer%3D%22DC%3Dorg%2CDC%3Dex%2CC%3DDE%2CST%3DB+W\
            %2CL%3DUlm%2CO%3DO1%2CO%3DO2%2CSN%3D7%2CCN%3Deva%2A~%22%3BSerialNumber%3D%2271658941\
            8289662431490851803727965014908191061309%22%3BNB%3D%221798291045%22%3BNA%3D%22495189\
            1045%22%3BSAN%3D%22a.org%2Ce%40x.org%2C10.0.0.1%2Cspiffe%3A%2F%2Fa%2Fb%22";
        assert_eq!(escape(&describe(&wanted, &der)), expected);
    }
}
