//! Collects the evidence for claims about outages, and about rises of latency or failures.
//!
//! A `group` is a nonempty list of similar rises that began together in different steps. A claim
//! describes its first rise, which is the largest, and only names the others.
//!
//! A rise has the requests at its `normal` and at its `high` level. Its `grown_timings` are the
//! parts of the `Server-Timing` header that explain the added latency; a rise of failures has none.

use hyperscale_metrics::{Histogram, StepStats};
use hyperscale_model::{Outcome, OutcomeCounts};
use hyperscale_results::{
    Blip, Claim, ClaimSubject, ErrorRate, JobResult, Latency, Level, LoadCurve, LoadRange,
    MainFailure, MetricChange, OutageEnd, OutageForm, PeriodStats, Phase, PhaseGrowth,
    RiseEvidence, SeriesPoint, mean_request_us, phases_us,
};

use super::outages::{Outage, OutageKind};
use super::plateau::plateau_during;
use super::rises::{LATENCY_FACTOR, Rise, Subject};
use super::target_metrics::{changed_metrics, most_telling};
use crate::period::{PeriodRules, known_success_latency};
use crate::saturation::is_lag_significant;
use crate::timings::{NAMED_FROM, all_timings, explaining_timings};

/// A script with this many request names may never repeat one, and then has no steps to compare.
const TOO_MANY_NAMES: usize = 20;
/// An event this close to the first or the last request counts as being at the start or the end.
const EDGE_MS: u64 = 2_000;

/// Makes the claims about one job.
pub(super) struct Witness<'a> {
    pub(super) result: &'a JobResult,
    pub(super) series: &'a [SeriesPoint],
    /// Whether the bottleneck is known. Other metrics that changed with it are then only its symptoms.
    pub(super) has_cause: bool,
}

