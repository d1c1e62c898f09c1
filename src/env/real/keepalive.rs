//! Has the kernel end connections whose other machine is gone.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::net::watch::{INTERVAL, SILENCE_MAX, Vigilance, Watch};

/// The pause between the probes of any connection, and how many may be lost: those of Go.
const USUAL: (Duration, u32) = (Duration::from_secs(15), 9);
/// The same for a watched one. It fails one pause after its last probe.
const WATCHED: (Duration, u32) = (
    INTERVAL,
    (SILENCE_MAX.as_secs() / INTERVAL.as_secs()) as u32 - 1,
);

/// Sets the options that every connection has.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    probe(stream, USUAL)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

fn probe(stream: &TcpStream, (pause, count): (Duration, u32)) -> io::Result<()> {
    sockopt::set_tcp_keepidle(stream, pause)?;
    sockopt::set_tcp_keepintvl(stream, pause)?;
    Ok(sockopt::set_tcp_keepcnt(stream, count)?)
}

/// A connection whose options follow a [`Watch`].
pub(super) struct Watched {
    stream: TcpStream,
    watch: Watch,
    applied: Vigilance,
}

impl Watched {
    /// `stream`: [prepared](prepare).
    pub(super) fn new(stream: TcpStream, watch: Watch) -> Self {
        Self {
            stream,
            watch,
            applied: Vigilance::Off,
        }
    }

    fn current(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        let wanted = self.watch.get();
        if wanted != self.applied {
            match (self.applied, wanted) {
                (_, Vigilance::Off) => probe(&self.stream, USUAL)?,
                (Vigilance::Off, _) => probe(&self.stream, WATCHED)?,
                _ => {}
            }
            let limit = match wanted {
                Vigilance::Sending => SILENCE_MAX.as_millis() as u32,
                Vigilance::Off | Vigilance::Idle => 0,
            };
            sockopt::set_tcp_user_timeout(&self.stream, limit)?;
            self.applied = wanted;
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.current()?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.current()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.current()?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_options_of_a_socket_follow_its_watch() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await;
        let (stream, watch) = (stream.unwrap(), Watch::default());
        prepare(&stream).unwrap();
        let mut watched = Watched::new(stream, watch.clone());
        for (vigilance, expected) in [
            (Vigilance::Idle, (1, 2, 0)),
            (Vigilance::Sending, (1, 2, 3000)),
            (Vigilance::Off, (15, 9, 0)),
        ] {
            watch.set(vigilance);
            let socket = &*watched.current().unwrap();
            assert!(sockopt::socket_keepalive(socket).unwrap());
            let found = (
                sockopt::tcp_keepidle(socket).unwrap().as_secs(),
                sockopt::tcp_keepcnt(socket).unwrap(),
                sockopt::tcp_user_timeout(socket).unwrap(),
            );
            assert_eq!(found, expected, "{vigilance:?}");
        }
    }
}
