//! Redraws a block of text in place on a terminal.

use unicode_width::UnicodeWidthStr as _;

use crate::context::Ctx;
use crate::style;

/// A block of text that is redrawn in place.
#[derive(Default)]
pub struct Block {
    /// The number of rows to replace on the next draw.
    drawn: usize,
}

impl Block {
    /// Replaces the previous page with `page`.
    pub fn draw(&mut self, ctx: &mut Ctx, page: &str) {
        let erase = match self.drawn {
            0 => String::new(),
            1 => "\r\x1b[J".to_owned(),
            lines => format!("\x1b[{}A\r\x1b[J", lines - 1),
        };
        self.drawn = rows(page, width());
        ctx.out.write_raw(erase.as_bytes());
        ctx.out.print(page);
    }
}

/// The terminal's width.
fn width() -> usize {
    const DEFAULT: usize = 80;
    let size = rustix::termios::tcgetwinsize(std::io::stdout());
    size.ok()
        .map(|s| usize::from(s.ws_col))
        .filter(|w| *w > 0)
        .unwrap_or(DEFAULT)
}

/// The number of rows of a page on a terminal of the given width.
fn rows(page: &str, width: usize) -> usize {
    let visible = |line: &str| style::plain(line).width();
    page.split('\n')
        .map(|l| visible(l).div_ceil(width).max(1))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Page, context};

    #[test]
    fn a_page_without_colours_is_redrawn_in_place() {
        let drawn = Page::default();
        let mut ctx = context("", drawn.clone());
        let mut block = Block::default();
        for page in ["\x1b[1ma\x1b[0m\nb", "c"] {
            block.draw(&mut ctx, page);
        }
        assert_eq!(drawn.text(), "a\nb\x1b[1A\r\x1b[Jc");
    }

    #[test]
    fn rows_include_wrapped_lines_and_ignore_colours() {
        assert_eq!(rows("a\nbb", 80), 2);
        assert_eq!(rows("\x1b[1mabc\x1b[0m", 3), 1);
        assert_eq!(rows("abcd\n", 3), 3);
    }
}
