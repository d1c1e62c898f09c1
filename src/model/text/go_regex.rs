//! Regular expressions in Go's syntax, which job files and filters use.

use regex::Regex;

/// Compiles a pattern of Go's `regexp`. Its syntax is that of the `regex` crate, except that there
/// some characters are always special which are often literal in Go.
pub fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    Regex::new(&translate(pattern))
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
    match text.find('}').filter(|_| braces) {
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
