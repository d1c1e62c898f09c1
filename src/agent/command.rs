//! The commands `tumen agent`, `tumen config validate`, and `tumen doctor` without an agent.

use std::path::PathBuf;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use tumen_client::Client;
use tumen_dto::doctor::Report;
use tumen_env::faults::{control, cpu};
use tumen_env::real::{self, raise_file_limit};
use tumen_env::telemetry::log::{Format, Level};
use tumen_env::{Env, LogRing, spawn};
use tumen_model::error_chain;

use super::build::Agent;
use super::config::flags::AgentArgs;
use super::config::settings::{self, Settings};
use super::config::{self, Config, ConfigErrors, HostInfo};
use super::doctor;
use super::log_outputs::LogOutputs;
use super::notify;
use super::output::{GatedWriter, describe, print_error, print_line};
use super::runtimes::Runtimes;
use super::tls::{self, AgentTls};

/// How long the process waits for pending output before it exits.
const OUTPUT_SHUTDOWN_MAX: Duration = Duration::from_secs(1);

/// Runs an agent until it is stopped. Returns the exit code: 0 after a clean stop, else 1.
pub fn run(args: &AgentArgs) -> u8 {
    let output = GatedWriter::closed(std::io::stdout());
    let output = output.map_err(|e| {
        vec![format!(
            "Error starting agent: could not start the output thread: {e}"
        )]
    });
    let ended = output.and_then(|output| {
        let ended = start(args, &output);
        output.finish(OUTPUT_SHUTDOWN_MAX);
        ended
    });
    match ended {
        Ok(()) => 0,
        Err(lines) => {
            for line in lines {
                print_error(&format!("==> {line}"));
            }
            1
        }
    }
}

/// Validates configuration files without starting an agent. They may be those of another machine.
pub fn validate(paths: &[String]) -> u8 {
    let mut settings = Settings::default();
    for path in paths {
        if let Err(error) = settings::load(path.as_ref(), &mut settings) {
            print_error(&format!("1 error occurred:\n\t* {error}\n\n"));
            return 1;
        }
    }
    if let Err(error) = crate::ingress_file::validate(&settings) {
        print_error(&tumen_model::error_chain(&error));
        print_error("Configuration is invalid");
        return 1;
    }
    match Config::check(&settings) {
        Ok(warnings) => {
            for warning in &warnings {
                print_error(warning);
            }
            print_line("Configuration is valid!");
            0
        }
        Err(errors) => {
            print_error(&errors.to_string());
            print_error("Configuration is invalid");
            1
        }
    }
}

/// Examines this machine for an agent with these files; without any, for one in dev mode.
pub async fn examine_machine(paths: &[PathBuf]) -> Result<Report, ConfigErrors> {
    let args = AgentArgs {
        config: paths.to_vec(),
        dev: paths.is_empty().then_some(true),
        ..AgentArgs::default()
    };
    let config = load(&args).and_then(|(settings, _)| configure(&settings));
    Ok(doctor::examine_machine(&Env::real(), &config.map_err(ConfigErrors)?).await)
}

/// Loads the settings from the arguments and their files; also returns the names of these files.
fn load(args: &AgentArgs) -> Result<(Settings, Vec<String>), Vec<String>> {
    let mut settings = Settings::default();
    let mut loaded = Vec::new();
    for path in &args.config {
        let files = settings::load(path, &mut settings).map_err(|e| vec![e.to_string()])?;
        loaded.extend(files.iter().map(|f| f.display().to_string()));
    }
    for (key, setting) in args.settings().iter() {
        settings.set(key.clone(), setting.value.clone(), setting.at.clone());
    }
    Ok((settings, loaded))
}

/// The configuration for these settings on this host.
fn configure(settings: &Settings) -> Result<Config, Vec<String>> {
    let mut config = Config::new(settings, &this_host(settings)).map_err(|m| m.0)?;
    if let Some(files) = raise_file_limit() {
        // The other half is for the Raft log, other members and tasks.
        let half = u32::try_from(files / 2).unwrap_or(u32::MAX);
        config.limits.conns = config.limits.conns.min(half);
    }
    Ok(config)
}

