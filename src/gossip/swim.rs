//! Adapts foca (SWIM) to the core: configuration, randomness, timers, effects, and the format of
//! datagrams.

use std::{
    borrow::Cow,
    num::{NonZeroU8, NonZeroUsize},
    sync::Arc,
    time::Duration,
};

use foca::{
    Codec, Config, Foca, Member, Message, Notification, PeriodicParams, PostcardCodec, State, Timer,
};
use tokio::time::Instant;

use super::{
    identity::Identity, keyring::Keyring, member_list::REAP_SERVER_AFTER, records::Records,
};
use tumen_env::Entropy;

/// The first byte of a datagram.
const VERSION: u8 = 1;

/// The first byte of an encrypted datagram, which contains a plain one.
const ENCRYPTED: u8 = 2;

/// The unencrypted part of a datagram: the first byte and the region tag.
pub(super) const REGION_PREFIX: usize = 3;

/// What precedes foca's packet: version, region tag, digest, and for how many seconds nothing has
/// changed.
pub(super) const PREAMBLE: usize = 12;

/// The largest datagram. It leaves room for encryption within 1400 bytes.
pub(super) const DATAGRAM_MAX: usize = 1360;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
const SUSPICION_MULT: f64 = 3.0;

pub(super) type Swim = Foca<Identity, PostcardCodec, FocaRng, Records>;
pub(super) type Header = foca::Header<Identity>;

pub(super) fn new(
    identity: Identity,
    size: usize,
    entropy: &Arc<dyn Entropy>,
    records: &Records,
) -> Swim {
    let rng = FocaRng(entropy.clone());
    Foca::with_custom_broadcast(identity, config(size), rng, PostcardCodec, records.clone())
}

/// foca's random numbers, from the environment's.
pub(super) struct FocaRng(Arc<dyn Entropy>);

