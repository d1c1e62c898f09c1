//! HTTP/1, written as the script says and read without any correction.

use std::io;

use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt,
};

use super::exchange::End;
use super::script::{Step, fields, get, has_no_body, is_interim, show, split};

pub trait Io: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}
pub type Stream = Box<dyn Io>;

/// Sends the script of an end, and returns the step that has ended it.
pub async fn send<'a>(to: &mut (impl AsyncWrite + Unpin), end: &'a End) -> io::Result<&'a Step> {
    let is_chunked = get(&end.script().head().1, "transfer-encoding").is_some();
    let (mut out, mut sent) = (Vec::new(), 0);
    for step in &end.script().0 {
        match step {
            Step::Head(head) => out.extend([head, &b"\r\n\r\n"[..]].concat()),
            Step::Body(data) if is_chunked => {
                out.extend([format!("{:x}\r\n", data.len()).as_bytes(), data, b"\r\n"].concat());
            }
            Step::Body(data) | Step::Raw(data) => out.extend_from_slice(data),
            Step::End(trailers) if is_chunked => {
                out.extend([b"0\r\n", &trailers[..], b"\r\n"].concat());
            }
            _ => {}
        }
        match step {
            Step::Head(_) | Step::Raw(_) => {}
            Step::Body(data) => sent += data.len(),
            _ => {
                to.write_all(&std::mem::take(&mut out)).await?;
                to.flush().await?;
                if !matches!(step, Step::Wait | Step::Listen) {
                    return Ok(step);
                }
                end.pause(step, sent).await;
            }
        }
    }
    unreachable!("a script has an end")
}

/// The lines before the next empty one.
pub async fn read_lines(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    while lines != b"\r\n" && !lines.ends_with(b"\r\n\r\n") {
        if from.read_until(b'\n', &mut lines).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(lines)
}

pub async fn read_response(from: &mut (impl AsyncBufRead + Unpin), end: &End) -> io::Result<()> {
    let (line, headers) = loop {
        let (line, headers) = split(&read_lines(from).await?);
        if !is_interim(&line) {
            break (line, headers);
        }
        let link = show(get(&headers, "link").unwrap_or_default());
        let text = format!("{} {link}", &line[9..12]);
        end.record(|seen| seen.interim.push(text.trim().to_owned()));
    };
    let is_empty = has_no_body(&line) || end.case.request.head().0.starts_with("HEAD ");
    end.record(|seen| (seen.line, seen.headers) = (line, headers));
    if is_empty {
        end.record(|seen| seen.is_complete = true);
        return Ok(());
    }
    read_body(from, end, u64::MAX).await
}

/// `unframed`: the length of a body whose head does not tell it.
pub async fn read_body(
    from: &mut (impl AsyncBufRead + Unpin),
    end: &End,
    unframed: u64,
) -> io::Result<()> {
    let header = |name| end.seen(|seen| get(&seen.headers, name).map(show));
    if header("transfer-encoding").is_some() {
        loop {
            let mut size = String::new();
            from.read_line(&mut size).await?;
            match u64::from_str_radix(size.trim(), 16).map_err(io::Error::other)? {
                0 => break,
                size => read_data(from, end, size).await?,
            }
            from.read_exact(&mut [0; 2]).await?;
        }
        let trailers = fields(&read_lines(from).await?);
        end.record(|seen| seen.trailers = trailers);
    } else {
        let length = header("content-length").map_or(Ok(unframed), |length| length.parse());
        read_data(from, end, length.map_err(io::Error::other)?).await?;
    }
    end.record(|seen| seen.is_complete = true);
    Ok(())
}

async fn read_data(from: &mut (impl AsyncRead + Unpin), end: &End, length: u64) -> io::Result<()> {
    let (mut from, mut data) = (from.take(length), Vec::with_capacity(1 << 16));
    while from.read_buf(&mut data).await? > 0 {
        end.record(|seen| seen.body.append(&mut data));
    }
    if from.limit() > 0 && length != u64::MAX {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}
