//! Writes output into log files and rotates them.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;

use super::cursor::{Cursor, CursorFile, Position};
use super::{Output, file_index, file_name};
use crate::LogTarget;
use tumen_env::files::alloc_dir::AllocDir;
use tumen_env::real::Opened;
use tumen_model::error_chain;

/// Writes one log. Its calls block, since they write to the page cache of a local disk.
///
/// No file exceeds its configured size. Files end at the end of a line if possible, else within the
/// line.
pub struct LogWriter {
    /// Stays open, since tasks may write to the directory above.
    dir: Opened,
    task: String,
    output: Output,
    max_files: u64,
    max_bytes: u64,
    index: u64,
    size: u64,
    at_line_start: bool,
    file: File,
    cursor: CursorFile,
    last: Option<Cursor>,
}

impl LogWriter {
    /// Opens the log for the output of `source`, and returns the position up to which that is
    /// already written.
    ///
    /// Output after the last commit is truncated, because the source is read again from there. The
    /// output of another source is kept.
    pub fn open(
        target: &LogTarget,
        output: Output,
        source: &str,
    ) -> io::Result<(Self, Option<Position>)> {
        let dir = AllocDir::above_saved(Path::new(&target.dir), 2);
        let dir = dir.and_then(|(_, logs)| Opened::find(&logs));
        let dir = dir.map_err(|error| io::Error::other(error_chain(&error)))?;
        let name = format!(".{}.{}.cursor", target.prefix, output.as_str());
        let (cursor, last) = CursorFile::open(&dir, &name)?;
        let mut indices = indices(&dir, &target.prefix, output)?;
        let last = last.filter(|c| c.source == source);
        let mut position = None;
        if let Some(last) = &last {
            let name = file_name(&target.prefix, output, last.index);
            if truncate(&dir, &name, last.size)? {
                for later in indices.iter().filter(|i| **i > last.index) {
                    dir.remove_file(&file_name(&target.prefix, output, *later))?;
                }
                indices.retain(|i| *i <= last.index);
                position = Some(last.position);
            }
        }
        let index = indices.last().copied().unwrap_or(0);
        let (file, size, at_line_start) =
            open_end(&dir, &file_name(&target.prefix, output, index))?;
        let mut writer = Self {
            dir,
            task: target.prefix.clone(),
            output,
            max_files: u64::from(target.max_files.max(1)),
            max_bytes: target.max_file_bytes.max(1),
            index,
            size,
            at_line_start,
            file,
            cursor,
            last: last.filter(|_| position.is_some()),
        };
        if position.is_none() {
            // Distinguishes output of this source from older output after a crash.
            writer.commit(source, Position::default())?;
        }
        Ok((writer, position))
    }

    /// Appends `data` and rotates the files as needed.
    pub fn write(&mut self, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            let room = usize::try_from(self.max_bytes.saturating_sub(self.size)).unwrap_or(0);
            if data.len() <= room {
                return self.append(data);
            }
            let cut = match data[..room].iter().rposition(|b| *b == b'\n') {
                Some(end) => end + 1,
                None if self.at_line_start && self.size > 0 => 0,
                None => room,
            };
            self.append(&data[..cut])?;
            self.rotate()?;
            data = &data[cut..];
        }
        Ok(())
    }

    /// Saves that all output of `source` up to `position` is written.
    pub fn commit(&mut self, source: &str, position: Position) -> io::Result<()> {
        let cursor = Cursor {
            source: source.to_string(),
            position,
            index: self.index,
            size: self.size,
        };
        if self.last.as_ref() != Some(&cursor) {
            self.cursor.write(&cursor)?;
            self.last = Some(cursor);
        }
        Ok(())
    }

    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        self.file.write_all(data)?;
        self.size += data.len() as u64;
        if let Some(last) = data.last() {
            self.at_line_start = *last == b'\n';
        }
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.index += 1;
        let name = file_name(&self.task, self.output, self.index);
        (self.file, self.size, _) = open_end(&self.dir, &name)?;
        for index in indices(&self.dir, &self.task, self.output)? {
            if index + self.max_files <= self.index {
                self.dir
                    .remove_file(&file_name(&self.task, self.output, index))?;
            }
        }
        Ok(())
    }
}

