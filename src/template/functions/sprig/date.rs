//! Dates and times.

use std::time::Duration;

use jiff::Zoned;
use jiff::tz::TimeZone;

use super::arguments::{exactly, text, texts};
use super::{Scope, Table, number, time};
use tumen_gotemplate::Value;
use tumen_model::text::duration;
use tumen_model::time::Timestamp;

const SECOND: i64 = 1_000_000_000;

pub(super) const TABLE: Table = &[
    ("ago", |scope, arguments| {
        let [time] = exactly(arguments)?;
        let seconds = age(scope, time)?;
        Ok(duration_text(seconds).into())
    }),
    ("date", |scope, arguments| {
        let [layout, time] = exactly(arguments)?;
        Ok(time::format(timestamp(scope, time)?, text(layout)?).into())
    }),
    ("date_in_zone", |scope, arguments| {
        let [layout, time, zone] = exactly(arguments)?;
        let time = zoned(timestamp(scope, time)?, text(zone)?)?;
        Ok(time::format_zoned(&time, text(layout)?).into())
    }),
    ("date_modify", |scope, arguments| {
        let [by, time] = exactly(arguments)?;
        let by = duration::parse(text(by)?).map_err(|error| error.to_string())?;
        let moved = timestamp(scope, time)?.0.checked_add(by);
        moved
            .map(|nanos| time::value(Timestamp(nanos)))
            .ok_or_else(|| "is too far".to_string())
    }),
    ("duration", |_, arguments| {
        Ok(duration_text(number::int(&exactly::<1>(arguments)?[0])).into())
    }),
    ("durationRound", |scope, arguments| {
        let seconds = match &exactly::<1>(arguments)?[0] {
            Value::String(text) => {
                duration::parse(text).map_err(|error| error.to_string())? / SECOND
            }
            time => age(scope, time)?,
        };
        let units = [
            (31_536_000, "y"),
            (2_592_000, "mo"),
            (86_400, "d"),
            (3600, "h"),
            (60, "m"),
        ];
        let unit = units
            .into_iter()
            .find(|(length, _)| seconds.abs() >= *length);
        let (length, unit) = unit.unwrap_or((1, "s"));
        Ok(format!("{}{unit}", seconds / length).into())
    }),
    ("htmlDate", |scope, arguments| {
        Ok(time::format(
            timestamp(scope, &exactly::<1>(arguments)?[0])?,
            "2006-01-02",
        )
        .into())
    }),
    ("htmlDateInZone", |scope, arguments| {
        let [time, zone] = exactly(arguments)?;
        let time = zoned(timestamp(scope, time)?, text(zone)?)?;
        Ok(time::format_zoned(&time, "2006-01-02").into())
    }),
    ("now", |scope, _| Ok(time::value(scope.context.now))),
    ("toDate", |_, arguments| {
        let [layout, text] = texts(arguments)?;
        time::parse(layout, text).map(time::value)
    }),
    ("unixEpoch", |scope, arguments| {
        let time = timestamp(scope, &exactly::<1>(arguments)?[0])?;
        Ok(time.0.div_euclid(SECOND).to_string().into())
    }),
];

/// A time, or the seconds since 1970. Other values are the present.
fn timestamp(scope: &Scope<'_>, value: &Value) -> Result<Timestamp, String> {
    match value {
        Value::Int(seconds) => {
            let nanos = seconds.checked_mul(SECOND).ok_or("the time is too far")?;
            Ok(Timestamp(nanos))
        }
        Value::Struct(structure) if structure.name == "Time" => match value.field("UnixNano")? {
            Some(Value::Int(nanos)) => Ok(Timestamp(nanos)),
            _ => Ok(scope.context.now),
        },
        _ => Ok(scope.context.now),
    }
}

/// How many seconds ago a time was.
fn age(scope: &Scope<'_>, time: &Value) -> Result<i64, String> {
    let time = timestamp(scope, time)?;
    Ok(scope.context.now.0.saturating_sub(time.0) / SECOND)
}

fn zoned(time: Timestamp, zone: &str) -> Result<Zoned, String> {
    let zone = match zone {
        "" | "UTC" | "Local" => TimeZone::UTC,
        name => TimeZone::get(name).map_err(|_| format!("there is no time zone {name:?}"))?,
    };
    let time = jiff::Timestamp::from_nanosecond(i128::from(time.0));
    Ok(time.unwrap_or_default().to_zoned(zone))
}

/// Seconds as `1h2m3s`.
fn duration_text(seconds: i64) -> String {
    let sign = if seconds < 0 { "-" } else { "" };
    let length = duration::format(Duration::from_secs(seconds.unsigned_abs()));
    format!("{sign}{length}")
}
