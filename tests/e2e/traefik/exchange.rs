//! One request through one proxy: what each end has received so far.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::sync::Arc;

use tokio::sync::watch;

use super::cases::Case;
use super::differences::{Facts, OUTCOME};
use super::script::{Fields, Script, Step, get, show, status};

/// The service that `forwardauth` asks.
pub const AUTH: &str = "auth";

/// A message as it was received.
#[derive(Default)]
pub struct Seen {
    /// The name of the instance; empty for the client.
    pub by: String,
    pub interim: Vec<String>,
    pub line: String,
    pub headers: Fields,
    pub body: Vec<u8>,
    pub trailers: Fields,
    pub is_complete: bool,
    /// What else has happened.
    pub notes: Vec<(&'static str, String)>,
    /// Whether the receiver has nothing more to do.
    pub is_done: bool,
}

impl Seen {
    fn is_gzip(&self) -> bool {
        get(&self.headers, "content-encoding") == Some(b"gzip")
    }

    /// The body so far, decompressed.
    fn content(&self) -> Vec<u8> {
        let mut content = Vec::new();
        let mut decoder = flate2::read::GzDecoder::new(&self.body[..]);
        if !self.is_gzip() || (decoder.read_to_end(&mut content).is_err() && self.is_complete) {
            return self.body.clone();
        }
        content
    }

    fn add_to(&self, facts: &mut Facts, who: &str) {
        let mut add = |part: String, value: String| {
            let known = facts.entry(format!("{who} {part}"));
            let joined = known.and_modify(|known| *known += &format!(" + {value}"));
            joined.or_insert(value);
        };
        add("line".into(), self.line.clone());
        for (name, value) in &self.headers {
            let (lower, value) = (name.to_lowercase(), show(value));
            let value = match &*lower {
                // Compressors differ, and so does whether they know the length in time.
                "content-length" | "transfer-encoding" if self.is_gzip() => continue,
                "content-length" if value == self.body.len().to_string() => "LENGTH".into(),
                "date" | "retry-after" | "x-retry-in" if !value.contains("2001 ") => "TIME".into(),
                "set-cookie" => without_hash(&value),
                "x-spelling" => format!("{name}: {value}"),
                _ => value,
            };
            add(format!("header {lower}"), value);
        }
        for (name, value) in &self.trailers {
            add(format!("trailer {}", name.to_lowercase()), show(value));
        }
        for interim in &self.interim {
            add("interim".into(), interim.clone());
        }
        for (part, note) in &self.notes {
            add((*part).into(), note.clone());
        }
        let (content, mut hasher) = (self.content(), DefaultHasher::new());
        content.hash(&mut hasher);
        match content.len() {
            0 => {}
            1..500 => add("body".into(), show(&content)),
            length => add(
                "body".into(),
                format!("{length} bytes, {}", hasher.finish()),
            ),
        }
        let end = if self.is_complete { "whole" } else { "cut" };
        add("end".into(), end.into());
    }
}

/// Each proxy has its own names for instances in a sticky cookie.
fn without_hash(cookie: &str) -> String {
    let value = cookie.split(['=', ';']).nth(1).unwrap_or_default();
    if value.len() == 16 && u64::from_str_radix(value, 16).is_ok() {
        return cookie.replace(value, "HASH");
    }
    cookie.to_owned()
}

/// One end of an exchange.
#[derive(Clone)]
pub struct End {
    pub case: Arc<Case>,
    /// The client is first.
    all: watch::Sender<Vec<Seen>>,
    index: usize,
}

impl End {
    pub fn client(case: Case) -> Self {
        Self {
            case: Arc::new(case),
            all: watch::Sender::new(vec![Seen::default()]),
            index: 0,
        }
    }

    /// Adds an instance that the request has reached.
    pub fn visit(&self, instance: &str) -> Self {
        let mut end = self.clone();
        end.index = self.all.borrow().len();
        self.all.send_modify(|all| all.push(Seen::default()));
        end.record(|seen| instance.clone_into(&mut seen.by));
        end
    }

    pub fn record(&self, change: impl FnOnce(&mut Seen)) {
        self.all.send_modify(|all| change(&mut all[self.index]));
    }

    pub fn note(&self, part: &'static str, text: &str) {
        self.record(|seen| seen.notes.push((part, text.to_owned())));
    }

    pub fn seen<T>(&self, look: impl FnOnce(&Seen) -> T) -> T {
        look(&self.all.borrow()[self.index])
    }

    /// What this end sends.
    pub fn script(&self) -> &Script {
        match self.index {
            0 => &self.case.request,
            _ if self.seen(|seen| seen.by == AUTH) => &self.case.verdict,
            _ => &self.case.response,
        }
    }

    pub async fn until(&self, holds: impl Fn(&[Seen]) -> bool) {
        let mut changes = self.all.subscribe();
        changes.wait_for(|all| holds(all)).await.unwrap();
    }

    /// Takes a step that waits, when `sent` bytes of the body are on their way.
    pub async fn pause(&self, step: &Step, sent: usize) {
        let has_all = |seen: &Seen| !seen.line.is_empty() && seen.content().len() >= sent;
        self.until(|all| match step {
            _ if all[0].is_done => true,
            Step::Listen if self.index > 0 => all[self.index].is_complete,
            Step::Listen => !all[0].line.is_empty() || !all[0].interim.is_empty(),
            _ if self.index > 0 => has_all(&all[0]),
            _ => all[1..].iter().any(|seen| seen.by != AUTH && has_all(seen)),
        })
        .await;
    }

    pub fn facts(&self) -> Facts {
        let (all, mut facts) = (self.all.borrow(), Facts::new());
        let got = Some(status(&all[0].line)).filter(|status| !status.is_empty());
        let (mut outcome, mut who) = (got.unwrap_or("0").to_owned(), "own response");
        for seen in &all[1..] {
            let script = if seen.by == AUTH {
                seen.add_to(&mut facts, AUTH);
                &self.case.verdict
            } else {
                seen.add_to(&mut facts, "request");
                facts.insert("request instance".into(), seen.by.clone());
                outcome += " forwarded";
                &self.case.response
            };
            if got == Some(status(&script.head().0)) {
                who = "response";
            }
        }
        all[0].add_to(&mut facts, who);
        facts.insert(OUTCOME.into(), outcome);
        facts
    }
}
