//! The answer to a spike: whether the target survived, what was lost, and how long it took to recover.
//!
//! A load is a spike if it leaves a *base* level quickly, and later stays at that level again.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::ops::Range;

use hyperscale_model::Outcome;
use hyperscale_results::{
    Incident, IncidentEnd, JobResult, LoadCurve, PeriodStats, SeriesPoint, Spike, SpikeOutcome,
    nine_digits,
};

/// The planned load is sampled this many times, but at most every 50 ms.
const SAMPLES: u64 = 4_000;
/// The test spends at least this fraction of its time at the base level.
const BASE_FRACTION_MIN: f64 = 0.25;
/// The peak is at least this many times the base.
const PEAK_FACTOR_MIN: f64 = 1.25;
/// The load reaches its peak within this fraction of the test.
const RISE_FRACTION_MAX: f64 = 0.15;
/// Afterward, it stays at the base for at least this time.
const AFTERMATH_MIN_MS: u64 = 3_000;

/// One excursion of the planned load above its base.
struct Surge {
    time_ms: Range<u64>,
    peak: f64,
    peak_ms: Range<u64>,
}

/// The worst spike of a run, if its load has that shape. `series` counts each request at the time at
/// which it was due.
pub(crate) fn find_spike(
    result: &JobResult,
    series: &[SeriesPoint],
    incidents: &[Incident],
) -> Option<Spike> {
    let curve = LoadCurve::of(result)?;
    let surges = surges(result, &curve)?;

    let spikes = surges.iter().enumerate().map(|(index, surge)| {
        let next_ms = surges.get(index + 1).map_or(u64::MAX, |next| next.time_ms.start);
        let (outcome, recovered_ms) = aftermath(surge, next_ms, curve.propagation_ms(), incidents);
        let end_ms = recovered_ms.unwrap_or(0).max(surge.time_ms.end);
        let end_ms = if outcome == SpikeOutcome::NotRecovered { next_ms } else { end_ms };

        let affected = PeriodStats::in_range(series, surge.time_ms.start, end_ms).stats;
        let unanswered: u64 = affected.steps.iter().map(|(_, step)| step.unanswered()).sum();
        let at_peak = PeriodStats::in_range(&result.series, surge.peak_ms.start, surge.peak_ms.end);
        let peak_ms =
            (surge.peak_ms.end - surge.peak_ms.start).max(at_peak.end_ms() - at_peak.start_ms());

        Spike {
            from_ms: surge.time_ms.start,
            to_ms: surge.time_ms.end,
            scale: curve.scale(),
            peak: surge.peak,
            outcome,
            recovery_ms: recovered_ms.map(|at_ms| at_ms.saturating_sub(surge.time_ms.end)),
            requests_per_second: nine_digits(
                at_peak.stats.outcomes()[Outcome::Ok] as f64 * 1e3 / peak_ms as f64,
            ),
            requests: affected.outcomes().ended() + unanswered,
            lost: affected.outcomes().failed() + unanswered,
            dropped: affected.dropped,
        }
    });
    spikes.max_by_key(|spike| (spike.outcome, spike.lost + spike.dropped, spike.recovery_ms))
}

/// What has followed a surge until the next one, with the time of the recovery.
fn aftermath(
    surge: &Surge,
    next_ms: u64,
    delay_ms: u64,
    incidents: &[Incident],
) -> (SpikeOutcome, Option<u64>) {
    let mut recovered_ms = None;
    for incident in incidents {
        for (index, episode) in incident.episodes.iter().enumerate() {
            let is_open =
                index + 1 == incident.episodes.len() && incident.end == IncidentEnd::Lasted;
            if is_open && episode.from_ms < next_ms {
                return (SpikeOutcome::NotRecovered, None);
            }
            if episode.from_ms <= surge.time_ms.end + delay_ms + AFTERMATH_MIN_MS
                && episode.to_ms > surge.time_ms.start
            {
                recovered_ms = recovered_ms.max(Some(episode.to_ms));
            }
        }
    }
    (
        if recovered_ms.is_some() { SpikeOutcome::Recovered } else { SpikeOutcome::NoIncident },
        recovered_ms,
    )
}

