//! `retry`.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::content::HELD_MAX;
use super::{MiddlewareError, OptionError, Options, Parsed, flag, required_number, size};

/// How often a request is sent, whatever the options say.
const ATTEMPTS_MAX: u64 = 100;
/// How large a body may be by default.
const BODY_MAX: usize = 2 << 20;

/// When a request is sent again.
#[derive(Clone, Debug)]
pub struct Retry {
    /// With the first.
    pub attempts: u64,
    /// The first pause.
    pub interval: Duration,
    /// After this time, no other attempt begins.
    pub timeout: Option<Duration>,
    /// Whether it is repeated if no instance has got it.
    pub if_unreachable: bool,
    pub statuses: Vec<RangeInclusive<u16>>,
    /// Whether `statuses` also count for POST, PATCH and LOCK.
    pub any_method: bool,
    /// With `statuses`, a larger body is refused.
    pub body_max: Option<usize>,
    /// A request with a larger body is sent once.
    pub body_held: usize,
}

impl Retry {
    pub(super) fn parse(options: &mut Options) -> Parsed<Self> {
        let statuses = options.take_list("status").into_iter().map(statuses);
        let statuses: Vec<_> = statuses.collect::<Parsed<_>>()?;
        let if_unreachable = !flag(options, "disableretryonnetworkerror")?;
        if !if_unreachable && statuses.is_empty() {
            return Err(OptionError::Missing("status".to_string()).into());
        }
        let is_default = options.clone().take("maxrequestbodybytes").is_none();
        let body_max = size(options, "maxrequestbodybytes")?.or(is_default.then_some(BODY_MAX));
        let timeout = options.take_duration("timeout")?;
        Ok(Self {
            attempts: required_number(options, "attempts")?.min(ATTEMPTS_MAX),
            interval: options
                .take_duration("initialinterval")?
                .unwrap_or_default(),
            timeout: timeout.filter(|timeout| !timeout.is_zero()),
            if_unreachable,
            statuses,
            any_method: flag(options, "retrynonidempotentmethod")?,
            body_max,
            body_held: body_max.unwrap_or(HELD_MAX).min(HELD_MAX),
        })
    }
}

/// `503` or `500-599`.
fn statuses(text: String) -> Parsed<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((&text, &text));
    match (first.trim().parse(), last.trim().parse()) {
        (Ok(first), Ok(last)) => Ok(first..=last),
        _ => Err(MiddlewareError::Option(OptionError::Invalid {
            name: "status".to_string(),
            value: text,
            expected: "neither a status nor a range of them",
        })),
    }
}
