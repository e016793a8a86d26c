//! Carries history queries and their responses over the links between gates.
//!
//! The serving gate sends the first chunk of a response, and keeps the rest until the querying gate
//! requests it. Only one chunk of a response is in flight, so it cannot overflow the link's queue.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_model::NodeId;
use hyperscale_wire::{BLOB_CHUNK_BYTES, GateToGate, HistoryTransfer, Message};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_local;

use crate::error::chain;
use crate::roles::drive::deliver;
use crate::roles::gate::handle::{AwaitedChunk, ChunkResponse, Command, GateHandle};
use crate::roles::histories::HistoryQueryError;
use crate::telemetry::observe::Component;
use crate::transport::links::Links;

/// Maximum number of concurrent queries from other gates.
const SERVING_MAX: usize = 64;
/// Maximum number of partly sent responses; the oldest is evicted.
const UNSENT_MAX: usize = 16;

/// Transfers between the history of a gate and those of the others.
pub(crate) struct Transfers {
    gate: GateHandle,
    /// The queries of this gate that wait for a chunk.
    awaited: BTreeMap<QueryId, oneshot::Sender<ChunkResponse>>,
    /// Has one permit for each query of another gate that may run at the same time.
    serving: Arc<Semaphore>,
    unsent: Rc<RefCell<UnsentResponses>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueryId {
    /// The other gate.
    peer: NodeId,
    /// The number that the querying gate has chosen.
    number: u64,
}

impl Transfers {
    pub(crate) fn new(gate: GateHandle) -> Self {
        let serving = Arc::new(Semaphore::new(SERVING_MAX));
        Self { gate, awaited: BTreeMap::new(), serving, unsent: Rc::default() }
    }

    /// Starts to copy missing runs from another gate, and notifies the gate at the end.
    pub(crate) fn fetch(&self, from: NodeId) {
        let gate = self.gate.clone();
        spawn_local(async move {
            let copied = gate.copy_from(from).await;
            match &copied {
                Ok(0) | Err(HistoryQueryError::Stopped) => {}
                Ok(runs) => tracing::info!(%from, runs, "history fetched from another gate"),
                Err(error) => {
                    if let Some(held_back) =
                        gate.observer.record_error(Component::Gate, "history", from)
                    {
                        let error = chain(error);
                        tracing::warn!(%from, error, held_back, "failed to fetch the history");
                    }
                }
            }

            deliver(&gate.commands, Command::HistoryFetched { is_done: copied.is_ok() }).await;
        });
    }

    /// Sends a transfer to another gate, and registers `reply` for the chunk that comes back.
    pub(crate) fn send(
        &mut self,
        links: &Links,
        to: NodeId,
        transfer: HistoryTransfer,
        reply: Option<AwaitedChunk>,
    ) {
        // Queries that have timed out have dropped their receivers.
        self.awaited.retain(|_, reply| !reply.is_closed());

        // Without a link, `reply` is dropped, which fails the query at once.
        if let Some(AwaitedChunk { number, reply }) = reply
            && links.is_up(to)
        {
            self.awaited.insert(QueryId { peer: to, number }, reply);
        }
        links.send(to, &Message::from(GateToGate::History(transfer)));
    }

    /// Drops the transfers of a link that has ended or was replaced.
    pub(crate) fn disconnect(&mut self, gate: NodeId) {
        self.awaited.retain(|query, _| query.peer != gate);
        self.unsent.borrow_mut().responses.retain(|response| response.query.peer != gate);
    }

    pub(crate) fn receive(&mut self, links: &Links, from: NodeId, transfer: HistoryTransfer) {
        match transfer {
            HistoryTransfer::Asked { number, question } => {
                self.on_query(links, from, number, question);
            }
            HistoryTransfer::More { number, offset } => {
                let query = QueryId { peer: from, number };
                let chunk = self.unsent.borrow_mut().next_chunk(query, offset);
                self.send(links, from, chunk, None);
            }
            HistoryTransfer::Piece { number, total, bytes } => {
                self.on_response(from, number, ChunkResponse::Chunk { total, bytes });
            }
            HistoryTransfer::Refused { number, why } => {
                self.on_response(from, number, ChunkResponse::Refused(why));
            }
        }
    }

    fn on_response(&mut self, from: NodeId, number: u64, response: ChunkResponse) {
        let reply = self.awaited.remove(&QueryId { peer: from, number });
        let is_delivered = reply.is_some_and(|reply| reply.send(response).is_ok());
        if !is_delivered {
            tracing::debug!(%from, number, "late answer of another history discarded");
        }
    }

    /// Serves a query in a task of its own, so that the gate's loop does not wait for the disk.
    fn on_query(&mut self, links: &Links, from: NodeId, number: u64, query: String) {
        let Ok(permit) = Arc::clone(&self.serving).try_acquire_owned() else {
            let why = "it has too many questions to answer".to_owned();
            return self.send(links, from, HistoryTransfer::Refused { number, why }, None);
        };

        let gate = self.gate.clone();
        let unsent = Rc::clone(&self.unsent);
        spawn_local(async move {
            let transfer = match gate.serve_query(&query).await {
                Ok(response) => {
                    unsent.borrow_mut().first_chunk(QueryId { peer: from, number }, response)
                }
                Err(error) => HistoryTransfer::Refused { number, why: chain(&error) },
            };
            deliver(&gate.commands, Command::History { to: from, transfer, reply: None }).await;
            drop(permit);
        });
    }
}

/// The responses of which other gates have not fetched all chunks yet, oldest first.
#[derive(Default)]
struct UnsentResponses {
    responses: VecDeque<Response>,
}

impl UnsentResponses {
    /// Returns the first chunk of a response, and keeps the response if it has more chunks.
    fn first_chunk(&mut self, query: QueryId, bytes: Vec<u8>) -> HistoryTransfer {
        let response = Response { query, bytes };
        let chunk = response.chunk_at(0);

        if !chunk.is_last {
            if self.responses.len() >= UNSENT_MAX {
                self.responses.pop_front();
            }
            self.responses.push_back(response);
        }
        chunk.transfer
    }

    /// Returns a later chunk of a response, and forgets the response after its last chunk.
    fn next_chunk(&mut self, query: QueryId, offset: u64) -> HistoryTransfer {
        let Some(index) = self.responses.iter().position(|response| response.query == query) else {
            let why = "it has dropped the answer for those to other questions".to_owned();
            return HistoryTransfer::Refused { number: query.number, why };
        };

        let chunk = self.responses[index].chunk_at(offset);
        if chunk.is_last {
            self.responses.remove(index);
        }
        chunk.transfer
    }
}

struct Response {
    query: QueryId,
    bytes: Vec<u8>,
}

struct Chunk {
    transfer: HistoryTransfer,
    is_last: bool,
}

impl Response {
    /// The offset comes from another gate. One beyond the end yields an empty last chunk.
    fn chunk_at(&self, offset: u64) -> Chunk {
        let rest =
            usize::try_from(offset).ok().and_then(|offset| self.bytes.get(offset..)).unwrap_or(&[]);
        let bytes = rest[..rest.len().min(BLOB_CHUNK_BYTES)].to_vec();
        let is_last = bytes.len() == rest.len();

        let total = self.bytes.len() as u64;
        Chunk {
            transfer: HistoryTransfer::Piece { number: self.query.number, total, bytes },
            is_last,
        }
    }
}
