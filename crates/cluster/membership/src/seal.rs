//! Authenticated encryption of datagrams with the cluster's key.
//!
//! ```text
//! key id 4 | sender 8 | boot ID 8 | counter 8 | sealed: wall clock 8, payload | tag 16
//! ```
//!
//! Sender, boot ID, and counter are the nonce of XChaCha20-Poly1305. A node counts its datagrams,
//! and draws a random boot ID at each start, so no nonce is used twice with a key. They also reveal
//! replays: the receiver keeps a window of counters per boot ID. Evicted windows leave a floor, the
//! newest timestamp among them, and a datagram with an unknown boot ID must be newer than that.
//!
//! The name of the cluster is authenticated, so clusters that share a key reject each other's
//! datagrams. Any holder of the key can impersonate any node: the key proves only membership.

use std::collections::BTreeMap;

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use hyperscale_model::{NodeId, WallTime};
use sha2::{Digest, Sha256};

/// Maximum size of a datagram, small enough to avoid fragmentation on any path.
pub const DATAGRAM_BYTES_MAX: usize = 1_200;
const KEY_ID_BYTES: usize = 4;
const NONCE_BYTES: usize = 24;
const HEADER_BYTES: usize = KEY_ID_BYTES + NONCE_BYTES;
const CLOCK_BYTES: usize = 8;
const TAG_BYTES: usize = 16;
/// Maximum size of a datagram's payload.
pub const PAYLOAD_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - HEADER_BYTES - CLOCK_BYTES - TAG_BYTES;
/// Maximum age of a datagram: the receiver's clock minus the sender's timestamp.
const PAST_MS: u64 = 300_000;
/// Maximum time by which the sender's clock may be ahead.
const FUTURE_MS: u64 = 60_000;
/// Maximum number of replay windows.
const WINDOWS_MAX: usize = 4_096;

/// Identifies a key without revealing anything about it. Every datagram starts with it,
/// unencrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId([u8; 4]);

impl KeyId {
    /// The ID as a big-endian number.
    #[must_use]
    pub const fn as_number(self) -> u32 {
        u32::from_be_bytes(self.0)
    }
}

impl std::fmt::Display for KeyId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:08x}", self.as_number())
    }
}

/// A gossip key, derived from 32 secret bytes.
#[derive(Clone)]
pub struct ClusterKey {
    id: KeyId,
    cipher: XChaCha20Poly1305,
}

impl ClusterKey {
    /// Derives the gossip key from a cluster's secret, which may have other uses.
    #[must_use]
    pub fn new(secret: &[u8; 32]) -> Self {
        let derive = |label: &str| -> [u8; 32] {
            Sha256::new().chain_update(label).chain_update(secret).finalize().into()
        };
        let [a, b, c, d, ..] = derive("hyperscale gossip key id 1");
        let key = derive("hyperscale gossip key 1");
        Self { id: KeyId([a, b, c, d]), cipher: XChaCha20Poly1305::new(&key.into()) }
    }

    /// The public identifier of this key.
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }
}

impl std::fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The keys of a cluster. Rotation has three steps, each on all nodes: add the next key; make it
/// the current one and keep the old one as the previous; drop the previous.
#[derive(Debug, Clone)]
pub struct Keys {
    /// Seals and opens.
    pub current: ClusterKey,
    /// Opens datagrams from nodes that have not switched to the current key yet.
    pub previous: Option<ClusterKey>,
    /// Opens datagrams from nodes that have already switched to the next key.
    pub next: Option<ClusterKey>,
}

impl Keys {
    /// A single key, with no rotation in progress.
    #[must_use]
    pub const fn only(current: ClusterKey) -> Self {
        Self { current, previous: None, next: None }
    }

    /// All keys, each with its position in the rotation.
    pub fn iter(&self) -> impl Iterator<Item = (KeySlot, &ClusterKey)> {
        std::iter::once((KeySlot::Current, &self.current))
            .chain(self.previous.iter().map(|key| (KeySlot::Previous, key)))
            .chain(self.next.iter().map(|key| (KeySlot::Next, key)))
    }

    fn find(&self, id: KeyId) -> Option<(KeySlot, &ClusterKey)> {
        self.iter().find(|(_, key)| key.id == id)
    }
}

