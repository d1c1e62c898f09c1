//! Reads the logs of a testnet's nodes, merged by time.

use std::fs;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;

use super::registry::{NodeRecord, Registry};

/// A line of a node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    pub node: String,
    pub text: String,
}

/// Follows the logs of some nodes.
#[derive(Default)]
pub struct Logs {
    files: Vec<LogFile>,
}

struct LogFile {
    node: String,
    path: PathBuf,
    offset: u64,
    /// An incomplete last line.
    partial: Vec<u8>,
}

impl Logs {
    /// Adds a node's log, from its beginning, unless it is included already.
    pub fn add(&mut self, registry: &Registry, testnet: &str, node: &NodeRecord) {
        if self.files.iter().all(|file| file.node != node.name) {
            self.files.push(LogFile {
                node: node.name.clone(),
                path: registry.log(testnet, &node.name),
                offset: 0,
                partial: Vec::new(),
            });
        }
    }

    /// Returns the complete lines that were written since the last call, ordered by time.
    pub fn read(&mut self) -> io::Result<Vec<LogLine>> {
        let mut timed: Vec<(String, LogLine)> = Vec::new();
        for file in &mut self.files {
            let mut time = String::new();
            for text in file.read()? {
                // Lines without a timestamp belong to the line before.
                if let Some(timestamp) = timestamp(&text) {
                    time = timestamp.to_owned();
                }
                let node = file.node.clone();
                timed.push((time.clone(), LogLine { node, text }));
            }
        }
        timed.sort_by(|a, b| a.0.cmp(&b.0)); // the sort is stable, so lines of one node keep their order
        Ok(timed.into_iter().map(|(_, line)| line).collect())
    }
}

impl LogFile {
    fn read(&mut self) -> io::Result<Vec<String>> {
        let mut file = match fs::File::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        if file.metadata()?.len() < self.offset {
            self.offset = 0; // the node was removed, and another one of the same name added
        }
        file.seek(SeekFrom::Start(self.offset))?;
        let mut bytes = Vec::new();
        self.offset += file.read_to_end(&mut bytes)? as u64;
        self.partial.extend(bytes);
        let Some(end) = self.partial.iter().rposition(|b| *b == b'\n') else {
            return Ok(Vec::new());
        };
        let partial = self.partial.split_off(end + 1);
        let complete = std::mem::replace(&mut self.partial, partial);
        let text = String::from_utf8_lossy(&complete);
        Ok(text.lines().map(str::to_owned).collect())
    }
}

/// The timestamp at the start of a log line. Timestamps in one time zone sort as text.
fn timestamp(line: &str) -> Option<&str> {
    let word = line.split_whitespace().next()?;
    let is_time = word.len() >= 20 && word.as_bytes()[4] == b'-' && word.as_bytes()[10] == b'T';
    is_time.then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::Addrs;
    use crate::registry::Role;

    fn node(name: &str, role: Role) -> NodeRecord {
        let at = |port| std::net::SocketAddr::from(([127, 0, 10, 1], port));
        let addrs = Addrs {
            http: at(4646),
            rpc: at(4647),
            serf: at(4648),
        };
        let name = name.to_owned();
        NodeRecord { name, role, addrs }
    }

    #[test]
    fn logs_are_merged_by_time_and_followed() {
        let dir = tempfile::tempdir().unwrap();
        let registry = Registry::open(dir.path().to_str(), &|_| None).unwrap();
        let write = |name: &str, text: &str| {
            fs::create_dir_all(registry.node_dir("t", name)).unwrap();
            let path = registry.log("t", name);
            let before = fs::read_to_string(&path).unwrap_or_default();
            fs::write(path, before + text).unwrap();
        };
        write(
            "a",
            "head\n2026-11-23T00:00:01.5Z [INFO] a1\n  more\n2026-11-23T00:00:03.0Z a2",
        );
        write("b", "2026-11-23T00:00:02.0Z [INFO] b1\n");
        let (a, b) = (node("a", Role::Server), node("b", Role::Client));
        let mut logs = Logs::default();
        for node in [&a, &b, &a] {
            logs.add(&registry, "t", node);
        }
        let mut read = || -> Vec<String> {
            let lines = logs.read().unwrap().into_iter();
            lines.map(|l| format!("{}|{}", l.node, l.text)).collect()
        };
        assert_eq!(
            read(),
            [
                "a|head",
                "a|2026-11-23T00:00:01.5Z [INFO] a1",
                "a|  more",
                "b|2026-11-23T00:00:02.0Z [INFO] b1"
            ]
        );
        assert!(read().is_empty());
        write("a", " done\n");
        assert_eq!(read(), ["a|2026-11-23T00:00:03.0Z a2 done"]);
        fs::write(registry.log("t", "b"), "anew\n").unwrap();
        assert_eq!(read(), ["b|anew"]);
    }
}
