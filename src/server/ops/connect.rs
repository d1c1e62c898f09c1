//! Certificates for the proxies of the service mesh.
//!
//! Their authorities are derived from the root keys, so every server has the same ones, and they are
//! replaced with these. All of them are trusted; a new one signs only when every proxy knows it.

use std::time::Duration;

use jiff::Timestamp as Time;
use uuid::Uuid;

use super::node_access::has_ingress;
use crate::access::RunningTask;
use crate::{Ctx, secrets};
use tumen_auth::policy::Policy;
use tumen_env::tls::{Authority, Lifetime, Names};
use tumen_model::cluster::root_key::RootKeyMeta;
use tumen_model::glob;
use tumen_model::job::connect::{CertificateRequest, MeshService, ProxyCertificate, proxy_config};
use tumen_model::operation::NodeCredentials;
use tumen_model::{Caller, Timestamp};
use tumen_rpc::api::ApiError;
use tumen_state::Snapshot;

/// How often proxies get a new certificate, with the authorities of that time. Root keys are kept for
/// an hour after they were replaced, unless the configuration says less.
const RENEW_AFTER: Duration = Duration::from_secs(20 * 60);
/// The age at which an authority begins to sign.
const KNOWN_AFTER: Duration = Duration::from_secs(25 * 60);
/// Proxies work for this long without any server.
const LIFETIME: Duration = Duration::from_secs(72 * 3600);
const AUTHORITY_DAYS: u32 = 3650;

/// The certificate for a proxy that runs on the node which asks for it; `None` if there is no such
/// task.
pub(super) async fn certificate(
    ctx: &Ctx,
    view: &Snapshot,
    request: &CertificateRequest,
) -> Result<Option<ProxyCertificate>, ApiError> {
    let node = view.authenticated_node(NodeCredentials {
        node: request.node,
        secret: request.secret,
    });
    node.ok_or(ApiError::Denied)?;
    let found = RunningTask::on(view, request.node, request.alloc, &request.task);
    let Some(RunningTask { alloc, .. }) = found else {
        return Ok(None);
    };
    let task = alloc.task_group().and_then(|g| g.task(&request.task));
    let Some(proxy) = task.and_then(proxy_config) else {
        return Ok(None);
    };
    let service = MeshService {
        namespace: alloc.namespace.to_string(),
        name: proxy.service,
    };
    let signed = sign(
        ctx,
        &service,
        &alloc.job.spec.region,
        &request.signing_request,
    );
    signed.await.map(Some)
}

/// The certificate for the ingress of the node that asks for it; `None` if it has none.
pub(super) async fn ingress_certificate(
    ctx: &Ctx,
    view: &Snapshot,
    caller: &Caller,
    signing_request: &str,
) -> Result<Option<ProxyCertificate>, ApiError> {
    let Caller::Node(from) = caller else {
        return Err(ApiError::Denied);
    };
    view.authenticated_node(*from).ok_or(ApiError::Denied)?;
    if !has_ingress(view, from.node) {
        return Ok(None);
    }
    let service = MeshService::ingress();
    let signed = sign(ctx, &service, &ctx.identities.region, signing_request);
    signed.await.map(Some)
}

async fn sign(
    ctx: &Ctx,
    service: &MeshService,
    region: &str,
    signing_request: &str,
) -> Result<ProxyCertificate, ApiError> {
    let now = ctx.now();
    // The first one is created when it is needed.
    let active = secrets::active_key(ctx).await?;
    let view = ctx.snapshot();
    let keys: Vec<RootKeyMeta> = view.root_keys().copied().collect();
    let signs = signing_key(&keys, now).unwrap_or(active.id);
    let mut signer = None;
    let mut authorities = String::new();
    for key in &keys {
        if let Some((authority, certificate)) = authority(ctx, key).await? {
            authorities.push_str(&certificate);
            if key.id == signs {
                signer = Some(authority);
            }
        }
    }
    let missing = || ApiError::Unavailable(format!("no server that responds has root key {signs}"));
    let names = Names {
        common: service.name.clone(),
        uris: vec![service.spiffe_id(region)],
        ..Names::default()
    };
    let lifetime = Lifetime {
        from: time(now),
        length: LIFETIME,
    };
    let signer = signer.ok_or_else(missing)?;
    let signed = signer.sign(signing_request, &names, lifetime);
    Ok(ProxyCertificate {
        certificate: signed.map_err(invalid)?,
        authorities,
        renew_at: now.plus(RENEW_AFTER),
    })
}

/// The services that may connect to this one, by the rules of all policies; `None`: no rule is for it, so
/// all may.
pub(super) fn sources(ctx: &Ctx, view: &Snapshot, service: &MeshService) -> Option<Vec<String>> {
    if !ctx.enforces_acls(view) {
        return None;
    }
    let policies = view.acl().policies();
    // Few policies have such rules.
    let policies = policies.filter(|policy| policy.rules.contains("intentions"));
    let policies = policies.filter_map(|policy| Policy::parse(&policy.rules).ok());
    let namespaces = policies.flat_map(|policy| policy.namespaces);
    let namespaces = namespaces.filter(|rule| glob(&rule.name, &service.namespace));
    let rules = namespaces.flat_map(|rule| rule.intentions);
    let mut rules = rules
        .filter(|rule| glob(&rule.destination, &service.name))
        .peekable();
    rules.peek()?;
    Some(rules.flat_map(|rule| rule.sources).collect())
}

fn time(of: Timestamp) -> Time {
    Time::from_nanosecond(of.0.into()).unwrap_or_default()
}

fn invalid(error: impl std::fmt::Display) -> ApiError {
    ApiError::Refused(format!(
        "could not sign the certificate of a proxy: {error}"
    ))
}

/// The root key whose authority signs: the newest one that all proxies trust, or else the oldest.
fn signing_key(keys: &[RootKeyMeta], now: Timestamp) -> Option<Uuid> {
    let known = keys
        .iter()
        .filter(|key| key.create_time.plus(KNOWN_AFTER) <= now);
    let newest = known.max_by_key(|key| key.create_time);
    let key = newest.or_else(|| keys.iter().min_by_key(|key| key.create_time));
    key.map(|key| key.id)
}

/// The authority of a root key with its certificate; `None` if no server has the key.
async fn authority(ctx: &Ctx, key: &RootKeyMeta) -> Result<Option<(Authority, String)>, ApiError> {
    let Some(secret) = secrets::key(ctx, key.id).await else {
        return Ok(None);
    };
    let lifetime = Lifetime::days(time(key.create_time), AUTHORITY_DAYS);
    let name = format!("Service mesh {}", key.id);
    let made = Authority::from_seed(&secrets::mesh_seed(&secret), &name, lifetime);
    made.map(Some).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::cluster::root_key::RootKeyState;

    #[test]
    fn a_new_authority_signs_when_all_proxies_know_it() {
        let key = |id: u128, minutes: i64| RootKeyMeta {
            id: Uuid::from_u128(id),
            state: RootKeyState::Active,
            create_time: Timestamp(minutes * 60_000_000_000),
            publish_time: Timestamp::UNSET,
            create_index: 0,
            modify_index: 0,
        };
        let keys = [key(2, 100), key(1, 0), key(3, 130)];
        let at = |minutes: i64| {
            let id = signing_key(&keys, Timestamp(minutes * 60_000_000_000));
            id.map(|id| id.as_u128())
        };
        assert_eq!(
            [at(1), at(30), at(124), at(125), at(154), at(155)],
            [Some(1), Some(1), Some(1), Some(2), Some(2), Some(3)]
        );
        assert_eq!(signing_key(&[], Timestamp(0)), None);
    }
}
