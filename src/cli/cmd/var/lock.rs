//! `var lock`

use std::process::ExitStatus;
use std::time::Duration;

use hyper::StatusCode;
use rustix::process::Signal;
use tokio::process::Command;
use tokio::time::{Instant, timeout_at};

use super::{api_path, descendants, spec};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext};
use crate::http_client::{ApiError, Client};
use crate::values;
use tumen_dto::time::DurationString;
use tumen_dto::variable::{Variable, VariableLock};
use tumen_model::variable::{LOCK_DELAY, LOCK_TTL};
use tumen_testnet::signals::Signals;

/// How often to ask whether the lock is free.
const ACQUIRE_INTERVAL: Duration = Duration::from_secs(1);
const RENEWALS_PER_TTL: u32 = 3;
/// After a renewal has failed.
const RETRIES_PER_TTL: u32 = 8;
const REAP_INTERVAL: Duration = Duration::from_secs(10);

/// Run a command while holding the lock on a variable
///
/// Waits until nobody else holds the lock, runs the command, and releases the lock afterwards. If
/// the lock is lost, the command is terminated. The variable is created if it does not exist; its
/// specification can be given as `@FILE`.
#[derive(Debug, clap::Args)]
pub struct LockArgs {
    /// Path of the variable, then the command and its arguments
    #[arg(required = true, value_name = "PATH")]
    arguments: Vec<String>,
    /// After how long the lock expires if this command cannot renew it
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    ttl: Option<Duration>,
    /// How long nobody can lock the variable after the lock has expired
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    delay: Option<Duration>,
    /// How many times in a row renewing the lock may fail
    #[arg(long, value_name = "N", default_value_t = 5)]
    max_retry: u32,
    /// Whether to run the command in a shell: $SHELL, or else /bin/sh [default: true]
    #[arg(long, require_equals = true)]
    shell: Option<bool>,
    /// Fail at once if somebody else holds the lock
    #[arg(long)]
    early_return: bool,
    /// Format of the specification: hcl or json [default: from the file's name]
    #[arg(long = "in", value_name = "FORMAT")]
    input: Option<String>,
    /// Print to standard error when the lock is acquired and released
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn lock(ctx: &mut Ctx, args: &LockArgs) -> CommandResult {
    let (mut variable, command) = spec::read(ctx, &args.arguments, args.input.as_deref())?;
    if command.is_empty() {
        return Err(CommandError::usage("The command to run is missing"));
    }
    variable.lock = Some(VariableLock {
        ttl: DurationString(args.ttl.unwrap_or(LOCK_TTL)),
        lock_delay: DurationString(args.delay.unwrap_or(LOCK_DELAY)),
        id: String::new(),
    });
    let client = ctx.client(&args.general)?;
    let held = acquire(&client, &variable, args.early_return)?;
    let say = |ctx: &mut Ctx, what: &str| {
        if args.verbose {
            ctx.err.println(format!("Lock on \"{}\" {what}", held.path));
        }
    };
    say(ctx, "acquired");
    let shell = (ctx.env)("SHELL").unwrap_or_else(|| "/bin/sh".to_owned());
    let shell = args.shell.unwrap_or(true).then_some(shell);
    let ended = client.block_on(run(
        &client,
        &held,
        command,
        shell.as_deref(),
        args.max_retry,
    ));
    let released = client
        .put_json(api_path(&held.path), &held)
        .query("lock-release", "")
        .send_allowing(StatusCode::CONFLICT);
    let status = ended?;
    released.context("Error releasing the lock")?;
    say(ctx, "released");
    // A process that a signal ended has no code.
    Ok(status
        .code()
        .and_then(|code| u8::try_from(code).ok())
        .unwrap_or(1))
}

/// Waits until the lock is free and acquires it; returns the variable with the lock's id.
fn acquire(
    client: &Client,
    wanted: &Variable,
    early_return: bool,
) -> Result<Variable, CommandError> {
    let attempt = "Error acquiring the lock";
    loop {
        let call = client
            .put_json(api_path(&wanted.path), wanted)
            .query("lock-acquire", "");
        let response = call.send_allowing(StatusCode::CONFLICT).context(attempt)?;
        if response.status != StatusCode::CONFLICT {
            let acquired: Variable = response.json().context(attempt)?;
            return Ok(Variable {
                items: None,
                ..acquired
            });
        }
        if early_return {
            return Err(CommandError::new(format!(
                "Somebody else holds the lock on \"{}\"",
                wanted.path
            )));
        }
        client.sleep(ACQUIRE_INTERVAL);
    }
}

/// Runs the command to its end and renews the lock meanwhile. Terminates it if the lock is lost.
async fn run(
    client: &Client,
    held: &Variable,
    command: &[String],
    shell: Option<&str>,
    max_retry: u32,
) -> Result<ExitStatus, CommandError> {
    let failed = |error: std::io::Error| {
        CommandError::new(format!("Error running `{}`: {error}", command.join(" ")))
    };
    let mut signals = Signals::install().map_err(failed)?;
    descendants::adopt_orphans().map_err(failed)?;
    let mut child = match shell {
        Some(shell) => Command::new(shell).arg("-c").arg(command.join(" ")).spawn(),
        None => Command::new(&command[0]).args(&command[1..]).spawn(),
    }
    .map_err(failed)?;
    let work = async {
        let mut was_stopped = false;
        let status = loop {
            tokio::select! {
                biased;
                () = signals.next() => {
                    was_stopped = true;
                    descendants::signal(Signal::TERM);
                }
                status = child.wait() => break status,
                () = tokio::time::sleep(REAP_INTERVAL) => descendants::reap_orphans(child.id()),
            }
        };
        if was_stopped {
            descendants::ended(None).await;
        }
        status
    };
    let (reason, kill_at) = tokio::select! {
        biased;
        status = work => return status.map_err(failed),
        lost = keep(client, held, max_retry) => lost,
    };
    descendants::signal(Signal::TERM);
    if timeout_at(kill_at, descendants::ended(None)).await.is_err() {
        descendants::ended(Some(Signal::KILL)).await;
    }
    Err(CommandError::new(format!(
        "The lock on \"{}\" was lost, so the command was terminated: {reason}",
        held.path
    )))
}

/// Renews the lock until it is lost. Returns why, and when the command must have ended: nobody else
/// gets the lock until its ttl and its delay have passed since the last renewal.
async fn keep(client: &Client, held: &Variable, max_retry: u32) -> (String, Instant) {
    let times = held.lock.as_ref().map(|l| (l.ttl.0, l.lock_delay.0));
    let (ttl, delay) = times.unwrap_or((LOCK_TTL, LOCK_DELAY));
    let (give_up, kill) = (ttl.min((ttl + delay) * 3 / 4), (ttl + delay) * 9 / 10);
    let mut renewed = Instant::now();
    loop {
        let attempts = async {
            tokio::time::sleep(ttl / RENEWALS_PER_TTL).await;
            let mut failures = 0;
            loop {
                let sent = Instant::now();
                match renew(client, held).await {
                    Ok(true) => return Ok(sent),
                    Ok(false) => return Err("somebody else may hold it now".to_owned()),
                    Err(error) if failures == max_retry => return Err(error.to_string()),
                    Err(_) => failures += 1,
                }
                tokio::time::sleep(ttl / RETRIES_PER_TTL).await;
            }
        };
        let late = |_| Err("it could not be renewed in time".to_owned());
        match timeout_at(renewed + give_up, attempts)
            .await
            .unwrap_or_else(late)
        {
            Ok(sent) => renewed = sent,
            Err(reason) => return (reason, renewed + kill),
        }
    }
}

/// Renews the lock; returns whether this command still holds it.
async fn renew(client: &Client, held: &Variable) -> Result<bool, ApiError> {
    let call = client
        .put_json(api_path(&held.path), held)
        .query("lock-renew", "");
    let response = call.stream_any().await?;
    if response.status == StatusCode::CONFLICT {
        return Ok(false);
    }
    response.checked().await.map(|_| true)
}
