//! Handles what datacenters send about their parts: responses to offers, and reports.
//!
//! A *part* is the share of a job that runs in one datacenter. An *attempt* is one run of a piece
//! of that load on a worker, which sends its metrics as numbered *deltas*. A response to an offer
//! repeats the owner's fencing token (`fence`), whereas a report carries that of the datacenter's
//! leader.

use std::time::Duration;

use hyperscale_analysis::Timeline;
use hyperscale_model::{
    AttemptId, BlobHash, DeltaSeq, EndStatus, FailureCause, Fence, JobClock, JobId, NodeId, PartId,
    Pressure, Time,
};
use hyperscale_results::EventRecord;
use hyperscale_wire::{
    GateToManager, PartReport, PartResult, RefusePart, StopMode, StopReason, StoredProgress,
    WorkflowState,
};

use crate::io::Event;
use crate::owner::PartProgress;
use crate::owner::cleanup::report_before_cleanup;
use crate::owner::report_events::{ReportEvent, events_between, has_new_end};
use crate::state::{Entry, PartEnd};
use crate::{Gate, JobChange, ProposalSubject};

/// Limit for the delay that a manager asks for when it refuses an offer.
const OFFER_DELAY_MAX: Duration = Duration::from_secs(30);

impl Gate {
    pub(crate) fn on_part_accepted(&mut self, now: Time, part: PartId, fence: Fence) {
        let Some(state) = self.state.jobs.get(&part.job) else { return };
        if state.fence != fence {
            return; // The response to a previous owner's offer.
        }

        let name = state.target(part.part).map(|target| target.datacenter.clone());
        let Some(progress) = self.part_progress_mut(part) else { return };
        if progress.needs_offer {
            progress.needs_offer = false;
            progress.commanded_at = None;
        }

        if !progress.is_accepted {
            progress.is_accepted = true;
            progress.commanded_at = None;
            progress.next_offer_at = None;
            let took = progress.asked_since.map(|since| now.since(since));
            if let Some((name, took)) = name.zip(took) {
                self.on_dispatched(now, &name, took);
                let text = format!("{name} accepted its part");
                self.add_job_event(now, part.job, "part_accepted", text);
            }
        }
    }

    pub(crate) fn on_part_refused(
        &mut self,
        now: Time,
        part: PartId,
        fence: Fence,
        why: RefusePart,
    ) {
        let Some(state) = self.state.jobs.get(&part.job).filter(|job| job.fence == fence) else {
            return;
        };

        match why {
            RefusePart::BadPlan { message } => {
                if state.ended.is_none() {
                    let cause = FailureCause::Placement { reasons: vec![message] };
                    self.end_part(now, part, PartEnd::new(EndStatus::Failed { cause }));
                }
            }
            // The part is offered again later, to the leader at that time.
            RefusePart::NotLeader { .. } => {}
            RefusePart::NotReady { retry_after } => {
                // An accepted part gets no delay, because that would also hold back a stop.
                if let Some(progress) = self.part_progress_mut(part)
                    && !progress.is_accepted
                {
                    progress.next_offer_at = Some(now + retry_after.min(OFFER_DELAY_MAX));
                }
            }
            // The datacenter has lost the ledger that had the part, so the part will be given up.
            RefusePart::Unknown => {
                if let Some(progress) = self.part_progress_mut(part) {
                    progress.unknown_since.get_or_insert(now);
                }
            }
        }
    }

    /// Counts a blob request as progress of the parts offered to that datacenter.
    pub(crate) fn note_fetch(&mut self, now: Time, from: NodeId, hash: BlobHash, offset: u64) {
        for (job, owned) in &mut self.owned_jobs {
            let Some(state) = self.state.jobs.get(job) else { continue };
            let waiting =
                owned.parts.iter_mut().zip(&state.parts).filter(|(progress, (target, end))| {
                    let leader = self.datacenters.known_leader(&target.datacenter);
                    !progress.is_accepted
                        && end.is_none()
                        && leader.is_some_and(|leader| leader.node == from)
                });

            for (progress, _) in waiting {
                if hash != state.plan && !owned.plan.blobs().contains(&hash) {
                    continue;
                }
                // A repeated offset is not progress: the responses are being lost.
                let furthest = progress.fetched.get(&hash);
                if furthest.is_none_or(|furthest| offset > *furthest) {
                    progress.fetched.insert(hash, offset);
                    progress.fetched_at = Some(now);
                }
            }
        }
    }

