//! Compares the planned and actual load of a directed job with its commands, in VU-seconds.

#![expect(clippy::cast_precision_loss, reason = "VUs are few")]

use std::time::Duration;

use hyperscale_analysis::max_missing;
use hyperscale_gate::state::{DirectionEnd, Job};
use hyperscale_manager::state::State;
use hyperscale_model::{JobId, PartIndex, Time, Verdict, WorkflowIndex};
use hyperscale_plan::{Load, Pauses, Slice};
use hyperscale_results::JobResult;

use super::{DELIVERY_TIME, Level, NEVER};
use crate::host::Host;
use crate::invariant::{CheckResult, violation};
use crate::oracle::Oracle;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// Amounts may differ by the peak load of this time, which is two steps of the modeled engine.
const TOLERANCE: Duration = Duration::from_millis(500);

/// Time for a datacenter to confirm a command in its next report.
const REPORT_TIME: Duration = Duration::from_secs(2);

/// Relates the world's time to the load time of a part.
#[derive(Debug)]
pub(super) struct PartClock {
    job_zero: Time,
    /// The job time at which each workflow started.
    starts: Vec<Option<Duration>>,
    pauses: Pauses,
    load_version: u64,
}

/// The range in which a planned amount must lie.
#[derive(Debug, Default)]
struct Bounds {
    least: f64,
    most: f64,
}

/// What the director has asked of one workflow.
struct Demand<'a> {
    load: &'a Load,
    levels: Vec<Level>,
    /// The load was certainly wanted until this time.
    wanted_until: Time,
    /// No load was wanted after this time.
    over_at: Time,
}

impl Oracle {
    /// Records the starts and pauses of directed parts from a manager, which may be behind others.
    pub(in crate::oracle) fn record_part_clocks(&mut self, now: Time, host: &Host, state: &State) {
        let wall_ms = host.clock.wall_at_zero().0 + host.clock.local(now).as_nanos() / 1_000_000;

        for (id, part) in &state.parts {
            let Some(truth) = self.jobs.get_mut(&id.job) else { continue };
            let is_directed = truth.plan.as_ref().is_some_and(|plan| plan.is_directed());
            let Some(started) = part.started.filter(|_| is_directed) else { continue };

            let zero_ms = (now.as_nanos() / 1_000_000 + started.0).saturating_sub(wall_ms);
            let clock = truth.direction.clocks.entry(id.part).or_insert_with(|| PartClock {
                job_zero: Time::from_millis(zero_ms),
                starts: vec![None; part.workflows.len()],
                pauses: Pauses::default(),
                load_version: 0,
            });
            for (start, workflow) in clock.starts.iter_mut().zip(&part.workflows) {
                *start = workflow.started.or(*start);
            }
            if part.load_version >= clock.load_version {
                clock.load_version = part.load_version;
                clock.pauses.clone_from(&part.pauses);
            }
        }
    }

    /// DIR-2: the planned load is what was directed, and no more counts as done than ran.
    pub(in crate::oracle) fn check_directed_result(
        &self,
        id: JobId,
        job: &Job,
        result: &JobResult,
    ) -> CheckResult {
        let JobResult { summary, plan, .. } = result;
        let has_passed = summary.verdict == Verdict::Passed;
        if has_passed && job.direction.end == Some(DirectionEnd::Lost) {
            return Err(violation!(DirectedJobEnds, "{id} has passed without its director"));
        }

        for (account, index) in summary.account.iter().zip((0..).map(WorkflowIndex)) {
            let Some(demand) = self.demand_of(id, index) else { continue };
            let Bounds { least, most } = self.planned_bounds(id, job, index, &demand);
            let slack = f64::from(demand.peak_vus()) * TOLERANCE.as_secs_f64();
            let attempts = self.attempts_of(id).filter(|(id, _)| id.shard.workflow == index);
            let ran: f64 = attempts.map(|(_, truth)| truth.vu_seconds).sum();

            let must_run = account.causes.iter().all(|missing| missing.counts) && has_passed;
            let problem = if account.planned < least - slack {
                "plans too little"
            } else if account.planned > most + slack {
                "plans too much"
            } else if account.done > ran + slack {
                "counts too much as done"
            } else if must_run && ran + slack < least * (1.0 - max_missing(plan)) {
                "has passed"
            } else {
                continue;
            };
            return Err(violation!(
                AccountAsDirected,
                "{id} {problem}: {least:.1} to {most:.1} VU-seconds were directed, and {ran:.1} \
                 ran, in {account:?}"
            ));
        }
        Ok(())
    }

