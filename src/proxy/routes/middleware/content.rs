//! `buffering` and `compress`.

use super::{MiddlewareError, Options, Parsed, size};

/// How much of a body is held unless an option says otherwise.
const HELD: usize = 1 << 20;
/// The same, whatever the options say: it is in memory, for each request.
pub(super) const HELD_MAX: usize = 4 << 20;
/// The size from which responses are compressed by default.
const COMPRESSED_MIN: usize = 1024;

/// How large bodies may be, and how much of them is read before they are passed on.
#[derive(Clone, Copy, Debug)]
pub struct Buffering {
    pub request_max: Option<usize>,
    pub request_held: usize,
    pub response_max: Option<usize>,
    pub response_held: usize,
}

/// Which responses are compressed.
#[derive(Clone, Debug)]
pub struct Compress {
    /// Media types in small letters. With `included`, all others are excluded.
    pub excluded: Vec<String>,
    pub included: Vec<String>,
    pub size_min: usize,
}

impl Buffering {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        let mut held = |name| Parsed::Ok(size(options, name)?.unwrap_or(HELD).min(HELD_MAX));
        Ok(Self {
            request_held: held("memrequestbodybytes")?,
            response_held: held("memresponsebodybytes")?,
            request_max: size(options, "maxrequestbodybytes")?,
            response_max: size(options, "maxresponsebodybytes")?,
        })
    }
}

impl Compress {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        let mut types = |name| -> Vec<String> {
            let all = options.take_list(name);
            all.iter().map(|one| Self::media_type(one)).collect()
        };
        let excluded = types("excludedcontenttypes");
        let included = types("includedcontenttypes");
        if !excluded.is_empty() && !included.is_empty() {
            let names = ("excludedcontenttypes", "includedcontenttypes");
            return Err(MiddlewareError::Exclusive(names.0, names.1));
        }
        let encodings = options.take_list("encodings");
        if !encodings.is_empty() && !encodings.iter().any(|one| one == "gzip") {
            return Err(MiddlewareError::NoGzip);
        }
        // It is for clients that name no encoding, and those get none from Traefik with gzip either.
        let known = |name: &str| ["gzip", "br", "zstd", ""].contains(&name).then_some(());
        options.take_with("defaultencoding", "no encoding", known)?;
        Ok(Self {
            excluded,
            included,
            size_min: size(options, "minresponsebodybytes")?.unwrap_or(COMPRESSED_MIN),
        })
    }

    /// A `Content-Type` without its parameters, in small letters.
    pub(crate) fn media_type(text: &str) -> String {
        let name = text.split(';').next().unwrap_or_default();
        name.trim().to_ascii_lowercase()
    }
}
