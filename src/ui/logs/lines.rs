//! Finds out when the lines of a log were written.
//!
//! Log files contain only what tasks wrote. A line has a time if the task has written one into it, or if
//! it arrives while the log is followed. Of any other line only a range is known.

use std::collections::VecDeque;
use std::sync::LazyLock;
use std::time::Duration;

use jiff::civil::{Date, Time};
use jiff::tz::Offset;
use regex::Regex;

use super::search::Search;
use tumen_model::Timestamp;

/// How many of the existing lines a page shows.
pub(crate) const LINES_MAX: usize = 500;

/// A time must be within so many bytes at the start of its line.
const HEAD_BYTES: usize = 100;

/// By how much the clocks of machines may differ.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

/// What is known about the time of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum When {
    /// The line states it.
    Stated(Timestamp),
    /// It reached this agent then.
    Arrived(Timestamp),
    Between(Timestamp, Timestamp),
}

impl When {
    /// The earliest and the latest time.
    pub(super) fn range(self) -> (Timestamp, Timestamp) {
        match self {
            Self::Stated(time) | Self::Arrived(time) => (time, time),
            Self::Between(earliest, latest) => (earliest, latest),
        }
    }

    /// Of a line that arrives `now` from a log that was `begun` then.
    pub(super) fn of_new(line: &str, begun: Timestamp, now: Timestamp) -> Self {
        stated_time(line, (begun, now)).map_or(Self::Arrived(now), Self::Stated)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub when: When,
    /// Its place among the lines of other logs. It never decreases within a log.
    pub order: Timestamp,
    pub text: String,
}

/// The last [`LINES_MAX`] lines that a search has found in a log.
#[derive(Default)]
pub(super) struct Found {
    pub lines: VecDeque<Line>,
    /// With the earlier ones.
    pub count: usize,
}

/// Searches the text of a log that was `begun` and last `changed` at these times.
///
/// Lines without a time stay with the last line that has one, as a stack trace does with its message.
pub(super) fn find(text: &str, (begun, changed): (Timestamp, Timestamp), search: &Search) -> Found {
    let mut found = Found::default();
    let mut last: Option<Timestamp> = None;
    let mut rest = text;
    loop {
        let (undated, dated) = up_to_a_time(rest, (begun, changed));
        let next = dated.map_or(changed, |(time, _)| time);
        let earliest = last.unwrap_or(begun.min(next));
        let when = When::Between(earliest, next.max(earliest));
        let mut add = |when, order, text: &str| {
            if search.matches(text, when) {
                found.add(Line {
                    when,
                    order,
                    text: text.to_string(),
                });
            }
        };
        for line in undated.lines() {
            add(when, last.unwrap_or(next), line);
        }
        let Some((time, line)) = dated else {
            return found;
        };
        let order = time.max(last.unwrap_or(time));
        add(When::Stated(time), order, line.trim_end_matches('\n'));
        last = Some(order);
        rest = &rest[undated.len() + line.len()..];
    }
}

impl Found {
    fn add(&mut self, line: Line) {
        self.count += 1;
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }
}

/// The lines before the first that states a time, and that line with its time.
fn up_to_a_time(text: &str, life: (Timestamp, Timestamp)) -> (&str, Option<(Timestamp, &str)>) {
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        if let Some(time) = stated_time(line, life) {
            return (&text[..at], Some((time, line)));
        }
        at += line.len();
    }
    (text, None)
}

