//! Gives up a part whose datacenter is lost, and continues its load elsewhere if that is safe.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{DatacenterId, EndStatus, JobId, PartId, Time, WorkflowIndex};
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{
    Datacenters, Load, LoadKind, Pauses, Plan, TestClock, UniqueRows, WorkflowTimes,
};
use hyperscale_wire::{Inherited, PartReport, Revision, WorkflowState};

use crate::io::Event;
use crate::owner::parts::rows_of_missing;
use crate::state::{Entry, Loss, PartEnd};
use crate::{Gate, JobChange, ProposalSubject};

/// Covers the drift of clocks during a lease.
const LEASE_MARGIN: Duration = Duration::from_millis(600);

/// Workers register again within this time after a change of their leader.
const WORKERS_EXPECTED_WITHIN: Duration = Duration::from_secs(3);

/// Whether a test lets its load continue in another datacenter. A count of iterations and unique
/// rows do not: it is not known how many of them the lost datacenter has used.
pub(super) fn is_movable(plan: &Plan) -> bool {
    let is_timed = |(workflow, index): (&hyperscale_plan::Workflow, WorkflowIndex)| {
        let is_once = matches!(workflow.load, Load::Once { .. });
        (is_once || workflow.load.kind() != LoadKind::Iterations)
            && UniqueRows::of(plan, index).is_empty()
            && !plan.vus_own_unique_rows(index)
    };
    matches!(plan.run.datacenters, Datacenters::Choose(_))
        && plan.workflows.iter().zip((0..).map(WorkflowIndex)).all(is_timed)
}

/// The progress of each workflow at the job time `now`, by a part's last report. `None` if nothing
/// is left to run, or if a workflow may have started or published values since that report.
fn progress(plan: &Plan, report: &PartReport, now: Duration) -> Option<Vec<Inherited>> {
    let all = report.workflows.iter().zip(&plan.workflows).zip((0..).map(WorkflowIndex));
    let all = all.map(|((known, planned), index)| match (&known.state, known.started) {
        (WorkflowState::Ended(status), started) => {
            let published = report.published.layers.get(&index).cloned().unwrap_or_default();
            Some(Inherited::Ended { started, status: status.clone(), at: known.ended?, published })
        }
        (_, None) => Some(Inherited::Waiting),
        (_, Some(_)) if planned.load.kind() == LoadKind::Iterations => None,
        (_, Some(started)) if now < started + planned.load.duration() => {
            Some(Inherited::Running { started, at: now.saturating_sub(started) })
        }
        (_, Some(started)) => planned.publish.is_empty().then(|| Inherited::Ended {
            started: Some(started),
            status: EndStatus::Completed,
            at: started + planned.load.duration(),
            published: BTreeMap::new(),
        }),
    });
    let all: Vec<Inherited> = all.collect::<Option<_>>()?;
    let times = all.iter().map(|it| match *it {
        Inherited::Waiting => WorkflowTimes::default(),
        Inherited::Running { started, .. } => {
            WorkflowTimes { started: Some(started), ..WorkflowTimes::default() }
        }
        Inherited::Ended { started, at, .. } => {
            WorkflowTimes { started, ended: Some(at), settled: Some(at) }
        }
    });
    let clock = TestClock::of(plan, &times.collect::<Vec<_>>(), &Pauses::default());
    let may_have_started = all.iter().zip((0..).map(WorkflowIndex)).any(|(it, index)| {
        *it == Inherited::Waiting && clock.due_in(index, now) == Some(Duration::ZERO)
    });
    let is_over = all.iter().all(|it| matches!(it, Inherited::Ended { .. }));
    (!may_have_started && !is_over).then_some(all)
}