fn start(args: &AgentArgs, output: &GatedWriter) -> Result<(), Vec<String>> {
    let (settings, loaded) = load(args)?;
    let config = configure(&settings)?;
    for warning in &config.warnings {
        print_error(&format!("==> {warning}"));
    }
    if loaded.is_empty() {
        output.print("==> No configuration files loaded");
    } else {
        let files = loaded.join(", ");
        output.print(&format!("==> Loaded configuration from {files}"));
    }
    output.print("==> Starting Tumen agent...");
    let runtimes = Runtimes::start(&config).map_err(|e| {
        vec![format!(
            "Error starting agent: could not start the async runtimes: {e}"
        )]
    })?;
    let ended = runtimes.block_on(run_in_environment(
        args, settings, config, output, &runtimes,
    ));
    runtimes.shut_down();
    ended
}

/// Runs the agent; in a testnet, with the injected faults.
async fn run_in_environment(
    args: &AgentArgs,
    settings: Settings,
    config: Config,
    output: &GatedWriter,
    runtimes: &Runtimes,
) -> Result<(), Vec<String>> {
    let failed = |error: String| vec![format!("Error starting agent: {error}")];
    let Some(switch) = control::injector_from_env().map_err(failed)? else {
        return serve(args, settings, config, runtimes.attach(Env::real()), output).await;
    };
    let dir = config.data_dir.clone().unwrap_or_default();
    let listener = control::listen(&dir);
    let listener =
        listener.map_err(|e| failed(format!("could not listen for fault commands: {e}")))?;
    let stop = CancellationToken::new();
    let control = control::serve(listener, switch.clone(), stop.clone());
    let control = spawn("faults", stop.clone(), control);
    let load = spawn("overload", stop.clone(), cpu::run(switch.clone(), stop));
    let env = runtimes.attach(Env::with_faults(config.bind.http.ip(), &switch));
    let served = serve(args, settings, config, env, output).await;
    let ended = control.stop().await.and(load.stop().await);
    served.and(ended.map_err(|e| vec![e.to_string()]))
}

async fn serve(
    args: &AgentArgs,
    settings: Settings,
    config: Config,
    env: Env,
    output: &GatedWriter,
) -> Result<(), Vec<String>> {
    let format = if config.log_json {
        Format::Json
    } else {
        Format::Text
    };
    let level: Level = config.log_level.parse().unwrap_or(Level::Info);
    let failed = |error: String| vec![format!("Error starting agent: {error}")];
    let outputs = LogOutputs::open(&config, &env).map_err(failed)?;
    env.logs
        .install(level, format, outputs.with(output.clone()))
        .map_err(|e| failed(e.to_string()))?;
    for problem in env.proxies.problems() {
        tracing::warn!(target: "agent", %problem, "requests that need the HTTP proxy will fail");
    }
    let ended = serve_until_stopped(args, settings, config, env, output).await;
    outputs.close().await;
    ended
}

async fn serve_until_stopped(
    args: &AgentArgs,
    settings: Settings,
    mut config: Config,
    env: Env,
    output: &GatedWriter,
) -> Result<(), Vec<String>> {
    let mut reload = Reload {
        args,
        settings,
        logs: env.logs.clone(),
        client: None,
        tls: None,
    };
    let mut signals = None;
    loop {
        match run_once(&config, &env, output, &mut signals, &mut reload).await? {
            StopReason::Interrupt | StopReason::Terminate => return Ok(()),
            StopReason::Failure => {
                return Err(vec![
                    "The agent stopped because a subsystem failed; see the log".into(),
                ]);
            }
            StopReason::DiskRecovered => config = configure(&reload.settings)?,
        }
    }
}

