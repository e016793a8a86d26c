//! Decides which long waits are normal, by comparing them with the other calls of their step and
//! with what the test allows.

use std::time::Duration;

use hyperscale_metrics::{
    BuiltIn, FlowMetric, LONG_WAIT, SparseHistogram, Stats, StepStats, Threshold, Values, WaitEnd,
    WaitKind, WaitSource,
};
use hyperscale_model::Outcome;
use hyperscale_results::{is_response_time, selects_some_requests};

use super::WaitEvidence;

/// A wait is overdue if it is this many times as long as the usual one.
const OVERDUE_FACTOR: u32 = 3;
/// A latency is usual up to this quantile. Whatever a tenth of the calls take shows in a p95.
pub(super) const USUAL_QUANTILE: f64 = 0.9;
/// A long poll may return at once this often for each VU, for example with the initial state.
const QUICK_POLLS_MAX: f64 = 3.0;

/// What is normal for the calls that a kind of wait belongs to.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Usual {
    /// The number of these calls.
    pub(super) calls: u64,
    /// `None` without a success.
    pub(super) times: Option<UsualTimes>,
    /// Set if a threshold on this step in particular allows a wait of this length.
    pub(super) is_allowed: bool,
    /// Set if the call appears to be a long poll, beside the workflows that the test is about.
    pub(super) is_long_poll: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct UsualTimes {
    pub(super) median: Duration,
    /// The time at [`USUAL_QUANTILE`].
    pub(super) longest: Duration,
}

impl Usual {
    /// Whether waits of this kind were far longer than the test has reason to expect.
    pub(super) fn is_overdue(&self, kind: &WaitKind) -> bool {
        if self.is_allowed || self.is_long_poll || kind.end == WaitEnd::FailedAtOnce {
            return false;
        }

        match self.times {
            Some(usual) => Duration::from_millis(kind.at_least_ms) > usual.longest * OVERDUE_FACTOR,
            // If no iteration has ended, a session may be meant to last until the end.
            None if kind.source.is_session => false,
            // A step that only gets slow errors is failing, not stalled. A VU that is blocked has
            // no step, and nothing excuses its wait.
            None => {
                kind.source.step.is_none()
                    || matches!(kind.end, WaitEnd::Unanswered | WaitEnd::Interrupted)
            }
        }
    }
}

impl WaitEvidence<'_> {
    /// `vus` is the highest number of VUs that ran at once.
    pub(super) fn usual(&self, kind: &WaitKind, vus: f64) -> Usual {
        if kind.source.is_session {
            let durations = self.series_times(FlowMetric::IterationDuration.name());
            let times = usual_times(&durations, durations.len(), vus);
            return Usual { calls: durations.len(), times, ..Usual::default() };
        }

        let Some(calls) = comparable_calls(&kind.source, self.stats, vus) else {
            return Usual::default();
        };
        let successes = calls.outcomes[Outcome::Ok];
        let quick_responses = calls.latency.len() - calls.latency.above(LONG_WAIT.into()).len();
        Usual {
            calls: calls.outcomes.total(),
            times: usual_times(&calls.latency, successes, vus),
            is_allowed: self.response_thresholds().any(|threshold| self.allows(threshold, kind)),
            is_long_poll: !kind.end.is_failure()
                && quick_responses as f64 <= QUICK_POLLS_MAX * vus
                && self.is_background(),
        }
    }

    /// The thresholds that limit the time of responses.
    fn response_thresholds(&self) -> impl Iterator<Item = &Threshold> {
        let thresholds = self.plan.thresholds.iter();
        thresholds
            .filter(|threshold| threshold.time_limit().is_some() && is_response_time(threshold))
    }

    fn allows(&self, threshold: &Threshold, kind: &WaitKind) -> bool {
        let length = Duration::from_millis(kind.at_least_ms);
        let is_within_limit = threshold.time_limit().is_some_and(|limit| length < limit);
        if kind.end != WaitEnd::Answered || !is_within_limit || !selects_some_requests(threshold) {
            return false;
        }

        match BuiltIn::named(&threshold.metric) {
            Some(BuiltIn::FirstByte) => false,
            Some(_) => {
                let step = kind.source.step.and_then(|step| self.plan.steps.get(step.get()));
                step.is_some_and(|step| threshold.filter.matches_step(step))
            }
            // A wait does not have the tags of its request. But a threshold that covers it has seen
            // a time of that length.
            None => {
                let (.., slowest) = self.series_times(&threshold.metric).sum_min_max();
                slowest.duration() >= length
            }
        }
    }

    /// Whether the target answers other workflows, and the test sets no time limit for this one.
    fn is_background(&self) -> bool {
        let serves_others = self.stats.steps.iter().any(|(index, stats)| {
            let workflow = self.plan.steps.get(index.get()).map(|step| step.workflow);
            let other = workflow.filter(|workflow| *workflow != self.workflow);
            other
                .and_then(|other| self.plan.workflow(other))
                .is_some_and(|other| !other.is_lifecycle())
                && stats.outcomes[Outcome::Ok] > 0
        });
        serves_others && !self.response_thresholds().any(|threshold| self.may_cover(threshold))
    }

    fn may_cover(&self, threshold: &Threshold) -> bool {
        if BuiltIn::named(&threshold.metric).is_some() {
            let mut own_steps =
                self.plan.steps.iter().filter(|step| step.workflow == self.workflow);
            return own_steps.any(|step| threshold.filter.matches_step(step));
        }

        // A request that never ends leaves no sample, so only samples of another workflow show
        // that a submetric is not about this one.
        let is_of_others = threshold.metric.contains('{')
            && self.series_times(&threshold.metric).is_empty()
            && self.stats.series.iter().any(|(key, _)| key.metric == threshold.metric);
        !is_of_others
    }

    /// The times that this workflow has recorded in a metric.
    fn series_times(&self, metric: &str) -> SparseHistogram {
        let workflow = self.plan.workflow(self.workflow).map(|workflow| workflow.name.as_str());
        let mut merged = SparseHistogram::default();
        for (key, values) in &self.stats.series {
            if let Values::Distribution(times) = values
                && key.metric == metric
                && key.tags.get("workflow") == workflow
            {
                merged.merge(times);
            }
        }
        merged
    }
}

/// The calls with the same name, or else all calls of the step.
fn comparable_calls<'s>(
    source: &WaitSource,
    stats: &'s Stats<SparseHistogram>,
    vus: f64,
) -> Option<&'s StepStats<SparseHistogram>> {
    let step = source.step?;

    // If a name contains an ID, it has a single call, which would be compared with itself. With
    // only one VU, however, that call may be a slow login.
    let successes_min = if vus < 1.5 { 1 } else { 2 };
    let named = stats.parts.iter().find(|(key, part)| {
        key.step == step
            && Some(&key.name) == source.part.as_ref()
            && part.outcomes[Outcome::Ok] >= successes_min
    });
    named.map(|(_, part)| part).or_else(|| stats.step(step))
}

fn usual_times(times: &SparseHistogram, successes: u64, vus: f64) -> Option<UsualTimes> {
    let successes = successes.min(times.len()) as f64;
    if successes < 1.0 {
        return None;
    }

    // Failures are assumed to be the slowest calls. A stall adds one slow success for each VU,
    // which must not make it look usual either, unless that is most of what the step has seen.
    let middle = successes / 2.0;
    let highest = (USUAL_QUANTILE * (successes - vus)).max(middle);
    let dense = times.to_dense();
    let [median, longest] =
        [middle, highest].map(|rank| dense.percentile(100.0 * rank / times.len() as f64));
    Some(UsualTimes { median, longest })
}
