//! Dry run of a test: its schedule, requests, and resource needs.
//!
//! Values that follow from the file alone are exact. Those that depend on the target (latency) or
//! on machines (throughput of a core) are estimates, listed with their assumptions.

use std::ops::Range;
use std::time::Duration;

use hyperscale_plan::{
    CORE_RATE, CORE_VUS, DataIndex, DataSource, Datacenters, IterationEstimate, Load, OnEnd, Pick,
    Plan, Split, Workflow,
};
use hyperscale_results::{count, duration, millis};
use serde::Serialize;

/// Result of a dry run.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Outline {
    pub name: String,
    pub planned_ms: u64,
    pub deadline_ms: u64,
    /// Workflows in dependency order.
    pub order: Vec<String>,
    pub workflows: Vec<WorkflowOutline>,
    pub requests: Estimate,
    pub cores: u32,
    pub workers: u32,
    pub datacenters: String,
    pub split: String,
    pub data: Vec<DataOutline>,
    pub thresholds: Vec<String>,
    pub assumptions: Assumptions,
    pub notes: Vec<String>,
}

/// Assumptions behind the estimates.
#[derive(Debug, Clone, Copy, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct Assumptions {
    pub latency_ms: u64,
    pub requests_per_core_and_second: f64,
    pub users_per_core: f64,
    pub cores_per_worker: u32,
}

impl Assumptions {
    /// Uses the default throughput and number of VUs per core.
    #[must_use]
    pub fn new(latency: Duration, cores_per_worker: u32) -> Self {
        Self {
            latency_ms: millis(latency),
            requests_per_core_and_second: CORE_RATE,
            users_per_core: CORE_VUS,
            cores_per_worker,
        }
    }
}

/// Dry run of one workflow.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct WorkflowOutline {
    pub name: String,
    pub after: Vec<String>,
    /// Latest possible start.
    pub starts_at_ms: u64,
    pub duration_ms: u64,
    /// Set if it has a fixed number of iterations, and so may end before `duration_ms`.
    pub ends_early: bool,
    pub executor: &'static str,
    /// Corner points of the ramp of VUs or of the arrival rate.
    pub line: Vec<Point>,
    pub vus_max: u32,
    pub requests_per_iteration: f64,
    pub iterations: Estimate,
    pub requests: Estimate,
    pub cores: u32,
}

/// The planned load at a time after the workflow's start.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct Point {
    pub at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vus: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
}

impl Point {
    fn of_vus(at: Duration, vus: u32) -> Self {
        Self { at_ms: millis(at), vus: Some(vus), rate: None }
    }

    fn of_rate(at: Duration, rate: f64) -> Self {
        Self { at_ms: millis(at), vus: None, rate: Some(rate) }
    }
}

/// A number that may depend on the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct Estimate {
    pub count: u64,
    pub exact: bool,
}

/// A data source that a test would read.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct DataOutline {
    pub name: String,
    pub rows: u64,
    pub pick: &'static str,
    /// Detected format of its file. The caller sets it, because the plan does not contain it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detected: Option<String>,
}

/// Predicts what a test would do, without sending any load.
#[must_use]
pub fn outline(plan: &Plan, assumptions: Assumptions) -> Outline {
    outline_with(plan, assumptions, &|workflow| IterationEstimate::of(&workflow.steps))
}

