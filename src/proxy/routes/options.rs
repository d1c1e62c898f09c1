//! The options of a router, service or middleware, from tags or from the operator's file.
//!
//! Pure. Whoever understands an option removes it, so those that are left are not supported.

use std::collections::BTreeMap;
use std::time::Duration;

use tumen_model::text::duration;

/// The options of one object, with their names in small letters. The items of a list are one text
/// with commas, or `NAME[0]`, `NAME[1]` and so on.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Options(BTreeMap<String, String>);

/// What is wrong with an option.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    #[error("{0} is missing")]
    Missing(String),
    #[error("{name}={value} is {expected}")]
    Invalid {
        name: String,
        value: String,
        /// Such as "no duration".
        expected: &'static str,
    },
    #[error("the option {0} is not supported")]
    Unsupported(String),
}

impl FromIterator<(String, String)> for Options {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(options: I) -> Self {
        Self(options.into_iter().collect())
    }
}

impl Options {
    pub(crate) fn set(&mut self, name: String, value: String) {
        self.0.insert(name, value);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes an option.
    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Removes an option that must be there, and not be empty.
    pub(crate) fn take_required(&mut self, name: &str) -> Result<String, OptionError> {
        let value = self.take(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| OptionError::Missing(name.to_string()))
    }

    /// Removes an option with several values.
    pub(crate) fn take_list(&mut self, name: &str) -> Vec<String> {
        let text = self.take(name).unwrap_or_default();
        let mut values: Vec<_> = text.split(',').map(|one| one.trim().to_string()).collect();
        values.extend((0..).map_while(|index| self.take(&format!("{name}[{index}]"))));
        values.retain(|value| !value.is_empty());
        values
    }

    /// Removes an option that `parse` reads. `expected` ends the sentence "NAME=VALUE is …".
    pub(crate) fn take_with<T>(
        &mut self,
        name: &str,
        expected: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, OptionError> {
        let parsed = |value: String| {
            parse(value.trim()).ok_or_else(|| OptionError::Invalid {
                name: name.to_string(),
                value,
                expected,
            })
        };
        self.take(name).map(parsed).transpose()
    }

    /// Removes an option that is `true` or `false`.
    pub(crate) fn take_bool(&mut self, name: &str) -> Result<Option<bool>, OptionError> {
        self.take_with(name, "neither true nor false", boolean)
    }

    /// Removes an option that is a number.
    pub(crate) fn take_number<T: std::str::FromStr>(
        &mut self,
        name: &str,
    ) -> Result<Option<T>, OptionError> {
        self.take_with(name, "no valid number", |text| text.parse().ok())
    }

    /// Removes an option that is a duration, or a number of seconds.
    pub(crate) fn take_duration(&mut self, name: &str) -> Result<Option<Duration>, OptionError> {
        self.take_with(name, "no duration", |text| match text.parse() {
            Ok(seconds) => Some(Duration::from_secs(u32::into(seconds))),
            Err(_) => Some(Duration::from_nanos(
                duration::parse(text).ok()?.try_into().ok()?,
            )),
        })
    }

    /// Removes the options that begin with `prefix`, and returns them without it.
    pub(crate) fn take_all(&mut self, prefix: &str) -> Vec<(String, String)> {
        let taken = self.0.extract_if(.., |name, _| name.starts_with(prefix));
        let shorten = |(name, value): (String, String)| (name[prefix.len()..].to_string(), value);
        taken.map(shorten).collect()
    }

    /// An error if there are options left, which nobody has understood.
    pub(crate) fn finish(self) -> Result<(), OptionError> {
        let left = self.0.into_keys().next();
        left.map_or(Ok(()), |left| Err(OptionError::Unsupported(left)))
    }
}

/// The spellings that Go takes.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}
