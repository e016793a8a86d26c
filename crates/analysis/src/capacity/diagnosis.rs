//! Describes what gave way in a failed trial: the step, its status codes, its `Server-Timing`, and
//! the target's metrics. They are compared with the healthy target of an earlier trial,
//! [`HealthyStats`].
//!
//! The search keeps those metrics in `usual`. `thirds` is the measured time of the failed trial in
//! three equal parts, and a *climb* is a step whose median rose from each third to the next.

use hyperscale_metrics::{Histogram, StepStats, TargetMetrics, Threshold};
use hyperscale_plan::{Excess, HealthyStats, HealthyStepStats, Search};
use hyperscale_results::{
    Cause, Claim, Clue, ErrorRate, JobResult, Latency, MetricChange, PeriodStats,
    is_about_failures, mean_request_us, server_timing,
};

use crate::capacity::trend::Thirds;
use crate::incidents::main_failure;
use crate::incidents::target_metrics::most_telling;
use crate::period::known_success_latency;
use crate::statistics::median;
use crate::timings::{all_timings, explaining_timings_of_responses};

/// Each plan of a search carries the usual latency of at most this many steps.
const STEPS_MAX: usize = 50;
/// If requests failed, latency is mentioned too only if it grew by more than this factor.
const NOTABLE_SLOWDOWN: f64 = 1.5;
/// Requests start irregularly if the variance of their rate exceeds this fraction of the variance
/// of random starts. The fraction is near 0 for evenly spaced starts.
const IRREGULAR_FROM: f64 = 0.4;

/// A trial in which the target was overloaded.
pub(super) struct FailedTrial<'a> {
    pub(super) result: &'a JobResult,
    pub(super) search: &'a Search,
    /// Iterations per second.
    pub(super) rate: f64,
    /// All requests that ended after the warm-up.
    pub(super) measured: &'a PeriodStats<'a>,
    pub(super) thirds: &'a Thirds<'a>,
    pub(super) failed_threshold: Option<&'a Threshold>,
}

/// The metrics of a step in some period.
struct NamedStep<'a> {
    name: String,
    stats: &'a StepStats<Histogram>,
}