/// Like [`outline()`], for a caller that has the test's data and can estimate iterations better.
/// `estimate` returns the requests and pauses of an average iteration. `hyperscale plan` prints the
/// result.
#[must_use]
pub fn outline_with(
    plan: &Plan,
    assumptions: Assumptions,
    estimate: &dyn Fn(&Workflow) -> IterationEstimate,
) -> Outline {
    // Each workflow follows its dependencies. A valid plan has no cycle, so this order exists.
    let order = plan.start_order().unwrap_or_default();
    let periods = schedule(plan, &order);
    let latency = Duration::from_millis(assumptions.latency_ms);

    // The plan of a locustfile says nothing about what its tasks do.
    let mut notes = Vec::new();
    if plan.policies.iterations_are_tasks {
        notes.push("the estimates assume one request for each task, and no wait time".to_owned());
    }

    let mut workflows = Vec::new();
    for (workflow, period) in plan.workflows.iter().zip(&periods) {
        let estimator = WorkflowEstimator::new(workflow, estimate(workflow), latency);
        workflows.push(estimator.outline(plan, period.start));
        notes.extend(estimator.notes());
    }
    notes.extend(row_shortage_notes(plan, &workflows));
    notes.extend(deadline_note(plan, &periods));

    let mut requests = total_requests(&workflows);
    let mut cores = peak_cores(&workflows, &periods);
    if let Some(pairing) = plan.pairing() {
        requests.count = requests.count.saturating_mul(2);
        cores = cores.saturating_mul(2);
        notes.push(
            "the total load is doubled: the old and the new build each get the load of these workflows"
                .to_owned(),
        );
        if !pairing.terms.servers.is_empty() {
            notes.push(format!("the old build is at {}", pairing.terms.servers.join(", ")));
        }
    }

    Outline {
        name: plan.name.clone(),
        planned_ms: millis(plan.planned_duration()),
        deadline_ms: millis(plan.run.deadline),
        order: order.iter().map(|&index| plan.workflows[index].name.clone()).collect(),
        requests,
        workflows,
        cores,
        workers: cores.div_ceil(assumptions.cores_per_worker),
        datacenters: datacenters_text(&plan.run.datacenters),
        split: split_text(&plan.run.split),
        data: plan.data.iter().map(data_outline).collect(),
        thresholds: plan.thresholds.iter().map(|threshold| threshold.expression.clone()).collect(),
        assumptions,
        notes,
    }
}

/// The period in which each workflow runs if none ends early, by the index of the workflow. `order`
/// lists each index after those of the workflows that it waits for.
fn schedule(plan: &Plan, order: &[usize]) -> Vec<Range<Duration>> {
    let mut periods = vec![Duration::ZERO..Duration::ZERO; plan.workflows.len()];
    for &index in order {
        let workflow = &plan.workflows[index];
        let dependencies =
            workflow.after.workflows.iter().filter_map(|needed| periods.get(usize::from(needed.0)));
        let ready_at = dependencies.map(|period| period.end).max().unwrap_or_default();

        let start = ready_at + workflow.start_after;
        periods[index] = start..start + workflow.load.duration();
    }
    periods
}

/// Cores are held while a workflow runs, so the peak is at the start of some workflow.
fn peak_cores(workflows: &[WorkflowOutline], periods: &[Range<Duration>]) -> u32 {
    let mut peak = 1;
    for Range { start, .. } in periods {
        let running = workflows.iter().zip(periods).filter(|(_, period)| period.contains(start));
        let cores: u32 = running.map(|(workflow, _)| workflow.cores).sum();
        peak = cores.max(peak);
    }
    peak
}

fn total_requests(workflows: &[WorkflowOutline]) -> Estimate {
    Estimate {
        count: workflows.iter().map(|workflow| workflow.requests.count).sum(),
        exact: workflows.iter().all(|workflow| workflow.requests.exact),
    }
}

/// A note for each `unique` data source that would run out, given that each iteration takes a row.
fn row_shortage_notes(plan: &Plan, workflows: &[WorkflowOutline]) -> Vec<String> {
    let mut notes = Vec::new();
    for (index, source) in (0..).map(DataIndex).zip(&plan.data) {
        let needed = rows_needed(plan, index, workflows);
        let available = plan.rows_to_draw(index).unwrap_or(0);
        if source.pick != Pick::Unique || needed <= available {
            continue;
        }

        let consequence = match source.on_end {
            OnEnd::Stop => "VUs stop when none are left",
            OnEnd::Recycle => "they are reused from the start",
        };
        notes.push(format!(
            "`{}` has {} unique rows for about {} iterations: {consequence}",
            source.name,
            count(available),
            count(needed)
        ));
    }
    notes
}

