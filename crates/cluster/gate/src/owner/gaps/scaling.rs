//! The effect of scaling and directing on the load that a lost datacenter has missed.
//!
//! Its leader cannot report that, so it is estimated from the load changes in the gates' ledger.
//! A change that the datacenter has not confirmed can only raise the estimate: an unreachable
//! datacenter keeps sending at its last level, and the outcomes of those requests are unknown.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Account, LoadCause, vu_micros};
use hyperscale_model::{PartIndex, WorkflowIndex};
use hyperscale_plan::{Load, LoadKind, ScaleLevel, Slice};

use super::lost_datacenter::LostWorkflow;
use crate::owner::OwnedJob;
use crate::owner::account::LoadAccount;
use crate::state::Job;

/// The number of times at which the VUs of a period are counted, so that ramps are followed closely.
const VU_SAMPLES: u32 = 100;

/// A new scale level of a workflow.
struct LevelChange {
    /// The load time of the request.
    at: Duration,
    level: ScaleLevel,
    /// Set if the datacenter is known to have applied it.
    is_confirmed: bool,
}

/// A range of load time with one scale level.
struct LevelPeriod {
    range: Range<Duration>,
    level: Option<ScaleLevel>,
}

impl LevelPeriod {
    const fn is_idle(&self) -> bool {
        matches!(
            self.level,
            Some(ScaleLevel::Users(0) | ScaleLevel::Share(0) | ScaleLevel::Directed(0))
        )
    }
}

impl OwnedJob {
    /// Replaces the planned load that a lost datacenter has missed by the load that was wanted.
    pub(in crate::owner) fn scale_lost_load(
        &self,
        job: &Job,
        part: PartIndex,
        workflow: WorkflowIndex,
        load: &mut LoadAccount,
    ) {
        // Load continues in another datacenter only if it has not been scaled by then.
        if !job.is_given_up(part) || job.is_replaced(part) {
            return;
        }
        let Some(lost) = self.lost_workflow(part, workflow) else { return };
        let Some(target) = job.target(part) else { return };

        let end = lost.load.duration();
        let from = self.reported_until(job, &lost, load).min(end);

        let planned = lost.load.due_between(&target.slice, from, end);
        let wanted = self.wanted_load(job, &lost, from..end);
        let unreported = load.missing_outside_gaps(lost.cause);
        // The metrics of the shards end at different times, so only the ratio carries over.
        let missing = scale_amount(unreported, wanted, planned).unwrap_or(unreported + wanted);

        load.account.reassign(
            lost.cause,
            LoadCause::ScaledDown,
            unreported.saturating_sub(missing),
        );
        load.account.add(&Account::unsent(missing.saturating_sub(unreported), lost.cause));
    }

    /// The load time at which the datacenter's last metrics or reported gaps end.
    pub(super) fn reported_until(
        &self,
        job: &Job,
        lost: &LostWorkflow<'_>,
        load: &LoadAccount,
    ) -> Duration {
        let metrics_ends = self.runs_of(lost).map(|run| run.until);
        let gap_ends = load.gaps.iter().map(|(gap, _)| gap.to);
        let since = metrics_ends.chain(gap_ends).max().unwrap_or(lost.started);
        self.pauses_of(job, lost.first_shard.part).load_time(lost.started, since)
    }

    /// The datacenter's load in a range of load time, after scaling and commands.
    pub(super) fn wanted_load(
        &self,
        job: &Job,
        lost: &LostWorkflow<'_>,
        range: Range<Duration>,
    ) -> u64 {
        let shard = lost.first_shard;
        let Some(target) = job.target(shard.part) else { return 0 };
        let directed = self.directed_load(job, shard.part, shard.workflow);
        let end = directed.map_or(range.end, |directed| directed.end.min(range.end));

        let periods = self.level_periods(job, lost, range.start.min(end)..end).into_iter();
        periods
            .map(|period| scaled_load(lost.load, &target.slice, period.level, period.range))
            .sum()
    }

    /// Narrows a range of job time by the periods at its ends in which the load was scaled to
    /// nothing. `None` if that was never or always the case.
    pub(super) fn wanted_period(
        &self,
        job: &Job,
        lost: &LostWorkflow<'_>,
        range: Range<Duration>,
    ) -> Option<(Duration, Duration)> {
        let pauses = self.pauses_of(job, lost.first_shard.part);
        let [from, to] =
            [range.start.min(range.end), range.end].map(|at| pauses.load_time(lost.started, at));
        let mut periods = self.level_periods(job, lost, from..to);
        if !periods.iter().any(LevelPeriod::is_idle) {
            return None;
        }

        periods.retain(|period| !period.is_idle() && !period.range.is_empty());
        let start = pauses.job_time(lost.started, periods.first()?.range.start)?;
        let end = pauses.job_time(lost.started, periods.last()?.range.end);
        Some((start, end.unwrap_or(range.end)))
    }

