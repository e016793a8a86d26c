//! The rules of a gate: it owns jobs, assigns their parts to datacenters, merges metrics, evaluates
//! thresholds, and ends jobs.
//!
//! The ledger contains the state that must survive failures ([`state`]): the active gates, and the
//! owner of each job. The owner compares this state with the datacenters and the time, and sends or
//! proposes what is missing (`owner.rs`). This review keeps no state of its own, so lost messages
//! are simply sent again. Metrics are acknowledged only after a majority of gates has stored them
//! (`replicas.rs`), so the next owner can continue without any loss.

#![warn(clippy::wildcard_enum_match_arm)]

mod allowance;
mod annotations;
mod audit;
mod blob_replication;
mod cancel;
mod chart_update;
mod cluster;
mod config;
mod datacenters;
mod detours;
mod export_progress;
mod federation;
mod history;
mod io;
mod owner;
mod proposals;
mod quota;
mod rates;
mod removal;
mod replicas;
mod reply;
mod request;
mod resize;
mod ring;
mod router;
mod seal;
mod serving;
mod sessions;
pub mod state;
mod statistics;
mod steering;
mod submission;
mod views;
mod voter_replacement;
mod waiting;
mod watching;
mod workflow_results;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{
    BlobHash, DatacenterId, EndStatus, Fence, Incarnation, JobId, NodeId, PartId, ProposalId,
    SplitMix, Time, Unreadable, WallTime,
};
use hyperscale_replication::Peers;
use hyperscale_replication::blobs::Blobs;
use hyperscale_results::{JobResult, stopped_by};
use hyperscale_wire::{
    BetweenPeers, BlobTransfer, GateToGate, GateToManager, ManagerToGate, Message, decode_value,
    encode_value,
};
use serde::{Deserialize, Serialize};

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
use crate::replicas::ReplicaStore;
pub use crate::reply::{Reply, RequestId};
pub use crate::request::Request;
use crate::sessions::Sessions;
use crate::state::{Applied, Entry, IdempotencyKey, State};
use crate::submission::PendingSubmission;
use crate::voter_replacement::MissingVoters;
use crate::waiting::WaitingClients;