/// The workflows that read a source get equal parts of its rows, so each part must be enough for
/// the workflow with the most iterations.
fn rows_needed(plan: &Plan, source: DataIndex, workflows: &[WorkflowOutline]) -> u64 {
    let readers = plan.iterations_reading(source);
    let outlines = readers.iter().filter_map(|(index, _)| workflows.get(usize::from(index.0)));
    let iterations_max = outlines.map(|outline| outline.iterations.count).max().unwrap_or(0);
    iterations_max.saturating_mul(readers.len() as u64)
}

fn deadline_note(plan: &Plan, periods: &[Range<Duration>]) -> Option<String> {
    let deadline = plan.run.deadline;
    let end = periods.iter().map(|period| period.end).max()?;
    if end <= deadline {
        return None;
    }
    Some(format!("the deadline of {} cuts off a test of {}", duration(deadline), duration(end)))
}

fn datacenters_text(datacenters: &Datacenters) -> String {
    match datacenters {
        Datacenters::All => "all".to_owned(),
        Datacenters::Choose(1) => "one, chosen by the gate".to_owned(),
        Datacenters::Choose(n) => format!("{n}, chosen by the gate"),
        Datacenters::Named(names) => names.join(", "),
    }
}

/// Says how the load is divided among the datacenters.
fn split_text(split: &Split) -> String {
    match split {
        Split::Weighted => "by cores".to_owned(),
        Split::Even => "evenly".to_owned(),
        Split::Each => "each sends the whole load".to_owned(),
        Split::Shares(shares) => {
            let shares: Vec<String> =
                shares.iter().map(|(name, share)| format!("{name} {share}")).collect();
            format!("by weights: {}", shares.join(", "))
        }
    }
}

fn data_outline(source: &DataSource) -> DataOutline {
    let pick = match source.pick {
        Pick::Sequential => "sequential",
        Pick::Random => "random",
        Pick::Shuffle => "shuffle",
        Pick::Unique => "unique",
    };
    DataOutline { name: source.name.clone(), rows: source.rows, pick, detected: None }
}

/// Extrapolates from an average iteration to a whole workflow.
struct WorkflowEstimator<'a> {
    workflow: &'a Workflow,
    iteration: IterationEstimate,
    /// The pauses of an iteration, plus the assumed latency for each request. If this is 0, the
    /// pace of looping VUs is unknown, and their iterations and requests are given as 0.
    iteration_seconds: f64,
}

impl<'a> WorkflowEstimator<'a> {
    fn new(workflow: &'a Workflow, iteration: IterationEstimate, latency: Duration) -> Self {
        let iteration_seconds = iteration.pause_s + iteration.requests() * latency.as_secs_f64();
        Self { workflow, iteration, iteration_seconds }
    }

    #[expect(clippy::cast_precision_loss, reason = "an estimate")]
    fn outline(&self, plan: &Plan, start: Duration) -> WorkflowOutline {
        let Workflow { name, after, load, .. } = self.workflow;
        let dependencies = after.workflows.iter().filter_map(|&index| plan.workflow(index));
        let iterations = self.iterations();
        let requests = Estimate {
            count: rounded(iterations.count as f64 * self.iteration.requests()),
            exact: iterations.exact && self.iteration.is_exact,
        };

        WorkflowOutline {
            name: name.clone(),
            after: dependencies.map(|workflow| workflow.name.clone()).collect(),
            starts_at_ms: millis(start),
            duration_ms: millis(load.duration()),
            ends_early: load.iterations().is_some(),
            executor: load.executor(),
            line: corner_points(load),
            vus_max: load.vus_max(),
            requests_per_iteration: self.iteration.requests(),
            iterations,
            requests,
            cores: self.cores(),
        }
    }

    fn iterations(&self) -> Estimate {
        let load = &self.workflow.load;
        if let Some(count) = load.arrivals().map(|arrivals| arrivals.total()).or(load.iterations())
        {
            return Estimate { count, exact: true };
        }

        // The iterations of looping VUs depend on the target's latency.
        let count = if self.iteration_seconds > 0.0 {
            rounded(vu_seconds(load) / self.iteration_seconds)
        } else {
            0
        };
        Estimate { count, exact: false }
    }

