//! Compares the latencies of two builds that got the same load at the same time.
//!
//! The run is divided into time slices. Whatever slows the machine in a slice slows both builds, so
//! it cancels in the ratio of their latencies. The spread of those ratios gives a confidence interval.
//! The new build is worse if all of the interval is above the tolerance, and passes if none of it is.
//!
//! The *typical latency* of a slice is the geometric mean of its successful requests. Unlike a median,
//! it does not jump between requests that have found a free CPU and those that have waited. Unlike a
//! mean, it is not ruled by a few slow requests.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{Histogram, StepStats};

use super::interval::critical_t;
use super::measured::SLICES;
use super::noise::Percentile;
use super::percentiles::PercentileResult;
use super::tolerance::ToleranceRange;
use crate::statistics::TrimmedMean;
use crate::{Change, Interval, JobResult, SeriesPoint, length, short_percent};

/// With fewer slices in which both builds have responded, a step is compared as in separate runs.
const PAIRS_MIN: usize = 10;
/// The true change is above the interval with this probability, and as often below it.
const TAIL_PROBABILITY: f64 = 0.05;
/// The probability with which noise makes any step of an unchanged build worse, however wide the
/// intervals are. It is divided among the steps.
const FALSE_ALARM_PROBABILITY: f64 = 0.002;
/// A run of the computed length would decide only half of the time, so the advice is this much longer.
const LENGTH_MARGIN: f64 = 2.0;
/// A run that must be this many times as long is not worth suggesting.
const LENGTH_FACTOR_MAX: f64 = 100.0;

/// The latencies of each step, for the slices in which it has succeeded in both builds.
pub(super) struct SliceRatios(BTreeMap<String, StepRatios>);

#[derive(Default)]
struct StepRatios {
    /// The logarithm of the ratio of the typical latencies, for each slice.
    logarithms: Vec<f64>,
    /// All latencies of the old build.
    old: Histogram,
}

impl SliceRatios {
    /// The series of both builds have the same points. `renames` gives steps their common names.
    pub(super) fn of(builds: [&JobResult; 2], renames: &[BTreeMap<String, String>; 2]) -> Self {
        let [old, new] = builds;
        let warmup_end_ms = new.warmup_end_ms();
        let is_measured =
            |point: &SeriesPoint| point.at_ms >= warmup_end_ms && point.stats.requests() > 0;
        let both: Vec<[&SeriesPoint; 2]> = std::iter::zip(&old.series, &new.series)
            .map(<[_; 2]>::from)
            .filter(|points| points.iter().any(|point| is_measured(point)))
            .collect();

        // One build may end before the other, and the later points would make up empty slices.
        let end = both.iter().rposition(|points| points.iter().all(|point| is_measured(point)));
        let both = &both[..end.map_or(0, |last| last + 1)];

        let mut ratios = BTreeMap::<String, StepRatios>::new();
        for slice in 0..SLICES {
            let points = &both[slice * both.len() / SLICES..(slice + 1) * both.len() / SLICES];
            let [before, after] = [0, 1].map(|side: usize| {
                latencies(builds[side], points.iter().map(|pair| pair[side]), &renames[side])
            });
            for (step, latency) in after {
                if let Some(old) = before.get(&step)
                    && let Some((before, after)) =
                        old.geometric_mean().zip(latency.geometric_mean())
                {
                    let ratios = ratios.entry(step).or_default();
                    ratios.logarithms.push((after / before).ln());
                    ratios.old.merge(&old.to_sparse());
                }
            }
        }
        Self(ratios)
    }

    /// Replaces the comparison of each frequent step's median by that of its typical latency.
    pub(super) fn revise_medians(&self, results: &mut [PercentileResult], range: ToleranceRange) {
        let steps = results.iter().filter(|result| result.is_frequent_median()).count();

        for result in results.iter_mut().filter(|result| result.percentile == Percentile::P50) {
            if result.has_enough_requests
                && let Some(ratios) = self.0.get(&result.step)
                && ratios.logarithms.len() >= PAIRS_MIN
                && let Some(rise) = TrimmedMean::of(&ratios.logarithms)
                && let Some(before) = ratios.old.geometric_mean()
            {
                let name = format!("typical latency of {}", result.step);
                result.change =
                    classify(Change { name, before, ..result.change.clone() }, &rise, range, steps);
                result.tolerance = range.max;
            }
        }
    }
}

