//! The log file, which begins anew after some time or size.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tumen_env::Clock;
use tumen_model::Timestamp;

/// The name of the file if only its directory is configured: that of Nomad, which other programs
/// may read.
const DEFAULT_NAME: &str = "nomad.log";

/// Where the log is written, and when another file begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFileConfig {
    pub path: PathBuf,
    /// 0: unlimited.
    pub bytes_max: u64,
    pub duration_max: Duration,
    /// How many older files are kept; `None`: all.
    pub files_max: Option<usize>,
    /// The permissions of new files, which the umask restricts.
    pub mode: u32,
}

impl LogFileConfig {
    /// The path of the file for a configured path, which is that of a directory if it ends with a
    /// slash or if there is one.
    pub fn file(configured: &str) -> PathBuf {
        let path = PathBuf::from(configured);
        if configured.ends_with('/') || path.is_dir() {
            path.join(DEFAULT_NAME)
        } else {
            path
        }
    }
}

/// Writes whole lines to the log file. The older files have the time of their end in their names:
/// `nomad-1766512345000000000.log`.
pub struct LogFile {
    config: LogFileConfig,
    clock: Arc<dyn Clock>,
    file: File,
    length: u64,
    since: Timestamp,
}

impl LogFile {
    /// Opens the file; lines are added at its end.
    pub fn open(config: LogFileConfig, clock: Arc<dyn Clock>) -> io::Result<Self> {
        if let Some(dir) = config.path.parent() {
            fs::create_dir_all(dir)?;
        }
        let (file, length) = open(&config)?;
        Ok(Self {
            since: Timestamp(clock.wall()),
            config,
            clock,
            file,
            length,
        })
    }

    fn is_full(&self, more: usize) -> bool {
        let limit = self.config.bytes_max;
        let now = Timestamp(self.clock.wall());
        self.length > 0
            && ((limit > 0 && self.length + more as u64 > limit)
                || now >= self.since.plus(self.config.duration_max))
    }

    fn rotate(&mut self) -> io::Result<()> {
        let now = self.clock.wall();
        fs::rename(&self.config.path, self.older(&now.to_string()))?;
        (self.file, self.length) = open(&self.config)?;
        self.since = Timestamp(now);
        self.remove_oldest()
    }

    /// The path of an older file.
    fn older(&self, time: &str) -> PathBuf {
        let (stem, extension) = name_parts(&self.config.path);
        self.config
            .path
            .with_file_name(format!("{stem}-{time}{extension}"))
    }

    fn remove_oldest(&self) -> io::Result<()> {
        let Some(kept) = self.config.files_max else {
            return Ok(());
        };
        let (stem, extension) = name_parts(&self.config.path);
        let dir = self.config.path.parent().unwrap_or(Path::new("."));
        let mut times = Vec::new();
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let time = name.strip_prefix(&format!("{stem}-"));
            let time = time.and_then(|rest| rest.strip_suffix(&*extension));
            times.extend(time.and_then(|time| time.parse::<i64>().ok()));
        }
        times.sort_unstable();
        let extra = times.len().saturating_sub(kept);
        for time in &times[..extra] {
            fs::remove_file(self.older(&time.to_string()))?;
        }
        Ok(())
    }
}

impl Write for LogFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if self.is_full(lines.len()) {
            self.rotate()?;
        }
        self.file.write_all(lines)?;
        self.length += lines.len() as u64;
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn open(config: &LogFileConfig) -> io::Result<(File, u64)> {
    let mut options = OpenOptions::new();
    let options = options.create(true).append(true).mode(config.mode);
    let file = options.open(&config.path)?;
    let length = file.metadata()?.len();
    Ok((file, length))
}

/// The name of a file without its extension, and the extension with its dot.
fn name_parts(path: &Path) -> (String, String) {
    let stem = path.file_stem().unwrap_or_default();
    let extension = path.extension();
    let extension = extension.map(|e| format!(".{}", e.to_string_lossy()));
    let stem = stem.to_string_lossy().into_owned();
    (stem, extension.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    #[tokio::test(start_paused = true)]
    async fn files_begin_anew_by_size_and_time_and_the_oldest_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let clock = Env::sim(1).clock;
        let config = LogFileConfig {
            path: LogFileConfig::file(&format!("{}/logs/", dir.path().display())),
            bytes_max: 10,
            duration_max: Duration::from_secs(60),
            files_max: Some(2),
            mode: 0o600,
        };
        let mut log = LogFile::open(config.clone(), clock.clone()).unwrap();
        let names = || {
            let entries = fs::read_dir(dir.path().join("logs")).unwrap();
            let mut names: Vec<_> = entries.map(|e| e.unwrap().file_name()).collect();
            names.sort();
            names.len()
        };
        let current = || fs::read_to_string(&config.path).unwrap();
        log.write_all(b"one\n").unwrap();
        log.write_all(b"two\n").unwrap();
        assert_eq!((names(), &*current()), (1, "one\ntwo\n"));
        clock.sleep(Duration::from_secs(1)).await;
        log.write_all(b"three\n").unwrap();
        assert_eq!((names(), &*current()), (2, "three\n"));
        clock.sleep(Duration::from_secs(61)).await;
        log.write_all(b"4\n").unwrap();
        assert_eq!((names(), &*current()), (3, "4\n"));
        clock.sleep(Duration::from_secs(61)).await;
        log.write_all(b"5\n").unwrap();
        assert_eq!(
            (names(), &*current()),
            (3, "5\n"),
            "the first one is removed"
        );

        drop(log);
        let mut log = LogFile::open(config.clone(), clock).unwrap();
        log.write_all(b"6\n").unwrap();
        assert_eq!(current(), "5\n6\n");
    }
}
