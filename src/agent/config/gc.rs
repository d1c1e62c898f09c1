//! Reads when servers delete old objects.

use std::time::Duration;

use super::values::ConfigReader;
use tumen_server::{GcConfig, GcThresholds, RootKeyThresholds};

/// The minimum of `job_gc_interval`.
const GC_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl ConfigReader<'_> {
    pub(super) fn gc(&mut self) -> GcConfig {
        let default = GcConfig::default();
        let ages = default.thresholds;
        let mut read = |name: &str, default| self.duration(&format!("server.{name}"), default);
        GcConfig {
            interval: read("job_gc_interval", default.interval).max(GC_INTERVAL_MIN),
            thresholds: GcThresholds {
                eval: read("eval_gc_threshold", ages.eval),
                batch_eval: read("batch_eval_gc_threshold", ages.batch_eval),
                deployment: read("deployment_gc_threshold", ages.deployment),
                job: read("job_gc_threshold", ages.job),
                node: read("node_gc_threshold", ages.node),
            },
            root_keys: RootKeyThresholds {
                rotation: read("root_key_rotation_threshold", default.root_keys.rotation),
                gc: read("root_key_gc_threshold", default.root_keys.gc),
            },
        }
    }
}
