//! Messages between ledgers, split into chunks that fit into frames.

use std::collections::BTreeMap;

use hyperscale_ledger::Input;
use hyperscale_model::NodeId;
use hyperscale_wire::{BetweenPeers, ChunkAssembler, Message, ledger_chunks};

use crate::transport::links::Links;

/// Splits outgoing ledger messages, and reassembles incoming ones.
#[derive(Debug, Default)]
pub(crate) struct LedgerChunks {
    /// The number of the last message sent, which all its chunks carry.
    last_number: u64,
    assemblies: BTreeMap<NodeId, ChunkAssembler>,
}

impl LedgerChunks {
    /// Discards any partial message from the peer's previous link.
    pub(crate) fn connect(&mut self, peer: NodeId) {
        self.assemblies.remove(&peer);
    }

    pub(crate) fn send(&mut self, links: &Links, to: NodeId, payload: &[u8]) {
        self.last_number += 1;
        for chunk in ledger_chunks(self.last_number, payload) {
            links.send(to, &chunk);
        }
    }

    /// Consumes a ledger chunk, and returns any other message. A complete message of the ledger goes
    /// to `to_ledger`.
    pub(crate) fn receive(
        &mut self,
        from: NodeId,
        message: Message,
        to_ledger: impl FnOnce(Input),
    ) -> Option<Message> {
        let Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes }) = message
        else {
            return Some(message);
        };

        let assembly = self.assemblies.entry(from).or_default();
        if let Some(message) = assembly.add_chunk(number, offset, total, bytes) {
            to_ledger(Input::Peer { from, message });
        }
        None
    }
}
