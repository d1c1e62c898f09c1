//! Ports for the programs that a test starts.

use std::net::{TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};

/// The kernel takes ports for outgoing connections from above this range, and the scheduler those
/// of tasks, so that none of them is taken between the choice of a port and the start of its agent.
const FIRST: u16 = 10_000;
const COUNT: u16 = 10_000;

/// Free loopback ports. This process never returns the same one again soon.
pub fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| free_port())
}

fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Test programs that run at the same time begin at different places.
    let begin = std::process::id().wrapping_mul(211) % u32::from(COUNT);
    for _ in 0..COUNT {
        let next = u32::from(NEXT.fetch_add(1, Ordering::Relaxed));
        let port = FIRST + ((begin + next) % u32::from(COUNT)) as u16;
        let address = ("127.0.0.1", port);
        if TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok() {
            return port;
        }
    }
    panic!("no port of this machine is free");
}
