//! Writes the audit log to a file.

use std::io::{self, Write};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::config::AuditConfig;
use super::log_file::{LogFile, LogFileConfig};
use tumen_env::{Clock, blocking};
use tumen_http::{Audit, AuditSink};

/// Opens the log of this configuration.
pub(super) fn open(config: &AuditConfig, clock: &Arc<dyn Clock>) -> io::Result<Audit> {
    let file = LogFile::open(config.file.clone(), clock.clone())?;
    let sink = FileSink {
        file: Arc::new(Mutex::new(Some(file))),
        config: config.file.clone(),
        clock: clock.clone(),
    };
    Ok(Audit {
        sink: Arc::new(sink),
        enforced: config.enforced,
        filters: config.filters.clone(),
    })
}

struct FileSink {
    /// `None` after an error: it is opened again.
    file: Arc<Mutex<Option<LogFile>>>,
    config: LogFileConfig,
    clock: Arc<dyn Clock>,
}

impl AuditSink for FileSink {
    fn write(&self, line: String) -> BoxFuture<'_, io::Result<()>> {
        let (file, config, clock) = (self.file.clone(), self.config.clone(), self.clock.clone());
        let write = move || {
            let mut file = file.lock();
            let mut open = match file.take() {
                Some(open) => open,
                None => LogFile::open(config, clock)?,
            };
            if !line.is_empty() {
                open.write_all(line.as_bytes())?;
            }
            *file = Some(open);
            Ok(())
        };
        async move {
            let written = blocking("audit log", write).await;
            written.unwrap_or_else(|error| Err(io::Error::other(error.to_string())))
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "the log is a real file")]

    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn a_log_that_cannot_be_written_is_opened_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit").join("audit.log");
        let config = AuditConfig {
            file: LogFileConfig {
                path: path.clone(),
                bytes_max: 8,
                duration_max: Duration::from_secs(3600),
                files_max: None,
                mode: 0o600,
            },
            enforced: true,
            filters: Vec::new(),
        };
        let clock = tumen_env::Env::sim(1).clock;
        let audit = open(&config, &clock).unwrap();
        audit.sink.write("one\n".to_owned()).await.unwrap();
        let mode = std::os::unix::fs::PermissionsExt::mode(
            &std::fs::metadata(&path).unwrap().permissions(),
        );
        assert_eq!(mode & 0o777, 0o600);

        // The next line does not fit, and there is no directory for the next file.
        std::fs::remove_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path.parent().unwrap(), "").unwrap();
        audit.sink.write("second\n".to_owned()).await.unwrap_err();
        audit.sink.write(String::new()).await.unwrap_err();
        std::fs::remove_file(path.parent().unwrap()).unwrap();
        audit.sink.write("third\n".to_owned()).await.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "third\n");
    }
}
