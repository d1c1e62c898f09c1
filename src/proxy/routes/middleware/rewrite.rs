//! Replaces the matches of a regular expression, as Go's `ReplaceAllString` does.

use regex::Regex;

use crate::routes::path::PathError;

/// How long a result may be. A short replacement can multiply the length of a path.
const LENGTH_MAX: usize = 64 * 1024;
/// How many matches are replaced. The search for each may read all of the text.
const MATCHES_MAX: usize = 256;

/// A regular expression, and what takes the place of its matches.
#[derive(Clone, Debug)]
pub struct Rewrite {
    regex: Regex,
    pieces: Vec<Piece>,
}

#[derive(Clone, Debug)]
enum Piece {
    Text(String),
    Group(usize),
}

impl Rewrite {
    /// `$NAME` and `${NAME}` are a group, by number or name, or nothing if there is no such group. The
    /// name is as long as possible: `$1x` is the group `1x`. `$$` is a `$`.
    pub(super) fn new(regex: Regex, replacement: &str) -> Self {
        let (mut pieces, mut rest) = (Vec::new(), replacement);
        while let Some((before, after)) = rest.split_once('$') {
            pieces.push(Piece::Text(before.to_string()));
            rest = match reference(after) {
                Some((name, rest)) => {
                    pieces.extend(group(&regex, name).map(Piece::Group));
                    rest
                }
                None => {
                    pieces.push(Piece::Text("$".to_string()));
                    after.strip_prefix('$').unwrap_or(after)
                }
            };
        }
        pieces.push(Piece::Text(rest.to_string()));
        Self { regex, pieces }
    }

    /// The text with all matches replaced; `None` if it has none.
    pub(crate) fn apply(&self, text: &str) -> Result<Option<String>, PathError> {
        let (mut out, mut end) = (String::new(), None);
        for (count, groups) in self.regex.captures_iter(text).enumerate() {
            let whole = groups.get_match();
            out.push_str(&text[end.unwrap_or(0)..whole.start()]);
            end = Some(whole.end());
            for piece in &self.pieces {
                out.push_str(match piece {
                    Piece::Text(text) => text,
                    Piece::Group(at) => groups.get(*at).map_or("", |group| group.as_str()),
                });
                if out.len() > LENGTH_MAX || count == MATCHES_MAX {
                    return Err(PathError::TooLong);
                }
            }
        }
        Ok(end.map(|end| out + &text[end..]))
    }
}

/// The name behind a `$`, and what follows it.
fn reference(text: &str) -> Option<(&str, &str)> {
    let braced = text.strip_prefix('{');
    let text = braced.unwrap_or(text);
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
    let (name, mut rest) = text.split_at(end.unwrap_or(text.len()));
    if braced.is_some() {
        rest = rest.strip_prefix('}')?;
    }
    (!name.is_empty()).then_some((name, rest))
}

fn group(regex: &Regex, name: &str) -> Option<usize> {
    match name.parse() {
        Ok(number) if name == "0" || !name.starts_with('0') => Some(number),
        _ => regex.capture_names().position(|own| own == Some(name)),
    }
}
