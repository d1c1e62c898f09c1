//! Shell completion: returns the candidates for the next word of a command line.
//!
//! The scripts of `tumen completion` are clap_complete's. They run this program with the words of
//! the command line, and [`VARIABLE`] names the shell. Ids come from the cluster, if an agent
//! responds within [`TIMEOUT`].

use std::ffi::OsStr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, Command, ValueHint};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate, complete};

use super::api_config::{ApiConfig, GeneralFlags};
use super::cmd;
use super::context::Environment;
use super::go_flags::{self, Words};
use super::http_client::Client;
use tumen_dto::misc::{SearchRequest, SearchResponse};

/// The environment variable with which a shell requests completion.
pub const VARIABLE: &str = "TUMEN_COMPLETE";

/// The timeout of requests to the agent.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the candidates in the format of the shell.
pub fn candidates_for(shell: &str, env: &Environment, words: &[String]) -> String {
    let index = env("_CLAP_COMPLETE_INDEX").and_then(|i| i.parse().ok());
    let mut words = words.to_vec();
    words.resize(index.map_or(words.len(), |i: usize| i + 1), String::new());
    let typed = if shell == "bash" {
        let last = words.last().cloned();
        words = join_split_words(&words);
        last
    } else {
        words.last().cloned()
    };
    // bash replaces only what follows the last `=` or `:`.
    let kept = words.last().map_or(0, String::len) - typed.map_or(0, |word| word.len());
    let lines = candidates(env, &words).into_iter().filter_map(|candidate| {
        let value = candidate.get_value().to_str()?.get(kept..)?.to_owned();
        let help = candidate.get_help().map(ToString::to_string);
        let help = help.unwrap_or_default();
        let help = help.lines().next().unwrap_or_default();
        Some(match shell {
            "zsh" => {
                let value = value.replace('\\', "\\\\").replace(':', "\\:");
                format!("{value}:{}", help.replace('\\', "\\\\"))
            }
            "fish" => format!("{value}\t{help}"),
            _ => value,
        })
    });
    let separator = env("_CLAP_IFS").unwrap_or_else(|| "\n".to_owned());
    lines.collect::<Vec<_>>().join(&separator)
}

/// Joins words that bash has split at `=` and `:`.
fn join_split_words(words: &[String]) -> Vec<String> {
    let mut joined: Vec<String> = Vec::new();
    let mut open = false;
    for word in words {
        let separator = !word.is_empty() && word.chars().all(|c| c == '=' || c == ':');
        match joined.last_mut() {
            Some(last) if separator || open => last.push_str(word),
            _ => joined.push(word.clone()),
        }
        open = separator;
    }
    joined
}

/// The candidates for the last word; the first one is the program's name.
fn candidates(env: &Environment, words: &[String]) -> Vec<CompletionCandidate> {
    let Some((current, [program, before @ ..])) = words.split_last() else {
        return Vec::new();
    };
    let mut root = cmd::root();
    let (command, depth) = cmd::find(&root, before);
    let (names, rest) = before.split_at(depth);
    let interspersed = cmd::takes_interspersed_flags(names);
    let Some(typed) = go_flags::normalize(command, rest, interspersed) else {
        return Vec::new();
    };
    if cmd::is_group(command) && !rest.is_empty() {
        return Vec::new();
    }
    if let Some(source) = Source::new(env, &typed) {
        root = with_ids(root, &Arc::new(source));
    }
    let mut line: Vec<String> = std::iter::once(program).chain(names).cloned().collect();
    if interspersed {
        // Without `--`, so that flags are offered.
        line.extend(typed.arguments);
        line.extend(typed.flags);
    } else {
        line.extend(typed.joined());
    }
    let one_dash = current.starts_with('-') && !current.starts_with("--");
    line.push(format!("{}{current}", if one_dash { "-" } else { "" }));
    let index = line.len() - 1;
    let line = line.into_iter().map(Into::into).collect();
    let directory = std::env::current_dir().ok();
    let mut found = complete(&mut root, line, index, directory.as_deref()).unwrap_or_default();
    if !current.starts_with('-') {
        found.retain(|c| !c.get_value().as_encoded_bytes().starts_with(b"-"));
    }
    if one_dash {
        let with_one_dash = |candidate: CompletionCandidate| {
            let value = candidate.get_value().to_string_lossy();
            let value = value.strip_prefix('-').unwrap_or(&value).to_owned();
            CompletionCandidate::new(value).help(candidate.get_help().cloned())
        };
        return found.into_iter().map(with_one_dash).collect();
    }
    found
}

/// The source of ids.
struct Source {
    config: ApiConfig,
    /// Whether `-job` was given: then allocations are selected by job.
    job: bool,
}

