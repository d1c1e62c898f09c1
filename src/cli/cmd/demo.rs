//! `demo`, and `demo-app`, the web service that it runs.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use tokio::io::AsyncReadExt;

use crate::cmd::testnet::{DataDir, capitalized, describe_teardown, down_error, up_error};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::output;
use tumen_model::error_chain;
use tumen_testnet::Registry;
use tumen_testnet::demo::app::{self, AppConfig};
use tumen_testnet::demo::{self, COUNT, Demo, DemoCleanup, DemoError, Instance, Options, Step};
use tumen_testnet::down::TeardownReport;
use tumen_testnet::signals::Signals;
use tumen_testnet::topology::Driver;

/// The timeout for the service to become healthy.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(60);
/// The exit code if a signal arrives before the demo is running.
const INTERRUPTED: u8 = 130;

/// Run a web service on a temporary cluster
///
/// Starts a cluster of one server and three clients on this machine, builds an image from this
/// program, and runs a web service with three instances from it. Everything is removed on exit. It
/// needs no image registry and no internet access; without Docker it runs plain processes.
#[derive(Debug, clap::Args)]
pub struct DemoArgs {
    /// docker or raw_exec [default: docker if an engine is available]
    #[arg(long)]
    driver: Option<Driver>,
    #[command(flatten)]
    data_dir: DataDir,
}

/// Run the web service of the demo
///
/// Serves a page that names its instance. It runs as a task with a port labelled http.
#[derive(Debug, clap::Args)]
pub struct AppArgs {
    /// IP address to listen on [default: the task's]
    #[arg(long, value_name = "IP")]
    bind: Option<IpAddr>,
}

pub fn app(ctx: &mut Ctx, args: &AppArgs) -> CommandResult {
    let about = AppConfig::read(&ctx.env, args.bind).map_err(CommandError::new)?;
    let listen = about.listen;
    let served = ctx
        .runtime
        .block_on(app::serve(about, |line| anstream::println!("{line}")));
    served.map_err(|e| CommandError::new(format!("Error listening on {listen}: {e}")))?;
    Ok(OK)
}

pub fn demo(ctx: &mut Ctx, args: &DemoArgs) -> CommandResult {
    let registry = Registry::open(args.data_dir.path(), &ctx.env);
    let registry = registry.map_err(|e| CommandError::new(error_chain(&e)))?;
    let program = std::env::current_exe().map_err(|e| {
        CommandError::new(format!("Could not determine the path of this program: {e}"))
    })?;
    let options = Options {
        name: demo::NAME.to_owned(),
        driver: args.driver,
        program,
    };
    let runtime = ctx.runtime.clone();
    runtime.block_on(run(ctx, &registry, &options))
}

async fn run(ctx: &mut Ctx, registry: &Registry, options: &Options) -> CommandResult {
    let mut signals = Signals::install()
        .map_err(|e| CommandError::new(format!("Error installing signal handlers: {e}")))?;
    let begun = Instant::now();
    let up = async {
        let mut demo = {
            let mut report = |step: Step| print_step(ctx, &step);
            Demo::start(registry, options, &mut report).await?
        };
        let instances = healthy(&mut demo).await?;
        Ok::<_, CommandError>((demo, instances))
    };
    let up = tokio::select! {
        biased;
        () = signals.next() => Err(CommandError::new("Interrupted").code(INTERRUPTED)),
        up = up => up,
    };
    let (demo, instances) = match up {
        Ok(up) => up,
        Err(failure) => {
            take_down(ctx, registry, options).await?;
            return Err(failure);
        }
    };
    let took = begun.elapsed().as_secs_f64();
    ctx.println(format!(
        "  service   {COUNT} instances healthy after {took:.1} s"
    ));
    ctx.println(addresses(&demo, &instances));
    let watched = watch(ctx, demo, instances, &mut signals).await;
    take_down(ctx, registry, options).await?;
    watched.map(|()| OK)
}

/// Waits until all instances are healthy.
async fn healthy(demo: &mut Demo) -> Result<Vec<Instance>, CommandError> {
    let mut last = Vec::new();
    let all = async {
        loop {
            last = demo.next().await?;
            if last.iter().filter(|i| i.running && i.healthy).count() == COUNT {
                return Ok::<_, DemoError>(());
            }
        }
    };
    match tokio::time::timeout(HEALTHY_TIMEOUT, all).await {
        Ok(done) => done?,
        Err(_) => {
            let states: Vec<String> = last
                .iter()
                .map(|i| format!("    {} on {}: {}", i.name, i.node, i.event))
                .collect();
            return Err(CommandError::new(format!(
                "The service is not healthy after {HEALTHY_TIMEOUT:?}:\n{}",
                states.join("\n")
            )));
        }
    }
    Ok(last)
}

fn print_step(ctx: &mut Ctx, step: &Step) {
    let line = match step {
        Step::Cleaned(ended) => format!(
            "Removed the remains of an earlier demo that was killed ({}).",
            describe_teardown(ended)
        ),
        Step::Driver { name, why: None } => format!(
            "{}: a server, three clients, and a service with the driver {name}",
            output::bold("Tumen's demo")
        ),
        Step::Driver {
            name,
            why: Some(why),
        } => format!(
            "{}: a server, three clients, and a service with the driver {name},\n\
             because Docker is not available: {why}",
            output::bold("Tumen's demo")
        ),
        Step::Up { nodes, took } => {
            format!(
                "  testnet   {nodes} nodes up in {:.1} s",
                took.as_secs_f64()
            )
        }
        Step::Image { bytes, took } => format!(
            "  image     {:.1} MB of this program, in Docker after {:.1} s",
            *bytes as f64 / 1e6,
            took.as_secs_f64()
        ),
    };
    ctx.println(line);
}