    /// Splits a range of load time at each change of the level.
    fn level_periods(
        &self,
        job: &Job,
        lost: &LostWorkflow<'_>,
        range: Range<Duration>,
    ) -> Vec<LevelPeriod> {
        let Some(target) = job.target(lost.first_shard.part) else { return Vec::new() };
        let load_at = |level, period| scaled_load(lost.load, &target.slice, level, period);

        let mut periods = Vec::new();
        let mut from = range.start;
        let mut level = None;
        for change in self.level_changes(job, lost) {
            let to = change.at.min(range.end).max(from);
            periods.push(LevelPeriod { range: from..to, level });
            from = to;

            let next = Some(change.level);
            if change.is_confirmed || load_at(next, to..range.end) > load_at(level, to..range.end) {
                level = next;
            }
        }
        periods.push(LevelPeriod { range: from..range.end, level });
        periods
    }

    fn level_changes(&self, job: &Job, lost: &LostWorkflow<'_>) -> Vec<LevelChange> {
        let shard = lost.first_shard;
        let progress = self.parts.get(usize::from(shard.part.0));
        let pauses = self.pauses_of(job, shard.part);

        let mut changes = Vec::new();
        for (version, steer) in &job.steers {
            let amount = steer.amounts.iter().rfind(|(workflow, _)| *workflow == shard.workflow);
            let Some(&(_, level)) = amount else { continue };

            let job_start = job.started.unwrap_or(steer.at);
            let job_time = Duration::from_millis(steer.at.0.saturating_sub(job_start.0));
            changes.push(LevelChange {
                at: pauses.load_time(lost.started, job_time),
                level,
                is_confirmed: progress.is_some_and(|progress| progress.is_steered(*version)),
            });
        }

        // A job cannot be scaled after its first command, so the changes stay in order.
        changes.extend(self.directed_changes(job, lost));
        changes
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a number of VUs")]
    fn directed_changes(&self, job: &Job, lost: &LostWorkflow<'_>) -> Vec<LevelChange> {
        let shard = lost.first_shard;
        let Some(record) = job.direction.records.get(usize::from(shard.workflow.0)) else {
            return Vec::new();
        };
        let pauses = self.pauses_of(job, shard.part);
        let report = self.report(usize::from(shard.part.0));
        let confirmed_until =
            report.and_then(|report| job.direction.included_until(report.steering_version));

        // The periods stay in job time, which also orders the commands within a pause.
        let mut changes = Vec::new();
        for period in record.periods(&Slice::whole(), Duration::MAX, |job_time| job_time) {
            changes.push(LevelChange {
                at: pauses.load_time(lost.started, period.time.start),
                level: ScaleLevel::Directed(period.vus.ceil() as u32),
                is_confirmed: confirmed_until.is_some_and(|until| period.time.start <= until),
            });
        }
        changes
    }
}

/// The load of a slice in a period of load time, at one scale level.
fn scaled_load(
    load: &Load,
    slice: &Slice,
    level: Option<ScaleLevel>,
    period: Range<Duration>,
) -> u64 {
    if let Some(ScaleLevel::Directed(vus)) = level {
        let time = period.end.min(load.duration()).saturating_sub(period.start);
        return vu_micros(slice.count(vus.into()), time);
    }

    let planned = load.due_between(slice, period.start, period.end);
    let Some(level) = level else { return planned };
    if load.kind() != LoadKind::Looping {
        return level.scale_iterations(slice, planned);
    }

    let length = period.end.saturating_sub(period.start);
    let step = length / VU_SAMPLES;
    let mut planned_vus = 0;
    let mut scaled_vus = 0;
    for sample in 0..VU_SAMPLES {
        let at = period.start + step * sample + step / 2;
        planned_vus += slice.count(load.scaled_vus_at(at, None).unwrap_or(0).into());
        scaled_vus += slice.count(load.scaled_vus_at(at, Some(level)).unwrap_or(0).into());
    }

    // The ratio keeps the exact planned amount for a level that changes nothing.
    let step_micros = u64::try_from(step.as_micros()).unwrap_or(u64::MAX);
    scale_amount(planned, scaled_vus, planned_vus)
        .unwrap_or_else(|| scaled_vus.saturating_mul(step_micros))
}

/// Multiplies an amount by `scaled / planned`; `None` if nothing was planned.
fn scale_amount(amount: u64, scaled: u64, planned: u64) -> Option<u64> {
    let product = u128::from(amount) * u128::from(scaled);
    u64::try_from(product.checked_div(u128::from(planned))?).ok()
}
