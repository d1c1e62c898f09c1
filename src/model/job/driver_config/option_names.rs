//! The names of all driver options, for the reference page.

use std::cell::RefCell;

use super::{DriverConfig, decode};
use crate::job::value::plain_json;

/// A value with every nested block.
const BLOCKS: &str = r#"{
    "auth": {}, "logging": {}, "devices": {}, "healthchecks": {},
    "mount": {
        "bind_options": {}, "tmpfs_options": {}, "volume_options": {"driver_config": {}}
    }
}"#;

thread_local! {
    /// The options read on this thread, with their path, while [`options`] asks for them.
    static READ: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Records that an option was read.
pub(super) fn record(path: &str, key: &str) {
    READ.with_borrow_mut(|read| {
        if let Some(read) = read {
            read.push(format!("{path}{key}"));
        }
    });
}

/// The options of a driver, such as `auth.username`: those supported, and those refused with the
/// reason.
pub fn options(driver: &str) -> (Vec<String>, Vec<(String, String)>) {
    let errors = |json: &str| -> Vec<String> {
        let value = plain_json::deserialize(&mut serde_json::Deserializer::from_str(json));
        let value = value.expect("the samples are JSON");
        let result: Result<DriverConfig, _> = decode(driver, &value, false);
        result.err().unwrap_or_default()
    };
    READ.set(Some(Vec::new()));
    errors(BLOCKS);
    let (mut supported, mut refused) = (Vec::new(), Vec::new());
    for name in READ.take().unwrap_or_default() {
        let start = format!("Option \"{name}\" is refused: ");
        let errors = errors(&format!("{{\"{name}\": true}}"));
        match errors.iter().find_map(|error| error.strip_prefix(&start)) {
            Some(reason) => refused.push((name, reason.to_owned())),
            None => supported.push(name),
        }
    }
    (supported, refused)
}
