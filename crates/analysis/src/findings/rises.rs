//! A rise is a time in which the latency or the error rate of a step was above its normal level.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Histogram, StepIndex, StepStats};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;
use hyperscale_results::{TimingChange, mean_request_us, server_timing};

use crate::causes::RiseTimes;
use crate::statistics::share_rise;
use crate::timings::{all_timings, explaining_timings_of_responses};

/// Latency is high if it is above normal by this factor, and by these seconds.
pub(super) const LATENCY_FACTOR: f64 = 1.5;
const SECONDS_MIN: f64 = 0.005;
/// The error rate is high if it is twice the normal one, and above it by this much.
pub(super) const ERROR_RATE_MIN: f64 = 0.03;
/// Standard deviations that a rise needs. The bar is high because each run tests many candidates.
pub(super) const DEVIATIONS_MIN: f64 = 4.5;
/// For ranking, a failure weighs as much as this many seconds of latency.
const FAILURE_SECONDS: f64 = 10.0;
/// Two rises began together if their onsets are at most this far apart.
const SIMULTANEOUS_MS: u64 = 1_000;

/// A time in which a statistic was high. All times are job times, and the `latency` histograms
/// cover only successful requests.
pub(super) struct Rise {
    pub(super) subject: Subject,
    pub(super) kind: RiseKind,
    pub(super) statistic: Statistic,
    /// The requests at the normal level: before the rise, or after a cold start.
    pub(super) normal: StepStats<Histogram>,
    /// The requests at the high level.
    pub(super) high: StepStats<Histogram>,
    /// When the requests at the high level were due. That time ends before any further rise.
    pub(super) high_ms: Range<u64>,
    /// The intervals before the rise in which the statistic was normal.
    pub(super) normal_times_ms: Vec<Range<u64>>,
    /// From when the statistic left its level to the end of its first high interval.
    pub(super) onset_ms: Range<u64>,
    pub(super) length_ms: u64,
    /// When the statistic was normal again, if it ever was.
    pub(super) recovered_ms: Option<u64>,
}

/// The requests that a rise is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// A step, or a named part of a step.
    Step(StepIndex, Option<String>),
    All,
}

