//! Compares the latencies of two builds that got the same load at the same time.
//!
//! The run is divided into time slices. Whatever slows the machine in a slice slows both builds, so
//! it cancels in the ratio of their latencies. The spread of those ratios gives a confidence interval.
//! The new build is worse if all of the interval is above the tolerance, and passes if none of it is.
//!
//! The *typical latency* of a slice is the geometric mean of its successful requests. Unlike a median,
//! it does not jump between requests that have found a free CPU and those that have waited. Unlike a
//! mean, it is not ruled by a few slow requests.
//!
//! On a busy machine, each request also waits for a CPU for a random time, which does not cancel.
//! Waiting only adds to a latency, so the fastest requests still show the work of the build. This
//! *best-case latency* is a second measure. It misses a slowdown of only some requests, so it never
//! lets a step pass on its own.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::Histogram;
use hyperscale_results::{Change, Interval, JobResult, SeriesPoint, length, short_percent};
use hyperscale_wording::change_text;

use super::interval::critical_t;
use super::percentiles::PercentileResult;
use super::queues::{OldSlice, Queue, find_queue};
use super::slices::{Times, iteration_durations, slices, step_latencies};
use super::tolerance::ToleranceRange;
use crate::statistics::TrimmedMean;

/// With fewer slices in which both builds have responded, a step is compared as in separate runs.
const PAIRS_MIN: usize = 10;
/// The true change is above the interval with this probability, and as often below it.
const TAIL_PROBABILITY: f64 = 0.05;
/// The probability with which noise makes any step of an unchanged build worse, however wide the
/// intervals are. It is divided among the steps and their measures.
const FALSE_ALARM_PROBABILITY: f64 = 0.002;
/// The percentile that is the best-case latency.
const BEST_CASE_PERCENT: f64 = 5.0;
/// The best case lets a step pass only if the interval of its typical latency ends within this
/// multiple of the tolerance.
const TYPICAL_TOLERANCE_FACTOR: f64 = 3.0;
/// A run of the computed length would decide only half of the time, so the advice is this much longer.
const LENGTH_MARGIN: f64 = 2.0;
/// A run that must be this many times as long is not worth suggesting.
const LENGTH_FACTOR_MAX: f64 = 100.0;

/// A way to summarize the latencies of a slice.
#[derive(Clone, Copy)]
enum Measure {
    Typical,
    BestCase,
}

impl Measure {
    const ALL: [Self; 2] = [Self::Typical, Self::BestCase];

    /// Returns `None` unless the result is positive.
    fn of(self, latencies: &Histogram) -> Option<f64> {
        match self {
            Self::Typical => latencies.geometric_mean(),
            Self::BestCase => latencies.interpolated(BEST_CASE_PERCENT).filter(|p5| *p5 > 0.0),
        }
    }

    const fn adjective(self) -> &'static str {
        match self {
            Self::Typical => "typical",
            Self::BestCase => "best-case",
        }
    }
}

/// The ratios of the times of steps or iterations, for the slices in which both builds have some.
pub(super) struct SliceRatios(BTreeMap<String, Ratios>);

#[derive(Default)]
struct Ratios {
    /// For each measure, the logarithms of the slices' ratios.
    logarithms: [Vec<f64>; Measure::ALL.len()],
    /// All times of the old build.
    old: Histogram,
    old_slices: Vec<OldSlice>,
}

impl Ratios {
    fn add_slice(&mut self, old: &Histogram, new: &Histogram) {
        for measure in Measure::ALL {
            if let Some((before, after)) = measure.of(old).zip(measure.of(new)) {
                self.logarithms[measure as usize].push((after / before).ln());
            }
        }

        self.old.merge_dense(old);
        if let [Some(typical), Some(best_case)] = Measure::ALL.map(|measure| measure.of(old)) {
            self.old_slices.push(OldSlice { requests: old.len(), typical, best_case });
        }
    }

    /// The change that replaces that of a median, or `None` if there are too few slices. `subject` is
    /// what the measure's adjective describes, such as `latency of main/pay`.
    fn change(
        &self,
        median: &Change,
        subject: &str,
        range: ToleranceRange,
        steps: usize,
    ) -> Option<Change> {
        let [typical, best_case] = Measure::ALL.map(|measure| {
            let logarithms = &self.logarithms[measure as usize];
            let rise = TrimmedMean::of(logarithms).filter(|_| logarithms.len() >= PAIRS_MIN)?;
            let name = format!("{} {subject}", measure.adjective());
            let change = Change { name, before: measure.of(&self.old)?, ..median.clone() };
            Some(classify(change, &rise, range, steps * Measure::ALL.len()))
        });

        let typical = typical?;
        let deciding = best_case.filter(|best_case| best_case_decides(best_case, &typical, range));
        Some(deciding.unwrap_or(typical))
    }
}

