//! The capacity search: finds the highest arrival rate at which a test's thresholds pass.
//!
//! Each trial is a job whose plan carries the search so far. So the gate of the last trial can
//! report the result, and the next step is a pure function of the trials.
//!
//! A search has no stored phase, but its trials pass through these:
//!
//! | Phase | Trials | Next phase |
//! |---|---|---|
//! | Ramp-up | Short, each at twice the rate | Bisection if one fails; confirmation at `max_rate` |
//! | Bisection | Between the passing and the failing rate | Confirmation once the two are close |
//! | Confirmation run | Extra long, at the best rate | Final trial if it passes; else bisection |
//! | Experiments, on request | Above the limit, without a step | Final trial |
//! | Final trial | Long, a safety margin lower | The end if it passes; else bisection |
//!
//! Once a long trial has failed, bisection uses confirmation runs instead of short trials. After a
//! trial that did not pass, recovery trials at a low rate wait until the target is healthy again.

mod bounds;
mod estimate;
mod experiment;
mod next;
mod rate;
mod trial_plan;

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::JobId;
use serde::{Deserialize, Serialize};

pub use self::bounds::{Bound, Bounds};
pub use self::estimate::SearchTime;
pub use self::experiment::{ExperimentResult, IterationSteps};
pub use self::trial_plan::{SearchSetupError, TrialTemplate, VuLimit, asks_for_load};

/// Maximum number of trials in a search.
const TRIALS_MAX: usize = 1_000;
/// Upper bound for the rates and seconds that a client reports, far above any real value.
const PLAUSIBLE_MAX: f64 = 1e10;

/// A search: its settings, and its trials so far. Rates are iterations per second.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Search {
    /// The first rate.
    pub start_rate: f64,
    /// The highest rate.
    pub max_rate: f64,
    /// Measured seconds of a long trial; a short one has a third.
    pub trial_s: f64,
    /// Seconds at the start of each trial that do not count.
    pub warm_up_s: f64,
    /// Iterations that a long trial needs for the percentiles of the thresholds.
    pub iterations_min: f64,
    /// Remaining time budget, in seconds.
    pub left_s: f64,
    /// Finished trials, in order.
    pub trials: Vec<Trial>,
    /// The target's statistics in the trial that [`Search::healthiest_trial`] returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usual: Option<HealthyStats>,
    /// The steps that experiments leave out in turn. Without any, the search runs no experiment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub optional_steps: Vec<String>,
}

/// The statistics of a target that is not overloaded.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct HealthyStats {
    /// The steps with the most requests, by name.
    pub steps: BTreeMap<String, HealthyStepStats>,
    /// The lowest and the highest value of the target's metrics. One that is constant is not reported.
    pub metrics: BTreeMap<String, (f64, f64)>,
    /// The names of the metrics that always grow.
    pub growing: BTreeSet<String>,
}

/// The latency of a step, in microseconds.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct HealthyStepStats {
    /// The median.
    pub p50_us: f64,
    /// The mean.
    pub mean_us: f64,
    /// The mean of each part of its `Server-Timing`.
    pub server_us: BTreeMap<String, f64>,
}

/// The search state in the plan of a trial.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SearchState {
    /// The search before this trial.
    pub search: Search,
    /// The parameters of this trial.
    pub order: Order,
}

/// The parameters of a trial.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Order {
    /// Its purpose.
    pub kind: TrialKind,
    /// Iterations per second.
    pub rate: f64,
    /// Seconds of warm-up, which are not measured.
    pub warm_up_s: f64,
    /// Seconds that count, unless the trial was ended early.
    pub measured_s: f64,
}

/// The purpose of a trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum TrialKind {
    /// It narrows the range.
    Short,
    /// It confirms a rate.
    Long,
    /// It shows at a low rate whether latency is normal again.
    Recovery,
    /// It shows above the limit whether the test passes without a step.
    Experiment,
}

/// A finished trial.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Trial {
    /// The job that ran the trial.
    pub job: JobId,
    /// Its parameters.
    #[serde(flatten)]
    pub order: Order,
    /// The step that an experiment has left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without: Option<String>,
    /// The result for its rate. Only `holds` and `fails` count in the search.
    pub outcome: TrialOutcome,
    /// The reason for the outcome, as a clause; empty if the trial passed.
    pub reason: String,
    /// Requests after the warm-up.
    pub requests: u64,
    /// Failed requests after the warm-up.
    pub failed: u64,
    /// Median latency.
    pub p50_us: f64,
    /// 95th percentile of latency.
    pub p95_us: f64,
    /// 99th percentile of latency.
    pub p99_us: f64,
    /// Estimated seconds until its load was steady.
    pub settles_s: f64,
    /// Mean seconds of an iteration, including its pauses; absent if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration_s: Option<f64>,
    /// Seconds that its job took.
    #[serde(default)]
    pub took_s: f64,
    /// Sentences about the step that broke, and what changed with it; empty unless it failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub broke: Vec<String>,
    /// How far it was from holding; absent unless it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excess: Option<Excess>,
}