    /// Handles a leader's report about its part, and proposes the job's start if the report shows
    /// it.
    pub(crate) fn on_report(&mut self, now: Time, from: NodeId, report: PartReport) {
        let PartId { job, part } = report.part;
        self.stop_abandoned_part(now, from, report.part);
        self.answer_inquiries(from, &report);

        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        let Some(progress) = owned.parts.get(usize::from(part.0)) else { return };
        // A part in another datacenter has taken over this share, and only its reports count.
        if state.is_replaced(part) {
            return;
        }

        // Reports can arrive twice, out of order, or from a deposed leader.
        if (report.fence, report.seq) <= progress.last_seq {
            let (held, _) = progress.last_seq;
            if report.fence < held {
                self.event(Event::StaleFence { from, fence: report.fence, held });
            }
            return;
        }

        let fence = owned.fence;
        let first_start = if state.started.is_none() { report.started } else { None };
        let lacks_attachment = report.published.blobs().any(|hash| self.blobs.get(hash).is_none());
        self.record_report(now, report);
        if lacks_attachment {
            self.fetch_missing_blobs(now);
        }
        // Each report repeats this until the start is committed. `propose` drops the entry while an
        // earlier one is pending.
        if let Some(at) = first_start {
            let entry = Entry::JobStarted { job, fence, part, at };
            self.propose(now, ProposalSubject::Job(JobChange::Start, job, 0), &entry);
        }
    }

    /// Tells a new leader which of the attempts that it asks about have no counted metrics. For the
    /// other attempts, the next checkpoint responds.
    fn answer_inquiries(&mut self, leader: NodeId, report: &PartReport) {
        let Some(owned) = self.owned_jobs.get_mut(&report.part.job) else { return };
        let uncounted: Vec<AttemptId> = report
            .progress_requests
            .iter()
            .copied()
            .filter(|&attempt| owned.statistics.inquire(attempt))
            .collect();

        let nothing = |attempt| StoredProgress {
            attempt,
            through: DeltaSeq::NONE,
            iterations: 0,
            until: Duration::ZERO,
        };
        if !uncounted.is_empty() {
            let attempts = uncounted.into_iter().map(nothing).collect();
            let (part, pressure) = (report.part, Pressure::None);
            self.send(leader, GateToManager::MetricsStored { part, attempts, pressure });
        }
    }

    /// Keeps the newest report of a part, and adds events for what has changed since the previous
    /// one.
    fn record_report(&mut self, now: Time, mut report: PartReport) {
        let PartId { job, part } = report.part;
        let elapsed = self.elapsed(now, job);
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        let Some(progress) = owned.parts.get_mut(usize::from(part.0)) else { return };

        // The steering version identifies the last pause, resume, or scaling that was applied.
        if report.steering_version < state.steering_version() && state.steering().is_paused {
            keep_waiting(&mut report, progress.report.as_ref());
        }
        let previous = progress
            .replace_report(&report)
            .or_else(|| Some(report_before_cleanup(state.cleanup(part)?, &report)));
        if let Some(job_time) = report.job_time {
            owned.job_time.get_or_insert(JobClock::new(now, job_time)).apply_report(now, job_time);
        }
        // The next checkpoint copies the report to the other gates, for a later owner.
        owned.queue_report(&report);

        let gaps = Timeline::live(&owned.record(state, elapsed)).gap_starts(part);
        let Some(target) = state.target(part) else { return };
        let name_of = |node| self.datacenters.name_of(node);
        let events =
            events_between(&owned.plan, &target.slice, previous.as_ref(), &report, &gaps, name_of);
        if has_new_end(previous.as_ref(), &report) {
            owned.resend_all(); // Other datacenters may wait for that workflow.
        }

        let has_several_parts = state.current_parts().count() > 1 || state.is_cleaning_up();
        for ReportEvent { kind, mut text, is_routine } in events {
            if has_several_parts {
                text = format!("{}: {text}", target.datacenter);
            }
            let event = owned.next_event(elapsed, kind, text);
            owned.add_event(EventRecord { is_routine, ..event });
        }
    }

