//! The commands of a gate's driver, and the handle through which other threads send them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hyperscale_gate::state::Admissions;
use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_history::{History, Retention};
use hyperscale_model::{ClientId, DatacenterId, JobId, NodeId};
use hyperscale_wire::{CoordinatorMessage, HistoryTransfer};
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::NodeError;
use crate::telemetry::observe::Observer;
use crate::transport::clients::{ClientConnection, ClientConnections};

/// An input of the gate that does not arrive through a link.
#[derive(Debug)]
pub(crate) enum Command {
    /// Forwards messages from the coordinator of a job to its workers.
    SendCoordinatorMessages(Vec<CoordinatorMessage>),
    /// Waits for messages from the workers of a job to its coordinator.
    FetchCoordinatorMessages(JobId, oneshot::Sender<Vec<CoordinatorMessage>>),
    /// A request of a client.
    Request { id: RequestId, client: ClientId, request: Request, reply: oneshot::Sender<Reply> },
    /// The client has stopped waiting for the reply to a request.
    Abandon { id: RequestId },
    /// Gossip reports that a gate is dead or has left.
    MemberGone { node: NodeId },
    /// Sends a part of a history query, or of the response to one, to another gate.
    History { to: NodeId, transfer: HistoryTransfer, reply: Option<AwaitedChunk> },
    /// Copying runs from another gate has ended. `is_done` is false if it has failed.
    HistoryFetched { is_done: bool },
    /// Starts the handover to other gates.
    Leave,
}

/// A task that waits for the next chunk of the response to its history query.
#[derive(Debug)]
pub(crate) struct AwaitedChunk {
    /// The number that this gate gave to the query.
    pub(crate) number: u64,
    pub(crate) reply: oneshot::Sender<ChunkResponse>,
}

/// Another gate's response to the request for a chunk.
#[derive(Debug)]
pub(crate) enum ChunkResponse {
    /// The next bytes of a response that has `total` bytes.
    Chunk { total: u64, bytes: Vec<u8> },
    /// The other gate cannot respond, and has sent this reason.
    Refused(String),
}

/// Sends requests to a gate, from any thread.
#[derive(Debug, Clone)]
pub struct GateHandle {
    pub(crate) commands: mpsc::Sender<Command>,
    /// The number of the next client request or history query.
    pub(crate) next_request: Arc<AtomicU64>,
    pub(crate) observer: Arc<Observer>,
    pub(crate) history: History,
    pub(crate) retention: Retention,
    /// The tokens, as far as the gate has applied its ledger.
    pub(crate) admissions: watch::Sender<Arc<Admissions>>,
    pub(crate) outdated: watch::Sender<Option<&'static str>>,
    /// The fingerprint of the CA, if this gate has its key.
    pub(crate) ca_fingerprint: Option<String>,
    pub(crate) datacenter: DatacenterId,
    pub(crate) client_connections: ClientConnections,
}

/// Abandons a request if it is dropped before the reply arrives.
struct AbandonGuard<'a> {
    commands: &'a mpsc::Sender<Command>,
    id: RequestId,
    is_answered: bool,
}

impl Drop for AbandonGuard<'_> {
    fn drop(&mut self) {
        if !self.is_answered && self.commands.try_send(Command::Abandon { id: self.id }).is_err() {
            tracing::debug!("request not delivered, gate busy or stopped");
        }
    }
}

impl GateHandle {
    /// Sends messages from the coordinator of a job to its workers.
    ///
    /// # Errors
    ///
    /// If the gate has stopped.
    pub async fn send_coordinator_messages(
        &self,
        messages: Vec<CoordinatorMessage>,
    ) -> Result<(), NodeError> {
        self.commands
            .send(Command::SendCoordinatorMessages(messages))
            .await
            .map_err(|_gone| NodeError::Stopped)
    }

    /// Waits for messages to the coordinator of a job. A second call for the same job makes the
    /// first one return an empty list.
    ///
    /// # Errors
    ///
    /// If the gate has stopped.
    pub async fn fetch_coordinator_messages(
        &self,
        job: JobId,
    ) -> Result<Vec<CoordinatorMessage>, NodeError> {
        let (reader, messages) = oneshot::channel();
        let sent = self.commands.send(Command::FetchCoordinatorMessages(job, reader)).await;
        sent.map_err(|_gone| NodeError::Stopped)?;
        Ok(messages.await.unwrap_or_default())
    }

    /// The metrics and health of the gate's process.
    #[must_use]
    pub fn observer(&self) -> &Arc<Observer> {
        &self.observer
    }

    /// The reason why this gate may have missed decisions of the other gates, if any.
    #[must_use]
    pub fn why_outdated(&self) -> Option<&'static str> {
        *self.outdated.borrow()
    }

    pub(crate) fn set_outdated(&self, why: Option<&'static str>) {
        self.outdated.send_if_modified(|current| std::mem::replace(current, why) != why);
    }

    /// Waits for a client that has connected to the port for nodes.
    pub async fn accept_client(&self) -> ClientConnection {
        self.client_connections.next().await
    }

    /// This gate's own store of finished runs.
    #[must_use]
    pub const fn history(&self) -> &History {
        &self.history
    }

    /// Sends a request and waits for the reply. Dropping the future abandons the request.
    ///
    /// # Errors
    ///
    /// If the gate has stopped.
    pub async fn ask(&self, client: ClientId, request: Request) -> Result<Reply, NodeError> {
        let id = RequestId(self.next_request.fetch_add(1, Ordering::Relaxed));
        let (reply, reply_receiver) = oneshot::channel();
        let command = Command::Request { id, client, request, reply };
        self.commands.send(command).await.map_err(|_gone| NodeError::Stopped)?;

        let mut guard = AbandonGuard { commands: &self.commands, id, is_answered: false };
        let result = reply_receiver.await.map_err(|_gone| NodeError::Stopped);
        guard.is_answered = true;
        result
    }
}
