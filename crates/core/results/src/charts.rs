//! The data behind a job's charts: the planned load, and metrics over time.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{
    AllSeries, ChartCell, ChartPoint, ChartSource, CheckCounts, Figures, SparseHistogram,
};
use hyperscale_model::{JobId, Outcome, WallTime, WorkflowIndex};
use hyperscale_plan::{
    Action, Comparison, FlowMetric, Load, Pass, Pauses, Plan, ScriptPart, Split, Unit, Workflow,
};
use serde::{Deserialize, Serialize};

use crate::live::threshold_scope;
use crate::number::millis;

/// Metrics over time. A live update has only the windows that the client has not received.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Charts {
    /// The datacenters, in the order that windows use.
    pub datacenters: Vec<Share>,
    /// A window that is sent again replaces the earlier version.
    pub windows: Vec<ChartWindow>,
}

/// A datacenter's share of the load, from 0 to 1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Share {
    /// Name of the datacenter.
    pub name: String,
    /// Fraction of the job's load.
    pub share: f64,
}

/// The parts of a plan that charts need.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ChartPlan {
    /// ID of the job.
    pub job: JobId,
    /// The test's name.
    pub name: String,
    /// Start of the job, in milliseconds since 1970-01-01 UTC.
    pub started: Option<WallTime>,
    /// Planned duration in milliseconds; 0 if it is not fixed.
    pub planned_ms: u64,
    /// The unit of the planned load.
    pub load: LoadUnit,
    /// Stages of the largest load: start and end in milliseconds, and a label.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub stages: Vec<(u64, u64, String)>,
    /// Workflows with the points of their load: time and value.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub workflows: Vec<PlannedLoad>,
    /// All steps in the plan's order, each with its number of requests per iteration.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub steps: Vec<PlannedStep>,
    /// The datacenters with their shares of the load.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub datacenters: Vec<Share>,
    /// Outcomes that are failures, in the order in which windows count them.
    pub outcomes: Vec<String>,
    /// Maximum number of VUs.
    pub vus_max: u32,
    /// Thresholds, in the same order as in live views.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub thresholds: Vec<Limit>,
    /// Labels of the job.
    pub labels: BTreeMap<String, String>,
    /// Seed for random values.
    pub seed: u64,
    /// Source of the test file, if the plan includes it.
    pub file: Option<String>,
}

/// The unit of a planned load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum LoadUnit {
    /// Requests per second.
    Requests,
    /// Iterations per second, if the number of requests per iteration varies.
    Starts,
    /// Concurrent VUs.
    Users,
}

/// The planned load of a workflow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PlannedLoad {
    /// Name of the workflow.
    pub name: String,
    /// Job times in milliseconds, each with VUs or iterations per second. The load is linear in
    /// between.
    pub points: Vec<(u64, f64)>,
    /// Tags of all its requests and metrics, if it is a scenario of a script.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

/// A step of the plan.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PlannedStep {
    /// `workflow/step`.
    pub name: String,
    /// Index of its workflow.
    pub workflow: u16,
    /// Number of requests per iteration.
    pub requests: f64,
    /// Tags of its requests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

/// The limit of a threshold.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Limit {
    /// The condition as written.
    pub expression: String,
    /// Scope; empty if it applies to the whole job.
    pub scope: String,
    /// The value that it must not cross, in `unit`.
    pub value: f64,
    /// The unit of `value`.
    pub unit: Unit,
    /// Set if `value` is a lower bound.
    pub is_least: bool,
    /// The range of test time that the threshold applies to; absent for the whole test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub during_ms: Option<(u64, u64)>,
}

/// The metrics of one window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ChartWindow {
    /// Start, in milliseconds since the start of the job.
    pub at_ms: u64,
    /// Length in milliseconds.
    pub length_ms: u64,
    /// Planned load, in the plan's unit.
    pub load: f64,
    /// VUs, busiest core, and lag of each datacenter; null if it did not report.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub datacenters: Vec<Option<ChartDatacenter>>,
    /// Metrics by step and datacenter. `latency` contains buckets, each followed by its count: 16
    /// for each power of two, starting at 256 ns.
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Object>"))]
    pub cells: Vec<ChartStep>,
    /// Series of custom metrics with their values over all datacenters, if the client asks for
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub metrics: AllSeries<SparseHistogram>,
}

