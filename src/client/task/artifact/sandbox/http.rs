//! Downloads over HTTP and HTTPS, with the rules of Go's client for redirects and encodings.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::{Response, StatusCode};
use url::Url;

use super::archive::Archive;
use super::compression::{Compression, Decoder};
use super::process::{save, write_failed};
use super::transport::{self, Body};
use crate::task::artifact::request::{Failure, Request};
use tumen_model::job::artifact::percent_decoded;

const REDIRECTS_MAX: usize = 10;
/// The maximum size of a list of checksums or of objects.
const TEXT_BYTES_MAX: u64 = 4 << 20;
/// The headers that are not sent to another host.
const OF_HOST: [&str; 4] = ["authorization", "cookie", "host", "x-amz-security-token"];

/// By their names in lower case.
pub(super) type Headers = BTreeMap<String, String>;

/// Saves the source to the file `name`.
pub(super) fn download(request: &Request, name: &str) -> Result<(), Failure> {
    save_body(request, get(request, &request.source.url)?, name)
}

/// The response as a text.
pub(super) fn text(request: &Request, url: &str) -> Result<String, Failure> {
    read_text(get(request, url)?)
}

fn get(request: &Request, url: &str) -> Result<Response<Body>, Failure> {
    let url = Url::parse(url).map_err(|error| format!("{url} is not a valid URL: {error}"))?;
    let mut headers = own_headers(request);
    if let Some(login) = url.host_str().and_then(|host| request.logins.get(host))
        && login_of(&url).is_none()
    {
        let login = basic(login.user.as_bytes(), login.password.as_bytes());
        headers.entry("authorization".to_string()).or_insert(login);
    }
    successful(send(request, url, headers)?)
}

/// Those of the job.
pub(super) fn own_headers(request: &Request) -> Headers {
    let all = request.headers.iter();
    all.map(|(k, v)| (k.to_lowercase(), v.clone())).collect()
}

/// Follows redirects, and returns the last response.
pub(super) fn send(
    request: &Request,
    mut url: Url,
    mut headers: Headers,
) -> Result<Response<Body>, Failure> {
    let first = url.clone();
    for _ in 0..=REDIRECTS_MAX {
        if let Some(login) = login_of(&url) {
            headers.entry("authorization".to_string()).or_insert(login);
            let removed = url.set_password(None).and(url.set_username(""));
            removed.map_err(|()| "the URL has no host".to_string())?;
        }
        let response = transport::get(request, &url, &headers)?;
        let is_redirect = matches!(response.status().as_u16(), 301..=303 | 307 | 308);
        let Some(location) = response.headers().get("location").filter(|_| is_redirect) else {
            return Ok(response);
        };
        let next = url.join(&String::from_utf8_lossy(location.as_bytes()));
        let next = next.map_err(|error| format!("the server redirected to no URL: {error}"))?;
        if !is_trusted(&first, &next) {
            headers.retain(|name, _| !OF_HOST.contains(&name.as_str()));
        } else if next.host() != url.host() {
            headers.remove("host");
        }
        url = next;
    }
    Err(format!("the server redirected more than {REDIRECTS_MAX} times").into())
}

/// Whether the credentials for one URL may go to another: to its host or a subdomain, and not in the
/// clear if they were encrypted.
fn is_trusted(first: &Url, next: &Url) -> bool {
    let is_below = match (first.domain(), next.domain()) {
        (Some(first), Some(next)) => next.ends_with(&format!(".{first}")),
        _ => false,
    };
    (next.host() == first.host() || is_below)
        && (first.scheme(), next.scheme()) != ("https", "http")
}

/// The header for the user and the password in a URL.
fn login_of(url: &Url) -> Option<String> {
    let (user, password) = (url.username(), url.password());
    let decoded = [user, password.unwrap_or_default()].map(percent_decoded);
    (!user.is_empty() || password.is_some()).then(|| basic(&decoded[0], &decoded[1]))
}

