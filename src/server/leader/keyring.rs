//! Maintains the root keys: creates the first one, publishes and replaces keys in time, encrypts
//! variables and tokens again after a full rotation, and removes keys that nothing needs.

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::{sleep_until, spawn_essential};
use crate::Ctx;
use crate::leader::gc::RootKeyThresholds;
use crate::secrets::{self, NewKey};
use tumen_env::TaskSet;
use tumen_model::cluster::root_key::{RootKeyMeta, RootKeyState};
use tumen_model::{Level, Timestamp};
use tumen_rpc::api::ApiError;
use tumen_state::variable_command::{ReencryptedItems, RootKeyChange};
use tumen_state::{Change, ChangeResult, Key, Snapshot, Table};

/// How many bytes of variables one command encrypts again.
const BATCH_BYTES: usize = 256 << 10;
/// The pause after a step that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// The next thing to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Create,
    Replace,
    Publish(Uuid),
    /// Encrypt the secrets of tokens and auth methods that an older version has stored.
    Reseal,
    Reencrypt(Uuid),
    Remove(Uuid),
    /// Nothing before this time.
    Wait(Option<Timestamp>),
}

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) {
    let own = ctx.clone();
    spawn_essential(ctx, term, "keyring", async move {
        let thresholds = own.cluster.as_ref().map(|cluster| cluster.gc.root_keys);
        let thresholds = thresholds.unwrap_or_default();
        let watcher = own
            .raft
            .store()
            .watch([Table::RootKeys, Table::Acl].map(Key::Table));
        loop {
            let step = next_step(&own.snapshot(), thresholds, own.now());
            let pause = match step {
                Step::Wait(until) => until,
                step => match perform(&own, step).await {
                    Ok(()) => continue,
                    Err(error) => {
                        tracing::warn!(target: "server", ?step, %error, "keyring not maintained");
                        Some(own.now().plus(RETRY_INTERVAL))
                    }
                },
            };
            tokio::select! {
                biased;
                () = watcher.changed() => {}
                () = sleep_until(&own, pause) => {}
            }
        }
    });
}

fn next_step(view: &Snapshot, thresholds: RootKeyThresholds, now: Timestamp) -> Step {
    if view.level() < Level::VARIABLES {
        // `sleep_until` looks again after a minute; a variable that is written needs a key before.
        return Step::Wait(Some(now.plus(Duration::from_secs(60))));
    }
    let Some(active) = view.active_root_key() else {
        return Step::Create;
    };
    let keys: Vec<&RootKeyMeta> = view.root_keys().collect();
    let with = |state| keys.iter().filter(move |key| key.state == state);
    let published = with(RootKeyState::Prepublished).min_by_key(|key| key.publish_time);
    if let Some(key) = published.filter(|key| key.publish_time <= now) {
        return Step::Publish(key.id);
    }
    if let Some(key) = with(RootKeyState::Rekeying).next() {
        return Step::Reencrypt(key.id);
    }
    if secrets::acl::needs_reseal(view) {
        return Step::Reseal;
    }
    let replace_at = active.create_time.plus(thresholds.rotation);
    if replace_at <= now && published.is_none() {
        return Step::Replace;
    }
    // Tokens of tasks are signed with a key until it is replaced, and for a while after that.
    let replaced = active.create_time.max(active.publish_time);
    let is_old = |key: &&&RootKeyMeta| key.create_time.max(replaced).plus(thresholds.gc) <= now;
    let mut old = with(RootKeyState::Inactive).filter(is_old);
    if let Some(key) = old.find(|key| !is_used(view, key.id)) {
        return Step::Remove(key.id);
    }
    let times = published.map(|key| key.publish_time).into_iter();
    let times = times.chain([replace_at, now.plus(thresholds.gc)]);
    Step::Wait(times.filter(|at| *at > now).min())
}

/// Whether something is encrypted with a key.
fn is_used(view: &Snapshot, key: Uuid) -> bool {
    let variables = view.variables().map(|row| row.items.key);
    variables
        .chain(view.acl().sealing_keys())
        .any(|id| id == key)
}

async fn perform(ctx: &Ctx, step: Step) -> Result<(), ApiError> {
    let change = match step {
        Step::Create | Step::Replace => {
            let new = NewKey {
                request: None,
                publish_at: None,
                reencrypt: false,
                only_first: step == Step::Create,
            };
            return secrets::create_key(ctx, new).await.map(drop);
        }
        Step::Reencrypt(id) => return reencrypt(ctx, id).await,
        Step::Reseal => return secrets::acl::reseal(ctx).await,
        Step::Publish(id) => RootKeyChange::Activate(id),
        Step::Remove(id) => RootKeyChange::Remove { id, force: false },
        Step::Wait(_) => return Ok(()),
    };
    let _quiet = ctx.secrets.writing.write().await;
    change_keys(ctx, change).await
}

