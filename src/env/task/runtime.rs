//! The runtimes of an agent.
//!
//! Gossip and the connections between agents run on a runtime of their own with one thread. A busy
//! agent thus still answers pings, and is not taken for a failed one. The ingress has another one, so
//! that requests from outside do not delay the agent. All other work runs on the main runtime.

use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use tokio::runtime::Handle;

/// A runtime for tasks, sockets and timers. The default is the one that the caller runs on.
#[derive(Clone, Default)]
pub struct Runtime(Option<Handle>);

impl Runtime {
    pub fn new(handle: &Handle) -> Self {
        Self(Some(handle.clone()))
    }

    /// Runs `f`; what it spawns belongs to this runtime.
    pub fn enter<T>(&self, f: impl FnOnce() -> T) -> T {
        let _entered = self.0.as_ref().map(Handle::enter);
        f()
    }

    /// Polls `future` on the caller's runtime, but its sockets and timers belong to this one.
    pub fn within<F>(&self, future: F) -> Within<F> {
        Within {
            runtime: self.clone(),
            future,
        }
    }
}

pin_project! {
    /// See [`Runtime::within`].
    pub struct Within<F> {
        runtime: Runtime,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for Within<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let future = this.future;
        this.runtime.enter(|| future.poll(cx))
    }
}