    /// The demand of a job that has ended.
    fn demand_of(&self, id: JobId, index: WorkflowIndex) -> Option<Demand<'_>> {
        let truth = &self.jobs[&id];
        let plan = truth.plan.as_deref()?;
        let workflow = plan.workflow(index)?;
        let levels = self.levels_of(id, workflow);

        let mut demand =
            Demand { load: &workflow.load, levels, wanted_until: NEVER, over_at: NEVER };
        if plan.is_ended_by_director() {
            let last = truth.direction.committed.last();
            let cancelled_at = truth.direction.cancelled_at.get(&index).copied().unwrap_or(NEVER);
            demand.wanted_until =
                last.map_or(Time::ZERO, |command| command.sent_at).min(cancelled_at);
            demand.over_at = truth.ended_at?;
        }
        if let Some(last) = truth.direction.committed.last()
            && last.directive.finish
        {
            demand.over_at = self.faults.delivered_by(last.committed_at, DELIVERY_TIME);
        }
        Some(demand)
    }

    fn planned_bounds(
        &self,
        id: JobId,
        job: &Job,
        index: WorkflowIndex,
        demand: &Demand<'_>,
    ) -> Bounds {
        let clocks = &self.jobs[&id].direction.clocks;
        let mut total = Bounds::default();

        for part in job.current_parts() {
            let (target, end) = &job.parts[usize::from(part.0)];
            let is_lost = end.as_ref().is_some_and(|end| end.is_missing);
            let lost_at = if is_lost { self.last_activity(id, part) } else { NEVER };
            let by_clock_of = |part: &PartIndex| {
                let PartClock { job_zero, starts, pauses, .. } = clocks.get(part)?;
                let started = starts[usize::from(index.0)]?;
                let load_time = |at: Time| pauses.load_time(started, at.since(*job_zero));
                Some(demand.bounds(&target.slice, lost_at, load_time))
            };

            // A part that never started should have run together with the others.
            let bounds = by_clock_of(&part).or_else(|| clocks.keys().find_map(by_clock_of));
            // A lost datacenter has not recorded the later pauses.
            let lacks_pauses = !job.steers.is_empty() && is_lost;
            match bounds {
                Some(Bounds { least, most }) if !lacks_pauses => {
                    total.least += least;
                    total.most += most;
                }
                Some(_) | None => {
                    let peak = target.slice.count(demand.peak_vus().into());
                    total.most += peak as f64 * demand.load.duration().as_secs_f64();
                }
            }
        }
        total
    }

    fn last_activity(&self, job: JobId, part: PartIndex) -> Time {
        let attempts = self.attempts_of(job).filter(|(id, _)| id.shard.part == part);
        attempts.filter_map(|(_, truth)| Some(truth.span?.stopped_at)).max().unwrap_or_default()
    }
}

impl Demand<'_> {
    fn peak_vus(&self) -> u32 {
        self.levels.iter().filter_map(|level| level.vus).fold(self.load.vus_max(), u32::max)
    }

    /// Adds up the fewest and the most VUs that a slice may have had at each load time.
    fn bounds(&self, slice: &Slice, lost_at: Time, load_time: impl Fn(Time) -> Duration) -> Bounds {
        // The rest of a load is planned even if its last pause never ends.
        let load_time = |at| if at == NEVER { Duration::MAX } else { load_time(at) };
        let end = self.load.duration().min(load_time(self.over_at));
        let amount = |vus: Option<u32>| {
            slice.count(vus.unwrap_or(0).into()) as f64 * SAMPLE_INTERVAL.as_secs_f64()
        };

        let mut bounds = Bounds::default();
        let mut at = SAMPLE_INTERVAL / 2;
        while at < end {
            let possible = self.levels.iter().filter(|Level { period, .. }| {
                (load_time(period.start)..load_time(period.end)).contains(&at)
            });
            let vus = possible.filter_map(|level| level.vus.or_else(|| self.load.vus_at(at)));

            // For all that the gates know, a lost datacenter keeps any level that it may have had.
            let unconfirmed = self.levels.iter().filter(|Level { period, .. }| {
                load_time(period.start) <= at
                    && period.end != NEVER
                    && period.end + REPORT_TIME > lost_at
            });
            let kept = unconfirmed.filter_map(|level| level.vus.or_else(|| self.load.vus_at(at)));

            bounds.most += amount(vus.clone().chain(kept).max());
            if at < load_time(self.wanted_until) {
                bounds.least += amount(vus.min());
            }
            at += SAMPLE_INTERVAL;
        }
        bounds
    }
}
