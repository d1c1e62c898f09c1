//! Downloads objects of S3, with Signature Version 4 if there are credentials.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use hmac::{Hmac, Mac};
use hyper::{Response, StatusCode};
use jiff::Timestamp;
use sha2::{Digest, Sha256};
use url::{Position, Url};

use super::checksum::hex;
use super::http::{self, Headers};
use super::process::write_failed;
use super::transport::Body;
use super::unpack::{Attributes, Unpacker};
use crate::task::artifact::request::{Failure, Request};
use tumen_model::job::artifact::{S3Keys, percent_decoded};

/// Saves the source to the file `name`. Returns `false` if there is no such object.
pub(super) fn download(request: &Request, name: &str) -> Result<bool, Failure> {
    let response = get(request, url_of(request)?)?;
    if response.status() == StatusCode::NOT_FOUND {
        return Ok(false);
    }
    http::save_body(request, successful(response)?, name)?;
    Ok(true)
}

/// Saves all objects below the source, each by way of the file `name`.
pub(super) fn download_dir(
    request: &Request,
    name: &str,
    to: &mut Unpacker,
) -> Result<(), Failure> {
    let source = url_of(request)?;
    let path = String::from_utf8_lossy(&percent_decoded(source.path())).into_owned();
    let (bucket, key) = path[1..].split_once('/').unwrap_or_default();
    let prefix = format!("{}/", key.trim_end_matches('/'));
    let prefix = prefix.trim_start_matches('/');
    let at = |key: &str| {
        let mut url = source.clone();
        url.set_path(&escaped(format!("/{bucket}/{key}").as_bytes(), true));
        url.set_query(None);
        url
    };
    let (mut next, mut is_empty) = (None::<String>, true);
    loop {
        let mut list = at("");
        let query = [("list-type", "2"), ("prefix", prefix)].into_iter();
        let query = query.chain(next.as_deref().map(|next| ("continuation-token", next)));
        list.query_pairs_mut().extend_pairs(query);
        let list = http::read_text(successful(get(request, list)?)?)?;
        for key in elements(&list, "Key").filter(|key| !key.ends_with('/')) {
            http::save_body(request, successful(get(request, at(&key))?)?, name)?;
            let mut file = File::open(name).map_err(|error| write_failed(name, &error))?;
            let path = Path::new(key.strip_prefix(prefix).unwrap_or(&key));
            to.file(path, Attributes::PLAIN, &mut file)?;
            is_empty = false;
        }
        next = elements(&list, "NextContinuationToken").next();
        match next {
            Some(_) => {}
            None if is_empty => return Err(missing()),
            None => return Ok(()),
        }
    }
}

pub(super) fn missing() -> Failure {
    "the bucket has no such object".to_string().into()
}

fn url_of(request: &Request) -> Result<Url, String> {
    Url::parse(&request.source.url).map_err(|error| error.to_string())
}

fn get(request: &Request, mut url: Url) -> Result<Response<Body>, Failure> {
    make_canonical(&mut url);
    let mut headers = http::own_headers(request);
    if let Some(access) = &request.source.s3
        && let Some(keys) = access.keys.clone().or_else(keys_of_node)
    {
        sign(&url, &mut headers, &keys, &access.region, Timestamp::now());
    }
    http::send(request, url, headers)
}

/// Adds the store's name for the error, such as `SignatureDoesNotMatch`.
fn successful(mut response: Response<Body>) -> Result<Response<Body>, Failure> {
    const ERROR_BYTES_MAX: u64 = 64 << 10;
    let has_failed = !response.status().is_success();
    let text = has_failed.then(|| io::read_to_string(response.body_mut().take(ERROR_BYTES_MAX)));
    let text = text.and_then(Result::ok).unwrap_or_default();
    http::successful(response).map_err(|mut failure| {
        if let Some(code) = elements(&text, "Code").find(|code| code.len() < 100) {
            failure.message += &format!(" ({code})");
        }
        failure
    })
}

/// This process has only the variables that the node's configuration passes on.
fn keys_of_node() -> Option<S3Keys> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    Some(S3Keys {
        id: variable("AWS_ACCESS_KEY_ID")?,
        secret: variable("AWS_SECRET_ACCESS_KEY")?,
        token: variable("AWS_SESSION_TOKEN"),
    })
}