impl Witness<'_> {
    /// The outage that several steps had together, with the times of the first one.
    pub(super) fn outage(&self, group: &[&Outage]) -> Claim {
        let outage = group[0];
        let form = match outage.kind {
            OutageKind::Errors => {
                let mut requests = StepStats::<Histogram>::default();
                for outage in group {
                    requests.merge(&outage.requests.to_sparse());
                }
                OutageForm::Errors { failure: main_failure(&requests) }
            }
            OutageKind::NoResponse => OutageForm::NoResponse,
            OutageKind::Overload => OutageForm::Overload,
        };

        let last_request = self.series.iter().rfind(|point| point.stats.requests() > 0);
        let test_end_ms = last_request.map_or(0, |point| point.at_ms);
        let end = match outage.recovered_ms {
            Some(at_ms) => OutageEnd::Recovered { at_ms },
            None if group.iter().any(|outage| outage.time_ms.end + EDGE_MS >= test_end_ms) => {
                OutageEnd::Lasted
            }
            None => OutageEnd::Unknown,
        };

        let steps = group.iter().map(|outage| self.name(&outage.subject)).collect();
        Claim::Outage { steps, at_ms: outage.time_ms.start, form, end }
    }

    /// Where the throughput leveled off during a rise, for the steps that queued together.
    pub(super) fn plateau(&self, largest: &Rise, rises: &[Rise]) -> Option<Claim> {
        let mut queueing: Vec<&Rise> = Vec::new();
        let mut requests_per_second = 0.0_f64;
        for rise in rises.iter().filter(|rise| rise.is_lasting() && !rise.is_of_failures()) {
            if rise.overlaps(largest)
                && queueing.iter().all(|known| known.subject != rise.subject)
                && let Some(own) = plateau_during(self.result, rise)
            {
                queueing.push(rise);
                requests_per_second += own;
            }
        }

        let steps = self.names(&queueing);
        (!steps.is_empty()).then_some(Claim::Plateau { steps, requests_per_second })
    }

    /// A lasting rise, with the server's own explanation if it has one.
    pub(super) fn lasting_rise(&self, rise: &Rise) -> Claim {
        let timings = rise.grown_timings();
        let metrics = if timings.is_empty() { self.changed_metrics(rise) } else { Vec::new() };
        Claim::Rise { rise: self.evidence(rise), timings, metrics }
    }

    /// Further claims about a lasting rise. Only the largest rise of a job gets those about its
    /// phases and failures.
    pub(super) fn details_of_rise(&self, group: &[&Rise], is_largest: bool) -> Vec<Claim> {
        let rise = group[0];
        let at_ms = rise.onset_ms.start;
        let mut claims = Vec::new();

        if group.len() > 1 {
            let steps = self.names(&group[1..]);
            claims.push(Claim::AlsoRose { steps, at_ms, is_of_errors: rise.is_of_failures() });
        }

        // If the generator has added to the latency, the phases would seem to contradict that.
        let delay = self.generator_delay(rise);
        if is_largest && !rise.is_of_failures() {
            claims.extend(self.phases(rise).filter(|_| delay.is_none()));
            claims.extend(self.failures_while_slow(rise));
        }
        let step = self.name(&rise.subject);
        claims.extend(delay.map(|reason| Claim::GeneratorDelay { step, reason }));

        // Without `Server-Timing`, the first claim already has the target's metrics.
        let metrics = self.changed_metrics(rise);
        if !metrics.is_empty() && !rise.grown_timings().is_empty() {
            claims.push(Claim::ChangedMetrics { at_ms: Some(at_ms), metrics });
        }
        claims
    }

    /// The failures during a rise of latency, if there were at least five, and the error rate reached
    /// twice its normal value plus one percentage point.
    fn failures_while_slow(&self, rise: &Rise) -> Option<Claim> {
        let normal = &rise.normal.outcomes;
        let high = &rise.high.outcomes;
        let per_mille =
            |outcomes: &OutcomeCounts| outcomes.failed() * 1_000 / outcomes.ended().max(1);
        if high.failed() < 5 || per_mille(high) < 2 * per_mille(normal) + 10 {
            return None;
        }

        Some(Claim::FailedWhileSlow {
            step: self.name(&rise.subject),
            at_ms: rise.onset_ms.start,
            rate: error_rate(high),
            failure: main_failure(&rise.high),
        })
    }

    /// The phases of the requests in which the added time was spent.
    fn phases(&self, rise: &Rise) -> Option<Claim> {
        let added_us = rise.added_us()?;
        // Phases include failed requests, so they are quoted only if those hardly change the mean.
        if (added_us - rise.size() * 1e6).abs() > added_us / 10.0 {
            return None;
        }

        let normal = phases_us(&rise.normal.spent)?.all();
        let high = phases_us(&rise.high.spent)?.all();
        let mut phases = Vec::new();
        for (index, phase) in Phase::ALL.into_iter().enumerate() {
            let fraction = (high[index] - normal[index]) / added_us;
            if fraction >= NAMED_FROM {
                // A phase can add more than the total if another one got shorter.
                phases.push(PhaseGrowth { phase, fraction: fraction.min(1.0) });
            }
        }

        let is_unexplained = rise.has_reliable_timings() && rise.grown_timings().is_empty();
        Some(Claim::Phases { step: self.name(&rise.subject), added_us, phases, is_unexplained })
    }

    /// A short rise, which happened `repetitions` more times.
    pub(super) fn blip(&self, group: &[&Rise], repetitions: u64) -> Claim {
        let rise = group[0];
        Claim::Blip(Blip {
            rise: self.evidence(rise),
            timings: rise.grown_timings(),
            other_steps: self.names(&group[1..]),
            are_all_spikes: group.iter().all(|rise| is_spike(rise)),
            generator_delay: self.generator_delay(rise),
            repetitions,
        })
    }

    /// The reason, if the generator's delays are a significant part of a rise of latency.
    fn generator_delay(&self, rise: &Rise) -> Option<String> {
        if rise.is_of_failures() {
            return None;
        }

        let period = self.period_of(rise);
        let reason = period.generator_bottleneck(&self.result.plan)?;

        // Fast steps can make the lag significant for the job, although it is not for this step.
        let lag = &period.stats.lag;
        (lag.is_empty() || is_lag_significant(lag, &rise.high.latency)).then_some(reason)
    }

    /// A slow start, with the warm-up that would cover it.
    pub(super) fn cold_start(&self, group: &[&Rise]) -> Claim {
        // The step that was slow for the longest time shows when the target was warm.
        let mut group = group.to_vec();
        group.sort_by_key(|rise| std::cmp::Reverse(rise.end_ms()));
        let rise = group[0];

        // A warm-up does not cover a step that begins later in the test.
        let first_request = self.series.iter().find(|point| point.stats.requests() > 0);
        let test_start_ms = first_request.map_or(0, |point| point.at_ms);
        let earliest_ms = group.iter().map(|rise| rise.onset_ms.start).min().unwrap_or(0);
        let is_at_test_start = earliest_ms <= test_start_ms + EDGE_MS;
        let slow_ms = if is_at_test_start { rise.end_ms() - test_start_ms } else { rise.length_ms };
        let warmup_s = self.result.plan.run.warmup.as_secs() + slow_ms.div_ceil(1_000);

        Claim::SlowStart {
            step: self.name(&rise.subject),
            level: level_of(rise),
            slow_ms,
            other_steps: self.names(&group[1..]),
            warmup_s: is_at_test_start.then_some(warmup_s),
        }
    }

    /// For a run in which nothing changed: the step with the most wait time among those with large
    /// `Server-Timing` values.
    pub(super) fn steady_server_timing(&self) -> Option<Claim> {
        let whole_run = PeriodStats::of(self.series);
        let by_wait_time = whole_run.stats.steps_and_parts().filter_map(|(index, part, stats)| {
            let mean_us = mean_request_us(&stats.spent)?;
            let timings = explaining_timings(mean_us, all_timings(&stats.spent, |_| 0.0));
            // The means include failed requests, so there must be few of those.
            if timings.is_empty() || stats.outcomes.failed() * 100 > stats.outcomes.ended() {
                return None;
            }

            let step = self.result.plan.names().step_or_part(index, part);
            Some((stats.spent.phases.wait, Claim::ServerTime { step, mean_us, timings }))
        });
        by_wait_time.max_by_key(|(wait, _)| *wait).map(|(_, claim)| claim)
    }

    fn evidence(&self, rise: &Rise) -> RiseEvidence {
        RiseEvidence {
            step: self.name(&rise.subject),
            at_ms: rise.onset_ms.start,
            until_ms: rise.recovered_ms,
            is_spike: is_spike(rise),
            level: level_of(rise),
            load: self.ramp_load(rise),
        }
    }

    fn name(&self, subject: &Subject) -> ClaimSubject {
        match subject {
            Subject::Step(index, part) => {
                Some(self.result.plan.names().step_or_part(*index, part.as_deref()))
            }
            Subject::All => None,
        }
    }

    fn names(&self, rises: &[&Rise]) -> Vec<ClaimSubject> {
        rises.iter().map(|rise| self.name(&rise.subject)).collect()
    }

    /// The loads of the affected workflow during a rise, if that workflow is a ramp and the summary
    /// does not already name a failing load. The rise's latency covers all of these loads.
    fn ramp_load(&self, rise: &Rise) -> Option<LoadRange> {
        if self.result.summary.ramp.as_ref().is_some_and(|ramp| ramp.fails.is_some()) {
            return None;
        }

        let curve = LoadCurve::of_workflow(self.result, rise.subject.workflow(&self.result.plan))?;
        let onset = PeriodStats::in_range(self.series, rise.onset_ms.start, rise.onset_ms.end);
        let from = curve.load_after_jumps(&onset);
        let points = PeriodStats::between(self.series, rise.onset_ms.start, rise.high_ms.end);
        let peak = points.iter().map(|point| curve.at(point.middle_ms())).fold(0.0, f64::max);

        let to = (peak > from * 1.1).then_some(peak);
        (from > 0.0).then(|| LoadRange { scale: curve.scale(), from, to })
    }

    fn changed_metrics(&self, rise: &Rise) -> Vec<MetricChange> {
        match &self.result.target_metrics {
            Some(metrics) if !self.has_cause => {
                most_telling(changed_metrics(metrics, rise, self.series))
            }
            Some(_) | None => Vec::new(),
        }
    }

    /// The metrics of all steps while a rise lasted.
    fn period_of(&self, rise: &Rise) -> PeriodStats<'_> {
        PeriodStats::in_range(
            self.series,
            rise.onset_ms.start,
            rise.recovered_ms.unwrap_or(u64::MAX),
        )
    }

    /// Whether the overall latency rose mostly because steps that were always slow made up more of
    /// the requests. The target has not changed then.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(super) fn is_caused_by_mix(&self, rise: &Rise) -> bool {
        if rise.subject != Subject::All || rise.is_of_failures() {
            return false;
        }

        let normal_from = rise.normal_times_ms.first().map_or(0, |time| time.start);
        let before = PeriodStats::in_range(self.series, normal_from, rise.onset_ms.start);
        if before.stats.parts.len() >= TOO_MANY_NAMES {
            return false;
        }

        let during = self.period_of(rise);
        let added_by_steps = during.stats.steps_and_parts().filter_map(|(index, part, step)| {
            let earlier = known_success_latency(before.measured_step(index, part)?);
            let latency = known_success_latency(step);
            let longer = latency.mean().saturating_sub(earlier.mean());
            (!earlier.is_empty()).then(|| longer.as_secs_f64() * latency.len() as f64)
        });
        let added_in_total = rise.size() * during.stats.outcomes()[Outcome::Ok] as f64;
        added_by_steps.sum::<f64>() < added_in_total / 2.0
    }
}

