//! Reads the API's file streams: a sequence of JSON frames, each with a part of the data.

use bytes::Buf as _;

use crate::http_client::{ApiError, Call};
use tumen_dto::client::StreamFrame;

/// The maximum size of a buffered frame.
const FRAME_MAX: usize = 16 << 20;

/// Reads frames until the stream ends, or until `each` returns false, which is the error `None`.
pub async fn read(
    call: Call<'_>,
    mut each: impl FnMut(&StreamFrame) -> bool,
) -> Result<(), Option<ApiError>> {
    let name = call.url();
    let failed = |cause: String| ApiError::Transport {
        call: format!("Get \"{name}\""),
        cause,
    };
    let mut stream = call.stream().await?;
    let mut pending = bytes::BytesMut::new();
    while let Some(data) = stream.next().await? {
        pending.extend_from_slice(&data);
        if pending.len() > FRAME_MAX {
            let cause = "a frame of the stream is too large";
            return Err(Some(failed(cause.to_owned())));
        }
        let used = complete_frames(&pending, &mut each).map_err(|e| failed(e.to_string()))?;
        let Some(used) = used else {
            return Err(None);
        };
        pending.advance(used);
    }
    Ok(())
}

/// Converts the result of [`read`]: stopping early is not an error.
pub fn ended<T>(result: Result<T, Option<ApiError>>) -> Result<(), ApiError> {
    match result {
        Ok(_) | Err(None) => Ok(()),
        Err(Some(error)) => Err(error),
    }
}

/// Calls `each` for every complete frame. Returns the number of bytes read, or `None` if `each` has
/// returned false.
fn complete_frames(
    bytes: &[u8],
    each: &mut impl FnMut(&StreamFrame) -> bool,
) -> Result<Option<usize>, serde_json::Error> {
    let mut stream = serde_json::Deserializer::from_slice(bytes).into_iter::<StreamFrame>();
    let mut used = 0;
    while let Some(frame) = stream.next() {
        match frame {
            Ok(frame) if !each(&frame) => return Ok(None),
            Ok(_) => used = stream.byte_offset(),
            Err(error) if error.is_eof() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(Some(used))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_frames_are_left_in_the_buffer() {
        let mut seen = Vec::new();
        let bytes = br#"{"Data":"aGk=","Offset":2}{}{"Da"#;
        let mut see = |frame: &StreamFrame| {
            seen.push(frame.data.clone());
            true
        };
        let used = complete_frames(bytes, &mut see).unwrap().unwrap();
        assert_eq!(seen, [b"hi".to_vec(), vec![]]);
        assert_eq!(&bytes[used..], br#"{"Da"#);
        assert!(complete_frames(b"nope", &mut |_| true).is_err());
    }
}
