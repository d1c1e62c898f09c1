//! `node add`: installs the agent on a machine over ssh, and lets it join a secure cluster.

mod elf;
mod examine;
mod machine;
mod place;
mod program;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use self::machine::{Facts, Machine};
use self::place::Place;
use self::program::Program;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::Client;
use tumen_dto::join_token::{JoinToken as TokenJson, JoinTokenRequest};
use tumen_dto::node::NodeListStub;
use tumen_dto::operator::RaftConfiguration;
use tumen_dto::time::DurationString;
use tumen_model::JoinToken;
use tumen_model::cluster::member_name::MEMBER_ATTRIBUTE;

const CHECK: &str = include_str!("check.sh");
const INSTALL: &str = include_str!("install.sh");
const UNIT: &str = include_str!("../../../../../dist/tumen.service");

/// How long the token for the new machine is valid.
const TOKEN_TTL: Duration = Duration::from_secs(600);
/// How long the new agent may take until it is ready.
const READY_MAX: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// What the data directory needs at least, in KiB.
const DATA_MIN: u64 = 256 << 10;

/// Install the agent on another machine, and let it join the cluster
///
/// Uses the system's ssh, and writes the program, a systemd unit and the configuration of the agent. It
/// can be run again, also to install another version. The cluster must be a secure one.
#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// Where to connect with ssh
    #[arg(value_name = "USER@HOST")]
    machine: String,
    /// Role of the new agent: client or server
    #[arg(long, value_name = "ROLE", default_value = "client")]
    role: String,
    /// Private key for ssh
    #[arg(long = "i", value_name = "PATH")]
    identity: Option<PathBuf>,
    /// Port of the ssh server
    #[arg(long = "p", value_name = "PORT")]
    port: Option<u16>,
    /// Option for ssh, as in its configuration; may be repeated
    #[arg(long = "o", value_name = "KEY=VALUE")]
    option: Vec<String>,
    /// Become root there with sudo
    #[arg(long)]
    sudo: bool,
    /// Program or tarball to install [default: the machine's package, else this program]
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn add(ctx: &mut Ctx, args: &AddArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let request = JoinTokenRequest {
        role: args.role.clone(),
        ttl: DurationString(TOKEN_TTL),
        uses: 1,
    };
    let call = client.put_json("/v1/operator/join-token", &request);
    let made: TokenJson = call.read().context("Error creating a join token")?;
    let added = add_with(ctx, args, &client, &made);
    // Nobody needs it any more. Usually it is used up, and the cluster does not know it.
    let path = format!("/v1/operator/join-token/{}", made.id);
    drop(client.delete(path).send());
    added
}

fn add_with(ctx: &mut Ctx, args: &AddArgs, client: &Client, made: &TokenJson) -> CommandResult {
    let token = made.token.parse::<JoinToken>().map_err(|error| {
        CommandError::new(format!(
            "Error reading the join token of the cluster: {error}"
        ))
    })?;
    let program = Program::read(args.binary.as_deref()).map_err(|error| {
        CommandError::new(format!("Error reading the program to install: {error}"))
    })?;
    let machine = Machine::new(args)?;
    let facts = Facts::parse(&machine.run(&check_script(&program))?);
    let problems = problems(&facts, &program, &token);
    if !problems.is_empty() {
        let list = problems.iter().map(|problem| format!("\n  * {problem}"));
        let list: String = list.collect();
        let text = format!("Error adding {}:{list}", args.machine);
        return Err(CommandError::new(text));
    }
    let is_member = !facts.authority.is_empty() && is_known(client, &facts)?;
    let place = Place::choose(&facts, &program);
    if let Some(remark) = place.remark(&facts) {
        ctx.println(remark);
    }
    let is_current = place == Place::Package || facts.program == program.hash;
    if is_member && is_current && facts.running {
        ctx.println(format!("{} is a member already", facts.name));
    } else {
        if !is_current {
            ctx.println(format!(
                "Copying {} to {}",
                program.path.display(),
                args.machine
            ));
            machine.upload(&program.content, &format!("{}.new", place.path()))?;
        }
        ctx.println("Starting the agent");
        let joining = (!is_member).then_some((&token, made));
        let said = machine.run(&install_script(place, joining))?;
        if !said.trim().is_empty() {
            ctx.println(said.trim());
        }
        if !facts.systemd {
            ctx.println(
                "The machine does not run systemd: the agent runs in the background, and is not \
                 started when the machine boots",
            );
        }
    }
    let joined = if is_member { &facts.token } else { &made.id };
    let ready = wait_until_ready(client, &facts.name, token.server, joined);
    let agent = ready.as_ref().ok().map(|ready| ready.agent.as_str());
    examine::print_findings(ctx, client, agent, (&machine, place.path()));
    ctx.println(ready?.text);
    Ok(OK)
}