fn basic(user: &[u8], password: &[u8]) -> String {
    format!("Basic {}", STANDARD.encode([user, b":", password].concat()))
}

/// Refuses a response whose body is not the file. That of `202 Accepted` is not, for example.
pub(super) fn successful(response: Response<Body>) -> Result<Response<Body>, Failure> {
    let status = response.status();
    if matches!(status.as_u16(), 200 | 203 | 206) {
        return Ok(response);
    }
    let retried = [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT];
    Err(Failure {
        message: format!("the server responded with {status}"),
        transient: status.is_server_error() || retried.contains(&status),
    })
}

fn is_gzip_encoded(response: &Response<Body>) -> bool {
    let encoding = response.headers().get("content-encoding");
    let encoding = encoding.map(|value| value.as_bytes().to_ascii_lowercase());
    matches!(encoding.as_deref(), Some(b"gzip" | b"x-gzip"))
}

pub(super) fn save_body(
    request: &Request,
    response: Response<Body>,
    name: &str,
) -> Result<(), Failure> {
    let is_encoded = is_gzip_encoded(&response);
    let mut body = response.into_body();
    let (total, limit) = (body.length(), request.limits.http_bytes);
    if let Some(total) = total.filter(|total| *total > limit) {
        let message = format!("it has {total} bytes, more than the limit of {limit}");
        return Err(message.into());
    }
    save(&mut body, name, limit, total)?;
    // A job that asks for an encoding gets it.
    if is_encoded && !own_headers(request).contains_key("accept-encoding") {
        decode(request, name)?;
    }
    Ok(())
}

/// Removes the content encoding from a file. Some servers declare one for every `.gz` file, which is
/// then what was wanted.
fn decode(request: &Request, name: &str) -> Result<(), Failure> {
    let is_gzip =
        |from: &mut dyn BufRead| from.fill_buf().is_ok_and(|s| Compression::Gzip.begins(s));
    let mut file = BufReader::new(File::open(name).map_err(|e| write_failed(name, &e))?);
    if !is_gzip(&mut file) {
        return Ok(());
    }
    let mut decoded = BufReader::new(Decoder::new(Compression::Gzip, file));
    let failed = |error| format!("its content encoding is broken: {error}");
    decoded.fill_buf().map_err(failed)?;
    let source = &request.source;
    let wanted = Archive::of(source)?.or(Archive::named_by(source));
    if wanted.is_some_and(Archive::is_gzip) && !is_gzip(&mut decoded) {
        return Ok(());
    }
    fs::remove_file(name).map_err(|error| write_failed(name, &error))?;
    save(&mut decoded, name, request.limits.http_bytes, None)
}

pub(super) fn read_text(response: Response<Body>) -> Result<String, Failure> {
    let is_encoded = is_gzip_encoded(&response);
    let mut body: Box<dyn Read> = Box::new(response.into_body());
    if is_encoded {
        body = Box::new(Decoder::new(Compression::Gzip, BufReader::new(body)));
    }
    let mut bytes = Vec::new();
    match body.take(TEXT_BYTES_MAX + 1).read_to_end(&mut bytes) {
        Ok(read) if read as u64 <= TEXT_BYTES_MAX => Ok(String::from_utf8_lossy(&bytes).into()),
        Ok(_) => Err(format!("a list has more than {TEXT_BYTES_MAX} bytes").into()),
        Err(error) => Err(Failure::transient(format!(
            "could not read a list: {error}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Threat: redirected-login
    #[test]
    fn credentials_follow_a_redirect_only_within_their_host() {
        let first = "https://a.test/x".parse().unwrap();
        for (next, expected) in [
            ("https://a.test:8443/y", true),
            ("https://files.a.test/", true),
            ("https://nota.test/", false),
            ("https://a.test.other.test/", false),
            ("http://a.test/y", false),
        ] {
            assert_eq!(
                is_trusted(&first, &next.parse().unwrap()),
                expected,
                "{next}"
            );
        }
    }
}
