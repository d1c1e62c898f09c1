//! Reads where the log is written.

use std::time::Duration;

use super::values::ConfigReader;
use crate::log_file::LogFileConfig;
use crate::syslog;

impl ConfigReader<'_> {
    pub(super) fn log_file(&mut self) -> Option<LogFileConfig> {
        let bytes_max = self.int("log_rotate_bytes", 0);
        let duration_max = self.duration("log_rotate_duration", Duration::from_secs(24 * 3600));
        let files: i64 = self.int("log_rotate_max_files", 0);
        if duration_max < Duration::from_secs(1) {
            self.reject("log_rotate_duration", " must be at least 1s");
        }
        let path = self.path("log_file", "log_file")?;
        Some(LogFileConfig {
            path: LogFileConfig::file(&path.to_string_lossy()),
            bytes_max,
            duration_max,
            mode: 0o666,
            files_max: match files {
                0 => None,
                kept => Some(usize::try_from(kept).unwrap_or(0)),
            },
        })
    }

    /// The number of the syslog facility, if log lines are sent there.
    pub(super) fn syslog_facility(&mut self) -> Option<u8> {
        let name = self.text("syslog_facility");
        let number = syslog::facility(name.as_deref().unwrap_or("LOCAL0"));
        if number.is_none() {
            self.reject_value(
                "syslog_facility",
                "the name of a facility, such as LOCAL0 or DAEMON",
            );
        }
        number.filter(|_| self.bool("enable_syslog", false))
    }
}
