//! The planned load of a ramp, and its division into periods.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Load, LoadKind, PlannedLoad, Split};

use crate::load_limit::{LoadScale, RampUnit};
use crate::number::millis;
use crate::period::{PeriodStats, iteration_seconds};
use crate::result::{JobResult, SeriesPoint};

/// A ramp is evaluated in about this many periods at most.
const PERIODS_MAX: u64 = 30;
/// A period needs this many requests, unless the load jumps before it has them.
const PERIOD_REQUESTS_MIN: u64 = 50;
/// A level between two jumps is left out if it has fewer requests than this.
const LEVEL_REQUESTS_MIN: u64 = 10;
/// A smaller sudden change of the load is just a part of a ramp.
const JUMP_FACTOR: f64 = 1.25;

/// A job's planned load as a function of time.
#[derive(Debug)]
pub struct LoadCurve<'a> {
    result: &'a JobResult,
    /// What the load counts.
    pub unit: RampUnit,
    /// The index of the only workflow that counts, or `None` for all of them.
    workflow: Option<usize>,
}

impl JobResult {
    /// Adds [`crate::Ramp::holds_in_charts`] to a result that was stored without it.
    pub fn locate_ramp_limit(&mut self) {
        let ramp = self.summary.ramp.as_ref().filter(|ramp| ramp.holds_in_charts.is_none());
        let located = ramp.and_then(|ramp| LoadCurve::of(self)?.in_chart_unit(ramp.holds?));

        if let Some(ramp) = &mut self.summary.ramp {
            ramp.holds_in_charts = ramp.holds_in_charts.or(located);
        }
    }
}

impl<'a> LoadCurve<'a> {
    /// What its loads count.
    #[must_use]
    pub fn scale(&self) -> LoadScale {
        let workflows = self.result.plan.workflows.iter();
        let timed = workflows.filter(|workflow| workflow.load.iterations().is_none()).count();
        LoadScale {
            unit: self.unit,
            has_several_steps: self.result.summary.steps.len() > 1,
            is_total: self.workflow.is_none() && timed > 1,
        }
    }

    /// `None` unless a load of the job is a ramp that ran as planned.
    pub fn of(result: &'a JobResult) -> Option<Self> {
        Self::of_workflow(result, None)
    }

    /// Like [`Self::of`], but only for the workflow with this index, if one is given.
    pub fn of_workflow(result: &'a JobResult, workflow: Option<usize>) -> Option<Self> {
        let workflows = result.plan.workflows.iter().enumerate();
        let selected = workflows.filter(|(index, _)| workflow.is_none_or(|only| only == *index));
        let mut units = selected.filter_map(|(_, workflow)| match workflow.load {
            _ if workflow.load.recording().is_some() => None,
            Load::RampingArrivalRate { .. } => Some(RampUnit::IterationsPerSecond),
            Load::RampingVus { .. } => Some(RampUnit::Vus),
            _ => None,
        });
        let unit = units.next()?;

        let was_changed_by_user =
            result.events.iter().any(|event| matches!(&*event.kind, "paused" | "scaled"));
        let is_planned = !was_changed_by_user && result.summary.apart.is_none();
        (is_planned && units.all(|other| other == unit)).then_some(Self { result, unit, workflow })
    }

    /// The total load at a job time, over the selected workflows that have this unit.
    pub fn at(&self, ms: u64) -> f64 {
        self.workflow_loads(ms).map(|(_, load)| load).sum()
    }

    /// The parts of [`Self::at`].
    pub fn workflow_loads(&self, ms: u64) -> impl Iterator<Item = (WorkflowIndex, f64)> {
        let JobResult { plan, workflow_starts_ms, summary, .. } = self.result;
        let kind = match self.unit {
            RampUnit::IterationsPerSecond => LoadKind::Arrivals,
            RampUnit::Vus => LoadKind::Looping,
        };
        let copies = if plan.run.split == Split::Each { summary.datacenters.len() } else { 1 };
        let copies = f64::from(u32::try_from(copies).unwrap_or(u32::MAX));

        let workflows = plan.workflows.iter().zip(workflow_starts_ms).zip(0..);
        workflows.filter_map(move |((workflow, start_ms), index)| {
            let is_selected = self.workflow.is_none_or(|only| only == usize::from(index))
                && workflow.load.kind() == kind;
            let start = Duration::from_millis(start_ms.filter(|_| is_selected)?);
            let load = PlannedLoad::new(&workflow.load, start).intensity(Duration::from_millis(ms));
            Some((WorkflowIndex(index), load * copies))
        })
    }

    /// The planned VUs of a workflow at a job time, if they loop. The curve may have another unit.
    pub fn looping_vus(&self, workflow: WorkflowIndex, ms: u64) -> Option<f64> {
        let own = Self { unit: RampUnit::Vus, workflow: Some(workflow.0.into()), ..*self };
        own.workflow_loads(ms).next().map(|(_, vus)| vus)
    }

