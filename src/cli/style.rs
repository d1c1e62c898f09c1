//! Keeps the program's own colours apart from escape sequences in what it shows. No I/O.
//!
//! Names, events and log lines come from other people, and a terminal obeys the control characters in
//! them. So all are removed from every text that is printed. A style is not written as an escape
//! sequence before that, but as a mark that only this process knows.

use std::sync::LazyLock;

use anstream::adapter::strip_str;

/// How the sequences for styles begin.
const CSI: &str = "\x1b[";

/// Stands for [`CSI`] until a text is printed.
static MARK: LazyLock<String> = LazyLock::new(|| format!("\0{:032x}", rand::random::<u128>()));

/// Text in a style: the parameters of ECMA-48's SGR, such as `1;33` for bold and yellow.
pub fn paint(style: &'static str, text: &str) -> String {
    let mark = &*MARK;
    format!("{mark}{style}m{text}{mark}0m")
}

/// Keeps the styles in a text that has nothing from outside the program, such as its help.
pub fn own(text: &str) -> String {
    text.replace(CSI, &MARK)
}

/// The text for a terminal: with the styles of this module if `colours`, and with no other control
/// characters than tabs and the ends of lines.
pub fn printable(text: &str, colours: bool) -> String {
    let mut pieces = text.split(MARK.as_str());
    let mut out = String::with_capacity(text.len());
    push_plain(pieces.next().unwrap_or_default(), &mut out);
    for piece in pieces {
        let is_parameter = |c: char| c.is_ascii_digit() || c == ';';
        let after = piece.trim_start_matches(is_parameter);
        let Some(rest) = after.strip_prefix('m') else {
            push_plain(piece, &mut out);
            continue;
        };
        if colours {
            out.extend([CSI, &piece[..piece.len() - rest.len()]]);
        }
        push_plain(rest, &mut out);
    }
    out
}

/// The text without styles and control characters.
pub fn plain(text: &str) -> String {
    printable(text, false)
}

/// Line by line, so that a sequence without an end does not hide the next lines.
fn push_plain(text: &str, out: &mut String) {
    for line in text.split_inclusive('\n') {
        let content = line.strip_suffix("\r\n").or(line.strip_suffix('\n'));
        let content = content.unwrap_or(line);
        let visible = strip_str(content).flat_map(str::chars);
        out.extend(visible.filter(|c| *c == '\t' || !c.is_control()));
        out.push_str(&line[content.len()..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_styles_reach_the_terminal() {
        for (given, shown) in [
            ("a\x1b[2Jb\x1b[8m", "ab"),
            ("a\x1b]0;title\x07b", "ab"),
            ("a\x1b]52;c;\nb", "a\nb"),
            ("a\u{9b}2Jb", "a2Jb"),
            ("a\rb\x08\x07\x0c\0\x7f", "ab"),
            ("a\x1b", "a"),
            ("日本\tb\r\nc\n", "日本\tb\r\nc\n"),
        ] {
            let painted = paint("1", given);
            assert_eq!(printable(&painted, true), format!("\x1b[1m{shown}\x1b[0m"));
            assert_eq!(printable(&painted, false), shown);
        }
    }
}
