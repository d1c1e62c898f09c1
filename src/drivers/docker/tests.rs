//! Tests with a real engine. Without one they are skipped with a notice; with `CI=true` they fail.
//! Rare behaviour is simulated by a [`FakeEngine`].

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use super::engine::RESPONSE_TIMEOUT;
use super::fake::FakeEngine;
use super::inspect::Inspect;
use super::*;
use crate::testing::{config, facts, spec};
use tumen_env::Env;
use tumen_rpc::node::{ExecInput, ExecOutput};
use tumen_test_support::{Need, are_met};

/// A driver with its own state directory and allocation.
struct Fixture {
    driver: DockerDriver,
    dir: tempfile::TempDir,
    node: NodeFacts,
    env: Env,
}

const LIMIT: Duration = Duration::from_secs(60);

impl Fixture {
    /// `None` if there is no engine.
    async fn new() -> Option<Self> {
        Self::with(DockerOptions::default()).await
    }

    async fn with(options: DockerOptions) -> Option<Self> {
        if !are_met(&[Need::Docker]) {
            return None;
        }
        let env = Env::real();
        let dir = tempfile::tempdir().unwrap();
        let node = NodeFacts {
            id: tumen_model::NodeId(uuid::Uuid::from_u128(rand::random())),
            ..facts(dir.path())
        };
        let token = CancellationToken::new();
        let driver = DockerDriver::new(env.clock.clone(), options, node.clone(), None, token);
        let found = driver.fingerprint().await;
        assert!(found.healthy, "{}", found.description);
        Some(Self {
            driver,
            dir,
            node,
            env,
        })
    }

    /// A driver for the same node, as after a restart of the agent.
    fn again(&self) -> DockerDriver {
        let (clock, options) = (self.env.clock.clone(), self.driver.inner.options.clone());
        DockerDriver::new(
            clock,
            options,
            self.node.clone(),
            None,
            CancellationToken::new(),
        )
    }

    fn root(&self) -> PathBuf {
        self.dir.path().join("alloc1")
    }

    fn task(&self, json: &str) -> TaskSpec {
        let spec = spec(self.root(), config(NAME, json));
        for dir in [
            spec.dirs.logs(),
            spec.dirs.local.clone(),
            spec.dirs.secrets.clone(),
        ] {
            std::fs::create_dir_all(dir).unwrap();
        }
        spec
    }

    /// A task that runs a script in busybox.
    fn script(&self, script: &str) -> TaskSpec {
        let json = serde_json::json!({
            "image": "local/busybox:1", "command": "sh", "args": ["-c", script]
        });
        self.task(&json.to_string())
    }

    async fn start(&self, spec: TaskSpec) -> TaskHandle {
        let (events, _) = EventSink::new();
        self.driver.start(spec, events).await.unwrap()
    }

    async fn ended(&self, handle: &TaskHandle) -> ExitResult {
        let wait = self.driver.wait(handle);
        timeout(&*self.env.clock, LIMIT, wait).await.unwrap()
    }

    fn log(&self, output: &str) -> String {
        let path = self.root().join(format!("alloc/logs/web.{output}.0"));
        std::fs::read_to_string(path).unwrap_or_default()
    }

    /// Waits until the log contains a text.
    async fn log_has(&self, text: &str) -> String {
        let deadline = Instant::now() + LIMIT;
        loop {
            let log = self.log("stdout");
            if log.contains(text) {
                return log;
            }
            assert!(Instant::now() < deadline, "no {text:?} in {log:?}");
            tokio::task::yield_now().await;
            self.env.clock.sleep(Duration::from_millis(10)).await;
        }
    }

    /// Removes every container of this node.
    async fn clean(self) {
        self.driver.detach().await;
        self.again().remove_orphans(&[]).await.unwrap();
    }
}

macro_rules! fixture {
    () => {
        match Fixture::new().await {
            Some(fixture) => fixture,
            None => return,
        }
    };
}

