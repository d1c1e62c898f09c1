//! Reads the scheduler's configuration of a new cluster.

use super::values::ConfigReader;
use tumen_model::scheduling::view::{Algorithm, Preemption, SchedulerConfig};

const BLOCK: &str = "server.default_scheduler_config";

impl ConfigReader<'_> {
    pub(super) fn scheduler(&mut self) -> SchedulerConfig {
        let key = format!("{BLOCK}.scheduler_algorithm");
        let algorithm = match self.text(&key).as_deref().unwrap_or("") {
            "" | "binpack" => Algorithm::Binpack,
            "spread" => Algorithm::Spread,
            _ => {
                self.reject_value(&key, "binpack or spread");
                Algorithm::default()
            }
        };
        let preemption = self.preemption();
        let mut on = |name: &str| self.bool(&format!("{BLOCK}.{name}"), false);
        SchedulerConfig {
            algorithm,
            memory_oversubscription: on("memory_oversubscription_enabled"),
            reject_job_registration: on("reject_job_registration"),
            pause_eval_broker: on("pause_eval_broker"),
            preemption,
            ..SchedulerConfig::default()
        }
    }

    fn preemption(&mut self) -> Preemption {
        let block = format!("{BLOCK}.preemption_config");
        let types = ["batch", "service", "sysbatch", "system"];
        let keys = types.map(|kind| format!("{block}.{kind}_scheduler_enabled"));
        let unknown = |key: &&str| !keys.contains(&format!("{block}.{key}"));
        let settings = self.settings;
        if let Some((key, _)) = settings.below(&block).find(|(key, _)| unknown(key)) {
            self.reject(&format!("{block}.{key}"), " does not exist");
        }
        let default = Preemption::default();
        let [batch, service, sysbatch, system] = &keys;
        Preemption {
            batch: self.bool(batch, default.batch),
            service: self.bool(service, default.service),
            sysbatch: self.bool(sysbatch, default.sysbatch),
            system: self.bool(system, default.system),
        }
    }
}
