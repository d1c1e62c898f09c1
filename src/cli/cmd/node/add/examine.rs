//! Runs `tumen doctor` for the new machine.

use super::machine::Machine;
use crate::cmd::doctor;
use crate::context::Ctx;
use crate::http_client::Client;
use tumen_dto::doctor::Report;

/// Prints what is wrong with the machine. `agent`: the name or id of its agent, if that is ready.
///
/// If the agent cannot be asked, as behind a firewall, `program` examines the machine over ssh. The
/// user's token stays here, so that leaves out the cluster.
pub(super) fn print_findings(
    ctx: &mut Ctx,
    client: &Client,
    agent: Option<&str>,
    (machine, program): (&Machine, &str),
) {
    let asked = agent.map(|agent| doctor::ask(client, Some(agent)));
    if let Some(Err(error)) = &asked {
        ctx.warn(format!(
            "could not examine the agent through the cluster: {error}"
        ));
    }
    let report = asked.and_then(Result::ok).or_else(|| {
        // It exits with 2 for a problem, and an older program has no such command.
        let script = format!("{program} doctor -json -config=/etc/tumen.d || true");
        serde_json::from_str::<Report>(&machine.run(&script).ok()?).ok()
    });
    let Some(report) = report else {
        return ctx.warn("could not run `tumen doctor` on the machine");
    };
    let bad: Vec<_> = report
        .findings
        .iter()
        .filter(|f| f.status.is_bad())
        .collect();
    if bad.is_empty() {
        ctx.println("`tumen doctor` finds nothing wrong on the machine");
    } else {
        ctx.println("`tumen doctor` finds on the machine:");
        ctx.out.print(&doctor::render(bad));
    }
}
