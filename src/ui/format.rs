//! Formats values for pages.

use std::fmt::Display;
use std::time::Duration;

use maud::{Markup, html};

pub(super) use tumen_dto::page::encoded;
use tumen_model::Timestamp;

/// A status with its colour and symbol.
pub(super) fn badge(status: &str) -> Markup {
    html! { span.badge.(status_class(status)) { (status) } }
}

/// The CSS class of a status: `good`, `wait`, `bad` or `off`.
fn status_class(status: &str) -> &'static str {
    match status {
        "running" | "ready" | "successful" | "eligible" | "alive" | "healthy" | "success"
        | "passing" | "leader" | "voter" | "stable" | "current" => "good",
        "pending" | "initializing" | "blocked" | "paused" | "ineligible" | "draining"
        | "leaving" | "unknown" | "disconnected" | "starting" | "learner" | "degraded"
        | "warning" => "wait",
        "failed" | "lost" | "down" | "unhealthy" | "failure" | "critical" | "evict" => "bad",
        _ => "off",
    }
}

/// The age of `then`, with the exact time on hover. The script updates it.
pub(super) fn ago(now: Timestamp, then: Timestamp) -> Markup {
    if !then.is_set() {
        return html! { "–" };
    }
    let exact = utc(then, "%Y-%m-%dT%H:%M:%SZ");
    html! { time datetime=(exact) title=(exact) { (span(now.since(then))) " ago" } }
}

/// Formats a time in UTC, as `strftime` does.
pub(super) fn utc(time: Timestamp, format: &str) -> String {
    jiff::Timestamp::from_nanosecond(i128::from(time.0))
        .map(|time| time.strftime(format).to_string())
        .unwrap_or_default()
}

/// `1 node`, `2 nodes`.
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The class with the colour of the `n`th of several things. None is the colour of a failure.
pub(super) fn series(n: u64) -> String {
    format!("series{}", n % 6)
}

/// Removes the ages that [`ago`] wrote from `html`, because they change without new data.
pub(super) fn without_ages(html: &str) -> String {
    let mut parts = html.split("</time>");
    let mut kept = String::with_capacity(html.len());
    for part in parts.by_ref() {
        // User text is escaped, so every `<time` was written by `ago`.
        match part.rsplit_once("<time ") {
            Some((before, element)) => {
                kept.push_str(before);
                kept.push_str(element.split('>').next().unwrap_or_default());
            }
            None => kept.push_str(part),
        }
    }
    kept
}

/// Formats a duration with its two largest units.
pub(super) fn span(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (days, hours) = (seconds / 86_400, seconds / 3_600 % 24);
    let (minutes, rest) = (seconds / 60 % 60, seconds % 60);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{rest}s"),
        (0, 0, _) => format!("{minutes}m{rest}s"),
        (0, _, _) => format!("{hours}h{minutes}m"),
        (_, _, _) => format!("{days}d{hours}h"),
    }
}

/// Formats a size in MiB or GiB.
pub(super) fn mib(megabytes: u64) -> String {
    if megabytes >= 10_240 {
        format!("{:.1} GiB", megabytes as f64 / 1024.0)
    } else {
        format!("{megabytes} MiB")
    }
}

/// Formats a size in KiB, MiB or GiB.
pub(super) fn bytes(bytes: u64) -> String {
    const MIB: u64 = 1 << 20;
    match bytes {
        0..MIB => format!("{} KiB", bytes >> 10),
        _ if bytes < 10 * MIB => format!("{:.1} MiB", bytes as f64 / MIB as f64),
        _ => mib(bytes >> 20),
    }
}

/// A link to the page of an object, with the first 8 characters of its id.
pub(super) fn link(noun: &str, id: impl Display) -> Markup {
    let id = id.to_string();
    let short = id.get(..8).unwrap_or(&id);
    html! { a.id href={ "/ui/" (noun) "/" (encoded(&id)) } title=(id) { (short) } }
}

/// Like [`link`], or a dash if there is no id.
pub(super) fn link_or_none(noun: &str, id: Option<impl Display>) -> Markup {
    match id {
        Some(id) => link(noun, id),
        None => html! { "–" },
    }
}

/// A link to the page of a client, with its name.
pub(super) fn client_link(id: impl Display, name: &str) -> Markup {
    html! { a href={ "/ui/clients/" (id) } { (name) } }
}

/// Text, or a dash if it is empty.
pub(super) fn or_dash(text: &str) -> Markup {
    html! { @if text.is_empty() { "–" } @else { (text) } }
}

/// A list of names and values.
pub(super) fn facts(facts: &[(&str, Markup)]) -> Markup {
    html! {
        dl.facts { @for (name, value) in facts { div { dt { (name) } dd { (value) } } } }
    }
}

/// A map as a collapsed list.
pub(super) fn pairs<'a>(
    title: &str,
    entries: impl ExactSizeIterator<Item = (&'a String, &'a String)>,
) -> Markup {
    html! {
        details {
            summary { (title) " " span.count { (entries.len()) } }
            dl.pairs { @for (key, value) in entries { div { dt { (key) } dd { (value) } } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_show_two_units() {
        let check = |seconds, text| assert_eq!(span(Duration::from_secs(seconds)), text);
        check(5, "5s");
        check(65, "1m5s");
        check(3_700, "1h1m");
        check(90_000, "1d1h");
    }

    #[test]
    fn sizes_have_a_readable_unit() {
        assert_eq!(bytes(2048), "2 KiB");
        assert_eq!(bytes(3 << 19), "1.5 MiB");
        assert_eq!(bytes(64 << 20), "64 MiB");
        assert_eq!(mib(20_480), "20.0 GiB");
    }

    #[test]
    fn text_is_escaped() {
        let shown = link("jobs", "<script>").into_string();
        assert!(!shown.contains("<script>"), "{shown}");
        assert_eq!(
            badge("down").into_string(),
            "<span class=\"badge bad\">down</span>"
        );
    }

    #[test]
    fn without_ages_ignores_the_current_time() {
        let at = |now, then| {
            without_ages(&html! { b { (ago(Timestamp(now), Timestamp(then))) } "x" }.into_string())
        };
        let second = 1_000_000_000;
        assert_eq!(at(9 * second, second), at(99 * second, second));
        assert_ne!(at(9 * second, second), at(9 * second, 2 * second));
        assert_eq!(without_ages("<p>a</p>"), "<p>a</p>");
    }
}
