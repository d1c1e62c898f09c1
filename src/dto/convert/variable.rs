//! Variables and root keys.

use crate::time::DurationString;
use crate::variable as dto;
use tumen_model::cluster::root_key::RootKeyMeta;
use tumen_model::{Variable, VariableMeta};

/// A variable without its items.
pub fn variable_meta(meta: &VariableMeta) -> dto::Variable {
    dto::Variable {
        create_index: meta.create_index,
        create_time: meta.create_time.0,
        items: None,
        lock: meta.lock.map(|lock| dto::VariableLock {
            ttl: DurationString(lock.ttl),
            lock_delay: DurationString(lock.delay),
            id: lock.id.to_string(),
        }),
        modify_index: meta.modify_index,
        modify_time: meta.modify_time.0,
        namespace: meta.namespace.to_string(),
        path: meta.path.clone(),
    }
}

/// A variable. Without items it has none in its JSON either, as after a lock was released.
pub fn variable(variable: &Variable) -> dto::Variable {
    let items = Some(&variable.items.0).filter(|items| !items.is_empty());
    dto::Variable {
        items: items.cloned(),
        ..variable_meta(&variable.meta)
    }
}

pub fn root_key(key: &RootKeyMeta) -> dto::RootKeyMeta {
    dto::RootKeyMeta {
        algorithm: "aes256-gcm".to_string(),
        create_index: key.create_index,
        create_time: key.create_time.0,
        key_id: key.id.to_string(),
        missing: false,
        modify_index: key.modify_index,
        publish_time: key.publish_time.0,
        state: key.state.as_str().to_string(),
    }
}
