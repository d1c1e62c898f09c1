//! Tests the drivers `raw_exec` and `exec` with the real program as their supervisor.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that panics fails"
)]

mod isolated;

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tumen::client::driver::exec::{ExecDriver, ExecOptions, Host, Kind};
use tumen::client::driver::{
    Driver, DriverError, EventSink, ExecRequest, TaskDirs, TaskHandle, TaskResources, TaskSpec,
};
use tumen::env::Env;
use tumen::env::real::processes;
use tumen::model::driver_config::DriverConfig;
use tumen::model::job::LogConfig;
use tumen::model::{AllocId, ConfigValue};
use tumen::rpc::node::{ExecInput, ExecOutput, ExecStream};
use tumen_test_support::{PanicLog, require};

const LIMIT: Duration = Duration::from_secs(90);

struct Fixture {
    kind: Kind,
    /// Names the task's cgroup, so each test has its own.
    alloc: AllocId,
    driver: ExecDriver,
    _panics: PanicLog,
    /// Directory of all allocations; there is only one.
    dir: tempfile::TempDir,
    env: Env,
}

impl Fixture {
    fn new() -> Self {
        Self::of(Kind::RawExec, ExecOptions::default())
    }

    fn of(kind: Kind, options: ExecOptions) -> Self {
        // Handled signals are reset to their default in tasks, as in the agent. If a shell has
        // started the test in the background, SIGINT would be ignored otherwise.
        drop(signal(SignalKind::interrupt()).unwrap());
        let env = Env::real();
        let dir = tempfile::tempdir().unwrap();
        std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o711)).unwrap();
        let panics = PanicLog::in_dir(dir.path());
        // The driver would only pass on the variable of this process, which all tests share.
        let script = format!(
            "#!/bin/sh\n{}='{}' exec '{}' \"$@\"\n",
            PanicLog::VARIABLE,
            panics.path().display(),
            env!("CARGO_BIN_EXE_tumen")
        );
        // Written by another process: a file that this one has open cannot be run.
        let mut write = std::process::Command::new("sh");
        write.args(["-c", "printf %s \"$0\" > tumen && chmod +x tumen", &script]);
        assert!(write.current_dir(&dir).status().unwrap().success());
        Self {
            kind,
            _panics: panics,
            alloc: AllocId(uuid::Uuid::from_u128(rand::random())),
            driver: driver(kind, options, &env, dir.path()),
            dir,
            env,
        }
    }

    /// A new driver, as after a restart of the agent.
    fn restarted_driver(&self) -> ExecDriver {
        driver(
            self.kind,
            ExecOptions::default(),
            &self.env,
            self.dir.path(),
        )
    }

    fn root(&self) -> PathBuf {
        self.dir.path().join("a1")
    }

    fn script(&self, script: &str) -> TaskSpec {
        let text = |t: &str| ConfigValue::String(t.to_string());
        let args = ConfigValue::List(vec![text("-c"), text(script)]);
        let options = [("command", text("/bin/sh")), ("args", args)];
        let options = options.map(|(k, v)| (k.to_string(), v));
        let config = ConfigValue::Map(options.to_vec());
        let dirs = TaskDirs::under(self.root(), "web");
        let (data, tmp) = (dirs.alloc.join("data"), dirs.task.join("tmp"));
        for dir in [&dirs.logs(), &data, &tmp, &dirs.local, &dirs.secrets] {
            std::fs::create_dir_all(dir).unwrap();
            std::fs::set_permissions(dir, PermissionsExt::from_mode(0o777)).unwrap();
        }
        TaskSpec {
            alloc: self.alloc,
            namespace: "default".to_string(),
            job_id: "example".to_string(),
            job_name: "example".to_string(),
            group: "cache".to_string(),
            task: "web".to_string(),
            config: DriverConfig::decode(self.driver.name(), &config).unwrap(),
            env: BTreeMap::from([("A".to_string(), "b c".to_string())]),
            resources: TaskResources::default(),
            ports: Vec::new(),
            dns: None,
            no_network: false,
            shared_network: None,
            dirs,
            user: String::new(),
            kill_signal: String::new(),
            logs: LogConfig {
                max_files: 2,
                max_file_size_mb: 1,
                disabled: false,
            },
            volumes: Vec::new(),
            gpus: Vec::new(),
            cores: Default::default(),
            has_secrets_mount: false,
            uses_cluster_names: false,
        }
    }

    async fn start(&self, script: &str) -> TaskHandle {
        let (events, _) = EventSink::new();
        let started = self.driver.start(self.script(script), events).await;
        started.unwrap()
    }

    fn log(&self, output: &str) -> String {
        let path = self.root().join(format!("alloc/logs/web.{output}.0"));
        std::fs::read_to_string(path).unwrap_or_default()
    }

    async fn log_has(&self, text: &str) {
        let deadline = Instant::now() + LIMIT;
        while !self.log("stdout").contains(text) {
            assert!(Instant::now() < deadline, "no {text:?} in the log");
            self.env.clock.sleep(Duration::from_millis(5)).await;
        }
    }
}

