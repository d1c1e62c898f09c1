//! The instances of all services. Each speaks HTTP/1 and HTTP/2, with and without TLS, and UDP.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio_rustls::TlsAcceptor;

use super::exchange::End;
use super::http1::{self, Stream};
use super::http2;
use super::script::{Step, get, show, split, status};

/// Asks whether a connection is still open. It has no route, unless that is one for TCP.
pub const PROBE: &[u8] = b"GET /probe HTTP/1.1\r\nHost: probe.invalid\r\n\r\n";

/// The client of the one exchange that is in progress.
pub type Current = Arc<Mutex<Option<End>>>;

#[derive(Clone)]
pub struct Instance {
    pub name: String,
    pub current: Current,
    pub tls: TlsAcceptor,
}

impl Instance {
    /// The port is open when this returns.
    pub async fn listen(self, port: u16) {
        let tcp = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        let udp = UdpSocket::bind(("127.0.0.1", port)).await.unwrap();
        tokio::spawn(self.clone().echo(udp));
        tokio::spawn(async move {
            loop {
                tokio::spawn(self.clone().serve(tcp.accept().await.unwrap().0));
            }
        });
    }

    fn visit(&self, tls: Option<&str>) -> End {
        let end = self.current.lock().as_ref().unwrap().visit(&self.name);
        tls.inspect(|name| end.note("TLS", name));
        end
    }

    async fn echo(self, socket: UdpSocket) {
        let mut data = Vec::new();
        while let Ok((_, from)) = socket.peek_from(&mut []).await {
            data.resize(1 << 16, 0);
            let length = socket.recv(&mut data).await.unwrap();
            data.truncate(length);
            let end = self.visit(None);
            end.record(|seen| (seen.body, seen.is_done) = (data.clone(), true));
            socket.send_to(&data, from).await.unwrap();
        }
    }

    async fn serve(self, tcp: TcpStream) -> io::Result<()> {
        const HANDSHAKE: u8 = 22;
        tcp.set_nodelay(true)?;
        let (mut first, mut tls) = ([0], None);
        tcp.peek(&mut first).await?;
        let mut stream = BufReader::new(if first == [HANDSHAKE] {
            let stream = self.tls.accept(tcp).await?;
            let name = stream.get_ref().1.server_name();
            tls = Some(name.unwrap_or("without a name").to_owned());
            Box::new(stream) as Stream
        } else {
            Box::new(tcp)
        });
        if stream.fill_buf().await?.starts_with(b"PRI ") {
            return self
                .serve_http2(stream, tls)
                .await
                .map_err(io::Error::other);
        }
        let (from, mut to) = tokio::io::split(stream);
        let mut from = BufReader::new(from);
        loop {
            let head = http1::read_lines(&mut from).await?;
            if head == PROBE {
                to.write_all(b"HTTP/1.1 404 Not Found\r\n\r\n").await?;
                continue;
            }
            let end = self.visit(tls.as_deref());
            end.record(|seen| (seen.line, seen.headers) = split(&head));
            let is_kept = answer(&mut from, &mut to, &end).await;
            end.record(|seen| seen.is_done = true);
            if !is_kept? {
                return to.shutdown().await;
            }
        }
    }

    async fn serve_http2(
        self,
        io: BufReader<Stream>,
        tls: Option<String>,
    ) -> Result<(), h2::Error> {
        let mut connection = h2::server::handshake(io).await?;
        while let Some((request, to)) = connection.accept().await.transpose()? {
            let end = self.visit(tls.as_deref());
            tokio::spawn(async move {
                http2::answer(request, to, &end).await;
                end.record(|seen| seen.is_done = true);
            });
        }
        Ok(())
    }
}

/// Returns whether the connection may take another request.
async fn answer(
    from: &mut (impl AsyncBufRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    end: &End,
) -> io::Result<bool> {
    let last = if end.case.has("early") {
        let (read, sent) = tokio::join!(http1::read_body(from, end, 0), http1::send(to, end));
        read.and(sent)?
    } else {
        let expectation = end.seen(|seen| get(&seen.headers, "expect").map(show));
        if expectation.is_some_and(|text| text.eq_ignore_ascii_case("100-continue")) {
            to.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await?;
        }
        http1::read_body(from, end, 0).await?;
        http1::send(to, end).await?
    };
    if *last == Step::Close {
        return Ok(false);
    }
    if *last == Step::Linger || status(&end.script().head().0) == "101" {
        tokio::io::copy(from, to).await?;
        return Ok(false);
    }
    Ok(true)
}
