//! Issues and verifies the [permits](tumen_model::acl::permit) of requests between agents.

use std::time::Duration;

use super::node_access;
use crate::access::Rights;
use crate::{Ctx, secrets};
use tumen_model::acl::permit::{AgentRight, Permit, PermitScope};
use tumen_model::cluster::root_key::RootKey;
use tumen_model::text::secrets::constant_time_eq;
use tumen_model::{Access, AllocId, Caller, Capability, ClusterView, Level, Timestamp};
use tumen_rpc::api::ApiError;
use tumen_state::Snapshot;

/// A permit is used at once. This leaves room for servers whose clocks differ.
const LIFETIME: Duration = Duration::from_secs(300);

pub(super) async fn issue(
    ctx: &Ctx,
    view: &Snapshot,
    caller: &Caller,
    scope: &PermitScope,
) -> Result<Permit, ApiError> {
    let permitted = match (ctx.rights(view, caller)?, &scope.right) {
        (Rights::All, _) => true,
        (Rights::Limited(acl), right) => needed(view, right)?.iter().all(|a| acl.permits(a)),
        (Rights::Node(node), AgentRight::EphemeralDisk(alloc)) => {
            node_access::migrates(view, *alloc, node)
        }
        (Rights::Node(_), _) => false,
    };
    if !permitted {
        return Err(ApiError::Denied);
    }
    let key = secrets::active_key(ctx).await?;
    let expires = ctx.now().plus(LIFETIME);
    Ok(Permit {
        key: key.id,
        expires,
        code: code(&key, scope, expires),
    })
}

pub(super) async fn verify(
    ctx: &Ctx,
    view: &Snapshot,
    scope: &PermitScope,
    permit: &Permit,
) -> Result<(), ApiError> {
    // A key that never existed would be looked for on all servers.
    if permit.expires <= ctx.now() || view.root_keys().all(|key| key.id != permit.key) {
        return Err(ApiError::Denied);
    }
    let key = secrets::key(ctx, permit.key).await;
    let expected = code(&key.ok_or(ApiError::Denied)?, scope, permit.expires);
    let is_valid = constant_time_eq(&expected, &permit.code);
    is_valid.then_some(()).ok_or(ApiError::Denied)
}

fn code(key: &RootKey, scope: &PermitScope, expires: Timestamp) -> [u8; 32] {
    let message = Level::CLUSTER_ACL.encode(&("permit", scope, expires));
    secrets::authenticate(key, &message.expect("it has nothing of a later level"))
}

/// What a token must permit: all of it.
fn needed(view: &Snapshot, right: &AgentRight) -> Result<Vec<Access>, ApiError> {
    let alloc = |id: &AllocId| {
        let unknown = || ApiError::NotFound(format!("Unknown allocation \"{id}\""));
        view.alloc(*id).ok_or_else(unknown)
    };
    let on = |id, capability| Ok(Access::Namespace(alloc(id)?.namespace.clone(), capability));
    match right {
        AgentRight::Access(access) => Ok(vec![access.clone()]),
        AgentRight::Allocs(ids, capability) => ids.iter().map(|id| on(id, *capability)).collect(),
        AgentRight::EphemeralDisk(id) => Ok(vec![on(id, Capability::ReadFs)?]),
        AgentRight::Exec(id, task) => {
            let found = alloc(id)?;
            let task = found.task_group().and_then(|group| group.task(task));
            let mut all = vec![on(id, Capability::AllocExec)?];
            if task.is_none_or(|task| task.driver == "raw_exec") {
                all.push(on(id, Capability::AllocNodeExec)?);
            }
            Ok(all)
        }
        AgentRight::DeleteVolume(id) => {
            // All with this id: another node may claim to have one, in a namespace of its choice.
            let nodes = view.nodes();
            let volumes = nodes.iter().flat_map(|node| &node.created_volumes);
            let all = volumes.filter(|volume| volume.id == *id).map(|volume| {
                let namespace = volume.namespace.as_str().into();
                Access::Namespace(namespace, Capability::HostVolumeDelete)
            });
            let all = Some(all.collect::<Vec<_>>()).filter(|all| !all.is_empty());
            all.ok_or_else(|| ApiError::NotFound("volume not found".to_string()))
        }
    }
}
