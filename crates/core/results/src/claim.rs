//! What a run has shown about its target, as evidence. `hyperscale-wording` has the sentences.
//!
//! Times are job times in milliseconds. Latencies are those of successful requests.

use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::load_limit::RampUnit;
use crate::servers::Cause;

/// The first screen of a report has room for this many findings.
pub const KEY_FINDINGS_MAX: usize = 3;

/// The name of a step, or null for all steps together.
pub type ClaimSubject = Option<String>;

/// One statement about a run, with its evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Claim {
    /// A resource or a statement limits the target.
    Cause { cause: Cause },
    /// The target served none of the requests of `steps` from `at_ms` on.
    Outage { steps: Vec<ClaimSubject>, at_ms: u64, form: OutageForm, end: OutageEnd },
    /// A step got worse for a long time. `timings` or else `metrics` changed with it.
    Rise { rise: RiseEvidence, timings: Vec<TimingChange>, metrics: Vec<MetricChange> },
    /// Other `steps` got worse during the rise at `at_ms`.
    AlsoRose { steps: Vec<ClaimSubject>, at_ms: u64, is_of_errors: bool },
    /// During a rise, the requests of `step` took `added_us` longer on average, mainly in `phases`.
    Phases { step: ClaimSubject, added_us: f64, phases: Vec<PhaseGrowth>, is_unexplained: bool },
    /// Requests of `step` failed while it was slow.
    FailedWhileSlow { step: ClaimSubject, at_ms: u64, rate: ErrorRate, failure: MainFailure },
    /// The generator has added to the latencies of `step`.
    GeneratorDelay { step: ClaimSubject, reason: String },
    /// The target's own metrics changed at about `at_ms`, or else during a failed trial.
    ChangedMetrics { at_ms: Option<u64>, metrics: Vec<MetricChange> },
    /// The throughput of `steps` stopped growing with the load.
    Plateau { steps: Vec<ClaimSubject>, requests_per_second: f64 },
    /// A step got worse for a short time, or just before the end.
    Blip(Blip),
    /// The run began with `slow_ms` of slow responses. A warm-up of `warmup_s` would cover them.
    SlowStart {
        step: ClaimSubject,
        level: Level,
        slow_ms: u64,
        other_steps: Vec<ClaimSubject>,
        warmup_s: Option<u64>,
    },
    /// Nothing changed, and `Server-Timing` says where a request of `step` spent its `mean_us`.
    ServerTime { step: String, mean_us: f64, timings: Vec<TimingChange> },
    /// This number of further outages has no claim.
    MoreOutages { count: u64 },
    /// This number of further rises has no claim.
    MoreRises { count: u64 },
    /// Requests of `step` failed in a trial at `trial_rate` iterations per second.
    TrialFailures { trial_rate: f64, step: String, rate: ErrorRate, failure: MainFailure },
    /// The mean latency of `step` in a failed trial, which is null if no request succeeded.
    TrialLatency { trial_rate: f64, step: String, mean_us: Option<f64>, usual_us: Option<f64> },
    /// Parts of `Server-Timing` have grown since a trial that passed.
    TrialTimings { timings: Vec<TimingChange> },
    /// The largest part of `Server-Timing` in a failed trial, if no trial has passed.
    TrialServerTime { name: String, mean_us: f64 },
}

impl Claim {
    /// Whether it describes an event, and not just a detail of one.
    #[must_use]
    pub const fn is_event(&self) -> bool {
        matches!(
            self,
            Self::Cause { .. }
                | Self::Outage { .. }
                | Self::Rise { .. }
                | Self::Plateau { .. }
                | Self::Blip(_)
                | Self::SlowStart { .. }
                | Self::ServerTime { .. }
        )
    }

    /// The cause, if it is about one.
    #[must_use]
    pub const fn cause(&self) -> Option<&Cause> {
        if let Self::Cause { cause } = self { Some(cause) } else { None }
    }

    /// Whether it is about one of the target's metrics.
    #[must_use]
    pub fn names_metric(&self, name: &str) -> bool {
        match self {
            Self::Rise { metrics, .. } | Self::ChangedMetrics { metrics, .. } => {
                metrics.iter().any(|metric| metric.name == name)
            }
            Self::Cause { cause } => cause.subject == name,
            _ => false,
        }
    }
}

/// The way in which a target served nothing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum OutageForm {
    /// All requests failed.
    Errors {
        /// How they failed.
        failure: MainFailure,
    },
    /// The target did not respond.
    NoResponse,
    /// Latency rose until no request finished in time.
    Overload,
}

