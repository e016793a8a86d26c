//! Gives up a part whose datacenter is lost, and continues its load elsewhere if that is safe.
//!
//! A *part* is the share of a job that runs in one datacenter. Workers may only send load while
//! they have a *lease* from their leader. A workflow can *publish* values for the workflows that
//! depend on it.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{DatacenterId, EndStatus, JobId, PartId, Time, WorkflowIndex};
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{
    Datacenters, Load, LoadKind, Pauses, Plan, TestClock, UniqueRows, Workflow, WorkflowTimes,
};
use hyperscale_wire::{InheritedProgress, PartReport, WorkflowState};

use crate::io::Event;
use crate::owner::WorkerWait;
use crate::owner::parts::rows_of_missing;
use crate::state::{Entry, Job, Loss, PartEnd};
use crate::{Gate, JobChange, ProposalSubject};

/// Covers the drift of clocks during a lease.
const LEASE_MARGIN: Duration = Duration::from_millis(600);

/// Workers register again within this time after a change of their leader.
const WORKERS_EXPECTED_WITHIN: Duration = Duration::from_secs(3);

/// Whether a test lets its load continue in another datacenter. A count of iterations and unique
/// rows do not: it is not known how many of them the lost datacenter has used. Like a load that
/// was scaled, a directed load does not move either.
pub(super) fn is_movable(plan: &Plan) -> bool {
    let is_timed = |(workflow, index): (&Workflow, WorkflowIndex)| {
        let is_once = matches!(workflow.load, Load::Once { .. });
        (is_once || workflow.load.kind() != LoadKind::Iterations)
            && UniqueRows::of(plan, index).is_empty()
            && !plan.vus_own_unique_rows(index)
    };
    matches!(plan.run.datacenters, Datacenters::Choose(_))
        && !plan.is_directed()
        && plan.workflows.iter().zip((0..).map(WorkflowIndex)).all(is_timed)
}

/// The progress of each workflow at the job time `now`, by a part's last report. `None` if nothing
/// is left to run, or if a workflow may have started or published values since that report.
fn inherited_progress(
    plan: &Plan,
    report: &PartReport,
    now: Duration,
) -> Option<Vec<InheritedProgress>> {
    let mut inherited = Vec::new();
    let workflows = report.workflows.iter().zip(&plan.workflows);
    for ((reported, planned), index) in workflows.zip((0..).map(WorkflowIndex)) {
        inherited.push(match (&reported.state, reported.started) {
            (WorkflowState::Ended(status), started) => {
                let published = report.published.layers.get(&index).cloned().unwrap_or_default();
                InheritedProgress::Ended {
                    started,
                    status: status.clone(),
                    at: reported.ended?,
                    published,
                }
            }
            (_, None) => InheritedProgress::Waiting,
            (_, Some(started)) => extrapolate_progress(planned, started, now)?,
        });
    }

    let is_over =
        inherited.iter().all(|workflow| matches!(workflow, InheritedProgress::Ended { .. }));
    if may_have_started(plan, &inherited, now) || is_over {
        return None;
    }
    Some(inherited)
}

/// The progress by now of a workflow that was last reported as running; `None` if the time alone
/// does not tell.
fn extrapolate_progress(
    workflow: &Workflow,
    started: Duration,
    now: Duration,
) -> Option<InheritedProgress> {
    if workflow.load.kind() == LoadKind::Iterations {
        return None;
    }

    let end = started + workflow.load.duration();
    if now < end {
        Some(InheritedProgress::Running { started, at: now.saturating_sub(started) })
    } else if workflow.publish.is_empty() {
        Some(InheritedProgress::Ended {
            started: Some(started),
            status: EndStatus::Completed,
            at: end,
            published: BTreeMap::new(),
        })
    } else {
        None // The values that it has published were lost with its datacenter.
    }
}

/// Whether a workflow that was last reported as waiting has become due.
fn may_have_started(plan: &Plan, workflows: &[InheritedProgress], now: Duration) -> bool {
    let times = workflows.iter().map(|workflow| match *workflow {
        InheritedProgress::Waiting => WorkflowTimes::default(),
        InheritedProgress::Running { started, .. } => {
            WorkflowTimes { started: Some(started), ..WorkflowTimes::default() }
        }
        InheritedProgress::Ended { started, at, .. } => {
            WorkflowTimes { started, ended: Some(at), settled: Some(at) }
        }
    });
    let clock = TestClock::of(plan, &times.collect::<Vec<_>>(), &Pauses::default());

    workflows.iter().zip((0..).map(WorkflowIndex)).any(|(workflow, index)| {
        *workflow == InheritedProgress::Waiting && clock.due_in(index, now) == Some(Duration::ZERO)
    })
}

