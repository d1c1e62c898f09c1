//! A snapshot that is being uploaded, piece by piece, to be restored.

use std::time::Duration;

use bytes::Bytes;
use imbl::Vector;
use serde::{Deserialize, Serialize};

use tumen_model::Timestamp;

/// How long the next piece may take, in command time, before the upload is dropped.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// The pieces that were uploaded so far.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RestoreUpload {
    /// The SHA-256 of the complete snapshot.
    pub digest: [u8; 32],
    pieces: Vector<Bytes>,
    size: u64,
    /// When the last piece arrived.
    time: Timestamp,
}

impl RestoreUpload {
    pub fn new(digest: [u8; 32]) -> Self {
        Self {
            digest,
            pieces: Vector::new(),
            size: 0,
            time: Timestamp::UNSET,
        }
    }

    /// Adds a piece; returns false if it is not the next one.
    pub fn push(&mut self, offset: u64, piece: Bytes, now: Timestamp) -> bool {
        let is_next = offset == self.size;
        if is_next {
            self.size += piece.len() as u64;
            self.pieces.push_back(piece);
            self.time = now;
        }
        is_next
    }

    pub fn has_timed_out(&self, now: Timestamp) -> bool {
        now.since(self.time) > UPLOAD_TIMEOUT
    }

    /// All pieces together.
    pub fn concat(&self) -> Vec<u8> {
        let mut whole = Vec::with_capacity(usize::try_from(self.size).unwrap_or(0));
        for piece in &self.pieces {
            whole.extend_from_slice(piece);
        }
        whole
    }
}
