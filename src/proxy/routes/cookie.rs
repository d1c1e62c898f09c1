//! The cookie that keeps a client at its instance.
//!
//! Pure.

use hyper::header::{HeaderName, HeaderValue};

use super::options::{OptionError, Options};

/// A sticky cookie.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cookie {
    pub name: String,
    /// What follows its value.
    attributes: String,
}

impl Cookie {
    /// Reads the options below `sticky.cookie`. Those that are wrong are left out, and added to `errors`.
    pub(super) fn parse(
        mut options: Options,
        usual_name: String,
        errors: &mut Vec<OptionError>,
    ) -> Self {
        let mut take = |name, expected, parse: fn(&str) -> Option<String>| {
            let taken = options.take_with(name, expected, parse);
            taken.map_err(|error| errors.push(error)).ok().flatten()
        };
        let name = take("name", "no name of a cookie", |name| {
            HeaderName::try_from(name).is_ok().then(|| name.to_string())
        });
        let path = take("path", "no path", |path| attribute("Path", path));
        let attributes = [
            path.or_else(|| attribute("Path", "/")),
            take("domain", "no domain", |domain| {
                attribute("Domain", domain.trim_start_matches('.'))
            }),
            take("maxage", "no valid number", |age| {
                match age.parse::<i64>().ok()? {
                    0 => Some(String::new()),
                    age => attribute("Max-Age", &age.max(0).to_string()),
                }
            }),
            take("httponly", "neither true nor false", |is_set| {
                flag("; HttpOnly", is_set)
            }),
            take("secure", "neither true nor false", |is_set| {
                flag("; Secure", is_set)
            }),
            take("samesite", "not none, lax or strict", |mode| {
                let mut modes = ["None", "Lax", "Strict"].into_iter();
                attribute(
                    "SameSite",
                    modes.find(|one| one.eq_ignore_ascii_case(mode))?,
                )
            }),
        ];
        errors.extend(options.finish().err());
        Self {
            name: name.unwrap_or(usual_name),
            attributes: attributes.into_iter().flatten().collect(),
        }
    }

    /// The value of `Set-Cookie` for the instance with this id.
    pub(crate) fn header(&self, id: &str) -> Option<HeaderValue> {
        HeaderValue::try_from(format!("{}={id}{}", self.name, self.attributes)).ok()
    }
}

fn attribute(name: &str, value: &str) -> Option<String> {
    let is_valid = value
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b';');
    (is_valid && !value.is_empty()).then(|| format!("; {name}={value}"))
}

fn flag(text: &str, is_set: &str) -> Option<String> {
    Some(
        if super::options::boolean(is_set)? {
            text
        } else {
            ""
        }
        .to_string(),
    )
}
