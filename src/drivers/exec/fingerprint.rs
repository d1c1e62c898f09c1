//! Finds out whether tasks can run here.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use tokio::process::Command;

use super::{ExecDriver, Kind, isolation};
use crate::DriverFingerprint;
use tumen_env::real::host_files;
use tumen_env::timeout;

/// How long `java -version` may take.
const JAVA_MAX: Duration = Duration::from_secs(10);

impl ExecDriver {
    pub(super) async fn examine_host(&self) -> DriverFingerprint {
        let name = self.kind.name();
        let attributes = BTreeMap::from([(format!("driver.{name}"), "1".to_string())]);
        let mut found = DriverFingerprint::healthy(attributes);
        if self.kind == Kind::RawExec {
            return found;
        }
        if !rustix::process::geteuid().is_root() {
            return missing(format!("{name} needs an agent that runs as root"));
        }
        if self.kind == Kind::ConnectProxy {
            return found;
        }
        if let Err(error) = isolation::check() {
            return missing(format!("this agent cannot create namespaces: {error}"));
        }
        if self.kind == Kind::Java {
            let last = self.java.lock().clone();
            match timeout(&*self.clock, JAVA_MAX, find_java(last)).await {
                Ok(Some(java)) => {
                    found.attributes.extend(java.attributes.clone());
                    *self.java.lock() = Some(java);
                }
                Ok(None) => return missing("no Java was found in PATH".to_string()),
                Err(_) => return missing(format!("java -version took longer than {JAVA_MAX:?}")),
            }
        }
        if let Err(error) = self.check_limits() {
            found.description = format!("Healthy, but {}", error.consequence());
        }
        found
    }
}

fn missing(description: String) -> DriverFingerprint {
    DriverFingerprint {
        description,
        ..DriverFingerprint::default()
    }
}

/// A program in the agent's `PATH`.
pub(super) fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    let mut programs = std::env::split_paths(&path).map(|dir| dir.join(name));
    programs.find(|program| host_files::is_file(program))
}

/// An installed Java.
#[derive(Clone)]
pub(super) struct Java {
    program: PathBuf,
    /// When its file was written.
    modified: Option<SystemTime>,
    attributes: BTreeMap<String, String>,
}

/// The installed Java; `None` if there is none. Starting it takes long, so that is only done if it
/// differs from `last`.
async fn find_java(last: Option<Java>) -> Option<Java> {
    let program = host_files::canonicalize(find_program("java")?).ok()?;
    let modified = host_files::metadata(&program)
        .and_then(|m| m.modified())
        .ok();
    if let Some(last) = last.filter(|l| l.program == program && l.modified == modified) {
        return Some(last);
    }
    let mut command = Command::new(&program);
    command
        .arg("-version")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = command.output().await.ok()?;
    Some(Java {
        program,
        modified,
        // It prints on standard error.
        attributes: parse_java(&String::from_utf8_lossy(&output.stderr))?,
    })
}

/// Parses `openjdk version "17.0.1" …`, a line about the runtime and one about the virtual machine.
fn parse_java(text: &str) -> Option<BTreeMap<String, String>> {
    let from = text.lines().position(|line| line.contains("version \""))?;
    let mut lines = text.lines().skip(from);
    let version = lines.next()?.split('"').nth(1)?.to_string();
    let mut line = || lines.next().unwrap_or_default().trim().to_string();
    let attributes = [("version", version), ("runtime", line()), ("vm", line())];
    let full = attributes.map(|(name, value)| (format!("driver.java.{name}"), value));
    Some(full.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_of_java_is_parsed() {
        let text = "Picked up JAVA_TOOL_OPTIONS: -Xmx1g\nopenjdk version \"17.0.15\" 2025-04-15\n\
                    OpenJDK Runtime Environment (build 17.0.15+6)\n\
                    OpenJDK 64-Bit Server VM (build 17.0.15+6, mixed mode)\n";
        let found = parse_java(text).unwrap();
        assert_eq!(found["driver.java.version"], "17.0.15");
        assert_eq!(
            found["driver.java.runtime"],
            "OpenJDK Runtime Environment (build 17.0.15+6)"
        );
        assert!(found["driver.java.vm"].starts_with("OpenJDK 64-Bit"));
        assert_eq!(parse_java("bash: java: not found"), None);
    }
}
