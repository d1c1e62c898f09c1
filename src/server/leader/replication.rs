//! Copies tokens, policies, namespaces and the other [`Replicated`] objects from the authoritative region.
//!
//! A blocking query returns all of them whenever one has changed, and the difference is committed. While
//! that region is unreachable, the last copy stays in use.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::spawn_essential;
use crate::{Ctx, secrets};
use tumen_env::TaskSet;
use tumen_model::cluster::pool;
use tumen_model::cluster::replication::Replicated;
use tumen_model::namespace::NamespaceWrite;
use tumen_model::{Caller, Index, Namespace, Timestamp};
use tumen_rpc::{ApiError, Query, read};
use tumen_state::acl_command::AclGarbage;
use tumen_state::{Change, ChangeResult, Snapshot};

/// The wait of the blocking query. After it, the copy is compared even if nothing has changed there.
const WAIT: Duration = Duration::from_secs(30);
/// The pause after a round, so that a burst of changes needs few.
const PAUSE: Duration = Duration::from_millis(100);
const RETRY: Duration = Duration::from_secs(1);
/// The maximum number of tokens in one entry of the log.
const TOKEN_BATCH_SIZE: usize = 1000;

/// Returns the index of the authoritative region up to which the copy is complete.
pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) -> watch::Receiver<Index> {
    let (copied, receiver) = watch::channel(0);
    let Some(region) = ctx.acl.authoritative_region.clone() else {
        return receiver;
    };
    let own = ctx.clone();
    spawn_essential(ctx, term, "replication", async move {
        let mut failure = None;
        loop {
            let after = *copied.borrow();
            match round(&own, &region, after).await {
                Ok(index) => {
                    if failure.take().is_some() || after == 0 {
                        tracing::info!(target: "server", region, "replicating access control");
                    }
                    copied.send_replace(index);
                    own.env.clock.sleep(PAUSE).await;
                }
                Err(error) => {
                    if failure.as_ref() != Some(&error) {
                        tracing::warn!(target: "server", region, error, "could not replicate access control");
                    }
                    failure = Some(error);
                    own.env.clock.sleep(RETRY).await;
                }
            }
        }
    });
    receiver
}

/// Waits for a change after the index `after` of the authoritative region, copies it, and returns its
/// index.
async fn round(ctx: &Ctx, region: &str, after: Index) -> Result<Index, String> {
    let query = |read| Query {
        min_index: after,
        wait: WAIT,
        caller: ctx
            .acl
            .replication_token
            .map_or(Caller::Anonymous, Caller::Token),
        ..Query::now(read)
    };
    let send = |read| async move { ctx.federation()?.read(region, query(read)).await };
    let response = read::replicated().send_with(send);
    let response = response.await.map_err(|error| match error {
        ApiError::Denied => "`acl.replication_token` must be a management token there".to_owned(),
        error => error.to_string(),
    })?;
    let ours = replicated(ctx, &ctx.snapshot()).await;
    for mut change in changes(*response.value, ours) {
        let _writing = ctx.secrets.writing.read().await;
        if let Change::Replicate(change) = &mut change {
            seal(ctx, &mut change.0).await.map_err(|e| e.to_string())?;
        }
        let applied = ctx.propose(change).await.map_err(|e| e.to_string())?;
        if let ChangeResult::Refused(reason) = applied.outcome {
            // Such as the deletion of a namespace that still has jobs here.
            tracing::warn!(target: "server", region, %reason, "a replicated change was refused");
        }
    }
    Ok(response.index)
}

async fn seal(ctx: &Ctx, objects: &mut Replicated) -> Result<(), ApiError> {
    for token in &mut objects.tokens {
        secrets::acl::seal_token(ctx, token).await;
    }
    for method in &mut objects.auth_methods {
        secrets::acl::seal_method(ctx, method).await?;
    }
    Ok(())
}

/// The replicated objects of a region, decrypted: each region has its own root keys. Those whose key
/// is lost stay sealed, and such a token still works.
pub(crate) async fn replicated(ctx: &Ctx, view: &Snapshot) -> Replicated {
    let mut objects = stored(view, ctx.now());
    for token in &mut objects.tokens {
        secrets::acl::open_token(ctx, token, None).await;
    }
    for method in &mut objects.auth_methods {
        if let Err(error) = secrets::acl::open_method(ctx, method).await {
            tracing::debug!(target: "server", %error, "an auth method is replicated sealed");
        }
    }
    objects
}

