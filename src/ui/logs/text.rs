//! Turns the bytes of a log into text for a page.

use tumen_rpc::node::StreamFrame;

/// Decodes UTF-8 in pieces that may be split anywhere, and removes terminal escape sequences.
#[derive(Default)]
pub(super) struct Text {
    /// The first bytes of an incomplete character.
    incomplete: Vec<u8>,
    escape: Escape,
    started: bool,
}

/// The state within a terminal escape sequence.
#[derive(Clone, Copy, Default, PartialEq)]
enum Escape {
    #[default]
    None,
    /// After ESC.
    Begun,
    /// After `ESC [`, up to a final byte.
    Control,
    /// After `ESC ]`, up to BEL or the next ESC.
    System,
}

impl Text {
    /// Decodes a frame. If the first frame starts in the middle of a line, that line is left out.
    pub(super) fn frame(&mut self, frame: &StreamFrame) -> String {
        let mut bytes = &frame.data[..];
        if !self.started {
            self.started = !bytes.is_empty();
            let cut_line = frame.offset > bytes.len() as u64;
            if let Some(end) = bytes.iter().position(|b| *b == b'\n').filter(|_| cut_line) {
                bytes = &bytes[end + 1..];
            }
        }
        self.push(bytes)
    }

    fn push(&mut self, bytes: &[u8]) -> String {
        self.incomplete.extend_from_slice(bytes);
        let bytes = std::mem::take(&mut self.incomplete);
        let mut shown = String::with_capacity(bytes.len());
        let mut chunks = bytes.utf8_chunks().peekable();
        while let Some(chunk) = chunks.next() {
            shown.extend(chunk.valid().chars().filter(|c| self.shows(*c)));
            let invalid = chunk.invalid();
            let is_incomplete =
                std::str::from_utf8(invalid).is_err_and(|e| e.error_len().is_none());
            if chunks.peek().is_none() && is_incomplete {
                self.incomplete = invalid.to_vec();
            } else if !invalid.is_empty() {
                shown.push(char::REPLACEMENT_CHARACTER);
            }
        }
        shown
    }

    /// Updates the escape state, and returns whether the character is visible.
    fn shows(&mut self, c: char) -> bool {
        let (next, shown) = match (self.escape, c) {
            (_, '\u{1b}') => (Escape::Begun, false),
            (Escape::None, c) => (Escape::None, c == '\n' || c == '\t' || !c.is_control()),
            (Escape::Begun, '[') => (Escape::Control, false),
            (Escape::Begun, ']') => (Escape::System, false),
            (Escape::Begun, _) => (Escape::None, false),
            (Escape::Control, '\u{40}'..='\u{7e}') => (Escape::None, false),
            (Escape::System, '\u{7}') => (Escape::None, false),
            (inside, _) => (inside, false),
        };
        self.escape = next;
        shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(offset: u64, data: &[u8]) -> StreamFrame {
        StreamFrame {
            offset,
            data: data.to_vec().into(),
            ..StreamFrame::default()
        }
    }

    #[test]
    fn characters_and_escape_sequences_may_be_split() {
        let all = "für \u{1b}[1;31mrot\u{1b}[0m \u{1b}]0;title\u{7}ok\r\n€\n".as_bytes();
        for cut in 0..all.len() {
            let mut text = Text::default();
            let shown = text.push(&all[..cut]) + &text.push(&all[cut..]);
            assert_eq!(shown, "für rot ok\n€\n", "cut at {cut}");
        }
    }

    #[test]
    fn invalid_utf8_is_replaced() {
        let mut text = Text::default();
        assert_eq!(text.push(b"a\xffb\0"), "a\u{fffd}b");
        assert_eq!(text.push(b"\xe2\x82"), "");
        assert_eq!(text.push(b"x"), "\u{fffd}x");
    }

    #[test]
    fn a_tail_starts_with_a_complete_line() {
        let mut text = Text::default();
        assert_eq!(text.frame(&frame(100, b"rest\nnext\n")), "next\n");
        assert_eq!(text.frame(&frame(105, b"more\n")), "more\n");
        assert_eq!(Text::default().frame(&frame(5, b"one\nx")), "one\nx");
    }
}
