//! How much a percentile can differ between two runs by chance.
//!
//! Changes are natural logarithms of ratios, so that they are the same in both directions.
//!
//! With metrics over time, both runs are divided into the same time slices. A changing load affects
//! both alike, so only the differences between corresponding slices count. A summary has no slices;
//! there, the number of requests bounds the error of a percentile's rank.

use hyperscale_metrics::Histogram;
use hyperscale_results::Latency;

use crate::compare::measured::{RunLatencies, TimeSlice};
use crate::statistics::TrimmedMean;

/// Fewer requests show only a drastic change.
pub(crate) const REQUESTS_MIN: u64 = 20;
/// A slice's median needs fewer requests than its high percentiles.
const MEDIAN_REQUESTS_MIN: u64 = 5;
/// With fewer slices, the estimate from the number of requests is better.
const SLICES_MIN: usize = 14;
/// Critical values of Student's t for 10, 11, and 12 or more values, at a level of 1 in 2,000
/// because a test has many metrics.
const CRITICAL_T: [f64; 3] = [4.78, 4.59, 4.44];
/// The corresponding critical value of the normal distribution, for ranks.
const CRITICAL_Z: f64 = 3.29;
/// A high percentile is uncertain by at least this many requests.
const TAIL_REQUESTS: f64 = 10.0;
/// How much steeper than on average latencies can rise between two high percentiles.
const STEEPNESS: f64 = 5.0;
/// A stall of either machine, in seconds, that must not count as a change.
pub(crate) const STALL: f64 = 0.25;
/// A latency that certainly grew by this factor has changed, however few or noisy the requests are.
const DRASTIC: f64 = 1.5;
/// The deviation of the logarithms of latencies that is assumed if there are too few to tell.
const SPREAD_UNKNOWN: f64 = 0.3;
/// A smaller rise of a median, as a share, is not taken for a jump.
const JUMP_MIN: f64 = 0.05;

/// A percentile that is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Percentile {
    P50,
    P95,
    P99,
}

impl Percentile {
    pub(crate) const fn percent(self) -> f64 {
        match self {
            Self::P50 => 50.0,
            Self::P95 => 95.0,
            Self::P99 => 99.0,
        }
    }

    /// The fraction of the requests that are faster, from 0 to 1.
    const fn rank(self) -> f64 {
        self.percent() / 100.0
    }

    /// Moves a rank further from a high percentile, at most to the next one that a summary has.
    /// Between the two, latencies can jump instead of rising evenly.
    fn steepest(self, rank: f64) -> f64 {
        let (below, above) = match self {
            Self::P50 => return rank,
            Self::P95 => (0.9, 0.99),
            Self::P99 => (0.95, 0.999),
        };
        (self.rank() + STEEPNESS * (rank - self.rank())).clamp(rank.min(below), rank.max(above))
    }

    /// The number of requests that are slower than this percentile.
    pub(crate) const fn requests_beyond(self, latency: &Latency) -> u64 {
        match self {
            Self::P50 => latency.count / 2,
            Self::P95 => latency.count / 20,
            Self::P99 => latency.count / 100,
        }
    }

    /// The value of this percentile, in seconds.
    pub(crate) fn of(self, latency: &Latency) -> f64 {
        at_rank(latency, self.rank())
    }
}

/// A step in one run.
#[derive(Clone, Copy)]
pub(crate) struct Step<'a> {
    pub(crate) run: &'a RunLatencies<'a>,
    pub(crate) latency: &'a Latency,
}