async fn change_keys(ctx: &Ctx, change: RootKeyChange) -> Result<(), ApiError> {
    match ctx.propose(Change::ChangeRootKey(change)).await?.outcome {
        ChangeResult::Refused(error) => Err(ApiError::Refused(error.to_string())),
        _ => Ok(()),
    }
}

/// Encrypts everything of an old key with the active one.
async fn reencrypt(ctx: &Ctx, old: Uuid) -> Result<(), ApiError> {
    loop {
        let view = ctx.snapshot();
        let mut batch = Vec::new();
        let mut size = 0;
        let mut unreadable = None;
        let old_rows = view.variables().filter(|row| row.items.key == old);
        for stored in old_rows.cloned().collect::<Vec<_>>() {
            let items = match secrets::open(ctx, &stored).await {
                Ok(items) => items,
                Err(error) => {
                    unreadable = Some(error);
                    continue;
                }
            };
            let (namespace, path) = (stored.meta.namespace.clone(), stored.meta.path.clone());
            let sealed = secrets::seal(ctx, &namespace, &path, &items).await?;
            size += sealed.bytes.len();
            batch.push(ReencryptedItems {
                namespace,
                path,
                modify_index: stored.meta.modify_index,
                items: sealed,
            });
            if size >= BATCH_BYTES {
                break;
            }
        }
        if let Some(error) = unreadable.filter(|_| batch.is_empty()) {
            return Err(error);
        }
        if batch.is_empty() {
            secrets::acl::reseal(ctx).await?;
            // Writes that began with the old key are in the state after this.
            let _quiet = ctx.secrets.writing.write().await;
            if is_used(&ctx.snapshot(), old) {
                continue;
            }
            change_keys(ctx, RootKeyChange::Reencrypted(old)).await?;
            tracing::info!(target: "server", key = %old, "no variable is encrypted with the old root key any more");
            return Ok(());
        }
        ctx.propose(Change::ReencryptVariables(batch)).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_state::{Command, State};

    const HOUR: Duration = Duration::from_secs(3600);

    fn add(id: u128, state: RootKeyState, created: Timestamp, publish_time: Timestamp) -> Change {
        Change::ChangeRootKey(RootKeyChange::Add {
            key: RootKeyMeta {
                id: Uuid::from_u128(id),
                state,
                create_time: created,
                publish_time,
                create_index: 0,
                modify_index: 0,
            },
            reencrypt: false,
            only_first: false,
        })
    }

    #[test]
    fn keys_are_created_published_replaced_and_removed_in_time() {
        let mut state = State::new();
        let apply = |state: &mut State, change| {
            let index = state.index() + 1;
            let command = Command {
                level: Level::VARIABLES,
                ..Command::new(Timestamp(1), change)
            };
            state.apply(index, &command);
        };
        let at = |hours: u32| Timestamp(1).plus(HOUR * hours);
        let step = |state: &State, hours| {
            next_step(&state.snapshot(), RootKeyThresholds::default(), at(hours))
        };
        assert!(matches!(step(&state, 0), Step::Wait(Some(_))), "too old");
        apply(&mut state, Change::RaiseLevel(Uuid::from_u128(9)));
        assert_eq!(step(&state, 0), Step::Create);
        apply(
            &mut state,
            add(1, RootKeyState::Active, at(0), Timestamp::UNSET),
        );
        assert_eq!(step(&state, 0), Step::Wait(Some(at(1))));
        assert_eq!(step(&state, 720), Step::Replace);

        apply(
            &mut state,
            add(2, RootKeyState::Prepublished, at(719), at(725)),
        );
        assert_eq!(step(&state, 720), Step::Wait(Some(at(721))));
        assert_eq!(step(&state, 725), Step::Publish(Uuid::from_u128(2)));
        let publish = RootKeyChange::Activate(Uuid::from_u128(2));
        apply(&mut state, Change::ChangeRootKey(publish));
        assert_eq!(step(&state, 725), Step::Wait(Some(at(726))));
        assert_eq!(step(&state, 726), Step::Remove(Uuid::from_u128(1)));
    }
}
