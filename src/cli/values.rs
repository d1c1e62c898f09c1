//! Parses the values of flags. The errors complete the sentence `invalid value "x" for flag -name:
//! …`.

use std::str::FromStr;
use std::time::Duration;

use tumen_model::text::duration;

/// A whole number.
pub fn number<T: FromStr>(text: &str) -> Result<T, &'static str> {
    text.parse().map_err(|_| "it must be a whole number")
}

/// A duration in nanoseconds, such as `1h30m`.
pub fn nanos(text: &str) -> Result<i64, &'static str> {
    duration::parse(text).map_err(|_| "it must be a duration such as 90s or 1h30m")
}

/// A duration that is not negative.
pub fn duration(text: &str) -> Result<Duration, &'static str> {
    let nanos = u64::try_from(nanos(text)?).map_err(|_| "it must not be negative")?;
    Ok(Duration::from_nanos(nanos))
}

/// A boolean, as parsed by Go.
pub fn boolean(text: &str) -> Result<bool, &'static str> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("it must be true or false"),
    }
}

/// `key=value`
pub fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text
        .split_once('=')
        .ok_or("it must be of the form key=value")?;
    Ok((key.to_owned(), value.to_owned()))
}