/// The series that outputs get for each window. Iteration, group, and loop metrics are included
/// only if a threshold names them, because consumers of a test without custom metrics expect only
/// steps.
#[must_use]
pub fn metrics_over_time(
    plan: &Plan,
    figures: &Figures<SparseHistogram>,
) -> AllSeries<SparseHistogram> {
    let is_wanted = |metric: &str| {
        FlowMetric::named(metric).is_none_or(|flow| !plan.records(flow))
            || plan.thresholds.iter().any(|threshold| threshold.metric == metric)
    };
    figures.series.iter().filter(|(key, _)| is_wanted(&key.metric)).cloned().collect()
}

/// The generator metrics of one datacenter in one window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChartDatacenter {
    /// Active VUs.
    pub vus: u32,
    /// Utilization of the busiest core, from 0 to 1.
    pub busy_share: f64,
    /// 99th percentile of the schedule lag.
    pub lag_ms: f64,
    /// Iterations that ended.
    pub iterations: u64,
}

/// The requests of one step in one datacenter and window.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ChartStep {
    /// `workflow/step`.
    pub step: String,
    /// Index of the datacenter.
    pub datacenter: u16,
    /// Requests that ended, with any outcome.
    pub requests: u64,
    /// Requests that a stop cancelled; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancelled: Option<u64>,
    /// Requests that started; absent in results before 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent: Option<u64>,
    /// Requests that were planned; absent if their number is not fixed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planned: Option<f64>,
    /// Sum of the latencies.
    pub time_ms: f64,
    /// Maximum latency.
    pub longest_ms: f64,
    /// Failures by outcome, in the plan's order.
    pub failed: Vec<u64>,
    /// Latency histogram: bucket indexes, each followed by its count.
    pub latency: Vec<u64>,
    /// The step's checks, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checks: BTreeMap<String, CheckCounts>,
}

impl ChartStep {
    fn without_requests(step: &str, datacenter: u16) -> Self {
        let failed = failures().map(|_| 0).collect();
        Self { step: step.to_owned(), datacenter, failed, ..Self::default() }
    }
}

fn failures() -> impl Iterator<Item = Outcome> {
    Outcome::ALL.into_iter().filter(|outcome| outcome.is_failure())
}

/// Rounds to three decimals, which is more than any chart shows.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

fn as_ms(duration: Duration) -> f64 {
    rounded(duration.as_secs_f64() * 1e3)
}

/// The tags of a script's options and scenario. Those of a test file are already in its steps and
/// series.
pub fn script_tags(workflow: &Workflow) -> impl Iterator<Item = (&str, &str)> {
    let tags = workflow.steps.iter().filter_map(|step| match &step.action {
        Action::Script(script) if script.part != ScriptPart::Step => Some(script.tags.iter()),
        _ => None,
    });
    tags.flatten()
}

fn is_load(workflow: &Workflow) -> bool {
    !matches!(workflow.load, Load::Once { .. })
}