/// Everything that keeps the machine from becoming a member.
fn problems(facts: &Facts, program: &Program, token: &JoinToken) -> Vec<String> {
    let mut problems = Vec::new();
    if facts.system != "Linux" {
        problems.push(format!("it runs {}, not Linux", facts.system));
    }
    let mut size = 0;
    if Place::choose(facts, program) == Place::Copy {
        problems.extend(place::mismatch(facts, program));
        size = program.content.len() as u64 >> 10;
    }
    if !facts.is_root {
        problems.push("the user is not root: connect as root, or use -sudo".to_owned());
    }
    let needed = [
        (facts.free.0, size, "/usr/local/bin"),
        (facts.free.1, DATA_MIN, "/var/lib"),
    ];
    for (free, needed, dir) in needed {
        if free < needed {
            let (free, needed) = (free >> 10, (needed >> 10) + 1);
            problems.push(format!(
                "{dir} has {free} MiB of free space, not {needed} MiB"
            ));
        }
    }
    for port in &facts.taken {
        problems.push(format!("another program uses its port {port}"));
    }
    let ours: String = token.authority.iter().map(|b| format!("{b:02x}")).collect();
    if !facts.authority.is_empty() && facts.authority != ours {
        let text = "stop its agent and delete /var/lib/tumen to let it join this one";
        problems.push(format!("it belongs to another secure cluster: {text}"));
    }
    if token.servers.iter().all(|server| server.ip().is_loopback()) {
        let text = "set `advertise`, or another `bind_addr`, on the servers";
        problems.push(format!(
            "it cannot reach the servers, which are at a loopback address: {text}"
        ));
    }
    problems
}

/// A line of a shell script that sets a variable.
fn set(name: &str, value: &str) -> String {
    format!("{name}='{}'\n", value.replace('\'', r"'\''"))
}

/// The script that prints the [`Facts`].
fn check_script(program: &Program) -> String {
    let loader = program.needs.loader.as_deref().unwrap_or_default();
    set("loader", loader) + CHECK
}

/// The script that installs the agent. `joining`: the token, unless the machine is a member already.
fn install_script(place: Place, joining: Option<(&JoinToken, &TokenJson)>) -> String {
    let unit = match place {
        Place::Package => String::new(),
        Place::Copy => UNIT.replace(place::PACKAGED, place.path()),
    };
    let (config, token) = match joining {
        Some((token, made)) => (config(token, &made.id), made.token.as_str()),
        None => (String::new(), ""),
    };
    let variables = [
        set("program", place.path()),
        set("unit", &unit),
        set("config", &config),
        set("token", token),
    ];
    format!("{}{INSTALL}", variables.concat())
}

/// The configuration of the new agent, which is complete without the token.
fn config(token: &JoinToken, id: &str) -> String {
    let role = if token.server { "server" } else { "client" };
    let servers = token.servers.iter().map(|server| format!("\"{server}\""));
    let servers = servers.collect::<Vec<_>>().join(", ");
    format!(
        "# Joined with the token {id}\n\
         data_dir = \"/var/lib/tumen\"\n\
         secure   = true\n\n\
         {role} {{\n  enabled = true\n\n  server_join {{\n    retry_join = [{servers}]\n  }}\n}}\n"
    )
}

/// Whether the cluster knows the agent of a machine. It does not after `node remove`.
fn is_known(client: &Client, facts: &Facts) -> Result<bool, CommandError> {
    let node = node(client, &facts.token)?;
    Ok(node.is_some() || server(client, &facts.name)?)
}

/// The node whose agent joined with a token.
fn node(client: &Client, token: &str) -> Result<Option<NodeListStub>, CommandError> {
    if token.is_empty() {
        return Ok(None);
    }
    let filter = format!("Attributes[\"{MEMBER_ATTRIBUTE}\"] matches \"^{token}-\"");
    let call = client.get("/v1/nodes").query("filter", filter);
    let found: Vec<NodeListStub> = call.read().context("Error listing nodes")?;
    Ok(found.into_iter().next())
}

/// Whether there is a server with this name.
fn server(client: &Client, name: &str) -> Result<bool, CommandError> {
    let call = client.get("/v1/operator/raft/configuration");
    let found: RaftConfiguration = call.read().context("Error listing the servers")?;
    let names = found.servers.iter().map(|server| server.node.as_str());
    let is_it = |node: &str| {
        node.strip_prefix(name)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    Ok(names.into_iter().any(is_it))
}

/// An agent that the cluster uses.
struct Ready {
    /// Its name or id.
    agent: String,
    /// What tells the user so.
    text: String,
}

/// Waits until the cluster uses the agent.
fn wait_until_ready(
    client: &Client,
    name: &str,
    is_server: bool,
    token: &str,
) -> Result<Ready, CommandError> {
    let deadline = Instant::now() + READY_MAX;
    loop {
        if is_server && server(client, name)? {
            let text = format!("{name} is ready: a server of the cluster");
            return Ok(Ready {
                agent: name.to_owned(),
                text,
            });
        }
        if let Some(node) = node(client, token)?.filter(|node| node.status == "ready") {
            let text = format!("{name} is ready: node {}", node.id);
            return Ok(Ready {
                agent: node.id,
                text,
            });
        }
        if Instant::now() > deadline {
            let text = format!("Error: the agent on {name} runs, but is not ready yet");
            return Err(CommandError::new(text)
                .hint("Look at its log there: journalctl -u tumen, or /var/log/tumen.log."));
        }
        client.sleep(POLL_INTERVAL);
    }
}
