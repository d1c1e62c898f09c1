//! Bar charts as inline SVG, with the same values as text for screen readers.

use maud::{Markup, html};

use tumen_model::Allocation;
use tumen_rpc::api::GroupSummary;

/// The width of a bar in SVG units; the style sheet scales it.
const WIDTH: f64 = 100.0;

/// A stacked bar of (CSS class, count, label).
pub(super) fn shares(parts: &[(&str, u64, &str)]) -> Markup {
    let total: u64 = parts.iter().map(|(_, n, _)| n).sum();
    let labels: Vec<String> = parts
        .iter()
        .filter(|(_, n, _)| *n > 0)
        .map(|(_, n, label)| format!("{n} {label}"))
        .collect();
    let label = if labels.is_empty() {
        "none".to_string()
    } else {
        labels.join(", ")
    };
    let mut drawn = Vec::new();
    let mut x = 0.0;
    for (class, n, _) in parts.iter().filter(|(_, n, _)| *n > 0) {
        let width = *n as f64 / total as f64 * WIDTH;
        drawn.push((class, format!("{x:.2}"), format!("{width:.2}")));
        x += width;
    }
    html! {
        svg.bar viewBox="0 0 100 8" preserveAspectRatio="none" role="img" aria-label=(label) {
            title { (label) }
            rect.rest x="0" y="0" width="100" height="8" {}
            @for (class, x, width) in &drawn {
                rect class=(class) x=(x) y="0" width=(width) height="8" {}
            }
        }
    }
}

/// A bar that shows `used` of `all`; above 90 % it has the colour of a warning.
pub(super) fn level(used: f64, all: f64, label: &str) -> Markup {
    let part = if all > 0.0 {
        (used / all).clamp(0.0, 1.0)
    } else {
        0.0
    };
    let class = match part {
        p if p > 0.9 => "wait",
        _ => "used",
    };
    html! {
        svg.bar viewBox="0 0 100 8" preserveAspectRatio="none" role="img" aria-label=(label) {
            title { (label) }
            rect.rest x="0" y="0" width="100" height="8" {}
            rect class=(class) x="0" y="0" width=(format!("{:.2}", part * WIDTH)) height="8" {}
        }
    }
}

/// A bar with the number of allocations of a job or group by status.
pub(super) fn instances(summaries: &[GroupSummary]) -> Markup {
    let sum = |of: fn(&GroupSummary) -> u32| summaries.iter().map(|s| u64::from(of(s))).sum();
    shares(&[
        ("good", sum(|s| s.running), "running"),
        ("wait", sum(|s| s.starting), "starting"),
        ("queue", sum(|s| s.queued), "queued"),
        ("odd", sum(|s| s.unknown), "unknown"),
        ("bad", sum(|s| s.failed), "failed"),
        ("lost", sum(|s| s.lost), "lost"),
        ("off", sum(|s| s.complete), "complete"),
    ])
}

/// A bar with the number of `allocs` by status.
pub(super) fn allocations<'a>(allocs: impl Iterator<Item = &'a Allocation>) -> Markup {
    let mut group = GroupSummary::default();
    for alloc in allocs {
        group.add(alloc.client_status);
    }
    instances(&[group])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_fill_the_bar_and_have_a_label() {
        let bar = shares(&[
            ("good", 3, "running"),
            ("bad", 1, "failed"),
            ("off", 0, "x"),
        ]);
        let bar = bar.into_string();
        assert!(bar.contains("aria-label=\"3 running, 1 failed\""), "{bar}");
        assert!(bar.contains("x=\"0.00\" y=\"0\" width=\"75.00\""), "{bar}");
        assert!(bar.contains("x=\"75.00\" y=\"0\" width=\"25.00\""), "{bar}");
        assert!(!bar.contains("off"), "{bar}");
    }

    #[test]
    fn a_level_never_exceeds_the_bar() {
        let width = |used, all| {
            let bar = level(used, all, "x").into_string();
            let at = bar.rfind("width=\"").unwrap() + 7;
            bar[at..].split('"').next().unwrap().to_string()
        };
        assert_eq!(width(1.0, 4.0), "25.00");
        assert_eq!(width(9.0, 4.0), "100.00");
        assert_eq!(width(9.0, 0.0), "0.00");
    }
}