impl ChartPlan {
    /// Extracts the chart data from a job's plan.
    #[must_use]
    pub fn of(job: JobId, plan: &Plan, started: Option<WallTime>, datacenters: Vec<Share>) -> Self {
        let requests = Requests::of(plan);
        let starts = starts(plan);
        let is_fixed = |workflow: &Workflow| workflow.load.iterations().is_some();
        let loads = || plan.workflows.iter().zip(&starts).filter(|(workflow, _)| is_load(workflow));
        let ends = loads()
            .filter(|(workflow, _)| !is_fixed(workflow))
            .map(|(workflow, start)| *start + workflow.load.duration());
        let largest = loads().max_by_key(|(workflow, _)| workflow.load.vus_max());
        Self {
            job,
            name: plan.name.clone(),
            started,
            planned_ms: millis(ends.max().unwrap_or_default().min(plan.run.deadline)),
            load: requests.unit,
            stages: largest
                .map_or_else(Vec::new, |(workflow, start)| stages(&workflow.load, *start)),
            workflows: (plan.workflows.iter().zip(&starts))
                .map(|(workflow, start)| PlannedLoad {
                    name: workflow.name.clone(),
                    tags: script_tags(workflow)
                        .map(|(name, value)| (name.into(), value.into()))
                        .collect(),
                    points: match is_load(workflow) && !is_fixed(workflow) {
                        true => load_points(&workflow.load, *start, requests.unit),
                        false => Vec::new(),
                    },
                })
                .collect(),
            steps: (plan.steps.iter().zip(&requests.by_step))
                .map(|(step, requests)| PlannedStep {
                    name: step.name.clone(),
                    workflow: step.workflow.0,
                    requests: *requests,
                    tags: step
                        .tags
                        .iter()
                        .map(|(name, value)| (name.into(), value.into()))
                        .collect(),
                })
                .collect(),
            datacenters,
            outcomes: failures().map(|outcome| outcome.as_str().to_owned()).collect(),
            vus_max: plan.workflows.iter().map(|workflow| workflow.load.vus_max()).sum(),
            thresholds: (plan.thresholds.iter())
                .map(|threshold| Limit {
                    expression: threshold.expression.clone(),
                    scope: threshold_scope(threshold),
                    value: threshold.value,
                    unit: threshold.unit.clone(),
                    during_ms: threshold.during.map(|(from, to)| (millis(from), millis(to))),
                    is_least: matches!(
                        threshold.op,
                        Comparison::Greater | Comparison::GreaterEqual
                    ),
                })
                .collect(),
            labels: plan.labels.clone(),
            seed: plan.run.seed_of(job),
            file: plan.source.clone(),
        }
    }
}

/// The latest start of each workflow, assuming no wait for cores.
fn starts(plan: &Plan) -> Vec<Duration> {
    let mut starts = vec![Duration::ZERO; plan.workflows.len()];
    for index in plan.start_order().unwrap_or_default() {
        let workflow = &plan.workflows[index];
        let needed = workflow.after.workflows.iter().map(|needed| usize::from(needed.0));
        let ends = needed.filter_map(|needed| {
            let before = plan.workflows.get(needed)?;
            // A setup workflow usually ends long before its maximum duration, so count it as
            // instant.
            let length = if is_load(before) { before.load.duration() } else { Duration::ZERO };
            Some(starts[needed] + length)
        });
        starts[index] = ends.max().unwrap_or_default() + workflow.start_after;
    }
    starts
}

/// The points at which a load changes its slope.
fn load_points(load: &Load, start: Duration, unit: LoadUnit) -> Vec<(u64, f64)> {
    let value = |at: Duration| match (unit, load.arrivals()) {
        (LoadUnit::Users, _) => load.vus_at(at).map_or(0.0, f64::from),
        (_, Some(arrivals)) => arrivals.rate_at(at),
        (_, None) => 0.0,
    };
    let lengths: Vec<Duration> = match load {
        Load::RampingVus { stages, .. } => stages.iter().map(|stage| stage.over).collect(),
        Load::RampingArrivalRate { stages, .. } => stages.iter().map(|stage| stage.over).collect(),
        _ => vec![load.duration()],
    };
    let mut points = vec![(0, 0.0), (millis(start), 0.0)];
    let mut at = Duration::ZERO;
    let moment = Duration::from_millis(1);
    for length in lengths {
        // A load can jump between stages, so sample just before the end of the stage.
        points.push((millis(start + at), value(at)));
        at += length;
        points.push((millis(start + at), value(at.saturating_sub(moment))));
    }
    points.push((millis(start + at), 0.0));
    points
}

fn stages(load: &Load, start: Duration) -> Vec<(u64, u64, String)> {
    let rate = |rate: f64| format!("{}/s", rounded(rate));
    let all: Vec<(Duration, bool, String)> = match load {
        _ if load.recording().is_some() => Vec::new(),
        Load::RampingVus { start_vus, stages, .. } => {
            let before = std::iter::once(*start_vus).chain(stages.iter().map(|stage| stage.to));
            let all = stages.iter().zip(before);
            all.map(|(stage, from)| (stage.over, stage.to == from, stage.to.to_string())).collect()
        }
        Load::RampingArrivalRate { start_rate, stages, .. } => {
            let before = std::iter::once(*start_rate).chain(stages.iter().map(|stage| stage.to));
            let all = stages.iter().zip(before);
            let is_same = |a: f64, b: f64| (a - b).abs() < 1e-9;
            all.map(|(stage, from)| (stage.over, is_same(stage.to, from), rate(stage.to))).collect()
        }
        _ => Vec::new(),
    };
    let mut at = start;
    let mut stages = Vec::with_capacity(all.len());
    for (length, holds, to) in all {
        let text = if holds { "hold".to_owned() } else { format!("to {to}") };
        stages.push((millis(at), millis(at + length), text));
        at += length;
    }
    stages
}