impl rand_core::TryRng for FocaRng {
    type Error = std::convert::Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Self::Error> {
        Ok(self.0.u64() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Self::Error> {
        Ok(self.0.u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Self::Error> {
        self.0.fill(bytes);
        Ok(())
    }
}

/// A timer of foca's. The earliest one is the greatest, for a max-heap.
#[derive(PartialEq, Eq)]
pub(super) struct ScheduledTimer {
    pub(super) at: Instant,
    /// Orders timers that are due at the same time.
    pub(super) number: u64,
    /// When it was scheduled, and for how long.
    pub(super) since: Instant,
    pub(super) after: Duration,
    pub(super) timer: Timer<Identity>,
}

impl Ord for ScheduledTimer {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl PartialOrd for ScheduledTimer {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// Collects the effects that foca requests while it borrows the core.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) sends: Vec<(Identity, Vec<u8>)>,
    pub(super) timers: Vec<(Timer<Identity>, Duration)>,
    /// The members have changed.
    pub(super) changed: bool,
    /// Others had declared this member down: it continues under a new identity.
    pub(super) declared_down: bool,
}

impl foca::Runtime<Identity> for Effects {
    fn notify(&mut self, notification: Notification<'_, Identity>) {
        self.changed = true;
        self.declared_down |= matches!(notification, Notification::Rejoin(_));
    }

    fn send_to(&mut self, to: Identity, data: &[u8]) {
        self.sends.push((to, data.to_vec()));
    }

    fn submit_after(&mut self, event: Timer<Identity>, after: Duration) {
        self.timers.push((event, after));
    }
}

pub(super) fn preamble(region_tag: u16, digest: u64, quiet: u8) -> [u8; PREAMBLE] {
    let mut preamble = [0; PREAMBLE];
    preamble[0] = VERSION;
    preamble[1..3].copy_from_slice(&region_tag.to_le_bytes());
    preamble[3..11].copy_from_slice(&digest.to_le_bytes());
    preamble[11] = quiet;
    preamble
}

/// Builds a datagram, encrypted if there is a key.
pub(super) fn seal(keys: &Keyring, preamble: [u8; PREAMBLE], body: &[u8]) -> Vec<u8> {
    let plaintext = [&preamble[..], body].concat();
    let aad = [ENCRYPTED, preamble[1], preamble[2]];
    match keys.seal(&aad, &plaintext) {
        Some(sealed) => [&aad[..], &sealed].concat(),
        None => plaintext,
    }
}

/// Decrypts a datagram. `None`: it is not encrypted with a key of ours, or is encrypted and we have
/// none.
pub(super) fn unseal<'a>(keys: &Keyring, bytes: &'a [u8]) -> Option<Cow<'a, [u8]>> {
    let sealed = bytes.split_at_checked(REGION_PREFIX);
    match sealed.filter(|(aad, _)| aad[0] == ENCRYPTED) {
        Some((aad, sealed)) => keys.open(aad, sealed).map(Cow::Owned),
        None => keys.accepts(false).then_some(Cow::Borrowed(bytes)),
    }
}

/// Splits a datagram into digest, quiet time and body. `None`: another version or region.
pub(super) fn open(region_tag: u16, bytes: &[u8]) -> Option<(u64, Duration, &[u8])> {
    let (preamble, body) = bytes.split_first_chunk::<PREAMBLE>()?;
    let theirs = u16::from_le_bytes(*preamble[1..].first_chunk()?);
    let digest = u64::from_le_bytes(*preamble[3..].first_chunk()?);
    let ours = preamble[0] == VERSION && theirs == region_tag;
    ours.then_some((digest, Duration::from_secs(preamble[11].into()), body))
}

/// The header of a packet of foca's: sender, receiver and kind.
pub(super) fn header(body: &[u8]) -> Option<Header> {
    PostcardCodec.decode_header(body).ok()
}

/// A packet that notifies a member that it is suspected.
pub(super) fn suspicion_notice(
    own: Identity,
    suspect: Identity,
    incarnation: u16,
) -> Option<Vec<u8>> {
    let header = Header {
        src: own,
        src_incarnation: 0,
        dst: suspect,
        message: Message::Gossip,
    };
    let mut body = Vec::new();
    PostcardCodec.encode_header(&header, &mut body).ok()?;
    body.extend(1_u16.to_be_bytes()); // the number of members that follow
    let suspect = Member::new(suspect, incarnation, State::Suspect);
    PostcardCodec.encode_member(&suspect, &mut body).ok()?;
    Some(body)
}

/// The configuration for a LAN cluster of about `size` members.
pub(super) fn config(size: usize) -> Config {
    let digits = (size as f64).log10();
    let transmissions = (4.0 * (size as f64 + 1.0).log10().ceil()).clamp(8.0, 64.0) as u8;
    let some = |n: usize| NonZeroUsize::new(n).unwrap_or(NonZeroUsize::MIN);
    let every = |frequency, members| {
        Some(PeriodicParams {
            frequency,
            num_members: some(members),
        })
    };
    Config {
        probe_period: PROBE_INTERVAL,
        probe_rtt: PROBE_TIMEOUT,
        num_indirect_probes: some(3),
        max_transmissions: NonZeroU8::new(transmissions).unwrap_or(NonZeroU8::MIN),
        suspect_to_down_after: PROBE_INTERVAL.mul_f64(SUSPICION_MULT * digits.max(1.0)),
        remove_down_after: Some(REAP_SERVER_AFTER),
        max_packet_size: some(DATAGRAM_MAX - PREAMBLE),
        notify_down_members: true,
        periodic_announce: every(Duration::from_secs(30), 1),
        periodic_announce_to_down_members: every(Duration::from_secs(60), 2),
        periodic_gossip: every(Duration::from_millis(200), 3),
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use tumen_env::Env;

    #[test]
    fn a_notified_suspect_refutes_at_once() {
        let member = |number: u8| Identity {
            addr: ([10, 0, 0, number], 4648).into(),
            generation: 1,
        };
        let records = Records::new(Uuid::from_u128(2));
        let mut suspect = new(member(2), 2, &Env::sim(1).entropy, &records);
        let notice = suspicion_notice(member(1), member(2), 0).unwrap();
        let mut effects = Effects::default();
        suspect.handle_data(&notice, &mut effects).unwrap();
        let (to, packet) = effects.sends.first().expect("a refutation");
        assert_eq!(*to, member(1));
        assert_eq!(header(packet).unwrap().src_incarnation, 1);
    }
}
