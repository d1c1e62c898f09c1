//! `operator …`

use std::io::Read as _;
use std::time::Duration;

use hyper::Method;

use super::{
    authority, autopilot, data_dir, debug, join_token, keyring, raft, root_keyring, scheduler,
    secure, snapshot,
};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::ApiError;
use crate::json::{self, FormatFlags};

/// The response timeout: blocking queries and snapshots take minutes.
const TIMEOUT: Duration = Duration::from_secs(900);

commands! {
    /// `operator …`
    Command {
        /// Inspect and repair the Raft cluster
        #[command(subcommand)]
        Raft(raft::Command) => raft::Command::run,
        /// Inspect and configure the automatic management of servers
        #[command(subcommand)]
        Autopilot(autopilot::Command) => autopilot::Command::run,
        /// Save and restore the cluster's state
        #[command(subcommand)]
        Snapshot(snapshot::Command) => snapshot::Command::run,
        /// Manage the encryption of gossip
        #[command(subcommand)]
        Gossip(keyring::GossipCommand) => keyring::GossipCommand::run,
        /// Manage the encryption of variables
        #[command(subcommand)]
        Root(root_keyring::RootCommand) => root_keyring::RootCommand::run,
        /// Manage the tokens with which machines join a secure cluster
        #[command(subcommand)]
        JoinToken(join_token::Command) => join_token::Command::run,
        /// Manage TLS in a secure cluster
        #[command(subcommand)]
        Tls(authority::Command) => authority::Command::run,
        Secure(secure::SecureArgs) => secure::secure,
        /// Inspect and change the scheduler's configuration
        #[command(subcommand)]
        Scheduler(scheduler::Command) => scheduler::Command::run,
        Api(ApiArgs) => api,
        Metrics(MetricsArgs) => metrics,
        ClientState(data_dir::ClientStateArgs) => data_dir::client_state,
        Debug(debug::DebugArgs) => debug::debug,
    }
}

/// Show the agent's metrics
#[derive(Debug, clap::Args)]
pub struct MetricsArgs {
    /// Print indented JSON
    #[arg(long)]
    pretty: bool,
    /// Another format than JSON; only `prometheus` is supported
    #[arg(long = "format", value_name = "FORMAT")]
    kind: Option<String>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Send a request to the API
///
/// Prints the body of the response. Standard input is sent as the body of the request.
#[derive(Debug, clap::Args)]
pub struct ApiArgs {
    /// Path and query of the request, with or without /v1
    api_path: String,
    /// Method of the request [default: GET, or PUT with a body]
    #[arg(long = "X")]
    method: Option<String>,
    /// Header of the request, such as 'X-Name: value'; may be repeated
    #[arg(long = "H", value_name = "HEADER")]
    headers: Vec<String>,
    /// Filter expression for lists
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// Print the request as a curl command instead of sending it
    #[arg(long)]
    dryrun: bool,
    /// Print the headers of request and response to standard error
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

fn metrics(ctx: &mut Ctx, args: &MetricsArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client
        .get("/v1/metrics")
        .query_opt("format", args.kind.as_ref());
    let response = call.send().context("Error querying metrics")?;
    if let Some(done) = ctx.print_formatted(&args.format, || {
        response.json().context("Error querying metrics")
    }) {
        return done;
    }
    if args.pretty && args.kind.is_none() {
        let data: serde_json::Value = response.json().context("Error querying metrics")?;
        ctx.println(json::pretty(&data));
        return Ok(OK);
    }
    ctx.println(String::from_utf8_lossy(&response.body).trim_end());
    Ok(OK)
}

fn api(ctx: &mut Ctx, args: &ApiArgs) -> CommandResult {
    let path = args.api_path.trim_start_matches('/');
    let path = if path.starts_with("v1/") || path.starts_with(".well-known/") {
        format!("/{path}")
    } else {
        format!("/v1/{path}")
    };
    let mut body = Vec::new();
    if !ctx.stdin_is_terminal {
        let read = ctx.input.read_to_end(&mut body);
        read.map_err(|e| CommandError::new(format!("Error reading standard input: {e}")))?;
    }
    let named = args.method.as_ref().map(|m| m.to_uppercase());
    let method = named.unwrap_or_else(|| if body.is_empty() { "GET" } else { "PUT" }.to_owned());
    let headers = headers(&args.headers)?;
    let client = ctx.client(&args.general)?;
    let typed = Method::from_bytes(method.as_bytes()).map_err(|_| {
        CommandError::new(format!(
            "Error making request: `{method}` is not a valid method"
        ))
    })?;
    let mut call = client
        .call(typed, path)
        .query_opt("filter", args.filter.as_ref())
        .body(body);
    for (name, value) in &headers {
        call = call.header(name, value);
    }
    if args.dryrun {
        let mut lines = vec!["curl \\".to_owned(), format!("  -X {method} \\")];
        lines.extend(
            headers
                .iter()
                .map(|(name, value)| format!("  -H '{name}: {value}' \\")),
        );
        let tls = client.config.tls.iter().flat_map(|tls| &tls.curl_args);
        lines.extend(tls.map(|arg| format!("  {arg} \\")));
        lines.push(format!("  {}", call.url()));
        ctx.println(lines.join("\n"));
        return Ok(OK);
    }
    if args.verbose {
        ctx.err.println(format!(
            "> {method} {} HTTP/1.1\n>\n* Sending request and receiving response...",
            call.target()
        ));
    }
    let request = async {
        let response = call.timeout(TIMEOUT).stream_any().await?;
        if args.verbose {
            ctx.err.println(format!("< HTTP/1.1 {}", response.status));
            for (name, value) in &response.headers {
                let value = String::from_utf8_lossy(value.as_bytes());
                ctx.err.println(format!("< {name}: {value}"));
            }
        }
        response.checked().await?.copy_to(&mut ctx.out).await
    };
    match client.block_on(request) {
        Err(error @ ApiError::Status { .. }) => Err(CommandError::new(error.to_string())),
        done => done.context("Error making request").map(|()| OK),
    }
}

fn headers(given: &[String]) -> Result<Vec<(String, String)>, CommandError> {
    let pair = |text: &String| {
        let (name, value) = text.split_once(':').ok_or_else(|| {
            CommandError::new(format!(
                "Error making request: `{text}` is not of the form name:value"
            ))
        })?;
        Ok((name.trim().to_owned(), value.trim().to_owned()))
    };
    given.iter().map(pair).collect()
}