/// Number of requests per iteration, by step.
#[derive(Debug, Clone)]
struct Requests {
    unit: LoadUnit,
    by_step: Vec<f64>,
}

impl Requests {
    fn of(plan: &Plan) -> Self {
        let mut by_step = vec![0.0; plan.steps.len()];
        let mut unit = LoadUnit::Requests;
        for workflow in plan.workflows.iter().filter(|workflow| is_load(workflow)) {
            let pass = Pass::of(&workflow.steps);
            for (step, requests) in pass.by_step {
                if let Some(sum) = by_step.get_mut(step) {
                    *sum += requests;
                }
            }
            match workflow.load.arrivals() {
                None => unit = LoadUnit::Users,
                Some(_) if !pass.is_exact && unit == LoadUnit::Requests => unit = LoadUnit::Starts,
                Some(_) => {}
            }
        }
        Self { unit, by_step }
    }
}

/// A change of scale: its job time, the workflow, and the share of the planned load from then on.
pub type ScaleChange = (Duration, WorkflowIndex, f64);

/// The planned load at each moment, based on the actual start times of the workflows.
#[derive(Debug)]
pub struct Schedule<'a> {
    plan: &'a Plan,
    requests: Requests,
    starts: Vec<Option<Duration>>,
    pauses: Pauses,
    turns: Vec<ScaleChange>,
    datacenters: &'a [Share],
}

impl<'a> Schedule<'a> {
    /// `starts` has the actual start of each workflow in job time, if it has started.
    #[must_use]
    pub fn new(
        plan: &'a Plan,
        starts: Vec<Option<Duration>>,
        pauses: Pauses,
        turns: Vec<ScaleChange>,
        datacenters: &'a [Share],
    ) -> Self {
        Self { plan, requests: Requests::of(plan), starts, pauses, turns, datacenters }
    }

    /// The mean load of a workflow between two times, in VUs or iterations per second.
    fn load(&self, index: usize, from: Duration, to: Duration) -> f64 {
        let (Some(workflow), Some(Some(start))) =
            (self.plan.workflows.get(index), self.starts.get(index))
        else {
            return 0.0;
        };
        if !is_load(workflow) || to <= from {
            return 0.0;
        }
        let mut turns =
            self.turns.iter().filter(|(at, of, _)| usize::from(of.0) == index && *at <= from);
        let share = turns.next_back().map_or(1.0, |(.., share)| *share);
        let time = |at: Duration| self.pauses.load_time(*start, at);
        let mean = match (self.requests.unit, workflow.load.arrivals()) {
            (LoadUnit::Users, _) if to <= *start || self.pauses.is_paused(from) => 0.0,
            (LoadUnit::Users, _) => workflow.load.vus_at(time(from)).map_or(0.0, f64::from),
            (_, Some(arrivals)) => {
                let starts = arrivals.area_at(time(to)) - arrivals.area_at(time(from));
                starts / (to - from).as_secs_f64()
            }
            (_, None) => 0.0,
        };
        mean * share
    }

