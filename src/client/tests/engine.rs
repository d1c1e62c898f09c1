//! The client while the container engine is unavailable or does not respond.

use super::*;
use tumen_drivers::TaskPaths;
use tumen_drivers::{
    DriverError, DriverFingerprint, EventSink, ExecRequest, ExitResult, StartError, TaskDirs,
    TaskHandle, TaskSpec,
};
use tumen_rpc::node::{ExecStream, TaskStats};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    None,
    /// Stops and removals fail.
    Unavailable,
    /// Removals succeed, but no response arrives.
    NoResponse,
}

/// The mock driver with an engine that outlives the agent and can be unavailable.
struct Engine {
    mock: Arc<dyn Driver>,
    outage: watch::Sender<Outage>,
    /// The number of requests that failed or got no response.
    failed: watch::Sender<u32>,
}

impl Engine {
    /// A node with such an engine.
    fn node(seed: u64) -> (TestNode, Arc<Self>) {
        let mut node = TestNode::new(seed);
        let engine = Arc::new(Self {
            mock: node.driver.clone(),
            outage: watch::Sender::new(Outage::None),
            failed: watch::Sender::new(0),
        });
        node.driver = engine.clone();
        (node, engine)
    }

    async fn until_failed(&self, times: u32) {
        let mut failed = self.failed.subscribe();
        failed.wait_for(|n| *n >= times).await.unwrap();
    }

    fn check(&self) -> Result<(), DriverError> {
        if *self.outage.borrow() != Outage::Unavailable {
            return Ok(());
        }
        self.failed.send_modify(|n| *n += 1);
        Err(DriverError::Failed("the engine is unavailable".to_string()))
    }
}

impl Driver for Engine {
    fn name(&self) -> &'static str {
        self.mock.name()
    }

    fn fingerprint(&self) -> BoxFuture<'_, DriverFingerprint> {
        self.mock.fingerprint()
    }

    fn paths(&self, dirs: &TaskDirs) -> TaskPaths {
        self.mock.paths(dirs)
    }

    fn start(
        &self,
        spec: TaskSpec,
        events: EventSink,
    ) -> BoxFuture<'_, Result<TaskHandle, StartError>> {
        self.mock.start(spec, events)
    }

    /// The mock driver would start a task that it does not know; an engine does not.
    fn recover<'a>(&'a self, handle: &'a TaskHandle) -> BoxFuture<'a, Result<(), DriverError>> {
        async move { self.mock.stats(handle).await.map(drop) }.boxed()
    }

    fn wait<'a>(&'a self, handle: &'a TaskHandle) -> BoxFuture<'a, ExitResult> {
        self.mock.wait(handle)
    }

    fn stop<'a>(
        &'a self,
        handle: &'a TaskHandle,
        signal: &'a str,
        kill_timeout: Duration,
    ) -> BoxFuture<'a, Result<(), DriverError>> {
        async move {
            self.check()?;
            self.mock.stop(handle, signal, kill_timeout).await
        }
        .boxed()
    }

    fn signal<'a>(
        &'a self,
        handle: &'a TaskHandle,
        signal: &'a str,
    ) -> BoxFuture<'a, Result<(), DriverError>> {
        self.mock.signal(handle, signal)
    }

    fn destroy<'a>(&'a self, handle: &'a TaskHandle) -> BoxFuture<'a, Result<(), DriverError>> {
        async move {
            self.check()?;
            self.mock.destroy(handle).await?;
            if *self.outage.borrow() == Outage::NoResponse {
                self.failed.send_modify(|n| *n += 1);
                std::future::pending::<()>().await;
            }
            Ok(())
        }
        .boxed()
    }

    fn stats<'a>(
        &'a self,
        handle: &'a TaskHandle,
    ) -> BoxFuture<'a, Result<TaskStats, DriverError>> {
        self.mock.stats(handle)
    }

    fn exec<'a>(
        &'a self,
        handle: &'a TaskHandle,
        request: ExecRequest,
    ) -> BoxFuture<'a, Result<ExecStream, DriverError>> {
        self.mock.exec(handle, request)
    }

    fn remove_orphans<'a>(
        &'a self,
        live: &'a [TaskHandle],
    ) -> BoxFuture<'a, Result<usize, DriverError>> {
        self.mock.remove_orphans(live)
    }

    fn detach(&self) -> BoxFuture<'_, ()> {
        self.mock.detach()
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_stop_is_repeated_until_the_engine_is_available() {
    let (node, engine) = Engine::node(21);
    let (_client, _token) = node.start_client().await;
    let web = alloc(1, "service", json!({}));
    node.servers.place(web.clone());
    let servers = &node.servers;
    node.until(web.id, AllocClientStatus::Running).await;

    engine.outage.send_replace(Outage::Unavailable);
    servers.place(stopped(&web));
    engine.until_failed(2).await; // a stop and a removal
    engine.outage.send_replace(Outage::None);
    node.until(web.id, AllocClientStatus::Complete).await;
}

/// The container is gone, and only the client's saved state shows how it ended.
#[tokio::test(start_paused = true)]
async fn batch_work_that_completed_just_before_a_crash_does_not_run_again() {
    let (node, engine) = Engine::node(22);
    let (client, token) = node.start_client().await;
    let work = alloc(1, "batch", json!({"run_for": "5s"}));
    node.servers.place(work.clone());
    let servers = &node.servers;
    node.until(work.id, AllocClientStatus::Running).await;
    let begun = || {
        servers.state.lock().updates[&work.id]
            .task_states
            .get("t")
            .unwrap()
            .started_at
    };
    let first = begun();
    engine.outage.send_replace(Outage::NoResponse);
    engine.until_failed(1).await;
    token.cancel();
    client.detach().await;
    node.store.crash();

    engine.outage.send_replace(Outage::None);
    let (_client, _token) = node.start_client().await;
    node.until(work.id, AllocClientStatus::Complete).await;
    assert_eq!(begun(), first);
}
