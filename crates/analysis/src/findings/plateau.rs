//! Finds the level at which the throughput of a step stayed while its load and its latency grew.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use hyperscale_model::Outcome;
use hyperscale_results::{JobResult, LoadCurve, PeriodStats};

use super::rises::{Rise, Subject};
use crate::period::{PeriodRules, known_success_latency};

/// Each third of a plateau needs this many successful requests.
const REQUESTS_MIN: u64 = 20;
/// From the first third to the last, the load and the latency must grow by these fractions.
const LOAD_GROWTH_MIN: f64 = 0.15;
const LATENCY_GROWTH_MIN: f64 = 0.15;
/// The throughput may vary by this fraction, and by a third of the growth of the load.
const VARIATION_MAX: f64 = 0.15;

/// The successful requests per second during a rise of latency, if they clearly stayed level.
pub(super) fn plateau_during(result: &JobResult, rise: &Rise) -> Option<f64> {
    let Subject::Step(index, part) = &rise.subject else { return None };
    let curve = LoadCurve::of_workflow(result, rise.subject.workflow(&result.plan))?;
    let thirds = rising_thirds(result, &curve, rise)?;

    let mut rates = Vec::new();
    let mut latencies = Vec::new();
    for third in &thirds {
        let latency = known_success_latency(third.measured_step(*index, part.as_deref())?);
        if latency.len() < REQUESTS_MIN || third.generator_bottleneck(&result.plan).is_some() {
            return None;
        }
        rates.push(latency.len() as f64 / third.length().as_secs_f64());
        latencies.push(latency.mean().as_secs_f64());
    }

    let load_growth = curve.mean_load(&thirds[2], 0) / curve.mean_load(&thirds[0], 0) - 1.0;
    let latency_growth = latencies[2] / latencies[0] - 1.0;
    let highest = rates.iter().copied().fold(0.0, f64::max);
    let lowest = rates.iter().copied().fold(f64::INFINITY, f64::min);
    let is_level = load_growth >= LOAD_GROWTH_MIN
        && latency_growth >= LATENCY_GROWTH_MIN
        && highest / lowest - 1.0 <= VARIATION_MAX.min(load_growth / 3.0);

    // If the throughput was higher before, it has not leveled off, but fallen.
    let before_ms = rise.onset_ms.start.saturating_sub(5_000);
    let before = PeriodStats::in_range(&result.series, before_ms, rise.onset_ms.start);
    let served = before.measured_step(*index, part.as_deref())?.outcomes[Outcome::Ok] as f64;
    let has_fallen = served / before.length().as_secs_f64() > highest * (1.0 + VARIATION_MAX);

    (is_level && !has_fallen).then(|| rates.iter().sum::<f64>() / 3.0)
}

/// The requests that ended during a rise, up to the peak of the load or the first timeout. The
/// target also works on requests that time out, so its throughput is unknown from then on.
fn rising_thirds<'a>(
    result: &'a JobResult,
    curve: &LoadCurve<'_>,
    rise: &Rise,
) -> Option<[PeriodStats<'a>; 3]> {
    let start_ms = rise.onset_ms.end;
    let points =
        PeriodStats::between(&result.series, start_ms, rise.end_ms().min(result.stop_ms()));

    let mut peak = 0.0;
    let mut end_ms = start_ms;
    for point in points.iter().take_while(|point| point.stats.outcomes()[Outcome::Timeout] == 0) {
        let load = curve.at(point.middle_ms());
        if load > peak {
            peak = load;
            end_ms = point.end_ms();
        }
    }

    let third_ms = (end_ms - start_ms) / 3;
    let starts = [start_ms, start_ms + third_ms, start_ms + 2 * third_ms];
    (third_ms >= 1_000)
        .then(|| starts.map(|from_ms| PeriodStats::in_range(points, from_ms, from_ms + third_ms)))
}