/// Position of a key in a node's key rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeySlot {
    /// The key that this node seals with.
    Current,
    /// The key of nodes that are a step behind.
    Previous,
    /// The key of nodes that are a step ahead.
    Next,
}

/// A payload is larger than [`PAYLOAD_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a payload of {payload_bytes} bytes does not fit into a datagram")]
pub struct SealError {
    payload_bytes: usize,
}

/// Reason for rejecting a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Too short or too long.
    #[error("invalid size")]
    Size,
    /// Sealed with a key that is not known here.
    #[error("unknown key {0}")]
    UnknownKey(KeyId),
    /// Authentication failed: it was sealed for another cluster, or modified in transit.
    #[error("it belongs to another cluster or was modified")]
    Forged,
    /// Sent more than 300 s ago.
    #[error("it is too old; check the clocks of both nodes")]
    Past,
    /// Its timestamp is more than 60 s in the future.
    #[error("it is from the future; check the clocks of both nodes")]
    Future,
    /// It has arrived before, or is older than the replay window.
    #[error("it is a repetition")]
    Replayed,
}

/// A decrypted and authenticated datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Opened {
    /// The sender, according to the nonce.
    pub from: NodeId,
    /// The key that it was sealed with.
    pub key: KeySlot,
    /// The decrypted content.
    pub payload: Vec<u8>,
}

/// Seals and opens the datagrams of one node in one cluster, until the node restarts.
#[derive(Debug)]
pub struct Sealer {
    cluster: Vec<u8>,
    keys: Keys,
    node: NodeId,
    boot_id: u64,
    /// Number of datagrams sealed so far.
    counter: u64,
    /// By sender and boot ID.
    windows: BTreeMap<(NodeId, u64), ReplayWindow>,
    /// The newest timestamp of any evicted window, in milliseconds.
    floor: u64,
    windows_max: usize,
}

/// The counters that have arrived from one boot of a node.
#[derive(Debug, Clone, Copy)]
struct ReplayWindow {
    highest: u64,
    /// Bit `k` is set if the datagram with the counter `highest - k` has arrived.
    received: u128,
    /// The newest timestamp among its datagrams.
    newest_ms: u64,
}

impl ReplayWindow {
    /// Number of counters that a window covers.
    const LENGTH: u64 = u128::BITS as u64;

    /// Whether a counter is certainly new. One that is older than the window may be a replay.
    fn admits(&self, counter: u64) -> bool {
        match self.highest.checked_sub(counter) {
            None => true,
            Some(age) => age < Self::LENGTH && (self.received >> age) & 1 == 0,
        }
    }

    /// Marks an admitted counter as received, and slides the window if it is the highest.
    fn record(&mut self, counter: u64, sent_ms: u64) {
        if counter > self.highest {
            let ahead = counter - self.highest;
            self.received = if ahead < Self::LENGTH { self.received << ahead } else { 0 };
            self.highest = counter;
        }
        self.received |= 1 << (self.highest - counter);
        self.newest_ms = self.newest_ms.max(sent_ms);
    }
}

impl Sealer {
    /// Creates a sealer. `boot_id` must be drawn at random at each start, or nonces repeat.
    #[must_use]
    pub fn new(cluster: &str, keys: Keys, node: NodeId, boot_id: u64) -> Self {
        Self {
            cluster: cluster.as_bytes().to_vec(),
            keys,
            node,
            boot_id,
            counter: 0,
            windows: BTreeMap::new(),
            floor: 0,
            windows_max: WINDOWS_MAX,
        }
    }

    /// Changes the keys, from the next datagram on. The counter and the replay windows are kept, so
    /// that no datagram opens twice, even across a rotation.
    pub fn change_keys(&mut self, keys: Keys) {
        self.keys = keys;
    }

    /// Encrypts a payload with the current key.
    ///
    /// # Errors
    ///
    /// If it is larger than [`PAYLOAD_BYTES_MAX`].
    pub fn seal(&mut self, now: WallTime, payload: &[u8]) -> Result<Vec<u8>, SealError> {
        let refused = SealError { payload_bytes: payload.len() };
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(refused);
        }

        self.counter += 1;
        let nonce =
            Nonce { sender: self.node, boot_id: self.boot_id, counter: self.counter }.to_bytes();

