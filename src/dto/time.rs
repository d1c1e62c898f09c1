//! Times as RFC 3339 strings, with as many fractional digits as needed, and durations as strings.

use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use tumen_model::Timestamp;
use tumen_model::text::duration;

/// The zero time of Go, which stands for an unset time.
const UNSET: &str = "0001-01-01T00:00:00Z";

/// A time that is written as a string. Where an unset time is `null`, use `Option`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rfc3339Time(pub Timestamp);

impl Rfc3339Time {
    /// `None` when `time` is unset.
    pub fn or_null(time: Timestamp) -> Option<Self> {
        time.is_set().then_some(Self(time))
    }
}

impl From<Timestamp> for Rfc3339Time {
    fn from(time: Timestamp) -> Self {
        Self(time)
    }
}

impl std::fmt::Display for Rfc3339Time {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if !self.0.is_set() {
            return f.write_str(UNSET);
        }
        match jiff::Timestamp::from_nanosecond(i128::from(self.0.0)) {
            Ok(time) => write!(f, "{time}"),
            Err(_) => f.write_str(UNSET),
        }
    }
}

impl Serialize for Rfc3339Time {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Rfc3339Time {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = String::deserialize(from)?;
        if text.is_empty() || text.starts_with("0001-01-01T") {
            return Ok(Self::default());
        }
        let time: jiff::Timestamp = text
            .parse()
            .map_err(|e| D::Error::custom(format!("`{text}` is not a valid time: {e}")))?;
        let nanos = i64::try_from(time.as_nanosecond())
            .map_err(|_| D::Error::custom(format!("`{text}` is out of range")))?;
        Ok(Self(Timestamp(nanos)))
    }
}

/// A duration that is written as a string (`200ms`) and read as a string or nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DurationString(pub Duration);

impl std::fmt::Display for DurationString {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&duration::format(self.0))
    }
}

impl Serialize for DurationString {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for DurationString {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let nanos = u64::try_from(nanos(from)?)
            .map_err(|_| D::Error::custom("a duration cannot be negative here"))?;
        Ok(Self(Duration::from_nanos(nanos)))
    }
}

/// Reads a duration as a string or nanoseconds; an empty string is 0.
pub(super) fn nanos<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Value {
        Nanos(i64),
        Text(String),
    }
    match Value::deserialize(from)? {
        Value::Nanos(nanos) => Ok(nanos),
        Value::Text(text) if text.is_empty() => Ok(0),
        Value::Text(text) => duration::parse(&text).map_err(D::Error::custom),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip() {
        for text in [
            "2026-11-22T18:51:53.062786479Z",
            "2026-11-22T18:49:13Z",
            "2026-11-22T18:51:55.6Z",
            UNSET,
        ] {
            let json = format!("\"{text}\"");
            let time: Rfc3339Time = serde_json::from_str(&json).unwrap();
            assert_eq!(serde_json::to_string(&time).unwrap(), json);
        }
        assert!(serde_json::from_str::<Rfc3339Time>("\"yesterday\"").is_err());
    }
}
