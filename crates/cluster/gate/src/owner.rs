//! The state that the owner of a job keeps in addition to the ledger.
//!
//! The submodules have the owner's tasks:
//!
//! | Task | Modules |
//! |---|---|
//! | Load a job after its acceptance or a takeover | `loading` |
//! | Offer, start, stop, and give up its parts | `parts`, `decide`, `commands`, `loss`, `best_effort`, `attachments` |
//! | Process what the datacenters send | `reports`, `report_events`, `batches`, `last_active` |
//! | Keep the datacenters in step | `datacenter_sync`, `work_pools` |
//! | Serve watchers and outputs | `live_view`, `charts`, `export` |
//! | Collect the record, which the analysis judges | `record`, `periods` |
//! | End the job | `director`, `cleanup`, `ending`, `result`, `publishing` |

mod attachments;
mod batches;
mod best_effort;
mod charts;
mod cleanup;
mod commands;
mod datacenter_sync;
mod decide;
mod director;
mod ending;
mod export;
mod last_active;
mod live_view;
mod loading;
mod loss;
mod parts;
mod periods;
mod placement_notes;
mod publishing;
mod record;
mod report_events;
mod reports;
mod result;
mod work_pools;

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_analysis::{RateTracker, RecentSummaries};
use hyperscale_model::{
    BlobHash, Fence, JobClock, JobId, NodeId, PartId, PartIndex, ProgressSeq, Time, WorkflowIndex,
};
use hyperscale_plan::{Plan, Secrets};
use hyperscale_record::{Statistics, ThresholdHistory};
use hyperscale_results::{EventRecord, ThresholdView, millis};
use hyperscale_wire::{
    GateToManager, PartReport, PartResult, ReplicaPosition, StoredProgress, WorkflowState,
};

use self::attachments::MissingAttachments;
use self::cleanup::CleanupSearch;
use self::export::Exporting;
use self::publishing::Ending;
use crate::Gate;
use crate::plan_error::PlanUnavailable;
use crate::replicas::{Change, Checkpoint, Replication, keep_event};
use crate::state::Loss;
use crate::watching::{WatchRequest, Watcher};

/// Kind of the event for a workflow's end in one datacenter.
const WORKFLOW_ENDED: &str = "workflow_ended";

/// The owner's state of a job, in addition to the ledger.
#[derive(Debug)]
pub(crate) struct OwnedJob {
    id: JobId,
    fence: Fence,
    plan: Arc<Plan>,
    /// Set to the reason if the plan is lost or unreadable, which ends the job.
    plan_error: Option<PlanUnavailable>,
    secrets: Secrets,
    statistics: Statistics,
    rates: RateTracker,
    recent: RecentSummaries,
    /// Additions to metrics, events, and reports since the last checkpoint.
    changes: Vec<Change>,
    pub(crate) replication: Replication,
    parts: Vec<PartProgress>,
    thresholds: Vec<ThresholdView>,
    threshold_history: Vec<ThresholdHistory>,
    events: VecDeque<EventRecord>,
    last_event: u64,
    /// Number of load changes that already have an event.
    steers: usize,
    watchers: Vec<(Watcher, WatchRequest)>,
    next_push: Time,
    /// The job time of the last update to watchers.
    last_push: Duration,
    next_evaluation: Time,
    next_checkpoint: Time,
    /// The job's clock, as reported by a datacenter.
    job_time: Option<JobClock>,
    /// When this process took over the job.
    owned_since: Time,
    /// Start of the wait for the next command of the job's director.
    director_silent_since: Time,
    exporting: Exporting,
    missing_attachments: MissingAttachments,
    pub(crate) ending: Option<Ending>,
}

