//! Paths and URLs.

use super::Table;
use super::arguments::{exactly, texts};
use tumen_gotemplate::{Value, print};

pub(super) const TABLE: Table = &[
    ("base", |_, arguments| {
        Ok(match texts::<1>(arguments)?[0] {
            "" => ".",
            path => match path.trim_end_matches('/').rsplit('/').next() {
                None | Some("") => "/",
                Some(name) => name,
            },
        }
        .into())
    }),
    ("clean", |_, arguments| {
        Ok(clean(texts::<1>(arguments)?[0]).into())
    }),
    ("dir", |_, arguments| {
        let path = texts::<1>(arguments)?[0];
        Ok(clean(path.rfind('/').map_or("", |end| &path[..=end])).into())
    }),
    ("ext", |_, arguments| {
        let name = texts::<1>(arguments)?[0]
            .rsplit('/')
            .next()
            .unwrap_or_default();
        Ok(name.rfind('.').map_or("", |dot| &name[dot..]).into())
    }),
    ("isAbs", |_, arguments| {
        Ok(texts::<1>(arguments)?[0].starts_with('/').into())
    }),
    ("urlJoin", |_, arguments| {
        let [parts] = exactly(arguments)?;
        let part = |name| {
            parts
                .field(name)
                .map(|part| part.as_ref().map_or(String::new(), print))
        };
        let after = |mark: &str, text: String| match text.as_str() {
            "" => String::new(),
            text => format!("{mark}{text}"),
        };
        let (scheme, user) = (part("scheme")?, part("userinfo")?);
        let scheme = if scheme.is_empty() {
            scheme
        } else {
            format!("{scheme}://")
        };
        let user = if user.is_empty() {
            user
        } else {
            format!("{user}@")
        };
        let (host, path) = (part("host")?, part("path")?);
        let (query, fragment) = (after("?", part("query")?), after("#", part("fragment")?));
        Ok(format!("{scheme}{user}{host}{path}{query}{fragment}").into())
    }),
    ("urlParse", |_, arguments| {
        let text = texts::<1>(arguments)?[0];
        let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (text, query) = text.split_once('?').unwrap_or((text, ""));
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let slash = if scheme.is_empty() {
            0
        } else {
            rest.find('/').unwrap_or(rest.len())
        };
        let (authority, path) = rest.split_at(slash);
        let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        Ok(Value::map([
            ("fragment", fragment.into()),
            ("host", host.into()),
            ("hostname", name.into()),
            ("opaque", "".into()),
            ("path", path.into()),
            ("query", query.into()),
            ("scheme", scheme.into()),
            ("userinfo", user.into()),
        ]))
    }),
];

/// The shortest path that means the same.
fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    let absolute = path.starts_with('/');
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            ".." if absolute => {}
            part => parts.push(part),
        }
    }
    match (absolute, parts.join("/")) {
        (true, rest) => format!("/{rest}"),
        (false, rest) if rest.is_empty() => ".".to_string(),
        (false, rest) => rest,
    }
}
