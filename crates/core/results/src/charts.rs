//! The data behind a job's charts: the planned load, and metrics over time.
//!
//! This file has the types that clients receive. `planned` derives the [`ChartPlan`] from a plan,
//! and `schedule` builds a [`ChartWindow`] from the metrics of each window.

pub(crate) mod planned;
pub(crate) mod schedule;

use std::collections::BTreeMap;

use hyperscale_metrics::{AllSeries, CheckCounts, SparseHistogram, Stats};
use hyperscale_model::{JobId, Outcome, WallTime};
use hyperscale_plan::{FlowMetric, Plan, Unit};
use serde::{Deserialize, Serialize};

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
    pub workflows: Vec<ChartLoad>,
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
    /// The command that repeats the test. Absent if an earlier release has started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeat: Option<String>,
    /// True if the job sends its load to an old build too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paired: bool,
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
pub struct ChartLoad {
    /// Name of the workflow.
    pub name: String,
    /// Job times in milliseconds, each with VUs or iterations per second. The load is linear in
    /// between.
    pub points: Vec<(u64, f64)>,
    /// Set if the plan's unit is VUs, but the VUs of this workflow depend on the target's speed.
    /// The planned load of the job then cannot be compared with its active VUs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unpredictable: bool,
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
    /// VUs, requests in flight, busiest core, and lag of each datacenter; null if it did not report.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub datacenters: Vec<Option<ChartDatacenter>>,
    /// Metrics by step and datacenter. `latency` contains buckets, each followed by its count: 16
    /// for each power of two, starting at 256 ns.
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Object>"))]
    pub cells: Vec<ChartStep>,
    /// If the job compares two builds, the same for the old one. `cells` does not include them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Object>"))]
    pub old_build: Vec<ChartStep>,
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
    stats: &Stats<SparseHistogram>,
) -> AllSeries<SparseHistogram> {
    let is_wanted = |metric: &str| {
        FlowMetric::named(metric).is_none_or(|flow| !plan.records(flow))
            || plan.thresholds.iter().any(|threshold| threshold.metric == metric)
    };
    stats.series.iter().filter(|(key, _)| is_wanted(&key.metric)).cloned().collect()
}

/// The generator metrics of one datacenter in one window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChartDatacenter {
    /// Active VUs.
    pub vus: u32,
    /// Requests that had started and not ended at the end of the window. Results of 0.3.0 and
    /// earlier lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u32>,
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
    /// Set for quick sends without an acknowledgment, which the latency of all steps leaves out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_one_way: bool,
    /// The step's checks, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checks: BTreeMap<String, CheckCounts>,
}

impl ChartStep {
    fn without_requests(step: &str, datacenter: u16) -> Self {
        let failed = failure_outcomes().map(|_| 0).collect();
        Self { step: step.to_owned(), datacenter, failed, ..Self::default() }
    }
}

/// The outcomes that are failures, in the order of [`ChartStep::failed`].
fn failure_outcomes() -> impl Iterator<Item = Outcome> {
    Outcome::ALL.into_iter().filter(|outcome| outcome.is_failure())
}

/// Rounds to three decimals, which is more than any chart shows.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_metrics::ChartPoint;
    use hyperscale_plan::Load;

    use super::schedule::Schedule;
    use hyperscale_plan::{PlannedLoad, ScaleLevel};

    use super::*;
    use crate::sample;

    #[test]
    fn plans_and_windows_have_the_planned_load() {
        let result = sample::result();
        let datacenters = vec![Share { name: "eu".to_owned(), share: 1.0 }];

        let plan =
            ChartPlan::of(result.summary.job, &result.plan, result.started, datacenters.clone());
        let mut planned = PlannedLoad::new(&result.plan.workflows[0].load, Duration::ZERO);
        planned.change_level(Duration::from_secs(2), Some(ScaleLevel::Share(500_000)).into());
        let schedule = Schedule::new(&result.plan, vec![Some(planned)], datacenters);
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

    #[test]
    fn a_rate_workflow_is_unpredictable_beside_a_vu_workflow() {
        let result = sample::result();
        let mut mixed = result.plan.clone();
        let mut looping = mixed.workflows[0].clone();
        looping.load = Load::ConstantVus { vus: 20, duration: Duration::from_secs(4) };
        mixed.workflows.push(looping);

        let only_rate = ChartPlan::of(result.summary.job, &result.plan, None, Vec::new());
        let mixed = ChartPlan::of(result.summary.job, &mixed, None, Vec::new());

        assert!(!only_rate.workflows[0].is_unpredictable);
        assert!(mixed.workflows[0].is_unpredictable);
        assert!(!mixed.workflows.last().unwrap().is_unpredictable);
    }
}