fn driver(kind: Kind, options: ExecOptions, env: &Env, allocs: &Path) -> ExecDriver {
    let host = Host {
        clock: env.clock.clone(),
        core_mhz: 2000.0,
        alloc_dir: allocs.to_owned(),
        program: Some(allocs.join("tumen")),
    };
    ExecDriver::new(kind, options, host, CancellationToken::new())
}

/// Runs a script in the task's environment, with `stdin` as its input. Returns its output and exit
/// code.
async fn run(f: &Fixture, handle: &TaskHandle, script: &str, stdin: &str) -> (String, i32) {
    let command = ["/bin/sh", "-c", script].map(str::to_string);
    let request = ExecRequest {
        command: command.to_vec(),
        tty: false,
    };
    let mut stream = f.driver.exec(handle, request).await.unwrap();
    let data = bytes::Bytes::copy_from_slice(stdin.as_bytes());
    stream.input.send(ExecInput::Stdin(data)).await.unwrap();
    stream.input.send(ExecInput::CloseStdin).await.unwrap();
    let mut text = String::new();
    loop {
        match stream.output.recv().await.unwrap() {
            ExecOutput::Stdout(data) | ExecOutput::Stderr(data) => {
                text.push_str(std::str::from_utf8(&data).unwrap());
            }
            ExecOutput::Exited(code) => return (text, code),
            ExecOutput::Failed(why) => panic!("{why}"),
        }
    }
}

#[tokio::test]
async fn output_and_exit_code_of_a_command_are_recorded() {
    let f = Fixture::new();
    let handle = f.start("echo out $A; echo err >&2; pwd; exit 3").await;
    let exit = f.driver.wait(&handle).await;
    assert_eq!((exit.exit_code, exit.signal), (3, 0));
    let dir = f.root().join("web").canonicalize().unwrap();
    assert_eq!(f.log("stdout"), format!("out b c\n{}\n", dir.display()));
    assert_eq!(f.log("stderr"), "err\n");
    f.driver.destroy(&handle).await.unwrap();
}

#[tokio::test]
async fn output_and_exit_code_outlive_the_agent() {
    let f = Fixture::new();
    let script = "echo one; while [ ! -e go ]; do sleep 0.02; done; echo two; exit 9";
    let handle = f.start(script).await;
    f.log_has("one").await;
    f.driver.detach().await;

    let later = f.restarted_driver();
    later.recover(&handle).await.unwrap();
    std::fs::write(f.root().join("web/go"), "").unwrap();
    assert_eq!(later.wait(&handle).await.exit_code, 9);
    assert_eq!(f.log("stdout"), "one\ntwo\n");

    let last = f.restarted_driver();
    last.recover(&handle).await.unwrap();
    assert_eq!(last.wait(&handle).await.exit_code, 9);
}

