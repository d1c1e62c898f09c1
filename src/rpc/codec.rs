//! Encodes and decodes messages; errors name the message.

use serde::{Serialize, de::DeserializeOwned};

use tumen_model::{Level, level::EncodeError};

/// Why a value could not be encoded or decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("could not encode {what}")]
    Encode {
        what: &'static str,
        #[source]
        source: EncodeError,
    },
    #[error("could not decode {what} from {length} bytes")]
    Decode {
        what: &'static str,
        length: usize,
        #[source]
        source: postcard::Error,
    },
    #[error("{extra} unexpected bytes after {what}")]
    Trailing { what: &'static str, extra: usize },
}

/// Encodes `value` at the level of its receiver; `what` names it in errors.
pub fn encode<T: Serialize + ?Sized>(
    level: Level,
    what: &'static str,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    level
        .encode(value)
        .map_err(|source| CodecError::Encode { what, source })
}

/// [`encode`] for a response: fields that the receiver does not have are left out.
pub fn encode_response<T: Serialize + ?Sized>(
    level: Level,
    what: &'static str,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    level
        .encode_known(value)
        .map_err(|source| CodecError::Encode { what, source })
}

/// Decodes a value; trailing bytes are an error.
pub fn decode<T: DeserializeOwned>(
    level: Level,
    what: &'static str,
    bytes: &[u8],
) -> Result<T, CodecError> {
    let length = bytes.len();
    let (value, rest) = level
        .decode_prefix(bytes)
        .map_err(|source| CodecError::Decode {
            what,
            length,
            source,
        })?;
    if rest.is_empty() {
        Ok(value)
    } else {
        Err(CodecError::Trailing {
            what,
            extra: rest.len(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_and_missing_bytes_are_errors() {
        let mut bytes = encode(Level::OLDEST, "pair", &(7u64, "seven")).unwrap();
        assert_eq!(
            decode(Level::OLDEST, "pair", &bytes),
            Ok((7u64, "seven".to_owned()))
        );
        bytes.push(0);
        let error = decode::<(u64, String)>(Level::OLDEST, "pair", &bytes).unwrap_err();
        assert_eq!(
            error,
            CodecError::Trailing {
                what: "pair",
                extra: 1
            }
        );
        assert!(decode::<(u64, String)>(Level::OLDEST, "pair", &bytes[..3]).is_err());
    }
}
