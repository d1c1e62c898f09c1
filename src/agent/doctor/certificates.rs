//! Whether a certificate of the agent ends soon.

use std::path::{Path, PathBuf};

use super::{Check, or};
use crate::config::Config;
use crate::secure;
use crate::tls::{self, AgentTls, Expiry};
use tumen_dto::doctor::{Finding, Status};
use tumen_env::Env;
use tumen_model::{Timestamp, error_chain};

const CERTIFICATES: Check = Check("certificates");
const DAY: i64 = 24 * 3600 * 1_000_000_000;

/// For an agent that does not run.
pub(super) fn of_files(env: &Env, config: &Config) -> Vec<Finding> {
    let mut config = config.clone();
    if let Some(data_dir) = config.data_dir.clone().filter(|_| config.secure) {
        secure::use_files(env, &data_dir, &mut config);
        if !config.tls.cert_file.as_ref().is_some_and(|f| f.exists()) {
            let text = "the agent has none yet, or this user may not read it";
            return vec![CERTIFICATES.skipped(text)];
        }
    }
    match AgentTls::load(env, &config) {
        Ok(tls) => findings(env, &config, tls.expiry()),
        Err(error) => vec![CERTIFICATES.problem(error_chain(&error))],
    }
}

pub(super) fn findings(env: &Env, config: &Config, expiry: Expiry) -> Vec<Finding> {
    let now = Timestamp(env.clock.wall());
    let Some(first) = expiry.values().min() else {
        return vec![CERTIFICATES.skipped("this agent does not use TLS")];
    };
    let finding = |(path, expires): (&PathBuf, &Timestamp)| {
        let text = tls::warning(path, *expires, now, tls::warn_before(config))?;
        let has_ended = *expires <= now;
        let status = if has_ended {
            Status::Problem
        } else {
            Status::Warning
        };
        Some(
            CERTIFICATES
                .finding(status, text)
                .fixes(fixes(config, path, has_ended)),
        )
    };
    let days = first.0.saturating_sub(now.0) / DAY;
    let fine = CERTIFICATES.ok(format!("valid for at least {days} more days"));
    or(expiry.iter().filter_map(finding).collect(), fine)
}

fn fixes(config: &Config, file: &Path, has_ended: bool) -> Vec<String> {
    let is_authority = config.tls.ca_file.as_deref() == Some(file);
    let role = config.server.as_ref().map_or("client", |_| "server");
    let replace = |command: &str| {
        vec![
            format!("{command}  # with the old files moved away; or renew it at its source"),
            "systemctl reload tumen  # after you have replaced the files".to_owned(),
        ]
    };
    match (config.secure, is_authority) {
        (true, true) => vec!["tumen operator tls rotate".to_owned()],
        (true, false) if has_ended => vec![format!(
            "tumen operator join-token create -role={role}  # for join_token in the agent's file"
        )],
        (true, false) => vec!["tumen server members  # the agent renews it there".to_owned()],
        (false, true) => replace("tumen tls ca create"),
        (false, false) if config.server.is_some() => replace("tumen tls cert create -server"),
        (false, false) => replace("tumen tls cert create -client"),
    }
}
