//! Constraints that follow from the features that a group uses: its nodes must have them.

use std::collections::BTreeSet;

use tumen_model::cluster::node::NFTABLES_ATTRIBUTE;
use tumen_model::job::connect;
use tumen_model::job::constraint::{Constraint, Operand};
use tumen_model::job::template::ChangeMode;
use tumen_model::job::vault::DEFAULT_CLUSTER;
use tumen_model::job::{JobSpec, TaskGroup};

/// Adds the implied constraints to each group, unless it has them: a job that was read back from
/// the API does. `vault`: whether the agents use Vault.
pub(super) fn add(spec: &mut JobSpec, vault: bool) {
    for group in &mut spec.groups {
        let of_vault = vaults_of(group);
        if !vault {
            // The vault blocks have no effect, and no node has the attribute.
            group.constraints.retain(|one| !of_vault.contains(one));
        }
        let of_vault = of_vault.into_iter().filter(|_| vault);
        for constraint in implied_by(group).into_iter().chain(of_vault) {
            if !group.constraints.contains(&constraint) {
                group.constraints.push(constraint);
            }
        }
    }
}

fn constraint(left: &str, operand: Operand, right: &str) -> Constraint {
    Constraint {
        left: left.to_string(),
        operand,
        right: right.to_string(),
    }
}

/// Those for the Vaults that tasks log in to.
fn vaults_of(group: &TaskGroup) -> Vec<Constraint> {
    let used = group.tasks.iter().filter_map(|task| task.vault.as_ref());
    let clusters: BTreeSet<&str> = used.map(|vault| vault.cluster.as_str()).collect();
    let version = |cluster: &str| match cluster {
        DEFAULT_CLUSTER => "${attr.vault.version}".to_string(),
        name => format!("${{attr.vault.{name}.version}}"),
    };
    let clusters = clusters.into_iter();
    clusters
        .map(|cluster| constraint(&version(cluster), Operand::Semver, ">= 0.6.1"))
        .collect()
}

fn implied_by(group: &TaskGroup) -> Vec<Constraint> {
    let mut found = Vec::new();
    if group.all_services().next().is_some() {
        found.push(constraint(
            "${attr.nomad.service_discovery}",
            Operand::Equal,
            "true",
        ));
    }
    if group.all_services().any(|s| !s.checks.is_empty()) {
        found.push(constraint(
            "${attr.nomad.version}",
            Operand::Semver,
            ">= 1.4.0",
        ));
    }
    if connect::transparent(group).is_some() {
        found.push(constraint(
            &format!("${{attr.{NFTABLES_ATTRIBUTE}}}"),
            Operand::Equal,
            "true",
        ));
    }
    let signals = signals_of_templates(group);
    if !signals.is_empty() {
        found.push(constraint(
            "${attr.os.signals}",
            Operand::SetContains,
            &signals.join(","),
        ));
    }
    found
}

/// The signals that changed files send, sorted.
fn signals_of_templates(group: &TaskGroup) -> Vec<&str> {
    let templates = group.tasks.iter().flat_map(|task| &task.templates);
    let signalled = templates.filter(|t| t.change_mode == ChangeMode::Signal);
    let mut signals: Vec<&str> = signalled.map(|t| t.change_signal.as_str()).collect();
    signals.sort_unstable();
    signals.dedup();
    signals.retain(|signal| !signal.is_empty());
    signals
}
