//! Reads the settings for templates of jobs: `client { template { … } }`.

use std::time::Duration;

use super::values::ConfigReader;
use tumen_client::TemplateConfig;
use tumen_model::job::template::TemplateWait;

const DENYLIST: &str = "client.template.function_denylist";
const BLACKLIST: &str = "client.template.function_blacklist";

impl ConfigReader<'_> {
    pub(super) fn job_templates(&mut self) -> TemplateConfig {
        let mut denied = self.list(DENYLIST);
        denied.extend(self.list(BLACKLIST));
        let wait = self.template_wait("client.template.wait", |min| min * 4);
        TemplateConfig {
            disable_file_sandbox: self.bool("client.template.disable_file_sandbox", false),
            function_denylist: denied,
            wait: wait.filter(|wait| !wait.min.is_zero()),
            wait_bounds: self.template_wait("client.template.wait_bounds", |_| Duration::MAX),
        }
    }

    /// `None` if neither key of the block is set.
    fn template_wait(
        &mut self,
        block: &str,
        max: impl FnOnce(Duration) -> Duration,
    ) -> Option<TemplateWait> {
        let (min_key, max_key) = (format!("{block}.min"), format!("{block}.max"));
        if !self.is_set(&min_key) && !self.is_set(&max_key) {
            return None;
        }
        let min = self.duration(&min_key, Duration::ZERO);
        let max = self.duration(&max_key, max(min));
        if min > max {
            self.reject(&min_key, " is greater than `max`");
        }
        Some(TemplateWait { min, max })
    }
}