#[tokio::test]
async fn stopping_a_task_signals_the_process_group() {
    let f = Fixture::new();
    let handle = f
        .start("trap 'echo got; exit 4' INT; sleep 1000 & echo $!; wait")
        .await;
    f.log_has("\n").await;
    f.driver.stop(&handle, "", LIMIT).await.unwrap();
    assert_eq!(f.driver.wait(&handle).await.exit_code, 4);
    let log = f.log("stdout");
    let (pid, rest) = log.split_once('\n').unwrap();
    assert_eq!(rest, "got\n");
    let state = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    assert!(state.is_empty() || state.contains(") Z "), "{state}");

    let handle = f
        .start("trap '' INT; echo deaf; while :; do sleep 0.1; done")
        .await;
    f.log_has("deaf").await;
    let short = Duration::from_millis(200);
    f.driver.stop(&handle, "", short).await.unwrap();
    assert_eq!(f.driver.wait(&handle).await.signal, 9);
}

#[tokio::test]
async fn the_error_names_a_missing_command() {
    let f = Fixture::new();
    let mut spec = f.script("");
    if let DriverConfig::RawExec(config) = &mut spec.config {
        config.command = "/no/such".to_string();
    }
    let (events, _) = EventSink::new();
    let error = f.driver.start(spec, events).await.unwrap_err();
    assert!(
        error
            .message
            .contains("failed to launch command \"/no/such\""),
        "{error}"
    );
}

#[tokio::test]
async fn an_agent_that_lost_the_handle_takes_over_the_process() {
    let f = Fixture::new();
    let first = f.start("echo $$; sleep 1000").await;
    f.log_has("\n").await;
    let later = f.restarted_driver();
    let (events, _) = EventSink::new();
    let spec = f.script("echo $$; sleep 1000");
    let second = later.start(spec, events).await.unwrap();
    assert_eq!(second.state, first.state);
    assert!(later.stats(&second).await.unwrap().memory_rss.unwrap() > 0);
    later.destroy(&second).await.unwrap();
    let error = later.stats(&second).await.unwrap_err();
    assert!(matches!(error, DriverError::NotFound(_)));
    assert_eq!(f.log("stdout").lines().count(), 1, "only one process ran");
}

#[tokio::test]
async fn exec_runs_commands_in_the_tasks_environment() {
    let f = Fixture::new();
    let handle = f.start("sleep 1000").await;
    let result = run(&f, &handle, "cat; echo $A; exit 6", "in ").await;
    assert_eq!(result, ("in b c\n".to_string(), 6));
    f.driver.destroy(&handle).await.unwrap();
}

/// Runs a shell in a terminal of 100 columns, as `alloc exec` does for people.
async fn in_terminal(f: &Fixture) {
    let handle = f.start("sleep 1000").await;
    let request = ExecRequest {
        command: vec!["/bin/sh".to_string()],
        tty: true,
    };
    let mut stream = f.driver.exec(&handle, request).await.unwrap();
    let resize = ExecInput::Resize {
        width: 100,
        height: 30,
    };
    stream.input.send(resize).await.unwrap();
    let line = bytes::Bytes::from_static(b"stty size; test -t 2 && exit 5\n");
    stream.input.send(ExecInput::Stdin(line)).await.unwrap();
    let mut text = Vec::new();
    let code = loop {
        match stream.output.recv().await.unwrap() {
            ExecOutput::Stdout(data) | ExecOutput::Stderr(data) => text.extend_from_slice(&data),
            ExecOutput::Exited(code) => break code,
            ExecOutput::Failed(why) => panic!("{why}"),
        }
    };
    let text = String::from_utf8(text).unwrap();
    assert!(code == 5 && text.contains("30 100\r\n"), "{code}: {text:?}");
    f.driver.destroy(&handle).await.unwrap();
}

#[tokio::test]
async fn a_command_can_have_a_terminal() {
    in_terminal(&Fixture::new()).await;
}

#[tokio::test]
async fn nothing_outlives_the_task() {
    let f = Fixture::new();
    let daemon = "setsid sh -c '(sleep 1000 & echo $! >&3) & exec sleep 1000' 3>&1 >/dev/null &";
    let handle = f.start(&format!("{daemon} sleep 1000")).await;
    f.log_has("\n").await;
    let daemon = PathBuf::from(format!("/proc/{}", f.log("stdout").trim()));
    assert!(daemon.exists());
    f.driver.destroy(&handle).await.unwrap();
    assert!(
        !daemon.exists(),
        "a process in a session of its own still runs"
    );
}

