//! Runs jobs on an agent, and waits for their allocations.

use std::fs;

use serde_json::Value;

use super::{Agent, eventually};

/// Spares a job the ten seconds for which a deployment watches a running allocation by default. A job
/// with its own `update` block stays as it is.
pub fn healthy_at_once(job: &str) -> String {
    if job.contains("update {") {
        return job.to_owned();
    }
    let (rest, _) = job.rsplit_once('}').unwrap();
    format!("{rest}\nupdate {{\n  min_healthy_time = \"0s\"\n}}\n}}\n")
}

impl Agent {
    /// Runs a job, and waits for its deployment: see [`healthy_at_once`].
    #[track_caller]
    pub fn deploy(&self, job: &str) {
        fs::write(self.path("job.hcl"), healthy_at_once(job)).unwrap();
        self.ok(&["job", "run", "job.hcl"]);
    }

    /// Registers a job without waiting for it.
    #[track_caller]
    pub fn submit(&self, job: &str) {
        fs::write(self.path("job.hcl"), job).unwrap();
        self.ok(&["job", "run", "-detach", "job.hcl"]);
    }

    /// [`submit`](Self::submit) with a variable, as `name=value`.
    #[track_caller]
    pub fn submit_with(&self, job: &str, variable: &str) {
        fs::write(self.path("job.hcl"), job).unwrap();
        self.ok(&["job", "run", "-detach", "-var", variable, "job.hcl"]);
    }

    /// The allocations of a job, newest first.
    pub fn allocs(&self, job: &str) -> Vec<Value> {
        let allocs = self.get(&format!("/v1/job/{job}/allocations"));
        let mut allocs: Vec<Value> = serde_json::from_str(&allocs).unwrap();
        allocs.sort_by_key(|alloc| std::cmp::Reverse(alloc["CreateIndex"].as_u64()));
        allocs
    }

    /// Waits for an allocation of a job for which `condition` holds. Newer ones are preferred.
    #[track_caller]
    pub fn alloc_where(&self, job: &str, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        eventually(what, || self.allocs(job).into_iter().find(&condition))
    }

    /// Waits for an allocation of a job with this status.
    #[track_caller]
    pub fn alloc(&self, job: &str, status: &str) -> Value {
        let what = format!("an allocation of {job} is {status}");
        self.alloc_where(job, &what, |alloc| alloc["ClientStatus"] == status)
    }

    /// Waits for a running allocation of a job, and returns its id.
    #[track_caller]
    pub fn running(&self, job: &str) -> String {
        let alloc = self.alloc(job, "running");
        alloc["ID"].as_str().unwrap().to_owned()
    }

    /// Waits until a batch job has completed, and returns the standard output of its task.
    #[track_caller]
    pub fn output(&self, job: &str) -> String {
        let alloc = self.alloc(job, "complete");
        self.ok(&["alloc", "logs", alloc["ID"].as_str().unwrap()])
    }

    /// Stops a job, and waits until its tasks have ended.
    #[track_caller]
    pub fn end(&self, job: &str) {
        self.ok(&["job", "stop", "-detach", job]);
        eventually("all of its allocations have ended", || {
            let has_ended = |alloc: &Value| alloc["ClientStatus"] == "complete";
            self.allocs(job).iter().all(has_ended).then_some(())
        });
    }

    /// All standard output of a task, from the files in the agent's data directory.
    pub fn stdout_files(&self, alloc: &str, task: &str) -> String {
        let dir = self.path(&format!("data/alloc/{alloc}/alloc/logs"));
        let files = (0..).map(|n| fs::read_to_string(dir.join(format!("{task}.stdout.{n}"))));
        files.map_while(Result::ok).collect()
    }
}
