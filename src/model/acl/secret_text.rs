//! Secrets of auth methods, which neither logs nor responses show.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What responses contain instead of a client's secret. In a request it stands for the stored one.
pub const REDACTED: &str = "redacted";

/// A text that `Debug` does not show.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretText(pub String);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText")
    }
}
