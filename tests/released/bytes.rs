//! Checks that the bytes of released levels are read completely, and written again as they were.
//!
//! `tests/golden/bytes-level-*.txt` has a line `root: bytes in Base64` for each sample. The samples
//! of a level contain every field and every variant of every type.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Serialize;
use serde::de::DeserializeOwned;

use tumen_env::files::archive::Archive;
use tumen_model::Level;
use tumen_model::level::Roots;
use tumen_state::State;

use crate::{golden, list_types};

/// The text of a golden file.
pub(crate) fn record(samples: &[(String, Vec<u8>)]) -> String {
    let line = |(root, bytes): &(_, _)| format!("{root}: {}\n", BASE64_STANDARD.encode(bytes));
    samples.iter().map(line).collect()
}

/// The samples of a level that have not been checked yet, by root.
struct Samples {
    level: u16,
    unchecked: BTreeMap<String, Vec<Vec<u8>>>,
}

impl Samples {
    fn of(level: u16) -> Self {
        let mut unchecked = BTreeMap::<_, Vec<_>>::new();
        let text = golden(&format!("bytes-level-{level}.txt"));
        for (root, bytes) in text.lines().filter_map(|line| line.split_once(": ")) {
            let bytes = BASE64_STANDARD.decode(bytes).unwrap();
            unchecked.entry(root.to_owned()).or_default().push(bytes);
        }
        assert!(!unchecked.is_empty(), "level {level} has no samples");
        Self { level, unchecked }
    }
}

impl Roots for Samples {
    fn root<T: Serialize + DeserializeOwned>(&mut self, name: &str) {
        let samples = self.unchecked.remove(name).unwrap_or_default();
        for (at, bytes) in samples.iter().enumerate() {
            let sample = format!("sample {at} of `{name}` at level {}", self.level);
            let value: T = postcard::from_bytes(bytes).expect(&sample);
            let written = postcard::to_stdvec(&value).expect(&sample);
            assert_eq!(written, *bytes, "{sample}");
        }
    }
}

#[test]
fn released_bytes_are_read_and_written_as_they_were() {
    for level in 2..=5 {
        let mut samples = Samples::of(level);
        list_types(Level::new(level).unwrap(), &mut samples);
        let lost: Vec<_> = samples.unchecked.into_keys().collect();
        assert_eq!(lost, [""; 0], "no `postcard_types.rs` names these roots");
    }
}

/// The release build of a0a4178 saved it, with ACLs, variables, quotas, every type of job, and
/// request ids that have expired but are not removed yet.
#[test]
fn a_snapshot_of_level_5_keeps_its_bytes() {
    let archive = Archive::unpack(include_bytes!("../golden/cluster-a0a4178.snap")).unwrap();
    assert_eq!(State::dump_level(&archive.state).unwrap().number(), 5);
    assert!(State::restore(&archive.state).unwrap().dump() == archive.state);
}