impl FailedTrial<'_> {
    /// Claims about the causes, the step that failed most, the step that slowed most, and the target's
    /// metrics.
    pub(super) fn claims(&self) -> Vec<Claim> {
        let causes = &self.result.summary.causes;
        let mut claims: Vec<Claim> = causes.iter().cloned().map(Claim::of_cause).collect();

        let failing = self.failing_step();
        if let Some(NamedStep { name, stats }) = &failing {
            claims.push(Claim::TrialFailures {
                trial_rate: self.rate,
                step: name.clone(),
                rate: ErrorRate { failed: stats.outcomes.failed(), ended: stats.outcomes.ended() },
                failure: main_failure(stats),
            });
        }

        if let Some(step) = self.slowed_step() {
            let usual = self.usual_latency(&step.name);
            let now_us = Latency::of(&step.stats.latency).mean;
            let before_us = usual.as_ref().map(|usual| usual.mean_us).filter(|mean| *mean < now_us);

            if failing.is_none() || before_us.is_some_and(|mean| now_us > NOTABLE_SLOWDOWN * mean) {
                claims.extend(self.latency_claim(&step, before_us));
                claims.extend(self.server_timing_claim(&step, usual.as_ref()));
            }
        }

        let metrics = most_telling(self.changed_metrics());
        if !causes.iter().any(Cause::is_bottleneck) && !metrics.is_empty() {
            claims.push(Claim::Clue { clue: Clue::Metrics { metrics } });
        }
        claims
    }

    /// The mean latency of a step's successful requests, or that it had none.
    fn latency_claim(&self, step: &NamedStep<'_>, before_us: Option<f64>) -> Option<Claim> {
        let latency = known_success_latency(step.stats);
        let has_only_failures = step.stats.outcomes.failed() == step.stats.outcomes.ended();
        if latency.is_empty() && !has_only_failures {
            return None;
        }

        let mean_us = (!has_only_failures).then(|| Latency::of(&latency).mean);
        Some(Claim::TrialLatency {
            trial_rate: self.rate,
            step: step.name.clone(),
            mean_us,
            usual_us: before_us.filter(|before| mean_us.is_some_and(|now| *before < now)),
        })
    }

    /// Measures the overload, from which the search estimates how far the rate is above the limit.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(super) fn excess(&self) -> Excess {
        let last = &self.thirds.last;
        let third_seconds = last.length().as_secs_f64().max(0.1);
        let overloaded = self.failing_step().or_else(|| self.slowed_step());
        let at_end = overloaded.as_ref().and_then(|step| self.step_named(last, &step.name));

        Excess {
            // The centers of the first and the last third are two thirds apart.
            climb: self.thirds.climb().map_or(0.0, |climb| climb.rise() / (2.0 * third_seconds)),
            failures: last.stats.outcomes().failed() as f64 / third_seconds,
            step_rate: at_end.map_or(0.0, |stats| stats.outcomes.total() as f64 / third_seconds),
            is_irregular: overloaded.is_some_and(|step| self.starts_irregularly(&step.name)),
        }
    }

    /// Whether the requests of a step start at random times, as after a condition or a random pause.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn starts_irregularly(&self, name: &str) -> bool {
        let names = self.result.plan.names();
        let mut rates = Vec::new();
        let mut random_variances = 0.0;
        for third in self.thirds.all() {
            for period in PeriodStats::divide(third.points, 20, 0) {
                let started = period
                    .stats
                    .steps_and_parts()
                    .find(|(index, part, _)| names.step_or_part(*index, *part) == name)
                    .map_or(0, |(.., stats)| stats.started);
                let seconds = period.length().as_secs_f64().max(1.0);
                let rate = started as f64 / seconds;
                rates.push(rate);
                // The longer a period is, the less the rate of random starts varies.
                random_variances += rate / seconds;
            }
        }

        // Half the squared difference of two neighbors estimates the variance without any trend.
        let variances: f64 = rates.windows(2).map(|pair| (pair[1] - pair[0]).powi(2) / 2.0).sum();
        variances > IRREGULAR_FROM * random_variances
    }

    /// The steps that have latencies in a period.
    fn steps<'s>(&self, period: &'s PeriodStats<'_>) -> impl Iterator<Item = NamedStep<'s>> {
        let steps = period.stats.steps_and_parts().filter(|(.., stats)| !stats.latency.is_empty());
        steps.map(|(index, part, stats)| NamedStep {
            name: self.result.plan.names().step_or_part(index, part),
            stats,
        })
    }

    fn step_named<'s>(
        &self,
        period: &'s PeriodStats<'_>,
        name: &str,
    ) -> Option<&'s StepStats<Histogram>> {
        self.steps(period).find(|step| step.name == name).map(|step| step.stats)
    }

    /// The step with the most failures, if a threshold on failures failed, or if they are over 5 %
    /// of the step's requests.
    fn failing_step(&self) -> Option<NamedStep<'_>> {
        let step = self.steps(self.measured).max_by_key(|step| step.stats.outcomes.failed())?;
        let outcomes = &step.stats.outcomes;

        let is_notable = if self.failed_threshold.is_some_and(is_about_failures) {
            outcomes.failed() > 0
        } else {
            outcomes.failed() * 20 > outcomes.ended()
        };
        is_notable.then_some(step)
    }

    /// The latency of a step in the fastest trial that passed.
    fn recorded_latency(&self, name: &str) -> Option<&HealthyStepStats> {
        self.search.usual.as_ref()?.steps.get(name)
    }

    /// The healthy latency of a step: as recorded, or at the start of a climb if that was faster.
    fn usual_latency(&self, name: &str) -> Option<HealthyStepStats> {
        let recorded = self.recorded_latency(name).cloned();
        if self.thirds.climb().is_none() {
            return recorded;
        }

        let at_start = self.step_named(&self.thirds.first, name).map(usual_step);
        recorded.into_iter().chain(at_start).min_by(|a, b| a.mean_us.total_cmp(&b.mean_us))
    }

    /// The step that kept climbing, or else the one that is furthest above its usual latency.
    fn slowed_step(&self) -> Option<NamedStep<'_>> {
        let names = self.result.plan.names();
        let climbing = self.thirds.climb().map(|climb| names.step_or_part(climb.step, climb.part));
        let added_us = |step: &NamedStep<'_>| {
            if climbing.as_ref() == Some(&step.name) {
                return f64::INFINITY;
            }
            let usual_us = self.recorded_latency(&step.name).map_or(0.0, |usual| usual.mean_us);
            Latency::of(&step.stats.latency).mean - usual_us
        };

        // If the overload built up, the end of the trial shows it best.
        let last = &self.thirds.last;
        let has_built_up = climbing.is_some() || last.latency.mean() > self.measured.latency.mean();
        let period = if has_built_up { last } else { self.measured };
        self.steps(period).max_by(|a, b| added_us(a).total_cmp(&added_us(b)))
    }

    /// The parts of `Server-Timing` that explain why a step is slow.
    fn server_timing_claim(
        &self,
        step: &NamedStep<'_>,
        usual: Option<&HealthyStepStats>,
    ) -> Option<Claim> {
        // A request that times out has no header. If all did at the end, use the whole trial.
        let mut spent = &step.stats.spent;
        if spent.responses == 0
            && let Some(whole_trial) = self.step_named(self.measured, &step.name)
        {
            spent = &whole_trial.spent;
        }

        let mean_before =
            |part: &str| usual.and_then(|usual| usual.server_us.get(part)).copied().unwrap_or(0.0);
        let parts = all_timings(spent, mean_before);
        let mean_us = mean_request_us(spent)?;
        let added_us = mean_us - usual.map_or(0.0, |usual| usual.mean_us);
        let timings = explaining_timings_of_responses(added_us, spent, parts);

        (!timings.is_empty()).then(|| match usual {
            Some(_) => Claim::Clue { clue: Clue::Timings { timings } },
            None => Claim::ServerTime { step: step.name.clone(), mean_us, timings },
        })
    }

    /// The target's metrics that ended the trial far outside their usual range: at twice what the
    /// higher rate would explain, or at a twentieth of their minimum.
    fn changed_metrics(&self) -> Vec<MetricChange> {
        let Some(usual) = &self.search.usual else { return Vec::new() };
        let Some(normal_trial) = self.search.healthiest_trial() else { return Vec::new() };
        let Some(metrics) = &self.result.target_metrics else { return Vec::new() };
        // `usual` was recorded in `normal_trial`: the trial that passed with the lowest median.
        let rate_factor = (self.rate / normal_trial.order.rate).max(1.0);

        // Metrics that grow even on the healthy target, such as an uptime, say nothing.
        let series = metrics.series.iter().filter(|(name, _)| !usual.growing.contains(*name));
        let changes = series.filter_map(|(name, values)| {
            let initial = *values.iter().flatten().next()?;
            let at_end = median(values_in(metrics, values, &self.thirds.last))?;

            // A metric has no range if the healthy trial did not report it. That usually means that
            // it was constant: unless the test names its metrics, workers report a series only once
            // it changes. Its first value in this trial then replaces the range, and is not
            // expected to grow with the rate.
            let range = usual.metrics.get(name);
            let (low, high) = range.copied().unwrap_or((initial, initial));
            let expected_max = if range.is_some() { high.abs() * rate_factor } else { high.abs() };

            // An integer that went up by one, such as from 0 to 1, has not changed much.
            let is_large_step = at_end.fract() > 0.0 || at_end > high + 1.0;
            // Both directions also compare with `initial`, so that a level that an earlier trial
            // left behind does not count as a change in this one.
            let has_risen = at_end > expected_max.max(initial) * 2.0 && is_large_step;
            let has_fallen = low > 0.0 && at_end <= low / 20.0 && at_end < initial;
            (has_risen || has_fallen).then(|| MetricChange {
                name: name.clone(),
                from: f64::midpoint(low, high),
                to: at_end,
            })
        });
        changes.collect()
    }
}

