//! A Raft log for tests: a single server that applies every command at once, in memory.

use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::raft_log::RaftLog;
use tumen_consensus::{Leadership, ProposeError, ReadError};
use tumen_model::level::EncodeError;
use tumen_model::{ClusterView, Index};
use tumen_rpc::api::RaftView;
use tumen_state::{Applied, Change, Command, Store};

/// The log of a single server.
pub(crate) struct SingleNodeLog {
    store: Store,
    next: Mutex<Index>,
    leadership: watch::Sender<Leadership>,
    /// Whether plans wait, and how many do.
    held_plans: watch::Sender<(bool, usize)>,
}

impl SingleNodeLog {
    /// A log whose server is the leader.
    pub(crate) fn leading() -> Self {
        let leadership = Leadership {
            term: 1,
            leader: None,
            is_leader: true,
        };
        Self {
            store: Store::new(),
            next: Mutex::new(1),
            leadership: watch::Sender::new(leadership),
            held_plans: watch::Sender::default(),
        }
    }

    /// Lets plans wait until [`release_plans`](Self::release_plans).
    pub(crate) fn hold_plans(&self) {
        self.held_plans.send_modify(|(held, _)| *held = true);
    }

    /// Applies the waiting plans as soon as there are this many.
    pub(crate) async fn release_plans(&self, count: usize) {
        let mut held = self.held_plans.subscribe();
        let waiting = held.wait_for(|(_, waiting)| *waiting == count);
        assert!(waiting.await.is_ok(), "the log exists");
        self.held_plans.send_replace((false, 0));
    }

    /// Starts a new term, as leader or as follower.
    pub(crate) fn lead(&self, leads: bool) {
        self.leadership.send_modify(|l| {
            l.term += 1;
            l.is_leader = leads;
        });
    }
}

impl RaftLog for SingleNodeLog {
    fn propose(&self, mut command: Command) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        Box::pin(async move {
            if !self.leadership.borrow().is_leader {
                return Err(ProposeError::NotLeader { hint: None });
            }
            if matches!(command.change, Change::ApplyPlan { .. }) {
                self.held_plans
                    .send_modify(|(held, waiting)| *waiting += usize::from(*held));
                let mut held = self.held_plans.subscribe();
                assert!(held.wait_for(|(held, _)| !held).await.is_ok());
            }
            command.level = command.level.max(self.store.snapshot().level());
            // Commands are encoded and decoded as in a real log.
            let mut command = command;
            command.level = command.level.max(self.store.snapshot().level());
            let bytes = command.encode().map_err(|error| match error {
                EncodeError::NeedsLevel(level) => ProposeError::NeedsLevel(level),
                EncodeError::Postcard(error) => panic!("{error}"),
            })?;
            let command = Command::decode(&bytes).expect("encoded commands can be decoded");
            let mut next = self.next.lock();
            let index = *next;
            *next += 1;
            Ok(self.store.apply(index, &command))
        })
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<Index, ReadError>> {
        Box::pin(async move {
            if self.leadership.borrow().is_leader {
                Ok(self.store.snapshot().index())
            } else {
                Err(ReadError::NotLeader { hint: None })
            }
        })
    }

    fn store(&self) -> &Store {
        &self.store
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn last_contact(&self) -> Duration {
        Duration::ZERO
    }

    fn failed(&self) -> Option<String> {
        None
    }

    fn view(&self) -> RaftView {
        RaftView::default()
    }
}
