//! `/v1/agent/…`: configuration, members, health and keyring of the agent.

use std::collections::BTreeMap;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use serde_json::json;

use crate::context::Ctx;
use crate::error::HttpError;
use crate::{regions, respond};
use tumen_dto::agent::*;
use tumen_dto::convert;
use tumen_model::Access;
use tumen_model::cluster::member::Member;
use tumen_model::cluster::trust::Order;
use tumen_rpc::{AgentError, AgentInfo, Health, KeyringOp};

use super::{inspection, removal, workers};

/// The Nomad version whose API is implemented; tools read it.
const COMPATIBLE_VERSION: &str = "2.0.6";

/// `/v1/agent/…`
pub(super) async fn agent(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    if let Some(access) = access(ctx, tail) {
        ctx.require(access).await?;
    }
    match tail {
        "self" => agent_self(ctx),
        "members" => members(ctx).await,
        "servers" if ctx.is_put() => set_servers(ctx).await,
        "servers" => servers(ctx),
        "health" => health(ctx),
        "join" => join(ctx).await,
        "force-leave" => force_leave(ctx).await,
        "monitor" => super::monitor::monitor(ctx).await,
        "reload" => reload(ctx).await,
        "monitor/export" => inspection::export(ctx).await,
        "host" => inspection::host(ctx).await,
        "doctor" => inspection::doctor(ctx).await,
        "schedulers" => workers::list(ctx),
        "schedulers/config" => workers::config(ctx),
        _ => match tail.split_once('/') {
            Some(("keyring", action)) => keyring(ctx, action).await,
            Some(("pprof", name)) => inspection::profile(ctx, name).await,
            _ => Err(HttpError::no_such_path()),
        },
    }
}

/// The right that a request to the agent needs.
fn access(ctx: &Ctx, tail: &str) -> Option<Access> {
    match tail {
        "health" => None,
        "self" | "members" | "monitor" | "schedulers" => Some(Access::ReadAgent),
        "host" | "doctor" | "monitor/export" => Some(Access::ReadAgent),
        "servers" | "schedulers/config" if !ctx.is_put() => Some(Access::ReadAgent),
        _ => Some(Access::ChangeAgent),
    }
}

fn agent_self(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let info = ctx.app.agent.info();
    let members = ctx.app.agent.members();
    let own = members
        .values()
        .find(|m| m.record.name == info.name && m.record.serf_addr == info.serf_addr);
    ctx.plain_json(&AgentSelf {
        config: config(&info, &ctx.app.agent.node_meta()),
        member: own.map(convert::member).unwrap_or_default(),
        stats: ctx.app.agent.stats(),
    })
}

/// The configuration, with Nomad's keys.
fn config(info: &AgentInfo, meta: &BTreeMap<String, String>) -> serde_json::Value {
    json!({
        "ACL": {"Enabled": info.acl_enabled},
        "Addresses": {
            "HTTP": info.http_addr.ip().to_string(),
            "RPC": info.rpc_addr.ip().to_string(),
            "Serf": info.serf_addr.ip().to_string(),
        },
        "AdvertiseAddrs": {
            "HTTP": info.http_addr.to_string(),
            "RPC": info.rpc_addr.to_string(),
            "Serf": info.serf_addr.to_string(),
        },
        "BindAddr": info.bind_addr,
        "Build": {"Version": info.version, "Revision": info.revision},
        "Client": {
            "Enabled": info.client,
            "Meta": meta,
            "NodeClass": info.node_class,
            "NodePool": info.node_pool,
        },
        "DataDir": info.data_dir,
        "Datacenter": info.datacenter,
        "DevMode": info.dev,
        "EnableDebug": info.debug_enabled,
        "HTTPAPIResponseHeaders": info.response_headers,
        "Limits": {"HTTPMaxConnsPerClient": info.http_max_conns_per_client},
        "LogLevel": info.log_level,
        "NodeName": info.name,
        "Ports": {
            "HTTP": info.http_addr.port(),
            "RPC": info.rpc_addr.port(),
            "Serf": info.serf_addr.port(),
        },
        "Region": info.region,
        "Server": {"BootstrapExpect": info.bootstrap_expect, "Enabled": info.server},
        "TLSConfig": {"EnableHTTP": info.https, "EnableRPC": info.rpc_tls},
        "UI": {"Enabled": info.ui_enabled, "ShowCLIHints": info.cli_hints},
        "Version": {
            "BuildDate": null,
            "Revision": info.revision,
            "Version": COMPATIBLE_VERSION,
            "VersionMetadata": "",
            "VersionPrerelease": "",
        },
    })
}

/// Lists the servers of all regions, since Nomad's gossip has no other members; `all=true` adds the
/// clients of this one.
async fn members(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let all = ctx.params.flag("all", false)?;
    let info = ctx.app.agent.info();
    let wanted = |m: &&Member| all || m.record.server.is_some();
    let (own, others) = (ctx.app.agent.members(), regions::other_servers(ctx).await);
    let members = own.values().filter(wanted).chain(&others);
    let members = members.map(convert::member).collect();
    ctx.plain_json(&AgentMembers {
        members,
        server_dc: info.datacenter.clone(),
        server_name: info.name.clone(),
        server_region: info.region.clone(),
    })
}

