//! A simulated UDP socket. Each datagram arrives after its own delay, so they may be reordered.

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use super::net::{Machine, SimNetwork};
use crate::Datagram;

/// The maximum number of unread datagrams; further ones are lost, as with a full socket buffer.
const WAITING_MAX: usize = 1024;

/// The datagrams sent to a socket.
#[derive(Default)]
pub(super) struct Inbox {
    packets: Mutex<Packets>,
    arrived: Notify,
}

#[derive(Default)]
struct Packets {
    sent: u64,
    /// By the time when they are due, then in the order in which they were sent.
    waiting: BTreeMap<(Instant, u64), (SocketAddr, Vec<u8>)>,
}

impl Inbox {
    /// Adds a datagram that arrives after `delay`.
    pub(super) fn put(&self, delay: Duration, from: SocketAddr, bytes: &[u8]) {
        let mut packets = self.packets.lock();
        if packets.waiting.len() < WAITING_MAX {
            packets.sent += 1;
            let key = (Instant::now() + delay, packets.sent);
            packets.waiting.insert(key, (from, bytes.to_vec()));
            self.arrived.notify_one();
        }
    }

    /// The next datagram that is due, or the time when one will be.
    fn take(&self) -> Result<(SocketAddr, Vec<u8>), Option<Instant>> {
        let mut packets = self.packets.lock();
        let due = packets.waiting.first_key_value().map(|((due, _), _)| *due);
        if due.is_none_or(|due| due > Instant::now()) {
            return Err(due);
        }
        packets.waiting.pop_first().map(|(_, it)| it).ok_or(None)
    }
}

pub(super) struct SimSocket {
    pub(super) network: SimNetwork,
    pub(super) machine: Machine,
    pub(super) addr: SocketAddr,
    pub(super) inbox: Arc<Inbox>,
}

impl Datagram for SimSocket {
    fn send_to<'a>(&'a self, bytes: &'a [u8], to: SocketAddr) -> BoxFuture<'a, io::Result<()>> {
        self.network.send((&self.machine, self.addr), to, bytes);
        std::future::ready(Ok(())).boxed()
    }

    fn recv_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        async move {
            loop {
                let due = match self.inbox.take() {
                    Ok((from, bytes)) => {
                        let length = bytes.len().min(buffer.len());
                        buffer[..length].copy_from_slice(&bytes[..length]);
                        return Ok((length, from));
                    }
                    Err(due) => due,
                };
                let next = async {
                    match due {
                        Some(due) => sleep_until(due).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    biased;
                    () = next => {}
                    () = self.inbox.arrived.notified() => {}
                }
            }
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}
