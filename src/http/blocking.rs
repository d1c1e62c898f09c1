//! Builds the query of a read from the parameters `index`, `wait` and `stale`.
//!
//! A read with `index` is a blocking query: it waits until its result is newer than that index, for
//! at most `wait` plus a jitter of up to a sixteenth, so that many clients do not return at once.

use std::time::Duration;

use tumen_env::Entropy;
use tumen_rpc::{Query, Read};

use super::error::HttpError;
use super::params::Params;

/// The default and the maximum of `wait`.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// The maximum jitter is the wait divided by this.
const JITTER_DIVISOR: u32 = 16;

/// The query for `read` with a request's parameters.
pub(crate) fn query(
    params: &Params,
    entropy: &dyn Entropy,
    read: Read,
) -> Result<Query, HttpError> {
    let min_index = params.index()?;
    let requested = params.wait()?;
    let stale = params.stale()?;
    if min_index == 0 {
        return Ok(Query {
            stale,
            ..Query::now(read)
        });
    }
    let wait = requested
        .filter(|wait| !wait.is_zero())
        .unwrap_or(WAIT_MAX)
        .min(WAIT_MAX);
    Ok(Query {
        stale,
        min_index,
        wait: wait + entropy.jitter(wait / JITTER_DIVISOR),
        ..Query::now(read)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    fn waiting(text: &str) -> Query {
        let entropy = Env::sim(5).entropy;
        query(&Params::parse(text), &*entropy, Read::Nodes).unwrap()
    }

    #[test]
    fn a_read_without_index_does_not_wait() {
        assert_eq!(waiting("wait=10s"), Query::now(Read::Nodes));
        assert_eq!(waiting("index=0&wait=10s").wait, Duration::ZERO);
    }

    #[test]
    fn waits_are_limited_and_have_jitter() {
        let within = |text, min: u64, max: f64| {
            let wait = waiting(text).wait;
            assert!(wait >= Duration::from_secs(min), "{text}: {wait:?}");
            assert!(wait <= Duration::from_secs_f64(max), "{text}: {wait:?}");
        };
        within("index=5&wait=16s", 16, 17.0);
        within("index=5", 300, 318.75);
        within("index=5&wait=9h", 300, 318.75);
    }
}
