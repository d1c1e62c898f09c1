//! Sends the agent's metrics to statsd, statsite or Datadog at an interval.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio_util::sync::CancellationToken;

use tumen_env::Env;
use tumen_env::telemetry::metrics::{Key, Snapshot};

use super::{App, nomad_metrics};

/// The longest datagram: longer ones would be split on the way.
const DATAGRAM_MAX: usize = 1400;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Where metrics are sent, and how often.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricsPush {
    pub interval: Duration,
    pub sinks: Vec<MetricsSink>,
}

/// A receiver of metrics at `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsSink {
    pub address: String,
    pub protocol: PushProtocol,
}

/// How a receiver expects metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PushProtocol {
    /// Datagrams; labels are part of the names.
    Statsd,
    /// The same over TCP.
    Statsite,
    /// Datagrams with labels and these tags.
    Datadog { tags: Vec<String> },
}

/// Sends metrics until `token` is cancelled.
pub async fn push_metrics(app: App, push: MetricsPush, token: CancellationToken) {
    if push.sinks.is_empty() {
        return;
    }
    let run = async {
        loop {
            app.env.clock.sleep(push.interval).await;
            let mut snapshot = app.agent.metrics().snapshot();
            snapshot.gauges.extend(nomad_metrics::gauges(&app).await);
            for sink in &push.sinks {
                if let Err(error) = send(&app.env, sink, &snapshot).await {
                    tracing::warn!(
                        target: "http", address = sink.address, %error, "could not send metrics"
                    );
                }
            }
        }
    };
    token.run_until_cancelled(run).await;
}

async fn send(env: &Env, sink: &MetricsSink, snapshot: &Snapshot) -> std::io::Result<()> {
    let found = env.net.resolve(&sink.address).await?;
    let to = *found.first().ok_or(std::io::ErrorKind::NotFound)?;
    let lines = lines(snapshot, &sink.protocol);
    if sink.protocol == PushProtocol::Statsite {
        let mut conn = env.net.connect(to, CONNECT_TIMEOUT).await?;
        conn.write_all(lines.concat().as_bytes()).await?;
        return conn.shutdown().await;
    }
    let from = match to {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    let socket = env.net.bind_udp(from).await?;
    for datagram in datagrams(&lines) {
        socket.send_to(datagram.as_bytes(), to).await?;
    }
    Ok(())
}

/// Joins lines to datagrams.
fn datagrams(lines: &[String]) -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    for line in lines {
        match found.last_mut() {
            Some(last) if last.len() + line.len() <= DATAGRAM_MAX => last.push_str(line),
            Some(_) | None => found.push(line.clone()),
        }
    }
    found
}

/// One line for each series. Counters and samples are those of the last interval.
fn lines(snapshot: &Snapshot, protocol: &PushProtocol) -> Vec<String> {
    let line = |key: &Key, value: f64, kind: &str| match protocol {
        PushProtocol::Statsd | PushProtocol::Statsite => {
            let mut name = clean(key.name);
            for (_, value) in &key.labels {
                name.push('.');
                name.push_str(&clean(value));
            }
            format!("{name}:{value}|{kind}\n")
        }
        PushProtocol::Datadog { tags } => {
            let labels = key.labels.iter();
            let labels = labels.map(|(name, value)| format!("{name}:{}", clean(value)));
            let tags: Vec<String> = labels.chain(tags.iter().cloned()).collect();
            let tags = match tags.join(",") {
                none if none.is_empty() => none,
                tags => format!("|#{tags}"),
            };
            format!("{}:{value}|{kind}{tags}\n", clean(key.name))
        }
    };
    let gauges = snapshot.gauges.iter();
    let gauges = gauges.map(|(key, value)| line(key, *value, "g"));
    let counted = snapshot.counters.iter().filter(|c| c.interval.count > 0);
    let counters = counted.map(|c| line(&c.key, c.interval.sum, "c"));
    let measured = snapshot.samples.iter().filter(|s| s.interval.count > 0);
    let samples = measured.map(|s| line(&s.key, s.interval.mean(), "ms"));
    gauges.chain(counters).chain(samples).collect()
}

/// Replaces the characters that separate parts of a line.
fn clean(text: &str) -> String {
    text.replace([':', '|', '#', ',', '@', '\n', ' '], "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_the_format_of_their_receiver() {
        let metrics = Env::sim(1).metrics;
        metrics.gauge("nomad.client.allocs", &[("job", "a b")], 2.0);
        metrics.count("tumen.plans", &[], 3.0);
        metrics.sample("tumen.time", &[], 4.0);
        metrics.sample("tumen.time", &[], 6.0);
        let snapshot = metrics.snapshot();
        assert_eq!(
            lines(&snapshot, &PushProtocol::Statsd),
            [
                "nomad.client.allocs.a_b:2|g\n",
                "tumen.plans:3|c\n",
                "tumen.time:5|ms\n"
            ]
        );
        let tags = vec!["env:home".to_string()];
        assert_eq!(
            lines(&snapshot, &PushProtocol::Datadog { tags })[..2],
            [
                "nomad.client.allocs:2|g|#job:a_b,env:home\n",
                "tumen.plans:3|c|#env:home\n"
            ]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn metrics_are_sent_in_datagrams() {
        let env = Env::sim(1);
        for number in 0..100 {
            let label = number.to_string();
            env.metrics.gauge("tumen.test", &[("n", &label)], 1.0);
        }
        let to = SocketAddr::from((Ipv4Addr::LOCALHOST, 8125));
        let receiver = env.net.bind_udp(to).await.unwrap();
        let sink = MetricsSink {
            address: to.to_string(),
            protocol: PushProtocol::Statsd,
        };
        send(&env, &sink, &env.metrics.snapshot()).await.unwrap();
        let mut buffer = vec![0; 2 * DATAGRAM_MAX];
        let (length, _) = receiver.recv_from(&mut buffer).await.unwrap();
        assert!(length > DATAGRAM_MAX / 2 && length <= DATAGRAM_MAX);
        assert!(buffer.starts_with(b"tumen.test.0:1|g\n"));
    }
}