    /// The mean load of one workflow in a period, shifted back by `earlier_ms`.
    pub fn workflow_load(
        &self,
        workflow: WorkflowIndex,
        period: &PeriodStats<'_>,
        earlier_ms: u64,
    ) -> f64 {
        Self { workflow: Some(workflow.0.into()), ..*self }.exact_mean_load(period, earlier_ms)
    }

    /// The mean load of a period, shifted back by `earlier_ms`, and rounded for display. A VU that
    /// ran for only a part of the period does not count.
    pub fn mean_load(&self, period: &PeriodStats<'_>, earlier_ms: u64) -> f64 {
        let mean = self.exact_mean_load(period, earlier_ms);
        if self.unit == RampUnit::Vus {
            (mean + 1e-6).floor()
        } else {
            (mean * 10.0).round() / 10.0
        }
    }

    fn exact_mean_load(&self, period: &PeriodStats<'_>, earlier_ms: u64) -> f64 {
        let seconds = |point: &SeriesPoint| Duration::from_millis(point.length_ms).as_secs_f64();
        let load = |point: &SeriesPoint| self.at(point.middle_ms().saturating_sub(earlier_ms));
        let area: f64 = period.points.iter().map(|point| load(point) * seconds(point)).sum();
        let time: f64 = period.points.iter().map(seconds).sum();
        area / time.max(1e-3)
    }

    /// The planned load of the charts at the time when the curve first reaches `load`.
    pub fn in_chart_unit(&self, load: f64) -> Option<f64> {
        if self.unit == RampUnit::Vus {
            return Some(load);
        }

        self.result.charts.windows.iter().find_map(|window| {
            let reached = self.at(window.at_ms + window.length_ms / 2);
            (reached >= load).then(|| (window.load * load / reached * 10.0).round() / 10.0)
        })
    }

    /// The time that a change of the load takes to reach all steps. The last step of an iteration
    /// gets the rate at which that iteration began. The 10th percentile of iteration durations
    /// stands for an unloaded target. If nearly all were interrupted, the time is the whole job.
    pub fn propagation_ms(&self) -> u64 {
        match self.unit {
            RampUnit::IterationsPerSecond => {
                Duration::try_from_secs_f64(iteration_seconds(self.result, 10.0)).map_or(0, millis)
            }
            RampUnit::Vus => 0,
        }
    }

    /// The points from the start of the load to the end of its peak. Later ones are misleading,
    /// because queues drain while the load falls.
    pub fn rising_points<'s>(&self, series: &'s [SeriesPoint]) -> &'s [SeriesPoint] {
        let points = PeriodStats::between(series, 0, self.result.stop_ms());
        let loads: Vec<f64> = points.iter().map(|point| self.at(point.middle_ms())).collect();
        let peak = loads.iter().copied().fold(0.0, f64::max);

        let start = loads.iter().position(|load| *load > 0.0).unwrap_or(0);
        let peak_start = loads.iter().position(|load| *load >= peak).unwrap_or(0);
        let end = peak_start + loads[peak_start..].iter().take_while(|load| **load >= peak).count();
        &points[start.min(end)..end]
    }

    /// Divides the rising points into periods. None of them spans a jump of the load, because its
    /// mean would be a load that was never sent.
    pub fn rising_periods<'s>(&self, series: &'s [SeriesPoint]) -> Vec<PeriodStats<'s>> {
        let points = self.rising_points(series);
        let jumps = self.jumps_ms();
        let jumps_before =
            |point: &SeriesPoint| jumps.partition_point(|at| *at <= point.middle_ms());

        let mut periods = Vec::new();
        for level in points.chunk_by(|a, b| jumps_before(a) == jumps_before(b)) {
            let periods_max = (PERIODS_MAX * level.len() as u64).div_ceil(points.len() as u64);
            let own = PeriodStats::divide(level, periods_max, PERIOD_REQUESTS_MIN);
            if own.is_empty() {
                periods.extend(PeriodStats::divide(level, 1, LEVEL_REQUESTS_MIN));
            }
            periods.extend(own);
        }
        periods
    }

    /// The job times at which the total load jumps, in order.
    fn jumps_ms(&self) -> Vec<u64> {
        let JobResult { plan, workflow_starts_ms, .. } = self.result;
        let mut jumps = Vec::new();
        for (workflow, start_ms) in plan.workflows.iter().zip(workflow_starts_ms) {
            let Some(start_ms) = start_ms else { continue };
            let segments = workflow.load.segments();
            jumps.extend(segments.iter().map(|segment| start_ms + millis(segment.time.start)));
        }

        jumps.retain(|&at| {
            let (before, after) = (self.at(at.saturating_sub(2)), self.at(at + 2));
            // A few VUs always come in steps.
            let is_one_vu = self.unit == RampUnit::Vus && (after - before).abs() <= 1.0;
            before.max(after) > before.min(after) * JUMP_FACTOR && !is_one_vu
        });
        jumps.sort_unstable();
        jumps
    }
}