impl Trial {
    /// The mean number of successful requests in an iteration, if the trial has measured any.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    #[must_use]
    pub fn requests_per_iteration(&self) -> Option<f64> {
        let iterations = self.order.rate * self.order.measured_s;
        let successes = self.requests.saturating_sub(self.failed) as f64;
        (iterations > 0.0 && successes > 0.0).then(|| successes / iterations)
    }
}

/// The overload in a trial. Its first two figures grow in proportion to the rate above the limit.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Excess {
    /// Seconds by which the latency of a step climbed in each second.
    pub climb: f64,
    /// Requests that failed in each second of its last third.
    pub failures: f64,
    /// Requests per second of the step that broke.
    pub step_rate: f64,
    /// Whether these came at random, as behind a condition.
    pub is_irregular: bool,
}

/// The result of a trial for its rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum TrialOutcome {
    /// The thresholds passed, and the target kept up.
    Holds,
    /// A threshold failed, or the target did not keep up.
    Fails,
    /// Inconclusive: the generator could not send the rate.
    Generator,
    /// Inconclusive: load or metrics are missing.
    Disturbed,
    /// Inconclusive: its iterations or a backlog outlasted the warm-up, or a passing stall may have
    /// made it fail.
    Unsettled,
}

/// The reason that a search ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum SearchEnd {
    /// A rate is confirmed, and one slightly above it has failed.
    Found,
    /// The highest allowed rate passes.
    MaxRate,
    /// The generator cannot send a higher rate.
    Generator,
    /// The lowest rate fails.
    NeverHolds,
    /// After a failed trial, latency stayed high, or a rate that had passed failed.
    NotRecovered,
    /// Several consecutive trials were disturbed.
    Disturbed,
    /// The next trial would end after the time limit.
    TimeLimit,
    /// The user stopped it.
    Stopped,
    /// An error ended it, such as a long outage of the cluster.
    Error,
}

impl Search {
    /// The lowest rate of any trial.
    pub const RATE_MIN: f64 = 0.01;

    /// Whether all rates and times are in a plausible range, since they come from a client.
    pub(crate) fn is_plausible(&self, next: &Order) -> bool {
        let mut healthy_steps = self.usual.iter().flat_map(|stats| stats.steps.values());

        self.trials.len() <= TRIALS_MAX
            && is_plausible(self.max_rate)
            && next.is_plausible()
            && self.trials.iter().all(Trial::is_plausible)
            && healthy_steps.all(HealthyStepStats::is_plausible)
    }
}

impl Order {
    /// Returns the seconds of load, including the warm-up.
    fn total_s(&self) -> f64 {
        self.warm_up_s + self.measured_s
    }

    fn is_plausible(&self) -> bool {
        [self.rate, self.warm_up_s, self.measured_s].into_iter().all(is_plausible)
    }
}

impl Trial {
    const fn rate(&self) -> f64 {
        self.order.rate
    }

    fn is_at(&self, rate: f64) -> bool {
        self.rate().total_cmp(&rate).is_eq()
    }

    fn is_short(&self) -> bool {
        self.order.kind == TrialKind::Short
    }

    /// Confirmation runs are long trials too.
    fn is_long(&self) -> bool {
        self.order.kind == TrialKind::Long
    }

    fn is_recovery(&self) -> bool {
        self.order.kind == TrialKind::Recovery
    }

    fn is_experiment(&self) -> bool {
        self.order.kind == TrialKind::Experiment
    }

    fn has_passed(&self) -> bool {
        self.outcome == TrialOutcome::Holds
    }

    /// An inconclusive trial has neither passed nor failed.
    fn has_failed(&self) -> bool {
        self.outcome == TrialOutcome::Fails
    }

    /// Whether the trial failed in a step whose requests come at random.
    fn has_irregular_step(&self) -> bool {
        self.excess.is_some_and(|excess| excess.is_irregular)
    }

    /// Whether the p95 latency is more than three times that of another trial.
    fn is_much_slower_than(&self, other: &Self) -> bool {
        self.p95_us > 3.0 * other.p95_us
    }

    /// Whether over half of the requests of the step that broke were failing at the end.
    fn has_mostly_failing_step(&self) -> bool {
        self.excess.is_some_and(|excess| excess.failures > excess.step_rate / 2.0)
    }

    fn is_plausible(&self) -> bool {
        self.order.is_plausible()
            && is_plausible(self.took_s)
            && self.iteration_s.is_none_or(is_plausible)
            && [self.p50_us, self.p95_us, self.p99_us].into_iter().all(is_plausible_latency)
            && self.excess.is_none_or(|excess| {
                [excess.climb, excess.failures, excess.step_rate].into_iter().all(is_plausible)
            })
    }
}

impl HealthyStepStats {
    fn is_plausible(&self) -> bool {
        self.server_us
            .values()
            .copied()
            .chain([self.p50_us, self.mean_us])
            .all(is_plausible_latency)
    }
}

fn is_plausible(number: f64) -> bool {
    (0.0..PLAUSIBLE_MAX).contains(&number)
}

fn is_plausible_latency(micros: f64) -> bool {
    is_plausible(micros / 1e6)
}
