//! `ratelimit` and `inflightreq`.

use std::time::Duration;

use super::{IpStrategy, Options, Parsed, Source, required_number};

/// How many requests one source may send: `average` in `period`, and up to `burst` at once.
#[derive(Clone, Debug, PartialEq)]
pub struct RateLimit {
    pub average: f64,
    pub period: Duration,
    pub burst: f64,
    pub source: Source,
}

/// How many requests of one source may be in progress.
#[derive(Clone, Debug, PartialEq)]
pub struct InFlight {
    pub amount: u64,
    pub source: Source,
}

impl RateLimit {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        let finite = |text: &str| text.parse().ok().filter(|number: &f64| number.is_finite());
        let average = options.take_with("average", "no valid number", finite)?;
        let burst = options.take_with("burst", "no valid number", finite)?;
        let period = options.take_duration("period")?;
        let period = period.filter(|period| !period.is_zero());
        Ok(Self {
            average: average.unwrap_or(0.0),
            period: period.unwrap_or(Duration::from_secs(1)),
            burst: burst.unwrap_or(1.0).max(1.0),
            source: Source::parse(options)?.unwrap_or(Source::Address(IpStrategy::default())),
        })
    }
}

impl InFlight {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        Ok(Self {
            amount: required_number(options, "amount")?,
            source: Source::parse(options)?.unwrap_or(Source::Host),
        })
    }
}
