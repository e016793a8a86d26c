//! Tasks of a job's owner: parts, metrics, thresholds, completion, and events.

mod account;
mod clock;
mod datacenter_sync;
mod decide;
mod ending;
mod evidence;
mod export;
mod live_view;
mod loss;
mod parts;
mod report_events;
mod result;
mod shortage;
mod thresholds;
mod work_pools;

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{
    BlobHash, Fence, JobClock, JobId, NodeId, PartId, PartIndex, ProgressSeq, Time, WorkflowIndex,
};
use hyperscale_plan::{DecodePlanError, Plan, Secrets};
use hyperscale_results::{EventRecord, ThresholdView};
use hyperscale_wire::{
    Gap, GateToManager, Message, PartReport, PartResult, ReplicaPosition, Revision, RowsUsed,
    WorkflowState,
};

use self::export::Exporting;
use crate::Gate;
use crate::blob_replication::BlobReplication;
use crate::io::{Event, Output};
use crate::rates::RateTracker;
use crate::replicas::{Acknowledgment, Change, Checkpoint, EVENTS_MAX, Replication, keep_event};
use crate::seal::open;
use crate::state::{Entry, Job, LeftOut, Loss};
use crate::statistics::Statistics;
use crate::watching::{WatchRequest, Watcher};

/// Windows that a live view shows.
const RECENT_WINDOWS: usize = 60;

/// Kind of the event for a workflow's end in one datacenter.
const WORKFLOW_ENDED: &str = "workflow_ended";

/// The owner's state of a job, in addition to the ledger.
#[derive(Debug)]
pub(crate) struct OwnedJob {
    fence: Fence,
    plan: Arc<Plan>,
    /// Set to the reason if the plan is lost or unreadable, which ends the job.
    lost: Option<String>,
    secrets: Secrets,
    statistics: Statistics,
    rates: RateTracker,
    /// Additions to metrics, events, and reports since the last checkpoint.
    changes: Vec<Change>,
    pub(crate) replication: Replication,
    parts: Vec<PartProgress>,
    /// Job time since which each threshold has been failing.
    failing_since: Vec<Option<Duration>>,
    thresholds: Vec<ThresholdView>,
    events: VecDeque<EventRecord>,
    last_event: u64,
    /// Number of load changes that already have an event.
    steers: usize,
    watchers: Vec<(Watcher, WatchRequest)>,
    next_push: Time,
    next_evaluation: Time,
    next_checkpoint: Time,
    /// The job's clock, as reported by a datacenter.
    job_time: Option<JobClock>,
    /// When this process took over the job.
    owned_since: Time,
    exporting: Exporting,
    /// The reason, in a copy that is ended without the metrics that are still to come.
    cut_short: Option<String>,
    pub(crate) ending: Option<Ending>,
}

/// The entry that ends a job, which waits until the result is replicated.
#[derive(Debug)]
pub(crate) struct Ending {
    entry: Entry,
    pub(crate) replication: BlobReplication,
}

#[derive(Debug, Default)]
struct PartProgress {
    is_accepted: bool,
    /// Start of the wait for its acceptance.
    asked_since: Option<Time>,
    /// Highest offset that its datacenter has requested of each blob of the plan.
    fetched: BTreeMap<BlobHash, u64>,
    fetched_at: Option<Time>,
    /// Since when a majority of gates has lost its datacenter.
    lost_since: Option<Time>,
    /// Since when its datacenter has been known to have a ledger without it.
    unknown_since: Option<Time>,
    /// The loss of its datacenter that was last announced.
    loss: Option<Loss>,
    /// Since when its datacenter has had no workers, and whether that was announced.
    without_workers: Option<(Time, bool)>,
    /// The last messages about the other parts, and when they were sent.
    aligned: (Time, Vec<GateToManager>),
    /// Set if a new leader or owner has taken over, until an offer is accepted again.
    needs_offer: bool,
    /// Peak numbers of workers and cores.
    most: (u32, u32),
    /// Time of the last command that is not confirmed yet.
    commanded_at: Option<Time>,
    report: Option<PartReport>,
    last_seq: (Fence, ProgressSeq),
    /// The reported end, and the manager that sent it.
    reported_end: Option<(PartResult, NodeId)>,
    /// When its end was committed, or new metrics arrived. The wait for the rest runs from then.
    advanced_at: Option<Time>,
}

