//! `operator secure` and `operator tls require`: turn an open cluster into a secure one.

use std::time::Duration;

use crate::api_config::GeneralFlags;
use crate::cmd::acl::switch::enable_acls;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::Client;
use crate::output::table;
use tumen_dto::acl::{AclPolicy, OPEN_POLICY};
use tumen_dto::join_token::{JoinToken, JoinTokenRequest};
use tumen_dto::operator::{AgentTls, FirstSteps, FirstToken};
use tumen_dto::time::DurationString;
use tumen_env::Env;

/// How long the tokens are valid with which agents get their certificates.
const TOKEN_TTL: Duration = Duration::from_secs(24 * 3600);
/// What users are told at the end.
const SECURE: &str = "\
The cluster is secure

The HTTP API still accepts requests without TLS, which others can read on the way. Programs can use https://
at the same address now, with a copy of tls/ca.pem from the data directory of an agent. When all do, add this
to the configuration of every agent, and restart it:

    tls {
      http = true
    }";
const OPEN_POLICY_PATH: &str = "/v1/acl/policy/anonymous";

/// Refuse agents without a certificate
///
/// Ends `rpc_upgrade_mode` in a secure cluster that was an open one, once every agent has a certificate.
#[derive(Debug, clap::Args)]
pub struct RequireArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

