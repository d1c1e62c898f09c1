//! `operator raft recover` and `operator raft bootstrap-reset`: repair the files of a server whose
//! agent is not running.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use tumen_agent::offline::{self, Peer, RecoveryError, ServerId};
use tumen_model::error_chain;

/// Recover a cluster from one server
///
/// For a cluster that has lost the majority of its servers permanently. Run this on the remaining
/// server with the highest last log index; its whole log counts as committed. The cluster then
/// rejects the other old servers. To join as new servers, they must start without their
/// `server/raft` directories.
#[derive(Debug, clap::Args)]
#[command(override_usage = "tumen operator raft recover -data-dir=<PATH> [OPTIONS]")]
pub struct RecoverArgs {
    #[command(flatten)]
    data_dir: DataDir,
    /// JSON file with the voters of the new cluster: [{"id": "…", "address": "ip:port"}]; this
    /// server must be one of them, and the others new [default: only this server]
    #[arg(long, value_name = "PATH")]
    peers: Option<String>,
}

/// Reset a bootstrap that cannot complete
///
/// For servers that wait for another server to bootstrap the cluster, if that server has failed
/// permanently. Run this on every waiting server; after their restart they bootstrap a new cluster.
#[derive(Debug, clap::Args)]
#[command(override_usage = "tumen operator raft bootstrap-reset -data-dir=<PATH>")]
pub struct BootstrapResetArgs {
    #[command(flatten)]
    data_dir: DataDir,
}

/// The files of a server.
#[derive(Debug, clap::Args)]
struct DataDir {
    /// Data directory of the server, whose agent must not be running
    #[arg(long, value_name = "PATH")]
    data_dir: Option<PathBuf>,
}

impl DataDir {
    fn path(&self) -> Result<&Path, CommandError> {
        let path = self.data_dir.as_deref();
        let path = path.filter(|path| !path.as_os_str().is_empty());
        path.ok_or_else(|| CommandError::usage("The flag -data-dir is required"))
    }
}

fn failed(what: &str, error: &RecoveryError) -> CommandError {
    CommandError::new(format!("{what}: {}", error_chain(error)))
}

pub fn recover(ctx: &mut Ctx, args: &RecoverArgs) -> CommandResult {
    let dir = args.data_dir.path()?;
    let voters = match &args.peers {
        Some(file) => voters(file)?,
        None => BTreeMap::new(),
    };
    let done = ctx.runtime.block_on(offline::recover(dir, voters));
    let done = done.map_err(|e| failed("Nothing was recovered", &e))?;
    let (last, index) = (done.last, done.index);
    ctx.println(format!(
        "Cluster {} was recovered from server {}, up to log entry {last}.\n\
         Its log continues at {index}; this is recovery {} of the cluster.\n\
         A backup of the old directory: {}\n\nVoters now:",
        done.cluster,
        done.server,
        done.generation,
        done.backup.display(),
    ));
    for (id, peer) in &done.voters {
        ctx.println(format!("  {id}  {}  {}", peer.name, peer.rpc));
    }
    ctx.println(
        "\nStart this server's agent now. The cluster rejects the other old servers: on each, move the \
         directory `server/raft`\nout of its data directory before you start its agent; it then \
         joins as a new server.",
    );
    Ok(OK)
}

/// An entry of the file `-peers`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Voter {
    id: uuid::Uuid,
    address: std::net::SocketAddr,
    #[serde(default)]
    name: String,
    #[serde(default)]
    non_voter: bool,
}

fn voters(file: &str) -> Result<BTreeMap<ServerId, Peer>, CommandError> {
    let failed = |error: &dyn std::fmt::Display| {
        CommandError::new(format!("Error reading the voters in `{file}`: {error}"))
    };
    let text = std::fs::read(file).map_err(|e| failed(&e))?;
    let listed: Vec<Voter> = serde_json::from_slice(&text).map_err(|e| failed(&e))?;
    let voters = listed.into_iter().filter(|voter| !voter.non_voter);
    let peer = |voter: Voter| {
        let peer = Peer {
            name: voter.name,
            rpc: voter.address.to_string(),
            build: String::new(),
        };
        (ServerId(voter.id), peer)
    };
    let voters: BTreeMap<_, _> = voters.map(peer).collect();
    if voters.is_empty() {
        return Err(failed(&"the list is empty"));
    }
    Ok(voters)
}

pub fn bootstrap_reset(ctx: &mut Ctx, args: &BootstrapResetArgs) -> CommandResult {
    let dir = args.data_dir.path()?;
    let reset = ctx.runtime.block_on(offline::reset_bootstrap(dir));
    let (id, peer) = reset.map_err(|e| failed("Nothing was changed", &e))?;
    ctx.println(format!(
        "This server no longer waits for the cluster that `{}` ({id}) was about to bootstrap.\n\
         Start its agent: it then participates in bootstrapping a new one.",
        peer.name
    ));
    Ok(OK)
}
