//! Metrics in the text format of Prometheus.
//!
//! The `prometheus` crate is not used: converting to its types needs as much code as writing the
//! text, and it depends on another version of `parking_lot`.

use std::fmt::Write as _;

use super::metrics::{Key, Snapshot};

/// The type of the text.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The text. Counters and summaries are totals since the agent started.
pub fn text(snapshot: &Snapshot) -> String {
    let mut out = PrometheusText::default();
    for (key, value) in &snapshot.gauges {
        out.family(key.name, "gauge");
        out.line(key, "", *value);
    }
    for counter in &snapshot.counters {
        out.family(counter.key.name, "counter");
        out.line(&counter.key, "", counter.total.sum);
    }
    for sample in &snapshot.samples {
        out.family(sample.key.name, "summary");
        out.line(&sample.key, "_sum", sample.total.sum);
        out.line(&sample.key, "_count", sample.total.count as f64);
    }
    out.text
}

#[derive(Default)]
struct PrometheusText {
    text: String,
    family: String,
}

impl PrometheusText {
    /// Writes the type of a metric before its first series.
    fn family(&mut self, name: &str, kind: &str) {
        let name = sanitize(name);
        if self.family != name {
            self.push(format_args!("# TYPE {name} {kind}\n"));
            self.family = name;
        }
    }

    fn line(&mut self, key: &Key, suffix: &str, value: f64) {
        let mut labels = String::new();
        for (name, value) in &key.labels {
            if !labels.is_empty() {
                labels.push(',');
            }
            let value = value
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            labels.push_str(&format!("{}=\"{value}\"", sanitize(name)));
        }
        let name = sanitize(key.name);
        if labels.is_empty() {
            self.push(format_args!("{name}{suffix} {value}\n"));
        } else {
            self.push(format_args!("{name}{suffix}{{{labels}}} {value}\n"));
        }
    }

    fn push(&mut self, arguments: std::fmt::Arguments) {
        self.text
            .write_fmt(arguments)
            .expect("writing into a string cannot fail");
    }
}

/// Replaces characters that are invalid in Prometheus names.
fn sanitize(name: &str) -> String {
    name.chars()
        .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Env;

    #[test]
    fn the_text_format_has_one_type_line_per_metric() {
        let metrics = Env::sim(1).metrics;
        metrics.gauge("tumen.allocs", &[("node", "a\"b")], 2.0);
        metrics.gauge("tumen.allocs", &[("node", "c")], 1.5);
        metrics.count("tumen.plans", &[], 3.0);
        metrics.sample("tumen.time-ms", &[], 4.0);
        metrics.sample("tumen.time-ms", &[], 6.0);
        assert_eq!(
            text(&metrics.snapshot()),
            "# TYPE tumen_allocs gauge\n\
             tumen_allocs{node=\"a\\\"b\"} 2\n\
             tumen_allocs{node=\"c\"} 1.5\n\
             # TYPE tumen_plans counter\n\
             tumen_plans 3\n\
             # TYPE tumen_time_ms summary\n\
             tumen_time_ms_sum 10\n\
             tumen_time_ms_count 2\n"
        );
    }
}