/// Turn a running open cluster into a secure one, step by step
///
/// Each time, it does what is possible and prints what to do next. The cluster works all the time, and
/// users need a token only after the last step.
#[derive(Debug, clap::Args)]
pub struct SecureArgs {
    /// Answer yes to all prompts
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn require(ctx: &mut Ctx, args: &RequireArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    require_tls(&client)?;
    ctx.println("Agents need a certificate from now on");
    Ok(OK)
}

fn require_tls(client: &Client) -> Result<(), CommandError> {
    let call = client.put("/v1/operator/tls/require");
    call.send().context("Error requiring TLS").map(drop)
}

pub fn secure(ctx: &mut Ctx, args: &SecureArgs) -> CommandResult {
    let mut client = ctx.client(&args.general)?;
    let steps: FirstSteps = client
        .get("/v1/operator/secure")
        .read()
        .context("Error reading how far the cluster is")?;
    if !steps.has_token {
        let mut general = args.general.clone();
        general.token = Some(create_token(ctx, &client)?);
        client = ctx.client(&general)?;
    }
    let agents: Vec<AgentTls> = client
        .get("/v1/operator/tls")
        .read()
        .context("Error listing the agents")?;
    let mut rows = table(["Agent", "Role", "TLS"]);
    for agent in &agents {
        let tls = if agent.problem.is_empty() {
            "yes"
        } else {
            &agent.problem
        };
        rows.row([agent.name.as_str(), &agent.role, tls]);
    }
    ctx.println(format!("{}\n", rows.render()));
    if agents.iter().any(|agent| !agent.problem.is_empty()) {
        let text = next_steps(&client, &steps.first_server, &agents)?;
        ctx.println(text);
        return Ok(OK);
    }
    finish(ctx, args, &client)
}

/// Creates the first management token. It is shown before, so that it is known whatever happens.
fn create_token(ctx: &mut Ctx, client: &Client) -> Result<String, CommandError> {
    let secret_id = Env::real().entropy.uuid().to_string();
    ctx.println(format!(
        "The management token of this cluster is\n\n    {secret_id}\n\nWrite it down: it is not shown \
         again. Set NOMAD_TOKEN to it for the next steps. Other users need a token only after the last \
         one.\n"
    ));
    let token = FirstToken { secret_id };
    let call = client.put_json("/v1/operator/secure", &token);
    let created = call.send().context("Error creating the token");
    created.map(|_| token.secret_id).map_err(|error| {
        error
            .hint("Run this command again. If it shows another token, write down that one instead.")
    })
}

/// What to do next while some agents have no certificate. `first`: the name of the server that makes the
/// certificates.
fn next_steps(client: &Client, first: &str, agents: &[AgentTls]) -> Result<String, CommandError> {
    let (ready, open): (Vec<_>, Vec<_>) = agents.iter().partition(|agent| agent.problem.is_empty());
    if ready.is_empty() {
        let found = open.iter().find(|agent| agent.name == first);
        let first = found.ok_or_else(|| {
            let text = format!(
                "Error: {first} is to make the certificates of the cluster, but does not respond"
            );
            CommandError::new(text).hint(format!(
                "Start its agent again, and then run this command again. If it is lost for good, run \
                 `tumen server force-leave {first}` before."
            ))
        })?;
        return Ok(format!(
            "Add this to the configuration of {}, and restart its agent, which then makes the \
             cluster's certificates:\n\n{}\nThen run `tumen operator secure -address=http://{}`.",
            first.name,
            block(None),
            first.address
        ));
    }
    let mut text = String::new();
    for role in ["server", "client"] {
        let names: Vec<_> = open.iter().filter(|agent| agent.role == role).collect();
        if names.is_empty() {
            continue;
        }
        let request = JoinTokenRequest {
            role: role.to_owned(),
            ttl: DurationString(TOKEN_TTL),
            uses: u32::try_from(names.len()).unwrap_or(u32::MAX),
        };
        let call = client.put_json("/v1/operator/join-token", &request);
        let made: Result<JoinToken, _> = call.read();
        let made = made
            .context("Error creating a join token")
            .map_err(|error| {
                let server = ready.iter().find(|agent| agent.role == "server");
                let address = server.map_or("", |agent| &agent.address);
                error.hint(format!(
                    "Send the command to an agent that speaks TLS: -address=http://{address}"
                ))
            })?;
        let names: Vec<_> = names.iter().map(|agent| agent.name.as_str()).collect();
        text += &format!(
            "Add this to the configuration of {}, and restart one agent after the other:\n\n{}\n",
            names.join(", "),
            block(Some(&made.token))
        );
    }
    Ok(text + "Then run `tumen operator secure` again.")
}

/// The lines for the configuration of an agent.
fn block(token: Option<&str>) -> String {
    let join = token.map(|token| format!("    join_token = \"{token}\"\n"));
    format!(
        "    secure     = true\n{}\n    tls {{\n      rpc_upgrade_mode = true\n    }}\n\n    acl {{\n      \
         enabled = true\n    }}\n",
        join.unwrap_or_default()
    )
}

/// Ends the time in which agents without certificates and users without tokens were accepted.
fn finish(ctx: &mut Ctx, args: &SecureArgs, client: &Client) -> CommandResult {
    let question =
        "All agents have a certificate. Refuse agents without, and requests without a token?";
    if !args.yes && !ctx.confirm(question)? {
        ctx.println("The cluster stays open: run this command again to close it");
        return Ok(OK);
    }
    require_tls(client)?;
    enable_acls(client)?;
    if has_open_policy(client)? {
        let deleted = client.delete(OPEN_POLICY_PATH).send();
        let deleted = deleted.context("Error deleting the policy for requests without a token");
        deleted.map_err(|error| {
            error.hint("Set NOMAD_TOKEN to the management token, and run this command again.")
        })?;
    }
    ctx.println(SECURE);
    Ok(OK)
}

/// Whether requests without a token may still do everything, as during `operator secure`.
pub(super) fn has_open_policy(client: &Client) -> Result<bool, CommandError> {
    match client.get(OPEN_POLICY_PATH).read::<AclPolicy>() {
        Ok(policy) => Ok(policy.description == OPEN_POLICY),
        Err(error) if error.not_found() => Ok(false),
        failed => failed
            .context("Error reading the policy for requests without a token")
            .map(|_| false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_for_the_configuration_are_valid() {
        let token = tumen_model::JoinToken {
            authority: [1; 32],
            secret: [2; 16],
            server: true,
            servers: vec!["10.0.0.1:4647".parse().unwrap()],
        };
        let dir = tempfile::tempdir().unwrap();
        for token in [None, Some(token.to_string())] {
            let text = format!(
                "data_dir = \"/d\"\nserver {{\n enabled = true\n bootstrap_expect = 3\n}}\n{}",
                block(token.as_deref())
            );
            let path = dir.path().join("agent.hcl");
            std::fs::write(&path, &text).unwrap();
            let valid = tumen_agent::command::validate(&[path.display().to_string()]);
            assert_eq!(valid, 0, "{text}");
        }
    }
}