impl PartProgress {
    /// A part that replaces one in another datacenter.
    fn moved() -> Self {
        Self { needs_offer: true, ..Self::default() }
    }

    /// Whether its datacenter has applied this version of the load changes.
    fn is_steered(&self, version: u64) -> bool {
        self.report.as_ref().map_or(0, |report| report.steered) >= version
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
            Change::Delta(_)
            | Change::Event(_)
            | Change::Steers(_)
            | Change::Periods { .. }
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

    pub(crate) fn take_counted(&mut self) -> Vec<Acknowledgment> {
        self.statistics.take_acknowledgments()
    }

    pub(crate) fn forget_watcher(&mut self, watcher: &Watcher) {
        self.watchers.retain(|(known, _)| known != watcher);
    }

    pub(crate) fn forget_watchers_of(&mut self, gate: NodeId) {
        self.watchers.retain(|(watcher, _)| !watcher.is_of(gate));
    }

    pub(crate) fn resend_all(&mut self) {
        self.parts.iter_mut().for_each(|part| part.commanded_at = None);
    }

    /// Prepares for a new leader. `concerned` yields a flag for each part, in order.
    pub(crate) fn offer_again(&mut self, concerned: impl Iterator<Item = bool>) {
        for (part, is_concerned) in self.parts.iter_mut().zip(concerned) {
            part.needs_offer |= is_concerned;
        }
        self.replication.withdraw_acknowledgments();
        self.statistics.acknowledge_again();
    }

    pub(crate) fn add_job_event(&mut self, at: Duration, kind: &str, text: String) {
        self.statistics.is_dirty = true;
        self.last_event += 1;
        let event =
            EventRecord { id: self.last_event, at_ms: millis(at), kind: kind.to_owned(), text };
        self.changes.push(Change::Event(event.clone()));
        keep_event(&mut self.events, event);
    }

    /// Adds an event, unless one with the same time and text exists.
    pub(crate) fn add_job_event_once(&mut self, at: Duration, kind: &str, text: String) {
        if !self.events.iter().any(|event| event.at_ms == millis(at) && event.text == text) {
            self.add_job_event(at, kind, text);
        }
    }

    fn rows(&self, job: &Job) -> Vec<RowsUsed> {
        (self.parts.iter().zip(&job.parts))
            .flat_map(|(owned, (_, end))| match (end, &owned.report) {
                (Some(end), _) => end.rows.clone(),
                (None, Some(report)) => report.rows.clone(),
                (None, None) => Vec::new(),
            })
            .collect()
    }

    fn gaps(&self, job: &Job) -> Vec<Gap> {
        (self.parts.iter().zip(&job.parts))
            .flat_map(|(owned, (_, end))| match (end, &owned.report) {
                (Some(end), _) => end.gaps.clone(),
                (None, Some(report)) => report.gaps.clone(),
                (None, None) => Vec::new(),
            })
            .collect()
    }
}

/// Whether some workflow waits for cores and none sends load.
fn are_queued<'a>(reports: impl Iterator<Item = &'a PartReport>) -> bool {
    let states = reports.flat_map(|report| {
        report.workflows.iter().map(|workflow| {
            let waits = report.share.is_resuming && workflow.state == WorkflowState::Running;
            if waits { &WorkflowState::Ready } else { &workflow.state }
        })
    });
    let states: Vec<&WorkflowState> = states.collect();
    states.contains(&&WorkflowState::Ready) && !states.contains(&&WorkflowState::Running)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Gate {
    /// Takes ownership of a job, resuming from its replica. False if the plan has not arrived yet.
    pub(crate) fn load_job(&mut self, now: Time, job: JobId, fence: Fence) -> bool {
        let Some(state) = self.state.jobs.get(&job) else { return true };
        let Some(bytes) = self.blobs.get(state.plan) else { return false };
        let plan = Plan::from_bytes(bytes).map_err(|error| {
            let DecodePlanError::Older { found } = error else { return error.to_string() };
            format!(
                "the job was still running when the gate was upgraded from data format {found}, and \
                 cannot continue; submit the test again"
            )
        });
        self.load_job_with_plan(now, job, fence, plan);
        true
    }

    /// Takes ownership of a job. If `plan` is an error, the job fails with that reason.
    pub(crate) fn load_job_with_plan(
        &mut self,
        now: Time,
        job: JobId,
        fence: Fence,
        plan: Result<Plan, String>,
    ) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let (plan, lost) = match plan {
            Ok(plan) => (Arc::new(plan), None),
            Err(why) => (Arc::new(Plan::lost(&state.name, 0)), Some(why)),
        };
        let mut keys = std::iter::once(&self.config.secret_key).chain(&self.config.own_key);
        let secrets =
            keys.find_map(|key| open(key, job, &state.sealed).ok()).unwrap_or_else(|| {
                let error = "they were encrypted with another cluster key".to_owned();
                self.outputs
                    .push(Output::Event(Event::Malformed { what: "sealed secrets", error }));
                Secrets::default()
            });
        let known = self.replicas.take(job);
        let is_new = known.is_none();
        let Checkpoint { statistics, events, last_event, steers, reports, exported, .. } =
            known.unwrap_or_else(|| Checkpoint::empty(self.config.window));
        // Watchers may have received events after the checkpoint, so their IDs are skipped.
        let last_event = if is_new { 0 } else { last_event.saturating_add(EVENTS_MAX as u64) };
        let mut statistics = statistics.into_owned();
        // The previous owner may have shown metrics that it had not replicated yet.
        let ahead = if is_new { Duration::ZERO } else { self.config.checkpoint };
        let exported = exported.filter(|_| self.peers.revision() >= Revision::RECOVERY);
        let exporting = Exporting::taken_over(exported, statistics.complete_until() + ahead);
        // Any earlier acknowledgment may have been lost.
        statistics.acknowledge_again();
        let mut reports = (reports.into_iter().zip(0..))
            .map(|(report, part)| report.filter(|_| !state.is_replaced(PartIndex(part))));
        let mut owned = OwnedJob {
            fence,
            statistics,
            rates: RateTracker::default(),
            changes: Vec::new(),
            replication: Replication::new(is_new),
            parts: (state.parts.iter())
                // The leader may know the part but lack its secrets, and may still report to the
                // previous owner.
                .map(|_| {
                    let report: Option<PartReport> = reports.next().flatten();
                    PartProgress {
                        needs_offer: !is_new || !secrets.is_empty(),
                        // Reports of a deposed leader stay rejected.
                        last_seq: report
                            .as_ref()
                            .map_or_else(Default::default, |r| (r.fence, r.seq)),
                        report,
                        ..PartProgress::default()
                    }
                })
                .collect(),
            secrets,
            failing_since: vec![None; plan.thresholds.len()],
            thresholds: Vec::new(),
            events: events.into_owned(),
            last_event,
            steers,
            watchers: Vec::new(),
            next_push: now,
            next_evaluation: now,
            // At once, so that watchers see nothing that a restart would lose.
            next_checkpoint: now,
            job_time: None,
            owned_since: now,
            exporting,
            cut_short: None,
            ending: None,
            plan,
            lost,
        };
        let names: Vec<&str> =
            state.parts.iter().map(|(target, _)| target.datacenter.as_str()).collect();
        if is_new {
            owned.add_job_event(
                Duration::ZERO,
                "accepted",
                format!("accepted for {}", names.join(", ")),
            );
            for LeftOut { datacenter, why } in &state.left_out {
                let text = format!("{datacenter} was left out: {why}");
                owned.add_job_event(Duration::ZERO, "datacenter", text);
            }
        }
        self.owned_jobs.insert(job, owned);
        if !is_new {
            self.taken_over(job, fence);
        }
    }

    /// Whether a job waits for cores, according to the reports here or in the replica.
    pub(crate) fn is_queued(&self, job: JobId) -> bool {
        match (self.owned_jobs.get(&job), self.replicas.get(job)) {
            (Some(owned), _) => are_queued(owned.parts.iter().filter_map(|p| p.report.as_ref())),
            (None, Some(replica)) => are_queued(replica.reports.iter().flatten()),
            (None, None) => false,
        }
    }

    fn elapsed(&self, now: Time, job: JobId) -> Duration {
        let started = self.state.jobs.get(&job).and_then(|job| job.started);
        let told = self.owned_jobs.get(&job).and_then(|owned| owned.job_time);
        match (started, told) {
            (Some(_), Some(told)) => told.read(now),
            // Falls back to the wall clock, which may differ from the datacenter's.
            (Some(started), None) => self.since(now, started),
            (None, _) => Duration::ZERO,
        }
    }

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
            let started = state.started.unwrap_or(steer.at);
            let at = Duration::from_millis(steer.at.0.saturating_sub(started.0));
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
        for (part, known) in (0..).map(PartIndex).zip(&mut owned.parts) {
            if state.is_replaced(part) {
                known.report = None;
            }
        }
        if state.started.is_none() {
            owned.job_time = None;
        }
    }

    fn part_progress_mut(&mut self, part: PartId) -> Option<&mut PartProgress> {
        self.owned_jobs.get_mut(&part.job)?.parts.get_mut(usize::from(part.part.0))
    }

    /// Whether a timed review is needed.
    pub(crate) fn has_work(&self) -> bool {
        !self.owned_jobs.is_empty()
            || !self.state.jobs.is_empty()
            || self.has_forgotten_jobs
            || !self.pending.is_empty()
            || !self.waiting.is_empty()
            || (self.proposals.leader().is_some() && !self.takes_part())
            || self.has_unlinked_session()
    }

    /// Sends and proposes whatever is missing.
    pub(crate) fn review(&mut self, now: Time) {
        self.send_heartbeats(now);
        self.review_datacenters(now);
        self.review_sessions(now);
        self.review_missing_voters(now);
        self.review_electorate(now);
        self.review_takeovers(now);
        let jobs: Vec<JobId> = self.owned_jobs.keys().copied().collect();
        for job in &jobs {
            self.checkpoint(now, *job);
            self.review_replicas(now, *job);
            self.review_job(now, *job);
        }
        self.review_pending(now);
        self.review_waiting(now);
        self.review_unknown(now);
        self.keep_results();
        self.review_history(now);
        self.drop_ended_jobs(now);
        self.forget_old_jobs(now);
        let has_forgotten_jobs =
            self.next_review <= now && std::mem::take(&mut self.has_forgotten_jobs);
        if has_forgotten_jobs || self.peers.has_expired(now) {
            self.drop_blobs(now);
        }
        self.blobs.tick(now);
        let wanted: Vec<(NodeId, Message)> = self.blobs.drain().collect();
        wanted.into_iter().for_each(|(to, message)| self.send(to, message));
        let steps = [self.config.push, self.config.judge, self.config.checkpoint];
        let step = steps.into_iter().min().unwrap_or(self.config.resend);
        if self.next_review <= now {
            self.next_review = now + step;
        }
    }

    fn review_job(&mut self, now: Time, job: JobId) {
        self.note_steers(job);
        let Some(state) = self.state.jobs.get(&job) else { return };
        if state.ended.is_none() {
            let parts = u16::try_from(state.parts.len()).unwrap_or(u16::MAX);
            for part in 0..parts {
                self.review_part(now, PartId { job, part: PartIndex(part) });
                self.review_workers(now, PartId { job, part: PartIndex(part) });
            }
            self.sync_datacenters(now, job);
            self.review_reach(now, job);
            self.judge(now, job);
            self.review_deadline(now, job);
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
                Some(_) => self.follow_parts(job),
            }
        }
        self.drop_replicas();
        self.answer_committed_requests();
    }
}
