//! A TCP stream with network faults. The receiving end delays what it has read.
//!
//! While a link is cut, nothing is read from the socket, neither data nor the end of the stream nor
//! a reset. Then the socket buffers fill up and the sender's writes block, as with a real cut.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use super::{FaultContext, Faults, Link};
use crate::Conn;

/// The maximum amount of delayed data, in bytes.
const BUFFER_MAX: usize = 1 << 20;
/// The maximum number of bytes that are read at once.
const CHUNK_BYTES: usize = 16 << 10;

pub(super) struct FaultStream {
    inner: Conn,
    peer: IpAddr,
    context: FaultContext,
    /// The delayed pieces, oldest first, each with the time when it is due. An empty piece is the
    /// end of the stream.
    delayed: VecDeque<(Instant, io::Result<Bytes>)>,
    delayed_bytes: usize,
    /// Ready when the first delayed piece is due.
    due: Option<BoxFuture<'static, ()>>,
    /// Ready when a cut that blocks reading or writing is healed.
    read_healed: Option<BoxFuture<'static, ()>>,
    write_healed: Option<BoxFuture<'static, ()>>,
}

impl FaultStream {
    pub(super) fn new(inner: Conn, peer: IpAddr, context: FaultContext) -> Self {
        Self {
            inner,
            peer,
            context,
            delayed: VecDeque::new(),
            delayed_bytes: 0,
            due: None,
            read_healed: None,
            write_healed: None,
        }
    }

    /// Ready when `is_cut` no longer holds for the peer.
    fn healed(&self, is_cut: fn(&Faults, IpAddr) -> bool) -> BoxFuture<'static, ()> {
        let (injector, peer) = (self.context.injector.clone(), self.peer);
        async move { injector.wait_for(|faults| !is_cut(faults, peer)).await }.boxed()
    }

    /// Reads the available data and delays each piece.
    fn fill(&mut self, cx: &mut Context<'_>, link: Link) {
        let mut chunk = [0; CHUNK_BYTES];
        while self.delayed_bytes < BUFFER_MAX && !self.has_ended() {
            let mut read = ReadBuf::new(&mut chunk);
            let piece = match Pin::new(&mut self.inner).poll_read(cx, &mut read) {
                Poll::Pending => return,
                Poll::Ready(done) => done.map(|()| Bytes::copy_from_slice(read.filled())),
            };
            self.delayed_bytes += piece.as_ref().map_or(0, Bytes::len);
            let due = self.context.clock.now() + link.stream_delay(&*self.context.entropy);
            // A stream keeps its order.
            let last = self.delayed.back().map_or(due, |(last, _)| *last);
            self.delayed.push_back((due.max(last), piece));
        }
    }

    /// Whether the end of the stream has been read.
    fn has_ended(&self) -> bool {
        let last = self.delayed.back();
        last.is_some_and(|(_, piece)| piece.as_ref().map_or(true, Bytes::is_empty))
    }

    /// Returns data of the first delayed piece.
    fn deliver(&mut self, buffer: &mut ReadBuf<'_>) -> io::Result<()> {
        let Some((due, piece)) = self.delayed.pop_front() else {
            return Ok(());
        };
        let mut bytes = piece?;
        let taken = bytes.split_to(bytes.len().min(buffer.remaining()));
        buffer.put_slice(&taken);
        self.delayed_bytes -= taken.len();
        if bytes.has_remaining() {
            self.delayed.push_front((due, Ok(bytes)));
        }
        Ok(())
    }
}

impl AsyncRead for FaultStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let link = self.context.injector.read(|faults| faults.from(self.peer));
            if link.cut && self.read_healed.is_none() {
                self.read_healed = Some(self.healed(|faults, peer| faults.from(peer).cut));
            }
            if let Some(wait) = &mut self.read_healed {
                ready!(wait.as_mut().poll(cx));
                self.read_healed = None;
                continue;
            }
            if link.is_healthy() && self.delayed.is_empty() {
                return Pin::new(&mut self.inner).poll_read(cx, buffer);
            }
            self.fill(cx, link);
            let (now, clock) = (self.context.clock.now(), self.context.clock.clone());
            let Some((due, _)) = self.delayed.front() else {
                return Poll::Pending; // the socket wakes the task
            };
            if *due <= now {
                self.due = None;
                return Poll::Ready(self.deliver(buffer));
            }
            let due = *due;
            let arrival = self.due.get_or_insert_with(|| clock.sleep_until(due));
            ready!(arrival.as_mut().poll(cx));
            self.due = None;
        }
    }
}

