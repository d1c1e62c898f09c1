//! `top`

mod usage;

use std::cmp::Reverse;
use std::io;
use std::process::Command;

use rustix::termios::{self, OptionalActions, SpecialCodeIndex};
use tokio::signal::unix::{SignalKind, signal};

use self::usage::{MEASURED_MAX, Row};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::format;
use crate::http_client::Client;
use crate::output::table;
use crate::raw_mode::RawMode;
use crate::style;

/// The time between two measurements, in tenths of a second.
const REFRESH: u8 = 20;
/// Switches to the alternate screen, without cursor and line wrapping, and back.
const ENTER: &[u8] = b"\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &[u8] = b"\x1b[?7h\x1b[?25h\x1b[?1049l";
const HELP: &str =
    "1 allocations  2 jobs  3 nodes  c CPU  m memory  j/k select  l logs  s shell  q quit";

/// Show what allocations, jobs and nodes use
///
/// On a terminal the list is updated every two seconds, and keys lead to the log of a task or a
/// shell in it. Otherwise all three lists are printed once.
#[derive(Debug, clap::Args)]
pub struct TopArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum List {
    #[default]
    Allocs,
    Jobs,
    Nodes,
}

/// What is on the screen.
#[derive(Default)]
struct Screen {
    list: List,
    by_memory: bool,
    rows: Vec<Row>,
    /// The id of the selected row, which stays selected when the order changes.
    selected: String,
    /// Why the rows are out of date.
    error: String,
}

pub fn top(ctx: &mut Ctx, args: &TopArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let allocs = usage::allocs(&client)?;
    if !ctx.stdout_is_terminal || !ctx.stdin_is_terminal {
        let lists = [
            (List::Nodes, usage::nodes(&client)?),
            (List::Jobs, usage::jobs(&allocs)),
            (List::Allocs, allocs),
        ];
        ctx.println(
            lists
                .map(|(list, rows)| {
                    Screen {
                        list,
                        rows,
                        ..Screen::default()
                    }
                    .table()
                })
                .join("\n\n"),
        );
        return Ok(OK);
    }
    let failed = |error: io::Error| CommandError::new(format!("Error using the terminal: {error}"));
    // Ctrl-C in a log ends only that.
    let _interrupts = client
        .block_on(async { signal(SignalKind::interrupt()) })
        .map_err(failed)?;
    let mut screen = Screen {
        rows: allocs,
        ..Screen::default()
    };
    loop {
        let raw = RawMode::enter()?;
        ctx.out.write_raw(ENTER);
        let next = screen.run(ctx, &client);
        ctx.out.write_raw(LEAVE);
        drop(raw);
        let Some(mut command) = next.map_err(failed)? else {
            return Ok(OK);
        };
        if command.status().map_err(failed)?.code() == Some(1) {
            ctx.ask("Press Enter to go back.")?;
        }
    }
}

impl Screen {
    /// Handles keys until one asks for another command; `None`: for the end.
    fn run(&mut self, ctx: &mut Ctx, client: &Client) -> io::Result<Option<Command>> {
        let mut mode = termios::tcgetattr(io::stdin())?;
        mode.special_codes[SpecialCodeIndex::VMIN] = 0;
        mode.special_codes[SpecialCodeIndex::VTIME] = REFRESH;
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &mode)?;
        loop {
            let height = termios::tcgetwinsize(io::stdout())?.ws_row;
            ctx.out.write_raw(self.frame(height.into()).as_bytes());
            let mut key = [0];
            rustix::io::read(io::stdin(), &mut key)?;
            let task = self
                .rows
                .get(self.position())
                .filter(|row| !row.task.is_empty());
            // The arrow keys end with A and B; 3 is Ctrl-C.
            match (key[0], task) {
                (0, _) => self.load(client, self.list),
                (b'1', _) => self.load(client, List::Allocs),
                (b'2', _) => self.load(client, List::Jobs),
                (b'3', _) => self.load(client, List::Nodes),
                (key @ (b'c' | b'm'), _) => self.by_memory = key == b'm',
                (b'j' | b'B', _) => self.select(self.position() + 1),
                (b'k' | b'A', _) => self.select(self.position().saturating_sub(1)),
                (b'l', Some(row)) => return in_task(row, &["logs", "-f", "-tail"], &[]).map(Some),
                (b's', Some(row)) => return in_task(row, &["exec"], &["/bin/sh"]).map(Some),
                (b'q' | 3, _) => return Ok(None),
                _ => {}
            }
        }
    }

    fn load(&mut self, client: &Client, list: List) {
        let rows = match list {
            List::Allocs => usage::allocs(client),
            List::Jobs => usage::allocs(client).map(|allocs| usage::jobs(&allocs)),
            List::Nodes => usage::nodes(client),
        };
        match rows {
            Ok(rows) => (self.list, self.rows, self.error) = (list, rows, String::new()),
            Err(error) => self.error = one_line(&error.message),
        }
    }

    fn position(&self) -> usize {
        self.rows
            .iter()
            .position(|row| row.id == self.selected)
            .unwrap_or(0)
    }

    fn select(&mut self, position: usize) {
        if let Some(row) = self.rows.get(position) {
            self.selected.clone_from(&row.id);
        }
    }

    /// Sorts the rows, and returns a line for the header and for each of them.
    fn table(&mut self) -> String {
        let by_memory = self.by_memory;
        self.rows.sort_by_key(|row| {
            Reverse(row.used.map(|used| {
                if by_memory {
                    used.memory_bytes
                } else {
                    used.cpu_mhz
                }
            }))
        });
        let [name, place] = match self.list {
            List::Allocs => ["Allocation", "Node"],
            List::Jobs => ["Job", "Namespace"],
            List::Nodes => ["Node", "Datacenter"],
        };
        let mut table = table([name, place, "CPU", "Memory"]);
        for row in &self.rows {
            let (cpu, memory) = row.used.map_or(("?".into(), "?".into()), |used| {
                (used.cpu_mhz.to_string(), format::bytes(used.memory_bytes))
            });
            let name = match self.list {
                List::Jobs => row.name.clone(),
                _ => format!("{} {}", format::id(&row.id, false), row.name),
            };
            table.row([
                one_line(&name),
                one_line(&row.place),
                format!("{cpu}/{} MHz", row.limit.cpu_mhz),
                format!("{memory}/{}", format::bytes(row.limit.memory_bytes)),
            ]);
        }
        table.render()
    }

    /// Draws the help, a note, the header, and as many rows as fit, with the selected one among them.
    fn frame(&mut self, height: usize) -> String {
        let (table, selected) = (self.table(), self.position());
        let (mut lines, room) = (table.lines(), height.saturating_sub(3).max(1));
        let note = match self.rows.len() {
            count if count > MEASURED_MAX && self.error.is_empty() => {
                format!("Only {MEASURED_MAX} of {count} are measured.")
            }
            _ => self.error.clone(),
        };
        let header = lines.next().unwrap_or_default();
        let mut frame = format!("\x1b[H{HELP}\x1b[K\r\n{note}\x1b[K\r\n  {header}\x1b[K");
        for (at, line) in lines
            .enumerate()
            .skip((selected + 1).saturating_sub(room))
            .take(room)
        {
            let mark = if at == selected { "\x1b[7m>" } else { " " };
            frame += &format!("\r\n{mark} {line}\x1b[m\x1b[K");
        }
        frame + "\x1b[J"
    }
}

/// A text that takes one row of the screen.
fn one_line(text: &str) -> String {
    style::plain(text).replace(char::is_control, " ")
}

/// A command `alloc …` for the task of a row, with the flags that `top` was given.
fn in_task(row: &Row, verb: &[&str], rest: &[&str]) -> io::Result<Command> {
    let flags = std::env::args_os().skip_while(|arg| arg != "top").skip(1);
    let mut command = Command::new(std::env::current_exe()?);
    command
        .arg("alloc")
        .args(verb)
        .args(flags)
        .arg(format!("-task={}", row.task))
        .arg(&row.id)
        .args(rest);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::usage::Amount;
    use super::*;

    /// Threat: terminal
    #[test]
    fn a_name_cannot_draw_on_the_screen() {
        let frame = |name: &str| {
            let row = Row {
                name: name.to_owned(),
                ..Row::default()
            };
            let mut screen = Screen {
                rows: vec![row],
                ..Screen::default()
            };
            screen.frame(9)
        };
        assert_eq!(frame("a\x1b[2J\nb\u{9b}"), frame("a b"));
    }

    #[test]
    fn the_selection_follows_its_row_and_stays_in_view() {
        let row = |(id, cpu_mhz, memory_bytes): (&str, _, _)| Row {
            id: id.to_string(),
            used: Some(Amount {
                cpu_mhz,
                memory_bytes,
            }),
            ..Row::default()
        };
        let rows = [("idle", 1, 9), ("busy", 9, 1), ("some", 5, 5)]
            .map(row)
            .to_vec();
        let mut screen = Screen {
            rows,
            ..Screen::default()
        };
        assert!(screen.frame(5).contains("> busy"));
        screen.select(2);
        let frame = screen.frame(5);
        assert!(
            frame.contains("> idle") && !frame.contains("busy"),
            "{frame}"
        );
        screen.by_memory = true;
        assert!(screen.frame(5).contains("> idle"));
        assert_eq!(screen.position(), 0);
        assert_eq!(usage::jobs(&screen.rows)[0].used.unwrap().cpu_mhz, 15);
    }
}
