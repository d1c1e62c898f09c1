//! Starts, finds, stops and garbage-collects the allocations on this node.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use tumen_env::TaskSet as Tasks;
use tumen_env::files::alloc_fs::FsError;
use tumen_model::scheduling::disk_data::DataNeed;
use tumen_model::{
    AllocClientStatus, AllocId, AllocUpdate, AllocatedPort, Allocation, Index, Namespace, Timestamp,
};

use super::disk_data::{self, DataMove};
use super::runner::{AllocCommand, AllocRunner, AllocState, ClientContext, INBOX_MAX};
use crate::state_db::AllocRecord;
use tumen_drivers::KnownNetwork;

/// The runners of all allocations that have a directory on this node. Cloning shares them.
#[derive(Clone)]
pub struct AllocManager {
    context: ClientContext,
    tasks: Tasks,
    runners: Arc<Mutex<BTreeMap<AllocId, RunnerHandle>>>,
    /// How many finished allocations keep their directories.
    finished_max: usize,
    /// Locked while the oldest ones are deleted. If many allocations end at once, each would
    /// otherwise delete the same ones.
    collecting: Arc<tokio::sync::Mutex<()>>,
    /// Set by [`remove_all`](Self::remove_all), and read while `runners` is locked.
    is_closed: Arc<AtomicBool>,
}

/// Why an allocation was not garbage-collected.
#[derive(Debug, thiserror::Error)]
pub enum NotCollected {
    #[error("still runs, or its final status is not yet reported")]
    Unfinished,
    #[error("has the only copy of data that a replacement is to take over")]
    NeededData,
}

#[derive(Clone)]
struct RunnerHandle {
    commands: mpsc::Sender<AllocCommand>,
    state: watch::Receiver<AllocState>,
    alloc: Arc<Allocation>,
    network: KnownNetwork,
    /// Whether the servers have listed the allocation since the agent was started.
    confirmed: bool,
}

impl RunnerHandle {
    fn is_finished(&self) -> bool {
        self.state.borrow().finished
    }
}

impl AllocManager {
    /// A manager without allocations. Its runners end when the token of `tasks` is cancelled, and
    /// leave their processes running.
    pub fn new(context: ClientContext, tasks: Tasks, finished_max: u32) -> Self {
        Self {
            context,
            tasks,
            runners: Arc::default(),
            finished_max: usize::try_from(finished_max).unwrap_or(usize::MAX),
            collecting: Arc::default(),
            is_closed: Arc::default(),
        }
    }

    /// The `alloc_modify_index` of every allocation here.
    pub fn existing(&self) -> BTreeMap<AllocId, Index> {
        let runners = self.runners.lock();
        let index =
            |(id, runner): (&AllocId, &RunnerHandle)| (*id, runner.alloc.alloc_modify_index);
        runners.iter().map(index).collect()
    }

    /// The state of an allocation.
    pub fn state(&self, id: AllocId) -> Option<AllocState> {
        let runners = self.runners.lock();
        runners.get(&id).map(|runner| runner.state.borrow().clone())
    }

    /// How many allocations are not finished.
    pub fn unfinished(&self) -> usize {
        let runners = self.runners.lock();
        runners.values().filter(|r| !r.is_finished()).count()
    }

    /// The states of the allocations that are not finished.
    pub fn unfinished_states(&self) -> Vec<AllocState> {
        let runners = self.runners.lock();
        let unfinished = runners.values().filter(|r| !r.is_finished());
        unfinished.map(|r| r.state.borrow().clone()).collect()
    }

    /// The namespace of the allocation whose tasks share a network in which they have this address.
    pub fn namespace_at(&self, address: &str) -> Option<Namespace> {
        let runners = self.runners.lock();
        let mut unfinished = runners.values().filter(|r| !r.is_finished());
        let has_address = |runner: &&RunnerHandle| {
            let network = runner.network.lock();
            network
                .as_ref()
                .is_some_and(|n| n.address == address || n.address_ipv6 == address)
        };
        unfinished
            .find(has_address)
            .map(|r| r.alloc.namespace.clone())
    }

    /// The allocations that must stop when no server responds, and after how long.
    pub fn stop_on_client_after(&self) -> Vec<(AllocId, Duration)> {
        let limit = |alloc: &Allocation| alloc.task_group()?.disconnect?.stop_on_client_after;
        let runners = self.runners.lock();
        let unfinished = runners.iter().filter(|(_, r)| !r.is_finished());
        unfinished
            .filter_map(|(id, r)| Some((*id, limit(&r.alloc)?)))
            .collect()
    }

    /// Sends a command. Returns `false` if there is no such allocation, or if it is finished or
    /// busy.
    pub fn send(&self, id: AllocId, command: AllocCommand) -> bool {
        let runners = self.runners.lock();
        runners
            .get(&id)
            .is_some_and(|runner| runner.commands.try_send(command).is_ok())
    }

    /// Starts a new allocation.
    pub fn start(&self, alloc: Arc<Allocation>) {
        self.run(AllocRecord::new(alloc), true);
    }