        let plaintext = [&now.as_millis().to_be_bytes(), payload].concat();
        let key = &self.keys.current;
        let sealed = key
            .cipher
            .encrypt(&XNonce::from(nonce), Payload { msg: &plaintext, aad: &self.cluster })
            .map_err(|_opaque| refused)?;
        Ok([key.id.0.as_slice(), &nonce, &sealed].concat())
    }

    /// Decrypts a datagram. Each one opens at most once.
    ///
    /// # Errors
    ///
    /// If it is malformed, not authentic, outside the time limits, or a replay: see [`OpenError`].
    pub fn open(&mut self, now: WallTime, datagram: &[u8]) -> Result<Opened, OpenError> {
        if datagram.len() > DATAGRAM_BYTES_MAX {
            return Err(OpenError::Size);
        }
        let (id, rest) = datagram.split_first_chunk::<KEY_ID_BYTES>().ok_or(OpenError::Size)?;
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_BYTES>().ok_or(OpenError::Size)?;
        if sealed.len() < CLOCK_BYTES + TAG_BYTES {
            return Err(OpenError::Size);
        }

        let id = KeyId(*id);
        let (slot, key) = self.keys.find(id).ok_or(OpenError::UnknownKey(id))?;
        let plaintext = key
            .cipher
            .decrypt(nonce.into(), Payload { msg: sealed, aad: &self.cluster })
            .map_err(|_opaque| OpenError::Forged)?;

        let (sent, payload) =
            plaintext.split_first_chunk::<CLOCK_BYTES>().ok_or(OpenError::Forged)?;
        let sent_ms = u64::from_be_bytes(*sent);
        if sent_ms.saturating_add(PAST_MS) < now.as_millis() {
            return Err(OpenError::Past);
        }
        if sent_ms > now.as_millis().saturating_add(FUTURE_MS) {
            return Err(OpenError::Future);
        }

        // This comes last, so that only an authentic datagram can change the replay windows.
        let nonce = Nonce::from_bytes(nonce);
        self.accept_once(nonce, sent_ms)?;
        Ok(Opened { from: nonce.sender, key: slot, payload: payload.to_vec() })
    }

    /// Records a nonce, or fails if it may have arrived before.
    fn accept_once(&mut self, nonce: Nonce, sent_ms: u64) -> Result<(), OpenError> {
        let Nonce { sender, boot_id, counter } = nonce;
        if let Some(window) = self.windows.get_mut(&(sender, boot_id)) {
            if !window.admits(counter) {
                return Err(OpenError::Replayed);
            }
            window.record(counter, sent_ms);
            return Ok(());
        }

        // The boot ID is either new, or its window was evicted.
        if sent_ms <= self.floor {
            return Err(OpenError::Replayed);
        }

        let first = ReplayWindow { highest: counter, received: 1, newest_ms: sent_ms };
        self.windows.insert((sender, boot_id), first);
        if self.windows.len() > self.windows_max {
            self.evict_oldest_window();
        }
        Ok(())
    }

    fn evict_oldest_window(&mut self) {
        let oldest = self.windows.iter().min_by_key(|(_, window)| window.newest_ms);
        if let Some((&key, &ReplayWindow { newest_ms, .. })) = oldest {
            self.windows.remove(&key);
            self.floor = self.floor.max(newest_ms);
        }
    }
}

/// Identifies one datagram. It is encoded as three big-endian numbers.
#[derive(Debug, Clone, Copy)]
struct Nonce {
    sender: NodeId,
    boot_id: u64,
    counter: u64,
}

impl Nonce {
    fn to_bytes(self) -> [u8; NONCE_BYTES] {
        let words = [self.sender.0, self.boot_id, self.counter].map(u64::to_be_bytes);
        let mut bytes = [0; NONCE_BYTES];
        bytes.copy_from_slice(words.as_flattened());
        bytes
    }

    fn from_bytes(bytes: &[u8; NONCE_BYTES]) -> Self {
        let mut words = [[0; 8]; 3];
        words.as_flattened_mut().copy_from_slice(bytes);
        let [sender, boot_id, counter] = words.map(u64::from_be_bytes);
        Self { sender: NodeId(sender), boot_id, counter }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: WallTime = WallTime(1_800_000_000_000);

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::new(&[byte; 32])
    }