/// The user can write to the task's directory, but cannot replace what the agent has made.
#[tokio::test]
async fn another_user_can_only_write_to_the_tasks_directory() {
    require!(Root);
    let f = Fixture::new();
    let mut spec = f.script("echo mine > it; cat it; mv secrets stolen || echo kept; sleep 1000");
    spec.user = "nobody".to_string();
    let (events, _) = EventSink::new();
    let handle = f.driver.start(spec, events).await.unwrap();
    f.log_has("kept\n").await;
    assert_eq!(f.log("stdout"), "mine\nkept\n");
    let result = run(&f, &handle, "cat; id -un", "").await;
    assert_eq!(result, ("nobody\n".to_string(), 0));
    f.driver.destroy(&handle).await.unwrap();
}

/// The task and the commands beside it have what a login gives, and can open their streams by name.
async fn is_its_user(f: &Fixture) {
    let script = "cat /dev/stdin > /dev/stdout && : > /dev/stderr && echo $USER $LOGNAME $HOME \
                  $(grep Groups /proc/self/status)";
    let mut spec = f.script(&format!("{script}; exec sleep 1000"));
    spec.user = "daemon".to_string();
    let handle = f.driver.start(spec, EventSink::new().0).await.unwrap();
    let login = "echo daemon daemon ~daemon Groups: $(id -G daemon | xargs -n1 | sort -n)";
    let login = std::process::Command::new("sh")
        .args(["-c", login])
        .output();
    let expected = String::from_utf8(login.unwrap().stdout).unwrap();
    assert_eq!(
        run(f, &handle, script, "in ").await.0,
        format!("in {expected}")
    );
    f.log_has(&expected).await;
    f.driver.destroy(&handle).await.unwrap();
}

#[tokio::test]
async fn a_task_has_the_home_the_groups_and_the_streams_of_its_user() {
    require!(Root);
    is_its_user(&Fixture::new()).await;
}

/// Processes that are told apart by how long they sleep.
struct Sleepers(String);

impl Sleepers {
    fn new() -> Self {
        Self(format!("300.{}", rand::random::<u32>()))
    }

    /// Starts a script in which `$0` is that time, and waits for `count` of them.
    async fn start(
        &self,
        f: &Fixture,
        handle: &TaskHandle,
        script: &str,
        count: usize,
    ) -> ExecStream {
        let command = ["/bin/sh", "-c", script, &self.0].map(str::to_string);
        let request = ExecRequest {
            command: command.to_vec(),
            tty: false,
        };
        let stream = f.driver.exec(handle, request).await.unwrap();
        self.become_count(f, count).await;
        stream
    }

    async fn become_count(&self, f: &Fixture, count: usize) {
        let line = format!("sleep\0{}\0", self.0).into_bytes();
        let is_one =
            |pid: &i32| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|l| l == line);
        let deadline = Instant::now() + LIMIT;
        while processes::pids().filter(is_one).count() != count {
            assert!(Instant::now() < deadline, "there are not {count} processes");
            f.env.clock.sleep(Duration::from_millis(10)).await;
        }
    }
}

/// As at the timeout of a check. One process is an orphan, and one has left the session.
async fn give_up_a_command(f: &Fixture) {
    let (handle, sleepers) = (f.start("exec sleep 1000").await, Sleepers::new());
    let script = "(sleep $0 &); setsid sleep $0 & sleep $0; echo";
    drop(sleepers.start(f, &handle, script, 3).await);
    sleepers.become_count(f, 0).await;
    assert_eq!(run(f, &handle, "true", "").await.1, 0, "the task runs on");
    f.driver.destroy(&handle).await.unwrap();
}

#[tokio::test]
async fn a_command_that_is_given_up_ends_with_all_that_it_started() {
    give_up_a_command(&Fixture::new()).await;
}