impl Subject {
    /// The index of the step's workflow, or `None` for all steps together.
    pub(super) fn workflow(&self, plan: &Plan) -> Option<usize> {
        let Self::Step(index, _) = self else { return None };
        plan.steps.get(index.get()).map(|step| usize::from(step.workflow.0))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RiseKind {
    Lasting,
    /// The rise was over soon, or began just before the test ended.
    Blip,
    /// The run began at the high level.
    ColdStart,
}

impl Rise {
    pub(super) fn is_lasting(&self) -> bool {
        self.kind == RiseKind::Lasting
    }

    pub(super) fn is_of_failures(&self) -> bool {
        self.statistic == Statistic::ErrorRate
    }

    /// The seconds that the rise adds to an average request, by which rises are ranked.
    pub(super) fn size(&self) -> f64 {
        let seconds = |stats: &StepStats<Histogram>| match self.statistic {
            Statistic::ErrorRate => self.statistic.of(stats) * FAILURE_SECONDS,
            Statistic::Median | Statistic::Tail => stats.latency.mean().as_secs_f64(),
        };
        seconds(&self.high) - seconds(&self.normal)
    }

    pub(super) const fn begins_with(&self, other: &Self) -> bool {
        self.onset_ms.start <= other.onset_ms.end + SIMULTANEOUS_MS
            && other.onset_ms.start <= self.onset_ms.end + SIMULTANEOUS_MS
    }

    pub(super) const fn end_ms(&self) -> u64 {
        self.onset_ms.start + self.length_ms
    }

    pub(super) fn times(&self) -> Option<RiseTimes> {
        let normal_ms = self.normal_times_ms.first()?.start..self.onset_ms.start;
        Some(RiseTimes { normal_ms, high_ms: self.onset_ms.start..self.end_ms() })
    }

    pub(super) const fn overlaps(&self, other: &Self) -> bool {
        self.onset_ms.start < other.end_ms() && other.onset_ms.start < self.end_ms()
    }

    /// Whether both are rises of failures, or both of latency with the same main server timing.
    pub(super) fn resembles(&self, other: &Self) -> bool {
        let main_timing =
            |rise: &Self| rise.grown_timings().into_iter().next().map(|timing| timing.name);
        self.is_of_failures() == other.is_of_failures() && main_timing(self) == main_timing(other)
    }

    /// The mean extra latency per request, in microseconds. Unanswered requests have no phases, so
    /// this is `None` if there are enough of them to determine the p95.
    pub(super) fn added_us(&self) -> Option<f64> {
        let added = mean_request_us(&self.high.spent)? - mean_request_us(&self.normal.spent)?;
        let are_most_answered = self.high.unanswered() * 20 <= self.high.latency.len();
        (added > 0.0 && are_most_answered).then_some(added)
    }

    /// Whether the responses had `Server-Timing`. Its means include error responses, which in large
    /// numbers would distort either level.
    pub(super) fn has_reliable_timings(&self) -> bool {
        let normal = &self.normal.outcomes;
        let responses = self.high.spent.responses;
        let error_responses = responses.saturating_sub(self.high.outcomes[Outcome::Ok]);

        !self.high.spent.server.is_empty()
            && normal.failed() * 10 <= normal.ended()
            && error_responses * 10 <= responses
    }

    /// The parts of `Server-Timing` that explain a rise of latency, the largest first.
    pub(super) fn grown_timings(&self) -> Vec<TimingChange> {
        if self.is_of_failures() || !self.has_reliable_timings() {
            return Vec::new();
        }
        let Some(added_us) = self.added_us() else { return Vec::new() };

        let normal = server_timing(&self.normal.spent);
        let mean_before = |name: &str| {
            normal.iter().find(|timing| timing.name == name).map_or(0.0, |timing| timing.mean_us)
        };
        let spent = &self.high.spent;
        explaining_timings_of_responses(added_us, spent, all_timings(spent, mean_before))
    }
}

/// A statistic of requests that can rise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Statistic {
    Median,
    /// The 95th percentile. It shows a rise that affects only some requests, but needs more of
    /// them.
    Tail,
    ErrorRate,
}

impl Statistic {
    /// The value for some requests, in seconds or as a fraction.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(super) fn of(self, stats: &StepStats<Histogram>) -> f64 {
        match self {
            Self::Median => stats.latency.percentile(50.0).as_secs_f64(),
            Self::Tail => stats.latency.percentile(95.0).as_secs_f64(),
            Self::ErrorRate => {
                stats.outcomes.failed() as f64 / stats.outcomes.ended().max(1) as f64
            }
        }
    }

    pub(super) fn is_high(self, normal: f64, value: f64) -> bool {
        match self {
            Self::Median | Self::Tail => {
                value > (normal * LATENCY_FACTOR).max(normal + SECONDS_MIN)
            }
            Self::ErrorRate => value > (normal * 2.0).max(normal + ERROR_RATE_MIN),
        }
    }

    /// Whether the statistic is high in the second set of requests, and chance does not explain
    /// that.
    pub(super) fn has_risen(
        self,
        normal: &StepStats<Histogram>,
        high: &StepStats<Histogram>,
    ) -> bool {
        let from = self.of(normal);
        let to = self.of(high);

        // The test compares fractions of bad requests. For latency, a request is bad if it is
        // slower than the geometric mean of both levels.
        let slow_from = Duration::from_secs_f64((from * to).sqrt());
        let bad_fraction = |stats: &StepStats<Histogram>| match self {
            Self::ErrorRate => (stats.outcomes.failed(), stats.outcomes.ended()),
            Self::Median | Self::Tail => {
                (stats.latency.to_sparse().above(slow_from.into()).len(), stats.latency.len())
            }
        };
        self.is_high(from, to)
            && share_rise(bad_fraction(normal), bad_fraction(high)) >= DEVIATIONS_MIN
    }
}
