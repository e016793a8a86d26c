//! Presents the histories of all gates as one: queries other gates, serves their queries, and
//! copies missing runs. The gate's state machine decides which gate is queried, and when.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyperscale_api::RequestError;
use hyperscale_gate::{Reply, Request};
use hyperscale_history::{Archive, Catalog, History, HistoryError, HistoryRequest, Merged};
use hyperscale_model::{ClientId, JobId, NodeId};
use hyperscale_results::JobResult;
use hyperscale_wire::{BLOB_CHUNK_BYTES, GateToGate, HistoryTransfer, Message};
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_local;

use crate::error::chain;
use crate::roles::drive::deliver;
use crate::roles::gate::{Command, GateHandle};
use crate::telemetry::observe::{Count, Part};
use crate::transport::links::Links;

/// Maximum time for another gate to send a chunk of its response.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(8);
const RESPONSE_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of concurrent queries from other gates.
const SERVING_MAX: usize = 64;
/// Maximum number of partly sent responses; the oldest is evicted.
const UNSENT_MAX: usize = 16;
/// Maximum number of runs per query, which must fit into a frame.
const RUNS_PER_QUERY_MAX: usize = 1_000;

/// A failed query of the cluster's history.
#[derive(Debug, thiserror::Error)]
pub enum ConsultError {
    /// This gate does not know which gate has a complete history.
    #[error(transparent)]
    Refused(RequestError),
    /// The query to another gate has failed.
    #[error("this gate has asked {gate} for the history, which failed: {why}; try again")]
    Unanswered {
        /// The other gate.
        gate: NodeId,
        /// The error of that gate, or of the link to it.
        why: String,
    },
    /// The history of this gate cannot be used.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The response does not have the type that the query expects.
    #[error("cannot read the answer of the history")]
    Unreadable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The node is shutting down.
    #[error("the node has stopped")]
    Stopped,
}

impl From<serde_json::Error> for ConsultError {
    fn from(error: serde_json::Error) -> Self {
        Self::Unreadable(error.into())
    }
}

impl GateHandle {
    /// Queries the cluster's history: that of this gate if it is complete, or else that of another.
    ///
    /// # Errors
    ///
    /// If no gate with a complete history responds.
    pub async fn consult<T: DeserializeOwned>(
        &self,
        question: HistoryRequest,
    ) -> Result<T, ConsultError> {
        Ok(serde_json::from_slice(&self.consult_json(question).await?)?)
    }

    /// The result of a run in the cluster's history.
    ///
    /// # Errors
    ///
    /// If no gate with a complete history responds.
    pub async fn consult_result(&self, job: JobId) -> Result<Option<JobResult>, ConsultError> {
        let json = self.consult_json(HistoryRequest::Result(job)).await?;
        let result = (json != b"null").then(|| hyperscale_migrate::result_from_json(&json));
        result.transpose().map_err(|error| ConsultError::Unreadable(error.into()))
    }

    /// Adds runs of a backup to the history of all gates.
    ///
    /// # Errors
    ///
    /// If the archive is damaged, or the gates cannot commit that they are to fetch its runs.
    pub async fn restore(&self, by: ClientId, archive: Archive) -> Result<Merged, ConsultError> {
        // A gate that cannot notify the others must not import the runs.
        self.request(by.clone(), Request::HistoryImported).await?;
        let merged = self.merge(archive).await?;
        self.request(by, Request::HistoryImported).await?;
        Ok(merged)
    }

    async fn consult_json(&self, question: HistoryRequest) -> Result<Vec<u8>, ConsultError> {
        match self.history_gate().await? {
            None => self.locally(move |history| history.answer(&question)).await,
            Some(gate) => self.query_gate(gate, &question).await,
        }
    }

    /// The gate to query; `None` for this one.
    async fn history_gate(&self) -> Result<Option<NodeId>, ConsultError> {
        match self.request(ClientId::from("history"), Request::History).await? {
            Reply::HistoryAt(gate) => Ok(gate),
            other => Err(ConsultError::Unreadable(format!("the gate replied {other:?}").into())),
        }
    }

    async fn request(&self, client: ClientId, request: Request) -> Result<Reply, ConsultError> {
        match self.ask(client, request).await {
            Ok(Reply::Error(error)) => Err(ConsultError::Refused(error)),
            Ok(reply) => Ok(reply),
            Err(_stopped) => Err(ConsultError::Stopped),
        }
    }