fn addresses(demo: &Demo, instances: &[Instance]) -> String {
    let server = demo.record().http();
    let server = server.map_or_else(String::new, |addr| format!("http://{addr}"));
    let mut text = String::new();
    for (number, instance) in instances.iter().enumerate() {
        let label = if number == 0 { "open" } else { "" };
        let Instance {
            name, node, url, ..
        } = instance;
        let url = output::bold(url);
        text.push_str(&format!("\n  {label:<9} {url}  {name} on {node}"));
    }
    text.push_str(&format!("\n  cluster   {server}/ui/"));
    text.push_str(&format!("\n  commands  export NOMAD_ADDR={server}\n"));
    text
}

/// An event while the demo runs.
enum Event {
    End,
    Kill,
    Ignored,
    /// Standard input has ended.
    InputEnded,
    Update(Result<Vec<Instance>, DemoError>),
}

/// Prints changes until the user stops the demo.
async fn watch(
    ctx: &mut Ctx,
    mut demo: Demo,
    mut instances: Vec<Instance>,
    signals: &mut Signals,
) -> Result<(), CommandError> {
    let terminal = SingleKeys::enable(ctx.stdin_is_terminal && ctx.stdout_is_terminal);
    let mut keys = terminal.is_some();
    ctx.println(if keys {
        "Press k to kill an instance, q or Ctrl-C to stop the demo."
    } else {
        "Press Ctrl-C or send SIGTERM to stop the demo."
    });
    let mut stdin = tokio::io::stdin();
    let mut killed: Option<(Instance, Instant)> = None;
    let mut turn = 0;
    loop {
        let event = tokio::select! {
            biased;
            () = signals.next() => Event::End,
            event = key(&mut stdin), if keys => event,
            news = demo.next() => Event::Update(news),
        };
        match event {
            Event::End => return Ok(()),
            Event::InputEnded => keys = false,
            Event::Ignored => {}
            Event::Kill => {
                let running: Vec<&Instance> = instances.iter().filter(|i| i.running).collect();
                let Some(victim) = running.get(turn % running.len().max(1)) else {
                    ctx.println("  no instance is running");
                    continue;
                };
                turn += 1;
                ctx.println(format!("  killing {} on {}", victim.name, victim.node));
                killed = Some(((*victim).clone(), Instant::now()));
                demo.kill(victim).await?;
            }
            Event::Update(news) => {
                let now = news?;
                for line in demo::changes(&instances, &now) {
                    ctx.println(format!("  {line}"));
                }
                if let Some((victim, at)) = &killed
                    && now.iter().any(|i| {
                        let newer = i.restarts > victim.restarts || i.alloc != victim.alloc;
                        i.name == victim.name && i.running && newer
                    })
                {
                    let took = at.elapsed().as_secs_f64();
                    ctx.println(format!(
                        "  {} is running again {took:.1} s after it was killed",
                        victim.name
                    ));
                    killed = None;
                }
                instances = now;
            }
        }
    }
}

async fn key(stdin: &mut tokio::io::Stdin) -> Event {
    let mut key = [0];
    match stdin.read(&mut key).await {
        Ok(1..) => match key[0] {
            b'k' => Event::Kill,
            b'q' => Event::End,
            _ => Event::Ignored,
        },
        Ok(0) | Err(_) => Event::InputEnded,
    }
}

/// A terminal in non-canonical mode without echo; restored when dropped.
struct SingleKeys(rustix::termios::Termios);

impl SingleKeys {
    /// `None` without a terminal, or if another process group is in the foreground.
    fn enable(wanted: bool) -> Option<Self> {
        use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcgetpgrp, tcsetattr};
        let stdin = std::io::stdin();
        let ours = wanted
            && tcgetpgrp(&stdin)
                .is_ok_and(|group| group.as_raw_pid() == nix::unistd::getpgrp().as_raw());
        if !ours {
            return None;
        }
        let before = tcgetattr(&stdin).ok()?;
        let mut single = before.clone();
        single.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        tcsetattr(&stdin, OptionalActions::Now, &single).ok()?;
        Some(Self(before))
    }
}

impl Drop for SingleKeys {
    fn drop(&mut self) {
        let now = rustix::termios::OptionalActions::Now;
        if let Err(error) = rustix::termios::tcsetattr(std::io::stdin(), now, &self.0) {
            tracing::debug!(target: "cli", %error, "could not restore the terminal");
        }
    }
}

async fn take_down(
    ctx: &mut Ctx,
    registry: &Registry,
    options: &Options,
) -> Result<(), CommandError> {
    let ended = DemoCleanup::new(registry, &options.name).run().await?;
    if ended != TeardownReport::default() {
        ctx.println(format!(
            "Everything was removed: {}.",
            describe_teardown(&ended)
        ));
    }
    Ok(())
}

impl From<DemoError> for CommandError {
    fn from(error: DemoError) -> Self {
        match &error {
            DemoError::Up(error) => up_error(error),
            DemoError::Down(error) => down_error(error),
            DemoError::Topology(_)
            | DemoError::AlreadyRunning { .. }
            | DemoError::Image(_)
            | DemoError::Panicked(_)
            | DemoError::Job(_)
            | DemoError::Register(_)
            | DemoError::Watch(_)
            | DemoError::Kill(_) => capitalized(&error),
        }
    }
}