/// What the owner knows about one part of its job, and what it has sent to the part's datacenter.
#[derive(Debug, Clone, Default)]
struct PartProgress {
    is_accepted: bool,
    /// Start of the wait for its acceptance.
    asked_since: Option<Time>,
    /// Highest offset that its datacenter has requested of each blob of the plan.
    fetched: BTreeMap<BlobHash, u64>,
    fetched_at: Option<Time>,
    /// Since when this owner has known that its datacenter does not respond.
    silent_since: Option<Time>,
    /// Since when a majority of gates has lost its datacenter.
    lost_since: Option<Time>,
    /// Since when its datacenter has been known to have a ledger without it.
    unknown_since: Option<Time>,
    /// The loss of its datacenter that was last announced.
    loss: Option<Loss>,
    /// Set while its datacenter has no workers that can run the plan.
    without_workers: Option<WorkerWait>,
    /// The last messages that informed it about the other parts.
    sync_messages: Vec<GateToManager>,
    /// When those messages were sent.
    synced_at: Time,
    /// Set if a new leader or owner has taken over, until an offer is accepted again.
    needs_offer: bool,
    peak_workers: u32,
    peak_cores: u32,
    /// Time of the last command that is not confirmed yet.
    commanded_at: Option<Time>,
    /// Set if the leader has refused the latest offer for now: the earliest time for the next one.
    next_offer_at: Option<Time>,
    report: Option<PartReport>,
    /// Set if this owner has received `report` itself. One from a replica may not be the latest.
    has_direct_report: bool,
    /// The leader's fencing token and the sequence number of the latest report, which order
    /// reports.
    last_seq: (Fence, ProgressSeq),
    /// The reported end, and the manager that sent it.
    reported_end: Option<(PartResult, NodeId)>,
    /// When its end was committed, or new metrics arrived. The wait for the rest runs from then.
    advanced_at: Option<Time>,
    cleanup_search: CleanupSearch,
    /// What each workflow last waited for, by its position in the plan. Final reports omit that.
    wait_reasons: BTreeMap<usize, String>,
}

/// A period in which a part's datacenter has no workers.
#[derive(Debug, Clone)]
struct WorkerWait {
    since: Time,
    is_announced: bool,
}

impl PartProgress {
    /// A part that replaces one in another datacenter.
    fn moved() -> Self {
        Self { needs_offer: true, ..Self::default() }
    }

    /// Whether its datacenter has applied this version of the load changes.
    fn is_steered(&self, version: u64) -> bool {
        self.report.as_ref().map_or(0, |report| report.steering_version) >= version
    }

    /// Whether a workflow may still run there, as far as is known.
    fn runs(&self, workflow: WorkflowIndex) -> bool {
        let report = self.report.as_ref();
        let known = report.and_then(|report| report.workflows.get(usize::from(workflow.0)));
        known.is_none_or(|workflow| !matches!(workflow.state, WorkflowState::Ended(_)))
    }
}

impl OwnedJob {
    pub(crate) const fn fence(&self) -> Fence {
        self.fence
    }

    pub(crate) const fn owned_since(&self) -> Time {
        self.owned_since
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The latest report of a part.
    pub(crate) fn report(&self, part: usize) -> Option<&PartReport> {
        self.parts.get(part)?.report.as_ref()
    }

    /// The job's deadline, plus the largest total extension that a datacenter has granted.
    fn deadline(&self) -> Duration {
        let granted = self.reports().map(|report| report.scheduling.deadline_extension());
        self.plan.run.deadline + granted.max().unwrap_or(Duration::ZERO)
    }

    fn note_advance(&mut self, now: Time, part: PartIndex) {
        if let Some(part) = self.parts.get_mut(usize::from(part.0)) {
            part.advanced_at = Some(now);
        }
    }

    /// All state that must survive the loss of this gate.
    pub(crate) fn checkpoint(&self) -> Checkpoint<'_> {
        Checkpoint {
            mark: ReplicaPosition { fence: self.fence, position: self.replication.position() },
            statistics: Cow::Borrowed(&self.statistics),
            events: Cow::Borrowed(&self.events),
            last_event: self.last_event,
            steers: self.steers,
            reports: self.parts.iter().map(|part| part.report.clone()).collect(),
            exported: self.exporting.claimed,
        }
    }

    /// Turns the job into a replica when another gate owns it. Also returns its watchers.
    pub(crate) fn into_replica(self) -> (Checkpoint<'static>, Vec<Watcher>) {
        let checkpoint = Checkpoint {
            mark: ReplicaPosition { fence: self.fence, position: self.replication.position() },
            statistics: Cow::Owned(self.statistics),
            events: Cow::Owned(self.events),
            last_event: self.last_event,
            steers: self.steers,
            reports: self.parts.into_iter().map(|part| part.report).collect(),
            exported: self.exporting.claimed,
        };
        (checkpoint, self.watchers.into_iter().map(|(watcher, _)| watcher).collect())
    }