/// The largest change of a percentile that chance explains; infinite if there are too few requests.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(crate) fn change_by_chance(name: &str, percentile: Percentile, steps: [Step<'_>; 2]) -> f64 {
    let [from, to] = steps.map(|step| percentile.of(step.latency));
    let [fast, slow] = if from <= to { steps } else { [steps[1], steps[0]] };
    let low = from.min(to);
    let high = from.max(to);
    let rise = (high / low).ln();
    let requests = fast.latency.count.min(slow.latency.count);

    // Bound the true values for the worst case, in which the faster run was lucky, and the slower
    // one was unlucky and perhaps also hit by a stall.
    let rank = percentile.rank();
    let rank_without_stall = rank * (1.0 - stalled_fraction(slow, percentile));
    let fast_margin = rank_margin(fast, percentile, requests);
    let slow_margin = rank_margin(slow, percentile, requests);
    let fast_at_most = latency_near(fast, name, percentile, rank + fast_margin);
    let slow_at_least = latency_near(slow, name, percentile, rank_without_stall - slow_margin);
    let fast_error = (fast_at_most / low).ln();
    let sampling_error = |slow_bound: f64| libm::hypot(fast_error, (high / slow_bound).ln());

    let mut noise = if requests < REQUESTS_MIN {
        f64::INFINITY
    } else {
        match noise_of_slices(name, percentile, [fast, slow], rise) {
            // Without enough time slices, as in a summary, only the bounds above are known.
            None => sampling_error(slow_at_least),
            Some(noise) if percentile == Percentile::P50 => noise,
            // At the edge of a slow group of requests, most slices can jump the same way by chance.
            Some(noise) => {
                let slow_bound = latency_near(slow, name, percentile, rank - slow_margin);
                noise.max(sampling_error(slow_bound))
            }
        }
    };

    let extra_lag = extra_generator_lag(percentile, [fast, slow]);
    noise = noise.max((extra_lag / low).ln_1p());

    // Noise must not hide a change that is drastic even in the worst case.
    let drastic_from = DRASTIC * fast_at_most + STALL / requests as f64 + extra_lag;
    if slow_at_least > drastic_from {
        noise = noise.min(fast_error);
    }

    // A median that has merely jumped between two groups of requests must never count as changed.
    if percentile == Percentile::P50 && is_jump(fast.latency, slow.latency) {
        noise = noise.max(2.0 * rise);
    }
    noise
}

