//! The gate: the role that accepts jobs from clients, divides them among datacenters, merges their
//! metrics, evaluates their thresholds, and ends them.
//!
//! [`Gate`] is a state machine. Its driver, a real node or the simulator, passes each [`Input`] to
//! [`Gate::handle`], and carries out the [`Output`]s of [`Gate::drain`] in order. Clients reach the
//! gate with a [`Request`], and get one [`Reply`]. The gate does no I/O, reads no clock, and
//! depends on no test language or protocol.
//!
//! # Two kinds of state
//!
//! Decisions are entries of a ledger that all gates share. Applying them gives every gate the same
//! [`state::State`], which lists the active gates, the jobs, and the gate that *owns* each job.
//!
//! Metrics are not in the ledger. The owner copies them to the other gates, and acknowledges them
//! only after a majority has stored them, so the next owner can continue without any loss.
//!
//! After each input, a *review* compares this state with the reports of the datacenters and the
//! time, and sends or proposes whatever is missing. A later review repeats a message that was lost.
//!
//! # The path of a job
//!
//! | Step | Modules |
//! |---|---|
//! | Check the plan, and choose the datacenters | `submission`, `datacenters`, `router` |
//! | Store the plan on a majority of gates | `blob_replication` |
//! | Commit the job, which determines its owner | `proposals`, `state`, `committed` |
//! | Offer each datacenter its part, and start the parts | `owner::parts`, `owner::decide` |
//! | Merge and replicate the metrics | `owner::batches`, `replicas` |
//! | Take over the job if its owner is lost | `sessions`, `replicas::takeover` |
//! | Have its record judged, and commit the end | `owner::record`, `owner::result`, `owner::ending` |
//! | Keep the result on a majority of gates | `owner::publishing`, `ended` |

#![warn(clippy::wildcard_enum_match_arm)]

mod admission;
mod allowance;
mod annotations;
mod audit;
mod blob_replication;
mod cancel;
mod chart_update;
mod cluster;
mod committed;
mod config;
mod datacenters;
mod detours;
mod directing;
mod ended;
mod export_progress;
mod federation;
mod history;
mod io;
mod owner;
mod plan_error;
mod proposals;
mod quota;
mod removal;
mod replicas;
mod reply;
mod request;
mod resize;
mod review;
mod ring;
mod router;
mod seal;
mod serving;
mod sessions;
pub mod state;
mod steering;
mod submission;
mod task;
mod views;
mod voter_replacement;
mod waiting;
mod watching;
mod workflow_results;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{
    BlobHash, DatacenterId, Fence, Incarnation, JobId, NodeId, PartId, ProposalId, SplitMix, Time,
    Unreadable, WallTime,
};
use hyperscale_replication::Peers;
use hyperscale_replication::blobs::Blobs;
use hyperscale_results::JobResult;
use hyperscale_wire::{
    BetweenPeers, BlobTransfer, GateToGate, GateToManager, ManagerToGate, Message, decode_value,
    encode_value,
};
use serde::{Deserialize, Serialize};

use crate::admission::LinkAddresses;
pub use crate::allowance::{Allowances, PerClient};
pub use crate::chart_update::{ChartCursor, ChartUpdate};
pub use crate::config::GateConfig;
use crate::datacenters::DatacenterRegistry;
pub use crate::export_progress::{Export, Exported};
pub use crate::federation::{Change as DatacenterChange, FederationConfig};
use crate::history::Repair;
pub use crate::io::{Event, Input, Output, StoredMetrics};
use crate::owner::OwnedJob;
use crate::proposals::Proposals;
pub use crate::quota::Quota;
use crate::quota::RecentSubmissions;
pub use crate::replicas::CheckpointCopy;
use crate::replicas::ReplicaStore;
pub use crate::reply::{Reply, RequestId};
pub use crate::request::Request;
use crate::sessions::Sessions;
use crate::state::{Entry, IdempotencyKey, State};
use crate::submission::PendingSubmission;
pub use crate::task::{Computed, Task};
use crate::voter_replacement::MissingVoters;
use crate::waiting::WaitingClients;