    /// Restores a saved allocation. Tasks that no longer run are started only once the servers list
    /// the allocation: they may have replaced it meanwhile.
    pub fn restore(&self, record: AllocRecord) {
        self.run(record, false);
    }

    fn run(&self, record: AllocRecord, confirmed: bool) {
        let alloc = record.alloc.clone();
        if alloc.task_group().is_none() {
            tracing::error!(
                target: "client", alloc_id = %alloc.id, group = %alloc.group,
                "the allocation's group is not in its job; it cannot run"
            );
            return self.report_not_running(&alloc, AllocClientStatus::Failed);
        }
        let predecessors = self.predecessors_finished(&alloc);
        let (commands, inbox) = mpsc::channel(INBOX_MAX);
        let token = self.tasks.token().child_token();
        let (progress, waits_for) = watch::channel(String::new());
        let data = DataMove::new(self.context.clone(), alloc.clone(), progress);
        let prepared = async move {
            predecessors.await;
            data.run().await
        };
        let context = self.context.clone();
        let (runner, state) = AllocRunner::new(context, record, confirmed, waits_for, token);
        let manager = self.clone();
        let name = format!("allocation {}", alloc.id.short());
        let handle = RunnerHandle {
            commands,
            state,
            alloc,
            network: runner.network.clone(),
            confirmed,
        };
        {
            let mut runners = self.runners.lock();
            if self.is_closed.load(Ordering::SeqCst) {
                return;
            }
            runners.insert(handle.alloc.id, handle);
        }
        self.tasks.spawn(name, async move {
            runner.run(inbox, prepared).await;
            let token = manager.tasks.token();
            token.run_until_cancelled(manager.collect_oldest()).await;
        });
    }

    /// Passes the servers' new version of an allocation to its runner. Returns `false` if that was
    /// busy.
    pub fn update(&self, alloc: Arc<Allocation>) -> bool {
        let mut runners = self.runners.lock();
        let Some(runner) = runners.get_mut(&alloc.id) else {
            return true;
        };
        // The servers restored an older snapshot, and the runner has ended and cannot report again.
        if !alloc.is_client_terminal()
            && self.context.alloc_sync.has_delivered(alloc.id)
            && let Some(update) = &runner.state.borrow().final_update
        {
            self.context.alloc_sync.update(update.clone());
        }
        let update = AllocCommand::Update(alloc.clone());
        let sent = runner.commands.try_send(update);
        // A busy runner gets the update again, because its old index is kept. One that has ended
        // needs no update.
        let received = !matches!(sent, Err(mpsc::error::TrySendError::Full(_)));
        if received {
            runner.alloc = alloc;
        }
        received
    }

    /// Confirms to restored allocations that the servers still list them. Allocations that the
    /// servers have marked as unknown are reported again. Call it after [`AllocManager::update`].
    /// Returns `false` if a runner was busy.
    pub fn confirm(&self, listed: &[Arc<Allocation>]) -> bool {
        let mut runners = self.runners.lock();
        let mut received = true;
        for alloc in listed {
            let Some(runner) = runners.get_mut(&alloc.id) else {
                continue;
            };
            if !runner.confirmed {
                runner.confirmed = runner.commands.try_send(AllocCommand::Confirm).is_ok();
                received &= runner.confirmed || runner.is_finished();
            }
            if alloc.client_status == AllocClientStatus::Unknown {
                // A busy runner has something new to report anyway.
                drop(runner.commands.try_send(AllocCommand::ReportAgain));
            }
        }
        received
    }

    /// Reports the status of an allocation that has no runner and will not get one.
    pub fn report_not_running(&self, alloc: &Allocation, status: AllocClientStatus) {
        self.context.alloc_sync.update(AllocUpdate {
            id: alloc.id,
            client_status: status,
            client_description: "the client does not know this allocation any more".to_string(),
            task_states: alloc.task_states.clone(),
            healthy: None,
            network: None,
            data: None,
        });
    }

    /// Completes once the allocation's predecessor, those that it preempts and all users of its ports
    /// are finished.
    fn predecessors_finished(&self, alloc: &Allocation) -> impl Future<Output = ()> + use<> {
        let needs = |port: &AllocatedPort| {
            let mut own = alloc.resources.ports.iter();
            own.any(|p| p.value == port.value && p.host_ip == port.host_ip)
        };
        let blocks = |other: &Allocation| {
            other.id != alloc.id
                && (Some(other.id) == alloc.previous
                    || alloc.preempted.contains(&other.id)
                    || other.resources.ports.iter().any(needs))
        };
        let runners = self.runners.lock();
        let blocking = runners.values().filter(|runner| blocks(&runner.alloc));
        let states: Vec<_> = blocking.map(|runner| runner.state.clone()).collect();
        async move {
            for mut state in states {
                // An error means that the runner has ended.
                drop(state.wait_for(|s| s.finished).await);
            }
        }
    }

