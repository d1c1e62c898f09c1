//! A line for each HTTP request. Requests never wait for it: lines are collected in memory, and dropped
//! if there are too many.

mod line;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::{Request, Response};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::connection::Visit;
use crate::forward::NameInstance;
use crate::routes::Route;
use line::{Line, Routed};
use tumen_env::{Env, timeout};

/// The counter of lines that were not written.
pub(super) const DROPPED: &str = "tumen.ingress.access_log.dropped";
/// How many bytes may wait while others are written.
const WAITING_MAX: usize = 8 << 20;
/// The pause after each write, in which lines gather.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the last lines may take when the agent ends.
const LAST_MAX: Duration = Duration::from_secs(2);

/// Traefik's formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Common,
    Json,
}

/// Writes whole lines.
pub type LogOutput = Box<dyn Fn(Vec<u8>) -> BoxFuture<'static, io::Result<()>> + Send + Sync>;

pub(super) struct AccessLog {
    env: Env,
    format: LogFormat,
    output: LogOutput,
    waiting: Mutex<Vec<u8>>,
    added: Notify,
    requests: AtomicU64,
}

impl AccessLog {
    pub(super) fn new(env: &Env, (output, format): (LogOutput, LogFormat)) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            format,
            output,
            waiting: Mutex::default(),
            added: Notify::new(),
            requests: AtomicU64::new(0),
        })
    }

    pub(super) fn begin(
        self: &Arc<Self>,
        request: &mut Request<Incoming>,
        visit: &Arc<Visit>,
    ) -> Box<Record> {
        request.extensions_mut().insert(NameInstance);
        let number = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        Box::new(Record {
            line: Line::new(request, visit.clone(), number, self.env.clock.wall()),
            started: self.env.clock.now(),
            log: self.clone(),
        })
    }

    fn add(&self, line: &[u8]) {
        let mut waiting = self.waiting.lock();
        if waiting.len() + line.len() > WAITING_MAX {
            drop(waiting);
            return self.env.metrics.incr(DROPPED, &[]);
        }
        if waiting.is_empty() {
            self.added.notify_one();
        }
        waiting.extend_from_slice(line);
    }

    /// Writes lines until `serving` has ended, and then the rest.
    pub(super) async fn write_during(&self, serving: impl Future<Output = ()>) {
        let clock = &*self.env.clock;
        let writing = async {
            let mut is_failing = false;
            loop {
                self.added.notified().await;
                let written = self.write().await;
                if let Some(error) = written.as_ref().err().filter(|_| !is_failing) {
                    tracing::warn!(target: "ingress", %error, "could not write the access log");
                }
                is_failing = written.is_err();
                clock.sleep(PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            () = serving => {}
            () = writing => {}
        }
        drop(timeout(clock, LAST_MAX, self.write()).await);
    }

    async fn write(&self) -> io::Result<()> {
        let lines = std::mem::take(&mut *self.waiting.lock());
        let count = lines.iter().filter(|byte| **byte == b'\n').count();
        if count == 0 {
            return Ok(());
        }
        let written = (self.output)(lines).await;
        written.inspect_err(|_| self.env.metrics.count(DROPPED, &[], count as f64))
    }
}

/// A request in progress. Its line is added when it is dropped, also if the client has left.
pub(super) struct Record {
    log: Arc<AccessLog>,
    started: Instant,
    line: Line,
}

impl Record {
    pub(super) fn routed(&mut self, route: &Route) {
        self.line.routed = Some(Routed::new(route));
    }

    /// The response, whose body has the record until it ends.
    pub(super) fn attach(mut self: Box<Self>, response: Response<Body>) -> Response<Body> {
        self.line.answered(&response);
        response.map(|body| Body::new(Counted { body, record: self }))
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let duration = self.log.env.clock.now() - self.started;
        let line = match self.log.format {
            LogFormat::Common => self.line.common(duration),
            LogFormat::Json => self.line.json(duration),
        };
        self.log.add(line.as_bytes());
    }
}

struct Counted {
    body: Body,
    record: Box<Record>,
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.record.line.sent += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