/// The seconds that the generator added to the slower run, beyond what it added to the faster one.
fn extra_generator_lag(percentile: Percentile, [fast, slow]: [Step<'_>; 2]) -> f64 {
    // `lag_us` is the delay with which the generator started iterations. On a machine that is this
    // busy, both a local target and the reading of its response can be as late.
    let [fast_lag, slow_lag] = [fast, slow].map(|step| percentile.of(&step.run.summary.lag_us));
    2.0 * (slow_lag - fast_lag).max(0.0)
}

/// The change of a median that a late generator or a jump between groups of requests explains.
pub(crate) fn median_artifact([old, new]: [Step<'_>; 2]) -> f64 {
    let [fast, slow] = if old.latency.p50 <= new.latency.p50 { [old, new] } else { [new, old] };
    if is_jump(fast.latency, slow.latency) {
        return 2.0 * (slow.latency.p50 / fast.latency.p50).ln();
    }
    (extra_generator_lag(Percentile::P50, [fast, slow]) / Percentile::P50.of(fast.latency)).ln_1p()
}

/// The latency of a step in seconds, at a rank near `percentile`. It comes from the run's histogram
/// if possible, and is otherwise a cautious estimate from the summary.
fn latency_near(step: Step<'_>, name: &str, percentile: Percentile, rank: f64) -> f64 {
    // The histogram may have other requests than the summary: old windows of a long run are gone,
    // and steps can share a name. 2 % are allowed, because a few requests of the warm-up end after
    // it.
    let matches_summary = |histogram: &&Histogram| {
        histogram.len().abs_diff(step.latency.count) * 50 <= histogram.len()
    };

    match step.run.whole.get(name).filter(matches_summary) {
        Some(histogram) => histogram.percentile(100.0 * rank.clamp(0.0, 1.0)).as_secs_f64(),
        None => at_rank(step.latency, percentile.steepest(rank)),
    }
}

/// The largest rise of a median that is usual with too few requests for [`change_by_chance`].
#[expect(clippy::cast_precision_loss, reason = "there are few requests")]
pub(crate) fn usual_rise_of_few_requests([old, new]: [Step<'_>; 2]) -> f64 {
    let old_count = old.latency.count as f64;
    let new_count = new.latency.count as f64;

    // The standard error of a median is 1.25 times that of a mean.
    let spread = f64::midpoint(log_spread(old.latency), log_spread(new.latency)).max(0.1);
    let standard_error = 1.25 * spread * (1.0 / old_count + 1.0 / new_count).sqrt();

    // A stall can move the median of very few requests; its allowance shrinks quickly with more.
    let stall = STALL / old_count.min(new_count).powi(2) / Percentile::P50.of(old.latency);
    (3.0 * standard_error).max(stall.ln_1p())
}

/// Estimates the standard deviation of the logarithms of latencies. It uses only the faster half,
/// because a single slow request says little.
#[expect(clippy::cast_precision_loss, reason = "there are few requests")]
fn log_spread(latency: &Latency) -> f64 {
    if latency.count < 5 {
        return SPREAD_UNKNOWN;
    }

    // The minimum of n normal values lies up to √(2 ln n) standard deviations below their median.
    // For ten values, that bound is too large by a factor of about 1.4.
    let deviations = (2.0 * (latency.count as f64).ln()).sqrt();
    (latency.p50 / latency.min.max(1.0)).ln() / deviations * 1.4
}

/// Whether only the median rose. If half of the requests hit a cache, it jumps between both groups
/// by chance.
fn is_jump(fast: &Latency, slow: &Latency) -> bool {
    let others = [slow.min - fast.min, slow.mean - fast.mean, slow.p90 - fast.p90];
    let rise = slow.p50 - fast.p50;
    rise > JUMP_MIN * fast.p50 && others.iter().all(|other| *other < rise / 4.0)
}

/// Sampling error of a percentile's rank. `fewer` is the smaller number of requests of both runs.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn rank_margin(step: Step<'_>, percentile: Percentile, fewer: u64) -> f64 {
    let rank = percentile.rank();
    let margin = CRITICAL_Z * (rank * (1.0 - rank) / step.latency.count as f64).sqrt();
    if percentile == Percentile::P50 { margin } else { margin.max(TAIL_REQUESTS / fewer as f64) }
}

/// The share of requests that may be slow only because a machine stalled.
fn stalled_fraction(Step { run, .. }: Step<'_>, percentile: Percentile) -> f64 {
    let delayed =
        if percentile == Percentile::P50 { 0.0 } else { run.summary.generator.delayed_share };
    (STALL / run.seconds() + delayed).clamp(0.0, 0.5)
}

/// The latency in seconds at a rank, interpolated between the percentiles that a summary has.
fn at_rank(latency: &Latency, rank: f64) -> f64 {
    let Latency { min, p50, p90, p95, p99, p99_9, max, .. } = *latency;
    let known =
        [(0.0, min), (0.5, p50), (0.9, p90), (0.95, p95), (0.99, p99), (0.999, p99_9), (1.0, max)];

    let rank = rank.max(0.0);
    let around = known.iter().zip(&known[1..]).find(|(_, (above, _))| rank < *above);
    let micros = around.map_or(max, |((below, from), (above, to))| {
        from + (to - from) * (rank - below) / (above - below)
    });
    micros / 1e6
}

/// Estimates the noise from the differences between corresponding slices. The share of the whole
/// run's `rise` that most slices do not show is noise too.
///
/// `steps` has the faster run first. Returns `None` if too few slices have enough requests.
fn noise_of_slices(
    name: &str,
    percentile: Percentile,
    steps: [Step<'_>; 2],
    rise: f64,
) -> Option<f64> {
    let requests_min =
        if percentile == Percentile::P50 { MEDIAN_REQUESTS_MIN } else { REQUESTS_MIN };
    let value = |slice: &TimeSlice| {
        let latency = slice.get(name).filter(|latency| latency.len() >= requests_min)?;
        Some(latency.percentile(percentile.percent()).as_secs_f64()).filter(|value| *value > 0.0)
    };

    let pairs = steps[0].run.slices.iter().zip(&steps[1].run.slices);
    let rises: Vec<f64> = pairs.filter_map(|(a, b)| Some((value(b)? / value(a)?).ln())).collect();
    if rises.len() < SLICES_MIN {
        return None;
    }

    // Trimming keeps a stall in a few slices from hiding an overall change.
    let TrimmedMean { mean, standard_error, kept } = TrimmedMean::of(&rises)?;
    let critical_value = CRITICAL_T[kept.saturating_sub(10).min(CRITICAL_T.len() - 1)];
    Some(critical_value * standard_error + (rise - mean).max(0.0))
}
