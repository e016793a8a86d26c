//! Builds the windows of charts, which set the measured metrics against the planned load.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{ChartCell, ChartPoint, ChartSource};
use hyperscale_model::Outcome;
use hyperscale_plan::{LoadKind, Plan, PlannedLoad, Split};

use crate::charts::planned::{PlannedRequests, is_load};
use crate::charts::{
    ChartDatacenter, ChartStep, ChartWindow, LoadUnit, Share, failure_outcomes, rounded,
};
use crate::number::millis;

/// The planned load of a job, in the unit of its charts.
#[derive(Debug)]
pub struct Schedule<'a> {
    plan: &'a Plan,
    requests: PlannedRequests,
    loads: Vec<Option<PlannedLoad<'a>>>,
    datacenters: Vec<Share>,
}

/// The load that is planned for one window.
struct WindowLoad {
    length: Duration,
    /// The mean load of each workflow, in VUs or iterations per second.
    by_workflow: Vec<f64>,
}

impl<'a> Schedule<'a> {
    /// `loads` has the whole load of each workflow that has started.
    #[must_use]
    pub fn new(
        plan: &'a Plan,
        loads: Vec<Option<PlannedLoad<'a>>>,
        datacenters: Vec<Share>,
    ) -> Self {
        Self { plan, requests: PlannedRequests::of(plan), loads, datacenters }
    }

    /// The datacenters, in the order that windows use.
    #[must_use]
    pub fn datacenters(&self) -> &[Share] {
        &self.datacenters
    }

    /// The mean load of a workflow between two times, in VUs or iterations per second.
    fn mean_load(&self, index: usize, from: Duration, to: Duration) -> f64 {
        let workflow = self.plan.workflows.get(index).filter(|workflow| is_load(workflow));
        let (Some(_), Some(Some(planned))) = (workflow, self.loads.get(index)) else { return 0.0 };
        if to <= from {
            return 0.0;
        }

        match (self.requests.unit, planned.schedule().kind()) {
            // The VUs of an arrival rate depend on the target.
            (LoadUnit::Users, LoadKind::Arrivals) => 0.0,
            // VUs are sampled at the start of the window, or at that of a workflow within it.
            (LoadUnit::Users, _) => {
                let started = planned.job_time(Duration::ZERO).filter(|started| *started < to);
                started.map_or(0.0, |started| planned.intensity(from.max(started)))
            }
            _ => planned.arrivals_between(from..to) / (to - from).as_secs_f64(),
        }
    }

    /// Combines the measured metrics of a window with its planned load.
    #[must_use]
    pub fn window(&self, at: Duration, length: Duration, point: &ChartPoint) -> ChartWindow {
        let workflows = 0..self.plan.workflows.len();
        let by_workflow = workflows.map(|index| self.mean_load(index, at, at + length)).collect();
        let load = WindowLoad { length, by_workflow };

        let mut cells: Vec<_> =
            point.cells.iter().map(|cell| self.measured_step(cell, &load)).collect();
        if self.predicts_requests() {
            self.add_silent_steps(point, &load, &mut cells);
        }
        for source in &point.sources {
            self.add_checks(source, &mut cells);
        }

        ChartWindow {
            at_ms: millis(at),
            length_ms: millis(length),
            load: rounded(self.total_load(&load)),
            datacenters: (0..self.datacenters.len())
                .map(|index| datacenter_metrics(point, index))
                .collect(),
            cells,
            old_build: point.old_build.iter().map(|cell| self.measured_step(cell, &load)).collect(),
            metrics: Vec::new(),
        }
    }

    /// Whether the plan fixes the number of requests of each step.
    fn predicts_requests(&self) -> bool {
        self.requests.unit == LoadUnit::Requests
    }

    /// The planned load of all workflows and datacenters together, in the unit of the chart.
    #[expect(clippy::cast_precision_loss, reason = "there are few datacenters")]
    fn total_load(&self, load: &WindowLoad) -> f64 {
        let total: f64 = if self.predicts_requests() {
            (0..self.plan.steps.len()).map(|step| self.request_rate(step, load)).sum()
        } else {
            load.by_workflow.iter().sum()
        };

        let copies = if self.plan.run.split == Split::Each { self.datacenters.len() } else { 1 };
        total * copies as f64
    }