    /// Uses this gate's history, on a thread that may block on the disk.
    async fn locally<T: Send + 'static>(
        &self,
        work: impl FnOnce(&History) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, ConsultError> {
        let history = self.history.clone();
        match tokio::task::spawn_blocking(move || work(&history)).await {
            Ok(done) => Ok(done?),
            Err(error) if error.is_cancelled() => Err(ConsultError::Stopped),
            Err(error) => Err(ConsultError::Unreadable(error.into())),
        }
    }

    async fn merge(&self, archive: Archive) -> Result<Merged, ConsultError> {
        let (now, retention) = (self.observer.clock().wall(), self.retention);
        self.locally(move |history| history.merge(&archive, now, retention)).await
    }

    async fn query_gate(
        &self,
        gate: NodeId,
        question: &HistoryRequest,
    ) -> Result<Vec<u8>, ConsultError> {
        let unanswered = |why: &str| ConsultError::Unanswered { gate, why: why.to_owned() };
        let number = self.last.fetch_add(1, Ordering::Relaxed);
        let mut next =
            HistoryTransfer::Asked { number, question: serde_json::to_string(question)? };
        let mut answer = Vec::new();
        loop {
            let (reply, chunk) = oneshot::channel();
            let sent = Command::History { to: gate, transfer: next, reply: Some((number, reply)) };
            self.commands.send(sent).await.map_err(|_gone| ConsultError::Stopped)?;
            let (total, bytes) = match tokio::time::timeout(CHUNK_TIMEOUT, chunk).await {
                Ok(Ok(chunk)) => chunk.map_err(|why| unanswered(&why))?,
                Ok(Err(_dropped)) => return Err(unanswered("its link is down")),
                Err(_late) => return Err(unanswered("it does not respond")),
            };
            answer.extend_from_slice(&bytes);
            let offset = answer.len() as u64;
            if offset == total {
                return Ok(answer);
            }
            if bytes.is_empty() || offset > total || total > RESPONSE_BYTES_MAX {
                return Err(unanswered("its answer has an invalid length"));
            }
            next = HistoryTransfer::More { number, offset };
        }
    }

    /// Copies the missing runs from another gate, and returns their number.
    async fn copy_from(&self, gate: NodeId) -> Result<u64, ConsultError> {
        let catalog: Catalog =
            serde_json::from_slice(&self.query_gate(gate, &HistoryRequest::Catalog).await?)?;
        let (now, retention) = (self.observer.clock().wall(), self.retention);
        let missing = self.locally(move |history| history.adopt(&catalog, now, retention)).await?;
        let mut added = 0;
        for jobs in missing.chunks(RUNS_PER_QUERY_MAX) {
            let mut jobs: BTreeSet<JobId> = jobs.iter().copied().collect();
            while !jobs.is_empty() {
                let answer = self.query_gate(gate, &HistoryRequest::Runs(jobs.clone())).await?;
                let archive: Archive = serde_json::from_slice(&answer)?;
                for job in &archive.damaged {
                    tracing::error!(%gate, %job, "run not fetched, damaged at the other gate");
                }
                jobs.retain(|job| archive.next.is_some_and(|last| *job > last));
                let merged = self.merge(archive).await?;
                self.observer.add(Count::RunsFetched, merged.added);
                added += merged.added;
            }
        }
        Ok(added)
    }

    /// Serves a query of another gate. It is never forwarded, because that could form a cycle.
    async fn answer(&self, question: &str) -> Result<Vec<u8>, String> {
        let question: HistoryRequest =
            serde_json::from_slice(question.as_bytes()).map_err(|error| chain(&error))?;
        if question.needs_complete_history()
            && self.history_gate().await.map_err(|error| chain(&error))?.is_some()
        {
            return Err("its history is incomplete too".to_owned());
        }
        self.locally(move |history| history.answer(&question)).await.map_err(|error| chain(&error))
    }
}

/// Receives the total length of a response and its next chunk, or an error.
pub(crate) type ChunkReply = oneshot::Sender<Result<(u64, Vec<u8>), String>>;

/// A partly sent response, with the requesting gate and its number for the query.
type PartialResponse = ((NodeId, u64), Vec<u8>);