impl AsyncWrite for FaultStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            if let Some(wait) = &mut self.write_healed {
                ready!(wait.as_mut().poll(cx));
                self.write_healed = None;
            }
            let written = ready!(Pin::new(&mut self.inner).poll_write(cx, bytes));
            let cut = self
                .context
                .injector
                .read(|faults| faults.is_cut(self.peer));
            if written.is_ok() || !cut {
                return Poll::Ready(written);
            }
            // A reset of the peer must not be visible while the link is cut.
            self.write_healed = Some(self.healed(Faults::is_cut));
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    use super::*;
    use crate::Env;
    use crate::faults::FaultInjector;

    const SECOND: Duration = Duration::from_secs(1);
    const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));

    /// Our end, with the faults, and the end of the peer.
    fn stream() -> (FaultStream, DuplexStream, FaultInjector) {
        let (env, injector) = (Env::sim(1), FaultInjector::default());
        let context = FaultContext {
            injector: injector.clone(),
            clock: env.clock,
            entropy: env.entropy,
        };
        let (ours, theirs) = tokio::io::duplex(64);
        (
            FaultStream::new(Box::new(ours), PEER, context),
            theirs,
            injector,
        )
    }

    fn from(link: Link) -> Faults {
        Faults {
            from: BTreeMap::from([(PEER, link)]),
            ..Faults::default()
        }
    }

    fn cut() -> Link {
        Link {
            cut: true,
            ..Link::default()
        }
    }

    async fn assert_no_data(stream: &mut FaultStream) {
        let read = tokio::time::timeout(SECOND, stream.read_u8()).await;
        read.unwrap_err();
    }

    #[tokio::test(start_paused = true)]
    async fn a_cut_stream_resumes_when_healed() {
        let (mut ours, mut theirs, injector) = stream();
        injector.set(from(cut()));
        theirs.write_all(b"abc").await.unwrap();
        drop(theirs);
        assert_no_data(&mut ours).await;
        let healing = async {
            tokio::time::sleep(SECOND).await;
            injector.set(Faults::default());
        };
        let mut all = Vec::new();
        let (read, ()) = tokio::join!(ours.read_to_end(&mut all), healing);
        assert_eq!((read.unwrap(), &all[..]), (3, &b"abc"[..]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_is_cut_in_one_direction_works_in_the_other() {
        let (mut ours, mut theirs, injector) = stream();
        injector.set(Faults {
            to: BTreeMap::from([(PEER, cut())]),
            ..Faults::default()
        });
        theirs.write_all(b"x").await.unwrap();
        assert_eq!(ours.read_u8().await.unwrap(), b'x');
        // The peer has closed the stream, but its reset is not visible: writing blocks.
        drop(theirs);
        let write = tokio::time::timeout(SECOND, ours.write_all(b"y")).await;
        write.unwrap_err();
        injector.set(Faults::default());
        let broken = ours.write_all(b"y").await.unwrap_err();
        assert_eq!(broken.kind(), io::ErrorKind::BrokenPipe);
    }

    #[tokio::test(start_paused = true)]
    async fn delayed_pieces_keep_their_order() {
        let (mut ours, mut theirs, injector) = stream();
        injector.set(from(Link {
            delay: SECOND,
            jitter: SECOND,
            ..Link::default()
        }));
        let start = Instant::now();
        let sent: Vec<u8> = (0..=255).collect();
        let sending = async {
            for piece in sent.chunks(8) {
                theirs.write_all(piece).await.unwrap();
                tokio::time::sleep(SECOND / 100).await;
            }
            drop(theirs);
        };
        let mut all = Vec::new();
        let (read, ()) = tokio::join!(ours.read_to_end(&mut all), sending);
        read.unwrap();
        assert_eq!(all, sent);
        // The delays of pieces do not add up.
        let took = start.elapsed();
        assert!(took >= SECOND && took < 3 * SECOND, "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_lost_while_the_faults_change() {
        let (mut ours, mut theirs, injector) = stream();
        let sent: Arc<[u8]> = (0..40_000u32).map(|n| (n % 251) as u8).collect();
        let sending = async {
            theirs.write_all(&sent).await.unwrap();
            drop(theirs);
        };
        let changing = async {
            let lossy = Link {
                loss: 0.3,
                delay: SECOND / 50,
                ..Link::default()
            };
            for link in [lossy, cut(), Link::default(), lossy, cut(), lossy] {
                injector.set(from(link));
                tokio::time::sleep(SECOND / 7).await;
            }
        };
        let mut all = Vec::new();
        let (read, (), ()) = tokio::join!(ours.read_to_end(&mut all), sending, changing);
        read.unwrap();
        assert!(all[..] == sent[..]);
    }
}
