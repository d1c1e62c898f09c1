//! Log streams that break, repeat or come from an engine with errors.

use std::path::PathBuf;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::*;
use crate::docker::fake::FakeEngine;
use tumen_env::{Env, TaskSet};

fn frame(stream: u8, text: &str) -> Vec<u8> {
    let mut bytes = vec![stream, 0, 0, 0];
    bytes.extend(u32::try_from(text.len()).unwrap().to_be_bytes());
    bytes.extend(text.as_bytes());
    bytes
}

fn line(second: u8, text: &str) -> String {
    format!("2026-11-22T18:41:{second:02}.000000001Z {text}")
}

fn decode(tty: bool, bytes: &[u8], step: usize) -> Vec<(Output, String)> {
    let mut decoder = Decoder::new(tty);
    let mut entries = Vec::new();
    for part in bytes.chunks(step) {
        let part = decoder.decode(Bytes::copy_from_slice(part));
        entries.extend(part.ok().expect("a valid stream"));
    }
    entries.extend(decoder.finish());
    entries
        .into_iter()
        .map(|e| {
            assert!(e.time.is_some());
            (e.output, String::from_utf8(e.text.to_vec()).unwrap())
        })
        .collect()
}

#[test]
fn frames_are_decoded_from_any_chunks() {
    let mut bytes = frame(1, &line(1, "one\n"));
    bytes.extend(frame(2, &line(2, "two\n")));
    bytes.extend(frame(1, &line(3, "")));
    let expected = [
        (Output::Stdout, "one\n".to_string()),
        (Output::Stderr, "two\n".to_string()),
        (Output::Stdout, String::new()),
    ];
    for step in [1, 7, 1000] {
        assert_eq!(decode(false, &bytes, step), expected);
    }
}

#[test]
fn lines_and_parts_of_a_terminal_are_decoded() {
    let long = "x".repeat(PART_BYTES);
    let text = line(1, "one\r\n") + &line(2, &long) + &line(2, "rest\n") + &line(3, "$ ");
    let entries = decode(true, text.as_bytes(), 1000);
    let texts: Vec<&str> = entries.iter().map(|(_, text)| text.as_str()).collect();
    assert_eq!(texts, ["one\r\n", &long, "rest\n", "$ "]);
}

#[test]
fn an_invalid_stream_is_an_error() {
    let mut decoder = Decoder::new(false);
    assert!(
        decoder
            .decode(Bytes::from_static(b"HTTP/1.1 garbage"))
            .is_err()
    );
}

/// Its first sleep creates the missing directory, the next one ends the container.
struct RepairingClock(PathBuf, watch::Sender<Option<ExitResult>>);

impl Clock for RepairingClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn wall(&self) -> i64 {
        0
    }

    fn sleep_until(&self, _: Instant) -> BoxFuture<'static, ()> {
        if self.0.exists() {
            self.1.send_replace(Some(ExitResult::default()));
        } else {
            std::fs::create_dir(&self.0).unwrap();
        }
        std::future::ready(()).boxed()
    }
}

#[tokio::test]
async fn collection_continues_after_a_write_error() {
    let dir = tempfile::tempdir().unwrap();
    let logs = dir.path().join("logs");
    let exit = watch::Sender::new(None);
    let fake = FakeEngine::new().await;
    let token = CancellationToken::new();
    let collector = LogCollector {
        engine: Engine::new(&fake.endpoint(), TaskSet::new(token.clone())),
        clock: Arc::new(RepairingClock(logs.clone(), exit.clone())),
        container: "c".to_string(),
        tty: false,
        target: target(&logs),
        exit: exit.subscribe(),
        token,
    };
    let output = Bytes::from(frame(1, &line(1, "one\n")));
    fake.serve(|_| (200, output.clone()), collector.run()).await;
    let log = std::fs::read_to_string(logs.join("web.stdout.0")).unwrap();
    assert_eq!(log, "one\n");
}

/// The engine sends the errors of its log reader as a third stream.
#[tokio::test]
async fn collection_continues_after_a_part_that_the_engine_cannot_read() {
    let dir = tempfile::tempdir().unwrap();
    let exit = watch::Sender::new(None);
    let fake = FakeEngine::new().await;
    let token = CancellationToken::new();
    let collector = LogCollector {
        engine: Engine::new(&fake.endpoint(), TaskSet::new(token.clone())),
        clock: Env::real().clock,
        container: "c".to_string(),
        tty: false,
        target: target(dir.path()),
        exit: exit.subscribe(),
        token,
    };
    let mut broken = frame(1, &line(1, "one\n"));
    broken.extend(frame(3, "Error grabbing logs: unexpected EOF"));
    let after = frame(1, &line(2, "two\n"));
    let respond = |request: &str| {
        if request.contains("tail=0") {
            exit.send_replace(Some(ExitResult::default()));
            return (200, Bytes::from(after.clone()));
        }
        (200, Bytes::from(broken.clone()))
    };
    fake.serve(respond, collector.run()).await;
    let log = std::fs::read_to_string(dir.path().join("web.stdout.0")).unwrap();
    assert_eq!(log, "one\ntwo\n");
}

#[test]
fn output_after_the_clock_was_set_back_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let mut logs = Logs::open(&target(dir.path()), "c").unwrap();
    let mut store = |times: &[i64]| {
        logs.resume();
        let entries = times.iter().map(|time| Entry {
            output: Output::Stdout,
            time: Some(*time),
            text: Bytes::from(format!("{time}\n")),
        });
        logs.store("c", entries.collect()).unwrap();
    };
    store(&[5, 9]);
    store(&[5, 9, 10, 3, 4]);
    let log = std::fs::read_to_string(dir.path().join("web.stdout.0")).unwrap();
    assert_eq!(log, "5\n9\n10\n3\n4\n");
}

fn target(dir: &std::path::Path) -> LogTarget {
    LogTarget {
        dir: dir.display().to_string(),
        prefix: "web".to_string(),
        max_files: 9,
        max_file_bytes: 1000,
        disabled: false,
    }
}

/// Each entry is written once, however often the stream is interrupted.
#[test]
fn every_entry_is_written_once() {
    let dir = tempfile::tempdir().unwrap();
    let target = target(dir.path());
    // The parts of a line share a timestamp.
    let times = [5, 5, 5, 6, 7, 7, 9];
    let entries = |from: i64, to: usize| -> Vec<Entry> {
        let new = |(i, time): (usize, &i64)| Entry {
            output: Output::Stdout,
            time: Some(*time),
            text: Bytes::from(format!("{i}\n")),
        };
        let all = times.iter().enumerate().take(to);
        all.filter(|(_, t)| **t >= from).map(new).collect()
    };
    for to in [2, 1, 4, 5, 7] {
        let mut logs = Logs::open(&target, "c").unwrap();
        let from = logs
            .resume()
            .min(logs.stdout.position.map_or(0, |p| p.time));
        logs.store("c", entries(from, to)).unwrap();
    }
    let log = std::fs::read_to_string(dir.path().join("web.stdout.0")).unwrap();
    assert_eq!(log, "0\n1\n2\n3\n4\n5\n6\n");
}
