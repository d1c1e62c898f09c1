//! Emulates a terminal for the web UI, so that the browser only shows text and sends keys.

use std::num::NonZeroU16;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Fuse, FusedFuture};
use serde_json::json;
use tokio::sync::mpsc;
use vt100::{Cell, Color, Parser, Screen};

use tumen_env::{Clock, Env, TaskSet};
use tumen_rpc::node::{ExecInput, ExecOutput, ExecStream};

/// The most rows and columns, and the lines that are kept above the screen.
const LINES_MAX: u16 = 300;
/// How long output is collected for one picture.
const FRAME: Duration = Duration::from_millis(25);

/// Replaces the output of a command by pictures of its screen, each one JSON object.
pub(super) fn emulate(command: ExecStream, env: &Env, tasks: &TaskSet) -> ExecStream {
    let ((input, inputs), (outputs, output)) = (mpsc::channel(16), mpsc::channel(2));
    let clock = env.clock.clone();
    tasks.spawn_cancellable("terminal", async move {
        run(command, inputs, outputs, &*clock).await
    });
    ExecStream { input, output }
}

/// Ends when either side does.
async fn run(
    mut command: ExecStream,
    mut inputs: mpsc::Receiver<ExecInput>,
    outputs: mpsc::Sender<ExecOutput>,
    clock: &dyn Clock,
) -> Option<()> {
    let mut parser = Parser::new(size(24), size(80), LINES_MAX.into());
    let mut due = Fuse::terminated();
    loop {
        tokio::select! {
            biased;
            input = inputs.recv() => {
                let input = input?;
                if let ExecInput::Resize { width, height } = input {
                    parser.set_size(size(height), size(width));
                }
                // If the command has ended, its output says so.
                command.input.send(input).await.ok();
            }
            () = &mut due => {
                // A slow browser gets fewer pictures.
                if outputs.try_send(picture(parser.screen_mut())).is_err() {
                    due = clock.sleep(FRAME).fuse();
                }
            }
            output = command.output.recv() => match output? {
                ExecOutput::Stdout(bytes) | ExecOutput::Stderr(bytes) => {
                    parser.process(&bytes);
                    if due.is_terminated() {
                        due = clock.sleep(FRAME).fuse();
                    }
                }
                end => {
                    drop(inputs);
                    outputs.send(picture(parser.screen_mut())).await.ok()?;
                    return outputs.send(end).await.ok();
                }
            },
        }
    }
}

fn size(cells: u16) -> NonZeroU16 {
    NonZeroU16::new(cells.clamp(2, LINES_MAX)).expect("it is at least 2")
}

/// `spans` are pairs of CSS classes and text. `arrows` is what the arrow keys send after Escape.
fn picture(screen: &mut Screen) -> ExecOutput {
    let mut spans = Vec::new();
    screen.set_scrollback(usize::MAX);
    for above in (1..=screen.scrollback()).rev() {
        screen.set_scrollback(above);
        add_row(screen, 0, None, &mut spans);
    }
    screen.set_scrollback(0);
    let (cursor_row, cursor) = screen.cursor_position();
    for row in 0..screen.size().0.get() {
        add_row(
            screen,
            row,
            (row == cursor_row && !screen.hide_cursor()).then_some(cursor),
            &mut spans,
        );
    }
    let arrows = if screen.application_cursor() {
        "O"
    } else {
        "["
    };
    ExecOutput::Stdout(
        json!({ "spans": spans, "arrows": arrows })
            .to_string()
            .into(),
    )
}

fn add_row(screen: &Screen, row: u16, cursor: Option<u16>, spans: &mut Vec<(String, String)>) {
    let mut add = |class: String, text: &str| match spans.last_mut() {
        Some((last, all)) if *last == class => all.push_str(text),
        _ => spans.push((class, text.to_string())),
    };
    let cells =
        (0..screen.size().1.get()).filter_map(|column| Some((column, screen.cell(row, column)?)));
    let last = cells
        .clone()
        .rfind(|(_, cell)| cell.has_contents())
        .map(|(column, _)| column)
        .max(cursor);
    for (column, cell) in
        cells.filter(|(column, cell)| Some(*column) <= last && !cell.is_wide_continuation())
    {
        add(
            classes(cell, cursor == Some(column)),
            if cell.has_contents() {
                cell.contents()
            } else {
                " "
            },
        );
    }
    add(String::new(), "\n");
}

/// The basic colours follow the theme. Any background is shown as inverse text.
fn classes(cell: &Cell, has_cursor: bool) -> String {
    let is_inverse = cell.inverse() || cell.bgcolor() != Color::Default;
    let mut classes = match cell.fgcolor() {
        _ if is_inverse != has_cursor => "inverse".to_string(),
        Color::Idx(number @ 0..16) => format!("color{}", number % 8),
        _ => String::new(),
    };
    if cell.bold() {
        classes += " bold";
    }
    classes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_picture_has_earlier_lines_colours_and_the_cursor() {
        let mut parser = Parser::new(size(2), size(10), 5);
        parser.process(b"<one>\r\nxxx\r\x1b[31mtwo\x1b[m\r\n$ ");
        let spans = json!([
            ["", "<one>\n"],
            ["color1", "two"],
            ["", "\n$ "],
            ["inverse", " "],
            ["", "\n"]
        ]);
        let expected = json!({ "spans": spans, "arrows": "[" }).to_string();
        assert_eq!(
            picture(parser.screen_mut()),
            ExecOutput::Stdout(expected.into())
        );
    }
}
