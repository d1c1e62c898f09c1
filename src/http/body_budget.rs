//! Limits the memory of the request bodies in progress.
//!
//! A body counts as its bytes arrive, so announcing one holds nothing. Its address has a quarter of
//! the memory. Bodies that have all begun could wait for each other for ever, so where memory is
//! used up, one of them may go on without it. Small bodies wait for no large one.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::attempts::network;

/// This much of each body is not counted in bytes: a connection's own buffer is larger.
const SMALL_BYTES: usize = 16 << 10;
/// The least that is assumed to be decoded from a body. It limits how many are handled at once.
const DECODED_BYTES: usize = 64 << 10;

/// The memory for the bodies of a group of callers.
pub(super) struct BodyBudget {
    all: Arc<Pool>,
    /// What one address has, in bytes.
    share: usize,
    addresses: Mutex<BTreeMap<IpAddr, Weak<Pool>>>,
    /// One permit for each complete body that is being handled.
    turns: Arc<Semaphore>,
}

struct Pool {
    bytes: Arc<Semaphore>,
    /// Its one permit lets a body go on when there are no bytes left.
    overdraft: Arc<Semaphore>,
}

/// What a body has of a [`Pool`].
struct Claim {
    pool: Arc<Pool>,
    bytes: Option<OwnedSemaphorePermit>,
    overdraft: Option<OwnedSemaphorePermit>,
}

/// The memory of one body; released when dropped.
pub(crate) struct BodyMemory {
    from: IpAddr,
    /// The bytes that have arrived.
    size: usize,
    of_address: Option<Claim>,
    of_all: Claim,
    _turn: Option<OwnedSemaphorePermit>,
}

impl BodyBudget {
    pub(super) fn new(bytes: u32) -> Self {
        let bytes = bytes as usize;
        Self {
            all: Pool::new(bytes),
            share: bytes / 4,
            addresses: Mutex::default(),
            turns: Arc::new(Semaphore::new(bytes.div_ceil(DECODED_BYTES))),
        }
    }

    /// Begins a body, which holds nothing yet.
    pub(super) fn begin(&self, from: IpAddr) -> BodyMemory {
        BodyMemory {
            from: network(from),
            size: 0,
            of_address: None,
            of_all: Claim::new(self.all.clone()),
            _turn: None,
        }
    }

    /// Waits until there is memory for `bytes` more of a body.
    pub(super) async fn grow(&self, body: &mut BodyMemory, bytes: usize) {
        let before = body.size.saturating_sub(SMALL_BYTES);
        body.size += bytes;
        let after = body.size.saturating_sub(SMALL_BYTES);
        // The body that all others may be waiting for must not wait for any of them.
        if after == before || body.of_all.overdraft.is_some() {
            return;
        }
        let of_address = &mut body.of_address;
        let of_address = of_address.get_or_insert_with(|| Claim::new(self.pool_of(body.from)));
        of_address.take(after - before).await;
        // Even a snapshot, which is larger than the budget, leaves memory to other addresses.
        let counted = after.min(self.share) - before.min(self.share);
        body.of_all.take(counted).await;
    }

    /// Waits until a complete body may be handled.
    pub(super) async fn finish(&self, body: &mut BodyMemory) {
        body._turn = self.turns.clone().acquire_owned().await.ok();
    }

    fn pool_of(&self, address: IpAddr) -> Arc<Pool> {
        let mut addresses = self.addresses.lock();
        if let Some(pool) = addresses.get(&address).and_then(Weak::upgrade) {
            return pool;
        }
        addresses.retain(|_, pool| pool.strong_count() > 0);
        let pool = Pool::new(self.share);
        addresses.insert(address, Arc::downgrade(&pool));
        pool
    }
}

impl Pool {
    fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes: Arc::new(Semaphore::new(bytes)),
            overdraft: Arc::new(Semaphore::new(1)),
        })
    }
}

impl Claim {
    fn new(pool: Arc<Pool>) -> Self {
        Self {
            pool,
            bytes: None,
            overdraft: None,
        }
    }

    async fn take(&mut self, bytes: usize) {
        if bytes == 0 || self.overdraft.is_some() {
            return;
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        // An overdraft is only for a pool that is empty, not for a task that has to yield.
        let taking = tokio::task::unconstrained(self.pool.bytes.clone().acquire_many_owned(bytes));
        // The semaphores are never closed.
        tokio::select! {
            biased;
            Ok(more) = taking => match &mut self.bytes {
                Some(held) => held.merge(more),
                None => self.bytes = Some(more),
            },
            Ok(permit) = self.pool.overdraft.clone().acquire_owned() => self.overdraft = Some(permit),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    const MIB: usize = 1 << 20;

    fn address(n: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, n])
    }

    /// A body of which `size` bytes have arrived; `None` if it has to wait.
    fn arrived(budget: &BodyBudget, from: u8, size: usize) -> Option<BodyMemory> {
        let mut body = budget.begin(address(from));
        budget.grow(&mut body, size).now_or_never()?;
        Some(body)
    }

    /// Threat: held-bodies
    #[test]
    fn one_address_leaves_memory_to_others_and_to_small_bodies() {
        let budget = BodyBudget::new(64 << 20);
        let held: Vec<_> = (0..8)
            .filter_map(|_| arrived(&budget, 1, 8 * MIB))
            .collect();
        assert_eq!(held.len(), 3, "its share, and one more");
        assert!(arrived(&budget, 2, 8 * MIB).is_some());
        assert!(arrived(&budget, 1, 2000).is_some());
        drop(held);
        assert!(arrived(&budget, 1, 8 * MIB).is_some());
    }

    #[test]
    fn all_addresses_together_are_limited() {
        let budget = BodyBudget::new(64 << 20);
        let held: Vec<_> = (0..50)
            .filter_map(|n| arrived(&budget, n, 8 * MIB))
            .collect();
        assert_eq!(held.len(), 9, "the budget, and one more");
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_that_arrive_side_by_side_all_end() {
        let budget = BodyBudget::new(4 << 20);
        let upload = async |n: u8| {
            let mut body = budget.begin(address(n % 7));
            for _ in 0..32 {
                budget.grow(&mut body, 64 << 10).await;
                tokio::task::yield_now().await;
            }
            budget.finish(&mut body).await;
        };
        let (clock, all) = (tumen_env::Env::sim(1).clock, join_all((0..100).map(upload)));
        let ended = tumen_env::timeout(&*clock, std::time::Duration::from_secs(10), all).await;
        assert!(ended.is_ok(), "they wait for each other");
    }
}
