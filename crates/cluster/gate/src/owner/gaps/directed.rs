//! The planned and missing load of a job whose director has sent commands.
//!
//! Attempts report the directed load themselves. For the times without an attempt, the account
//! first has the amounts of the original plan, which this module replaces by those of the commands.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Account, LoadCause};
use hyperscale_model::{PartIndex, WorkflowIndex};
use hyperscale_plan::{LoadKind, VuRecord};
use hyperscale_results::{DirectedLoad, LoadShape, millis};
use hyperscale_wire::Gap;

use super::lost_datacenter::LostWorkflow;
use super::preceding_attempt;
use crate::owner::OwnedJob;
use crate::owner::account::LoadAccount;
use crate::state::Job;

impl OwnedJob {
    /// Corrects the account of one workflow in a part that has ended.
    pub(in crate::owner) fn plan_by_commands(
        &self,
        job: &Job,
        part: PartIndex,
        workflow: WorkflowIndex,
        load: &mut LoadAccount,
    ) {
        // Only the leader knows which of the directed VUs belonged to a shard.
        if let Some(end) = job.part_end(part) {
            let takeover = record_of(job, workflow).start().unwrap_or(Duration::MAX);
            let reported = end.gaps.iter().filter(|gap| gap.shard.workflow == workflow);
            for ((gap, amount), reported) in load.gaps.iter_mut().zip(reported) {
                let outlasts_load = self.outlasts_load(job, reported);
                // The amount of an earlier gap is exact, whereas the leader's is an estimate.
                if reported.to < takeover && !outlasts_load {
                    continue;
                }
                load.account.remove_from_plan(gap.cause, *amount);
                *amount = reported.amount();
                // The VUs that a lost worker had stopped by then have left because of the job's end.
                if !(outlasts_load && gap.cause.hides_requests()) {
                    *amount += self.stopped_vu_time_before(reported);
                }
                load.account.add(&Account::unsent(*amount, gap.cause));
                *gap = gap.clone().with_amount(LoadKind::Looping, *amount);
            }
        }

        // A load that has run for its whole duration leaves no rest, unless that is a real loss.
        let has_completed = load.rest == LoadCause::Unexplained;
        if has_completed && !job.direction.is_finished() {
            return;
        }
        let planned_rest = load.missing_outside_gaps(load.rest);
        load.account.remove_from_plan(load.rest, planned_rest);

        if job.is_given_up(part)
            && let Some(lost) = self.lost_workflow(part, workflow)
        {
            return self.plan_lost_load(job, &lost, load);
        }
        if has_completed {
            if self.statistics.reported(part, workflow).next().is_some() {
                return;
            }
            load.rest = LoadCause::NotPlaced; // The job was ended before this part had cores.
        }
        let directed = self.directed_amount(job, part, workflow, Duration::ZERO..Duration::MAX);
        let unreported = directed.unwrap_or(0).saturating_sub(load.account.planned);
        load.account.add(&Account::unsent(unreported, load.rest));
    }

    /// Whether an open-ended job wanted no more load at the end of a leader's gap.
    fn outlasts_load(&self, job: &Job, gap: &Gap) -> bool {
        let wanted = gap.range.and_then(|range| range.wanted);
        self.is_open_ended(job) && wanted.is_some_and(|(_, until)| until < gap.to)
    }

    /// Adds the unreported load of a lost datacenter to an account that has only its reported load.
    fn plan_lost_load(&self, job: &Job, lost: &LostWorkflow<'_>, load: &mut LoadAccount) {
        let shard = lost.first_shard;
        let Some(directed) = self.directed_load(job, shard.part, shard.workflow) else { return };
        let planned =
            |range| self.directed_amount(job, shard.part, shard.workflow, range).unwrap_or(0);
        let from = self.reported_until(job, lost, load).min(directed.end);

        // The metrics of some shards may end before those of the last one.
        let earlier = planned(Duration::ZERO..from).saturating_sub(load.account.planned);
        let wanted = self.wanted_load(job, lost, from..directed.end);
        load.account.add(&Account::unsent(earlier + wanted, lost.cause));

        // Unlike a command, scaling leaves the omitted load in the plan.
        let takeover = directed.periods.first().map_or(directed.end, |period| period.time.start);
        if from < takeover {
            let scaled = self.wanted_load(job, lost, from..takeover);
            let omitted = planned(from..takeover).saturating_sub(scaled);
            load.account.add(&Account::unsent(omitted, LoadCause::ScaledDown));
        }
    }

