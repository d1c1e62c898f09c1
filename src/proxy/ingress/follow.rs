//! Keeps the routes up to date with the services, the hosts of namespaces, and the operator's file.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::future::BoxFuture;
use futures_util::stream::unfold;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;

use super::changes::Changes;
use super::owners::Owners;
use crate::routes::{Definitions, Entry, Problem, RouteTable, Routes};
use tumen_env::Env;
use tumen_model::JobKey;
use tumen_rpc::api::{Api, read};

/// What the routes of an ingress are made from.
pub(super) struct Sources {
    pub(super) env: Env,
    pub(super) api: Arc<dyn Api>,
    pub(super) file: watch::Receiver<Definitions>,
    /// The entry points for TCP and for UDP.
    pub(super) tcp: Vec<Entry>,
    pub(super) udp: Vec<Entry>,
}

impl Sources {
    /// There are no routes until the services and the hosts of the namespaces are known.
    pub(super) async fn follow(mut self, routes: watch::Sender<Arc<Routes>>) {
        let clock = self.env.clock.clone();
        let mut table = RouteTable::new(self.tcp.clone());
        table.set_file(self.file.borrow_and_update().clone());
        let mut changes = Changes::new(&self.env, self.api.clone(), read::services(None));
        // First, since it shows that the servers know this node: see `Owners`.
        table.set_instances(&changes.next().await, Some(clock.now()));
        let mut owners = Owners::new(&self.env, self.api.clone());
        table.set_owners(owners.next().await);
        // As streams, neither read begins anew when the other one ends.
        let services = unfold(changes, async |mut of| Some((of.next().await, of)));
        let hosts = unfold(owners, async |mut of| Some((of.next().await, of)));
        let (mut services, mut hosts) = (pin!(services), pin!(hosts));
        let (mut missing, mut reported) = (BTreeMap::new(), BTreeSet::new());
        loop {
            let current = Arc::new(table.routes());
            routes.send_replace(current.clone());
            reported = self.report(&current, &reported);
            let jobs = table.missing_jobs();
            missing.retain(|job, _| jobs.contains(job));
            for job in jobs {
                missing
                    .entry(job)
                    .or_insert_with_key(|job| self.until_stopped(job));
            }
            let expiry = table.next_expiry();
            let expired = async {
                match expiry {
                    Some(at) => clock.sleep(at.saturating_duration_since(clock.now())).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                Some(new) = hosts.next() => table.set_owners(new),
                Ok(()) = self.file.changed() => table.set_file(self.file.borrow_and_update().clone()),
                () = expired => table.expire(clock.now()),
                job = first_stopped(&mut missing) => table.forget_job(&job),
                Some(new) = services.next() => table.set_instances(&new, Some(clock.now())),
            }
        }
    }

    /// Returns once a job is not meant to run, or the servers do not tell: older ones cannot.
    fn until_stopped(&self, job: &JobKey) -> BoxFuture<'static, ()> {
        let read = read::job_is_meant_to_run(job.clone());
        let mut changes = Changes::new(&self.env, self.api.clone(), read);
        async move {
            loop {
                match changes.try_next().await {
                    Ok(true) => {}
                    Err(error) if !super::owners::is_refusal(&error) => {
                        changes.wait_after(&error).await
                    }
                    _ => return,
                }
            }
        }
        .boxed()
    }

    /// Logs which tags have no effect, once for each, and returns them all.
    fn report(&self, routes: &Routes, before: &BTreeSet<Problem>) -> BTreeSet<Problem> {
        let mut problems = routes.without_entry_point(&self.tcp, &self.udp);
        problems.extend(routes.problems.iter().cloned());
        for problem in problems.difference(before) {
            tracing::warn!(
                target: "ingress", service = %problem.service, namespace = %problem.namespace,
                reason = %problem.reason, "the tags of a service have a problem"
            );
        }
        problems
    }
}

/// Removes the first job whose wait ends, and returns it. Cancel-safe.
async fn first_stopped(waits: &mut BTreeMap<JobKey, BoxFuture<'static, ()>>) -> JobKey {
    poll_fn(|cx| {
        let mut ended = waits.extract_if(.., |_, wait| wait.poll_unpin(cx).is_ready());
        ended
            .next()
            .map_or(Poll::Pending, |(job, _)| Poll::Ready(job))
    })
    .await
}