/// Transfers between the history of a gate and those of the others.
pub(crate) struct Transfers {
    gate: GateHandle,
    awaited: BTreeMap<(NodeId, u64), ChunkReply>,
    serving: Arc<Semaphore>,
    unsent: Rc<RefCell<VecDeque<PartialResponse>>>,
}

fn chunk_at(answer: &[u8], number: u64, offset: u64) -> (HistoryTransfer, bool) {
    let rest = usize::try_from(offset).ok().and_then(|offset| answer.get(offset..)).unwrap_or(&[]);
    let bytes = rest[..rest.len().min(BLOB_CHUNK_BYTES)].to_vec();
    let is_last = bytes.len() == rest.len();
    (HistoryTransfer::Piece { number, total: answer.len() as u64, bytes }, is_last)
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
                Ok(0) | Err(ConsultError::Stopped) => {}
                Ok(runs) => tracing::info!(%from, runs, "history fetched from another gate"),
                Err(error) => {
                    if let Some(held_back) = gate.observer.trouble(Part::Gate, "history", from) {
                        let error = chain(error);
                        tracing::warn!(%from, error, held_back, "failed to fetch the history");
                    }
                }
            }
            deliver(&gate.commands, Command::HistoryFetched { is_done: copied.is_ok() }).await;
        });
    }

    pub(crate) fn send(
        &mut self,
        links: &Links,
        to: NodeId,
        transfer: HistoryTransfer,
        reply: Option<(u64, ChunkReply)>,
    ) {
        self.awaited.retain(|_, reply| !reply.is_closed());
        if let Some((number, reply)) = reply.filter(|_| links.is_up(to)) {
            self.awaited.insert((to, number), reply);
        }
        links.send(to, &Message::from(GateToGate::History(transfer)));
    }

    /// Drops the transfers of a link that has ended or was replaced.
    pub(crate) fn disconnect(&mut self, gate: NodeId) {
        self.awaited.retain(|(asked, _), _| *asked != gate);
        self.unsent.borrow_mut().retain(|((asker, _), _)| *asker != gate);
    }

    pub(crate) fn receive(&mut self, links: &Links, from: NodeId, transfer: HistoryTransfer) {
        let (number, chunk) = match transfer {
            HistoryTransfer::Asked { number, question } => {
                return self.on_query(links, from, number, question);
            }
            HistoryTransfer::More { number, offset } => {
                let next = self.next_chunk(from, number, offset);
                return self.send(links, from, next, None);
            }
            HistoryTransfer::Piece { number, total, bytes } => (number, Ok((total, bytes))),
            HistoryTransfer::Refused { number, why } => (number, Err(why)),
        };
        if self.awaited.remove(&(from, number)).is_none_or(|reply| reply.send(chunk).is_err()) {
            tracing::debug!(%from, number, "late answer of another history discarded");
        }
    }

    fn on_query(&mut self, links: &Links, from: NodeId, number: u64, question: String) {
        let Ok(permit) = Arc::clone(&self.serving).try_acquire_owned() else {
            let why = "it has too many questions to answer".to_owned();
            return self.send(links, from, HistoryTransfer::Refused { number, why }, None);
        };
        let (gate, unsent) = (self.gate.clone(), Rc::clone(&self.unsent));
        spawn_local(async move {
            let transfer = match gate.answer(&question).await {
                Ok(answer) => {
                    let (first, is_last) = chunk_at(&answer, number, 0);
                    if !is_last {
                        let mut unsent = unsent.borrow_mut();
                        if unsent.len() >= UNSENT_MAX {
                            unsent.pop_front();
                        }
                        unsent.push_back(((from, number), answer));
                    }
                    first
                }
                Err(why) => HistoryTransfer::Refused { number, why },
            };
            deliver(&gate.commands, Command::History { to: from, transfer, reply: None }).await;
            drop(permit);
        });
    }

    fn next_chunk(&self, from: NodeId, number: u64, offset: u64) -> HistoryTransfer {
        let mut unsent = self.unsent.borrow_mut();
        let Some(index) = unsent.iter().position(|(of, _)| *of == (from, number)) else {
            let why = "it has dropped the answer for those to other questions".to_owned();
            return HistoryTransfer::Refused { number, why };
        };
        let (chunk, is_last) = chunk_at(&unsent[index].1, number, offset);
        if is_last {
            unsent.remove(index);
        }
        chunk
    }
}
