//! Chooses the one explanation of an incident. Each is a correlation, and the most specific one wins.

use hyperscale_metrics::{Histogram, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::{
    Cause, Claim, Clue, JobResult, PeriodStats, Phase, SeriesPoint, TimingChange, latency_limit,
    mean_request_us, phases_us, server_timing,
};

use super::grouping::Recurrence;
use super::target_metrics::{changed_metrics, most_telling};
use super::track::Measure;
use super::trouble::Trouble;
use crate::causes::IncidentTimes;
use crate::period::PeriodRules;
use crate::saturation::is_lag_significant;
use crate::timings::{all_timings, explaining_timings, explaining_timings_of_responses};

/// A phase explains a slowdown if it has this fraction of the added time.
const PHASE_FRACTION_MIN: f64 = 0.5;

/// `causes` are those that the metrics of servers have shown at these `times`.
pub(super) fn find_clue(
    result: &JobResult,
    series: &[SeriesPoint],
    recurrence: &Recurrence<'_>,
    times: &IncidentTimes,
    causes: &[Cause],
) -> Option<Clue> {
    let slowdown =
        Some(recurrence.worst().leader()).filter(|trouble| trouble.bad(Measure::Slowness) > 0);

    if let Some(reason) = slowdown.and_then(|trouble| generator_delay(result, series, trouble)) {
        return Some(Clue::Generator { reason });
    }
    if let Some(cause) = causes.iter().find(|cause| cause.is_bottleneck()) {
        return Some(Clue::Server { cause: cause.clone() });
    }

    let timings = slowdown.map(grown_timings).unwrap_or_default();
    if !timings.is_empty() {
        return Some(Clue::Timings { timings });
    }
    if let Some(cause) = causes.first() {
        return Some(Clue::Server { cause: cause.clone() });
    }

    let changed =
        result.target_metrics.as_ref().map(|metrics| changed_metrics(metrics, times, series));
    let metrics = most_telling(changed.unwrap_or_default());
    if !metrics.is_empty() {
        return Some(Clue::Metrics { metrics });
    }
    grown_phase(slowdown?)
}

/// The reason, if the generator's delays are a significant part of a step's latency.
fn generator_delay(
    result: &JobResult,
    series: &[SeriesPoint],
    trouble: &Trouble<'_>,
) -> Option<String> {
    let period = PeriodStats::in_range(series, trouble.time_ms.start, trouble.time_ms.end);
    if period.saturation()?.has_exact_latencies {
        return None;
    }
    let reason = period.generator_bottleneck(&result.plan)?;

    // Fast steps can make the lag significant for the job, although it is not for this step.
    let lag = &period.stats.lag;
    (lag.is_empty() || is_lag_significant(lag, &trouble.high.latency)).then_some(reason)
}

/// The mean extra time of a request, in microseconds. Unanswered requests have no phases, so this is
/// `None` if there are enough of them to determine the p95.
fn added_us(Trouble { normal, high, .. }: &Trouble<'_>) -> Option<f64> {
    let added = mean_request_us(&high.spent)? - mean_request_us(&normal.spent)?;
    (added > 0.0 && high.unanswered() * 20 <= high.latency.len()).then_some(added)
}

/// The means of phases and of `Server-Timing` include error responses, which must therefore be rare.
fn has_few_error_responses(requests: &StepStats<Histogram>) -> bool {
    let responses = requests.spent.responses;
    responses.saturating_sub(requests.outcomes[Outcome::Ok]) * 10 <= responses
}

/// The parts of `Server-Timing` that explain a slowdown, the largest first.
fn grown_timings(trouble: &Trouble<'_>) -> Vec<TimingChange> {
    let Trouble { normal, high, .. } = trouble;
    let is_reliable = has_few_error_responses(normal) && has_few_error_responses(high);
    let Some(added_us) = added_us(trouble).filter(|_| is_reliable) else { return Vec::new() };

    let usual = server_timing(&normal.spent);
    let mean_before = |name: &str| {
        usual.iter().find(|timing| timing.name == name).map_or(0.0, |timing| timing.mean_us)
    };
    explaining_timings_of_responses(added_us, &high.spent, all_timings(&high.spent, mean_before))
}

/// The phase that has most of the added time, unless that is simply the wait for the response.
fn grown_phase(trouble: &Trouble<'_>) -> Option<Clue> {
    let added_us = added_us(trouble).filter(|_| trouble.bad(Measure::Failures) == 0)?;
    let normal = phases_us(&trouble.normal.spent)?;
    let high = phases_us(&trouble.high.spent)?;

    let growths = [
        (Phase::Delay, high.delay - normal.delay),
        (Phase::Connect, high.connect - normal.connect),
        (Phase::Tls, high.tls - normal.tls),
        (Phase::Receive, high.receive - normal.receive),
    ];
    let (phase, growth_us) =
        growths.into_iter().find(|(_, us)| *us >= PHASE_FRACTION_MIN * added_us)?;
    // A phase can add more than the total if another one got shorter.
    Some(Clue::Phase { phase, fraction: (growth_us / added_us).min(1.0) })
}

/// For a run that was too slow throughout: the step with the most wait time among those with large
/// `Server-Timing` values.
pub(super) fn steady_server_time(result: &JobResult, series: &[SeriesPoint]) -> Option<Claim> {
    let mut thresholds = result.plan.thresholds.iter().zip(&result.summary.thresholds);
    thresholds.find(|(threshold, view)| view.has_failed() && latency_limit(threshold).is_some())?;

    let whole_run = PeriodStats::of(series);
    let by_wait_time = whole_run.stats.steps_and_parts().filter_map(|(index, part, stats)| {
        let mean_us = mean_request_us(&stats.spent).filter(|_| has_few_error_responses(stats))?;
        let timings = explaining_timings(mean_us, all_timings(&stats.spent, |_| 0.0));

        let step = result.plan.names().step_or_part(index, part);
        (!timings.is_empty())
            .then_some((stats.spent.phases.wait, Claim::ServerTime { step, mean_us, timings }))
    });
    by_wait_time.max_by_key(|(wait, _)| *wait).map(|(_, claim)| claim)
}
