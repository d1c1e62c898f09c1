//! The gauges of servers. Most come from the leader alone, so that sums over all servers are right.

use std::sync::Arc;

use super::{App, Gauges, read_stale};
use tumen_model::cluster::node::NodeStatus;
use tumen_model::{EvalStatus, Evaluation, JobStatus, Timestamp};
use tumen_rpc::api::JobList;
use tumen_rpc::{AgentInfo, read};

impl Gauges {
    pub(super) async fn add_cluster(&mut self, app: &App, info: &AgentInfo) {
        let Some(raft) = read_stale(app, read::raft()).await else {
            return;
        };
        self.add(&[], &[("nomad.raft.appliedIndex", Some(raft.index as f64))]);
        if raft.leader != Some(info.rpc_addr) {
            return;
        }
        if let Some(jobs) = read_stale(app, read::jobs(None)).await {
            self.add_jobs(&jobs);
        }
        if let Some(evals) = read_stale(app, read::evals(None)).await {
            self.add_evals(&evals, Timestamp(app.env.clock.wall()));
        }
        if let Some(nodes) = read_stale(app, read::nodes()).await {
            let active = nodes.iter().filter(|n| n.status == NodeStatus::Ready);
            let active = Some(active.count() as f64);
            self.add(&[], &[("nomad.nomad.heartbeat.active", active)]);
        }
        if let Some(health) = read_stale(app, read::cluster_health()).await {
            let tolerance = Some(f64::from(health.failure_tolerance));
            let values = [
                ("nomad.nomad.autopilot.failure_tolerance", tolerance),
                (
                    "nomad.nomad.autopilot.healthy",
                    Some(f64::from(u8::from(health.healthy))),
                ),
            ];
            self.add(&[], &values);
        }
    }

    /// The evaluations that are not finished.
    fn add_evals(&mut self, evals: &[Arc<Evaluation>], now: Timestamp) {
        let count = |status, later: bool| {
            let found = evals.iter().filter(|e| e.status == status);
            Some(found.filter(|e| (e.wait_until > now) == later).count() as f64)
        };
        let values = [
            (
                "nomad.nomad.blocked_evals.total_blocked",
                count(EvalStatus::Blocked, false),
            ),
            (
                "nomad.nomad.broker.total_ready",
                count(EvalStatus::Pending, false),
            ),
            (
                "nomad.nomad.broker.total_waiting",
                count(EvalStatus::Pending, true),
            ),
        ];
        self.add(&[], &values);
    }

    /// The states of jobs, and the numbers of allocations by job.
    fn add_jobs(&mut self, jobs: &JobList) {
        let count = |status| {
            let of_status = jobs.iter().filter(|(job, _)| job.status == status);
            Some(of_status.count() as f64)
        };
        let values = [
            ("nomad.nomad.job_status.dead", count(JobStatus::Dead)),
            ("nomad.nomad.job_status.pending", count(JobStatus::Pending)),
            ("nomad.nomad.job_status.running", count(JobStatus::Running)),
        ];
        self.add(&[], &values);
        for (job, summary) in jobs {
            for (name, group) in &summary.groups {
                let labels = [
                    ("job", job.spec.id.as_str()),
                    ("namespace", job.spec.namespace.as_str()),
                    ("task_group", name),
                ];
                let values = [
                    ("nomad.nomad.job_summary.complete", group.complete),
                    ("nomad.nomad.job_summary.failed", group.failed),
                    ("nomad.nomad.job_summary.lost", group.lost),
                    ("nomad.nomad.job_summary.queued", group.queued),
                    ("nomad.nomad.job_summary.running", group.running),
                    ("nomad.nomad.job_summary.starting", group.starting),
                    ("nomad.nomad.job_summary.unknown", group.unknown),
                ];
                self.add(&labels, &values.map(|(name, n)| (name, Some(n.into()))));
            }
        }
    }
}
