//! Writes profiles in the format of `pprof`: a compressed protocol buffer (`profile.proto`).

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;

/// Values for stacks of named frames.
pub struct Profile {
    /// What the values measure and their unit, such as `cpu` and `nanoseconds`.
    pub measure: (&'static str, &'static str),
    /// When the measurement began, in nanoseconds since the epoch.
    pub start: i64,
    pub duration: Duration,
    /// Stacks, each with its innermost frame first, and their values.
    pub samples: Vec<(Vec<String>, u64)>,
}

impl Profile {
    /// The content of a file that `go tool pprof` reads.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let mut out = GzEncoder::new(Vec::new(), Compression::fast());
        out.write_all(&self.message().0)?;
        out.finish()
    }

    /// A frame has one number: that of its location, of its function, and of its name among the
    /// strings.
    fn message(&self) -> Message {
        let mut strings = vec!["", self.measure.0, self.measure.1];
        let mut frames = BTreeMap::new();
        let measure = Message::default().number(1, 1).number(2, 2);
        let mut profile = Message::default().bytes(SAMPLE_TYPE, &measure.0);
        for (stack, value) in &self.samples {
            let mut sample = Message::default();
            for frame in stack {
                let id = frames.entry(frame).or_insert_with(|| {
                    strings.push(frame);
                    strings.len() as u64 - 1
                });
                sample = sample.number(1, *id);
            }
            profile = profile.bytes(SAMPLE, &sample.number(2, *value).0);
        }
        for id in frames.into_values() {
            let line = Message::default().number(1, id);
            let location = Message::default().number(1, id).bytes(4, &line.0);
            let function = Message::default().number(1, id).number(2, id);
            profile = profile.bytes(LOCATION, &location.0);
            profile = profile.bytes(FUNCTION, &function.0);
        }
        for string in strings {
            profile = profile.bytes(STRING_TABLE, string.as_bytes());
        }
        let duration = u64::try_from(self.duration.as_nanos()).unwrap_or(u64::MAX);
        profile
            .number(TIME_NANOS, self.start.cast_unsigned())
            .number(DURATION_NANOS, duration)
    }
}

// The fields of the message `Profile`.
const SAMPLE_TYPE: u64 = 1;
const SAMPLE: u64 = 2;
const LOCATION: u64 = 4;
const FUNCTION: u64 = 5;
const STRING_TABLE: u64 = 6;
const TIME_NANOS: u64 = 9;
const DURATION_NANOS: u64 = 10;

/// An encoded protocol buffer.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn number(self, field: u64, value: u64) -> Self {
        self.varint(field << 3).varint(value)
    }

    fn bytes(self, field: u64, value: &[u8]) -> Self {
        let mut message = self.varint(field << 3 | 2).varint(value.len() as u64);
        message.0.extend_from_slice(value);
        message
    }

    fn varint(mut self, mut value: u64) -> Self {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_written_once() {
        let profile = Profile {
            measure: ("m", "u"),
            start: 1,
            duration: Duration::from_nanos(2),
            samples: vec![(vec!["a".into()], 300), (vec!["a".into()], 1)],
        };
        let expected: [&[u8]; 7] = [
            b"\x0a\x04\x08\x01\x10\x02",
            b"\x12\x05\x08\x03\x10\xac\x02",
            b"\x12\x04\x08\x03\x10\x01",
            b"\x22\x06\x08\x03\x22\x02\x08\x03",
            b"\x2a\x04\x08\x03\x10\x03",
            b"\x32\x00\x32\x01m\x32\x01u\x32\x01a",
            b"\x48\x01\x50\x02",
        ];
        assert_eq!(profile.message().0, expected.concat());
    }
}
