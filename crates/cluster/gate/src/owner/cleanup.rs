//! Runs the teardown, and other workflows that run once, if their own part could not.
//!
//! When all parts of a job have ended, the owner looks for such workflows (`leftover`). It commits
//! a *cleanup part* for them, and offers that like a part that continues a lost one: all other
//! workflows have already ended in it, with the values that they have published. A cleanup part
//! that is lost gets a successor in the same way. `outcome` has the effects on the job's result.

mod leftover;
mod outcome;

use std::time::Duration;

use hyperscale_model::{DatacenterId, JobId, PartId, PartIndex, Time, WorkflowIndex};
use hyperscale_plan::{Load, Plan, UniqueRows};
use hyperscale_wire::WorkflowState;

use self::leftover::Leftover;
pub(super) use self::outcome::{cleanup_status, report_before_cleanup};
use crate::state::{Cleanup, Entry, Job};
use crate::{Gate, JobChange, ProposalSubject};

/// Maximum wait for a datacenter that can clean up. A new owner has heard from all datacenters by
/// then, and the workers of a datacenter with new managers have registered again.
const DATACENTER_WAIT: Duration = Duration::from_secs(15);

/// Replaces [`DATACENTER_WAIT`] once a cancel has used up its 60 s for silent datacenters, so that
/// the job ends within 65 s.
const DATACENTER_WAIT_AFTER_CANCEL: Duration = Duration::from_secs(3);

/// Time for which cleanup waits in a datacenter that has no workers, or does not accept its part.
/// It is long enough for a restart of the workers or an election.
pub(super) const CLEANUP_WAIT: Duration = Duration::from_secs(30);

/// The owner's search for a datacenter that runs what one part has left undone.
#[derive(Debug, Clone, Default)]
pub(super) struct CleanupSearch {
    since: Option<Time>,
    /// The entry may still be committed even if its datacenter has failed since. So the owner
    /// repeats it, instead of computing a result without it.
    proposed: Option<Entry>,
}

impl Gate {
    /// Proposes the next cleanup part of a job whose parts have all ended. Returns whether the job
    /// has to wait for it.
    pub(super) fn review_cleanup(&mut self, now: Time, job: JobId) -> bool {
        let Some(state) = self.state.jobs.get(&job) else { return false };
        for part in parts_without_cleanup(state) {
            if self.seek_cleanup(now, PartId { job, part }) {
                return true;
            }
        }
        false
    }

    /// Proposes a cleanup part for what one part has left undone. Returns false if there is nothing
    /// to wait for.
    fn seek_cleanup(&mut self, now: Time, part: PartId) -> bool {
        let wait = self.datacenter_wait(now, part.job);
        let Some(progress) = self.part_progress_mut(part) else { return false };
        let since = *progress.cleanup_search.since.get_or_insert(now);
        let may_wait = now < since + wait;

        let entry = if let Some(entry) = &progress.cleanup_search.proposed {
            entry.clone()
        } else {
            let Some(leftover) = self.leftover(now, part) else { return false };
            let Some(cleanup) = movable_cleanup(&leftover) else { return false };
            if may_wait && leftover.awaits_final_reports() {
                return true;
            }
            let Some(to) = self.cleanup_datacenter(now, part) else { return may_wait };

            let fence = leftover.job.fence;
            Entry::CleanupAssigned { job: part.job, fence, to, cleanup, at: self.wall_time(now) }
        };

        let subject = ProposalSubject::Job(JobChange::Move, part.job, u64::from(part.part.0));
        self.propose(now, subject, &entry);
        if let Some(progress) = self.part_progress_mut(part) {
            progress.cleanup_search.proposed = Some(entry);
        }
        true
    }

    fn datacenter_wait(&self, now: Time, job: JobId) -> Duration {
        let cancelled = self.state.jobs.get(&job).filter(|job| job.cancel.is_some());
        let stopped_at = cancelled.and_then(|job| job.stopped_at);
        let is_overdue = stopped_at.is_some_and(|at| self.since(now, at) >= self.config.stop_wait);

        if is_overdue { DATACENTER_WAIT_AFTER_CANCEL } else { DATACENTER_WAIT }
    }