/// A log entry with its origin, so that the proposer recognizes it even if the leader relayed it.
#[derive(Debug, Serialize, Deserialize)]
struct ProposedEntry<'a> {
    format: u32,
    by: (NodeId, Incarnation),
    proposal: ProposalId,
    entry: std::borrow::Cow<'a, Entry>,
}

impl<'a> ProposedEntry<'a> {
    const fn new(by: (NodeId, Incarnation), proposal: ProposalId, entry: &'a Entry) -> Self {
        let entry = std::borrow::Cow::Borrowed(entry);
        Self { format: hyperscale_migrate::GATE_ENTRY_FORMAT, by, proposal, entry }
    }
}

/// Decodes an entry of the gates' ledger.
///
/// # Errors
///
/// If the bytes are not a valid entry.
pub fn read_entry(bytes: &[u8]) -> Result<Entry, hyperscale_wire::DecodeError> {
    decode_value::<ProposedEntry<'_>>(bytes).map(|proposed| proposed.entry.into_owned())
}

/// Identifies a pending proposal; at most one is pending for each subject.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ProposalSubject {
    Submission(IdempotencyKey),
    Session(NodeId),
    Removal(NodeId),
    /// `None` stands for the gates' own ledger.
    Resize(Option<DatacenterId>),
    HistoryImport,
    /// The members of the gates, or of a datacenter.
    Members(Option<DatacenterId>),
    /// A change of the tokens, or a join.
    Admission(RequestId),
    /// A read barrier, after which this gate knows whether the job exists.
    ReadBarrier(JobId),
    /// The number tells changes of the same kind apart, for example by the index of their part. It
    /// is 0 if a job has only one such change at a time.
    Job(JobChange, JobId, u64),
}

/// The kind of change that a proposal makes to a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JobChange {
    HandOver,
    AskStart,
    Move,
    Start,
    Cancel,
    CancelWorkflow,
    Steer,
    Direct,
    LoseDirector,
    Annotate,
    FailThreshold,
    Limit,
    EndPart,
    End,
    Forget,
}

/// State machine of a gate: it takes [`Input`]s, produces [`Output`]s, and does no I/O.
#[derive(Debug)]
pub struct Gate {
    config: GateConfig,
    random: SplitMix,
    state: State,
    proposals: Proposals,
    sessions: Sessions,
    peers: Peers,
    datacenters: DatacenterRegistry,
    blobs: Blobs,
    /// The blobs that each plan refers to, cached so that a plan is decoded only once.
    plan_blobs: BTreeMap<BlobHash, BTreeSet<BlobHash>>,
    /// Jobs were forgotten. The next timed review drops the blobs of all of them in one pass.
    has_forgotten_jobs: bool,
    replicas: ReplicaStore,
    /// The jobs that this gate owns and has finished taking over.
    owned_jobs: BTreeMap<JobId, OwnedJob>,
    /// Parts of unknown jobs, with the message for their managers if the ledger confirms that.
    unknown_parts: BTreeMap<(PartId, NodeId), GateToManager>,
    results: BTreeMap<JobId, Arc<JobResult>>,
    /// Ended jobs whose results were handed to the driver's history.
    stored: BTreeSet<JobId>,
    /// Ended jobs whose results are being decoded.
    decoding: BTreeSet<JobId>,
    repair: Repair,
    /// Submissions that are not committed yet.
    pending: BTreeMap<IdempotencyKey, PendingSubmission>,
    submitted: RecentSubmissions,
    waiting: WaitingClients,
    missing_voters: MissingVoters,
    addresses: LinkAddresses,
    last_job: JobId,
    next_review: Time,
    is_leaving: bool,
    is_halted: bool,
    outputs: Vec<Output>,
}

impl Gate {
    /// Creates a gate with an empty state, which the ledger then fills. `seed` randomizes job IDs.
    #[must_use]
    pub fn new(config: GateConfig, seed: u64) -> Self {
        let mut peers = Peers::new(config.node, config.gates);
        peers.set_name(&config.name);
        let datacenters = DatacenterRegistry::new(config.federation, config.stale_after);

        Self {
            config,
            random: SplitMix::new(seed),
            state: State::default(),
            proposals: Proposals::default(),
            sessions: Sessions::default(),
            peers,
            datacenters,
            blobs: Blobs::new(),
            plan_blobs: BTreeMap::new(),
            has_forgotten_jobs: false,
            replicas: ReplicaStore::default(),
            owned_jobs: BTreeMap::new(),
            unknown_parts: BTreeMap::new(),
            results: BTreeMap::new(),
            stored: BTreeSet::new(),
            decoding: BTreeSet::new(),
            repair: Repair::default(),
            pending: BTreeMap::new(),
            submitted: RecentSubmissions::default(),
            waiting: WaitingClients::default(),
            missing_voters: MissingVoters::new(),
            addresses: LinkAddresses::default(),
            last_job: JobId::from_u128(0),
            next_review: Time::ZERO,
            is_leaving: false,
            is_halted: false,
            outputs: Vec::new(),
        }
    }

