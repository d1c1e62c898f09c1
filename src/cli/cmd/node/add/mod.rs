//! `node add`: installs the agent on a machine over ssh, and lets it join a secure cluster.

mod machine;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use sha2::{Digest, Sha256};

use self::machine::{Facts, Machine};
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
    /// Program to install [default: this one]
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
    let program = Program::read(args.binary.as_deref())?;
    let machine = Machine::new(args)?;
    let facts = Facts::parse(&machine.run(CHECK)?);
    let problems = problems(&facts, &program, &token);
    if !problems.is_empty() {
        let list = problems.iter().map(|problem| format!("\n  * {problem}"));
        let list: String = list.collect();
        let text = format!("Error adding {}:{list}", args.machine);
        return Err(CommandError::new(text));
    }
    let is_member = !facts.authority.is_empty() && is_known(client, &facts)?;
    let is_current = facts.program == program.hash;
    if is_member && is_current && facts.running {
        ctx.println(format!("{} is a member already", facts.name));
    } else {
        if !is_current {
            ctx.println(format!(
                "Copying {} to {}",
                program.path.display(),
                args.machine
            ));
            machine.upload(&program.path, "/usr/local/bin/tumen.new")?;
        }
        ctx.println("Starting the agent");
        let joining = (!is_member).then_some((&token, made));
        let said = machine.run(&install_script(joining))?;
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
    let ready = wait_until_ready(client, &facts.name, token.server, joined)?;
    ctx.println(ready);
    Ok(OK)
}

/// The program to install.
struct Program {
    path: PathBuf,
    hash: String,
    /// In KiB.
    size: u64,
    /// As `uname` calls it; `None`: unknown.
    architecture: Option<&'static str>,
}

impl Program {
    fn read(given: Option<&Path>) -> Result<Self, CommandError> {
        let path = given.map_or_else(std::env::current_exe, |path| Ok(path.to_owned()));
        let read = path.and_then(|path| {
            let mut file = std::fs::File::open(&path)?;
            let (mut hash, mut buffer, mut size) = (Sha256::new(), vec![0; 1 << 20], 0);
            let mut architecture = None;
            loop {
                let read = file.read(&mut buffer)?;
                if read == 0 {
                    break;
                }
                if size == 0 {
                    architecture = elf_architecture(&buffer[..read]);
                }
                size += read as u64;
                hash.update(&buffer[..read]);
            }
            let hash = hash.finalize().iter().map(|b| format!("{b:02x}")).collect();
            Ok(Self {
                path,
                hash,
                size: size >> 10,
                architecture,
            })
        });
        read.map_err(|error: std::io::Error| {
            CommandError::new(format!("Error reading the program to install: {error}"))
        })
    }
}

/// The architecture in the header of a program.
fn elf_architecture(header: &[u8]) -> Option<&'static str> {
    match header.get(18..20)? {
        [62, 0] => Some("x86_64"),
        [183, 0] => Some("aarch64"),
        _ => None,
    }
}

/// Everything that keeps the machine from becoming a member.
fn problems(facts: &Facts, program: &Program, token: &JoinToken) -> Vec<String> {
    let mut problems = Vec::new();
    if facts.system != "Linux" {
        problems.push(format!("it runs {}, not Linux", facts.system));
    }
    if let Some(built_for) = program.architecture
        && facts.architecture != built_for
    {
        let text = "name a program for it with -binary";
        let found = &facts.architecture;
        problems.push(format!(
            "its architecture is {found}, not {built_for}: {text}"
        ));
    }
    if !facts.is_root {
        problems.push("the user is not root: connect as root, or use -sudo".to_owned());
    }
    let needed = [
        (facts.free.0, program.size, "/usr/local/bin"),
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

/// The script that installs the agent. `joining`: the token, unless the machine is a member already.
fn install_script(joining: Option<(&JoinToken, &TokenJson)>) -> String {
    let unit = UNIT.replace("/usr/bin/tumen", "/usr/local/bin/tumen");
    let (config, token) = match joining {
        Some((token, made)) => (config(token, &made.id), made.token.as_str()),
        None => (String::new(), ""),
    };
    let set = |name: &str, value: &str| format!("{name}='{}'\n", value.replace('\'', r"'\''"));
    let variables = [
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

/// Waits until the cluster uses the agent; returns the text that says so.
fn wait_until_ready(
    client: &Client,
    name: &str,
    is_server: bool,
    token: &str,
) -> Result<String, CommandError> {
    let deadline = Instant::now() + READY_MAX;
    loop {
        if is_server && server(client, name)? {
            return Ok(format!("{name} is ready: a server of the cluster"));
        }
        if let Some(node) = node(client, token)?.filter(|node| node.status == "ready") {
            return Ok(format!("{name} is ready: node {}", node.id));
        }
        if Instant::now() > deadline {
            let text = format!("Error: the agent on {name} runs, but is not ready yet");
            return Err(CommandError::new(text)
                .hint("Look at its log there: journalctl -u tumen, or /var/log/tumen.log."));
        }
        client.sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(server: bool) -> JoinToken {
        JoinToken {
            authority: [0xab; 32],
            secret: [1; 16],
            server,
            servers: vec!["10.0.0.1:4647".parse().unwrap()],
        }
    }

    #[test]
    fn everything_that_is_wrong_with_a_machine_is_named() {
        let program = Program {
            path: PathBuf::new(),
            hash: String::new(),
            size: 50 << 10,
            architecture: Some("x86_64"),
        };
        let good = "system=Linux\narchitecture=x86_64\nname=a\nuser=0\nfree_program=900000\n\
                    free_data=900000\nprogram=\nsystemd=yes\nrunning=\n";
        let facts = Facts::parse(good);
        assert!(facts.systemd && !facts.running && facts.name == "a");
        assert_eq!(problems(&facts, &program, &token(false)), [""; 0]);

        let bad = "system=Linux\narchitecture=aarch64\nname=a\nuser=1000\nfree_program=10240\n\
                   free_data=102400\nauthority=77\ntaken=4647\nrunning=\n";
        let mut token = token(false);
        token.servers = vec!["127.0.0.1:4647".parse().unwrap()];
        let found = problems(&Facts::parse(bad), &program, &token).join("\n");
        let expected = "\
            its architecture is aarch64, not x86_64: name a program for it with -binary\n\
            the user is not root: connect as root, or use -sudo\n\
            /usr/local/bin has 10 MiB of free space, not 51 MiB\n\
            /var/lib has 100 MiB of free space, not 257 MiB\n\
            another program uses its port 4647\n\
            it belongs to another secure cluster: stop its agent and delete /var/lib/tumen to let it \
            join this one\n\
            it cannot reach the servers, which are at a loopback address: set `advertise`, or another \
            `bind_addr`, on the servers";
        assert_eq!(found, expected);
    }

    #[test]
    fn the_configuration_of_a_new_agent_needs_no_token_later() {
        let text = config(&token(true), "0a1b");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tumen.hcl");
        std::fs::write(&path, &text).unwrap();
        let valid = tumen_agent::command::validate(&[path.display().to_string()]);
        assert_eq!(valid, 0, "{text}");
        assert!(!text.contains("tumen-join-"));
    }
}
