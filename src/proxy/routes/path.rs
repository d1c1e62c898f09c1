//! The path of a request in its one spelling, so that a rule and a service read the same.
//!
//! Pure.

use std::fmt::Write as _;

/// The characters that mean something else when they are escaped (RFC 3986, 2.2), and the escape itself.
const RESERVED: &[u8] = b":/?#[]@!$&'()*+,;=%";

/// A path without dot segments and doubled slashes (RFC 3986, 6.2.2). Only reserved characters, control
/// characters and bytes that are not UTF-8 are escaped in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NormalPath(String);

/// Why a path is not forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    #[error("the path has a % without two hexadecimal digits")]
    Escape,
    /// Such as `/a/..%2Fb` and `/a/..;/b`.
    #[error("the path has a `..` that a service may resolve")]
    Parent,
    #[error("the path is too long")]
    TooLong,
}

impl Default for NormalPath {
    fn default() -> Self {
        Self("/".to_string())
    }
}

impl NormalPath {
    /// Normalises the path as a client has written it.
    pub fn parse(written: &str) -> Result<Self, PathError> {
        // `OPTIONS *`
        if written == "*" {
            return Ok(Self(written.to_string()));
        }
        let mut escapes = written.split('%').skip(1);
        if !escapes.all(|digits| escaped(digits.as_bytes()).is_some()) {
            return Err(PathError::Escape);
        }
        Self::checked(clean(spelling(written)))
    }

    /// The path that a middleware has made. It must not lead above the place that the middleware names.
    pub(crate) fn rewritten(text: &str) -> Result<Self, PathError> {
        let slash = if text.starts_with('/') { "" } else { "/" };
        let path = Self::checked(format!("{slash}{}", spelling(text)))?;
        let has_dot = path.0.split('/').any(|segment| segment == ".");
        Ok(if has_dot { Self(clean(path.0)) } else { path })
    }

    /// Without repeated slashes.
    pub(crate) fn cleaned(self) -> Self {
        Self(clean(self.0))
    }

    fn checked(path: String) -> Result<Self, PathError> {
        if path.contains("..") && loosen(&path).split('/').any(|segment| segment == "..") {
            return Err(PathError::Parent);
        }
        Ok(Self(path))
    }

    /// What rules and middlewares compare.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// What a service gets.
    pub fn encoded(&self) -> String {
        encode(&self.0)
    }

    /// Whether a service would get exactly this text.
    pub(crate) fn is_encoded_as(&self, text: &str) -> bool {
        self.0 == text && text.bytes().all(is_allowed)
    }

    /// The path as the most lenient servers read it, if that is another one.
    pub(super) fn loose(&self) -> Option<Self> {
        let may_differ = self.0.contains(['%', ';', '\\']);
        may_differ.then(|| Self(clean(loosen(&self.0))))
    }

    /// The path with a slash behind a prefix, if it has none there. Without the prefix, both are the same.
    pub(super) fn split_after(&self, prefix: &str) -> Option<Self> {
        let rest = self.0.strip_prefix(prefix)?;
        let is_split = prefix.ends_with('/') || rest.starts_with('/') || rest.is_empty();
        (!is_split).then(|| Self(clean(format!("{prefix}/{rest}"))))
    }
}

/// A path or a part of one, with the escapes of a [`NormalPath`].
pub(crate) fn spelling(text: &str) -> String {
    let is_plain = |byte: u8| !byte.is_ascii_control() && !b"%?#".contains(&byte);
    if text.bytes().all(is_plain) {
        return text.to_string();
    }
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, after @ ..] = rest {
        let (byte, is_literal) = match escaped(after).filter(|_| *first == b'%') {
            Some(byte) => {
                rest = &after[2..];
                (byte, is_plain(byte) && !RESERVED.contains(&byte))
            }
            None => {
                rest = after;
                (*first, is_plain(*first))
            }
        };
        if is_literal {
            bytes.push(byte);
        } else {
            bytes.extend(format!("%{byte:02X}").bytes());
        }
    }
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        out.push_str(chunk.valid());
        out.extend(chunk.invalid().iter().map(|byte| format!("%{byte:02X}")));
    }
    out
}

/// Escapes what the path of a URL cannot contain.
pub(crate) fn encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if is_allowed(byte) {
            out.push(char::from(byte));
        } else {
            write!(out, "%{byte:02X}").expect("a string takes any text");
        }
    }
    out
}

/// Whether the path of a URL can contain it.
fn is_allowed(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'/' | b'-' | b'.' | b'_' | b'~')
        || RESERVED.contains(&byte)
}

/// The byte that the first two digits stand for.
fn escaped(digits: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*digits.get(at)?).to_digit(16);
    u8::try_from(digit(0)? * 16 + digit(1)?).ok()
}

/// Resolves dot segments and removes empty ones. A final slash stays.
fn clean(path: String) -> String {
    if path.starts_with('/') && !path.contains("//") && !path.contains("/.") {
        return path;
    }
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            name => segments.push(name),
        }
    }
    if path.ends_with('/') {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

/// Decodes reserved characters, takes `\` for `/`, and ends each segment at `;` or a zero byte.
fn loosen(path: &str) -> String {
    let mut pieces = path.split('%');
    let mut decoded = pieces.next().unwrap_or_default().to_string();
    for piece in pieces {
        match escaped(piece.as_bytes()) {
            Some(byte) if byte == 0 || RESERVED.contains(&byte) && !b"%?#".contains(&byte) => {
                decoded.push(char::from(byte));
                decoded.push_str(&piece[2..]);
            }
            _ => decoded.extend(["%", piece]),
        }
    }
    let segments = decoded.split(['/', '\\']);
    let names = segments.filter_map(|segment| segment.split([';', '\0']).next());
    names.collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a service behind Traefik 3.7.1 gets.
    #[test]
    fn paths_are_forwarded_as_by_traefik() {
        for (written, forwarded) in [
            ("//admin", "/admin"),
            ("/x/%2e%2E/admin", "/admin"),
            ("/../admin", "/admin"),
            ("/admin/.", "/admin"),
            ("/admin/x/..", "/admin"),
            ("/admin/./", "/admin/"),
            ("/admin//", "/admin/"),
            ("/admin.", "/admin."),
            ("/a%2fb", "/a%2Fb"),
            ("/admin;x", "/admin;x"),
            ("/a%00b", "/a%00b"),
            ("/%2561dmin", "/%2561dmin"),
            ("/caf%c3%a9%20x", "/caf%C3%A9%20x"),
            ("/café%20x", "/caf%C3%A9%20x"),
            ("/%40me", "/%40me"),
            ("/@me", "/@me"),
            ("/a%ff", "/a%FF"),
            ("/a%7e%41", "/a~A"),
        ] {
            let path = NormalPath::parse(written).unwrap();
            assert_eq!(path.encoded(), forwarded, "{written}");
            assert_eq!(NormalPath::parse(forwarded), Ok(path), "{written}");
        }
        for written in ["/a%zz", "/a%", "/%%32e", "/%é"] {
            assert_eq!(NormalPath::parse(written), Err(PathError::Escape));
        }
    }

    #[test]
    fn a_hidden_step_to_the_parent_is_refused() {
        for written in [
            "/x/..%2Fadmin",
            "/x%2f%2e%2e/admin",
            "/x/..%5cadmin",
            "/x\\..\\admin",
            "/x/..;/admin",
            "/x/..%00/admin",
        ] {
            assert_eq!(
                NormalPath::parse(written),
                Err(PathError::Parent),
                "{written}"
            );
        }
        NormalPath::parse("/compare/a..b%2Fc/...").unwrap();
    }
}
