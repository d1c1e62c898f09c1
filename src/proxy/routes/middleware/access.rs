//! `basicauth`, `ipallowlist` and `passtlsclientcert`.

use hyper::StatusCode;
use hyper::header::HeaderName;

use super::{
    Hash, IpStrategy, Middleware, MiddlewareError, Options, Parsed, flag, header_name, ranges, text,
};

/// The parts of a name in a certificate, in the order in which they are passed on: option and label.
const NAME_PARTS: [(&str, &str); 8] = [
    ("domaincomponent", "DC"),
    ("country", "C"),
    ("province", "ST"),
    ("locality", "L"),
    ("organization", "O"),
    ("organizationalunit", "OU"),
    ("serialnumber", "SN"),
    ("commonname", "CN"),
];

/// The users who may pass.
#[derive(Clone, Debug)]
pub struct BasicAuth {
    pub users: Vec<(String, Hash)>,
    pub realm: String,
    pub removes_header: bool,
    /// The header that tells the service the user's name.
    pub user_header: Option<HeaderName>,
}

/// What a service learns of the client's certificates.
#[derive(Clone, Debug)]
pub struct PassCertificate {
    pub pem: bool,
    pub info: CertificateInfo,
}

/// The fields of a certificate that are passed on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateInfo {
    /// Labels such as `CN`.
    pub subject: Vec<&'static str>,
    pub issuer: Vec<&'static str>,
    pub serial_number: bool,
    pub not_before: bool,
    pub not_after: bool,
    pub sans: bool,
}

impl BasicAuth {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        if text(options, "usersfile").is_some() {
            return Err(MiddlewareError::File("usersfile"));
        }
        let user = |line: String| {
            let (name, hash) = line.split_once(':').ok_or(MiddlewareError::User)?;
            Ok((name.to_string(), Hash::parse(hash)?))
        };
        let users = options.take_list("users").into_iter().map(user);
        Ok(Self {
            users: users.collect::<Parsed<_>>()?,
            realm: text(options, "realm").unwrap_or_else(|| "traefik".to_string()),
            removes_header: flag(options, "removeheader")?,
            user_header: text(options, "headerfield").map(header_name).transpose()?,
        })
    }
}

pub(super) fn allow_list(options: &mut Options) -> Parsed<Middleware> {
    let rejected = options.take_number("rejectstatuscode")?;
    let rejected = rejected.and_then(|code| StatusCode::from_u16(code).ok());
    let rejected = rejected.filter(|status| !status.is_informational());
    Ok(Middleware::IpAllowList {
        ranges: ranges(options, "sourcerange")?,
        strategy: IpStrategy::parse(options, "ipstrategy")?.unwrap_or_default(),
        rejected: rejected.unwrap_or(StatusCode::FORBIDDEN),
    })
}

impl PassCertificate {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        let info = CertificateInfo {
            subject: name_parts(options, "info.subject")?,
            issuer: name_parts(options, "info.issuer")?,
            serial_number: flag(options, "info.serialnumber")?,
            not_before: flag(options, "info.notbefore")?,
            not_after: flag(options, "info.notafter")?,
            sans: flag(options, "info.sans")?,
        };
        let pem = flag(options, "pem")?;
        Ok(Self { pem, info })
    }
}

fn name_parts(options: &mut Options, name: &str) -> Parsed<Vec<&'static str>> {
    let mut labels = Vec::new();
    for (option, label) in NAME_PARTS {
        labels.extend(flag(options, &format!("{name}.{option}"))?.then_some(label));
    }
    Ok(labels)
}