    /// Processes an input; [`Gate::drain`] returns its effects. Does nothing after
    /// [`Output::Halt`].
    pub fn handle(&mut self, now: Time, input: Input) {
        if self.is_halted {
            return;
        }

        let only_job = review::only_job_affected_by(&input);
        match input {
            Input::ManagerConnected { manager } => {
                self.datacenters.connect(manager);
                // Commands that were sent over an earlier link may have been lost.
                self.owned_jobs.values_mut().for_each(OwnedJob::resend_all);
            }
            Input::GateConnected { gate } => self.on_gate_connected(now, gate),
            Input::Address { node, address } => self.addresses.set(node, address),
            Input::Health(health) => self.peers.set_health(health),
            // From now on, this gate never bootstraps a new ledger.
            Input::LedgerExists => self.peers.note_founded(),
            // The index helps to detect a start from an old copy of the data directory.
            Input::Resumed { last_index } => self.peers.resume_at(last_index),
            Input::Certificate { ends } => self.peers.set_certificate_ends(ends),
            Input::HistoryFetched { is_done } => self.on_history_fetched(now, is_done),
            Input::Leave => self.is_leaving = true,
            Input::MemberGone { node } => self.on_member_gone(now, node),
            Input::Disconnected { node } => {
                self.addresses.forget(node);
                self.on_disconnected(now, node);
            }

            Input::Message { from, message } => self.on_message(now, from, message),
            Input::Request { id, client, request } => self.on_request(now, id, client, request),
            Input::RequestAbandoned { id } => self.on_abandoned(id),

            // The ledger.
            Input::Committed { index, entry, proposal } => {
                self.on_committed(now, index, &entry, proposal);
            }
            Input::Refused { proposal } => self.on_refused(now, proposal),
            Input::Leadership { leads, leader } => self.on_leadership(now, leads, leader),
            // The electorate lists the voting and the non-voting members of the ledger.
            Input::Electorate(electorate) => {
                if electorate.voters != self.peers.electorate().voters {
                    self.event(Event::Electorate(electorate.clone()));
                }
                self.peers.set_electorate(electorate);
            }
            Input::TakeSnapshot { index } => match encode_value(&self.state) {
                Ok(snapshot) => self.outputs.push(Output::Snapshot { index, snapshot }),
                Err(error) => self.log_malformed("snapshot", &error),
            },
            Input::Restored { snapshot } => self.restore_snapshot(now, &snapshot),

            // The disk.
            Input::Blob { bytes } => {
                // Before the restart, this gate may have promised to keep it for a pending entry.
                let hash = self.blobs.insert(bytes);
                self.peers.keep_blob(now, hash);
            }
            Input::BlobStored { hash, bytes } => {
                self.blobs.replace(hash, bytes);
                self.on_result_stored(hash);
            }
            Input::BlobNotStored { hash, error } => self.on_blob_not_stored(now, hash, &error),
            Input::CheckpointStored { job, bytes } => self.on_checkpoint_stored(job, bytes),
            Input::Checkpoint { job, kept } => self.read_checkpoint(job, &kept),

            Input::Computed(computed) => computed.apply(self, now),

            // A tick only triggers the review below.
            Input::Tick => {}
        }

        if !self.is_halted {
            self.review_after_input(now, only_job);
        }
    }

