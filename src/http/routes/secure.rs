//! `/v1/operator/{tls,secure}`: turns an open cluster into a secure one.

use axum::http::Method;
use axum::response::Response;

use crate::context::{CALL_TIMEOUT, Ctx, unexpected_reply};
use crate::error::HttpError;
use crate::respond;
use tumen_dto::acl::OPEN_POLICY;
use tumen_dto::operator::{AgentTls, FirstSteps, FirstToken};
use tumen_model::acl::{ANONYMOUS, AclPolicy, AclWrite};
use tumen_model::cluster::member_name::WITHOUT_CERTIFICATE;
use tumen_model::cluster::trust::FIRST_SERVER;
use tumen_model::operation::{VariableWrite, WriteVariable};
use tumen_model::variable::Items;
use tumen_model::{Access, Caller, MemberStatus, Namespace, RequestId, Secret};
use tumen_rpc::{Call, CallResponse, MemberTls, Op, Query, read};

use super::removal::refuse_certificates;
use super::uuid_of;

/// What requests without a token may do until the cluster is secure: everything but managing tokens.
const EVERYTHING: &str = r#"
namespace "*" {
  policy       = "write"
  capabilities = ["alloc-node-exec"]
  variables {
    path "*" {
      capabilities = ["list", "read", "write", "destroy"]
    }
  }
}
node_pool "*"   { policy = "write" }
host_volume "*" { policy = "write" }
agent    { policy = "write" }
node     { policy = "write" }
operator { policy = "write" }
"#;

/// `/v1/operator/tls`
pub(super) async fn members(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    ctx.require(Access::ReadOperator).await?;
    let members = ctx.app.agent.tls_of_all().await;
    let shown = members.into_iter().map(|member| AgentTls {
        name: member.name,
        role: if member.server { "server" } else { "client" }.to_owned(),
        address: member.http_addr.to_string(),
        problem: member.problem.unwrap_or_default(),
    });
    ctx.plain_json(&shown.collect::<Vec<_>>())
}

/// `/v1/operator/tls/require`
pub(super) async fn require(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    ctx.require(Access::Management).await?;
    if ctx.app.agent.info().authority.is_none() {
        let text = "this agent is not a member of a secure cluster: `tumen operator secure` says \
                    how it becomes one";
        return Err(HttpError::bad_request(text));
    }
    let members = ctx.app.agent.tls_of_all().await;
    let problem =
        |member: &MemberTls| Some(format!("{}: {}", member.name, member.problem.as_ref()?));
    let problems: Vec<_> = members.iter().filter_map(problem).collect();
    if !problems.is_empty() {
        let text = format!("not all agents are ready for TLS: {}", problems.join("; "));
        return Err(HttpError::bad_request(text));
    }
    refuse_certificates(ctx, WITHOUT_CERTIFICATE, "agents without a certificate").await?;
    Ok(respond::empty(None))
}

/// `/v1/operator/secure`: GET says how far the cluster is, PUT creates the given management token.
pub(super) async fn prepare(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require(Access::Management).await?;
    let info = ctx.app.agent.info();
    if !info.server && !info.acl_enabled {
        let text = "this agent is not a server: send the request to one";
        return Err(HttpError::bad_request(text));
    }
    let has_token = info.acl_enabled || has_tokens(ctx).await?;
    if ctx.method == Method::GET {
        let first_server = if info.server {
            first_server(ctx).await?
        } else {
            String::new()
        };
        return ctx.plain_json(&FirstSteps {
            has_token,
            first_server,
        });
    }
    ctx.require_put()?;
    if has_token {
        let text = "this cluster has a management token already";
        return Err(HttpError::bad_request(text));
    }
    let token: FirstToken = ctx.decode()?;
    let secret = uuid_of(&token.secret_id, "secret")?;
    // First, so that access control can be turned on at any time without a gap.
    let policy = AclPolicy {
        name: ANONYMOUS.to_owned(),
        description: OPEN_POLICY.to_owned(),
        rules: EVERYTHING.to_owned(),
        ..AclPolicy::default()
    };
    write(ctx, AclWrite::PutPolicy(policy)).await?;
    write(ctx, AclWrite::Bootstrap(Some(Secret(secret)))).await?;
    ctx.plain_json(&token)
}

async fn has_tokens(ctx: &Ctx) -> Result<bool, HttpError> {
    let tokens = read::acl_tokens().send(&*ctx.app.own_api, Query::now);
    Ok(!tokens.await?.value.is_empty())
}

/// The server that makes the certificates of an open cluster. It stays the same after an interruption, as
/// long as the others know it: two servers would make two clusters.
async fn first_server(ctx: &Ctx) -> Result<String, HttpError> {
    let read = read::variable(Namespace::default(), FIRST_SERVER.to_owned());
    let stored = read.send(&*ctx.app.own_api, Query::now).await?.value;
    let stored = stored.and_then(|found| found.items.get("name").cloned());
    let members = ctx.app.agent.members();
    let mut servers: Vec<_> = members
        .values()
        .filter(|member| member.record.server.is_some() && member.status != MemberStatus::Left)
        .collect();
    servers.sort_by_key(|member| (member.status != MemberStatus::Alive, &member.record.name));
    let names: Vec<_> = servers.iter().map(|member| &member.record.name).collect();
    if let Some(stored) = stored.filter(|stored| names.contains(&stored)) {
        return Ok(stored);
    }
    let chosen = names.first().copied().cloned().unwrap_or_default();
    let write = WriteVariable {
        namespace: Namespace::default(),
        path: FIRST_SERVER.to_owned(),
        cas: None,
        change: VariableWrite::Put {
            items: Items([("name".to_owned(), chosen.clone())].into()),
            lock: None,
        },
    };
    call(ctx, Op::WriteVariable(Box::new(write))).await?;
    Ok(chosen)
}

/// Writes in the name of this agent, because nobody has a token yet.
async fn write(ctx: &Ctx, op: AclWrite) -> Result<(), HttpError> {
    match call(ctx, Op::ChangeAcl(Box::new(op))).await? {
        CallResponse::Acl { .. } => Ok(()),
        other => Err(unexpected_reply(&other)),
    }
}

async fn call(ctx: &Ctx, op: Op) -> Result<CallResponse, HttpError> {
    let call = Call {
        request: RequestId(ctx.app.env.entropy.uuid()),
        timeout: CALL_TIMEOUT,
        op,
        caller: Caller::Agent,
    };
    Ok(ctx.app.own_api.call(call).await?)
}