/// A log entry with its origin, so that the proposer recognizes it even if the leader relayed it.
#[derive(Debug, Serialize, Deserialize)]
struct ProposedEntry<'a> {
    by: (NodeId, Incarnation),
    proposal: ProposalId,
    entry: std::borrow::Cow<'a, Entry>,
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
    ReadBarrier(JobId),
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
    owned_jobs: BTreeMap<JobId, OwnedJob>,
    /// Parts of unknown jobs, with the message for their managers if the ledger confirms that.
    unknown_parts: BTreeMap<(PartId, NodeId), GateToManager>,
    results: BTreeMap<JobId, Arc<JobResult>>,
    /// Ended jobs whose results were handed to the driver's history.
    stored: BTreeSet<JobId>,
    repair: Repair,
    /// Submissions that are not committed yet.
    pending: BTreeMap<IdempotencyKey, PendingSubmission>,
    submitted: RecentSubmissions,
    waiting: WaitingClients,
    missing_voters: MissingVoters,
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
            repair: Repair::default(),
            pending: BTreeMap::new(),
            submitted: RecentSubmissions::default(),
            waiting: WaitingClients::default(),
            missing_voters: MissingVoters::new(),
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
        match input {
            Input::ManagerConnected { manager } => {
                self.datacenters.connect(manager);
                self.owned_jobs.values_mut().for_each(OwnedJob::resend_all);
            }
            Input::GateConnected { gate } => self.on_gate_connected(now, gate),
            Input::Health(health) => self.peers.set_health(health),
            Input::Founded => self.peers.note_founded(),
            Input::Resumed { last_index } => self.peers.resume_at(last_index),
            Input::Certificate { ends } => self.peers.set_certificate_ends(ends),
            Input::HistoryFetched { is_done } => self.on_history_fetched(now, is_done),
            Input::Leave => self.is_leaving = true,
            Input::MemberGone { node } => self.on_member_gone(now, node),
            Input::Disconnected { node } => self.on_disconnected(now, node),
            Input::Message { from, message } => self.on_message(now, from, message),
            Input::Request { id, client, request } => self.on_request(now, id, client, request),
            Input::RequestAbandoned { id } => self.on_abandoned(id),
            Input::Committed { index, entry, proposal } => {
                self.on_committed(now, index, &entry, proposal);
            }
            Input::Refused { proposal } => self.on_refused(now, proposal),
            Input::Leadership { leads, leader } => self.on_leadership(now, leads, leader),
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
            Input::Restored { snapshot } => match decode_value(&snapshot) {
                Ok(state) => {
                    self.state = state;
                    self.peers.note_founded();
                    self.peers.note_applied(self.state.applied);
                    self.open_history_gap();
                    self.note_resized(now);
                    self.forget_steers();
                    self.note_removed();
                    self.apply_annotations();
                    self.reconcile(now);
                }
                Err(error) => self.halt(None, &error),
            },
            Input::Blob { bytes } => {
                // Before the restart, this gate may have promised to keep it for a pending entry.
                let hash = self.blobs.insert(bytes);
                self.peers.keep(now, hash);
            }
            Input::BlobStored { hash, bytes } => self.blobs.replace(hash, bytes),
            Input::Checkpoint { job, kept } => self.read_checkpoint(job, &kept),
            Input::Tick => {}
        }
        if !self.is_halted {
            self.review(now);
        }
    }

    /// The time of the next [`Input::Tick`]; `None` while idle.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let beat = (!self.peers.is_alone()).then_some(self.sessions.next_beat());
        let review = self.has_work().then_some(self.next_review);
        let electorate = self.peers.next_review().filter(|_| self.leads());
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
    pub fn takes_part(&self) -> bool {
        self.state.sessions.get(&self.config.node) == Some(&self.config.incarnation)
    }

    /// Whether a drain is complete: other gates own this gate's jobs, or it is the only voter.
    #[must_use]
    pub fn has_left(&self) -> bool {
        let is_alone = self.peers.is_only_voter();
        self.is_leaving && (is_alone || (!self.takes_part() && self.owned_jobs.is_empty()))
    }

    /// The jobs that this gate owns and has loaded, with their fencing tokens.
    pub fn owned(&self) -> impl Iterator<Item = (JobId, Fence)> + '_ {
        self.owned_jobs.iter().map(|(&job, owned)| (job, owned.fence()))
    }

    /// The owned jobs that have not ended.
    pub fn active(&self) -> impl Iterator<Item = JobId> + '_ {
        let ended = |job| self.state.jobs.get(&job).is_none_or(|job| job.ended.is_some());
        self.owned().map(|(job, _)| job).filter(move |&job| !ended(job))
    }

    fn send(&mut self, to: NodeId, message: impl Into<Message>) {
        let message: Message = message.into();
        let (to, message) = match self.datacenters.detour(to).filter(|_| message.job().is_some()) {
            Some(gate) => {
                let message = Box::new(message);
                (gate, GateToGate::PassDown { to, message }.into())
            }
            None => (to, message),
        };
        self.outputs.push(Output::Send { to, message });
    }

    fn event(&mut self, event: Event) {
        self.outputs.push(Output::Event(event));
    }

    fn log_job_ended(&mut self, job: JobId, status: &EndStatus) {
        let Some(known) = self.state.jobs.get(&job) else { return };
        let (test, started) = (known.name.clone(), known.started);
        self.event(Event::JobEnded { job, test, status: status.clone(), started });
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
        let Some(message) = self.pass_up(from, message) else { return };
        match message {
            Message::ManagerToGate(message) => self.on_manager_message(now, from, message),
            Message::GateToGate(message) => self.on_gate_message(now, from, message),
            Message::BetweenPeers(message) => self.on_peer_message(now, from, message),
            Message::BlobTransfer(message) => self.on_blob_message(now, from, message),
            Message::Delta(delta) => self.on_delta(now, from, delta),
            Message::Drain { node } => {
                if node == self.config.node {
                    self.outputs.push(Output::Leave);
                }
            }
            Message::StaleFence { subject, held } => {
                self.event(Event::Deposed { subject, held });
                self.on_deposed(subject, held);
            }
            // The driver connects to these managers itself.
            Message::Managers { .. } | Message::Letter(_) => {}
            // Not for this role; the link has already rejected them.
            Message::GateToManager(_)
            | Message::WorkerToManager(_)
            | Message::ManagerToWorker(_)
            | Message::Witness(_)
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
            ManagerToGate::PartEnded(result) => self.on_part_ended(now, from, *result),
        }
    }

    fn on_gate_message(&mut self, now: Time, from: NodeId, message: GateToGate) {
        match message {
            GateToGate::Propose { proposal, entry } => self.on_propose(from, proposal, entry),
            GateToGate::ProposalRefused { proposal } => self.on_proposal_refused(now, proposal),
            GateToGate::Copy { job, mark, changes } => {
                self.on_replica_changes(from, job, mark, &changes)
            }
            GateToGate::WholeCopy { job, mark, hash } => {
                self.on_full_replica(now, from, job, mark, hash);
            }
            GateToGate::CopyAsked { job, fence } => self.on_position_request(from, job, fence),
            GateToGate::CopyHeld { job, fence, mark } => {
                self.on_replica_position(now, from, job, fence, mark);
            }
            GateToGate::CopyWanted { job } => self.on_replica_request(now, from, job),
            GateToGate::PassDown { to, message } => self.pass_down(to, *message),
            GateToGate::PassUp { from, message } => self.on_passed_up(now, from, *message),
            GateToGate::Ask { number, question } => {
                self.on_forwarded_watch(now, from, number, &question)
            }
            GateToGate::AskDropped { number } => self.on_forwarded_watch_dropped(from, number),
            GateToGate::Answer { number, answer } => self.on_owner_response(from, number, &answer),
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
            }
            BlobTransfer::BlobChunk { hash, offset, total, bytes } => {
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

    fn on_committed(&mut self, now: Time, index: u64, bytes: &[u8], proposal: Option<ProposalId>) {
        self.peers.note_founded();
        if let Some(proposal) = proposal {
            self.proposals.note_committed(proposal);
        }
        let ProposedEntry { by, proposal, entry } = match decode_value(bytes) {
            Ok(proposed) => proposed,
            Err(error) => return self.halt(Some(index), &error),
        };
        let applied = self.state.apply(index, &entry);
        self.peers.note_applied(index);
        if applied == Applied::Changed {
            self.outputs.push(Output::Decided(audit::decision(index, &entry)));
        }
        if by == (self.config.node, self.config.incarnation) {
            self.proposals.note_own_committed(proposal);
            self.on_own_committed(proposal, &entry);
            if let Entry::JobSought { job } = &*entry {
                self.on_read_barrier(*job);
            }
        }
        self.after_applied(now, &entry, applied);
    }

    fn after_applied(&mut self, now: Time, entry: &Entry, applied: Applied) {
        match entry {
            Entry::SessionOpened { gate, .. } if applied == Applied::Changed => {
                self.event(Event::SessionOpened { gate: *gate });
                self.note_contact(now, *gate);
                self.sync_owned_jobs(now);
                self.drop_replicas();
                self.drop_blobs(now);
            }
            Entry::SessionEnded { gate, has_left, .. } if applied == Applied::Changed => {
                self.event(Event::SessionEnded { gate: *gate, has_left: *has_left });
                self.sync_owned_jobs(now);
            }
            Entry::OwnerMoved { .. } if applied == Applied::Changed => self.sync_owned_jobs(now),
            Entry::JobAccepted { job, key, .. } => {
                if applied == Applied::Changed {
                    if self.is_owner(*job) {
                        self.event(Event::JobAccepted { job: *job });
                    }
                    self.sync_owned_jobs(now);
                    self.fetch_missing_blobs(now);
                }
                self.on_accepted(key);
            }
            Entry::CancelAsked { job, by, .. } => {
                if applied == Applied::Changed {
                    self.add_job_event(now, *job, "stopping", stopped_by(by));
                }
                self.on_cancel_committed(*job, None);
                self.fail_steers(*job);
            }
            Entry::WorkflowCancelAsked { job, workflow, by } => {
                if applied == Applied::Changed {
                    let text = format!("{by} requested to stop workflow {workflow}");
                    self.add_job_event(now, *job, "workflow_stopping", text);
                }
                self.on_cancel_committed(*job, Some(*workflow));
            }
            Entry::Steered { .. } => self.on_steered(now, entry, applied),
            Entry::Marked(mark) if applied == Applied::Changed => self.on_annotated(mark),
            Entry::ThresholdBroken { job, expression, .. } if applied == Applied::Changed => {
                let text = format!("threshold `{expression}` failed, stopping the job");
                self.add_job_event(now, *job, "threshold_broken", text);
                self.fail_steers(*job);
            }
            Entry::LimitReached { job, .. } if applied == Applied::Changed => {
                let text =
                    "the job exceeded its deadline, stopping it in all datacenters".to_owned();
                self.add_job_event(now, *job, "timed_out", text);
                self.fail_steers(*job);
            }
            Entry::PartMoved { job, part, to, returned, .. } if applied == Applied::Changed => {
                self.on_part_moved(now, *job, *part, to, returned.is_some());
            }
            Entry::PartContinued { job, part, end, to, .. } if applied == Applied::Changed => {
                self.on_part_end_committed(now, *job, *part, end);
                self.on_part_continued(now, *job, to);
            }
            Entry::PartEnded { job, part, end, .. } if applied == Applied::Changed => {
                self.on_part_end_committed(now, *job, *part, end);
            }
            Entry::JobEnded { job, status, .. } if applied == Applied::Changed => {
                if self.is_owner(*job) {
                    self.log_job_ended(*job, status);
                }
                self.on_job_end_committed(now, *job);
                self.fail_steers(*job);
            }
            Entry::JobForgotten { job } => {
                self.results.remove(job);
                self.owned_jobs.remove(job);
                self.replicas.forget(*job);
                if !self.stored.remove(job) && applied == Applied::Changed {
                    self.open_history_gap();
                }
                self.has_forgotten_jobs = true;
            }
            Entry::NodeRemoved { node, by, .. } => {
                if applied == Applied::Changed {
                    // Not logged again when the ledger is replayed after a restart.
                    if self.takes_part() {
                        self.event(Event::NodeRemoved { node: *node, by: by.clone() });
                    }
                    self.sync_owned_jobs(now);
                }
                self.note_removed();
                self.note_resized(now);
            }
            Entry::Resized { .. } => self.note_resized(now),
            Entry::HistoryImported { gate, .. } => {
                if *gate != self.config.node {
                    self.open_history_gap();
                }
            }
            Entry::SessionOpened { .. }
            | Entry::SessionEnded { .. }
            | Entry::OwnerMoved { .. }
            | Entry::StartAsked { .. }
            | Entry::PartMoved { .. }
            | Entry::PartContinued { .. }
            | Entry::JobStarted { .. }
            | Entry::ThresholdBroken { .. }
            | Entry::LimitReached { .. }
            | Entry::PartEnded { .. }
            | Entry::JobEnded { .. }
            | Entry::Marked(_)
            | Entry::JobSought { .. } => {}
        }
    }

    /// Always false while this gate is catching up.
    fn is_owner(&self, job: JobId) -> bool {
        let owner = self.state.jobs.get(&job).map(|job| job.gate);
        self.takes_part() && owner == Some(self.config.node)
    }
}

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod tests;