    /// The time of the next [`Input::Tick`]; `None` while idle.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let beat = (!self.peers.is_alone()).then_some(self.sessions.next_beat());
        let review = self.has_work().then_some(self.next_review);
        let electorate = if self.leads() { self.peers.next_review() } else { None };
        let blobs = self.blobs.next_deadline();
        [beat, review, self.datacenters.next_deadline(), electorate, blobs]
            .into_iter()
            .flatten()
            .min()
    }

    /// Takes the pending outputs, which must be carried out in order.
    pub fn drain(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain(..)
    }

    /// The replicated state, as far as this gate has applied the ledger.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Whether this incarnation has a session, which implies that it has applied all earlier
    /// entries.
    #[must_use]
    pub fn has_session(&self) -> bool {
        self.state.sessions.get(&self.config.node) == Some(&self.config.incarnation)
    }

    /// Whether a drain is complete: other gates own this gate's jobs, or it is the only voter.
    #[must_use]
    pub fn has_left(&self) -> bool {
        let is_alone = self.peers.is_only_voter();
        self.is_leaving && (is_alone || (!self.has_session() && self.owned_jobs.is_empty()))
    }

    /// The jobs that this gate owns and has loaded, with their fencing tokens.
    pub fn owned(&self) -> impl Iterator<Item = (JobId, Fence)> + '_ {
        self.owned_jobs.iter().map(|(&job, owned)| (job, owned.fence()))
    }

    /// The owned jobs that have not ended.
    pub fn active(&self) -> impl Iterator<Item = JobId> + '_ {
        self.owned_jobs.keys().copied().filter(|&job| !self.state.is_over(job))
    }

    /// Sends a message. A message about a job goes through another gate if only that gate reaches
    /// the manager.
    fn send(&mut self, to: NodeId, message: impl Into<Message>) {
        let message: Message = message.into();
        if let Some(relay) = self.datacenters.detour(to)
            && message.job().is_some()
        {
            let message = GateToGate::ForwardToManager { to, message: Box::new(message) }.into();
            self.outputs.push(Output::Send { to: relay, message });
        } else {
            self.outputs.push(Output::Send { to, message });
        }
    }

    fn event(&mut self, event: Event) {
        self.outputs.push(Output::Event(event));
    }

    fn log_malformed(&mut self, what: &'static str, error: &dyn std::error::Error) {
        self.event(Event::Malformed { what, error: error.to_string() });
    }

    fn halt(&mut self, index: Option<u64>, error: &dyn std::error::Error) {
        self.is_halted = true;
        self.outputs.push(Output::Halt(Unreadable::new(index, error)));
    }

    fn wall_time(&self, now: Time) -> WallTime {
        WallTime(self.config.wall_at_zero.0 + now.as_nanos() / 1_000_000)
    }

    /// The time since a wall-clock instant, which may precede the start of this process.
    fn since(&self, now: Time, then: WallTime) -> Duration {
        match then.0.checked_sub(self.config.wall_at_zero.0) {
            Some(millis) => now.since(Time::from_millis(millis)),
            None => {
                let before = self.config.wall_at_zero.0 - then.0;
                now.since(Time::ZERO) + Duration::from_millis(before)
            }
        }
    }

    fn on_message(&mut self, now: Time, from: NodeId, message: Message) {
        self.note_message(now, from);
        // A manager's message about a job of another gate is forwarded to that gate, if possible.
        let Some(message) = self.pass_up(from, message) else { return };

        match message {
            Message::ManagerToGate(message) => self.on_manager_message(now, from, message),
            Message::GateToGate(message) => self.on_gate_message(now, from, message),
            Message::BetweenPeers(message) => self.on_peer_message(now, from, message),
            Message::BlobTransfer(message) => self.on_blob_message(now, from, message),
            Message::Drain { node } => {
                if node == self.config.node {
                    self.outputs.push(Output::Leave);
                }
            }
            // The sender has rejected a message of this gate, because it knows the higher fencing
            // token `held`. For a job, this means that there is a newer owner.
            Message::StaleFence { subject, held } => {
                self.event(Event::Deposed { subject, held });
                self.on_deposed(subject, held);
            }
            // The driver connects to these managers itself.
            Message::Managers { .. } | Message::AddressBook(_) | Message::Coordinator(_) => {}
            // Not for this role; the link has already rejected them.
            Message::GateToManager(_)
            | Message::WorkerToManager(_)
            | Message::ManagerToWorker(_)
            | Message::ExitProbe(_)
            | Message::Delta(_)
            | Message::DeltaAck { .. } => {}
        }
    }

    fn on_manager_message(&mut self, now: Time, from: NodeId, message: ManagerToGate) {
        match message {
            ManagerToGate::DatacenterStatus(status) => self.on_status(now, from, status),
            ManagerToGate::ProbeAck { number, status } => {
                self.on_probe_ack(now, from, number, status)
            }
            ManagerToGate::PartAccepted { part, fence } => self.on_part_accepted(now, part, fence),
            ManagerToGate::PartRefused { part, fence, why } => {
                self.on_part_refused(now, part, fence, why);
            }
            ManagerToGate::PartReport(report) => self.on_report(now, from, *report),
            ManagerToGate::Batch { number, batch } => self.on_batch(now, from, number, batch),
            ManagerToGate::PartEnded(result) => self.on_part_ended(now, from, *result),
            ManagerToGate::LastActive { attempt, at } => self.on_last_active(now, attempt, at),
        }
    }

    fn on_gate_message(&mut self, now: Time, from: NodeId, message: GateToGate) {
        match message {
            GateToGate::Propose { proposal, entry } => self.on_propose(from, proposal, entry),
            GateToGate::ProposalRefused { proposal } => self.on_proposal_refused(now, proposal),
            // A replica is a gate's copy of a job's metrics, and `mark` is its version.
            GateToGate::ReplicaUpdate { job, mark, changes } => {
                self.on_replica_changes(now, from, job, mark, &changes)
            }
            GateToGate::ReplicaSnapshot { job, mark, hash } => {
                self.on_full_replica(now, from, job, mark, hash);
            }
            GateToGate::ReplicaStatusRequest { job, fence } => {
                self.on_position_request(from, job, fence)
            }
            GateToGate::ReplicaStatus { job, fence, mark } => {
                self.on_replica_position(now, from, job, fence, mark);
            }
            GateToGate::ReplicaSnapshotRequest { job } => self.on_replica_request(now, from, job),
            // Gates relay messages between an owner and a manager that cannot reach each other.
            GateToGate::ForwardToManager { to, message } => self.pass_down(to, *message),
            GateToGate::ForwardToOwner { from, message } => self.on_passed_up(now, from, *message),
            // The only client requests that gates forward are those that watch a job.
            GateToGate::ClientRequest { number, question } => {
                self.on_forwarded_watch(now, from, number, &question)
            }
            GateToGate::ClientRequestCancelled { number } => {
                self.on_forwarded_watch_dropped(from, number)
            }
            GateToGate::ClientResponse { number, answer } => {
                self.on_owner_response(from, number, &answer)
            }
            // The driver keeps the history.
            GateToGate::History(_) => {}
        }
    }

    fn on_peer_message(&mut self, now: Time, from: NodeId, message: BetweenPeers) {
        match message {
            BetweenPeers::KeepBlob { hash } => {
                if let Some(answer) = self.peers.on_keep(now, from, hash, &mut self.blobs) {
                    self.send(from, answer);
                }
            }
            BetweenPeers::BlobKept { hash } => self.on_blob_kept(now, from, hash),
            BetweenPeers::PeerStatus(status) => self.on_peer_status(now, from, status),
            // The driver handles these itself.
            BetweenPeers::Ledger { .. } | BetweenPeers::Links { .. } => {}
        }
    }

    fn on_blob_message(&mut self, now: Time, from: NodeId, message: BlobTransfer) {
        match message {
            BlobTransfer::BlobRequest { hash, offset } => {
                let answer = self.blobs.serve(hash, offset);
                self.send(from, answer);
                self.note_fetch(now, from, hash, offset);
                self.note_result_fetch(now, hash, offset);
            }
            BlobTransfer::BlobChunk { hash, offset, total, bytes } => {
                self.note_chunk(hash);
                match self.blobs.on_chunk(now, hash, offset, total, &bytes) {
                    Ok(Some(bytes)) => self.on_blob(now, from, hash, bytes),
                    Ok(None) => {}
                    // A submission that no majority stores will time out.
                    Err(error) => self.log_malformed("blob", &error),
                }
            }
            BlobTransfer::BlobMissing { hash } => {
                self.peers.on_missing(from, hash);
                self.fetch_missing_blobs(now);
            }
        }
    }
}

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod tests;