fn stored(view: &Snapshot, now: Timestamp) -> Replicated {
    macro_rules! without_indexes {
        ($rows:expr) => {{
            let mut rows: Vec<_> = $rows.collect();
            for row in &mut rows {
                (row.create_index, row.modify_index) = (0, 0);
            }
            rows
        }};
    }
    fn copy<T: Clone>(row: &Arc<T>) -> T {
        T::clone(row)
    }
    let acl = view.acl();
    let tokens = acl.tokens().filter(|t| t.global && !t.is_expired(now));
    let pools = view.pools().into_iter();
    Replicated {
        tokens: without_indexes!(tokens.map(copy)),
        policies: without_indexes!(acl.policies().map(copy)),
        roles: without_indexes!(acl.roles().map(copy)),
        auth_methods: without_indexes!(acl.auth_methods().map(copy)),
        binding_rules: without_indexes!(acl.binding_rules().map(copy)),
        namespaces: without_indexes!(view.namespaces().into_iter()),
        pools: without_indexes!(pools.filter(|p| !pool::is_built_in(&p.name))),
    }
}

/// The changes that turn `ours` into `theirs`. The state refuses to delete namespaces and node pools
/// that are in use, so each has a change of its own.
fn changes(theirs: Replicated, ours: Replicated) -> Vec<Change> {
    let tokens = difference(theirs.tokens, ours.tokens, |t| t.accessor);
    let policies = difference(theirs.policies, ours.policies, |p| p.name.clone());
    let roles = difference(theirs.roles, ours.roles, |r| r.id);
    let methods = difference(theirs.auth_methods, ours.auth_methods, |m| m.name.clone());
    let rules = difference(theirs.binding_rules, ours.binding_rules, |r| r.id);
    let namespaces = difference(theirs.namespaces, ours.namespaces, |n| n.name.clone());
    let pools = difference(theirs.pools, ours.pools, |p| p.name.clone());
    let put = Replicated {
        tokens: Vec::new(),
        policies: policies.put,
        roles: roles.put,
        auth_methods: methods.put,
        binding_rules: rules.put,
        namespaces: namespaces.put,
        pools: pools.put,
    };
    let delete = AclGarbage {
        tokens: tokens.delete,
        policies: policies.delete,
        roles: roles.delete,
        one_time: Vec::new(),
        auth_methods: methods.delete,
        binding_rules: rules.delete,
    };
    let replicate = |put, delete| Change::Replicate(Box::new((put, delete)));
    let mut changes = Vec::new();
    if put != Replicated::default() || delete != AclGarbage::default() {
        changes.push(replicate(put, delete));
    }
    changes.extend(tokens.put.chunks(TOKEN_BATCH_SIZE).map(|tokens| {
        let put = Replicated {
            tokens: tokens.to_vec(),
            ..Replicated::default()
        };
        replicate(put, AclGarbage::default())
    }));
    let delete = |name: Namespace| Change::ChangeNamespace(Box::new(NamespaceWrite::Delete(name)));
    changes.extend(namespaces.delete.into_iter().map(delete));
    changes.extend(pools.delete.into_iter().map(Change::DeletePool));
    changes
}

struct Difference<T, K> {
    put: Vec<T>,
    delete: Vec<K>,
}

fn difference<T: PartialEq, K: Ord>(
    mut theirs: Vec<T>,
    ours: Vec<T>,
    key: impl Fn(&T) -> K,
) -> Difference<T, K> {
    let mut ours: BTreeMap<K, T> = ours.into_iter().map(|row| (key(&row), row)).collect();
    theirs.retain(|row| ours.remove(&key(row)).as_ref() != Some(row));
    Difference {
        put: theirs,
        delete: ours.into_keys().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::acl::AclPolicy;

    fn with_policies(policies: &[(&str, &str)]) -> Replicated {
        let policy = |(name, rules): &(&str, &str)| AclPolicy {
            name: (*name).to_owned(),
            rules: (*rules).to_owned(),
            ..AclPolicy::default()
        };
        Replicated {
            policies: policies.iter().map(policy).collect(),
            ..Replicated::default()
        }
    }

    #[test]
    fn only_differences_are_written() {
        let theirs = with_policies(&[("changed", "new"), ("new", ""), ("same", "")]);
        assert_eq!(changes(theirs.clone(), theirs.clone()), []);
        let ours = with_policies(&[("changed", "old"), ("gone", ""), ("same", "")]);
        let put = with_policies(&[("changed", "new"), ("new", "")]);
        let delete = AclGarbage {
            policies: vec!["gone".to_owned()],
            ..AclGarbage::default()
        };
        let expected = Change::Replicate(Box::new((put, delete)));
        assert_eq!(changes(theirs, ours), [expected]);
    }
}