/// The latencies of each step's successful requests in some points.
fn latencies<'a>(
    run: &JobResult,
    points: impl Iterator<Item = &'a SeriesPoint>,
    renames: &BTreeMap<String, String>,
) -> BTreeMap<String, Histogram> {
    let mut steps = BTreeMap::<String, StepStats<Histogram>>::new();
    for (step, part, stats) in points.flat_map(|point| point.stats.steps_and_parts()) {
        let name = run.plan.names().step_or_part(step, part);
        let name = renames.get(&name).cloned().unwrap_or(name);
        steps.entry(name).or_default().merge(stats);
    }
    steps.into_iter().map(|(name, stats)| (name, stats.success_latency())).collect()
}

/// Completes a change that has its name, its unit, and the old build's value. `rise` is a logarithm.
#[expect(clippy::cast_precision_loss, reason = "a number of steps")]
fn classify(change: Change, rise: &TrimmedMean, range: ToleranceRange, steps: usize) -> Change {
    let margin = |probability| rise.standard_error * critical_t(probability, rise.kept - 1);
    let half_width = margin(TAIL_PROBABILITY);
    let by_chance = margin(FALSE_ALARM_PROBABILITY / steps as f64);

    let allowed = allowed_rise(&change, range);
    let real_from = (allowed + half_width).max(by_chance);
    let is_real = rise.mean.abs() > real_from;
    let is_uncertain = !is_real && rise.mean + half_width > allowed;

    Change {
        after: change.before * rise.mean.exp(),
        interval: Some(Interval {
            low: (rise.mean - half_width).exp_m1(),
            high: (rise.mean + half_width).exp_m1(),
        }),
        noise: real_from.exp_m1().min(Change::NOISE_UNKNOWN),
        is_real,
        is_worse: rise.mean > 0.0,
        is_uncertain,
        is_suspect: is_uncertain && rise.mean > allowed.max(half_width),
        ..change
    }
}

/// The logarithm of the ratio that the tolerance allows.
fn allowed_rise(change: &Change, range: ToleranceRange) -> f64 {
    range.max.max(range.seconds / change.before).ln_1p()
}

/// Says which interval contains the tolerance, and how long a run would decide it. Of several, this
/// is the one that needs the longest run. `duration` is the measured time of this run.
pub(super) fn undecided_reason(
    changes: &[Change],
    range: ToleranceRange,
    duration: Duration,
) -> Option<String> {
    let undecided = changes.iter().filter(|change| change.is_uncertain);
    let factors = undecided.filter_map(|change| Some((change, length_factor(change, range)?)));
    let (change, factor) = factors.max_by(|(_, a), (_, b)| a.total_cmp(b))?;

    let tolerance = short_percent(allowed_rise(change, range).exp_m1());
    let advice = if factor > LENGTH_FACTOR_MAX {
        "only another --tolerance would decide it".to_owned()
    } else {
        let ms = duration.mul_f64(factor).as_secs().max(1).next_multiple_of(30) * 1_000;
        format!("a run of about {} would probably decide it", length(ms))
    };
    Some(format!(
        "{}, which may or may not exceed the tolerance of {tolerance}; {advice}",
        change.in_words()
    ))
}

/// How many times as long a run must be, for an interval to end before the tolerance. Its width
/// falls with the square root of the length.
fn length_factor(change: &Change, range: ToleranceRange) -> Option<f64> {
    let Interval { low, high } = change.interval?;
    let allowed = allowed_rise(change, range);
    let half_width = (high.ln_1p() - low.ln_1p()) / 2.0;

    // If the builds may be equal, a longer run will probably move the estimate toward zero.
    let distance = (allowed - f64::midpoint(low.ln_1p(), high.ln_1p())).abs();
    let distance = if low <= 0.0 { distance.max(allowed / 2.0) } else { distance };
    Some(LENGTH_MARGIN * (half_width / distance).powi(2).max(1.0))
}
