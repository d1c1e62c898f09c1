//! Runs the `docker` command, as the baseline for latencies.

use std::process::Command;
use std::time::{Duration, SystemTime};

use crate::Result;

pub(crate) struct Docker {
    image: String,
}

/// Resources of all measured tasks and of the baseline.
pub(crate) const CPU: u32 = 20;
pub(crate) const MEMORY_MB: u32 = 16;

impl Docker {
    /// Checks that Docker has `image`. The error is the reason why the benchmark is skipped.
    pub(crate) fn ready(image: &str) -> std::result::Result<Self, String> {
        let found = docker(&["image", "inspect", "--format", "{{.Id}}", image]);
        found.map_err(|error| error.to_string())?;
        Ok(Self {
            image: image.to_owned(),
        })
    }

    pub(crate) fn image(&self) -> &str {
        &self.image
    }

    /// How long `docker run -d` takes until the container has started.
    pub(crate) fn run(&self) -> Result<Duration> {
        let (cpu, memory) = (CPU.to_string(), format!("{MEMORY_MB}m"));
        let began = SystemTime::now();
        let id = docker(&[
            "run",
            "-d",
            "--cpu-shares",
            &cpu,
            "--memory",
            &memory,
            &self.image,
            "sleep",
            "3600",
        ])?;
        let started = self.started(&id);
        docker(&["rm", "--force", &id])?;
        Ok(started?.duration_since(began)?)
    }

    /// Start time of a container.
    pub(crate) fn started(&self, container: &str) -> Result<SystemTime> {
        let at = docker(&["inspect", "--format", "{{.State.StartedAt}}", container])?;
        Ok(at.parse::<jiff::Timestamp>()?.into())
    }

    pub(crate) fn kill(&self, container: &str) -> Result<()> {
        docker(&["kill", container]).map(drop)
    }
}

pub(crate) fn docker(args: &[&str]) -> Result<String> {
    let output = Command::new("docker")
        .args(args)
        .output()
        .map_err(|e| format!("could not run docker: {e}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("docker {}: {}", args[0], stderr.trim()).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
