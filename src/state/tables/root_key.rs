//! The metadata of root keys by id.

use imbl::OrdMap;
use uuid::Uuid;

use tumen_model::Index;
use tumen_model::cluster::root_key::{RootKeyMeta, RootKeyState};

/// Root keys by id.
#[derive(Clone, Default)]
pub(crate) struct RootKeys {
    rows: OrdMap<Uuid, RootKeyMeta>,
}

impl RootKeys {
    pub fn get(&self, id: Uuid) -> Option<&RootKeyMeta> {
        self.rows.get(&id)
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = &RootKeyMeta> {
        self.rows.values()
    }

    pub fn put(&mut self, key: RootKeyMeta) {
        self.rows.insert(key.id, key);
    }

    pub fn remove(&mut self, id: Uuid) -> Option<RootKeyMeta> {
        self.rows.remove(&id)
    }

    /// The key that encrypts new data.
    pub fn active(&self) -> Option<&RootKeyMeta> {
        self.rows().find(|key| key.state == RootKeyState::Active)
    }

    /// Lets every key only decrypt from now on.
    pub fn deactivate_all(&mut self, index: Index) {
        let keys: Vec<RootKeyMeta> = self.rows().copied().collect();
        for key in keys {
            self.put(RootKeyMeta {
                state: RootKeyState::Inactive,
                modify_index: index,
                ..key
            });
        }
    }
}
