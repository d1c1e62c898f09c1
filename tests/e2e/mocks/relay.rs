//! Carries connections to an agent, and loses one response.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;

/// Carries connections from `listener` to `to`, in threads that end with the test. The first response that
/// follows `line` in the log is lost, with its connection.
pub fn carry(listener: TcpListener, to: SocketAddr, log: PathBuf, line: &'static str) {
    std::thread::spawn(move || {
        let is_due = move || {
            std::fs::read_to_string(&log)
                .unwrap_or_default()
                .contains(line)
        };
        let lost = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        for conn in listener.incoming() {
            let (Ok(conn), Ok(server)) = (conn, TcpStream::connect(to)) else {
                continue;
            };
            let (mut from, mut into) = (conn.try_clone().unwrap(), server.try_clone().unwrap());
            std::thread::spawn(move || {
                drop(std::io::copy(&mut from, &mut into));
                drop(into.shutdown(Shutdown::Write));
            });
            let (is_due, lost) = (is_due.clone(), lost.clone());
            std::thread::spawn(move || {
                let (mut server, mut conn) = (server, conn);
                let mut buffer = [0; 16384];
                while let Ok(read @ 1..) = server.read(&mut buffer) {
                    // The agent logs before it responds.
                    let order = std::sync::atomic::Ordering::SeqCst;
                    if !lost.load(order) && is_due() && !lost.swap(true, order) {
                        break;
                    }
                    if conn.write_all(&buffer[..read]).is_err() {
                        break;
                    }
                }
                for end in [&conn, &server] {
                    drop(end.shutdown(Shutdown::Both));
                }
            });
        }
    });
}
