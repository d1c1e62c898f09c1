//! Whether the clock is set, and agrees with those of the other agents.

use std::path::Path;
use std::time::Duration;

use super::peers::Peer;
use super::ports::on;
use super::{Check, or, output_of};
use tumen_dto::doctor::{Finding, Status};
use tumen_env::Env;
use tumen_model::text::duration;

const CLOCK: Check = Check("clock");
const SYNCHRONIZE: &str = "timedatectl set-ntp true";

/// From here on, logs of two machines are out of order.
const NOTICEABLE: Duration = Duration::from_secs(1);
/// From here on, new certificates and identities may be refused.
const HARMFUL: Duration = Duration::from_secs(60);

/// `None` without systemd.
pub(super) async fn is_synchronized(env: &Env) -> Option<bool> {
    if !Path::new("/run/systemd/system").is_dir() {
        return None;
    }
    let args = ["show", "--property=NTPSynchronized", "--value"];
    Some(output_of(env, "timedatectl", &args).await?.trim() == "yes")
}

pub(super) fn findings(is_synchronized: Option<bool>, peers: &[Peer]) -> Vec<Finding> {
    let mut findings = Vec::new();
    if is_synchronized == Some(false) {
        let text = "no time server sets the clock";
        findings.push(CLOCK.warning(text).fix(SYNCHRONIZE));
    }
    let compared: Vec<_> = peers.iter().filter_map(|p| Some((p, p.ahead?))).collect();
    let size = |ahead: i64| Duration::from_nanos(ahead.unsigned_abs());
    let mut differing = compared.clone();
    differing.retain(|(_, ahead)| size(*ahead) >= NOTICEABLE);
    // If all others disagree, it is this one.
    let is_own = differing.len() == compared.len() && compared.len() > 1;
    for (peer, ahead) in differing.iter().take(if is_own { 1 } else { usize::MAX }) {
        let seconds = Duration::from_secs_f64(size(*ahead).as_secs_f64().round());
        let (by, name) = (duration::format(seconds), &peer.name);
        let (status, result) = if seconds >= HARMFUL {
            (
                Status::Problem,
                ": new certificates and identities may be refused",
            )
        } else {
            (Status::Warning, "")
        };
        let side = if *ahead > 0 { "behind" } else { "ahead of" };
        let others = if is_own {
            ", and differs from all others"
        } else {
            ""
        };
        let text = format!("this clock is {by} {side} that of {name}{others}{result}");
        let here = (is_own || compared.len() == 1) && is_synchronized != Some(true);
        let fixes = [
            (here || is_own).then(|| SYNCHRONIZE.to_owned()),
            (!is_own).then(|| on(name, SYNCHRONIZE)),
        ];
        findings.push(
            CLOCK
                .finding(status, text)
                .fixes(fixes.into_iter().flatten()),
        );
    }
    let fine = match (is_synchronized, compared.is_empty()) {
        (_, false) => CLOCK.ok("within a second of the other agents"),
        (Some(_), true) => CLOCK.ok("set by a time server"),
        (None, true) => CLOCK.skipped("neither systemd nor another agent can be asked"),
    };
    or(findings, fine)
}

#[cfg(test)]
mod tests {
    use super::super::peers::tests::peer;
    use super::*;

    fn found(seconds: [i64; 2]) -> Finding {
        let mut peers = [peer(1), peer(2)];
        for (peer, seconds) in peers.iter_mut().zip(seconds) {
            peer.ahead = Some(seconds * 1_000_000_000);
        }
        let mut all = findings(None, &peers);
        assert_eq!(all.len(), 1, "{all:?}");
        all.remove(0)
    }

    #[test]
    fn the_clock_that_disagrees_with_all_others_is_to_be_set() {
        assert_eq!(found([0, 0]).status, Status::Ok);
        let other = found([0, 5]);
        assert_eq!(other.message, "this clock is 5s behind that of s2");
        assert_eq!(other.fix, ["timedatectl set-ntp true  # on s2"]);
        let own = found([-90, -90]);
        assert_eq!(own.status, Status::Problem);
        assert!(
            own.message
                .starts_with("this clock is 1m30s ahead of that of s1")
        );
        assert_eq!(own.fix, ["timedatectl set-ntp true"]);
    }
}
