//! Selects lines of logs by their text and their time.

use std::time::Duration;

use jiff::civil::{DateTime, Time};
use jiff::tz::Offset;
use maud::{Markup, html};
use regex::{Regex, RegexBuilder};

use super::lines::When;
use tumen_model::Timestamp;
use tumen_model::text::duration;

/// The longest text to search for, in bytes.
const TEXT_MAX: usize = 256;

const DAY: Duration = Duration::from_secs(86_400);

/// The default selects all lines.
#[derive(Clone, Default)]
pub(crate) struct Search {
    text: Option<Regex>,
    since: Option<Timestamp>,
    until: Option<Timestamp>,
}

impl Search {
    /// Reads the fields of the form, each of which may be empty. The error is a text for the page.
    pub(crate) fn parse(
        text: &str,
        (since, until): (&str, &str),
        now: Timestamp,
    ) -> Result<Self, String> {
        if text.len() > TEXT_MAX {
            return Err(format!("The text is longer than {TEXT_MAX} bytes."));
        }
        let pattern = RegexBuilder::new(&regex::escape(text))
            .case_insensitive(true)
            .build();
        let pattern = pattern.map_err(|error| error.to_string())?;
        let since = time(since, now, now)?;
        // A time of day ends the range on the day on which that began, or on the next one.
        let until = time(until, now, since.map_or(now, |since| since.plus(DAY)))?;
        if since.zip(until).is_some_and(|(since, until)| since > until) {
            return Err("The range ends before it begins.".to_string());
        }
        Ok(Self {
            text: (!text.is_empty()).then_some(pattern),
            since,
            until,
        })
    }

    pub(crate) fn selects_all(&self) -> bool {
        self.text.is_none() && self.since.is_none() && self.until.is_none()
    }

    /// Whether a line has the text, and may have been written in the range.
    pub(super) fn matches(&self, line: &str, when: When) -> bool {
        let (earliest, latest) = when.range();
        // The page shows whole seconds.
        let is_in_time = |until: Timestamp| earliest < until.plus(Duration::from_secs(1));
        self.since.is_none_or(|since| latest >= since)
            && self.until.is_none_or(is_in_time)
            && self.text.as_ref().is_none_or(|text| text.is_match(line))
    }

    /// The line, with the text marked.
    pub(super) fn marked(&self, line: &str) -> Markup {
        let Some(text) = &self.text else {
            return html! { (line) };
        };
        let mut found = text.find_iter(line);
        html! {
            @for between in text.split(line) {
                (between)
                @if let Some(found) = found.next() { mark { (found.as_str()) } }
            }
        }
    }
}

/// Reads an age, a date with a time, or a time of day, which is the last one up to `latest`.
fn time(text: &str, now: Timestamp, latest: Timestamp) -> Result<Option<Timestamp>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let nanos = |time: jiff::Timestamp| i64::try_from(time.as_nanosecond()).ok();
    let in_utc = |time: DateTime| nanos(Offset::UTC.to_timestamp(time).ok()?);
    let age = || {
        now.0
            .checked_sub(duration::parse(text).ok().filter(|age| *age >= 0)?)
    };
    let time_of_day = || {
        let time: Time = text.parse().ok().filter(|_| text.contains(':'))?;
        let day = jiff::Timestamp::from_nanosecond(latest.0.into()).ok()?;
        let day = Offset::UTC.to_datetime(day).date();
        let that_day = in_utc(day.to_datetime(time)).filter(|time| *time < latest.0);
        that_day.or_else(|| in_utc(day.yesterday().ok()?.to_datetime(time)))
    };
    let found = age()
        .or_else(|| nanos(text.parse().ok()?))
        .or_else(|| in_utc(text.parse().ok()?))
        .or_else(time_of_day);
    found.map(|time| Some(Timestamp(time))).ok_or_else(|| {
        format!("“{text}” is not a time. Examples: 15m (ago), 14:30, 2026-03-01 14:30:05.")
    })
}

#[cfg(test)]
mod tests {
    use super::super::lines::tests::at;
    use super::*;

    fn search(text: &str, since: &str, until: &str) -> Result<Search, String> {
        Search::parse(text, (since, until), at("12:00:00"))
    }

    #[test]
    fn times_are_ages_times_of_day_or_dates() {
        let range = |since, until| search("", since, until).map(|s| (s.since, s.until));
        let yesterday = |time| Timestamp(at(time).0 - 86_400_000_000_000);
        for since in [
            "90m",
            "10:30",
            "2026-03-01 10:30",
            "2026-03-01T11:30:00+01:00",
        ] {
            assert_eq!(
                range(since, ""),
                Ok((Some(at("10:30:00")), None)),
                "{since}"
            );
        }
        let night = (Some(yesterday("23:00:00")), Some(at("01:00:00")));
        assert_eq!(range("23:00", "01:00"), Ok(night));
        let noon = (Some(at("11:00:00")), Some(at("13:00:00")));
        assert_eq!(range("11:00", "13:00"), Ok(noon));
        for (since, until) in [("soon", ""), ("-5m", ""), ("9999-01-01", ""), ("5m", "10m")] {
            assert!(range(since, until).is_err(), "{since}");
        }
    }

    #[test]
    fn a_line_matches_if_it_may_be_from_the_range() {
        let search = search("", "10:00", "11:00").unwrap();
        let matches = |when| search.matches("x", when);
        assert!(matches(When::Stated(at("11:00:00.9"))));
        assert!(!matches(When::Arrived(at("11:00:01"))));
        assert!(matches(When::Between(at("09:00:00"), at("12:00:00"))));
        assert!(!matches(When::Between(at("09:00:00"), at("09:59:59"))));
    }

    #[test]
    fn text_is_literal_in_any_case_and_marked() {
        let search = search("<Ü.", "", "").unwrap();
        let when = When::Stated(at("10:00:00"));
        assert!(search.matches("a <ü. b", when) && !search.matches("<üx", when));
        assert_eq!(
            search.marked("<ü.<b><Ü.").into_string(),
            "<mark>&lt;ü.</mark>&lt;b&gt;<mark>&lt;Ü.</mark>"
        );
    }
}