/// Sets the servers of a client: joins them, and learns about the others through gossip.
async fn set_servers(ctx: &Ctx) -> Result<Response, HttpError> {
    if !ctx.app.agent.info().client {
        return Err(AgentError::NotClient.into());
    }
    let addresses: Vec<String> = ctx.params.all("address").map(str::to_string).collect();
    if addresses.is_empty() {
        return Err(HttpError::bad_request("missing server address"));
    }
    ctx.app.agent.join(addresses).await?;
    Ok(respond::empty(None))
}

fn servers(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    if !ctx.app.agent.info().client {
        return Err(AgentError::NotClient.into());
    }
    let servers: Vec<String> = ctx
        .app
        .agent
        .servers()
        .iter()
        .map(ToString::to_string)
        .collect();
    ctx.plain_json(&servers)
}

fn health(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let (client, server) = ctx.app.agent.health();
    let to_dto = |health: Option<Health>| {
        health.map(|h| RoleHealth {
            message: h.message,
            ok: h.ok,
        })
    };
    let missing = |role: &str| {
        Some(RoleHealth {
            message: format!("this agent is not a {role}"),
            ok: false,
        })
    };
    let both = ["client", "server"].map(|role| ctx.params.all("type").any(|given| given == role));
    let health = match ctx.params.text("type") {
        _ if both == [true; 2] => AgentHealth {
            client: to_dto(client).or_else(|| missing("client")),
            server: to_dto(server).or_else(|| missing("server")),
        },
        "" => AgentHealth {
            client: to_dto(client),
            server: to_dto(server),
        },
        "client" => AgentHealth {
            client: to_dto(client).or_else(|| missing("client")),
            server: None,
        },
        "server" => AgentHealth {
            client: None,
            server: to_dto(server).or_else(|| missing("server")),
        },
        other => {
            return Err(HttpError::bad_request(format!(
                "unknown type \"{other}\": use client or server"
            )));
        }
    };
    let healthy = [&health.client, &health.server]
        .into_iter()
        .flatten()
        .all(|role| role.ok);
    let mut response = ctx.plain_json(&health)?;
    if !healthy {
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response.headers_mut().insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("text/plain; charset=utf-8"),
        );
    }
    Ok(response)
}

async fn join(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let addresses: Vec<String> = ctx.params.all("address").map(str::to_string).collect();
    if addresses.is_empty() {
        return Err(HttpError::bad_request("missing address to join"));
    }
    let response = match ctx.app.agent.join(addresses).await {
        Ok(joined) => JoinResponse {
            num_joined: u32::try_from(joined).unwrap_or(u32::MAX),
            ..JoinResponse::default()
        },
        Err(error @ (AgentError::NotServer | AgentError::NotClient)) => return Err(error.into()),
        Err(error) => JoinResponse {
            error: error.to_string(),
            ..JoinResponse::default()
        },
    };
    ctx.plain_json(&response)
}

/// Manages the gossip encryption keys of all members.
async fn keyring(ctx: &Ctx, action: &str) -> Result<Response, HttpError> {
    let is_secure = ctx.app.agent.info().authority.is_some();
    if action == "rotate" {
        ctx.require_put()?;
        ctx.require(Access::Management).await?;
        if !is_secure {
            let text =
                "only a secure cluster replaces its key by itself: install, use and remove keys";
            return Err(HttpError::bad_request(text));
        }
        removal::order(ctx, Order::GossipKey).await?;
        return Ok(respond::empty(None));
    }
    if is_secure && action != "list" {
        let text = "a secure cluster chooses its keys itself: `tumen operator gossip keyring rotate` \
                    replaces them";
        return Err(HttpError::bad_request(text));
    }
    let op = match action {
        "list" => {
            ctx.require_get()?;
            KeyringOp::List
        }
        "install" | "use" | "remove" => {
            ctx.require_put()?;
            let request: KeyringRequest = ctx.decode()?;
            match action {
                "install" => KeyringOp::Install(request.key),
                "use" => KeyringOp::Use(request.key),
                _ => KeyringOp::Remove(request.key),
            }
        }
        _ => return Err(HttpError::no_such_path()),
    };
    let agent = &ctx.app.agent;
    let report = agent.keyring_of_all_for(op, ctx.caller.clone()).await;
    if !report.failures.is_empty() {
        let failed = report.failures.len();
        let shown: Vec<_> = report
            .failures
            .iter()
            .take(5)
            .map(|(name, error)| format!("{name}: {error}"))
            .collect();
        return Err(HttpError::failed(format!(
            "{failed}/{} nodes reported failure: {}",
            report.members,
            shown.join("; ")
        )));
    }
    ctx.plain_json(&KeyringResponse {
        messages: report.failures,
        keys: report.keys,
        primary_keys: report.primary,
        num_nodes: report.members,
    })
}

async fn force_leave(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let name = match ctx.params.text("node") {
        "" => return Err(HttpError::bad_request("missing node to force leave")),
        name => name.to_string(),
    };
    let prune = ctx.params.switch("prune")?;
    let others = regions::other_servers(ctx).await;
    if let Some(server) = others.iter().find(|m| m.record.full_name() == name) {
        return regions::force_leave(ctx, server, &others).await;
    }
    match ctx.app.agent.force_leave(name, prune).await {
        // A member that is not known has left already.
        Ok(()) | Err(AgentError::NoSuchMember(_)) => Ok(respond::empty(None)),
        Err(error) => Err(error.into()),
    }
}

async fn reload(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let reloaded = ctx.token.run_until_cancelled(ctx.app.agent.reload()).await;
    reloaded.ok_or_else(|| HttpError::failed("the agent is shutting down"))??;
    Ok(respond::empty(None))
}
