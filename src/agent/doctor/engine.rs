//! Whether there is a container engine, and what it lacks.

use super::{Check, list};
use crate::config::Config;
use tumen_drivers::docker::{EngineKind, Survey, SurveyError};
use tumen_drivers::exec::LimitsError;
use tumen_dto::doctor::Finding;
use tumen_env::Env;

const ENGINE: Check = Check("engine");

/// The engines that the agent may use.
pub(super) type Engines = Vec<(EngineKind, Result<Survey, SurveyError>)>;

pub(super) async fn survey(env: &Env, config: &Config) -> Engines {
    let mut engines = Vec::new();
    for (name, options) in [("docker", &config.docker), ("podman", &config.podman)] {
        if config.allows_driver(name) {
            engines.push((options.kind, Survey::of(&*env.clock, options).await));
        }
    }
    engines
}

pub(super) fn bridge_mtu(engines: &Engines) -> Option<u16> {
    let docker = engines.iter().find(|(kind, _)| *kind == EngineKind::Docker);
    docker?.1.as_ref().ok()?.bridge_mtu
}

pub(super) fn findings(engines: &Engines) -> Vec<Finding> {
    let is_missing = |found: &Result<_, SurveyError>| found.as_ref().is_err_and(|e| e.is_missing);
    let mut shown: Vec<_> = engines.iter().filter(|e| !is_missing(&e.1)).collect();
    // Nobody needs both.
    if shown.is_empty() {
        shown.extend(engines.first());
    }
    if shown.is_empty() {
        return vec![ENGINE.skipped("this agent runs no containers")];
    }
    shown
        .into_iter()
        .map(|(kind, found)| finding(*kind, found))
        .collect()
}

fn finding(kind: EngineKind, found: &Result<Survey, SurveyError>) -> Finding {
    let survey = match found {
        Ok(survey) => survey,
        Err(error) if error.is_missing => {
            return ENGINE.warning(error.to_string()).fix(&error.fix);
        }
        Err(error) => return ENGINE.problem(error.to_string()).fix(&error.fix),
    };
    let rootless = if survey.is_rootless { ", rootless" } else { "" };
    let engine = format!("{} {}{rootless}", kind.product(), survey.version);
    if survey.lacking.is_empty() {
        return ENGINE.ok(engine);
    }
    let text = format!(
        "{engine}: containers have no limit of {}",
        list(&survey.lacking)
    );
    ENGINE.warning(text).fix(if survey.is_rootless {
        "systemctl edit user@.service  # add Delegate=cpu cpuset memory pids"
    } else {
        LimitsError::NoMemory.remedy()
    })
}