impl Gate {
    /// Tracks the ways in which an open part's datacenter is lost. Returns the loss for which the
    /// part will be given up first, with the time until then, and announces that loss once.
    pub(super) fn track_loss(&mut self, now: Time, part: PartId) -> Option<(Loss, Duration)> {
        let (target, end) = self.state.jobs.get(&part.job)?.parts.get(usize::from(part.part.0))?;
        if end.is_some() {
            return None;
        }
        let name = target.datacenter.clone();
        // This is only true if a majority of gates has lost contact with the datacenter.
        let is_lost = self.is_lost(now, &name);
        let wait = self.config.part_wait;
        let without_majority = self.datacenters.without_majority(now, &name);
        let no_majority =
            without_majority.map(|time| self.config.majority_wait.saturating_sub(time));
        let no_workers = self.wait_for_cleanup_workers(now, part);

        let progress = self.part_progress_mut(part)?;
        progress.lost_since = if is_lost { progress.lost_since.or(Some(now)) } else { None };
        // Workers that the new managers do not reach send load until their lease ends.
        let lease = progress.report.as_ref().and_then(|report| report.lease).unwrap_or_default();
        // `unknown_since` is set once managers with a new ledger have refused the part as unknown.
        // `since` gives the time left until each deadline, or zero once it has passed.
        let losses = [
            progress
                .unknown_since
                .map(|at| (Loss::NewLedger, (at + lease + LEASE_MARGIN).since(now))),
            no_majority.map(|left| (Loss::NoMajority, left)),
            no_workers.map(|left| (Loss::NoWorkers, left)),
            progress.lost_since.map(|at| (Loss::Unreachable, (at + wait).since(now))),
        ];
        let nearest = losses.into_iter().flatten().min_by_key(|(_, left)| *left);

        let announced = std::mem::replace(&mut progress.loss, nearest.map(|(loss, _)| loss));
        let (loss, left) = nearest?;
        if announced != Some(loss) {
            let rounded_seconds = (left + Duration::from_millis(500)).as_secs();
            let left = show_duration(Duration::from_secs(rounded_seconds));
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
        let Some(owned) = self.owned_jobs.get(&part.job) else { return };
        let lacks_workers = !self.datacenters.is_silent(now, &name)
            && self.datacenters.lacks_workers_for(&name, owned.plan());
        let has_no_workers =
            self.datacenters.status_of(&name).is_some_and(|status| status.workers == 0);

        let Some(progress) = self.part_progress_mut(part) else { return };
        if !lacks_workers {
            progress.without_workers = None;
            return;
        }

        let wait =
            progress.without_workers.get_or_insert(WorkerWait { since: now, is_announced: false });
        // If only a capability is missing, the placement notes name it.
        if has_no_workers && !wait.is_announced && now >= wait.since + WORKERS_EXPECTED_WITHIN {
            wait.is_announced = true;
            let text =
                format!("{name} has no workers; the job waits for one, at most until its deadline");
            self.add_job_event(now, part.job, "datacenter", text);
        }
    }

    /// Ends a part without its datacenter, based on the reports so far. If possible, the same entry
    /// continues the part's load in another datacenter.
    pub(super) fn give_up(
        &mut self,
        now: Time,
        part: PartId,
        status: EndStatus,
        loss: Option<Loss>,
    ) {
        let job = part.job;
        let index = usize::from(part.part.0);
        let (Some(state), Some(owned)) = (self.state.jobs.get(&job), self.owned_jobs.get(&job))
        else {
            return;
        };
        let Some((target, _)) = state.parts.get(index) else { return };

        let report = owned.report(index);
        let reported = report.map(|report| report.rows.as_slice()).unwrap_or_default();
        // Unique rows that the part held but did not report count as possibly sent. It held either
        // a fixed share or, with work pools, a share that transfers between datacenters have
        // changed.
        let rows = if !state.is_starting || target.cleanup.is_some() {
            Vec::new() // The part has received no start command, or has no rows.
        } else if target.work_pools.is_empty() {
            rows_of_missing(&owned.plan, &target.slice.within(&target.rows), reported)
        } else {
            owned.rows_of_lost(state, part.part)
        };
        let interrupted = report.map(|report| report.interrupted.clone()).unwrap_or_default();
        let end = PartEnd { is_missing: true, loss, interrupted, rows, ..PartEnd::new(status) };

        let may_move = self.may_continue_elsewhere(now, state, &target.datacenter, loss);
        // `report.may_move` confirms that the datacenter had committed to the terms that allow a
        // move.
        let workflows = report
            .filter(|report| may_move && report.may_move)
            .and_then(|report| inherited_progress(&owned.plan, report, self.elapsed(now, job)));
        let Some((workflows, to)) = workflows.zip(self.substitute_datacenter(now, job)) else {
            return self.end_part(now, part, end);
        };
        let entry =
            Entry::PartContinued { job, fence: owned.fence, part: part.part, end, to, workflows };
        self.propose(now, ProposalSubject::Job(JobChange::EndPart, job, index as u64), &entry);
    }

    /// Whether the load of a lost datacenter may continue in another one. It must certainly have
    /// stopped, or the target would get it twice, and no client may have changed it.
    fn may_continue_elsewhere(
        &self,
        now: Time,
        job: &Job,
        datacenter: &DatacenterId,
        loss: Option<Loss>,
    ) -> bool {
        let has_stopped = match loss {
            Some(Loss::NewLedger) => true,
            Some(Loss::NoMajority) => self.datacenters.has_stopped(now, datacenter),
            Some(Loss::Unreachable | Loss::NoWorkers) | None => false,
        };
        let is_unchanged = job.steers.is_empty() && job.stopped_workflows.is_empty();
        has_stopped && is_unchanged && !job.is_stopping()
    }

    pub(crate) fn on_part_continued(&mut self, now: Time, job: JobId, to: &DatacenterId) {
        self.follow_parts(job);
        if self.owned_jobs.contains_key(&job) {
            self.event(Event::PartMoved { job, to: to.clone() });
        }
        self.add_job_event(now, job, "datacenter", format!("its load continues in {to}"));
    }
}
