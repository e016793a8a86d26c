//! The plan of a trial: the test with another load.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;

use super::{Order, Search, SearchState};
use crate::{
    Aggregate, Comparison, DEADLINE_DEFAULT, Distribution, Load, Plan, Split, Threshold, Workflow,
};

/// Maximum VUs of a workflow in a trial, unless the user or the test allows more.
const VUS_DEFAULT: u32 = 10_000;
/// With fewer iterations, the backlog of an overload of a few percent is too small to detect.
const ITERATIONS_MIN: f64 = 400.0;
/// Values that must lie beyond a percentile.
const TAIL_MIN: f64 = 10.0;

/// A test that is prepared for a capacity search.
#[derive(Debug, Clone)]
pub struct Template {
    plan: Plan,
    /// The share of the rate that each workflow gets; 0 for those that run once.
    shares: Vec<f64>,
    vus: Option<u32>,
    /// Thresholds that are left out, because a low rate or a short trial would fail them.
    pub left_out: Vec<Threshold>,
}

/// The reason that a test does not support a capacity search.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SearchSetupError {
    /// The test has no applicable threshold.
    #[error(
        "the test has no threshold that a higher rate can break; add one, such as \
         `thresholds: [ latency.p95 < 300ms, failed < 1% ]`"
    )]
    NoThreshold,
    /// There is no load.
    #[error("all workflows of the test run once, so it has no rate to change")]
    NoLoad,
    /// The mix of several workflows is unknown.
    #[error(
        "workflow `{0}` has no arrival rate; give each workflow a `rate`, and the search keeps their ratio"
    )]
    NoRatio(String),
    /// Loads follow each other.
    #[error(
        "workflow `{0}` does not start with the other loads; remove its `after`, `start_after` or `startTime`"
    )]
    Sequence(String),
    /// Datacenters multiply the rate.
    #[error(
        "`run.each` sends the rate from each datacenter; remove it, so that they share the rate"
    )]
    Multiplied,
}

const fn is_load(workflow: &Workflow) -> bool {
    !matches!(workflow.load, Load::Once { .. })
}

/// Whether a threshold requires a minimum amount of load.
fn asks_for_load(threshold: &Threshold) -> bool {
    let is_least = matches!(threshold.op, Comparison::Greater | Comparison::GreaterEqual);
    let is_amount = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
    (is_amount || threshold.metric == "vus")
        && (is_least || threshold.op == Comparison::Equal && threshold.value > 0.0)
}

impl Template {
    /// Prepares a test; `vus` limits the VUs of each workflow.
    ///
    /// # Errors
    ///
    /// If it has no single rate, or no applicable threshold.
    pub fn of(mut plan: Plan, vus: Option<u32>) -> Result<Self, SearchSetupError> {
        let loads =
            || plan.workflows.iter().zip((0..).map(WorkflowIndex)).filter(|it| is_load(it.0));
        let (first, _) = loads().next().ok_or(SearchSetupError::NoLoad)?;
        let is_alone = loads().count() == 1;
        for (workflow, index) in loads().filter(|_| !is_alone) {
            if workflow.load.peak_rate().is_none_or(|rate| rate <= 0.0) {
                return Err(SearchSetupError::NoRatio(workflow.name.clone()));
            }
            let before = plan.before(index);
            if workflow.start_after != first.start_after
                || loads().any(|(_, other)| before.contains(&other))
            {
                return Err(SearchSetupError::Sequence(workflow.name.clone()));
            }
        }
        if plan.run.split == Split::Each {
            return Err(SearchSetupError::Multiplied);
        }
        let weight = |workflow: &Workflow| match (is_load(workflow), is_alone) {
            (false, _) => 0.0,
            (true, true) => 1.0,
            (true, false) => workflow.load.peak_rate().unwrap_or_default(),
        };
        let sum: f64 = plan.workflows.iter().map(weight).sum();
        let shares = plan.workflows.iter().map(|workflow| weight(workflow) / sum).collect();
        let left_out = plan.thresholds.extract_if(.., |it| asks_for_load(it)).collect();
        if plan.thresholds.is_empty() {
            return Err(SearchSetupError::NoThreshold);
        }
        for threshold in &mut plan.thresholds {
            (threshold.abort, threshold.after, threshold.during) = (false, Duration::ZERO, None);
        }
        plan.run.start_at = None;
        Ok(Self { plan, shares, vus, left_out })
    }

    /// The highest arrival rate that the test itself asks for, if it has any.
    #[must_use]
    pub fn own_rate(&self) -> Option<f64> {
        let rates = self.plan.workflows.iter().filter_map(|workflow| workflow.load.peak_rate());
        rates.reduce(|a, b| a + b).filter(|rate| *rate > 0.0)
    }

    /// Iterations that a long trial needs, such as 1,000 for a threshold on p99.
    #[must_use]
    pub fn iterations_min(&self) -> f64 {
        let needed = |threshold: &Threshold| match threshold.aggregate {
            Aggregate::Percentile(percent) if percent < 100.0 => {
                (TAIL_MIN * 100.0 / (100.0 - percent)).round()
            }
            _ => 0.0,
        };
        self.plan.thresholds.iter().map(needed).fold(ITERATIONS_MIN, f64::max)
    }

    /// The plan of a trial. Its name sets it apart from the ordinary runs of the test.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    pub fn plan(&self, search: &Search, order: Order) -> Plan {
        let mut plan = self.plan.clone();
        let seconds = order.warm_up_s + order.measured_s;
        let duration = Duration::from_secs_f64(seconds);
        for ((workflow, share), index) in plan.workflows.iter_mut().zip(&self.shares).zip(0..) {
            if !is_load(workflow) {
                continue;
            }
            let (rate, own) = (order.rate * share, workflow.load.vus_max());
            let most = match self.plan.vus_own_unique_rows(WorkflowIndex(index)) {
                true => own,
                false => own.max(VUS_DEFAULT),
            };
            let max_vus = self.vus.unwrap_or(most).min(((rate * seconds).ceil() as u32).max(1));
            let distribution = match workflow.load {
                // Its rows are sent in their order, at the rate of the trial.
                _ if workflow.load.recording().is_some() => Distribution::Poisson,
                Load::ConstantArrivalRate { distribution, .. }
                | Load::RampingArrivalRate { distribution, .. } => distribution,
                _ => Distribution::Even,
            };
            workflow.load = Load::ConstantArrivalRate { rate, duration, max_vus, distribution };
            (workflow.start_after, workflow.ceiling) = (Duration::ZERO, None);
        }
        plan.run.warmup = Duration::from_secs_f64(order.warm_up_s);
        plan.run.deadline = plan.run.deadline.max(DEADLINE_DEFAULT + duration);
        plan.name = format!("{}{}", plan.name.chars().take(180).collect::<String>(), Self::SUFFIX);
        plan.run.searching = Some(Box::new(SearchState { search: search.clone(), order }));
        plan
    }

    /// Appended to the test's name to name a search.
    pub const SUFFIX: &str = " (capacity)";
}
