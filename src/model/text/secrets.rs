//! What must not be shown or passed on: the names of secret settings, the secret parts of URLs, and
//! where two secrets differ.

use crate::acl::sign_in::REDACTED;

/// How the names of the agent's flags and environment variables end whose values are secret.
const SECRET_ENDINGS: [&str; 3] = ["auth", "encrypt", "token"];
/// How the environment variables of this program begin.
const PREFIXES: [&str; 2] = ["NOMAD_", "TUMEN_"];

fn has_secret_ending(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_ENDINGS.iter().any(|end| name.ends_with(end))
}

/// Whether a word of a command line is a flag with a secret value.
pub fn is_secret_flag(word: &str) -> bool {
    word.starts_with('-') && has_secret_ending(word)
}

/// Whether an environment variable has a secret of this program.
pub fn is_secret_variable(name: &str) -> bool {
    PREFIXES.iter().any(|start| name.starts_with(start)) && has_secret_ending(name)
}

/// Compares in a time that does not depend on the content.
pub fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    let differences = a.iter().zip(b).fold(0, |all, (a, b)| all | (a ^ b));
    a.len() == b.len() && differences == 0
}

/// A URL, which may be invalid or have no scheme, without its user, password and query.
pub fn url_without_secrets(url: &str) -> String {
    let url = without_user(url);
    match url.split_once('?') {
        Some((address, query)) if !query.is_empty() => format!("{address}?{REDACTED}"),
        Some(_) | None => url,
    }
}

/// A message without the users, passwords and queries of the URLs in it.
pub fn without_url_secrets(text: &str) -> String {
    change_words(text, |word| word.contains('/'), url_without_secrets)
}

/// A text without the users and passwords of the URLs in it.
pub fn without_url_passwords(text: &str) -> String {
    change_words(text, |word| word.contains("://"), without_user)
}

fn change_words(text: &str, is_url: fn(&str) -> bool, change: fn(&str) -> String) -> String {
    let ends_word = |c: char| c.is_whitespace() || matches!(c, '"' | '\\' | '`');
    let mut out = String::with_capacity(text.len());
    for part in text.split_inclusive(ends_word) {
        let word = part.trim_end_matches(ends_word);
        let word = word.trim_end_matches([':', ',', '\'']);
        if is_url(word) {
            out.push_str(&change(word));
            out.push_str(&part[word.len()..]);
        } else {
            out.push_str(part);
        }
    }
    out
}

/// The user is left out too, since it is often a token.
fn without_user(url: &str) -> String {
    let scheme = url
        .find("://")
        .filter(|at| !url[..*at].contains(['?', '@']));
    let (scheme, rest) = url.split_at(scheme.map_or(0, |at| at + 3));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    // What is no port is the beginning of a password in which such a character was not escaped.
    let port = authority.rsplit_once(':').map_or("", |(_, port)| port);
    let is_cut = !port.ends_with(']') && !port.bytes().all(|b| b.is_ascii_digit());
    let is_cut = is_cut && !scheme.is_empty();
    // Without a scheme, only a password tells a URL from a name.
    let end = authority.rfind('@');
    let end = end.filter(|end| !scheme.is_empty() || authority[..*end].contains(':'));
    match end.or_else(|| rest.find('@').filter(|_| is_cut)) {
        Some(end) if &rest[..end] != "git" => format!("{scheme}{REDACTED}{}", &rest[end..]),
        Some(_) | None => url.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_lose_their_passwords_and_queries() {
        for (text, shown) in [
            ("https://me:pw@h/a?sig=1", "https://redacted@h/a?redacted"),
            ("git::https://token@h/r", "git::https://redacted@h/r"),
            ("https://me:p/w@h/a", "https://redacted@h/a"),
            ("https://me:p@w@h/a", "https://redacted@h/a"),
            ("me:pw@h/a", "redacted@h/a"),
            ("github.com/o/r?sshkey=a", "github.com/o/r?redacted"),
            (
                "at 'http://a:b@h/?c': 404",
                "at 'http://redacted@h/?redacted': 404",
            ),
            (
                r#"{"a":"\"http://h/?b\""}"#,
                r#"{"a":"\"http://h/?redacted\""}"#,
            ),
        ] {
            assert_eq!(without_url_secrets(text), shown);
        }
        for plain in [
            "git@h:o/r.git",
            "https://h:8443/@scope/a@1",
            "http://[::1]/a@1",
            "library/redis:7@sha256:0 is it? team@h/job",
        ] {
            assert_eq!(without_url_secrets(plain), plain);
        }
        let line = "GET http://a:b@h/?c";
        assert_eq!(without_url_passwords(line), "GET http://redacted@h/?c");
    }
}
