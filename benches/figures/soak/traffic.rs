//! Requests, streams and commands, many of which are dropped before they end.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use super::LIMIT;
use super::jobs::{LOG_LINE, TASK};
use crate::Result;

fn request(to: SocketAddr, host: &str, path: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&to, LIMIT)?;
    stream.set_read_timeout(Some(LIMIT))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    Ok(stream)
}

/// Opens a stream, and reads until a line has `expected`.
fn follow(api: SocketAddr, path: &str, expected: &str) -> Result<TcpStream> {
    let stream = request(api, &api.to_string(), path)?;
    let mut reader = BufReader::new(&stream);
    let mut seen = String::new();
    while !seen.contains(expected) {
        if reader
            .read_line(&mut seen)
            .map_err(|e| format!("{path}: {e}: {seen}"))?
            == 0
        {
            return Err(format!("{path}: the stream ended without `{expected}`: {seen}").into());
        }
    }
    Ok(stream)
}

/// Asks the ingress for the page of a host.
pub(super) fn visit(ingress: SocketAddr, host: &str, page: &str) -> Result<()> {
    let mut response = String::new();
    request(ingress, host, "/")?.read_to_string(&mut response)?;
    if !response.starts_with("HTTP/1.1 200") || !response.ends_with(page) {
        return Err(format!("{host} does not respond with `{page}`: {response}").into());
    }
    Ok(())
}

/// Follows a log that grows and one that stays empty, where no failed write reveals that the reader
/// is gone.
pub(super) fn follow_logs(api: SocketAddr, alloc: &str) -> Result<Vec<TcpStream>> {
    let path = format!("/v1/client/fs/logs/{alloc}?task={TASK}&follow=true&plain=true&type=");
    Ok(vec![
        follow(api, &format!("{path}stdout"), LOG_LINE)?,
        follow(api, &format!("{path}stderr"), "200 OK")?,
    ])
}

/// The same for events.
pub(super) fn follow_events(api: SocketAddr) -> Result<Vec<TcpStream>> {
    Ok(vec![
        follow(api, "/v1/event/stream?topic=Job&index=1", "\"Events\"")?,
        follow(api, "/v1/event/stream?topic=Job:absent", "200 OK")?,
    ])
}

/// Sends a query that would block for longer than the soak waits for a rest.
pub(super) fn block(api: SocketAddr) -> Result<Vec<TcpStream>> {
    let path = "/v1/jobs?index=1000000000&wait=10m";
    Ok(vec![request(api, &api.to_string(), path)?])
}

fn exec_command(mut command: Command, alloc: &str, script: &str) -> Command {
    command.args([
        "alloc", "exec", "-t=false", "-task", TASK, alloc, "/bin/sh", "-c", script,
    ]);
    command
}

/// Runs a command in a task to its end.
pub(super) fn exec(cli: Command, alloc: &str) -> Result<()> {
    let ran = exec_command(cli, alloc, "echo done").output()?;
    if !ran.status.success() || ran.stdout != b"done\n" {
        return Err(format!("`alloc exec` failed: {ran:?}").into());
    }
    Ok(())
}

/// Starts a command in a task, and kills `alloc exec` while it runs.
pub(super) fn abandon_exec(cli: Command, alloc: &str) -> Result<()> {
    let mut command = exec_command(cli, alloc, "echo begun; exec busybox sleep 600");
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let line = child
        .stdout
        .as_mut()
        .and_then(|out| BufReader::new(out).lines().next());
    child.kill()?;
    child.wait()?;
    match line.transpose()?.as_deref() {
        Some("begun") => Ok(()),
        other => Err(format!("`alloc exec` printed {other:?}").into()),
    }
}
