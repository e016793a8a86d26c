//! The writes of a gate: blobs, checkpoints, and the history. They run on a thread of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_gate::{CheckpointCopy, Input, Output, Reply};
use hyperscale_history::{History, HistoryError};
use hyperscale_model::{BlobHash, JobId, NodeId, Role, Time, TraceId};
use hyperscale_results::{Annotation, JobResult};
use hyperscale_wire::{BetweenPeers, GateToManager, Message, ReplicaPosition};
use tokio::sync::Notify;

use super::handle::GateHandle;
use crate::error::{NodeError, chain, io_error};
use crate::roles::background::WriteBehind;
use crate::storage::checkpoints::Checkpoints;
use crate::storage::directory::Storage;
use crate::telemetry::observe::Component;

/// For this long, a gate that waits for its disk still shows its peers that it is alive. After that,
/// they take over its jobs.
const WAIT_EXCUSED: Duration = Duration::from_secs(30);

pub(super) struct GateDisk {
    storage: Storage,
    checkpoints: Arc<Checkpoints>,
    history: History,
    writes: WriteBehind<Input, Output>,
    /// The last heartbeat that went to each other gate, and its time.
    heartbeats: BTreeMap<NodeId, (Time, Message)>,
}

impl GateDisk {
    pub(super) fn new(
        storage: Storage,
        checkpoints: Checkpoints,
        history: History,
        wakeup: &Arc<Notify>,
    ) -> Self {
        Self {
            storage,
            checkpoints: Arc::new(checkpoints),
            history,
            writes: WriteBehind::new("gate-disk", wakeup),
            heartbeats: BTreeMap::new(),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.writes.is_idle()
    }

    /// Holds an output that depends on unfinished writes. Returns the output to carry out now.
    pub(super) fn hold(&mut self, now: Time, output: Output) -> Option<Output> {
        if !may_promise_data(&output) {
            return Some(output);
        }

        let peer = as_heartbeat(&output).map(|(peer, _)| peer);
        if let Some(output) = self.writes.hold(output) {
            self.note_heartbeat(now, &output);
            return Some(output);
        }

        // A new heartbeat could promise data that is not stored yet, but the last one cannot.
        let to = peer?;
        let (sent_at, message) = self.heartbeats.get(&to)?;
        (now < *sent_at + WAIT_EXCUSED).then(|| Output::Send { to, message: message.clone() })
    }

    fn note_heartbeat(&mut self, now: Time, output: &Output) {
        if let Some((peer, message)) = as_heartbeat(output) {
            self.heartbeats.retain(|_, (sent_at, _)| now < *sent_at + WAIT_EXCUSED);
            self.heartbeats.insert(peer, (now, message.clone()));
        }
    }

    /// The inputs that the finished writes have for the gate.
    pub(super) fn take_inputs(&mut self) -> Result<Vec<Input>, NodeError> {
        let inputs = self.writes.take_inputs()?;
        for input in &inputs {
            if let Input::BlobNotStored { hash, .. } = input {
                let void = Message::from(BetweenPeers::BlobKept { hash: *hash });
                self.writes.discard_held(
                    |held| matches!(held, Output::Send { message, .. } if *message == void),
                );
            }
        }
        Ok(inputs)
    }

    /// The next held output whose writes have finished.
    pub(super) fn release(&mut self, now: Time) -> Option<Output> {
        self.writes.release().inspect(|output| self.note_heartbeat(now, output))
    }

    /// Runs a write. Without a data directory, it touches no disk, and so needs no thread.
    fn write(
        &mut self,
        write: impl FnOnce(&Storage, &Checkpoints) -> Result<Option<Input>, NodeError> + Send + 'static,
    ) -> Result<(), NodeError> {
        if !self.storage.is_durable() && self.writes.is_idle() {
            let Some(input) = write(&self.storage, &self.checkpoints)? else { return Ok(()) };
            return self.writes.write(|| Ok(Some(input)));
        }

        let storage = self.storage.clone();
        let checkpoints = Arc::clone(&self.checkpoints);
        self.writes.write(move || write(&storage, &checkpoints))
    }

    pub(super) fn store_blob(&mut self, hash: BlobHash, bytes: Bytes) -> Result<(), NodeError> {
        self.write(move |storage, _| {
            Ok(put_blob(storage, hash, &bytes)?.map(|bytes| Input::BlobStored { hash, bytes }))
        })
    }

    pub(super) fn try_store_blob(&mut self, hash: BlobHash, bytes: Bytes) -> Result<(), NodeError> {
        self.write(move |storage, _| {
            Ok(Some(match put_blob(storage, hash, &bytes) {
                Ok(mapped) => Input::BlobStored { hash, bytes: mapped.unwrap_or(bytes) },
                Err(error) => {
                    tracing::error!(error = chain(&error), "large file not stored");
                    Input::BlobNotStored { hash, error: root_cause(&error) }
                }
            }))
        })
    }

    pub(super) fn drop_blobs(&mut self, needed: BTreeSet<BlobHash>) -> Result<(), NodeError> {
        self.write(move |storage, _| {
            storage.shared_blobs.retain(&needed);
            storage.drop_blobs(Role::Gate, &needed).map(|()| None)
        })
    }

    pub(super) fn store_checkpoint(
        &mut self,
        job: JobId,
        copy: CheckpointCopy,
    ) -> Result<(), NodeError> {
        if !self.storage.is_durable() {
            return Ok(());
        }

        self.write(move |_, checkpoints| {
            let encoded = copy.encode().map_err(std::io::Error::other);
            let encoded = encoded.map_err(io_error("cannot encode a checkpoint"))?;
            drop(copy);

            checkpoints.put(job, &encoded)?;
            Ok(Some(Input::CheckpointStored { job, bytes: encoded.len() }))
        })
    }

    pub(super) fn store_change(
        &mut self,
        job: JobId,
        mark: ReplicaPosition,
        change: Vec<u8>,
    ) -> Result<(), NodeError> {
        self.write(move |_, checkpoints| checkpoints.add(job, mark, &change).map(|()| None))
    }

    pub(super) fn drop_checkpoint(&mut self, job: JobId) -> Result<(), NodeError> {
        self.write(move |_, checkpoints| checkpoints.forget(job).map(|()| None))
    }

    /// Adds a run to the history, or else only its totals.
    pub(super) fn store_result(&mut self, result: Arc<JobResult>) -> Result<(), NodeError> {
        self.write_history("results", move |history| {
            history.put(&result).or_else(|error| {
                let cause =
                    format!("the history could not store the whole one: {}", root_cause(&error));
                history.put(&result.without_details(&cause))?;

                let job = result.summary.job;
                tracing::error!(%job, error = chain(&error), "only the totals of a run saved");
                Ok(())
            })
        })
    }

    pub(super) fn store_annotation(&mut self, annotation: Annotation) -> Result<(), NodeError> {
        self.write_history("note", move |history| history.annotate(&annotation))
    }

    /// A failed write to the history is fatal only with a data directory: the client of a local run
    /// still gets its result.
    fn write_history(
        &mut self,
        what: &'static str,
        write: impl FnOnce(&History) -> Result<(), HistoryError> + Send + 'static,
    ) -> Result<(), NodeError> {
        let history = self.history.clone();
        let is_durable = self.storage.is_durable();
        self.writes.write(move || {
            match write(&history) {
                Err(error) if !is_durable => {
                    tracing::warn!(error = chain(&error), "{what} not saved")
                }
                saved => saved?,
            }
            Ok(None)
        })
    }
}

/// Stores a blob. A large one comes back as a memory mapping, which replaces the copy on the heap.
fn put_blob(storage: &Storage, hash: BlobHash, bytes: &Bytes) -> Result<Option<Bytes>, NodeError> {
    let mapped = storage.put_blob(Role::Gate, hash, bytes)?;
    // The manager and the worker of this process use these bytes without a transfer.
    storage.shared_blobs.put(hash, mapped.as_ref().unwrap_or(bytes));
    Ok(mapped)
}

/// The innermost cause of an error. Results leave out the others, which name the gate's files.
fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Whether an output may tell another node or a client that this gate has stored something.
const fn may_promise_data(output: &Output) -> bool {
    if let Output::Send { message, .. } = output {
        return !matches!(
            message,
            Message::GateToManager(GateToManager::Probe { .. }) | Message::BlobTransfer(_)
        );
    }
    matches!(
        output,
        Output::Reply { .. }
            | Output::Propose { .. }
            | Output::Snapshot { .. }
            | Output::ChangeElectorate(_)
            | Output::FetchHistory { .. }
    )
}

const fn as_heartbeat(output: &Output) -> Option<(NodeId, &Message)> {
    if let Output::Send {
        to,
        message: message @ Message::BetweenPeers(BetweenPeers::PeerStatus(_)),
    } = output
    {
        return Some((*to, message));
    }
    None
}

/// The results of a job in the history, as a reply.
pub(super) fn read_stored_results(
    gate: &GateHandle,
    job: JobId,
    if_missing: RequestError,
) -> Reply {
    let error = match gate.history.result(job) {
        Ok(Some(result)) => return Reply::Results(Arc::new(result)),
        Ok(None) => return Reply::Error(if_missing),
        Err(error) => error,
    };

    if let Some(held_back) =
        gate.observer.record_error(Component::Gate, "failed to read a job's results", job)
    {
        let error = chain(&error);
        let trace_id = TraceId::from(job);
        tracing::error!(%job, %trace_id, error, held_back, "failed to read a job's results");
    }
    Reply::Error(RequestError {
        kind: RequestErrorKind::NotFound,
        message: "the gate cannot read the job's results; see its log".to_owned(),
    })
}
