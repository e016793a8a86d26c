//! Messages between ledgers, in chunks that fit into frames.
//!
//! A batch of entries or a snapshot can be larger than a frame. The chunks of a link arrive in
//! order. If one is missing or out of order, the whole message is dropped; ledgers repeat messages
//! that are not answered.

use crate::{BetweenPeers, Message};

/// Maximum size of a ledger message.
pub const LEDGER_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a chunk.
const CHUNK_BYTES: usize = 256 << 10;

/// Splits a ledger message into chunks, in order; none if it is too long. `number` must differ from
/// the previous one on the same link.
pub fn ledger_chunks(number: u64, payload: &[u8]) -> impl Iterator<Item = Message> {
    let total = payload.len() as u64;
    let sendable = if payload.len() <= LEDGER_BYTES_MAX { payload } else { &[] };

    let offsets = (0..total).step_by(CHUNK_BYTES);
    sendable.chunks(CHUNK_BYTES).zip(offsets).map(move |(chunk, offset)| {
        Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes: chunk.to_vec() })
    })
}

/// Reassembles the chunks of one link.
///
/// ```
/// use hyperscale_wire::{BetweenPeers, ChunkAssembler, Message, ledger_chunks};
///
/// let payload = vec![7; 1_000_000];
/// let mut assembler = ChunkAssembler::default();
/// let whole = ledger_chunks(1, &payload).find_map(|piece| match piece {
///     Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes }) => {
///         assembler.add_chunk(number, offset, total, bytes)
///     }
///     _ => None,
/// });
/// assert_eq!(whole, Some(payload));
/// ```
#[derive(Debug, Default)]
pub struct ChunkAssembler {
    /// Identifies the message whose chunks are arriving.
    number: u64,
    received: Vec<u8>,
}

impl ChunkAssembler {
    /// Adds a chunk; returns the whole message after its last chunk.
    pub fn add_chunk(
        &mut self,
        number: u64,
        offset: u64,
        total: u64,
        bytes: Vec<u8>,
    ) -> Option<Vec<u8>> {
        // A first chunk starts a new message, and discards any incomplete one.
        if offset == 0 {
            self.number = number;
            self.received = Vec::new();
        }

        let end = offset.saturating_add(bytes.len() as u64);
        let is_next_chunk = number == self.number && offset == self.received.len() as u64;
        let is_within_limits = total <= LEDGER_BYTES_MAX as u64 && end <= total;
        if !is_next_chunk || !is_within_limits {
            self.received = Vec::new();
            return None;
        }

        // Most messages have a single chunk, which needs no copy.
        if end == total && offset == 0 {
            return Some(bytes);
        }

        self.received.extend_from_slice(&bytes);
        (end == total).then(|| std::mem::take(&mut self.received))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn take(assembly: &mut ChunkAssembler, piece: Message) -> Option<Vec<u8>> {
        let Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes }) = piece
        else {
            panic!("no piece")
        };
        assembly.add_chunk(number, offset, total, bytes)
    }

    proptest! {
        #[test]
        fn pro_01_words_come_whole_or_not_at_all(
            words in proptest::collection::vec(1usize..3 * CHUNK_BYTES, 1..5),
            faults in proptest::collection::vec(0u8..10, 0..20),
        ) {
            let payload = |number: u64, len: usize| -> Vec<u8> {
                let period = (0..251).map(|i| u8::try_from((i + number) % 251).unwrap());
                Vec::from_iter(period).repeat(len.div_ceil(251))[..len].to_vec()
            };
            let mut assembly = ChunkAssembler::default();
            let mut faults = faults.into_iter().chain(std::iter::repeat(0));
            for (len, number) in words.into_iter().zip(1..) {
                let payload = payload(number, len);
                let mut is_disturbed = false;
                let mut whole = None;
                for piece in ledger_chunks(number, &payload) {
                    let copies = match faults.next() { Some(8) => 0, Some(9) => 2, _ => 1 };
                    is_disturbed |= copies != 1;
                    for _ in 0..copies {
                        whole = take(&mut assembly, piece.clone()).or(whole);
                    }
                }
                if let Some(whole) = &whole {
                    prop_assert_eq!(whole, &payload);
                }
                prop_assert!(is_disturbed || whole.is_some());
            }
        }
    }

    #[test]
    fn pro_01_what_is_announced_too_long_is_not_kept() {
        let mut assembly = ChunkAssembler::default();
        let total = LEDGER_BYTES_MAX as u64 + 1;

        assert_eq!(assembly.add_chunk(1, 0, total, vec![0; 9]), None);
        assert_eq!(assembly.add_chunk(1, 9, total, vec![0; 9]), None);
        assert!(assembly.received.is_empty());
        assert_eq!(ledger_chunks(1, &vec![0; LEDGER_BYTES_MAX + 1]).count(), 0);
    }
}
