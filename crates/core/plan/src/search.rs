//! The capacity search: finds the highest arrival rate at which a test's thresholds pass.
//!
//! Each trial is a job whose plan carries the search so far. So the gate of the last trial can
//! report the result, and the next step is a pure function of the trials.

mod next;
mod trial_plan;

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::JobId;
use serde::{Deserialize, Serialize};

pub use self::next::{Bound, Bounds};
pub use self::trial_plan::{SearchSetupError, Template};

/// Maximum number of trials in a search.
const TRIALS_MAX: usize = 1_000;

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
    /// The target in the trial that [`Search::normal`] returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usual: Option<Usual>,
}

/// What a target is like when it is well.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Usual {
    /// The steps with the most requests, by name.
    pub steps: BTreeMap<String, UsualStep>,
    /// The lowest and the highest value of the target's metrics. One that is constant is not reported.
    pub metrics: BTreeMap<String, (f64, f64)>,
    /// Those of them that always grow.
    pub growing: BTreeSet<String>,
}

/// The latency of a step, in microseconds.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct UsualStep {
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
}

impl Search {
    /// Whether all rates and times are in a plausible range, since they come from a client.
    pub(crate) fn is_sane(&self, next: &Order) -> bool {
        let orders = self.trials.iter().map(|trial| &trial.order).chain([next]);
        let numbers = orders.flat_map(|order| [order.rate, order.warm_up_s, order.measured_s]);
        let latencies = self.trials.iter().flat_map(|it| [it.p50_us, it.p95_us, it.p99_us]);
        let usual = self.usual.iter().flat_map(|it| it.steps.values());
        let usual = usual.flat_map(|it| it.server_us.values().chain([&it.p50_us, &it.mean_us]));
        let times = latencies.chain(usual.copied()).map(|us| us / 1e6);
        let times = times.chain(self.trials.iter().map(|it| it.took_s));
        let excess = self.trials.iter().filter_map(|it| it.excess);
        let numbers = numbers.chain(excess.flat_map(|it| [it.climb, it.failures, it.step_rate]));
        let mut numbers = numbers.chain(times).chain([self.max_rate]);
        self.trials.len() <= TRIALS_MAX && numbers.all(|number| (0.0..1e10).contains(&number))
    }
}