    /// The load that is missing before a leader's gap. The VUs of a drained worker stop one by one,
    /// but that gap begins only when the slowest has finished its iteration.
    fn stopped_vu_time_before(&self, gap: &Gap) -> u64 {
        let mut attempts = self.statistics.reported(gap.shard.part, gap.shard.workflow);
        let closed = attempts.find(|(attempt, _)| Some(*attempt) == preceding_attempt(gap));
        closed.map_or(0, |(_, totals)| totals.stopped_vu_time())
    }

    /// A part's load over time; `None` without commands, or if the workflow has started nowhere.
    pub(in crate::owner) fn directed_load(
        &self,
        job: &Job,
        part: PartIndex,
        workflow: WorkflowIndex,
    ) -> Option<DirectedLoad> {
        if job.direction.is_unused() {
            return None;
        }
        let index = usize::from(workflow.0);
        let slice = &job.target(part)?.slice;
        let started = self.workflow_start(index)?;
        let pauses = self.pauses_of(job, part);

        let mut end = self.plan.workflow(workflow)?.load.duration();
        if self.is_open_ended(job) {
            end = end.min(pauses.load_time(started, self.directed_until(job, index)));
        }
        let periods =
            record_of(job, workflow).periods(slice, end, |at| pauses.load_time(started, at));
        Some(DirectedLoad { share: slice.share(), periods, end })
    }

    /// The peak and the duration that the commands gave a workflow, which baselines compare.
    pub(in crate::owner) fn directed_shape(
        &self,
        job: &Job,
        workflow: WorkflowIndex,
    ) -> Option<LoadShape> {
        let directed = self.directed_load(job, job.current_parts().next()?, workflow)?;
        let takeover = directed.periods.first()?.time.start;
        let vus_at_takeover = self.plan.workflow(workflow)?.load.vus_at(takeover).unwrap_or(0);

        Some(LoadShape {
            peak: record_of(job, workflow).peak_vus().max(vus_at_takeover).into(),
            is_rate: false,
            duration_ms: Some(millis(directed.end)),
        })
    }

    /// A part's VU-microseconds in a range of load time.
    fn directed_amount(
        &self,
        job: &Job,
        part: PartIndex,
        workflow: WorkflowIndex,
        range: Range<Duration>,
    ) -> Option<u64> {
        let load = &self.plan.workflow(workflow)?.load;
        let slice = &job.target(part)?.slice;
        let started = self.workflow_start(usize::from(workflow.0))?;
        let pauses = self.pauses_of(job, part);

        let end = range.end.min(self.directed_load(job, part, workflow)?.end);
        let load_time = |at| pauses.load_time(started, at);
        Some(record_of(job, workflow).due_between(load, slice, range.start..end, load_time))
    }

    /// Whether no load is planned after the job's stop.
    pub(super) fn is_open_ended(&self, job: &Job) -> bool {
        job.direction.is_finished() || self.plan.is_ended_by_director()
    }

    /// The last job time at which the load of an open-ended job is known to have been wanted.
    fn directed_until(&self, job: &Job, workflow: usize) -> Duration {
        let last_command = job.direction.job_time;
        if job.direction.is_finished() {
            return last_command;
        }
        let ends = self.workflow_reports(workflow).filter_map(|report| report.ended);
        ends.fold(last_command.max(self.statistics.series().newest()), Duration::max)
    }
}

/// The record of a workflow, which is empty if no command has set any VUs.
fn record_of(job: &Job, workflow: WorkflowIndex) -> VuRecord {
    job.direction.records.get(usize::from(workflow.0)).cloned().unwrap_or_default()
}