/// The indices of the log files, ascending.
fn indices(dir: &Opened, task: &str, output: Output) -> io::Result<Vec<u64>> {
    let index = |name: String| file_index(task, output, &name);
    let mut found: Vec<u64> = dir.names()?.into_iter().filter_map(index).collect();
    found.sort_unstable();
    Ok(found)
}

/// Truncates a file to `size`. Returns `false` if it is missing or shorter: then the cursor is
/// invalid.
fn truncate(dir: &Opened, name: &str, size: u64) -> io::Result<bool> {
    let file = match dir.file(name, None) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    let len = file.metadata()?.len();
    if len > size {
        file.set_len(size)?;
    }
    Ok(len >= size)
}

/// Opens a file at its end; returns its length and whether it ends with a complete line.
fn open_end(dir: &Opened, name: &str) -> io::Result<(File, u64, bool)> {
    let mut file = dir.file(name, Some(0o644))?;
    let size = file.seek(SeekFrom::End(0))?;
    let mut at_line_start = true;
    if size > 0 {
        file.seek(SeekFrom::End(-1))?;
        let mut last = [0];
        file.read_exact(&mut last)?;
        at_line_start = last[0] == b'\n';
    }
    Ok((file, size, at_line_start))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn target(dir: &Path, max_files: u32, max_file_bytes: u64) -> LogTarget {
        LogTarget {
            dir: dir.display().to_string(),
            prefix: "web".to_string(),
            max_files,
            max_file_bytes,
            disabled: false,
        }
    }

    fn open(target: &LogTarget) -> (LogWriter, Option<Position>) {
        LogWriter::open(target, Output::Stdout, "c1").unwrap()
    }

    /// Every log file with its content.
    fn files(dir: &Path) -> Vec<(String, String)> {
        let mut all: Vec<_> = fs::read_dir(dir)
            .unwrap()
            .map(|e| e.unwrap().path())
            .filter(|p| !p.display().to_string().ends_with("cursor"))
            .map(|p| {
                let name = p.file_name().unwrap().to_str().unwrap().to_string();
                (name, fs::read_to_string(p).unwrap())
            })
            .collect();
        all.sort();
        all
    }

    fn contents(dir: &Path) -> Vec<String> {
        files(dir).into_iter().map(|(_, text)| text).collect()
    }

    #[test]
    fn files_end_with_a_line_and_the_oldest_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let (mut writer, _) = open(&target(dir.path(), 2, 10));
        for line in ["one\n", "two\n", "three\n", "four\n", "five\n"] {
            writer.write(line.as_bytes()).unwrap();
        }
        assert_eq!(
            files(dir.path()),
            [
                ("web.stdout.1".to_string(), "three\n".to_string()),
                ("web.stdout.2".to_string(), "four\nfive\n".to_string())
            ]
        );
    }

    #[test]
    fn a_task_cannot_lead_the_agent_elsewhere() {
        let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let logs = root.path().join("logs");
        fs::create_dir(&logs).unwrap();
        let target = target(&logs, 9, 4);
        let (mut writer, _) = open(&target);
        // A link takes the place of the directory, while the agent writes and when it starts again.
        fs::rename(&logs, root.path().join("moved")).unwrap();
        std::os::unix::fs::symlink(outside.path(), &logs).unwrap();
        writer.write(b"one\ntwo\n").unwrap();
        assert!(LogWriter::open(&target, Output::Stdout, "c1").is_err());
        assert_eq!(files(outside.path()), []);
        assert_eq!(contents(&root.path().join("moved")), ["one\n", "two\n"]);

        // A pipe, or a link, takes the place of the next file.
        let dir = tempfile::tempdir().unwrap();
        let (mut writer, _) = open(&self::target(dir.path(), 9, 4));
        let mode = rustix::fs::Mode::from_raw_mode(0o600);
        let pipe = dir.path().join("web.stdout.1");
        rustix::fs::mknodat(rustix::fs::CWD, pipe, rustix::fs::FileType::Fifo, mode, 0).unwrap();
        writer.write(b"one\ntwo\n").unwrap_err();
        let link = dir.path().join("web.stdout.2");
        std::os::unix::fs::symlink(outside.path().join("x"), link).unwrap();
        writer.write(b"one\ntwo\n").unwrap_err();
        assert_eq!(files(outside.path()), []);
    }

    #[test]
    fn one_write_may_fill_several_files() {
        let dir = tempfile::tempdir().unwrap();
        let (mut writer, _) = open(&target(dir.path(), 9, 6));
        writer.write(b"ab\ncd\nef\ngh\n0123456789\nx\n").unwrap();
        assert_eq!(
            contents(dir.path()),
            ["ab\ncd\n", "ef\ngh\n", "012345", "6789\n", "x\n"]
        );
    }

    #[test]
    fn a_restart_continues_at_the_last_commit() {
        let dir = tempfile::tempdir().unwrap();
        let target = target(dir.path(), 9, 10);
        let position = Position { time: 7, count: 1 };
        let (mut writer, none) = open(&target);
        assert_eq!(none, None);
        writer.write(b"one\ntwo\n").unwrap();
        writer.commit("c1", position).unwrap();
        writer.write(b"lost\nlost\nlost\n").unwrap();
        drop(writer);

        let (mut writer, found) = open(&target);
        assert_eq!(found, Some(position));
        assert_eq!(contents(dir.path()), ["one\ntwo\n"]);
        writer.write(b"three\n").unwrap();
        assert_eq!(contents(dir.path()), ["one\ntwo\n", "three\n"]);
    }

    #[test]
    fn output_before_the_first_commit_is_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let target = target(dir.path(), 9, 100);
        fs::write(dir.path().join("web.stdout.0"), "before\n").unwrap();
        let (mut writer, _) = open(&target);
        writer.write(b"lost\n").unwrap();
        drop(writer);
        let (_, found) = open(&target);
        assert_eq!(found, Some(Position::default()));
        assert_eq!(contents(dir.path()), ["before\n"]);
    }

    #[test]
    fn output_of_another_source_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let target = target(dir.path(), 9, 100);
        let (mut writer, _) = open(&target);
        writer.write(b"one\n").unwrap();
        writer.commit("c1", Position { time: 1, count: 1 }).unwrap();
        writer.write(b"more\n").unwrap();
        drop(writer);
        let (mut writer, found) = LogWriter::open(&target, Output::Stdout, "c2").unwrap();
        assert_eq!(found, None);
        writer.write(b"two\n").unwrap();
        assert_eq!(contents(dir.path()), ["one\nmore\ntwo\n"]);
    }

    #[test]
    fn a_cursor_beyond_the_end_of_its_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let target = target(dir.path(), 9, 100);
        let (mut writer, _) = open(&target);
        writer.write(b"one\ntwo\n").unwrap();
        writer.commit("c1", Position { time: 1, count: 1 }).unwrap();
        drop(writer);
        fs::write(dir.path().join("web.stdout.0"), "one\n").unwrap();
        let (_, found) = open(&target);
        assert_eq!(found, None);
        assert_eq!(contents(dir.path()), ["one\n"]);
    }

    proptest::proptest! {
        /// For any chunks, the files contain the complete output, and none exceeds its limit.
        #[test]
        fn nothing_is_lost_between_files(
            chunks in proptest::collection::vec("[a\n]{0,12}", 0..30),
            max_bytes in 1_u64..9,
        ) {
            let dir = tempfile::tempdir().unwrap();
            let (mut writer, _) = open(&target(dir.path(), 1000, max_bytes));
            for chunk in &chunks {
                writer.write(chunk.as_bytes()).unwrap();
            }
            let mut joined = String::new();
            for index in 0..=writer.index {
                let part = fs::read_to_string(dir.path().join(format!("web.stdout.{index}")));
                let part = part.unwrap();
                proptest::prop_assert!(part.len() as u64 <= max_bytes);
                joined.push_str(&part);
            }
            proptest::prop_assert_eq!(joined, chunks.concat());
        }
    }
}
