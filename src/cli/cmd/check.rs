//! `check`: the health of an agent as an exit code, for monitoring systems.

use hyper::StatusCode;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::values;
use tumen_dto::agent::{AgentHealth, AgentSelf};

const WARNING: u8 = 1;
const CRITICAL: u8 = 2;

/// Check the health of an agent
///
/// Exits with 0 if it is healthy, with 1 if it is a server without a leader, and with 2 if it does not
/// respond, knows too few servers, or is a client that is not registered. An agent with both roles is
/// checked as a server.
#[derive(Debug, clap::Args)]
pub struct CheckArgs {
    /// Number of other servers that a server must have in its cluster
    #[arg(long, value_name = "N", default_value = "0", value_parser = values::number::<usize>)]
    min_peers: usize,
    /// Number of servers that a client must know
    #[arg(long, value_name = "N", default_value = "1", value_parser = values::number::<usize>)]
    min_servers: usize,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn check(ctx: &mut Ctx, args: &CheckArgs) -> CommandResult {
    let (agent, health) = read(ctx, args).map_err(|error| error.code(CRITICAL))?;
    let Some((code, text)) = problem(args, &agent, health) else {
        return Ok(OK);
    };
    ctx.println(text);
    Ok(code)
}

fn read(ctx: &Ctx, args: &CheckArgs) -> Result<(AgentSelf, AgentHealth), CommandError> {
    let attempt = "unable to query agent info";
    let client = ctx.client(&args.general)?;
    let agent = client.get("/v1/agent/self").read().context(attempt)?;
    let health = client.get("/v1/agent/health");
    let health = health.send_allowing(StatusCode::INTERNAL_SERVER_ERROR);
    Ok((agent, health.and_then(|r| r.json()).context(attempt)?))
}

/// The exit code and its reason, unless the agent is healthy.
fn problem(args: &CheckArgs, agent: &AgentSelf, health: AgentHealth) -> Option<(u8, String)> {
    let stat = |group: &str, key: &str| {
        let value = agent.stats.get(group).and_then(|group| group.get(key));
        value.map_or("", String::as_str)
    };
    let (what, known, wanted, role, code) = if health.server.is_some() {
        let peers = stat("raft", "num_peers").parse().unwrap_or(0);
        ("peers", peers, args.min_peers, health.server, WARNING)
    } else {
        let servers = stat("client", "known_servers").split_terminator(',');
        (
            "servers",
            servers.count(),
            args.min_servers,
            health.client,
            CRITICAL,
        )
    };
    if known < wanted {
        let text =
            format!("known {what}: {known}, is less than expected number of {what}: {wanted}");
        return Some((CRITICAL, text));
    }
    role.filter(|role| !role.ok)
        .map(|role| (code, role.message))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn exit_codes_follow_the_role() {
        let code = |role: &str, ok: bool, min_peers, min_servers| {
            let stats = json!({"raft": {"num_peers": "2"}, "client": {"known_servers": "a:1,b:1"}});
            let agent = from_value(json!({"stats": stats})).unwrap();
            let health = from_value(json!({role: {"ok": ok}})).unwrap();
            let args = CheckArgs {
                min_peers,
                min_servers,
                general: GeneralFlags::default(),
            };
            problem(&args, &agent, health).map_or(OK, |(code, _)| code)
        };
        assert_eq!(code("server", true, 2, 9), OK);
        assert_eq!(code("server", true, 3, 1), CRITICAL);
        assert_eq!(code("server", false, 0, 1), WARNING);
        assert_eq!(code("client", true, 9, 2), OK);
        assert_eq!(code("client", true, 0, 3), CRITICAL);
        assert_eq!(code("client", false, 0, 1), CRITICAL);
    }
}
