//! Reads where metrics are sent.

use std::time::Duration;

use super::values::ConfigReader;
use tumen_http::{MetricsPush, MetricsSink, PushProtocol};

impl ConfigReader<'_> {
    pub(super) fn metrics_push(&mut self) -> MetricsPush {
        let interval_key = "telemetry.collection_interval";
        let interval = self.duration(interval_key, Duration::from_secs(10));
        let tags = self.list("telemetry.datadog_tags");
        let protocols = [
            ("statsd", PushProtocol::Statsd),
            ("statsite", PushProtocol::Statsite),
            ("datadog", PushProtocol::Datadog { tags }),
        ];
        let mut sinks = Vec::new();
        for (name, protocol) in protocols {
            let key = format!("telemetry.{name}_address");
            let Some(address) = self.text(&key).filter(|a| !a.is_empty()) else {
                continue;
            };
            let port = address
                .rsplit_once(':')
                .map(|(_, port)| port.parse::<u16>());
            if !matches!(port, Some(Ok(_))) {
                self.reject_value(&key, "an address with its port, such as 127.0.0.1:8125");
            }
            sinks.push(MetricsSink { address, protocol });
        }
        MetricsPush {
            interval: interval.max(Duration::from_secs(1)),
            sinks,
        }
    }
}
