//! `operator autopilot …`

use std::time::Duration;

use hyper::StatusCode;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::json::FormatFlags;
use crate::output::table;
use crate::values;
use tumen_dto::operator::{AutopilotConfiguration, AutopilotHealth};
use tumen_dto::{Rfc3339Time, time::DurationString};

commands! {
    /// `operator autopilot …`
    Command {
        GetConfig(GetConfigArgs) => get_config,
        SetConfig(SetConfigArgs) => set_config,
        Health(HealthArgs) => health,
    }
}

/// Show the autopilot configuration
#[derive(Debug, clap::Args)]
pub struct GetConfigArgs {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Change the autopilot configuration
#[derive(Debug, clap::Args)]
pub struct SetConfigArgs {
    /// Whether to remove dead servers automatically
    #[arg(long, require_equals = true)]
    cleanup_dead_servers: Option<bool>,
    /// Maximum time since the last contact with the leader for a healthy server
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    last_contact_threshold: Option<Duration>,
    /// Maximum number of log entries that a healthy server may lag behind the leader
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    max_trailing_logs: Option<u64>,
    /// Minimum number of voters to keep when servers are removed
    #[arg(long, value_name = "N", value_parser = values::number::<u32>)]
    min_quorum: Option<u32>,
    /// How long a new server must be healthy before it becomes a voter
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    server_stabilization_time: Option<Duration>,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Show the health of the servers
#[derive(Debug, clap::Args)]
pub struct HealthArgs {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

fn get_config(ctx: &mut Ctx, args: &GetConfigArgs) -> CommandResult {
    let attempt = "Error querying Autopilot configuration";
    let client = ctx.client(&args.general)?;
    let response = client
        .get("/v1/operator/autopilot/configuration")
        .send()
        .context(attempt)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(attempt)) {
        return done;
    }
    let config: AutopilotConfiguration = response.json().context(attempt)?;
    for (name, value) in [
        (
            "CleanupDeadServers",
            config.cleanup_dead_servers.to_string(),
        ),
        (
            "LastContactThreshold",
            config.last_contact_threshold.to_string(),
        ),
        ("MaxTrailingLogs", config.max_trailing_logs.to_string()),
        ("MinQuorum", config.min_quorum.to_string()),
        (
            "ServerStabilizationTime",
            config.server_stabilization_time.to_string(),
        ),
        (
            "EnableRedundancyZones",
            config.enable_redundancy_zones.to_string(),
        ),
        (
            "DisableUpgradeMigration",
            config.disable_upgrade_migration.to_string(),
        ),
        (
            "EnableCustomUpgrades",
            config.enable_custom_upgrades.to_string(),
        ),
    ] {
        ctx.println(format!("{name} = {value}"));
    }
    Ok(OK)
}

/// Fails if the configuration was changed concurrently.
fn set_config(ctx: &mut Ctx, args: &SetConfigArgs) -> CommandResult {
    let path = "/v1/operator/autopilot/configuration";
    let client = ctx.client(&args.general)?;
    let mut config: AutopilotConfiguration = client
        .get(path)
        .read()
        .context("Error querying Autopilot configuration")?;
    fn set<T>(field: &mut T, value: Option<T>) {
        if let Some(value) = value {
            *field = value;
        }
    }
    let span = |time: Option<Duration>| time.map(DurationString);
    set(&mut config.cleanup_dead_servers, args.cleanup_dead_servers);
    set(
        &mut config.last_contact_threshold,
        span(args.last_contact_threshold),
    );
    set(
        &mut config.server_stabilization_time,
        span(args.server_stabilization_time),
    );
    set(&mut config.max_trailing_logs, args.max_trailing_logs);
    set(&mut config.min_quorum, args.min_quorum);
    let call = client.put_json(path, &config);
    let attempt = "Error setting Autopilot configuration";
    let changed: bool = call
        .query("cas", config.modify_index)
        .read()
        .context(attempt)?;
    if !changed {
        return Err(CommandError::new(
            "Configuration could not be atomically updated, please try again",
        ));
    }
    ctx.println("Configuration updated!");
    Ok(OK)
}

fn health(ctx: &mut Ctx, args: &HealthArgs) -> CommandResult {
    let attempt = "Error querying Autopilot configuration";
    let client = ctx.client(&args.general)?;
    let call = client.get("/v1/operator/autopilot/health");
    // The API's status code for an unhealthy cluster.
    let response = call.send_allowing(StatusCode::TOO_MANY_REQUESTS);
    let response = response.context(attempt)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(attempt)) {
        return done;
    }
    let health: AutopilotHealth = response.json().context(attempt)?;
    ctx.println(format!("Healthy: {}", health.healthy));
    ctx.println(format!("FailureTolerance: {}", health.failure_tolerance));
    ctx.println(format!("Leader: {}", health.leader));
    ctx.println(format!("Voters:  \n\t{}", health.voters.join("\n")));
    let mut rows = table([
        "ID",
        "Name",
        "Address",
        "SerfStatus",
        "Version",
        "Leader",
        "Voter",
        "Healthy",
        "LastContact",
        "LastTerm",
        "LastIndex",
        "StableSince",
    ]);
    for server in health.servers {
        rows.row([
            server.id,
            server.name,
            server.address,
            server.serf_status,
            server.version,
            server.leader.to_string(),
            server.voter.to_string(),
            server.healthy.to_string(),
            server.last_contact,
            server.last_term.to_string(),
            server.last_index.to_string(),
            go_time(server.stable_since),
        ]);
    }
    ctx.println(format!("Servers: \n{}\n", rows.render()));
    Ok(OK)
}

/// A time in Go's format: `2026-11-22 18:34:00 +0000 UTC`
fn go_time(time: Rfc3339Time) -> String {
    let text = time.to_string().replace('T', " ");
    format!("{} +0000 UTC", text.trim_end_matches('Z'))
}
