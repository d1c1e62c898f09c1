//! Variables and the metadata of root keys.

use super::{ApplyResult, Txn};
use crate::command::{ChangeError, ChangeResult};
use crate::key::{Key, Table};
use crate::tables::variable::StoredVariable;
use crate::variable_command::{ReencryptedItems, RootKeyChange, VariableAction, VariableChange};
use tumen_model::cluster::root_key::{RootKeyMeta, RootKeyState};
use tumen_model::failpoints::Failpoint;
use tumen_model::variable::{SealedItems, VariableLock, directories};
use tumen_model::{Timestamp, VariableMeta};

const DONE: ChangeResult = ChangeResult::Done { evals: Vec::new() };

impl Txn<'_> {
    pub(super) fn change_variable(&mut self, change: &VariableChange) -> ApplyResult {
        self.check_namespace(&change.namespace)?;
        let key = (change.namespace.clone(), change.path.clone());
        let old = self.t.variables.get(&key).map(|row| (**row).clone());
        let found = old.as_ref().map_or(0, |row| row.meta.modify_index);
        if change.cas.is_some_and(|expected| expected != found) {
            return Err(ChangeError::VariableIndex(found));
        }
        let held = old.as_ref().and_then(|row| row.meta.lock);
        let is_held_by = |id| held.map(|lock| lock.id) == id;
        let stored = match &change.action {
            VariableAction::Put { lock, .. } if !is_held_by(*lock) => {
                return Err(ChangeError::VariableLocked);
            }
            VariableAction::Put { items, .. } => self.written(change, old, items.clone()),
            VariableAction::Delete if held.is_some() => return Err(ChangeError::VariableLocked),
            VariableAction::Delete => {
                self.t.variables.remove(&key);
                self.touch_variable(&change.namespace, &change.path);
                return Ok(DONE);
            }
            VariableAction::Lock {
                lock,
                items,
                replace,
            } => {
                if !self.can_lock(old.as_ref(), lock) {
                    return Err(ChangeError::VariableLocked);
                }
                let kept = old
                    .as_ref()
                    .filter(|_| !replace)
                    .map(|row| row.items.clone());
                let items = kept.unwrap_or_else(|| items.clone());
                let mut stored = self.written(change, old, items);
                stored.meta.lock = Some(*lock);
                stored
            }
            VariableAction::Unlock { lock, expired } => {
                let held = held.filter(|held| held.id == *lock);
                let (held, mut stored) = held.zip(old).ok_or(ChangeError::VariableLocked)?;
                stored.meta.lock = None;
                stored.meta.modify_index = self.index;
                if *expired {
                    stored.lock_delay_until = self.time.plus(held.delay);
                }
                stored
            }
        };
        let meta = stored.meta.clone();
        self.t.variables.put(stored);
        self.touch_variable(&change.namespace, &change.path);
        Ok(ChangeResult::Variable(Box::new(meta)))
    }

    /// The variable with new items.
    fn written(
        &self,
        change: &VariableChange,
        old: Option<StoredVariable>,
        items: SealedItems,
    ) -> StoredVariable {
        let old = old.unwrap_or_else(|| StoredVariable {
            meta: VariableMeta {
                namespace: change.namespace.clone(),
                path: change.path.clone(),
                create_index: self.index,
                create_time: self.time,
                ..VariableMeta::default()
            },
            items: items.clone(),
            lock_delay_until: Timestamp::UNSET,
        });
        StoredVariable {
            meta: VariableMeta {
                modify_index: self.index,
                modify_time: self.time,
                ..old.meta
            },
            items,
            ..old
        }
    }

    fn can_lock(&self, old: Option<&StoredVariable>, lock: &VariableLock) -> bool {
        old.is_none_or(|old| match old.meta.lock {
            Some(held) => held.id == lock.id,
            None => self.time >= old.lock_delay_until,
        })
    }

    fn touch_variable(&mut self, namespace: &tumen_model::Namespace, path: &str) {
        for dir in directories(path) {
            self.touch(Key::VariableDir(namespace.clone(), dir.to_string()));
        }
        self.touch(Key::Variable(namespace.clone(), path.to_string()));
    }

    /// Replaces the encryption of variables. Nobody has to read them again.
    pub(super) fn reencrypt_variables(&mut self, all: &[ReencryptedItems]) -> ApplyResult {
        for new in all {
            let key = (new.namespace.clone(), new.path.clone());
            let old = self.t.variables.get(&key);
            let is_same =
                |index| index == new.modify_index || Failpoint::OldItemsRestored.is_active();
            let same = old.filter(|old| is_same(old.meta.modify_index));
            if let Some(same) = same {
                let stored = StoredVariable {
                    items: new.items.clone(),
                    ..(**same).clone()
                };
                self.t.variables.put(stored);
            }
        }
        Ok(DONE)
    }

    pub(super) fn change_root_key(&mut self, change: &RootKeyChange) -> ApplyResult {
        let known = |id| self.t.root_keys.get(id).copied();
        match *change {
            RootKeyChange::Add { only_first, .. }
                if only_first && self.t.root_keys.active().is_some() =>
            {
                return Ok(DONE);
            }
            RootKeyChange::Add { key, reencrypt, .. } => {
                if key.state == RootKeyState::Active {
                    self.replace_active_key(reencrypt);
                }
                self.put_root_key(RootKeyMeta {
                    create_index: self.index,
                    ..key
                });
            }
            RootKeyChange::Activate(id) => {
                let key = known(id).ok_or(ChangeError::NoSuchRootKey)?;
                self.replace_active_key(false);
                self.set_root_key_state(key, RootKeyState::Active);
            }
            RootKeyChange::Reencrypted(id) => {
                let key = known(id).ok_or(ChangeError::NoSuchRootKey)?;
                self.set_root_key_state(key, RootKeyState::Inactive);
            }
            RootKeyChange::Remove { id, force } => {
                let key = known(id).ok_or(ChangeError::NoSuchRootKey)?;
                if key.state == RootKeyState::Active {
                    return Err(ChangeError::RootKeyActive);
                }
                let used = self.t.variables.rows().filter(|row| row.items.key == id);
                let seals = self.t.acl.sealing_keys().filter(|key| *key == id);
                let used = (used.count() + seals.count()) as u64;
                if used > 0 && !force {
                    return Err(ChangeError::RootKeyInUse(used));
                }
                self.t.root_keys.remove(id);
                self.touch(Key::Table(Table::RootKeys));
            }
        }
        Ok(DONE)
    }

    /// Lets the active key only decrypt from now on. With `reencrypt`, everything that is encrypted
    /// with any old key is to be encrypted again.
    fn replace_active_key(&mut self, reencrypt: bool) {
        let keys: Vec<RootKeyMeta> = self.t.root_keys.rows().copied().collect();
        for key in keys {
            match key.state {
                RootKeyState::Active | RootKeyState::Inactive if reencrypt => {
                    self.set_root_key_state(key, RootKeyState::Rekeying);
                }
                RootKeyState::Active => self.set_root_key_state(key, RootKeyState::Inactive),
                RootKeyState::Inactive | RootKeyState::Rekeying | RootKeyState::Prepublished => {}
            }
        }
    }

    fn set_root_key_state(&mut self, key: RootKeyMeta, state: RootKeyState) {
        self.put_root_key(RootKeyMeta { state, ..key });
    }

    fn put_root_key(&mut self, key: RootKeyMeta) {
        self.t.root_keys.put(RootKeyMeta {
            modify_index: self.index,
            ..key
        });
        self.touch(Key::Table(Table::RootKeys));
    }
}