async fn run(f: &Fixture, handle: &TaskHandle, command: &[&str], stdin: &str) -> (String, i32) {
    let request = ExecRequest {
        command: command.iter().map(|c| (*c).to_string()).collect(),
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

/// A driver for a fake engine.
fn driver_of(fake: &FakeEngine, dir: &tempfile::TempDir) -> DockerDriver {
    let options = DockerOptions {
        endpoint: fake.endpoint(),
        ..DockerOptions::default()
    };
    let clock = Env::real().clock;
    DockerDriver::new(
        clock,
        options,
        facts(dir.path()),
        None,
        CancellationToken::new(),
    )
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_does_not_respond_blocks_nothing() {
    const HOUR: Duration = Duration::from_secs(3600);
    let (fake, dir) = (FakeEngine::new().await, tempfile::tempdir().unwrap());
    let driver = driver_of(&fake, &dir);
    let clock = driver.inner.clock.clone();
    let no_response = "the engine did not respond within 10s";
    let found = timeout(&*clock, HOUR, driver.fingerprint()).await.unwrap();
    assert_eq!(
        (found.healthy, found.description.as_str()),
        (false, no_response)
    );
    let removed = timeout(&*clock, HOUR, driver.remove_orphans(&[]))
        .await
        .unwrap();
    assert_eq!(removed, Err(DriverError::Failed(no_response.to_string())));
    let killed = timeout(&*clock, HOUR, driver.inner.send_signal("c", "SIGHUP")).await;
    assert_eq!(killed, Ok(Err(EngineError::timeout(RESPONSE_TIMEOUT))));
}

#[tokio::test]
async fn a_rootless_engine_has_no_gateway_and_says_what_it_lacks() {
    let (fake, dir) = (FakeEngine::new().await, tempfile::tempdir().unwrap());
    let driver = driver_of(&fake, &dir);
    let respond = |route: &str| match route {
        "GET /info" => {
            let info = r#"{"SecurityOptions": ["name=rootless"], "MemoryLimit": true, "CPUShares": false}"#;
            (200, info.into())
        }
        _ => (
            200,
            r#"{"IPAM": {"Config": [{"Gateway": "172.18.0.1"}]}}"#.into(),
        ),
    };
    let found = fake.serve(respond, driver.fingerprint()).await;
    assert!(
        found.healthy && found.description.contains("no limit of cpu ("),
        "{found:?}"
    );
    let bridge = fake.serve(respond, driver.inner.node_bridge()).await;
    assert_eq!(bridge.unwrap().gateway, None);
}

/// Threat: cleared-link
#[tokio::test]
async fn the_engine_deletes_directories_of_tasks_but_nothing_behind_their_links() {
    let f = fixture!();
    let dirs = f.script("").dirs;
    let other = f.dir.path().join("other");
    std::fs::create_dir_all(other.join("kept")).unwrap();
    for link in [dirs.local.join("link"), f.root().join("link")] {
        std::os::unix::fs::symlink(&other, link).unwrap();
    }
    f.driver.clear(dirs.dir()).await.unwrap();
    assert!(dirs.task.is_file() && dirs.alloc.is_file());
    assert!(other.join("kept").is_dir());
    f.clean().await;
}

/// The path was valid before the pull; a sibling task creates the link during it.
#[tokio::test]
async fn a_link_created_during_a_pull_is_refused() {
    let (fake, dir) = (FakeEngine::new().await, tempfile::tempdir().unwrap());
    let driver = driver_of(&fake, &dir);
    let json = r#"{"image": "i:1", "volumes": ["local/x:/x"]}"#;
    let spec = spec(dir.path().join("a1"), config(NAME, json));
    for dir in [&spec.dirs.local, &spec.dirs.secrets, &spec.dirs.logs()] {
        std::fs::create_dir_all(dir).unwrap();
    }
    let link = spec.dirs.local.join("x");
    let respond = |route: &str| {
        if route.contains("/containers/create") {
            return (404, r#"{"message": "no such image"}"#.into());
        }
        if route.contains("/images/create") {
            std::fs::remove_dir(&link).unwrap();
            std::os::unix::fs::symlink("/", &link).unwrap();
        }
        (200, "{}".into())
    };
    let (events, _) = EventSink::new();
    let started = fake.serve(respond, driver.start(spec, events)).await;
    let why = started.unwrap_err().message;
    assert!(why.ends_with("leads out of its directory"), "{why}");
}

#[tokio::test]
async fn a_task_runs_writes_output_and_ends() {
    let f = fixture!();
    let mut spec = f.script("echo out $A; echo err >&2; echo kept > /local/file; exit 3");
    spec.env = BTreeMap::from([("A".to_string(), "b c".to_string())]);
    let handle = f.start(spec).await;
    let exit = f.ended(&handle).await;
    assert_eq!(
        (exit.exit_code, exit.signal, exit.oom_killed),
        (3, 0, false)
    );
    f.driver.destroy(&handle).await.unwrap();
    assert_eq!(
        (f.log("stdout"), f.log("stderr")),
        ("out b c\n".into(), "err\n".into())
    );
    let kept = std::fs::read_to_string(f.root().join("web/local/file")).unwrap();
    assert_eq!(kept, "kept\n");
    let gone = Inspect::of(&f.driver.inner.engine, container_of(&handle).unwrap().0).await;
    assert!(gone.unwrap_err().is_status(404));
    f.clean().await;
}

/// Each line is in the log once, although the agent restarts while the task writes.
#[tokio::test]
async fn no_output_is_lost_when_the_agent_restarts() {
    let f = fixture!();
    let script = "i=0; while [ $i -lt 3000 ]; do echo line $i; i=$((i+1)); \
                  [ $((i % 100)) = 0 ] && sleep 0.05; done; echo end";
    let handle = f.start(f.script(script)).await;
    let engine = f.driver.inner.engine.clone();
    let started = |engine: Engine, handle: TaskHandle| async move {
        let (container, ..) = container_of(&handle).unwrap();
        Inspect::of(&engine, container)
            .await
            .unwrap()
            .state
            .started_at
    };
    f.log_has("line 200\n").await;
    let mut driver = f.again();
    let before = started(driver.inner.engine.clone(), handle.clone()).await;
    f.driver.detach().await;
    drop(engine);
    for mark in ["line 800\n", "line 1900\n"] {
        driver.recover(&handle).await.unwrap();
        f.log_has(mark).await;
        driver.detach().await;
        driver = f.again();
    }
    driver.recover(&handle).await.unwrap();
    let exit = timeout(&*f.env.clock, LIMIT, driver.wait(&handle))
        .await
        .unwrap();
    assert_eq!(exit, ExitResult::default());
    assert_eq!(
        started(driver.inner.engine.clone(), handle.clone()).await,
        before
    );
    driver.destroy(&handle).await.unwrap();
    let expected: String = (0..3000).map(|i| format!("line {i}\n")).collect();
    assert!(
        f.log("stdout") == expected + "end\n",
        "the log has missing or duplicate lines"
    );
    f.clean().await;
}

#[tokio::test]
async fn a_task_above_its_memory_limit_is_oom_killed() {
    let f = fixture!();
    let mut spec = f.script("x=a; while true; do x=$x$x; done");
    spec.resources.memory_mb = 16;
    let handle = f.start(spec).await;
    let exit = f.ended(&handle).await;
    assert!(exit.oom_killed, "{exit:?}");
    assert_eq!(exit.err.as_deref(), Some("OOM Killed"));
    f.clean().await;
}

#[tokio::test]
async fn a_stop_sends_a_signal_waits_and_kills() {
    let f = fixture!();
    let script = "trap 'echo got it; exit 7' USR1; echo ready; while true; do sleep 0.1; done";
    let handle = f.start(f.script(script)).await;
    f.log_has("ready").await;
    f.driver.stop(&handle, "SIGUSR1", LIMIT).await.unwrap();
    assert_eq!(f.ended(&handle).await.exit_code, 7);
    f.driver.destroy(&handle).await.unwrap();
    assert!(f.log("stdout").ends_with("got it\n"));

    let script = "trap '' TERM; echo deaf; while true; do sleep 0.1; done";
    let handle = f.start(f.script(script)).await;
    f.log_has("deaf").await;
    f.driver
        .stop(&handle, "", Duration::from_secs(1))
        .await
        .unwrap();
    assert_eq!(f.ended(&handle).await.exit_code, 137);
    f.driver
        .stop(&handle, "", Duration::from_secs(1))
        .await
        .unwrap();
    f.clean().await;
}

#[tokio::test]
async fn a_kill_from_outside_is_detected_at_once() {
    let f = fixture!();
    let handle = f.start(f.script("sleep 1000")).await;
    let (container, ..) = container_of(&handle).unwrap();
    f.driver
        .inner
        .send_signal(container, "SIGKILL")
        .await
        .unwrap();
    let soon = timeout(
        &*f.env.clock,
        Duration::from_secs(5),
        f.driver.wait(&handle),
    )
    .await;
    assert_eq!(
        soon.unwrap().err.unwrap(),
        "Docker container exited with non-zero exit code: 137"
    );
    f.clean().await;
}

/// As at the timeout of a check. An agent that cannot kill processes of the engine uses a script.
#[tokio::test]
async fn a_command_that_is_given_up_ends_with_its_children() {
    let f = fixture!();
    let handle = f.start(f.script("sleep 1000")).await;
    let start = async || {
        let script = "sleep 777 & echo $TUMEN_COMMAND_ID; sleep 777; echo";
        let request = ExecRequest {
            command: ["sh", "-c", script].map(str::to_string).to_vec(),
            tty: false,
        };
        let mut stream = f.driver.exec(&handle, request).await.unwrap();
        let Some(ExecOutput::Stdout(id)) = stream.output.recv().await else {
            panic!("no output");
        };
        let mark = format!("TUMEN_COMMAND_ID={}", String::from_utf8_lossy(&id).trim());
        (stream, mark)
    };
    let all_end = async || {
        let wait = [
            "sh",
            "-c",
            "while ps | grep -q 'sleep 77[7]'; do sleep 0.05; done",
        ];
        let ended = timeout(&*f.env.clock, LIMIT, run(&f, &handle, &wait, "")).await;
        ended.unwrap();
    };
    drop(start().await);
    all_end().await;

    let (_stream, mark) = start().await;
    let (engine, container) = (&f.driver.inner.engine, container_of(&handle).unwrap().0);
    let docker = engine.api().unwrap();
    let killed = abandoned::kill_from_inside(engine, &docker, container, &mark).await;
    killed.unwrap();
    all_end().await;
    f.clean().await;
}

#[tokio::test]
async fn the_network_of_the_node_is_removed_by_an_agent_that_stops() {
    let f = fixture!();
    let (inner, later) = (&f.driver.inner, f.again());
    let name = inner.node_bridge().await.unwrap().name;
    // The agent has cancelled all its tasks by then.
    inner.tasks.token().cancel();
    f.driver.detach().await;
    let found = later.inner.network_info(&name).await;
    assert!(found.is_err_and(|error| error.is_status(404)));

    later.inner.node_bridge().await.unwrap();
    commands::remove_task_containers(&[f.node.id])
        .await
        .unwrap();
    let found = later.inner.network_info(&name).await;
    assert!(found.is_err_and(|error| error.is_status(404)));
}

#[tokio::test]
async fn exec_returns_output_and_exit_codes() {
    let f = fixture!();
    let handle = f.start(f.script("sleep 1000")).await;
    let echo = run(&f, &handle, &["sh", "-c", "cat; echo e >&2; exit 5"], "in").await;
    assert_eq!(echo.1, 5);
    assert!(echo.0.contains("in") && echo.0.contains("e\n"), "{echo:?}");
    let missing = run(&f, &handle, &["nosuch"], "").await;
    assert_eq!(missing.1, 126);
    assert!(missing.0.contains("executable file not found"));

    let request = ExecRequest {
        command: vec!["sh".to_string()],
        tty: true,
    };
    let mut stream = f.driver.exec(&handle, request).await.unwrap();
    let resize = ExecInput::Resize {
        width: 111,
        height: 33,
    };
    stream.input.send(resize).await.unwrap();
    let typed = ExecInput::Stdin("stty size; exit 4\n".into());
    stream.input.send(typed).await.unwrap();
    let mut screen = String::new();
    let code = loop {
        match stream.output.recv().await.unwrap() {
            ExecOutput::Stdout(data) | ExecOutput::Stderr(data) => {
                screen.push_str(&String::from_utf8_lossy(&data));
            }
            ExecOutput::Exited(code) => break code,
            ExecOutput::Failed(why) => panic!("{why}"),
        }
    };
    assert_eq!(code, 4);
    assert!(screen.contains("33 111"), "{screen:?}");
    f.clean().await;
}

#[tokio::test]
async fn a_running_task_has_resource_usage() {
    let f = fixture!();
    let handle = f.start(f.script("while true; do :; done")).await;
    let stats = f.driver.stats(&handle).await.unwrap();
    assert!(stats.memory_usage.unwrap() > 0);
    assert!(stats.cpu_percent.unwrap() > 1.0, "{stats:?}");
    f.clean().await;
}

#[tokio::test]
async fn a_missing_image_is_explained() {
    let f = fixture!();
    // Port 1 refuses every connection, so no registry is needed.
    let spec = f.task(r#"{"image": "127.0.0.1:1/missing:1"}"#);
    let (events, mut received) = EventSink::new();
    let error = f.driver.start(spec, events).await.unwrap_err();
    assert!(error.recoverable);
    let start = "Failed to pull `127.0.0.1:1/missing:1`: Error response from daemon: ";
    assert!(error.message.starts_with(start), "{error}");
    assert!(
        error
            .message
            .contains("registry 127.0.0.1:1 cannot be reached"),
        "{error}"
    );
    assert_eq!(received.recv().await.unwrap().message, "Downloading image");
    f.clean().await;
}

#[tokio::test]
async fn a_missing_command_leaves_no_container() {
    let f = fixture!();
    let (events, _) = EventSink::new();
    let spec = f.task(r#"{"image": "local/busybox:1", "command": "/nosuch"}"#);
    let error = f.driver.start(spec, events).await.unwrap_err();
    assert!(
        error.message.contains("no such file or directory"),
        "{error}"
    );
    let id = f.node.id.to_string();
    let left = inspect::labelled(&f.driver.inner.engine, labels::NODE, &id).await;
    assert!(left.unwrap().is_empty());
    f.clean().await;
}

#[tokio::test]
async fn containers_with_the_same_name_are_taken_over_removed_or_refused() {
    let f = fixture!();
    let spec = f.script("sleep 1000");
    let first = f.start(spec.clone()).await;
    // An agent died before it saved the handle, so the next one starts the same task.
    let later = f.again();
    let (events, _) = EventSink::new();
    let same = later.start(spec.clone(), events).await.unwrap();
    assert_eq!(same.state, first.state);

    // A container that has ended is removed.
    let (container, ..) = container_of(&same).unwrap();
    later.inner.send_signal(container, "SIGKILL").await.unwrap();
    later.wait(&same).await;
    let (events, _) = EventSink::new();
    let next = later.start(spec.clone(), events).await.unwrap();
    assert_ne!(next.state, first.state);

    // A container of another node is an error.
    let stranger = Fixture::new().await.unwrap();
    let (events, _) = EventSink::new();
    let error = stranger.driver.start(spec, events).await.unwrap_err();
    assert!(
        !error.recoverable && error.message.contains("is taken by a container"),
        "{error}"
    );
    assert_eq!(stranger.driver.remove_orphans(&[]).await.unwrap(), 0);
    let (container, ..) = container_of(&next).unwrap();
    assert!(
        Inspect::of(&later.inner.engine, container)
            .await
            .unwrap()
            .state
            .running
    );
    later.detach().await;
    stranger.clean().await;
    f.clean().await;
}

#[tokio::test]
async fn only_orphaned_containers_are_removed() {
    let f = fixture!();
    let live = f.start(f.script("sleep 1000")).await;
    let lost = f.start(f.script("sleep 1000")).await;
    let later = f.again();
    assert_eq!(
        later
            .remove_orphans(std::slice::from_ref(&live))
            .await
            .unwrap(),
        1
    );
    later.recover(&live).await.unwrap();
    let error = later.recover(&lost).await.unwrap_err();
    assert!(matches!(error, DriverError::NotFound(_)), "{error}");
    later.detach().await;
    f.clean().await;
}
