//! Logs why GPUs are not offered, once for each reason.

use std::collections::BTreeSet;

use tumen_env::host::HostFacts;

#[derive(Default)]
pub(super) struct GpuLog(BTreeSet<String>);

impl GpuLog {
    pub(super) fn update(&mut self, facts: &HostFacts) {
        for problem in self.news(facts) {
            tracing::warn!(target: "client", %problem, "GPUs are not offered to tasks");
        }
    }

    /// The problems that the last facts did not have.
    fn news(&mut self, facts: &HostFacts) -> Vec<String> {
        let gpus = facts.gpus.iter();
        let failed =
            gpus.filter_map(|gpu| Some(format!("{}: {}", gpu.uuid, gpu.problem.as_ref()?)));
        let problems = failed.chain(facts.gpu_problems.iter().cloned()).collect();
        let known = std::mem::replace(&mut self.0, problems);
        self.0.difference(&known).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_logged_once_and_again_when_it_returns() {
        let broken = HostFacts {
            gpu_problems: vec!["no driver".to_owned()],
            ..HostFacts::default()
        };
        let mut log = GpuLog::default();
        let turns = [&broken, &broken, &HostFacts::default(), &broken];
        assert_eq!(turns.map(|facts| log.news(facts).len()), [1, 0, 0, 1]);
    }
}
