//! Sends log lines to the system's syslog.

use std::io;
use std::path::Path;

use futures_util::FutureExt;
use tokio::net::UnixDatagram;
use tokio_util::sync::CancellationToken;

use tumen_env::telemetry::log::{Level, LogLine, LogNext, LogSubscription};

/// The socket of the system's syslog.
pub const SOCKET: &str = "/dev/log";

/// The names of the facilities; the position is the number. Some numbers are unused.
const FACILITIES: [&str; 24] = [
    "KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV",
    "FTP", "", "", "", "", "LOCAL0", "LOCAL1", "LOCAL2", "LOCAL3", "LOCAL4", "LOCAL5", "LOCAL6",
    "LOCAL7",
];

/// The number of a facility.
pub fn facility(name: &str) -> Option<u8> {
    let name = name.to_uppercase();
    let found = FACILITIES.iter().position(|f| !f.is_empty() && *f == name);
    found.and_then(|number| u8::try_from(number).ok())
}

/// Sends lines until `token` is cancelled, then those that are left.
pub async fn forward(
    socket: UnixDatagram,
    facility: u8,
    mut lines: LogSubscription,
    token: CancellationToken,
) {
    loop {
        let next = match token.run_until_cancelled(lines.next()).await {
            Some(next) => next,
            None => match lines.next().now_or_never() {
                Some(next) => next,
                None => return,
            },
        };
        if let LogNext::Line(line) = next {
            // A line that cannot be sent is still in the other outputs.
            drop(socket.send(message(facility, &line).as_bytes()).await);
        }
    }
}

/// Connects to the syslog at `path`.
pub fn connect(path: &Path) -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    Ok(socket)
}

fn message(facility: u8, line: &LogLine) -> String {
    let severity = match line.level {
        Level::Error => 3,
        Level::Warn => 4,
        Level::Info => 6,
        Level::Trace | Level::Debug | Level::Off => 7,
    };
    let priority = facility * 8 + severity;
    let text = line.text();
    // The syslog adds the time.
    let text = text.trim_start();
    let text = text.split_once(' ').map_or(text, |(_, rest)| rest);
    format!("<{priority}>tumen[{}]: {text}", std::process::id())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    #[tokio::test]
    async fn lines_are_sent_with_their_priority() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let server = UnixDatagram::bind(&path).unwrap();
        let logs = Env::sim(1).logs;
        let token = CancellationToken::new();
        let lines = logs.subscribe(Level::Info);
        logs.push(LogLine {
            at: 0,
            level: Level::Warn,
            component: "client".to_string(),
            message: "the disk is full".to_string(),
            fields: Vec::new(),
        });
        token.cancel();
        forward(
            connect(&path).unwrap(),
            facility("daemon").unwrap(),
            lines,
            token,
        )
        .await;
        let mut buffer = [0; 256];
        let length = server.recv(&mut buffer).await.unwrap();
        let text = String::from_utf8_lossy(&buffer[..length]);
        let pid = std::process::id();
        assert_eq!(
            text,
            format!("<28>tumen[{pid}]: [WARN]  client: the disk is full")
        );
        assert_eq!((facility("LOCAL0"), facility("")), (Some(16), None));
    }
}