    /// The planned requests per second of a step.
    fn request_rate(&self, step: usize, load: &WindowLoad) -> f64 {
        let workflow = self.plan.steps.get(step).map(|step| usize::from(step.workflow.0));
        let iteration_rate =
            workflow.and_then(|index| load.by_workflow.get(index)).copied().unwrap_or(0.0);
        iteration_rate * self.requests.by_step.get(step).copied().unwrap_or(0.0)
    }

    fn planned_requests(&self, step: usize, datacenter: usize, load: &WindowLoad) -> f64 {
        let share = self.datacenters.get(datacenter).map_or(0.0, |datacenter| datacenter.share);
        rounded(self.request_rate(step, load) * share * load.length.as_secs_f64())
    }

    fn measured_step(&self, cell: &ChartCell, load: &WindowLoad) -> ChartStep {
        let planned = self
            .predicts_requests()
            .then(|| self.planned_requests(cell.step.get(), usize::from(cell.datacenter.0), load));
        let buckets = cell.latency.buckets().iter();

        ChartStep {
            step: self.plan.names().step_or_part(cell.step, cell.part.as_deref()),
            datacenter: cell.datacenter.0,
            requests: cell.outcomes.total(),
            cancelled: Some(cell.outcomes[Outcome::Cancelled]).filter(|count| *count > 0),
            sent: cell.sent,
            is_one_way: cell.is_one_way(),
            planned,
            time_ms: as_ms(cell.time),
            longest_ms: as_ms(cell.longest),
            failed: failure_outcomes().map(|outcome| cell.outcomes[outcome]).collect(),
            latency: buckets.flat_map(|(bucket, count)| [u64::from(*bucket), *count]).collect(),
            checks: BTreeMap::new(),
        }
    }

    /// Adds a cell for each step and datacenter that had planned requests but sent none.
    fn add_silent_steps(&self, point: &ChartPoint, load: &WindowLoad, cells: &mut Vec<ChartStep>) {
        for (index, step) in self.plan.steps.iter().enumerate() {
            for datacenter in 0..self.datacenters.len() {
                let is_own = |cell: &ChartCell| {
                    cell.step.get() == index && usize::from(cell.datacenter.0) == datacenter
                };
                let planned = self.planned_requests(index, datacenter, load);

                if planned > 0.0 && !point.cells.iter().any(is_own) {
                    let datacenter = u16::try_from(datacenter).unwrap_or(u16::MAX);
                    let cell = ChartStep::without_requests(&step.name, datacenter);
                    cells.push(ChartStep { planned: Some(planned), ..cell });
                }
            }
        }
    }

    /// Adds the checks of a datacenter to the cells of their steps. A stream is checked before its
    /// request ends, so a step can have checks and no cell yet.
    fn add_checks(&self, source: &ChartSource, cells: &mut Vec<ChartStep>) {
        let datacenter = source.datacenter.0;
        for (index, counts) in &source.checks {
            let Some(check) = self.plan.checks.get(index.get()) else { continue };
            let Some(step) = self.plan.steps.get(check.step.get()) else { continue };

            let is_own = |cell: &ChartStep| cell.datacenter == datacenter && cell.step == step.name;
            let at = cells.iter().position(is_own).unwrap_or_else(|| {
                cells.push(ChartStep::without_requests(&step.name, datacenter));
                cells.len() - 1
            });
            cells[at].checks.insert(check.name.clone(), *counts);
        }
    }
}

/// The generator metrics of the datacenter with this index, if it reported in a window.
fn datacenter_metrics(point: &ChartPoint, index: usize) -> Option<ChartDatacenter> {
    let source = point.sources.iter().find(|source| usize::from(source.datacenter.0) == index)?;
    Some(ChartDatacenter {
        vus: source.vus,
        // Only metrics that count the starts of requests know which are in flight.
        in_flight: point.cells.iter().all(|cell| cell.sent.is_some()).then_some(source.in_flight),
        busy_share: f64::from(source.busiest_core) / 1e3,
        lag_ms: as_ms(source.lag.percentile(99.0)),
        iterations: source.iterations,
    })
}

fn as_ms(duration: Duration) -> f64 {
    rounded(duration.as_secs_f64() * 1e3)
}