/// The statistic that shows a rise best.
fn level_of(rise: &Rise) -> Level {
    if rise.is_of_failures() {
        return Level::Errors {
            normal: error_rate(&rise.normal.outcomes),
            high: error_rate(&rise.high.outcomes),
            failure: main_failure(&rise.high),
        };
    }

    let normal = Latency::of(&rise.normal.latency);
    let high = Latency::of(&rise.high.latency);
    if high.p95 >= normal.p95 * LATENCY_FACTOR {
        Level::Latency { percentile: 95, normal_us: normal.p95, high_us: high.p95 }
    } else {
        Level::Latency { percentile: 50, normal_us: normal.p50, high_us: high.p50 }
    }
}

/// Whether a rise was short and then over. The end of the test is not a recovery.
fn is_spike(rise: &Rise) -> bool {
    !rise.is_lasting() && rise.recovered_ms.is_some()
}

pub(crate) fn error_rate(outcomes: &OutcomeCounts) -> ErrorRate {
    ErrorRate { failed: outcomes.failed(), ended: outcomes.ended() }
}

/// The most frequent way in which the requests of a step failed.
pub(crate) fn main_failure(step: &StepStats<Histogram>) -> MainFailure {
    let failures = step.outcomes.iter().filter(|(outcome, _)| outcome.is_failure());
    let (outcome, count) = failures.max_by_key(|(_, count)| *count).unwrap_or((Outcome::Ok, 0));

    let statuses = step.statuses.iter().filter(|(status, _)| {
        matches!((outcome, status), (Outcome::Http4xx, 400..500) | (Outcome::Http5xx, 500..600))
    });
    let main_status = statuses.max_by_key(|(_, count)| *count);
    let count = main_status.map_or(count, |(_, with_status)| count.min(*with_status));

    MainFailure {
        outcome,
        status: main_status.map(|(status, _)| *status),
        is_only: count == step.outcomes.failed(),
    }
}