/// Records the healthy target from the measured time of a trial that passed.
pub(super) fn usual_state(result: &JobResult, measured: &PeriodStats<'_>) -> HealthyStats {
    let mut usual = HealthyStats::default();

    let mut steps: Vec<_> = measured.stats.steps_and_parts().collect();
    steps.sort_by_key(|(.., step)| std::cmp::Reverse(step.latency.len()));
    for (index, part, step) in steps.into_iter().take(STEPS_MAX) {
        usual.steps.insert(result.plan.names().step_or_part(index, part), usual_step(step));
    }

    let Some(metrics) = &result.target_metrics else { return usual };
    for (name, values) in &metrics.series {
        let values = values_in(metrics, values, measured);
        if keeps_growing(&values) {
            usual.growing.insert(name.clone());
        }

        let min = values.iter().copied().reduce(f64::min);
        let max = values.iter().copied().reduce(f64::max);
        if let Some(range) = min.zip(max) {
            usual.metrics.insert(name.clone(), range);
        }
    }
    usual
}

/// Whether at least three in four values are above their predecessor, as with an uptime.
fn keeps_growing(values: &[f64]) -> bool {
    let rises = values.windows(2).filter(|pair| pair[1] > pair[0]).count();
    values.len() > 2 && rises * 4 >= (values.len() - 1) * 3
}

fn usual_step(step: &StepStats<Histogram>) -> HealthyStepStats {
    let Latency { p50, mean, .. } = Latency::of(&step.latency);
    let parts = server_timing(&step.spent).into_iter();
    // The times come from the target's headers, and could have any size.
    let server_us = parts.map(|part| (part.name, part.mean_us.clamp(0.0, 1e12))).collect();
    HealthyStepStats { p50_us: p50, mean_us: mean, server_us }
}

/// The scraped values of one of the target's metrics within a period.
fn values_in(
    metrics: &TargetMetrics,
    values: &[Option<f64>],
    period: &PeriodStats<'_>,
) -> Vec<f64> {
    let slot = |ms: u64| usize::try_from(ms / metrics.step_ms.max(1)).unwrap_or(usize::MAX);
    let within = values.iter().take(slot(period.end_ms())).skip(slot(period.start_ms()));
    within.flatten().copied().collect()
}