    fn sealer(node: u64) -> Sealer {
        Sealer::new("gates", Keys::only(key(1)), NodeId(node), node * 100)
    }

    fn at(offset_ms: i64) -> WallTime {
        WallTime(NOW.0.saturating_add_signed(offset_ms))
    }

    #[test]
    fn sec_04_a_datagram_opens_once_and_only_in_its_cluster() {
        let (mut one, mut two) = (sealer(1), sealer(2));
        let mut foreign = Sealer::new("dc-a", Keys::only(key(1)), NodeId(3), 3);
        let mut stranger = Sealer::new("gates", Keys::only(key(9)), NodeId(4), 4);

        let datagram = one.seal(NOW, b"secret words").unwrap();

        assert!(!datagram.windows(6).any(|bytes| bytes == b"secret"));
        let payload = b"secret words".to_vec();
        let opened = Opened { from: NodeId(1), key: KeySlot::Current, payload };
        assert_eq!(foreign.open(NOW, &datagram), Err(OpenError::Forged));
        assert_eq!(stranger.open(NOW, &datagram), Err(OpenError::UnknownKey(key(1).id)));
        assert_eq!(two.open(NOW, &datagram), Ok(opened));
        assert_eq!(two.open(NOW, &datagram), Err(OpenError::Replayed));
    }

    #[test]
    fn sec_04_age_is_bounded_both_ways() {
        let mut one = sealer(1);
        let rows = [
            (-300_001, Err(OpenError::Past)),
            (-300_000, Ok(())),
            (0, Ok(())),
            (60_000, Ok(())),
            (60_001, Err(OpenError::Future)),
        ];
        for (offset, expected) in rows {
            let datagram = one.seal(at(offset), b"x").unwrap();
            assert_eq!(sealer(2).open(NOW, &datagram).map(drop), expected, "sent at {offset} ms");
        }
    }

    #[test]
    fn sec_04_each_changed_bit_is_seen() {
        let datagram = sealer(1).seal(NOW, b"x").unwrap();
        for bit in 0..datagram.len() * 8 {
            let mut changed = datagram.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(sealer(2).open(NOW, &changed).is_err(), "bit {bit} is not protected");
        }
    }

    #[test]
    fn sec_04_replays_are_refused_after_their_window_is_evicted() {
        let mut receiver = sealer(1);
        receiver.windows_max = 2;
        let datagrams: Vec<Vec<u8>> =
            (2..6).map(|node| sealer(node).seal(at(node.cast_signed()), b"x").unwrap()).collect();

        for datagram in &datagrams {
            assert!(receiver.open(NOW, datagram).is_ok());
        }

        assert!(receiver.windows.len() <= 2, "the table grows");
        for datagram in &datagrams {
            assert_eq!(receiver.open(NOW, datagram), Err(OpenError::Replayed));
        }
    }

    #[test]
    fn datagrams_may_overtake_each_other() {
        let (mut one, mut two) = (sealer(1), sealer(2));
        let datagrams: Vec<Vec<u8>> = (0..200).map(|_| one.seal(NOW, b"x").unwrap()).collect();

        assert!(two.open(NOW, &datagrams[150]).is_ok());
        assert!(two.open(NOW, &datagrams[149]).is_ok());
        assert!(two.open(NOW, &datagrams[23]).is_ok());
        assert_eq!(two.open(NOW, &datagrams[22]), Err(OpenError::Replayed), "out of the window");
        assert_eq!(two.open(NOW, &datagrams[149]), Err(OpenError::Replayed));
        assert!(two.open(NOW, &datagrams[199]).is_ok());
    }

    /// The keys of a node after each step: before all of them, `next`, `use`, `drop`.
    fn steps() -> [Keys; 4] {
        [
            Keys::only(key(1)),
            Keys { current: key(1), previous: None, next: Some(key(2)) },
            Keys { current: key(2), previous: Some(key(1)), next: None },
            Keys::only(key(2)),
        ]
    }