impl Gate {
    /// The loss of a part's datacenter that is nearest to its limit, with the time until then.
    /// Announces it once.
    pub(super) fn track_loss(&mut self, now: Time, part: PartId) -> Option<(Loss, Duration)> {
        let (target, end) = self.state.jobs.get(&part.job)?.parts.get(usize::from(part.part.0))?;
        let (name, is_open) = (target.datacenter.clone(), end.is_none());
        let (is_lost, wait) = (self.is_lost(now, &name), self.config.part_wait);
        let without_majority = self.datacenters.without_majority(now, &name);
        let no_majority =
            without_majority.map(|time| self.config.majority_wait.saturating_sub(time));
        let known = self.part_progress_mut(part).filter(|_| is_open)?;
        known.lost_since = known.lost_since.filter(|_| is_lost).or(is_lost.then_some(now));
        // Workers that the new managers do not reach send load until their lease ends.
        let lease = known.report.as_ref().and_then(|report| report.lease).unwrap_or_default();
        let losses = [
            known.unknown_since.map(|at| (Loss::NewLedger, (at + lease + LEASE_MARGIN).since(now))),
            no_majority.map(|left| (Loss::NoMajority, left)),
            known.lost_since.map(|at| (Loss::Unreachable, (at + wait).since(now))),
        ];
        let nearest = losses.into_iter().flatten().min_by_key(|(_, left)| *left);
        let before = std::mem::replace(&mut known.loss, nearest.map(|(loss, _)| loss));
        let (loss, left) = nearest?;
        if before != Some(loss) {
            let left =
                show_duration(Duration::from_secs((left + Duration::from_millis(500)).as_secs()));
            let unless = if loss == Loss::NewLedger { "" } else { " unless it recovers" };
            let text = format!("{name} {}; it is given up in {left}{unless}", loss.words());
            self.add_job_event(now, part.job, "datacenter", text);
        }
        nearest
    }

    /// Announces once that a part waits for workers, which may take until its load or the job ends.
    pub(super) fn review_workers(&mut self, now: Time, part: PartId) {
        let parts = self.state.jobs.get(&part.job).map(|job| &job.parts);
        let Some((target, None)) = parts.and_then(|all| all.get(usize::from(part.part.0))) else {
            return;
        };
        let name = target.datacenter.clone();
        let status =
            self.datacenters.status_of(&name).filter(|_| !self.datacenters.is_silent(now, &name));
        let has_none = status.is_some_and(|status| status.workers == 0);
        let Some(known) = self.part_progress_mut(part) else { return };
        known.without_workers = has_none.then(|| known.without_workers.unwrap_or((now, false)));
        if let Some((since, is_announced @ false)) = &mut known.without_workers
            && now >= *since + WORKERS_EXPECTED_WITHIN
        {
            *is_announced = true;
            let text =
                format!("{name} has no workers; the job waits for one, at most until its deadline");
            self.add_job_event(now, part.job, "datacenter", text);
        }
    }

    /// Ends a part without its datacenter, based on the reports so far.
    pub(super) fn give_up(
        &mut self,
        now: Time,
        part: PartId,
        status: EndStatus,
        loss: Option<Loss>,
    ) {
        let (job, index) = (part.job, usize::from(part.part.0));
        let (Some(state), Some(owned)) = (self.state.jobs.get(&job), self.owned_jobs.get(&job))
        else {
            return;
        };
        let Some((target, _)) = state.parts.get(index) else { return };
        let report = owned.report(index);
        let reported = report.map(|report| report.rows.as_slice()).unwrap_or_default();
        let rows = match state.is_starting {
            false => Vec::new(), // No part has received a start command.
            true if !target.stocks.is_empty() => owned.rows_of_lost(state, part.part),
            true => rows_of_missing(&owned.plan, &target.slice.within(&target.rows), reported),
        };
        let end = PartEnd {
            status,
            is_missing: true,
            loss,
            was_returned: false,
            gaps: report.map(|report| report.gaps.clone()).unwrap_or_default(),
            rows,
            late_requests: 0,
            attempts: Vec::new(),
        };
        let has_stopped = match loss {
            Some(Loss::NewLedger) => true,
            Some(Loss::NoMajority) => self.datacenters.has_stopped(now, &target.datacenter),
            Some(Loss::Unreachable) | None => false,
        };
        let is_as_written = state.steers.is_empty() && state.stopped_workflows.is_empty();
        let may_move = has_stopped
            && is_as_written
            && !state.is_stopping()
            && self.peers.revision() >= Revision::RECOVERY;
        let report = report.filter(|report| may_move && report.may_move);
        let workflows = report.and_then(|it| progress(&owned.plan, it, self.elapsed(now, job)));
        let Some((workflows, to)) =
            workflows.zip(self.substitute_datacenter(now, job, Revision::RECOVERY))
        else {
            return self.end_part(now, part, end);
        };
        let entry =
            Entry::PartContinued { job, fence: owned.fence, part: part.part, end, to, workflows };
        self.propose(now, ProposalSubject::Job(JobChange::EndPart, job, index as u64), &entry);
    }

    pub(crate) fn on_part_continued(&mut self, now: Time, job: JobId, to: &DatacenterId) {
        self.follow_parts(job);
        if self.owned_jobs.contains_key(&job) {
            self.event(Event::PartMoved { job, to: to.clone() });
        }
        self.add_job_event(now, job, "datacenter", format!("its load continues in {to}"));
    }
}