    /// Stops a part that ended in the ledger while its datacenter was unreachable.
    fn stop_abandoned_part(&mut self, now: Time, leader: NodeId, part: PartId) {
        if !self.has_session() {
            return;
        }
        let Some(state) = self.state.jobs.get(&part.job) else {
            let answer = GateToManager::OrphanPart { part };
            return self.answer_after_read_barrier(now, part, leader, answer);
        };
        if state.ended.is_some() {
            return self.send(leader, GateToManager::OrphanPart { part });
        }

        // The part may also have moved before its datacenter responded.
        if state.is_given_up(part.part) || state.is_moved(part.part) {
            let stop = GateToManager::StopPart {
                part,
                fence: state.fence,
                reason: StopReason::TimedOut,
                mode: StopMode::Now,
            };
            self.send(leader, stop);
        }
    }

    /// Responds to a message about an unknown job, once it is certain that the job does not exist.
    /// The `answer` makes the manager forget its part, which would lose a result if this gate were
    /// merely behind. So the gate first commits a *read barrier*: an entry without effect, after
    /// which it has applied all earlier entries.
    fn answer_after_read_barrier(
        &mut self,
        now: Time,
        part: PartId,
        manager: NodeId,
        answer: GateToManager,
    ) {
        if self.has_session() {
            self.unknown_parts.insert((part, manager), answer);
            let subject = ProposalSubject::ReadBarrier(part.job);
            self.propose(now, subject, &Entry::ReadBarrier { job: part.job });
        }
    }

    /// The read barrier for a job is committed: responds to its managers if it is still unknown.
    pub(crate) fn on_read_barrier(&mut self, job: JobId) {
        let is_known = self.state.jobs.contains_key(&job);
        let answers: Vec<((PartId, NodeId), GateToManager)> =
            self.unknown_parts.extract_if(.., |(part, _), _| part.job == job).collect();
        for ((_, manager), answer) in answers {
            if !is_known {
                self.send(manager, answer);
            }
        }
    }

    /// Handles a leader's final report. It is acknowledged only once the whole job has ended,
    /// because a later owner may need the report again.
    pub(crate) fn on_part_ended(&mut self, now: Time, from: NodeId, result: PartResult) {
        let part = result.report.part;
        let Some(state) = self.state.jobs.get(&part.job) else {
            let answer = GateToManager::PartEndedAck { part };
            return self.answer_after_read_barrier(now, part, from, answer);
        };
        if state.ended.is_some() {
            self.send(from, GateToManager::PartEndedAck { part });
            return;
        }

        self.on_report(now, from, result.report.clone());
        let Some(progress) = self.part_progress_mut(part) else { return };
        progress.reported_end = Some((result, from));
    }
}

/// Corrects the report of a leader that has yet to receive a pause. The pause counts from the time
/// at which it was ordered, so a start that has become due since then will not be due after all.
fn keep_waiting(report: &mut PartReport, before: Option<&PartReport>) {
    for (at, workflow) in report.workflows.iter_mut().enumerate() {
        let old = before.and_then(|before| before.workflows.get(at));
        if workflow.state == WorkflowState::Ready
            && old.is_none_or(|old| old.state == WorkflowState::Waiting)
        {
            workflow.state = WorkflowState::Waiting;
        }
    }
}

impl PartProgress {
    /// Keeps a newer report, and returns the previous one.
    fn replace_report(&mut self, report: &PartReport) -> Option<PartReport> {
        self.last_seq = (report.fence, report.seq);
        self.is_accepted = true;
        self.has_direct_report = true;
        self.needs_offer |= report.needs_offer;
        self.peak_workers = self.peak_workers.max(report.workers);
        self.peak_cores = self.peak_cores.max(report.cores);
        self.record_wait_reasons(report);

        let previous = self.report.replace(report.clone());
        if previous.as_ref().map(|previous| previous.steering_version)
            != Some(report.steering_version)
        {
            self.commanded_at = None; // A newer load change may be waiting.
        }
        previous
    }
}