    #[test]
    fn sec_03_nodes_one_rotation_step_apart_can_communicate() {
        let (mut one, mut two) = (sealer(1), sealer(2));
        for (ours, keys) in steps().into_iter().enumerate() {
            one.change_keys(keys);
            for (theirs, keys) in steps().into_iter().enumerate() {
                two.change_keys(keys);
                let is_allowed = ours.abs_diff(theirs) <= 1;

                let datagram = one.seal(NOW, b"x").unwrap();
                let result = two.open(NOW, &datagram);

                // Two steps apart, a node may lack the key. That is why each step must be completed
                // on all nodes before the next one.
                let has_key = two.keys.find(one.keys.current.id);
                assert_eq!(result.is_ok(), has_key.is_some(), "{theirs} opens {ours}: {result:?}");
                assert!(result.is_ok() || !is_allowed, "{theirs} rejects {ours}");
                assert_eq!(result.ok().map(|opened| opened.key), has_key.map(|(place, _)| place));
            }
        }
    }

    #[test]
    fn sec_03_a_datagram_under_a_dropped_key_is_refused() {
        let (mut one, mut two) = (sealer(1), sealer(2));
        let before = one.seal(NOW, b"x").unwrap();
        let [_, announced, changed, dropped] = steps();

        for keys in [announced, changed, dropped] {
            two.change_keys(keys);
        }

        assert_eq!(two.open(NOW, &before), Err(OpenError::UnknownKey(key(1).id)));
        let late = one.seal(NOW, b"x").unwrap();
        assert_eq!(two.open(NOW, &late), Err(OpenError::UnknownKey(key(1).id)));
    }

    #[test]
    fn sec_03_replays_are_refused_across_a_key_rotation() {
        let (mut one, mut two) = (sealer(1), sealer(2));
        let mut sent = Vec::new();
        for keys in steps() {
            one.change_keys(keys.clone());
            two.change_keys(keys);
            let datagram = one.seal(NOW, b"x").unwrap();
            assert!(two.open(NOW, &datagram).is_ok());
            sent.push(datagram);

            for datagram in &sent {
                let again = two.open(NOW, datagram);
                let is_refused =
                    matches!(again, Err(OpenError::Replayed | OpenError::UnknownKey(_)));
                assert!(is_refused, "opened twice: {again:?}");
            }
        }
        // Nor after a rollback has restored the old key.
        two.change_keys(steps()[2].clone());
        for datagram in &sent {
            assert_eq!(two.open(NOW, datagram), Err(OpenError::Replayed));
        }
    }

    #[test]
    fn a_key_id_has_eight_hex_digits_and_does_not_reveal_the_key() {
        let id = key(1).id;

        assert_eq!(id.to_string().len(), 8);
        assert_eq!(u32::from_str_radix(&id.to_string(), 16), Ok(id.as_number()));
        assert_ne!(id.to_string(), "01010101");
        assert_ne!(id, key(2).id);
    }

    #[test]
    fn largest_payload_fits_a_datagram() {
        let payload = [7; PAYLOAD_BYTES_MAX];
        let datagram = sealer(1).seal(NOW, &payload).unwrap();

        assert_eq!(datagram.len(), DATAGRAM_BYTES_MAX);
        assert_eq!(sealer(2).open(NOW, &datagram).unwrap().payload, payload);
        assert!(sealer(1).seal(NOW, &[7; PAYLOAD_BYTES_MAX + 1]).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "slow-tests") { 256 } else { 32 }))]

        #[test]
        fn sec_04_no_bytes_open_or_panic(bytes in prop::collection::vec(any::<u8>(), 0..1_400)) {
            prop_assert!(sealer(1).open(NOW, &bytes).is_err());
        }

        #[test]
        fn sec_04_no_bytes_behind_a_true_key_id_open_or_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..1_400),
        ) {
            let datagram = [key(1).id.0.as_slice(), &bytes].concat();
            prop_assert!(sealer(1).open(NOW, &datagram).is_err());
        }

        #[test]
        fn any_order_opens_each_datagram_at_most_once(
            order in prop::collection::vec(0usize..300, 0..600),
        ) {
            let (mut one, mut two) = (sealer(1), sealer(2));
            let datagrams: Vec<Vec<u8>> =
                (0..300).map(|_| one.seal(NOW, b"x").unwrap()).collect();
            let mut opened = std::collections::BTreeSet::new();

            for number in order {
                if two.open(NOW, &datagrams[number]).is_ok() {
                    prop_assert!(opened.insert(number), "datagram {number} opened twice");
                }
            }
        }
    }
}
