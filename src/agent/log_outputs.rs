//! The outputs of the log besides standard output: a file and the syslog.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::config::Config;
use super::log_file::LogFile;
use super::output::GatedWriter;
use super::syslog;
use tumen_env::telemetry::log::Level;
use tumen_env::{Env, Task, spawn};

/// How long the end of the process waits for lines that are not written yet.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// The open outputs.
pub struct LogOutputs {
    file: Option<GatedWriter>,
    syslog: Option<Task<()>>,
}

impl LogOutputs {
    /// Opens what the configuration asks for.
    pub fn open(config: &Config, env: &Env) -> Result<Self, String> {
        let file = config.log_file.clone().map(|file| {
            let failed = format!("could not open log_file {}", file.path.display());
            let log = LogFile::open(file, env.clock.clone()).and_then(GatedWriter::closed);
            let log = log.map_err(|error| format!("{failed}: {error}"))?;
            log.open();
            Ok::<_, String>(log)
        });
        let syslog = config.syslog.map(|facility| {
            let socket = syslog::connect(Path::new(syslog::SOCKET))
                .map_err(|e| format!("enable_syslog: could not open {}: {e}", syslog::SOCKET))?;
            let level = config.log_level.parse().unwrap_or(Level::Info);
            let token = CancellationToken::new();
            let lines = env.logs.subscribe(level);
            let forward = syslog::forward(socket, facility, lines, token.clone());
            Ok::<_, String>(spawn("syslog", token, forward))
        });
        Ok(Self {
            file: file.transpose()?,
            syslog: syslog.transpose()?,
        })
    }

    /// A writer for standard output and the file.
    pub fn with(&self, output: GatedWriter) -> Box<dyn Write + Send> {
        match &self.file {
            Some(file) => Box::new(Both(output, file.clone())),
            None => Box::new(output),
        }
    }

    /// Writes what is left.
    pub async fn close(self) {
        if let Some(syslog) = self.syslog {
            // An error means that it panicked, which is logged.
            drop(syslog.stop().await);
        }
        if let Some(file) = self.file {
            file.finish(CLOSE_MAX);
        }
    }
}

struct Both(GatedWriter, GatedWriter);

impl Write for Both {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.1.write_all(line)?;
        self.0.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