/// Runs one agent until it has stopped.
async fn run_once(
    config: &Config,
    env: &Env,
    output: &GatedWriter,
    signals: &mut Option<Signals>,
    reload: &mut Reload<'_>,
) -> Result<StopReason, Vec<String>> {
    let agent = match Agent::build(config.clone(), env.clone()).await {
        Ok(agent) => agent,
        Err(error) => {
            output.open();
            return Err(vec![format!(
                "Error starting agent: {}",
                error_chain(&error)
            )]);
        }
    };
    output.print("==> Tumen agent configuration:\n");
    output.print(&describe(config, &agent));
    output.print("==> Tumen agent started! Log data will stream in below:\n");
    output.open();
    reload.client = agent.client().cloned();
    reload.tls = Some(agent.tls.clone()).filter(AgentTls::is_on);
    let signals = match signals {
        Some(kept) => kept,
        none => {
            let new = Signals::catch();
            none.insert(new.map_err(|e| vec![format!("Error starting agent: {e}")])?)
        }
    };
    notify::ready();
    let examination = Box::pin(agent.log_findings());
    let end = tokio::select! {
        biased;
        end = wait_for_stop(&agent, signals, reload, output) => end,
        end = examination.then(|()| std::future::pending()) => end,
    };
    reload.client = None;
    let (leave, message) = match end {
        StopReason::Interrupt => (config.leave_on_interrupt, "==> Caught signal: interrupt"),
        StopReason::Terminate => (config.leave_on_terminate, "==> Caught signal: terminated"),
        StopReason::DiskRecovered => (false, "==> The disk has recovered: restarting the agent..."),
        StopReason::Failure => (false, "==> A subsystem failed: stopping the agent..."),
    };
    output.print(message);
    if !matches!(end, StopReason::DiskRecovered) {
        notify::stopping();
    }
    let drain = config.client.clone().and_then(|c| c.drain_on_shutdown);
    if let Some(spec) = drain.filter(|_| leave) {
        output.print(
            "==> Draining the node before leaving; send another signal to stop without draining",
        );
        tokio::select! {
            biased;
            again = signals.stop() => output.print(&format!("==> Caught signal: {again}")),
            () = agent.failed() => {}
            () = agent.drain(spec) => {}
        }
    }
    tokio::select! {
        biased;
        () = agent.shutdown(leave) => Ok(end),
        // While the agent restarts after a disk failure, signals are left for the next run.
        again = signals.stop(), if !matches!(end, StopReason::DiskRecovered) => {
            Err(vec![format!("Caught signal: {again}: exited before the shutdown was complete")])
        }
    }
}

/// Why an agent stops.
#[derive(Clone, Copy)]
enum StopReason {
    Interrupt,
    Terminate,
    /// An essential task has failed.
    Failure,
    /// The server's disk has recovered from a failure: the agent restarts.
    DiskRecovered,
}

/// The signals that an agent handles. They are kept while it restarts, so that none is lost.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    fn catch() -> std::io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for a signal to stop.
    async fn stop(&mut self) -> &'static str {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => "interrupt",
            _ = self.terminate.recv() => "terminated",
        }
    }
}

/// Waits until the agent must stop, and reloads its configuration on SIGHUP and on request.
async fn wait_for_stop(
    agent: &Agent,
    signals: &mut Signals,
    reload: &mut Reload<'_>,
    output: &GatedWriter,
) -> StopReason {
    loop {
        let reply = tokio::select! {
            biased;
            () = agent.failed() => return StopReason::Failure,
            _ = signals.interrupt.recv() => return StopReason::Interrupt,
            _ = signals.terminate.recv() => return StopReason::Terminate,
            () = agent.disk_recovered() => return StopReason::DiskRecovered,
            _ = signals.hangup.recv() => {
                output.print("==> Caught signal: hangup");
                None
            }
            reply = agent.reloads.next() => reply,
        };
        output.print("==> Reloading configuration...");
        let result = reload.apply();
        let (Ok(lines) | Err(lines)) = &result;
        for line in lines {
            output.print(&format!("==> {line}"));
        }
        if let Some(reply) = reply {
            // The caller may have gone.
            reply
                .send(result.map(drop).map_err(|lines| lines.join("\n")))
                .ok();
        }
    }
}

/// Reloads the configuration. The log level, the node's metadata and certificates are applied
/// immediately; other changed keys are printed, because they need a restart.
struct Reload<'a> {
    args: &'a AgentArgs,
    /// The current settings.
    settings: Settings,
    logs: LogRing,
    client: Option<Client>,
    /// Set if a port speaks TLS.
    tls: Option<AgentTls>,
}