    /// Combines the measured metrics of a window with its planned load.
    #[must_use]
    pub fn window(&self, at: Duration, length: Duration, point: &ChartPoint) -> ChartWindow {
        let loads: Vec<f64> =
            (0..self.plan.workflows.len()).map(|index| self.load(index, at, at + length)).collect();
        let of_step = |step: usize| {
            let workflow = self.plan.steps.get(step).map(|step| usize::from(step.workflow.0));
            let load = workflow.and_then(|workflow| loads.get(workflow)).copied().unwrap_or(0.0);
            load * self.requests.by_step.get(step).copied().unwrap_or(0.0)
        };
        let is_counted = self.requests.unit == LoadUnit::Requests;
        let load: f64 = match is_counted {
            true => (0..self.plan.steps.len()).map(of_step).sum(),
            false => loads.iter().sum(),
        };
        let everywhere =
            if self.plan.run.split == Split::Each { self.datacenters.len() } else { 1 };
        #[expect(clippy::cast_precision_loss, reason = "there are few datacenters")]
        let load = load * everywhere as f64;
        let planned_at = |step: usize, datacenter: usize| {
            let share = self.datacenters.get(datacenter).map_or(0.0, |it| it.share);
            rounded(of_step(step) * share * length.as_secs_f64())
        };
        let cell = |cell: &ChartCell| {
            let counts = |outcome: Outcome| cell.outcomes[outcome];
            let latency = cell.latency.buckets().iter();
            ChartStep {
                step: self.plan.names().step_or_part(cell.step, cell.part.as_deref()),
                datacenter: cell.datacenter.0,
                requests: cell.outcomes.total(),
                cancelled: Some(counts(Outcome::Cancelled)).filter(|count| *count > 0),
                sent: cell.sent,
                planned: is_counted
                    .then(|| planned_at(cell.step.get(), usize::from(cell.datacenter.0))),
                time_ms: as_ms(cell.time),
                longest_ms: as_ms(cell.longest),
                failed: failures().map(counts).collect(),
                latency: latency.flat_map(|(bucket, count)| [u64::from(*bucket), *count]).collect(),
                checks: BTreeMap::new(),
            }
        };
        let workers = |source: &ChartSource| ChartDatacenter {
            vus: source.vus,
            busy_share: f64::from(source.busiest_core) / 1e3,
            lag_ms: as_ms(source.lag.percentile(99.0)),
            iterations: source.iterations,
        };
        let datacenters = (0..self.datacenters.len()).map(|index| {
            let mut sources = point.sources.iter();
            sources.find(|source| usize::from(source.datacenter.0) == index).map(workers)
        });
        let mut cells: Vec<ChartStep> = point.cells.iter().map(cell).collect();
        // Add a cell for each step that had planned requests but sent none.
        let steps = if is_counted { self.plan.steps.len() } else { 0 };
        for (step, datacenter) in
            (0..steps).flat_map(|step| (0..self.datacenters.len()).map(move |index| (step, index)))
        {
            let is_there = |cell: &ChartCell| {
                (cell.step.get(), usize::from(cell.datacenter.0)) == (step, datacenter)
            };
            let planned = planned_at(step, datacenter);
            if planned > 0.0 && !point.cells.iter().any(is_there) {
                let datacenter = u16::try_from(datacenter).unwrap_or(u16::MAX);
                let cell = ChartStep::without_requests(&self.plan.steps[step].name, datacenter);
                cells.push(ChartStep { planned: Some(planned), ..cell });
            }
        }
        point.sources.iter().for_each(|source| self.add_checks(source, &mut cells));
        ChartWindow {
            at_ms: millis(at),
            length_ms: millis(length),
            load: rounded(load),
            datacenters: datacenters.collect(),
            cells,
            metrics: Vec::new(),
        }
    }

    /// A stream is checked before its request ends, so a step can have checks and no request.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn plans_and_windows_have_the_planned_load() {
        let result = sample::result();
        let datacenters = vec![Share { name: "eu".to_owned(), share: 1.0 }];

        let plan =
            ChartPlan::of(result.summary.job, &result.plan, result.started, datacenters.clone());
        let schedule = Schedule::new(
            &result.plan,
            vec![Some(Duration::ZERO)],
            Pauses::default(),
            vec![(Duration::from_secs(2), WorkflowIndex(0), 0.5)],
            &datacenters,
        );
        let second = Duration::from_secs(1);
        let load = |at: u32| {
            let window = schedule.window(second * at, second, &ChartPoint::default());
            window.load.to_string()
        };

        let silent = schedule.window(second, second, &ChartPoint::default());
        assert_eq!(
            silent.cells.iter().filter_map(|cell| cell.planned).sum::<f64>().to_string(),
            "80"
        );
        assert_eq!((plan.load, plan.planned_ms), (LoadUnit::Requests, 4_000));
        let points = [(0, 0.0), (0, 0.0), (0, 40.0), (4_000, 40.0), (4_000, 0.0)];
        assert_eq!(plan.workflows[0].points, points);
        assert_eq!([load(0), load(2), load(4)], ["80", "40", "0"], "two requests an iteration");
    }
}