    /// Queues a part's report for the next checkpoint, replacing earlier ones: a job that is paused
    /// for hours reports every second without triggering a checkpoint.
    fn queue_report(&mut self, report: &PartReport) {
        self.changes.retain(|change| match change {
            Change::Report(known) => known.part != report.part,
            Change::Batch(_)
            | Change::Event(_)
            | Change::Steers(_)
            | Change::Periods { .. }
            | Change::LastActive { .. }
            | Change::Exported(_) => true,
        });
        self.changes.push(Change::Report(Box::new(report.clone())));
    }

    /// The changes since the last checkpoint, if it is time for the next.
    pub(crate) fn take_changes(&mut self, now: Time, every: Duration) -> Option<Vec<Change>> {
        let is_ending = self.parts.iter().any(|part| part.reported_end.is_some());
        if !self.statistics.is_dirty || (now < self.next_checkpoint && !is_ending) {
            return None;
        }
        self.next_checkpoint = now + every;
        self.statistics.is_dirty = false;
        Some(std::mem::take(&mut self.changes))
    }

    /// Reports that wait for the next checkpoint.
    #[cfg(test)]
    pub(crate) fn kept_reports(&self) -> usize {
        self.changes.iter().filter(|change| matches!(change, Change::Report(_))).count()
    }

    pub(crate) fn take_counted(&mut self) -> Vec<StoredProgress> {
        self.statistics.take_acknowledgments()
    }

    pub(crate) fn forget_watcher(&mut self, watcher: &Watcher) {
        self.watchers.retain(|(known, _)| known != watcher);
    }

    pub(crate) fn forget_watchers_of(&mut self, gate: NodeId) {
        self.watchers.retain(|(watcher, _)| !watcher.is_of(gate));
    }

    /// Lets the next review send commands without waiting for the responses to earlier ones.
    pub(crate) fn resend_all(&mut self) {
        for part in &mut self.parts {
            part.commanded_at = None;
        }
    }

    /// Prepares for a new leader. `concerned` yields a flag for each part, in order.
    pub(crate) fn offer_again(&mut self, concerned: impl Iterator<Item = bool>) {
        for (part, is_concerned) in self.parts.iter_mut().zip(concerned) {
            if is_concerned {
                part.needs_offer = true;
                part.next_offer_at = None;
            }
        }
        self.replication.withdraw_acknowledgments();
        self.statistics.acknowledge_again();
    }

    /// Adds an event, which watchers and the result show. `at` is a job time.
    pub(crate) fn add_job_event(&mut self, at: Duration, kind: &str, text: String) {
        self.add_event(self.next_event(at, kind, text));
    }

    fn next_event(&self, at: Duration, kind: &str, text: String) -> EventRecord {
        EventRecord::new(self.last_event + 1, millis(at), kind, text)
    }

    fn add_event(&mut self, event: EventRecord) {
        self.statistics.is_dirty = true;
        self.last_event = event.id;
        self.changes.push(Change::Event(event.clone()));
        keep_event(&mut self.events, event);
    }

    /// Adds an event, unless one with the same time and text exists.
    pub(crate) fn add_job_event_once(&mut self, at: Duration, kind: &str, text: String) {
        if !self.events.iter().any(|event| event.at_ms == millis(at) && event.text == text) {
            self.add_job_event(at, kind, text);
        }
    }
}

/// Whether some workflow waits for cores and none sends load.
fn are_queued<'a>(reports: impl Iterator<Item = &'a PartReport>) -> bool {
    let states = reports.flat_map(|report| {
        report.workflows.iter().map(|workflow| {
            let waits = report.scheduling.is_resuming && workflow.state == WorkflowState::Running;
            if waits { &WorkflowState::Ready } else { &workflow.state }
        })
    });
    let states: Vec<&WorkflowState> = states.collect();
    states.contains(&&WorkflowState::Ready) && !states.contains(&&WorkflowState::Running)
}