impl Source {
    fn new(env: &Environment, typed: &Words) -> Option<Self> {
        let value = |name: &str| {
            let mut flags = typed.flags.iter().rev();
            let found =
                flags.find_map(|f| f.strip_prefix("--")?.strip_prefix(name)?.strip_prefix('='));
            found.map(str::to_owned)
        };
        let mut flags = GeneralFlags::default();
        flags.address = value("address");
        flags.region = value("region");
        flags.namespace = value("namespace");
        flags.token = value("token");
        flags.tls.ca_cert = value("ca-cert");
        flags.tls.ca_path = value("ca-path");
        flags.tls.client_cert = value("client-cert");
        flags.tls.client_key = value("client-key");
        flags.tls.tls_server_name = value("tls-server-name");
        Some(Self {
            config: ApiConfig::read(&flags, env).ok()?,
            job: typed.flags.iter().any(|f| f == "--job"),
        })
    }

    /// Ids with a prefix; `None` if the agent does not respond in time.
    fn ids(&self, context: &str, prefix: &OsStr) -> Option<Vec<CompletionCandidate>> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let client = Client::new(self.config.clone(), Rc::new(runtime.ok()?));
        let request = SearchRequest {
            prefix: prefix.to_str()?.to_owned(),
            context: context.to_owned(),
        };
        let call = client.put_json("/v1/search", &request).send_async();
        let response = client.block_on(async { tokio::time::timeout(TIMEOUT, call).await });
        let found: SearchResponse = response.ok()?.ok()?.json().ok()?;
        let ids = found.matches.into_values().flatten().flatten();
        Some(ids.map(CompletionCandidate::new).collect())
    }
}

/// Adds completion of ids to arguments, based on their value names.
fn with_ids(command: Command, source: &Arc<Source>) -> Command {
    // Nodes and names of testnets are not objects of the cluster.
    if command.get_name() == "testnet" {
        return command;
    }
    let command = command.mut_args(|arg| with_completer(arg, source));
    command.mut_subcommands(|command| with_ids(command, source))
}

fn with_completer(arg: Arg, source: &Arc<Source>) -> Arg {
    let name = arg.get_value_names().and_then(|names| names.first());
    let context = match name.map_or("", |name| name.as_str()) {
        "JOB" => "jobs",
        "ALLOCATION" if source.job => "jobs",
        "ALLOCATION" => "allocs",
        "NODE" => "nodes",
        "EVALUATION" => "evals",
        "DEPLOYMENT" => "deployment",
        "NAMESPACE" => "namespaces",
        "NODE_POOL" => "node_pools",
        "ID" => "all",
        "PATH" | "FILE" => return arg.value_hint(ValueHint::AnyPath),
        _ => return arg,
    };
    let source = Arc::clone(source);
    let ids = move |prefix: &OsStr| source.ids(context, prefix).unwrap_or_default();
    arg.add(ArgValueCompleter::new(ids))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::server::Server;

    fn complete_at(address: &str, line: &str) -> Vec<String> {
        let address = address.to_owned();
        let env: Environment =
            Box::new(move |name| (name == "NOMAD_ADDR").then(|| address.clone()));
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let candidates = candidates_for("bash", &env, &words);
        candidates.lines().map(str::to_owned).collect()
    }

    /// An address that refuses connections.
    const NO_AGENT: &str = "http://127.0.0.1:1";

    #[test]
    fn commands_and_flags_are_completed_in_both_styles() {
        let complete = |line| complete_at(NO_AGENT, line);
        assert_eq!(complete("tumen job st"), ["status", "stop", "start"]);
        assert_eq!(complete("tumen job stop -det"), ["-detach"]);
        assert_eq!(complete("tumen job stop -purge --det"), ["--detach"]);
        assert_eq!(complete("tumen nonsense "), [""; 0]);
    }

    #[test]
    fn without_an_agent_no_ids_are_returned() {
        assert_eq!(complete_at(NO_AGENT, "tumen job stop x"), [""; 0]);
    }

    #[test]
    fn ids_come_from_the_agent_in_the_flags() {
        let server = Server::start();
        let found = complete_at(&server.address, "tumen job status ");
        assert!(!found.is_empty() && !found.iter().any(|id| id.starts_with('-')));
        // Split like bash does.
        let address = server.address.replace(':', " : ");
        let line = format!("tumen job status -address = {address} ");
        assert_eq!(complete_at(NO_AGENT, &line), found);
    }

    #[test]
    fn words_that_bash_has_split_are_joined() {
        let words = ["a", "-x", "=", "http", ":", "//b", ":", "1", "c"].map(str::to_owned);
        assert_eq!(join_split_words(&words), ["a", "-x=http://b:1", "c"]);
    }
}
