//! Chooses partitions as Kafka's Java client does.

use crate::kafka::cluster::Leaders;

/// Rotates the messages without a key among the partitions that have a leader.
pub(super) struct PartitionRotation {
    turn: u32,
    /// The partition of the current step. A retry keeps it.
    current: Option<u32>,
}

impl PartitionRotation {
    /// Starts at a random turn, so that VUs do not all begin with the same partition.
    pub(super) fn new() -> Self {
        Self { turn: fastrand::u32(..), current: None }
    }

    /// Makes the next call of [`Self::partition`] move on to another partition.
    pub(super) const fn start_step(&mut self) {
        self.current = None;
    }

    /// At least one partition must have a leader.
    pub(super) fn partition(&mut self, leaders: &Leaders) -> u32 {
        *self.current.get_or_insert_with(|| {
            self.turn = self.turn.wrapping_add(1);
            let mut available = (0..).zip(leaders.iter()).filter(|(_, leader)| leader.is_some());
            let position = self.turn as usize % available.clone().count();
            available.nth(position).map_or(0, |(partition, _)| partition)
        })
    }
}

/// Computes MurmurHash2 without its sign bit. Modulo the number of partitions, this is the key's
/// partition, even while that partition has no leader.
#[expect(clippy::cast_possible_truncation, reason = "the hash takes 32 bits of the length")]
pub(super) fn hash_key(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const FACTOR: u32 = 0x5bd1_e995;

    let (words, rest) = key.as_chunks::<4>();
    let mut hash = SEED ^ key.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let partial_word = rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte));
        hash = (hash ^ partial_word).wrapping_mul(FACTOR);
    }

    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    (hash ^ (hash >> 15)) & 0x7fff_ffff
}
