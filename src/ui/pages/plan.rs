//! Renders the plan of a job from the response of the API.

use maud::{Markup, html};
use serde_json::Value;

use super::format::counted;
use super::why;
use tumen_model::scheduling::why::Placement;

/// The kinds of changes, by their keys in the response.
const CHANGES: [(&str, &str); 7] = [
    ("Place", "to create"),
    ("DestructiveUpdate", "to replace"),
    ("InPlaceUpdate", "to update in place"),
    ("Migrate", "to move"),
    ("Stop", "to stop"),
    ("Canary", "to create as canaries"),
    ("Ignore", "unchanged"),
];

/// What a job would change.
pub(super) fn planned(plan: &Value) -> Markup {
    let mut lines = Vec::new();
    differences(&plan["Diff"], "job ", 0, &mut lines);
    let warnings = plan["Warnings"].as_str().unwrap_or_default();
    let evicted = plan["Annotations"]["PreemptedAllocs"].as_array();
    let evicted: Vec<_> = evicted
        .into_iter()
        .flatten()
        .filter_map(|a| a["Name"].as_str())
        .collect();
    html! {
        h2 { "Plan" }
        @for (group, counts) in entries(&plan["Annotations"]["DesiredTGUpdates"]) {
            p { "Instances of " b { (group) } ": " (changes(counts)) }
        }
        @if let Some(time) = plan["NextPeriodicLaunch"].as_str().filter(|time| !time.starts_with("0001")) {
            p { "Next launch: " (time) }
        }
        @for (group, metric) in entries(&plan["FailedTGAllocs"]) {
            (unplaced(group, metric, &plan["Placements"][group]))
        }
        @if !evicted.is_empty() {
            p.warning { "This ends instances of less important jobs: " (evicted.join(", ")) }
        }
        @if !warnings.is_empty() { pre.warning { (warnings.trim_end()) } }
        @if lines.is_empty() {
            p.soft { "The job is the same as the one in the cluster." }
        } @else {
            // All settings of a new job are differences.
            details open[plan["Diff"]["Type"] != "Added"] {
                summary { "Differences" }
                pre.diff tabindex="0" role="group" aria-label="Differences" {
                    @for (class, line) in &lines { span class=(class) { (line) "\n" } }
                }
            }
        }
    }
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn changes(counts: &Value) -> String {
    let parts = CHANGES.iter().filter_map(|(key, what)| {
        let count = counts[key].as_u64().filter(|count| *count > 0)?;
        Some(format!("{count} {what}"))
    });
    let parts: Vec<_> = parts.collect();
    if parts.is_empty() {
        "none".to_string()
    } else {
        parts.join(", ")
    }
}

/// Why instances of a group would get no node: in the words of `tumen why` if the plan has them, or
/// else from the counts of the scheduler.
fn unplaced(group: &str, metric: &Value, placement: &Value) -> Markup {
    let count = metric["CoalescedFailures"].as_u64().unwrap_or(0) + 1;
    let placement = serde_json::from_value::<Placement>(placement.clone()).ok();
    html! {
        div.why.wait {
            p { b { (counted(count, "instance")) " of " (group) " would get no node." } }
            @match placement {
                Some(placement) => (why::of_placement(&placement)),
                None => ul { @for reason in reasons(metric) { li { (reason) } } },
            }
        }
    }
}

fn reasons(metric: &Value) -> Vec<String> {
    let mut all = Vec::new();
    for (key, what) in [
        ("ConstraintFiltered", ""),
        ("DimensionExhausted", "not enough "),
    ] {
        for (name, count) in entries(&metric[key]) {
            let nodes = counted(count.as_u64().unwrap_or(0), "node");
            all.push(format!("{nodes}: {what}{name}"));
        }
    }
    let quota = metric["QuotaExhausted"].as_array().into_iter().flatten();
    all.extend(
        quota
            .filter_map(Value::as_str)
            .map(|limit| format!("quota: {limit}")),
    );
    if all.is_empty() {
        all.push("No node is ready in its datacenters and pool.".to_string());
    }
    all
}

/// The lines of a difference as the command line shows them, each with its class. `noun` precedes
/// the name of `part`.
fn differences(part: &Value, noun: &str, depth: usize, lines: &mut Vec<(&'static str, String)>) {
    let sign = |kind: &Value| match kind.as_str() {
        Some("Added") => Some(("added", "+")),
        Some("Deleted") => Some(("deleted", "-")),
        Some("Edited") => Some(("edited", "+/-")),
        _ => None,
    };
    let Some((_, own)) = sign(&part["Type"]) else {
        return;
    };
    let indent = "  ".repeat(depth);
    let name = ["Name", "ID"].iter().find_map(|key| part[*key].as_str());
    lines.push((
        "soft",
        format!("{indent}{own} {noun}{}", name.unwrap_or_default()),
    ));
    for field in part["Fields"].as_array().into_iter().flatten() {
        let Some((class, sign)) = sign(&field["Type"]) else {
            continue;
        };
        let [name, old, new] =
            ["Name", "Old", "New"].map(|key| field[key].as_str().unwrap_or_default());
        let values = match sign {
            "+" => format!("{new:?}"),
            "-" => format!("{old:?}"),
            _ => format!("{old:?} => {new:?}"),
        };
        lines.push((class, format!("{indent}  {sign} {name}: {values}")));
    }
    for (key, noun) in [
        ("Objects", ""),
        ("TaskGroups", "group "),
        ("Tasks", "task "),
    ] {
        for inner in part[key].as_array().into_iter().flatten() {
            differences(inner, noun, depth + 1, lines);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_plan_says_why_instances_get_no_node() {
        let mut plan =
            json!({"FailedTGAllocs": {"web": {"CoalescedFailures": 1, "QuotaExhausted": ["cpu"]}}});
        let shown = planned(&plan).into_string();
        assert!(
            shown.contains("2 instances of web would get no node."),
            "{shown}"
        );
        assert!(shown.contains("<li>quota: cpu</li>"), "{shown}");
        let placement = Placement {
            nodes: 3,
            ..Placement::default()
        };
        plan["Placements"] = json!({"web": placement});
        assert!(planned(&plan).into_string().contains(&placement.summary()));
    }
}