impl SliceRatios {
    /// `renames` gives steps their common names.
    pub(super) fn of_steps(
        builds: [&JobResult; 2],
        renames: &[BTreeMap<String, String>; 2],
    ) -> Self {
        Self::of(builds, |side, points| step_latencies(builds[side], points, &renames[side]))
    }

    pub(super) fn of_iterations(builds: [&JobResult; 2]) -> Self {
        Self::of(builds, |_, points| iteration_durations(points))
    }

    fn of(builds: [&JobResult; 2], times_of: impl Fn(usize, &[&SeriesPoint]) -> Times) -> Self {
        let mut ratios = BTreeMap::<String, Ratios>::new();
        for slice in slices(builds) {
            let [before, after] = [0, 1].map(|side| times_of(side, &slice[side]));
            for (name, times) in after {
                if let Some(old) = before.get(&name).filter(|_| !times.is_empty()) {
                    ratios.entry(name).or_default().add_slice(old, &times);
                }
            }
        }
        Self(ratios)
    }

    /// The queues that the steps of the old build have had.
    pub(super) fn queues(&self) -> impl Iterator<Item = Queue> {
        self.0.iter().filter_map(|(step, ratios)| {
            let rise = TrimmedMean::of(&ratios.logarithms[Measure::Typical as usize])?;
            find_queue(step, &ratios.old_slices, rise.standard_error)
        })
    }

    /// Replaces the comparison of each frequent step's median by a paired one.
    pub(super) fn revise_medians(&self, results: &mut [PercentileResult], range: ToleranceRange) {
        let steps = results.iter().filter(|result| result.is_frequent_median()).count();

        for result in results.iter_mut().filter(|result| result.is_frequent_median()) {
            let subject = format!("latency of {}", result.step);
            if let Some(ratios) = self.0.get(&result.step)
                && let Some(change) = ratios.change(&result.change, &subject, range, steps)
            {
                result.change = change;
                result.tolerance = range.max;
            }
        }
    }

    /// Replaces the comparison of the median of iterations by a paired one. Their steps decide whether
    /// a regression is ruled out, so only a change that stands out keeps its interval.
    pub(super) fn revise_iterations(&self, changes: &mut [Change], range: ToleranceRange) {
        for median in changes {
            if let Some(name) = median.name.strip_prefix("p50 of ")
                && let Some(ratios) = self.0.get(name)
                && let Some(change) =
                    ratios.change(median, &format!("duration of {name}"), range, self.0.len())
            {
                let interval = change.interval.filter(|_| change.is_real || change.is_suspect);
                *median = Change { interval, ..change };
            }
        }
    }
}

/// Whether the best-case latency of a step has found what its typical latency has left open.
fn best_case_decides(best_case: &Change, typical: &Change, range: ToleranceRange) -> bool {
    let typical_rise_max = typical.interval.map_or(f64::INFINITY, |interval| interval.high);

    if best_case.is_real && best_case.is_worse {
        // Waiting dilutes a slowdown, so the typical latency may be within the tolerance. But a build
        // that is faster overall is not worse for having made its latencies more even.
        !typical.is_real && typical_rise_max > 0.0
    } else {
        let allowed = allowed_rise(typical, range).exp_m1();
        let is_only_noisy = typical.after <= typical.before * (1.0 + allowed)
            && typical_rise_max <= TYPICAL_TOLERANCE_FACTOR * allowed;
        typical.is_uncertain && is_only_noisy && !best_case.is_uncertain
    }
}

/// Completes a change that has its name, its unit, and the old build's value. `rise` is a logarithm.
/// `tests` is the number of changes that could raise a false alarm.
#[expect(clippy::cast_precision_loss, reason = "a small count")]
fn classify(change: Change, rise: &TrimmedMean, range: ToleranceRange, tests: usize) -> Change {
    let margin = |probability| rise.standard_error * critical_t(probability, rise.kept - 1);
    let half_width = margin(TAIL_PROBABILITY);
    let by_chance = margin(FALSE_ALARM_PROBABILITY / tests as f64);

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
        change_text(change)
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