impl Reload<'_> {
    fn apply(&mut self) -> Result<Vec<String>, Vec<String>> {
        let fresh = load(self.args).and_then(|(settings, _)| {
            let config = Config::new(&settings, &this_host(&settings)).map_err(|m| m.0)?;
            Ok((settings, config))
        });
        let (settings, config) = match fresh {
            Ok(fresh) => fresh,
            Err(mut errors) => {
                errors.insert(0, "The configuration was not reloaded:".to_string());
                return Err(errors);
            }
        };
        let mut messages = Vec::new();
        let mut need_restart = Vec::new();
        if let Some(tls) = &self.tls {
            match tls.reload(&config) {
                Ok(()) => messages.push("The certificates were loaded again".to_string()),
                Err(error) => {
                    let error = error_chain(&error);
                    return Err(vec![format!("The configuration was not reloaded: {error}")]);
                }
            }
            messages.extend(tls.warnings().iter().map(|w| format!("WARNING: {w}")));
        }
        for key in self.settings.differences(&settings) {
            if key == "log_level" {
                self.logs
                    .set_level(config.log_level.parse().unwrap_or(Level::Info));
                messages.push(format!("log_level is now {}", config.log_level));
            } else if key == "client.meta" && self.client.is_some() {
                // The keys in this block are listed on their own.
            } else if key.starts_with("client.meta.") && self.client.is_some()
                || self.tls.is_some() && tls::is_reloaded(&key)
            {
                messages.push(format!("{key} has changed"));
            } else {
                need_restart.push(key);
                continue;
            }
            let setting = settings.get(&key).cloned();
            self.settings.replace(&key, setting);
        }
        if let (Some(client), Some(settings)) = (&self.client, config.client) {
            client.configure_meta(settings.meta);
        }
        if !need_restart.is_empty() {
            messages.push(format!("Needs a restart: {}", need_restart.join(", ")));
        }
        if messages.is_empty() {
            messages.push("Nothing has changed".to_string());
        }
        Ok(messages)
    }
}

/// The properties of this host on which the configuration depends.
fn this_host(settings: &Settings) -> HostInfo {
    let facts = real::quick_facts();
    HostInfo {
        hostname: facts.hostname,
        interfaces: real::interfaces(),
        default_ip: facts.default_interface.and_then(|(_, ip)| ip.parse().ok()),
        names: config::resolve_names(settings),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "a file to reload")]

    use super::*;
    use tumen_drivers::Drivers;

    #[test]
    fn a_reload_applies_the_log_level_and_lists_keys_that_need_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.hcl");
        let write = |level: &str, name: &str, more: &str| {
            let text = format!(
                "data_dir = \"/d\"\nbind_addr = \"127.0.0.1\"\nlog_level = \"{level}\"\n\
                 name = \"{name}\"\nserver {{\n enabled = true\n}}\n{more}"
            );
            std::fs::write(&file, text).unwrap();
        };
        write("INFO", "a", "");
        let args = AgentArgs {
            config: vec![file.clone()],
            ..AgentArgs::default()
        };
        let (settings, _) = load(&args).unwrap();
        let logs = Env::sim(1).logs;
        let mut reload = Reload {
            args: &args,
            settings,
            logs: logs.clone(),
            client: None,
            tls: None,
        };
        assert_eq!(reload.apply().unwrap(), ["Nothing has changed"]);

        write("DEBUG", "b", "datacenter = \"dc2\"\n");
        let messages = reload.apply().unwrap();
        let rest = "Needs a restart: datacenter, name";
        assert_eq!(messages, ["log_level is now DEBUG", rest]);
        assert_eq!(logs.level(), Level::Debug);
        assert_eq!(reload.apply().unwrap(), [rest]);

        write("TRACE", "a", "bananas = 1\n");
        let messages = reload.apply().unwrap_err();
        assert_eq!(messages[0], "The configuration was not reloaded:");
        assert!(
            messages[1].ends_with("unexpected keys bananas"),
            "{messages:?}"
        );
        assert_eq!(logs.level(), Level::Debug);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reload_applies_node_metadata() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.hcl");
        let write = |meta: &str| {
            let text = "data_dir = \"/d\"\nbind_addr = \"127.0.0.1\"\nclient {\n enabled = true\n";
            std::fs::write(&file, format!("{text}{meta}}}\n")).unwrap();
        };
        write("");
        let args = AgentArgs {
            config: vec![file.clone()],
            ..AgentArgs::default()
        };
        let (settings, _) = load(&args).unwrap();
        let config = Config::new(&settings, &this_host(&settings)).unwrap();
        let env = Env::sim(1);
        let agent = Agent::build_with(config, env.clone(), Some(Drivers::new()));
        let agent = agent.await.unwrap();
        let mut reload = Reload {
            args: &args,
            settings,
            logs: env.logs,
            client: agent.client().cloned(),
            tls: None,
        };
        write(" meta {\n  rack = \"r1\"\n }\n");
        assert_eq!(reload.apply().unwrap(), ["client.meta.rack has changed"]);
        assert_eq!(reload.apply().unwrap(), ["Nothing has changed"]);
        agent.shutdown(false).await;
    }
}
