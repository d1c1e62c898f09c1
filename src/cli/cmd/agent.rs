//! `agent` and `config validate`

use crate::context::Ctx;
use crate::error::CommandResult;
use tumen_agent::command;
pub use tumen_agent::config::flags::AgentArgs;
use tumen_model::acl::identity::INTRO_TOKEN;

/// The environment variable with the token to join a secure cluster.
const JOIN_TOKEN: &str = "TUMEN_JOIN_TOKEN";

commands! {
    /// `config …`
    ConfigCommand {
        Validate(ValidateArgs) => validate,
    }
}

pub fn agent(ctx: &mut Ctx, args: &AgentArgs) -> CommandResult {
    Ok(command::run(&with_environment(args, &*ctx.env)))
}

/// Adds what the environment says, for secrets: every user of the machine can read arguments.
fn with_environment(args: &AgentArgs, env: &dyn Fn(&str) -> Option<String>) -> AgentArgs {
    let or_env = |given: &Option<String>, name: &str| {
        let found = || env(name).filter(|token| !token.is_empty());
        given.clone().or_else(found)
    };
    AgentArgs {
        client_intro_token: or_env(&args.client_intro_token, INTRO_TOKEN),
        join_token: or_env(&args.join_token, JOIN_TOKEN),
        ..args.clone()
    }
}

/// Check configuration files
///
/// The files and directories are merged in the given order, as an agent does.
#[derive(Debug, clap::Args)]
pub struct ValidateArgs {
    /// Files, or directories of *.hcl and *.json files
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
}

fn validate(_: &mut Ctx, args: &ValidateArgs) -> CommandResult {
    Ok(command::validate(&args.paths))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_introduction_can_be_in_the_environment() {
        let env = |name: &str| (name == "NOMAD_CLIENT_INTRO_TOKEN").then(|| "a.b.c".to_owned());
        let given = AgentArgs {
            client_intro_token: Some("d.e.f".to_owned()),
            ..AgentArgs::default()
        };
        for (args, wanted) in [(AgentArgs::default(), "a.b.c"), (given, "d.e.f")] {
            let token = with_environment(&args, &env).client_intro_token;
            assert_eq!(token.as_deref(), Some(wanted));
        }
    }
}
