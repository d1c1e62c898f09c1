//! What the checks of all subjects use.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use nomad_client_rs::ClientError;
use tokio::runtime::{Builder, Runtime};

use crate::coverage::{self, Outcome};

/// Timeout of all waits.
const LIMIT: Duration = Duration::from_secs(60);

pub static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build().unwrap());

/// Calls a method of the client, notes that, and returns its result.
macro_rules! attempt {
    ($api:ident.$method:ident $arguments:tt) => {{
        let result = $crate::check::wait(async { $api.$method $arguments.await });
        $crate::coverage::note(stringify!($method), result.is_ok());
        result
    }};
}

/// The value of a call that must succeed.
macro_rules! call {
    ($($call:tt)*) => {
        attempt!($($call)*).unwrap()
    };
}

#[track_caller]
pub fn wait<T>(future: impl Future<Output = T>) -> T {
    let limited = async { tokio::time::timeout(LIMIT, future).await };
    RUNTIME.block_on(limited).unwrap()
}

/// Repeats `check` until it returns a value.
#[track_caller]
pub fn eventually<T>(check: impl Fn() -> Option<T>) -> T {
    let deadline = Instant::now() + LIMIT;
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline, "timeout");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The status and the text with which a call fails.
#[track_caller]
pub fn refused<T: Debug>(result: Result<T, ClientError>) -> String {
    match result {
        Err(ClientError::NomadRejected { status, message }) => format!("{status} {message}"),
        other => panic!("this must be refused by the agent, but the result is {other:?}"),
    }
}

/// Checks that a call fails with an error that names a feature which Tumen lacks.
#[track_caller]
pub fn refused_by_name<T: Debug>(feature: &str, result: Result<T, ClientError>) {
    let text = refused(result);
    assert!(text.contains(feature), "{text}");
    coverage::last_was(Outcome::RefusedByName);
}

/// The only element of a list.
#[track_caller]
pub fn only<T: Debug>(mut all: Vec<T>) -> T {
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

pub fn default<T: Default>() -> T {
    T::default()
}

/// The value of an optional text, which nearly all fields of the library are.
pub fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

/// A map with one entry.
pub fn entry(key: &str, value: &str) -> HashMap<String, String> {
    HashMap::from([(key.to_owned(), value.to_owned())])
}
