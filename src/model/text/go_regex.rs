//! Regular expressions in Go's syntax, which job files and filters use.

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};

/// The longest pattern, in bytes.
const LENGTH_MAX: usize = 64 << 10;
/// The most classes such as `\w` in a pattern. Each takes kilobytes before the size of the whole
/// can be checked.
const CLASSES_MAX: usize = 2000;
/// The sizes in which a pattern is tried, in bytes. The last is the limit of [`compile`].
const SIZES: [usize; 4] = [16 << 10, 128 << 10, 1 << 20, 10 << 20];

/// Compiles a pattern of Go's `regexp`. Its syntax is that of the `regex` crate, except that there
/// some characters are always special which are often literal in Go.
pub fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    Regex::new(&checked(pattern)?)
}

/// A pattern with what it costs, for callers that limit their work.
#[derive(Debug)]
pub struct Measured {
    pub regex: Regex,
    /// An upper bound of its compiled size, and of that of its cache.
    pub bytes: usize,
    /// How many characters it has with repetitions written out. At worst, a search does that much
    /// work for each byte of the text.
    pub width: usize,
    /// The length of the longest match in bytes; `None`: there is no longest.
    pub reach: Option<usize>,
}

/// Like [`compile`], with the costs.
pub fn measure(pattern: &str) -> Result<Measured, regex::Error> {
    let pattern = checked(pattern)?;
    let tree = regex_syntax::parse(&pattern);
    let tree = tree.map_err(|error| regex::Error::Syntax(error.to_string()))?;
    for bytes in SIZES {
        let mut builder = RegexBuilder::new(&pattern);
        let regex = match builder.size_limit(bytes).dfa_size_limit(bytes).build() {
            Err(regex::Error::CompiledTooBig(_)) => continue,
            built => built?,
        };
        return Ok(Measured {
            regex,
            bytes,
            width: width(&tree).max(1),
            reach: tree.properties().maximum_len(),
        });
    }
    Err(regex::Error::CompiledTooBig(SIZES[SIZES.len() - 1]))
}

/// The parser limits the depth of `tree`.
fn width(tree: &Hir) -> usize {
    match tree.kind() {
        HirKind::Empty => 0,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(_) | HirKind::Look(_) => 1,
        HirKind::Capture(group) => width(&group.sub),
        HirKind::Repetition(repeated) => {
            let times = repeated.max.unwrap_or(repeated.min).max(1);
            width(&repeated.sub).saturating_mul(times as usize)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(width).fold(0, usize::saturating_add)
        }
    }
}

/// The pattern in the syntax of the `regex` crate, unless it is too large to be parsed.
fn checked(pattern: &str) -> Result<String, regex::Error> {
    let is_class = |pair: &&[u8]| pair[0] == b'\\' && b"dDpPsSwW".contains(&pair[1]);
    let why = if pattern.len() > LENGTH_MAX {
        format!("the pattern is longer than {} KiB", LENGTH_MAX >> 10)
    } else if pattern.as_bytes().windows(2).filter(is_class).count() > CLASSES_MAX {
        format!("the pattern has more than {CLASSES_MAX} classes such as \\w")
    } else {
        return Ok(translate(pattern));
    };
    Err(regex::Error::Syntax(why))
}

fn translate(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut in_class = false;
    let mut rest = pattern;
    while let Some(c) = rest.chars().next() {
        let special = match c {
            '\\' => escape_length(rest),
            '[' if !in_class => {
                in_class = true;
                // A `]` at the start of a class is literal.
                let start = if rest.starts_with("[^") { 2 } else { 1 };
                start + usize::from(rest[start..].starts_with(']'))
            }
            '[' if rest.starts_with("[:") => rest.find(":]").map_or(0, |end| end + 2),
            '[' | '&' | '~' if in_class => 0,
            ']' => {
                in_class = false;
                1
            }
            '{' if !in_class => repetition_length(rest),
            c => c.len_utf8(),
        };
        if special == 0 {
            out.push('\\');
        }
        let (taken, after) = rest.split_at(special.max(1));
        out.push_str(taken);
        rest = after;
    }
    out
}

/// The length of an escape such as `\d`, `\pN` or `\x{10FFFF}`.
fn escape_length(text: &str) -> usize {
    let mut chars = text.char_indices().skip(1);
    let Some((_, escaped)) = chars.next() else {
        return text.len();
    };
    let after = 1 + escaped.len_utf8();
    let braces = matches!(escaped, 'p' | 'P' | 'x') && text[after..].starts_with('{');
    match braces.then(|| text.find('}')).flatten() {
        Some(end) => end + 1,
        None => after,
    }
}

/// The length of `{n}`, `{n,}` or `{n,m}`; 0 if the brace is literal.
fn repetition_length(text: &str) -> usize {
    let Some(end) = text.find('}') else {
        return 0;
    };
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let (least, most) = text[1..end].split_once(',').unwrap_or((&text[1..end], ""));
    if is_number(least) && (most.is_empty() || is_number(most)) {
        end + 1
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_refused_before_they_use_up_memory() {
        let error = compile(&r"\w".repeat(2001)).unwrap_err().to_string();
        assert!(error.contains("more than 2000 classes"), "{error}");
        let error = measure(&"a".repeat(70_000)).unwrap_err().to_string();
        assert!(error.contains("longer than 64 KiB"), "{error}");
    }

    #[test]
    fn repetitions_count_for_the_width() {
        let bounded = measure("(ab|[x-z]){2,10}").unwrap();
        assert_eq!((bounded.width, bounded.reach), (30, Some(20)));
        let endless = measure("a+").unwrap();
        assert_eq!((endless.width, endless.reach), (1, None));
    }

    #[test]
    fn literal_characters_match_as_in_go() {
        for (pattern, text) in [
            (r"server\s{\s", "server { a"),
            ("{{name}}", "{{name}}"),
            ("a{2,}b{1}{", "aab{"),
            (r"^[[\]&&~~]+$", "[]&~"),
            ("^[]a]+$", "]a"),
            ("^[^]a]+$", "b"),
            ("^[[:alpha:]]{3}$", "abc"),
            (r"^\x{41}\p{Greek}\{$", "A\u{3b1}{"),
            ("ä{", "ä{"),
        ] {
            assert!(compile(pattern).unwrap().is_match(text), "{pattern}");
        }
        assert!(!compile("^a{2}$").unwrap().is_match("a{2}"));
        for broken in ["(", "[a", r"\"] {
            compile(broken).unwrap_err();
        }
    }
}
