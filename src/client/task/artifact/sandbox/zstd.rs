//! Reads all frames of Zstandard data (RFC 8878, 3.1): `ruzstd` stops after the first.

use std::io::{self, BufRead, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

pub(super) struct MultiZstdDecoder<R> {
    from: R,
    frame: FrameDecoder,
    in_frame: bool,
}

impl<R: BufRead> MultiZstdDecoder<R> {
    pub(super) fn new(from: R) -> Self {
        Self {
            from,
            frame: FrameDecoder::new(),
            in_frame: false,
        }
    }

    /// Reads the header of a frame, or a whole skippable frame.
    fn begin_frame(&mut self) -> io::Result<()> {
        match self.frame.reset(&mut self.from) {
            Ok(()) => self.in_frame = true,
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => {
                let mut content = self.from.by_ref().take(length.into());
                if io::copy(&mut content, &mut io::sink())? < length.into() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            Err(error) => return Err(io::Error::other(error)),
        }
        Ok(())
    }

    fn end_frame(&mut self) -> io::Result<()> {
        self.in_frame = false;
        match self.frame.get_checksum_from_data() {
            Some(stored) if Some(stored) != self.frame.get_calculated_checksum() => {
                Err(io::Error::other("its checksum is wrong"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl<R: BufRead> Read for MultiZstdDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if !self.in_frame {
                if self.from.fill_buf()?.is_empty() {
                    return Ok(0);
                }
                self.begin_frame()?;
            } else if self.frame.can_collect() > 0 {
                return self.frame.read(buffer);
            } else if self.frame.is_finished() {
                self.end_frame()?;
            } else {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                let decoded = self.frame.decode_blocks(&mut self.from, one);
                decoded.map_err(io::Error::other)?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `printf one | zstd`, and likewise `two`.
    const ONE: &[u8] = b"\x28\xb5\x2f\xfd\x04\x58\x19\x00\x00\x6f\x6e\x65\xf6\xa1\x08\x24";
    const TWO: &[u8] = b"\x28\xb5\x2f\xfd\x04\x58\x19\x00\x00\x74\x77\x6f\x8b\x44\xf4\xec";
    /// A skippable frame, as `pzstd` writes before each other one.
    const SKIPPED: &[u8] = b"\x50\x2a\x4d\x18\x04\0\0\0size";

    fn read(data: &[u8]) -> io::Result<String> {
        io::read_to_string(MultiZstdDecoder::new(data))
    }

    #[test]
    fn all_frames_are_read() {
        let data = [SKIPPED, ONE, SKIPPED, TWO, ONE].concat();
        assert_eq!(read(&data).unwrap(), "onetwoone");
    }

    #[test]
    fn damage_after_the_first_frame_is_an_error() {
        let mut changed = TWO.to_vec();
        changed[TWO.len() - 5] ^= 1;
        for rest in [&TWO[..TWO.len() - 6], &SKIPPED[..10], b"garbage", &changed] {
            assert!(read(&[ONE, rest].concat()).is_err(), "{rest:?}");
        }
    }
}