/// What followed an outage.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum OutageEnd {
    /// Requests succeeded again.
    Recovered {
        /// The time of the recovery.
        at_ms: u64,
    },
    /// The outage lasted until the test ended.
    Lasted,
    /// The steps were not tried until the end, so the target may have recovered unseen.
    Unknown,
}

/// The most frequent way in which some requests failed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct MainFailure {
    /// Their outcome, such as `timeout`.
    #[cfg_attr(feature = "schemas", schemars(with = "String"))]
    #[serde(with = "outcome_name")]
    pub outcome: Outcome,
    /// Their status code, if that is why they failed.
    pub status: Option<u16>,
    /// True if no request failed in another way.
    pub is_only: bool,
}

/// An error rate with its sample size.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct ErrorRate {
    /// Requests that failed.
    pub failed: u64,
    /// Requests that succeeded or failed.
    pub ended: u64,
}

/// A time in which a step was slower, or failed more often, than before.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct RiseEvidence {
    /// The step.
    pub step: ClaimSubject,
    /// The start of the rise.
    pub at_ms: u64,
    /// Its end, if the step recovered.
    pub until_ms: Option<u64>,
    /// True if it was short, and then over.
    pub is_spike: bool,
    /// What rose, and by how much.
    pub level: Level,
    /// The load during the rise, if that is a ramp without a known limit.
    pub load: Option<LoadRange>,
}

/// A statistic at its `normal` and at its `high` level.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the type explains the fields")]
pub enum Level {
    /// A percentile of the latency.
    Latency { percentile: u8, normal_us: f64, high_us: f64 },
    /// The error rate, with the main failure at the high level.
    Errors { normal: ErrorRate, high: ErrorRate, failure: MainFailure },
}

/// The loads of a ramp during some time.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct LoadRange {
    /// What the loads count.
    pub scale: LoadScale,
    /// The load at the start.
    pub from: f64,
    /// The highest load, unless it is about the same.
    pub to: Option<f64>,
}

/// What the load of a ramp counts.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct LoadScale {
    /// The unit of the load.
    pub unit: RampUnit,
    /// True if an iteration can have several requests.
    pub has_several_steps: bool,
    /// True if it is the sum of several workflows.
    pub is_total: bool,
}

/// A short rise, with those that look like it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct Blip {
    /// The largest of them.
    pub rise: RiseEvidence,
    /// The parts of `Server-Timing` that grew with it.
    pub timings: Vec<TimingChange>,
    /// The steps that rose at the same time.
    pub other_steps: Vec<ClaimSubject>,
    /// True if all of those steps recovered soon.
    pub are_all_spikes: bool,
    /// The reason, if the generator has added to the latencies.
    pub generator_delay: Option<String>,
    /// The number of other times that it happened.
    pub repetitions: u64,
}

/// A part of `Server-Timing`, with its mean per response before and after a change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct TimingChange {
    /// The name that the server gave it.
    pub name: String,
    /// The earlier mean, or 0 if there is none.
    pub from_us: f64,
    /// The later mean.
    pub to_us: f64,
}

/// One of the target's metrics, with its typical value before and after a change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct MetricChange {
    /// The name of its series.
    pub name: String,
    /// The earlier value.
    pub from: f64,
    /// The later value.
    pub to: f64,
}

/// The part of an added latency that one phase of the requests explains.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct PhaseGrowth {
    /// The phase.
    pub phase: Phase,
    /// From 0 to 1.
    pub fraction: f64,
}

/// A phase of a request.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The generator's lag, and earlier attempts.
    Delay,
    /// Opening the connection.
    Connect,
    /// The TLS handshake.
    Tls,
    /// The wait for the first byte of the response.
    Wait,
    /// The rest of the response.
    Receive,
}

impl Phase {
    /// All phases, in the order of `Phases::all`.
    pub const ALL: [Self; 5] = [Self::Delay, Self::Connect, Self::Tls, Self::Wait, Self::Receive];
}

/// Stores an outcome under the name that the rest of a summary uses.
mod outcome_name {
    use hyperscale_model::Outcome;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(outcome: &Outcome, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(outcome.as_str())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Outcome, D::Error> {
        let name = String::deserialize(from)?;
        let known = Outcome::ALL.into_iter().find(|outcome| outcome.as_str() == name);
        known.ok_or_else(|| D::Error::custom(format!("unknown outcome `{name}`")))
    }
}
