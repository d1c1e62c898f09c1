//! Starts TLS on open connections.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::rustls::{CipherSuite, ClientConfig, ProtocolVersion, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::{Clock, Conn, timeout};

/// The first byte of every TLS connection: a record of the handshake.
const HANDSHAKE_RECORD: u8 = 0x16;
/// Enough for the first message of most clients.
const HELLO_BYTES: usize = 2048;

/// How long the accepting end waits until the other end has read why its handshake failed. Data that
/// arrives at a closed socket makes the system reset the connection, and the reason is lost.
const LINGER: Duration = Duration::from_secs(1);

/// How much encrypted data a connection collects before it is sent. With the 64 KiB that are usual,
/// large responses need four times as many system calls.
const SEND_BUFFER: usize = 256 << 10;

/// A connection with TLS.
pub struct Secured {
    pub conn: Conn,
    /// The certificate of the other end, if it has one.
    pub certificate: Option<CertificateDer<'static>>,
    /// The certificates that it has sent after its own.
    pub issuers: Vec<CertificateDer<'static>>,
    pub version: Option<ProtocolVersion>,
    pub cipher_suite: Option<CipherSuite>,
    /// The protocol that both ends have selected (ALPN).
    pub protocol: Option<Vec<u8>>,
}

/// Whether the other end starts TLS. The returned connection still has its first byte.
pub async fn is_hello(conn: Conn) -> io::Result<(bool, Conn)> {
    let (first, conn) = first_byte(conn).await?;
    Ok((first == Some(HANDSHAKE_RECORD), conn))
}

/// Waits for the first byte, which the returned connection still has. `None`: it was closed.
pub async fn first_byte(mut conn: Conn) -> io::Result<(Option<u8>, Conn)> {
    let mut first = [0];
    let read = conn.read(&mut first).await?;
    let early = Bytes::copy_from_slice(&first[..read]);
    Ok((early.first().copied(), Box::new(Unread { early, conn })))
}

/// What a client asks for in its first message.
#[derive(Debug)]
pub struct Hello {
    /// In small letters (SNI); empty if it names none.
    pub host: String,
    /// The protocols that it offers (ALPN).
    pub protocols: Vec<Vec<u8>>,
}

/// Reads the first message of a client, which the returned connection still has. `None`: it sends
/// something else, or nothing within `patience`.
pub async fn peek_hello(
    clock: &dyn Clock,
    mut conn: Conn,
    patience: Duration,
) -> io::Result<(Option<Hello>, Conn)> {
    let mut early = Vec::with_capacity(HELLO_BYTES);
    let mut hello = None;
    if let Ok(read) = timeout(clock, patience, conn.read_buf(&mut early)).await
        && read? > 0
        && early[0] == HANDSHAKE_RECORD
    {
        hello = read_hello(&mut conn, &mut early).await?;
    }
    let early = early.into();
    Ok((hello, Box::new(Unread { early, conn })))
}

/// Appends to `early` until it has the whole message. rustls limits its size.
async fn read_hello(conn: &mut Conn, early: &mut Vec<u8>) -> io::Result<Option<Hello>> {
    let (mut acceptor, mut parsed) = (Acceptor::default(), 0);
    while parsed < early.len() || conn.read_buf(early).await? > 0 {
        parsed += acceptor.read_tls(&mut &early[parsed..])?;
        match acceptor.accept() {
            Ok(None) => {}
            Ok(Some(accepted)) => {
                let hello = accepted.client_hello();
                let protocols = hello.alpn().into_iter().flatten();
                return Ok(Some(Hello {
                    host: hello.server_name().unwrap_or_default().to_ascii_lowercase(),
                    protocols: protocols.map(<[u8]>::to_vec).collect(),
                }));
            }
            Err(_) => break,
        }
    }
    Ok(None)
}

/// The handshake of the accepting end.
pub async fn accept(
    clock: &dyn Clock,
    conn: Conn,
    config: Arc<ServerConfig>,
) -> io::Result<Secured> {
    let accepting = TlsAcceptor::from(config).accept_with(conn, |state| {
        state.set_buffer_limit(Some(SEND_BUFFER));
    });
    match accepting.into_fallible().await {
        Ok(stream) => Ok(secured(stream.into())),
        Err((error, mut conn)) => {
            let closing = async {
                conn.shutdown().await?;
                tokio::io::copy(&mut conn, &mut tokio::io::sink()).await
            };
            // The other end may close the connection first, or not at all.
            drop(timeout(clock, LINGER, closing).await);
            Err(error)
        }
    }
}

/// The handshake of the connecting end. `name`: the host name of the other end.
pub async fn connect(
    conn: Conn,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
) -> io::Result<Secured> {
    let stream = TlsConnector::from(config).connect(name, conn).await?;
    Ok(secured(stream.into()))
}

fn secured(stream: TlsStream<Conn>) -> Secured {
    let state = stream.get_ref().1;
    let certificates = state.peer_certificates();
    Secured {
        certificate: certificates.and_then(|all| all.first()).cloned(),
        issuers: certificates
            .into_iter()
            .flatten()
            .skip(1)
            .cloned()
            .collect(),
        version: state.protocol_version(),
        cipher_suite: state.negotiated_cipher_suite().map(|suite| suite.suite()),
        protocol: state.alpn_protocol().map(<[u8]>::to_vec),
        conn: Box::new(Closing(stream)),
    }
}

/// Puts bytes that were read too early back into a connection.
pub fn unread(early: Bytes, conn: Conn) -> Conn {
    Box::new(Unread { early, conn })
}

/// A connection whose first bytes were read too early.
struct Unread {
    early: Bytes,
    conn: Conn,
}

impl AsyncRead for Unread {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.early.is_empty() {
            let length = self.early.len().min(buf.remaining());
            buf.put_slice(&self.early.split_to(length));
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.conn).poll_read(cx, buf)
    }
}

/// Treats the end of a connection like a close without TLS: agents that are killed, and some
/// programs, do not announce it. All protocols here mark the end of a message themselves.
struct Closing(TlsStream<Conn>);

impl AsyncRead for Closing {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.0).poll_read(cx, buf) {
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            read => read,
        }
    }
}

/// Passes writes on to a field.
macro_rules! write_to {
    ($type:ty, $field:tt) => {
        impl AsyncWrite for $type {
            fn poll_write(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.$field).poll_write(cx, bytes)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buffers: &[io::IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.$field).poll_write_vectored(cx, buffers)
            }

            fn is_write_vectored(&self) -> bool {
                self.$field.is_write_vectored()
            }

            fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut self.$field).poll_flush(cx)
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.$field).poll_shutdown(cx)
            }
        }
    };
}

write_to!(Unread, conn);
write_to!(Closing, 0);