/// The texts of the XML elements with this name.
fn elements(xml: &str, name: &str) -> impl Iterator<Item = String> {
    const ENTITIES: [(&str, &str); 8] = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&#38;", "&amp;"),
        ("&amp;", "&"),
    ];
    let tags = xml.split('<').filter_map(|tag| tag.split_once('>'));
    tags.filter(move |(tag, _)| *tag == name).map(|(_, text)| {
        let replace = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
        ENTITIES.iter().fold(text.to_string(), replace)
    })
}

fn escaped(bytes: &[u8], is_path: bool) -> String {
    let escape = |byte: &u8| match char::from(*byte) {
        '/' if is_path => "/".to_string(),
        c if c.is_ascii_alphanumeric() || "-._~".contains(c) => c.to_string(),
        _ => format!("%{byte:02X}"),
    };
    bytes.iter().map(escape).collect()
}

/// Spells the path and the query in the one way in which they are signed.
fn make_canonical(url: &mut Url) {
    url.set_path(&escaped(&percent_decoded(url.path()), true));
    let escape = |text: &str| escaped(text.as_bytes(), false);
    let mut pairs = Vec::from_iter(url.query_pairs().map(|(k, v)| (escape(&k), escape(&v))));
    pairs.sort();
    let pairs = Vec::from_iter(pairs.iter().map(|(k, v)| format!("{k}={v}")));
    url.set_query(Some(pairs.join("&")).filter(|q| !q.is_empty()).as_deref());
}

/// Adds the headers of a signed GET request for a canonical URL.
fn sign(url: &Url, headers: &mut Headers, keys: &S3Keys, region: &str, now: Timestamp) {
    let (time, no_body) = (
        now.strftime("%Y%m%dT%H%M%SZ").to_string(),
        hex(&Sha256::digest("")),
    );
    let host = &url[Position::BeforeHost..Position::AfterPort];
    let added = [
        ("host", host),
        ("x-amz-content-sha256", &no_body),
        ("x-amz-date", &time),
    ];
    let token = keys.token.as_deref().map(|t| ("x-amz-security-token", t));
    headers.extend(
        added
            .into_iter()
            .chain(token)
            .map(|(k, v)| (k.into(), v.into())),
    );
    headers.remove("authorization");
    let names = Vec::from_iter(headers.keys().map(String::as_str)).join(";");
    let lines = headers.iter().map(|(name, value)| {
        format!(
            "{name}:{}\n",
            Vec::from_iter(value.split_whitespace()).join(" ")
        )
    });
    let (path, query) = (url.path(), url.query().unwrap_or_default());
    let request = format!(
        "GET\n{path}\n{query}\n{}\n{names}\n{no_body}",
        String::from_iter(lines)
    );
    let parts = [&time[..8], region, "s3", "aws4_request"];
    let scope = parts.join("/");
    let text = format!(
        "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
        hex(&Sha256::digest(request))
    );
    let hmac = |key: Vec<u8>, text: &str| {
        let mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes keys of any length");
        mac.chain_update(text).finalize().into_bytes().to_vec()
    };
    let key = parts
        .into_iter()
        .fold(format!("AWS4{}", keys.secret).into_bytes(), hmac);
    let (id, signature) = (&keys.id, hex(&hmac(key, &text)));
    let value = format!(
        "AWS4-HMAC-SHA256 Credential={id}/{scope},SignedHeaders={names},Signature={signature}"
    );
    headers.insert("authorization".to_string(), value);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples "GET Object" and "List Objects" of Amazon's manual for the `Authorization` header.
    #[test]
    fn requests_are_signed_as_in_the_examples_of_amazon() {
        let keys = S3Keys {
            id: "AKIAIOSFODNN7EXAMPLE".to_string(),
            secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_string(),
            token: None,
        };
        let signed = |path: &str, mut headers: Headers| {
            let mut url =
                Url::parse(&format!("https://examplebucket.s3.amazonaws.com{path}")).unwrap();
            make_canonical(&mut url);
            let now = "2013-05-24T00:00:00Z".parse().unwrap();
            sign(&url, &mut headers, &keys, "us-east-1", now);
            headers.remove("authorization").unwrap()
        };
        assert_eq!(
            signed("/test.txt", [("range".into(), "bytes=0-9".into())].into()),
            "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
             SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
             Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"
        );
        let list = signed("/?prefix=J&max-keys=2", Headers::new());
        assert!(
            list.ends_with("=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7")
        );
    }
}
