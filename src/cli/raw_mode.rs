//! Lets a command read single keys.

use super::error::CommandError;

/// A terminal in raw mode; restored when dropped.
pub struct RawMode(rustix::termios::Termios);

impl RawMode {
    pub fn enter() -> Result<Self, CommandError> {
        let failed = |e: rustix::io::Errno| {
            CommandError::new(format!("could not change the terminal mode: {e}"))
        };
        let stdin = std::io::stdin();
        let before = rustix::termios::tcgetattr(&stdin).map_err(failed)?;
        let mut raw = before.clone();
        raw.make_raw();
        rustix::termios::tcsetattr(&stdin, rustix::termios::OptionalActions::Now, &raw)
            .map_err(failed)?;
        Ok(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let stdin = std::io::stdin();
        let now = rustix::termios::OptionalActions::Now;
        if let Err(error) = rustix::termios::tcsetattr(&stdin, now, &self.0) {
            tracing::warn!(target: "cli", %error, "could not restore the terminal");
        }
    }
}