    /// The cores that are enough for both the peak request rate and the peak number of VUs.
    fn cores(&self) -> u32 {
        let load = &self.workflow.load;
        let vus = f64::from(load.vus_max());
        let requests = self.iteration.requests();
        let request_rate = match load.peak_rate() {
            Some(arrival_rate) => arrival_rate * requests,
            None if self.iteration_seconds > 0.0 => vus * requests / self.iteration_seconds,
            None => 0.0,
        };

        let needed = (request_rate / CORE_RATE).max(vus / CORE_VUS).ceil().max(1.0);
        let estimated = u32::try_from(rounded(needed)).unwrap_or(u32::MAX);

        // The test's setting takes precedence over the estimate; each core needs at least one VU.
        self.workflow.cores.unwrap_or(estimated).min(load.vus_max().max(1))
    }

    /// Warns if an arrival rate needs more VUs than it may use, or if the estimate rests on
    /// guesses.
    fn notes(&self) -> Vec<String> {
        let Workflow { name, load, .. } = self.workflow;
        let mut notes = Vec::new();

        // Only a load with an arrival rate has a peak rate, which is in iterations per second.
        if let Some(arrival_rate) = load.peak_rate() {
            // Each iteration occupies a VU for its whole duration (Little's law).
            let busy_vus = arrival_rate * self.iteration_seconds;
            if busy_vus > f64::from(load.vus_max()) {
                notes.push(format!(
                    "`{name}` needs about {} VUs at its peak, but max_vus is {}: iterations would \
                     be dropped",
                    count(rounded(busy_vus)),
                    count(u64::from(load.vus_max()))
                ));
            }
        }

        if self.iteration.has_open_conditions {
            notes.push(format!(
                "`{name}` has conditions or loops that only a run can decide: the estimate assumes \
                 that alternatives are equally likely, that any other `when` is true, and that a \
                 loop runs once"
            ));
        }
        notes
    }
}

/// The corner points of a load, between which it changes linearly. Each stage of a ramp reaches the
/// value `to` in the time `over`.
fn corner_points(load: &Load) -> Vec<Point> {
    let mut points = Vec::new();
    let mut elapsed = Duration::ZERO;

    match load {
        Load::RampingVus { start_vus, stages, .. } => {
            points.push(Point::of_vus(elapsed, *start_vus));
            for stage in stages {
                elapsed += stage.over;
                points.push(Point::of_vus(elapsed, stage.to));
            }
        }
        Load::RampingArrivalRate { start_rate, stages, .. } => {
            points.push(Point::of_rate(elapsed, *start_rate));
            for stage in stages {
                elapsed += stage.over;
                points.push(Point::of_rate(elapsed, stage.to));
            }
        }

        // A constant load needs only its start and its end.
        Load::ConstantArrivalRate { rate, duration, .. } => {
            points.push(Point::of_rate(Duration::ZERO, *rate));
            points.push(Point::of_rate(*duration, *rate));
        }
        Load::ConstantVus { vus, .. }
        | Load::PerVuIterations { vus, .. }
        | Load::SharedIterations { vus, .. }
        | Load::ExternallyControlled { vus, .. } => {
            // With a fixed number of iterations, the duration is only an upper limit. For an
            // externally controlled load, `vus` is only the initial number.
            points.push(Point::of_vus(Duration::ZERO, *vus));
            points.push(Point::of_vus(load.duration(), *vus));
        }
        // This load is a single iteration in the whole job.
        Load::Once { .. } => points.push(Point::of_vus(Duration::ZERO, 1)),
    }
    points
}

/// The integral of the number of VUs over time.
fn vu_seconds(load: &Load) -> f64 {
    let points = corner_points(load);
    let mut total = 0.0;
    for (from, to) in points.iter().zip(points.iter().skip(1)) {
        let mean_vus = (f64::from(from.vus.unwrap_or(0)) + f64::from(to.vus.unwrap_or(0))) / 2.0;
        total += mean_vus * Duration::from_millis(to.at_ms - from.at_ms).as_secs_f64();
    }
    total
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "an estimate, and never negative"
)]
fn rounded(estimate: f64) -> u64 {
    estimate.round().max(0.0) as u64
}

#[cfg(test)]
mod tests;
