//! Keeps the cores of the machine busy, as other work on it may.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tokio_util::sync::CancellationToken;

use super::FaultInjector;
use crate::real::reset_thread_priority;

/// The stack size of a thread that does nothing.
const STACK_BYTES: usize = 64 << 10;

/// Runs the threads that [`Faults::busy_threads`](super::Faults) asks for until it is cancelled.
pub async fn run(injector: FaultInjector, stop: CancellationToken) {
    let changes = async {
        let mut load = Load::default();
        loop {
            load.resize(injector.read(|faults| faults.busy_threads));
            let running = load.threads.len();
            injector
                .wait_for(|faults| faults.busy_threads as usize != running)
                .await;
        }
    };
    stop.run_until_cancelled(changes).await;
}

/// The busy threads; they end when it is dropped.
#[derive(Default)]
struct Load {
    threads: Vec<Arc<AtomicBool>>,
}

impl Load {
    fn resize(&mut self, threads: u32) {
        while self.threads.len() > threads as usize {
            self.end_one();
        }
        while self.threads.len() < threads as usize {
            let ended = Arc::new(AtomicBool::new(false));
            self.threads.push(ended.clone());
            let work = move || {
                drop(reset_thread_priority());
                while !ended.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            };
            let builder = thread::Builder::new().name("overload".to_owned());
            if let Err(error) = builder.stack_size(STACK_BYTES).spawn(work) {
                tracing::warn!(target: "faults", %error, "could not start a busy thread");
            }
        }
    }

    fn end_one(&mut self) {
        if let Some(ended) = self.threads.pop() {
            ended.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.resize(0);
    }
}