    /// Stops an allocation and deletes everything about it, in the background.
    pub fn remove(&self, id: AllocId) {
        let manager = self.clone();
        let name = format!("remove {}", id.short());
        self.tasks.spawn(name, async move {
            manager.stop(id).await;
            manager.delete(id).await;
        });
    }

    /// Stops all allocations and deletes everything about them. None is started afterwards: nobody
    /// would stop it.
    pub async fn remove_all(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        let ids: Vec<_> = self.runners.lock().keys().copied().collect();
        for id in &ids {
            self.send(*id, AllocCommand::Stop);
        }
        for id in ids {
            self.stop(id).await;
            self.delete(id).await;
        }
    }

    async fn stop(&self, id: AllocId) {
        let Some(mut runner) = self.runners.lock().get(&id).cloned() else {
            return;
        };
        // An error means that the runner has ended, here and below.
        drop(runner.commands.send(AllocCommand::Stop).await);
        drop(runner.state.wait_for(|s| s.finished).await);
    }

    /// Deletes the directory and the saved state of a finished allocation.
    async fn delete(&self, id: AllocId) {
        let (fs, dir) = (&self.context.fs, self.context.alloc_dirs.of(id));
        let mut removed = fs.remove_all(&dir.whole()).await;
        if let Err(FsError::Io { source, .. }) = &removed
            && source.kind() == io::ErrorKind::PermissionDenied
        {
            self.let_drivers_clear(id).await;
            removed = fs.remove_all(&dir.whole()).await;
        }
        let removed = removed.and(fs.remove_all(&dir.private().whole()).await);
        if let Err(error) = removed {
            tracing::warn!(
                target: "client.gc", alloc_id = %id, error = &error as &dyn std::error::Error,
                "could not delete the allocation directory"
            );
        }
        if let Err(error) = self.context.state_db.remove(id).await {
            tracing::warn!(
                target: "client.gc", alloc_id = %id, error = &error as &dyn std::error::Error,
                "could not delete the saved allocation"
            );
        }
        self.runners.lock().remove(&id);
    }

    /// Lets the drivers of an allocation delete what its tasks have written as other users.
    async fn let_drivers_clear(&self, id: AllocId) {
        let alloc = self
            .runners
            .lock()
            .get(&id)
            .map(|runner| runner.alloc.clone());
        let group = alloc.as_ref().and_then(|alloc| alloc.task_group());
        let dir = self.context.alloc_dirs.of(id);
        for (name, driver) in self.context.drivers.iter() {
            let is_used = group.is_some_and(|group| group.drivers().any(|used| used == *name));
            if is_used && let Err(error) = driver.clear(&dir).await {
                tracing::warn!(
                    target: "client.gc", alloc_id = %id, driver = name, %error,
                    "could not delete the files of other users"
                );
            }
        }
    }

    /// The finished allocations, in the order in which they ended.
    fn finished(&self) -> Vec<AllocId> {
        let ended_at = |state: &AllocState| {
            let ends = state.task_states.values().map(|s| s.finished_at);
            ends.max().unwrap_or(Timestamp::UNSET)
        };
        let runners = self.runners.lock();
        let finished = runners.iter().filter(|(_, r)| r.is_finished());
        let mut finished: Vec<_> = finished
            .map(|(id, runner)| (ended_at(&runner.state.borrow()), *id))
            .collect();
        finished.sort();
        finished.into_iter().map(|(_, id)| id).collect()
    }

    /// Deletes the oldest finished allocations beyond those that may stay.
    async fn collect_oldest(&self) {
        let _collecting = self.collecting.lock().await;
        let finished = self.finished();
        let excess = finished.len().saturating_sub(self.finished_max);
        self.collect_unneeded(finished.into_iter().take(excess))
            .await;
    }

    /// Deletes every allocation that the servers know to be finished, unless its data is needed.
    pub async fn collect_all(&self) {
        self.collect_unneeded(self.finished().into_iter()).await;
    }

    async fn collect_unneeded(&self, ids: impl Iterator<Item = AllocId>) {
        for id in ids {
            if let Ok(None) = self.data_need(id).await {
                self.delete(id).await;
            }
        }
    }

    /// Deletes the allocation that an operator names, also with data that was left behind.
    pub async fn collect(&self, id: AllocId) -> Result<(), NotCollected> {
        if self.data_need(id).await? == Some(DataNeed::Awaited) {
            return Err(NotCollected::NeededData);
        }
        self.delete(id).await;
        Ok(())
    }

    /// Whether the data of an allocation is needed. It must be finished, and the servers must know
    /// that; otherwise they would start it here again.
    async fn data_need(&self, id: AllocId) -> Result<Option<DataNeed>, NotCollected> {
        let runner = self.runners.lock().get(&id).cloned();
        let runner =
            runner.filter(|r| r.is_finished() && self.context.alloc_sync.has_delivered(id));
        let runner = runner.ok_or(NotCollected::Unfinished)?;
        Ok(disk_data::need(&self.context, &runner.alloc).await)
    }
}
