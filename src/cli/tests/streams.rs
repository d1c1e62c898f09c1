//! Tests streaming responses, and output to closed pipes.

use std::io::{Read as _, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::server::Server;
use super::{ClosedPipe, context, words};
use crate::execute;

/// The timeout for a command to close its connection.
const LIMIT: Duration = Duration::from_secs(20);

/// A mock agent that serves one request; `write` writes the response body.
fn agent<T: Send + 'static>(
    write: impl FnOnce(TcpStream) -> T + Send + 'static,
) -> (String, JoinHandle<T>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let served = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let (mut request, mut byte) = (Vec::new(), [0]);
        while !request.ends_with(b"\r\n\r\n") {
            stream.read_exact(&mut byte).unwrap();
            request.extend(byte);
        }
        let head = b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n";
        stream.write_all(head).unwrap();
        write(stream)
    });
    (address, served)
}

/// Forwards output to a channel.
struct ChannelWriter(Sender<Vec<u8>>);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let sent = self.0.send(bytes.to_vec());
        sent.map_err(std::io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_download_is_written_while_it_is_received() {
    let (sender, written) = mpsc::channel();
    let (address, served) = agent(move |mut stream| {
        for piece in [b"one", b"two"] {
            stream.write_all(piece).unwrap();
            assert_eq!(written.recv().unwrap(), piece);
        }
    });
    let mut ctx = context(&address, ChannelWriter(sender));
    let code = execute(&mut ctx, &words("operator api /v1/operator/snapshot"));
    assert_eq!(code, 0);
    served.join().unwrap();
}

#[test]
fn the_log_of_an_agent_is_printed_without_escape_sequences() {
    let (address, served) = agent(|mut stream| stream.write_all(b"job=a\x1b[2Jb\nlast").unwrap());
    let page = super::Page::default();
    let mut ctx = context(&address, page.clone());
    assert_eq!(execute(&mut ctx, &words("monitor")), 0);
    assert_eq!(page.text(), "job=ab\nlast");
    served.join().unwrap();
}

#[test]
fn a_stream_is_closed_if_standard_output_is_closed() {
    let (address, served) = agent(|mut stream| {
        stream.write_all(b"a line\n").unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream.read(&mut [0]).unwrap()
    });
    let mut ctx = context(&address, ClosedPipe);
    let code = execute(&mut ctx, &words("monitor"));
    drop(ctx); // closes the connection
    assert_eq!((code, served.join().unwrap()), (0, 0));
}

/// The responses after the first output would make each command fail.
#[test]
fn monitoring_ends_if_standard_output_is_closed() {
    for (terminal, line) in [
        (
            false,
            "alloc logs -f a1420baf-736d-d376-a31b-ba3068f3e21a server",
        ),
        (false, "deployment status -monitor d0d0d0d0"),
        (true, "deployment status -monitor d0d0d0d0"),
        (false, "node drain -monitor dddddddd"),
    ] {
        let server = Server::start();
        let mut ctx = context(&server.address, ClosedPipe);
        ctx.stdout_is_terminal = terminal;
        assert_eq!(execute(&mut ctx, &words(line)), 0, "{line}");
    }
}