/// The surges of the planned load; `None` unless it has some, and all of them are spikes.
fn surges(result: &JobResult, curve: &LoadCurve<'_>) -> Option<Vec<Surge>> {
    let start_ms = result.summary.load_started_ms;
    let step_ms = (result.summary.duration_ms / SAMPLES).max(50);
    let times = (0..result.summary.duration_ms / step_ms).map(|index| start_ms + index * step_ms);
    let samples: Vec<(u64, f64)> =
        times.map(|at_ms| (at_ms, curve.at(at_ms + step_ms / 2))).collect();
    let base = base_level(&samples)?;

    let is_high = |(_, load): &(u64, f64)| *load > base;
    let runs = samples.chunk_by(|a, b| is_high(a) == is_high(b)).filter(|run| is_high(&run[0]));
    let mut surges = Vec::new();
    for run in runs {
        let time_ms = run.first()?.0..run.last()?.0 + step_ms;
        let peak = run.iter().map(|(_, load)| *load).fold(0.0, f64::max);
        let mut at_peak =
            run.iter().filter(|(_, load)| *load >= 0.95 * peak).map(|(at_ms, _)| *at_ms);
        let peak_start_ms = at_peak.next()?;
        let peak_end_ms = at_peak.next_back().unwrap_or(0).max(peak_start_ms + 1_000) + step_ms;

        let is_sudden = (peak_start_ms - time_ms.start) as f64
            <= RISE_FRACTION_MAX * result.summary.duration_ms as f64;
        let returns = curve.at(time_ms.end + AFTERMATH_MIN_MS) >= 0.999 * base;
        if !is_sudden || !returns || peak < PEAK_FACTOR_MIN * base {
            return None;
        }
        surges.push(Surge { time_ms, peak, peak_ms: peak_start_ms..peak_end_ms });
    }
    Some(surges)
}

/// The lowest load above zero at which the test spends much of its time.
fn base_level(samples: &[(u64, f64)]) -> Option<f64> {
    let mut loads: Vec<f64> =
        samples.iter().map(|(_, load)| *load).filter(|load| *load > 0.0).collect();
    loads.sort_by(f64::total_cmp);

    let mut levels = loads.chunk_by(|a, b| b - a <= 1e-9 * b);
    let base = levels.find(|level| level.len() as f64 >= BASE_FRACTION_MIN * loads.len() as f64)?;
    base.last().copied()
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::Scraped;
    use hyperscale_results::Summary;
    use hyperscale_wording::spike_title;

    use super::*;
    use crate::incidents::tests::responding;

    const SPIKE: &str = "{ hold: 20s }, { to: 80/s, over: 1s }, { hold: 9s }, { to: 20/s, over: 0s }, { hold: 60s }";

    fn summary_of(stages: &str, response: impl Fn(u64) -> (&'static str, u64)) -> Summary {
        let mut result = responding(90, response);
        let load = format!("{{ start_rate: 20/s, stages: [{stages}] }}");
        let plan = crate::sample::plan(&format!(
            "workflows: {{ a: {{ load: {load}, steps: [get: 'http://127.0.0.1/'] }} }}"
        ));
        result.plan.workflows[0].load = plan.workflows[0].load.clone();

        let series = result.series.clone();
        crate::add_analysis(&mut result, &series, &[], &Scraped::default());
        result.summary
    }

    #[test]
    fn a_spike_has_a_time_to_recover_and_no_limit() {
        let summary = summary_of(SPIKE, |second| match second {
            28..32 => ("timeout", 5_000),
            21..47 => ("", 2_000),
            _ => ("", 50),
        });

        let spike = summary.spike.unwrap();
        assert_eq!(spike_title(&spike), "Spike: the target recovered 17 s after the load fell");
        assert_eq!(
            (spike.from_ms, spike.to_ms, spike.lost, spike.requests),
            (20_000, 30_000, 80, 540)
        );
        assert_eq!((summary.ramp, summary.soak), (None, None));
    }

    #[test]
    fn a_target_that_dies_after_a_spike_has_not_recovered() {
        let healthy = summary_of(SPIKE, |_| ("", 50));
        let dead =
            summary_of(SPIKE, |second| if second < 50 { ("", 50) } else { ("unavailable", 1) });

        assert_eq!(healthy.spike.unwrap().outcome, SpikeOutcome::NoIncident);
        assert_eq!(dead.spike.unwrap().outcome, SpikeOutcome::NotRecovered);
    }

    #[test]
    fn a_slow_rise_and_a_load_that_stays_high_are_no_spikes() {
        let slow_rise = "{ to: 80/s, over: 40s }, { to: 20/s, over: 0s }, { hold: 50s }";
        let stair = "{ hold: 40s }, { to: 80/s, over: 0s }, { hold: 50s }";

        for stages in [slow_rise, stair] {
            assert_eq!(summary_of(stages, |_| ("", 50)).spike, None, "{stages}");
        }
    }
}