#[tokio::test]
async fn commands_end_with_a_task_that_has_no_cgroup() {
    let options = ExecOptions {
        // No directory can have this name.
        cgroup_parent: "cgroup.procs".to_string(),
        ..ExecOptions::default()
    };
    let f = Fixture::of(Kind::RawExec, options);
    let (handle, sleepers) = (f.start("exec sleep 1000").await, Sleepers::new());
    let mut ended = sleepers.start(&f, &handle, "sleep $0 >&- 2>&- &", 1).await;
    assert_eq!(ended.output.recv().await, Some(ExecOutput::Exited(0)));
    drop(ended);
    let mut running = sleepers.start(&f, &handle, "sleep $0; echo", 2).await;
    f.driver.destroy(&handle).await.unwrap();
    sleepers.become_count(&f, 0).await;
    assert_ne!(running.output.recv().await, Some(ExecOutput::Exited(0)));
}

#[tokio::test]
async fn orphaned_tasks_are_killed() {
    let f = Fixture::new();
    let handle = f.start("sleep 1000").await;
    let later = f.restarted_driver();
    assert_eq!(
        later.remove_orphans(std::slice::from_ref(&handle)).await,
        Ok(0)
    );
    assert_eq!(later.remove_orphans(&[]).await, Ok(1));
    assert_eq!(f.driver.wait(&handle).await.signal, 9);
}

/// Threat: planted-link
#[tokio::test]
async fn the_agent_writes_through_no_link_of_a_task() {
    let f = Fixture::new();
    let marker = f.dir.path().join("marker");
    std::fs::write(&marker, "untouched").unwrap();
    let dir = f.root().join("web/private/supervisor");
    std::fs::create_dir_all(&dir).unwrap();
    for name in ["context.json", "spec.json", "process.new", "exit.new"] {
        std::os::unix::fs::symlink(&marker, dir.join(name)).unwrap();
    }
    let handle = f.start("true").await;
    assert_eq!(f.driver.wait(&handle).await.exit_code, 0);
    assert_eq!(std::fs::read_to_string(marker).unwrap(), "untouched");
}

/// Earlier versions have kept the supervisor's files where a task can write.
///
/// Threat: forged-record
#[tokio::test]
async fn a_task_does_not_choose_what_the_agent_kills() {
    let (victim, f) = (Fixture::new(), Fixture::new());
    let running = victim.start("sleep 1000").await;
    let record = victim
        .dir
        .path()
        .join("private/a1/web/supervisor/process.json");
    for dir in ["alloc/private/supervisor", "db/private/supervisor"] {
        let dir = f.root().join(dir);
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::copy(&record, dir.join("process.json")).unwrap();
    }
    let killed = f.driver.remove_orphans(&[]).await;
    victim.driver.destroy(&running).await.unwrap();
    assert_eq!(killed, Ok(0));
}

/// What ends or limits the agent's service must not reach its tasks.
#[tokio::test]
async fn a_task_leaves_the_cgroups_of_the_agent() {
    require!(Root, Cgroups);
    let f = Fixture::new();
    let handle = f.start("cat /proc/self/cgroup; echo; sleep 1000").await;
    f.log_has("\n\n").await;
    let (groups, own) = (f.log("stdout"), format!("/{}.web.scope", handle.alloc));
    let is_own = |line: &str| line.contains("/tumen.slice/") && line.ends_with(&own);
    assert!(groups.lines().any(is_own), "{groups}");
    assert!(f.driver.stats(&handle).await.unwrap().memory_rss.unwrap() > 0);
    f.driver.destroy(&handle).await.unwrap();
}

#[tokio::test]
async fn what_exec_has_started_ends_with_the_task() {
    require!(Root, Cgroups);
    let f = Fixture::new();
    let handle = f.start("sleep 1000").await;
    let (pid, _) = run(&f, &handle, "sleep 60 >/dev/null 2>&1 & echo $!", "").await;
    // A process that has ended has no command line, even before it is reaped.
    let command = || std::fs::read(format!("/proc/{}/cmdline", pid.trim())).unwrap_or_default();
    assert_ne!(command(), b"");
    f.driver.destroy(&handle).await.unwrap();
    assert_eq!(command(), b"");
}
