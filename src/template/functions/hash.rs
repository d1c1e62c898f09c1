//! Hashes, as hexadecimal digits.

use hmac::{Hmac, Mac};
use md5::Md5;
use sha2::{Digest, Sha256};

use super::Table;
use super::arguments::{bytes, exactly};

pub(super) const TABLE: Table = &[
    ("hmacSHA256Hex", |_, arguments| {
        let [text, key] = exactly(arguments)?;
        let mac = Hmac::<Sha256>::new_from_slice(bytes(key)?);
        let mut mac = mac.map_err(|error| error.to_string())?;
        mac.update(bytes(text)?);
        Ok(hex(&mac.finalize().into_bytes()).into())
    }),
    ("md5sum", |_, arguments| {
        Ok(hex(&Md5::digest(bytes(&exactly::<1>(arguments)?[0])?)).into())
    }),
    ("sha256Hex", |_, arguments| {
        Ok(hex(&Sha256::digest(bytes(&exactly::<1>(arguments)?[0])?)).into())
    }),
];

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
