//! Ends the wait of stale blocking queries while this server has no contact with a leader.
//!
//! Nothing changes here then, while the other servers may go on: this one may be cut off, or removed. The
//! response says that no leader is known, so that the caller can ask another server.

use std::sync::Arc;
use std::time::Duration;

use super::Ctx;

/// A leader that has not been heard from for this long no longer counts as known.
pub(super) const LEADER_CONTACT_MAX: Duration = Duration::from_secs(2);

/// The bounds of the pause between two checks. It grows while there is no contact, because every check
/// then makes all callers ask again.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Never ends.
pub(super) async fn watch(ctx: Arc<Ctx>) {
    loop {
        let silence = ctx.raft.last_contact();
        if silence >= LEADER_CONTACT_MAX {
            ctx.out_of_contact.notify_waiters();
        }
        let pause = (silence / 2).clamp(PAUSE_MIN, PAUSE_MAX);
        ctx.env.clock.sleep(pause).await;
    }
}
