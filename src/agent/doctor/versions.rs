//! Whether all agents run the same program.

use std::collections::BTreeMap;

use super::{Check, list};
use tumen_dto::doctor::Finding;
use tumen_model::{MemberStatus, Members};

const VERSIONS: Check = Check("versions");

pub(super) fn findings(members: &Members) -> Vec<Finding> {
    // The newest last, as far as their format levels tell.
    let mut names = BTreeMap::<_, Vec<&str>>::new();
    for member in members.values().filter(|m| m.status == MemberStatus::Alive) {
        let record = &member.record;
        let revision: String = record.revision.chars().take(7).collect();
        let version = format!("{} {revision}", record.build).trim_end().to_owned();
        let same = names.entry((record.protocol.1, version)).or_default();
        same.push(&record.name);
        same.sort_unstable();
    }
    let (Some(((oldest, _), _)), Some(((newest, version), _))) =
        (names.first_key_value(), names.last_key_value())
    else {
        return Vec::new();
    };
    if names.len() == 1 {
        return vec![VERSIONS.ok(format!("all agents run {version}"))];
    }
    let each = names.iter();
    let each = each.map(|((_, version), names)| format!("{version} on {}", list(names)));
    let mut text = format!("the agents differ: {}", each.collect::<Vec<_>>().join("; "));
    if oldest != newest {
        text.push_str("; the older ones lack features, and older servers hold back all");
    }
    let upgrade = "apt install ./tumen_*.deb  # on each older machine, servers first";
    vec![VERSIONS.warning(text).fix(upgrade)]
}

#[cfg(test)]
mod tests {
    use super::super::peers::tests::member;
    use super::*;

    #[test]
    fn only_agents_that_run_count() {
        let mut members = [member(1), member(2), member(3)];
        members[2].record.revision = "b".repeat(40);
        members[2].record.protocol.1 = 5;
        let said = |members: &[tumen_model::Member]| {
            let members = members.iter().map(|m| (m.record.id, m.clone()));
            findings(&members.collect()).remove(0).message
        };
        let expected = "the agents differ: 0.1.0 bbbbbbb on c3; 0.1.0 aaaaaaa on c1 and c2;";
        assert!(said(&members).starts_with(expected));
        members[2].status = MemberStatus::Left;
        assert_eq!(said(&members), "all agents run 0.1.0 aaaaaaa");
    }
}
