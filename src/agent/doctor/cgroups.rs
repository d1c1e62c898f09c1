//! Whether tasks that are processes get their limits.

use super::Check;
use crate::config::Config;
use tumen_drivers::exec::check_limits;
use tumen_dto::doctor::Finding;

const CGROUPS: Check = Check("cgroups");

pub(super) fn findings(config: &Config) -> Vec<Finding> {
    if !["exec", "java"]
        .iter()
        .any(|name| config.allows_driver(name))
    {
        return vec![CGROUPS.skipped("this agent runs no isolated processes")];
    }
    vec![match check_limits() {
        Ok(()) => CGROUPS.ok("the controllers for limits of CPU and memory are there"),
        Err(error) => CGROUPS
            .warning(format!("exec and java tasks run {}", error.consequence()))
            .fix(error.remedy()),
    }]
}