impl Gate {
    /// Whether a job waits for cores, according to the reports here or in the replica.
    pub(crate) fn is_queued(&self, job: JobId) -> bool {
        match (self.owned_jobs.get(&job), self.replicas.get(job)) {
            (Some(owned), _) => are_queued(owned.reports()),
            (None, Some(replica)) => are_queued(replica.reports.iter().flatten()),
            (None, None) => false,
        }
    }

    /// The job time: the time since the job started, including waits and pauses.
    pub(crate) fn elapsed(&self, now: Time, job: JobId) -> Duration {
        let started = self.state.jobs.get(&job).and_then(|job| job.started);
        let reported = self.owned_jobs.get(&job).and_then(|owned| owned.job_time);
        match (started, reported) {
            (Some(_), Some(reported)) => reported.read(now),
            (Some(started), None) => {
                self.replicas.correct_job_time(now, job, self.since(now, started))
            }
            (None, _) => Duration::ZERO,
        }
    }

    /// Adds an event at the current job time. Does nothing unless this gate owns the job.
    pub(crate) fn add_job_event(&mut self, now: Time, job: JobId, kind: &str, text: String) {
        let at = self.elapsed(now, job);
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.add_job_event(at, kind, text);
        }
    }

    /// Adds an event for each load change that has none, such as one committed during a takeover.
    fn note_steers(&mut self, job: JobId) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        for (_, steer) in state.steers.iter().skip(owned.steers) {
            let at = steer.job_time(state.started);
            let text = steer.in_words(&owned.plan);
            owned.add_job_event(at, steer.kind(), text);
        }
        if owned.steers < state.steers.len() {
            owned.steers = state.steers.len();
            let steers = owned.steers;
            owned.changes.push(Change::Steers(steers));
        }
    }

    /// Sends a load change to the job's datacenters at once.
    pub(crate) fn steer_parts(&mut self, now: Time, job: JobId) {
        self.note_steers(job);
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.resend_all();
            owned.next_push = now;
        }
    }

    /// Tracks newly added parts, and drops the reports of the parts that they replace.
    fn follow_parts(&mut self, job: JobId) {
        let (Some(state), Some(owned)) = (self.state.jobs.get(&job), self.owned_jobs.get_mut(&job))
        else {
            return;
        };
        owned.parts.resize_with(state.parts.len(), PartProgress::moved);
        for (part, progress) in (0..).map(PartIndex).zip(&mut owned.parts) {
            if state.is_replaced(part) {
                progress.report = None;
            }
        }
        if state.started.is_none() {
            owned.job_time = None;
        }
    }

    fn part_progress_mut(&mut self, part: PartId) -> Option<&mut PartProgress> {
        self.owned_jobs.get_mut(&part.job)?.parts.get_mut(usize::from(part.part.0))
    }

    /// Takes the next steps for one owned job, and updates its watchers.
    pub(crate) fn review_job(&mut self, now: Time, job: JobId) {
        self.note_steers(job);
        let Some(state) = self.state.jobs.get(&job) else { return };
        if state.ended.is_none() {
            let parts = u16::try_from(state.parts.len()).unwrap_or(u16::MAX);
            self.review_attachments(now, job);
            for part in 0..parts {
                self.review_part(now, PartId { job, part: PartIndex(part) });
                self.review_workers(now, PartId { job, part: PartIndex(part) });
            }
            self.sync_datacenters(now, job);
            self.review_reach(now, job);
            self.review_thresholds(now, job);
            self.review_deadline(now, job);
            self.review_director(now, job);
            self.review_completion(now, job);
        }
        self.update_watchers(now, job);
    }

    /// Catches up on the effects of the entries that a snapshot has replaced.
    pub(crate) fn reconcile(&mut self, now: Time) {
        self.sync_owned_jobs(now);
        let owned: Vec<JobId> = self.owned_jobs.keys().copied().collect();
        for job in owned {
            match self.state.jobs.get(&job) {
                None => {
                    self.owned_jobs.remove(&job);
                    self.forget_replicas(job);
                }
                Some(state) if state.ended.is_some() => self.on_job_end_committed(now, job),
                Some(state) => {
                    if !state.direction.is_unused() {
                        self.on_directed(now, job);
                    }
                    self.follow_parts(job);
                }
            }
        }
        self.drop_replicas();
        self.answer_committed_requests(now);
    }
}
