//! Presents the histories of all gates as one: queries other gates, serves their queries, and
//! copies missing runs. The gate's state machine decides which gate is queried, and when.
//!
//! A response can be larger than a frame, so the querying gate pulls it chunk by chunk. The module
//! `history_transfers` carries the chunks over the links.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyperscale_api::RequestError;
use hyperscale_gate::{Reply, Request};
use hyperscale_history::{Archive, Catalog, History, HistoryError, HistoryRequest, Merged};
use hyperscale_model::{ClientId, JobId, NodeId};
use hyperscale_results::JobResult;
use hyperscale_wire::HistoryTransfer;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::roles::gate::handle::{AwaitedChunk, ChunkResponse, Command, GateHandle};
use crate::telemetry::observe::Count;

/// Maximum time for another gate to send a chunk of its response.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(8);
const RESPONSE_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of runs per query, which must fit into a frame.
const RUNS_PER_QUERY_MAX: usize = 1_000;

/// A failed query of the cluster's history.
#[derive(Debug, thiserror::Error)]
pub enum HistoryQueryError {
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

impl From<serde_json::Error> for HistoryQueryError {
    fn from(error: serde_json::Error) -> Self {
        Self::Unreadable(error.into())
    }
}

/// The reason why this gate cannot serve the query of another gate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    #[error(transparent)]
    InvalidQuery(#[from] serde_json::Error),
    #[error("its history is incomplete too")]
    Incomplete,
    #[error(transparent)]
    Failed(#[from] HistoryQueryError),
}

impl GateHandle {
    /// Queries the cluster's history: that of this gate if it is complete, or else that of another.
    ///
    /// # Errors
    ///
    /// If no gate with a complete history responds.
    pub async fn query_history<T: DeserializeOwned>(
        &self,
        query: HistoryRequest,
    ) -> Result<T, HistoryQueryError> {
        Ok(serde_json::from_slice(&self.query_json(query).await?)?)
    }

    /// The result of a run in the cluster's history.
    ///
    /// # Errors
    ///
    /// If no gate with a complete history responds.
    pub async fn query_result(&self, job: JobId) -> Result<Option<JobResult>, HistoryQueryError> {
        let json = self.query_json(HistoryRequest::Result(job)).await?;
        if json == b"null" {
            return Ok(None);
        }

        // The result may be in the format of an earlier release.
        let result = hyperscale_migrate::result_from_json(&json);
        result.map(Some).map_err(|error| HistoryQueryError::Unreadable(error.into()))
    }

    /// Adds runs of a backup to the history of all gates.
    ///
    /// # Errors
    ///
    /// If the archive is damaged, or the gates cannot commit that they are to fetch its runs.
    pub async fn restore(
        &self,
        by: ClientId,
        archive: Archive,
    ) -> Result<Merged, HistoryQueryError> {
        // A gate that cannot notify the others must not import the runs. The first request checks
        // that, and the second one makes the others fetch the new runs.
        self.request(by.clone(), Request::HistoryImported).await?;
        let merged = self.merge(archive).await?;
        self.request(by, Request::HistoryImported).await?;
        Ok(merged)
    }

    async fn query_json(&self, query: HistoryRequest) -> Result<Vec<u8>, HistoryQueryError> {
        match self.history_gate().await? {
            None => self.with_local_history(move |history| history.respond(&query)).await,
            Some(gate) => self.query_gate(gate, &query).await,
        }
    }

    /// The gate to query; `None` for this one.
    async fn history_gate(&self) -> Result<Option<NodeId>, HistoryQueryError> {
        match self.request(ClientId::from("history"), Request::History).await? {
            Reply::HistoryAt(gate) => Ok(gate),
            other => {
                Err(HistoryQueryError::Unreadable(format!("the gate replied {other:?}").into()))
            }
        }
    }

    async fn request(
        &self,
        client: ClientId,
        request: Request,
    ) -> Result<Reply, HistoryQueryError> {
        match self.ask(client, request).await {
            Ok(Reply::Error(error)) => Err(HistoryQueryError::Refused(error)),
            Ok(reply) => Ok(reply),
            Err(_stopped) => Err(HistoryQueryError::Stopped),
        }
    }

    /// Uses this gate's history, on a thread that may block on the disk.
    async fn with_local_history<T: Send + 'static>(
        &self,
        work: impl FnOnce(&History) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, HistoryQueryError> {
        let history = self.history.clone();
        match tokio::task::spawn_blocking(move || work(&history)).await {
            Ok(done) => Ok(done?),
            Err(error) if error.is_cancelled() => Err(HistoryQueryError::Stopped),
            Err(error) => Err(HistoryQueryError::Unreadable(error.into())),
        }
    }

    async fn merge(&self, archive: Archive) -> Result<Merged, HistoryQueryError> {
        let now = self.observer.clock().wall();
        let retention = self.retention;
        self.with_local_history(move |history| history.merge(&archive, now, retention)).await
    }

    /// Sends a query to another gate, and requests chunks until the response is complete.
    async fn query_gate(
        &self,
        gate: NodeId,
        query: &HistoryRequest,
    ) -> Result<Vec<u8>, HistoryQueryError> {
        let unanswered = |why: &str| HistoryQueryError::Unanswered { gate, why: why.to_owned() };
        // The number ties all chunks, and the requests for them, to this query.
        let number = self.next_request.fetch_add(1, Ordering::Relaxed);
        let mut transfer =
            HistoryTransfer::Asked { number, question: serde_json::to_string(query)? };
        let mut response = Vec::new();

        loop {
            // The gate's driver sends the message, and drops `reply` if the link is down.
            let (reply, chunk) = oneshot::channel();
            let command = Command::History {
                to: gate,
                transfer,
                reply: Some(AwaitedChunk { number, reply }),
            };
            self.commands.send(command).await.map_err(|_gone| HistoryQueryError::Stopped)?;

            let (total, bytes) = match tokio::time::timeout(CHUNK_TIMEOUT, chunk).await {
                Ok(Ok(ChunkResponse::Chunk { total, bytes })) => (total, bytes),
                Ok(Ok(ChunkResponse::Refused(why))) => return Err(unanswered(&why)),
                Ok(Err(_dropped)) => return Err(unanswered("its link is down")),
                Err(_late) => return Err(unanswered("it does not respond")),
            };

            response.extend_from_slice(&bytes);
            let offset = response.len() as u64;
            if offset == total {
                return Ok(response);
            }

            // A faulty gate must not keep this loop running, or exhaust the memory.
            if bytes.is_empty() || offset > total || total > RESPONSE_BYTES_MAX {
                return Err(unanswered("its answer has an invalid length"));
            }
            transfer = HistoryTransfer::More { number, offset };
        }
    }

    /// Copies the missing runs from another gate, and returns their number.
    pub(crate) async fn copy_from(&self, gate: NodeId) -> Result<u64, HistoryQueryError> {
        let catalog: Catalog =
            serde_json::from_slice(&self.query_gate(gate, &HistoryRequest::Catalog).await?)?;
        let now = self.observer.clock().wall();
        let retention = self.retention;
        let missing = self
            .with_local_history(move |history| history.reconcile(&catalog, now, retention))
            .await?;

        let mut added = 0;
        for jobs in missing.chunks(RUNS_PER_QUERY_MAX) {
            added += self.copy_runs(gate, jobs.iter().copied().collect()).await?;
        }
        Ok(added)
    }

    /// Copies the runs of these jobs from another gate, and returns how many were new.
    async fn copy_runs(
        &self,
        gate: NodeId,
        mut jobs: BTreeSet<JobId>,
    ) -> Result<u64, HistoryQueryError> {
        let mut added = 0;
        while !jobs.is_empty() {
            let response = self.query_gate(gate, &HistoryRequest::Runs(jobs.clone())).await?;
            let archive: Archive = serde_json::from_slice(&response)?;
            for job in &archive.damaged {
                tracing::error!(%gate, %job, "run not fetched, damaged at the other gate");
            }

            // An archive that does not cover all jobs names the job after which to continue.
            jobs.retain(|job| archive.next.is_some_and(|last| *job > last));

            let merged = self.merge(archive).await?;
            self.observer.add(Count::RunsFetched, merged.added);
            added += merged.added;
        }
        Ok(added)
    }

    /// Serves a query of another gate. It is never forwarded, because that could form a cycle.
    pub(crate) async fn serve_query(&self, query: &str) -> Result<Vec<u8>, ServeError> {
        let query: HistoryRequest = serde_json::from_slice(query.as_bytes())?;
        if query.needs_complete_history() && self.history_gate().await?.is_some() {
            return Err(ServeError::Incomplete);
        }

        Ok(self.with_local_history(move |history| history.respond(&query)).await?)
    }
}
