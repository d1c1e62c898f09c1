//! Guesses the type of a response that names none, by the MIME Sniffing Standard of the WHATWG.

use axum::body::Body;
use hyper::Response;
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};

use super::held::Held;

/// How many bytes count.
const START: usize = 512;
/// What an HTML page may begin with, behind `<`.
const TAGS: [&str; 17] = [
    "!doctype html",
    "html",
    "head",
    "script",
    "iframe",
    "h1",
    "div",
    "font",
    "table",
    "a",
    "style",
    "title",
    "b",
    "body",
    "br",
    "p",
    "!--",
];
/// The first bytes of other types. `?` is any byte.
const SIGNATURES: [(&[u8], &str); 28] = [
    (b"%PDF-", "application/pdf"),
    (b"%!PS-Adobe-", "application/postscript"),
    (b"\xFE\xFF", "text/plain; charset=utf-16be"),
    (b"\xFF\xFE", "text/plain; charset=utf-16le"),
    (b"\xEF\xBB\xBF", "text/plain; charset=utf-8"),
    (b"\0\0\x01\0", "image/x-icon"),
    (b"\0\0\x02\0", "image/x-icon"),
    (b"BM", "image/bmp"),
    (b"GIF87a", "image/gif"),
    (b"GIF89a", "image/gif"),
    (b"RIFF????WEBPVP", "image/webp"),
    (b"\x89PNG\r\n\x1A\n", "image/png"),
    (b"\xFF\xD8\xFF", "image/jpeg"),
    (b"FORM????AIFF", "audio/aiff"),
    (b"ID3", "audio/mpeg"),
    (b"OggS\0", "application/ogg"),
    (b"RIFF????AVI ", "video/avi"),
    (b"RIFF????WAVE", "audio/wave"),
    (b"????ftypmp4", "video/mp4"),
    (b"\x1A\x45\xDF\xA3", "video/webm"),
    (b"\0\x01\0\0", "font/ttf"),
    (b"OTTO", "font/otf"),
    (b"wOFF", "font/woff"),
    (b"wOF2", "font/woff2"),
    (b"\x1F\x8B\x08", "application/x-gzip"),
    (b"PK\x03\x04", "application/zip"),
    (b"Rar!\x1A\x07", "application/x-rar-compressed"),
    (b"\0asm", "application/wasm"),
];

pub(super) async fn complete(response: Response<Body>) -> Response<Body> {
    let headers = response.headers();
    if headers.contains_key(CONTENT_TYPE) || headers.contains_key(CONTENT_ENCODING) {
        return response;
    }
    let (mut response, kind) = guess(response).await;
    let kind = kind.map(|kind| (CONTENT_TYPE, HeaderValue::from_static(kind)));
    response.headers_mut().extend(kind);
    response
}

/// The same response, and its type unless it is empty. Only the first piece of the body is awaited.
pub(super) async fn guess(response: Response<Body>) -> (Response<Body>, Option<&'static str>) {
    if hyper::body::Body::is_end_stream(response.body()) {
        return (response, None);
    }
    let (parts, body) = response.into_parts();
    let body = Held::read(body, 0).await;
    let start = body.start();
    let kind = (!start.is_empty()).then(|| sniff(&start[..start.len().min(START)]));
    (Response::from_parts(parts, Body::new(body)), kind)
}

fn sniff(start: &[u8]) -> &'static str {
    let markup = start
        .trim_ascii_start()
        .strip_prefix(b"<")
        .unwrap_or_default();
    let is_tag = |tag: &&str| {
        let parts = markup.split_at_checked(tag.len());
        matches!(parts, Some((name, [b' ' | b'>', ..])) if name.eq_ignore_ascii_case(tag.as_bytes()))
    };
    let fits = |signature: &[u8]| {
        let mut pairs = signature.iter().zip(start);
        signature.len() <= start.len() && pairs.all(|(own, byte)| *own == b'?' || own == byte)
    };
    let is_binary = |byte: &u8| matches!(byte, 0..=8 | 0x0B | 0x0E..=0x1A | 0x1C..=0x1F);
    if TAGS.iter().any(is_tag) {
        "text/html; charset=utf-8"
    } else if markup.starts_with(b"?xml") {
        "text/xml; charset=utf-8"
    } else if let Some((_, kind)) = SIGNATURES.iter().find(|(signature, _)| fits(signature)) {
        kind
    } else if start.iter().any(is_binary) {
        "application/octet-stream"
    } else {
        "text/plain; charset=utf-8"
    }
}
