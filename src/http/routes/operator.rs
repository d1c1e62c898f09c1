//! Routes for cluster operations: leader, scheduler configuration, garbage collection and regions.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use axum::http::{Method, StatusCode};
use axum::response::Response;

use crate::context::{Ctx, unexpected_reply};
use crate::error::HttpError;
use crate::regions::other_servers;
use crate::respond;
use crate::respond::Meta;
use tumen_dto::convert;
use tumen_dto::operator::*;
use tumen_dto::page::decode;
use tumen_model::Access;
use tumen_model::operation::SetConfig;
use tumen_model::scheduling::view::{Algorithm, Preemption, SchedulerConfig};
use tumen_rpc::api::RaftView;
use tumen_rpc::{CallResponse, Op, Query, read};

use super::{authority, autopilot, join_token, keyring, raft, removal, secure};

/// `/v1/status/…`
pub(super) async fn status(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    let agent = &ctx.app.agent;
    match tail {
        "leader" => {
            ctx.require_get()?;
            let leader = if agent.info().server {
                agent.leader()
            } else {
                raft_view(ctx).await?.leader
            };
            match leader {
                Some(leader) => ctx.plain_json(&leader.to_string()),
                None => Err(HttpError::failed("No cluster leader")),
            }
        }
        "peers" => {
            ctx.require_get()?;
            let peers: Vec<SocketAddr> = if agent.info().server {
                agent.peers()
            } else {
                let servers = raft_view(ctx).await?.servers;
                servers.iter().map(|s| s.addr).collect()
            };
            let peers: Vec<String> = peers.iter().map(ToString::to_string).collect();
            ctx.plain_json(&peers)
        }
        _ => Err(HttpError::no_such_path()),
    }
}

/// The Raft cluster as a server sees it, for agents that are not servers. Everybody may know the
/// addresses of the servers.
async fn raft_view(ctx: &Ctx) -> Result<RaftView, HttpError> {
    let reply = read::raft().send(&*ctx.app.own_api, Query::now).await?;
    Ok(reply.value)
}

/// `/v1/regions`
pub(super) async fn regions(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let others = other_servers(ctx).await.into_iter();
    let mut names: BTreeSet<_> = others.map(|server| server.record.region).collect();
    names.insert(ctx.app.agent.info().region.clone());
    ctx.plain_json(&names)
}

/// `/v1/system/…`
pub(super) async fn system(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    match tail {
        "gc" => {
            ctx.allow(&[Method::PUT])?;
            match ctx.call(Op::SystemGc).await? {
                CallResponse::Done { .. } => Ok(respond::empty(None)),
                other => Err(unexpected_reply(&other)),
            }
        }
        "reconcile/summaries" => {
            ctx.allow(&[Method::PUT])?;
            ctx.require(Access::Management).await?;
            // Summaries are computed on every read, so they need no repair.
            Ok(respond::empty(None))
        }
        _ => Err(HttpError::no_such_path()),
    }
}

/// `/v1/operator/…`
pub(super) async fn operator(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    match tail {
        "scheduler/configuration" => scheduler(ctx).await,
        "join-tokens" => join_token::list(ctx).await,
        "join-token" => join_token::create(ctx).await,
        "tls" => secure::members(ctx).await,
        "tls/require" => secure::require(ctx).await,
        "tls/authorities" => authority::list(ctx).await,
        "tls/rotate" => authority::rotate(ctx).await,
        "secure" => secure::prepare(ctx).await,
        "license" if ctx.method == Method::GET => {
            let mut response = respond::empty(None);
            *response.status_mut() = StatusCode::NO_CONTENT;
            Ok(response)
        }
        "license" | "utilization" => Err(super::enterprise()),
        "snapshot" => super::snapshot::snapshot(ctx).await,
        "upgrade-check/vault-workload-identity" => check_vault_identities(ctx).await,
        _ => match tail.split_once('/') {
            Some(("raft", tail)) => raft::raft(ctx, tail).await,
            Some(("autopilot", tail)) => autopilot::autopilot(ctx, tail).await,
            Some(("join-token", id)) => join_token::revoke(ctx, id).await,
            Some(("keyring", tail)) => keyring::keyring(ctx, tail).await,
            Some(("server", tail)) => match tail.strip_suffix("/remove") {
                Some(name) => removal::remove_server(ctx, &decode(name, false)).await,
                None => Err(HttpError::no_such_path()),
            },
            _ => Err(HttpError::no_such_path()),
        },
    }
}

/// What still depends on a token that servers have for Vault. Nothing can: every task with a `vault`
/// block gets an identity, and agents log in with nothing else.
async fn check_vault_identities(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let reply = ctx.read(read::authorize(Access::ReadOperator)).await?;
    let response = serde_json::json!({
        "Index": reply.index,
        "JobsWithoutVaultIdentity": [],
        "KnownLeader": reply.known_leader,
        "LastContact": i64::try_from(reply.last_contact.as_nanos()).unwrap_or(i64::MAX),
        "NextToken": "",
        "OutdatedNodes": [],
        "VaultTokens": [],
    });
    ctx.json(&response, Meta::from(&reply))
}

async fn scheduler(ctx: &Ctx) -> Result<Response, HttpError> {
    if ctx.is_put() {
        return set_scheduler(ctx).await;
    }
    ctx.require_get()?;
    let reply = ctx.read(read::scheduler_config()).await?;
    let meta = Meta::from(&reply);
    let (known_leader, last_contact) = (reply.known_leader, reply.last_contact);
    let config = reply.value;
    let response = SchedulerConfigurationResponse {
        index: meta.index,
        known_leader,
        last_contact: i64::try_from(last_contact.as_nanos()).unwrap_or(i64::MAX),
        next_token: String::new(),
        scheduler_config: convert::scheduler_config(&config),
    };
    ctx.json(&response, meta)
}

async fn set_scheduler(ctx: &Ctx) -> Result<Response, HttpError> {
    let request: SchedulerConfiguration = ctx.decode()?;
    let algorithm = match request.scheduler_algorithm.as_str() {
        "" | "binpack" => Algorithm::Binpack,
        "spread" => Algorithm::Spread,
        other => {
            return Err(HttpError::bad_request(format!(
                "invalid scheduler algorithm: {other}"
            )));
        }
    };
    ctx.warn_unused(
        request.node_limit_for_feasibility_checks != 0,
        "NodeLimitForFeasibilityChecks",
        "the number of nodes that the scheduler compares cannot be set",
    );
    let preemption = &request.preemption_config;
    let cas = ctx.cas()?;
    let config = SchedulerConfig {
        algorithm,
        memory_oversubscription: request.memory_oversubscription_enabled,
        reject_job_registration: request.reject_job_registration,
        pause_eval_broker: request.pause_eval_broker,
        preemption: Preemption {
            system: preemption.system_scheduler_enabled,
            sysbatch: preemption.sys_batch_scheduler_enabled,
            service: preemption.service_scheduler_enabled,
            batch: preemption.batch_scheduler_enabled,
        },
        ..SchedulerConfig::default()
    };
    let op = Op::SetSchedulerConfig(SetConfig { config, cas });
    match ctx.call(op).await? {
        CallResponse::Updated { index, updated } => ctx.json(
            &SchedulerSetResponse { index, updated },
            Meta::written(index),
        ),
        other => Err(unexpected_reply(&other)),
    }
}