/// The time near the start of a line, in UTC unless it has an offset. A time outside of the life of
/// the log is that of something else.
fn stated_time(line: &str, (begun, changed): (Timestamp, Timestamp)) -> Option<Timestamp> {
    const DATES: [&str; 4] = ["%Y-%m-%d", "%Y/%m/%d", "%d/%b/%Y", "%d %b %Y"];
    static TIME: LazyLock<Regex> = LazyLock::new(|| {
        let date = r"\d{4}[-/]\d\d[-/]\d\d|\d\d[/ ][A-Z][a-z]{2}[/ ]\d{4}";
        let time = r"\d\d:\d\d:\d\d(?:[.,]\d{1,9})?";
        Regex::new(&format!(
            r"(?-u)({date})[T :]({time})(?: ?([+-]\d\d):?(\d\d))?"
        ))
        .expect("the pattern is valid")
    });
    // Looking for a colon is much faster than the pattern.
    let head = &line[..line.floor_char_boundary(HEAD_BYTES)];
    let parts = head.contains(':').then(|| TIME.captures(head))??;
    let date = DATES
        .iter()
        .find_map(|format| Date::strptime(format, &parts[1]).ok())?;
    let time: Time = parts[2].parse().ok()?;
    let offset = match (parts.get(3), parts.get(4)) {
        (Some(hours), Some(minutes)) => {
            let sign = if hours.as_str().starts_with('-') {
                -1
            } else {
                1
            };
            let (hours, minutes): (i32, i32) =
                (hours.as_str().parse().ok()?, minutes.as_str().parse().ok()?);
            Offset::from_seconds(hours * 3600 + sign * minutes * 60).ok()?
        }
        _ => Offset::UTC,
    };
    let time = offset.to_timestamp(date.to_datetime(time)).ok()?;
    let time = Timestamp(i64::try_from(time.as_nanosecond()).ok()?);
    (time.plus(CLOCK_SKEW) >= begun && time <= changed.plus(CLOCK_SKEW)).then_some(time)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A time on 2026-03-01.
    pub(in crate::logs) fn at(time: &str) -> Timestamp {
        let time: jiff::Timestamp = format!("2026-03-01T{time}Z").parse().unwrap();
        Timestamp(time.as_nanosecond().try_into().unwrap())
    }

    fn life() -> (Timestamp, Timestamp) {
        (at("10:00:00"), at("12:00:00"))
    }

    #[test]
    fn common_formats_of_times_are_read() {
        let check = |line, time: Option<&str>| {
            assert_eq!(stated_time(line, life()), time.map(at), "{line}");
        };
        check("2026-03-01T11:00:00.25Z up", Some("11:00:00.25"));
        check("2026-03-01 11:00:00,5 INFO up", Some("11:00:00.5"));
        check("2026/03/01 11:00:00 up", Some("11:00:00"));
        check(r#"{"time":"2026-03-01T07:30:00-03:30"}"#, Some("11:00:00"));
        check("::1 - - [01/Mar/2026:12:00:00 +0100] GET", Some("11:00:00"));
        check("1:M 01 Mar 2026 11:00:00.123 * up", Some("11:00:00.123"));
        check("built at 2025-01-01 11:00:00", None);
        check("expires at 2026-03-01 13:00:00", None);
        check("2026-13-01 11:00:00", None);
        check("9999-12-31 23:59:59", None);
        assert_eq!(stated_time(&"€".repeat(99), life()), None);
    }

    #[test]
    fn lines_without_a_time_get_a_range_and_stay_in_place() {
        let text = "banner\n2026-03-01 11:00:00 panic\n  at main\n2026-03-01 10:59:00 late\nend";
        let found = find(text, life(), &Search::default());
        let found: Vec<_> = found.lines.iter().map(|l| (l.when, l.order)).collect();
        let eleven = at("11:00:00");
        let expected = [
            When::Between(at("10:00:00"), eleven),
            When::Stated(eleven),
            When::Between(eleven, eleven),
            When::Stated(at("10:59:00")),
            When::Between(eleven, at("12:00:00")),
        ];
        assert_eq!(found, expected.map(|when| (when, eleven)));
    }

    #[test]
    fn only_the_last_lines_are_kept() {
        let text: String = (0..LINES_MAX + 2).map(|n| format!("{n}\n")).collect();
        let found = find(&text, life(), &Search::default());
        assert_eq!((found.count, found.lines.len()), (LINES_MAX + 2, LINES_MAX));
        assert_eq!(
            (&*found.lines[0].text, found.lines[0].order),
            ("2", life().1)
        );
    }
}