    /// The facts about what a part leaves undone; `None` if no other part could take that over.
    fn leftover(&self, now: Time, part: PartId) -> Option<Leftover<'_>> {
        let job = self.state.jobs.get(&part.job)?;
        if job.started.is_none() || self.config.has_only_local_worker {
            return None;
        }

        let owned = self.owned_jobs.get(&part.job)?;
        let datacenter = &job.target(part.part)?.datacenter;
        Some(Leftover {
            job,
            owned,
            part: part.part,
            is_shared: self.is_shared(part.job) && job.cleanup(part.part).is_none(),
            lacks_workers: self.datacenters.lacks_workers_for(datacenter, owned.plan()),
            elapsed: self.elapsed(now, part.job),
        })
    }

    /// The best datacenter to clean up after a part. One that has run the job is known to reach
    /// the target, so it comes first. No datacenter gets the same work twice, which bounds retries.
    fn cleanup_datacenter(&self, now: Time, part: PartId) -> Option<DatacenterId> {
        let job = self.state.jobs.get(&part.job)?;
        let mut candidates = self.ready_datacenters(now, self.owned_jobs.get(&part.job)?.plan());

        let mut previous = part.part;
        while let Some(cleanup) = job.cleanup(previous) {
            let tried = &job.target(previous)?.datacenter;
            candidates.retain(|name| name != tried);
            previous = cleanup.from;
        }

        let has_finished_part = |name: &&DatacenterId| {
            job.parts.iter().any(|(target, end)| {
                target.datacenter == **name && end.as_ref().is_some_and(|end| end.has_reported())
            })
        };
        candidates.iter().find(has_finished_part).or(candidates.first()).cloned()
    }

    /// The time until an open part without workers is given up. That happens only if its load is
    /// over, and if another datacenter can run the rest. Otherwise the part waits for workers.
    pub(super) fn wait_for_cleanup_workers(&self, now: Time, part: PartId) -> Option<Duration> {
        let owned = self.owned_jobs.get(&part.job)?;
        let progress = owned.parts.get(usize::from(part.part.0))?;
        let since = progress.without_workers.as_ref()?.since;
        let reported = &progress.report.as_ref()?.workflows;

        let mut is_due = false;
        for (workflow, planned) in reported.iter().zip(&owned.plan.workflows) {
            match workflow.state {
                WorkflowState::Ended(_) => {}
                _ if !matches!(planned.load, Load::Once { .. }) => return None,
                WorkflowState::Waiting => {}
                WorkflowState::Ready | WorkflowState::Placed | WorkflowState::Running => {
                    is_due = true;
                }
            }
        }

        let leftover = self.leftover(now, part)?;
        let can_move = is_due
            && leftover.has_begun()
            && movable_cleanup(&leftover).is_some()
            && self.cleanup_datacenter(now, part).is_some();
        can_move.then(|| (since + CLEANUP_WAIT).since(now))
    }

    pub(crate) fn on_cleanup_assigned(
        &mut self,
        now: Time,
        job: JobId,
        to: &DatacenterId,
        cleanup: &Cleanup,
    ) {
        self.follow_parts(job);

        let Some(owned) = self.owned_jobs.get(&job) else { return };
        let workflows = cleanup.own_workflows().filter_map(|index| owned.plan.workflow(index));
        let names: Vec<&str> = workflows.map(|workflow| workflow.name.as_str()).collect();
        let text = format!("{to} takes over {}", names.join(", "));
        self.add_job_event(now, job, "datacenter", text);
    }
}

/// The work that a cleanup part can take over; `None` if there is none.
fn movable_cleanup(leftover: &Leftover<'_>) -> Option<Cleanup> {
    let plan = leftover.owned.plan();
    leftover.cleanup(|workflow| !uses_unique_rows(plan, workflow))
}

/// The parts from which no other part has taken over.
fn parts_without_cleanup(job: &Job) -> Vec<PartIndex> {
    let parts = job.latest_parts().chain(job.cleanup_parts());
    parts.filter(|part| job.cleanup_after(*part).is_none()).collect()
}

/// Such a workflow cannot move, because the lost datacenter may have used its rows.
fn uses_unique_rows(plan: &Plan, workflow: WorkflowIndex) -> bool {
    !UniqueRows::of(plan, workflow).is_empty() || plan.vus_own_unique_rows(workflow)
}
