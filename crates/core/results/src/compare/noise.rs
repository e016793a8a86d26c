//! How much a percentile can differ between two runs by chance.
//!
//! Changes are natural logarithms of ratios, so that they are the same in both directions.
//!
//! With metrics over time, both runs are cut into the same time slices. A changing load affects
//! both alike, so only the differences between corresponding slices count. A summary has no slices;
//! there, the number of requests bounds the error of a percentile's rank.

use crate::Latency;
use hyperscale_metrics::Histogram;

use crate::compare::measured::{RunLatencies, TimeSlice};

/// Fewer requests show only a drastic change.
pub(crate) const REQUESTS_MIN: u64 = 20;
/// A slice's median needs fewer requests than its high percentiles.
const MEDIAN_REQUESTS_MIN: u64 = 5;
/// With fewer slices, the estimate from the number of requests is better.
const SLICES_MIN: usize = 14;
/// Critical values of Student's t for 10, 11, and 12 or more values, at a level of 1 in 2,000
/// because a test has many metrics.
const CHANCE: [f64; 3] = [4.78, 4.59, 4.44];
/// The corresponding critical value of the normal distribution, for ranks.
const CHANCE_OF_RANK: f64 = 3.29;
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

    /// The number of requests that are slower.
    pub(crate) const fn beyond(self, latency: &Latency) -> u64 {
        latency.count
            / match self {
                Self::P50 => 2,
                Self::P95 => 20,
                Self::P99 => 100,
            }
    }

    /// In seconds.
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
pub(crate) fn by_chance(name: &str, percentile: Percentile, steps: [Step<'_>; 2]) -> f64 {
    let [from, to] = steps.map(|step| percentile.of(step.latency));
    let [fast, slow] = if from <= to { steps } else { [steps[1], steps[0]] };
    let (low, high) = (from.min(to), from.max(to));
    let requests = fast.latency.count.min(slow.latency.count);
    // The worst case: the faster run was lucky, the slower one unlucky.
    let at = |step: Step<'_>, rank: f64| {
        // Old windows of a long run are gone, and steps can share a name. A few requests of the
        // warm-up end after it.
        let is_whole = |all: &&Histogram| all.len().abs_diff(step.latency.count) * 50 <= all.len();
        match step.run.whole.get(name).filter(is_whole) {
            Some(all) => all.percentile(100.0 * rank.clamp(0.0, 1.0)).as_secs_f64(),
            None => at_rank(step.latency, percentile.steepest(rank)),
        }
    };
    let fast_at_most = at(fast, percentile.rank() + margin(fast, percentile, requests));
    let slow_from = |rank: f64| at(slow, rank - margin(slow, percentile, requests));
    let slow_at_least = slow_from(percentile.rank() * (1.0 - stalled(slow, percentile)));
    // A late generator is late twice: when it sends, and when it reads the response.
    let [lag_fast, lag_slow] = [fast, slow].map(|step| percentile.of(&step.run.summary.lag_us));
    let lag = 2.0 * (lag_slow - lag_fast).max(0.0);

    let of_ranks =
        |slow_at_least: f64| (fast_at_most / low).ln().hypot((high / slow_at_least).ln());
    let noise =
        match (noise_of_slices(name, percentile, [fast, slow], (high / low).ln()), percentile) {
            _ if requests < REQUESTS_MIN => f64::INFINITY,
            (None, _) => of_ranks(slow_at_least),
            (Some(noise), Percentile::P50) => noise,
            // At the edge of a slow group of requests, most parts can jump the same way by chance.
            (Some(noise), _) => noise.max(of_ranks(slow_from(percentile.rank()))),
        };
    let noise = noise.max((lag / low).ln_1p());
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    let drastic = DRASTIC * fast_at_most + STALL / requests as f64 + lag;
    let noise = if slow_at_least > drastic { noise.min((fast_at_most / low).ln()) } else { noise };
    match percentile == Percentile::P50 && is_jump(fast.latency, slow.latency) {
        true => noise.max(2.0 * (high / low).ln()),
        false => noise,
    }
}

/// The largest rise of a median that is usual with too few requests for [`by_chance`].
#[expect(clippy::cast_precision_loss, reason = "there are few requests")]
pub(crate) fn usual_of_few(steps: [Step<'_>; 2]) -> f64 {
    let [a, b] = steps.map(|step| step.latency.count as f64);
    // The deviation of the logarithms, from the faster half: a single slow request says little.
    let spread = steps.map(|Step { latency, .. }| match latency.count {
        0..5 => SPREAD_UNKNOWN,
        count => {
            (latency.p50 / latency.min.max(1.0)).ln() / (2.0 * (count as f64).ln()).sqrt() * 1.4
        }
    });
    let error = 1.25 * f64::midpoint(spread[0], spread[1]).max(0.1) * (1.0 / a + 1.0 / b).sqrt();
    let stall = STALL / a.min(b).powi(2) / Percentile::P50.of(steps[0].latency);
    (3.0 * error).max(stall.ln_1p())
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
fn margin(step: Step<'_>, percentile: Percentile, fewer: u64) -> f64 {
    let rank = percentile.rank();
    let margin = CHANCE_OF_RANK * (rank * (1.0 - rank) / step.latency.count as f64).sqrt();
    if percentile == Percentile::P50 { margin } else { margin.max(TAIL_REQUESTS / fewer as f64) }
}

/// The share of requests that may be slow only because a machine stalled.
fn stalled(Step { run, .. }: Step<'_>, percentile: Percentile) -> f64 {
    let delayed =
        if percentile == Percentile::P50 { 0.0 } else { run.summary.generator.delayed_share };
    (STALL / run.seconds() + delayed).clamp(0.0, 0.5)
}

/// The latency in seconds at a rank, between the percentiles that a summary has.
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
#[expect(clippy::cast_precision_loss, reason = "there are few parts")]
fn noise_of_slices(
    name: &str,
    percentile: Percentile,
    steps: [Step<'_>; 2],
    rise: f64,
) -> Option<f64> {
    let enough = if percentile == Percentile::P50 { MEDIAN_REQUESTS_MIN } else { REQUESTS_MIN };
    let value = |slice: &TimeSlice| {
        let latency = slice.get(name).filter(|latency| latency.len() >= enough)?;
        Some(latency.percentile(percentile.percent()).as_secs_f64()).filter(|value| *value > 0.0)
    };
    let pairs = steps[0].run.slices.iter().zip(&steps[1].run.slices);
    let mut rises: Vec<f64> =
        pairs.filter_map(|(a, b)| Some((value(b)? / value(a)?).ln())).collect();
    if rises.len() < SLICES_MIN {
        return None;
    }
    rises.sort_by(f64::total_cmp);
    // A trimmed mean with Yuen's standard error, so that a stall in a few slices hides no overall
    // change.
    let trimmed = rises.len() / 5;
    let kept = &rises[trimmed..rises.len() - trimmed];
    let (least, most, n) = (*kept.first()?, *kept.last()?, kept.len() as f64);
    let clamped = || rises.iter().map(|rise| rise.clamp(least, most));
    let center = clamped().sum::<f64>() / rises.len() as f64;
    let squares: f64 = clamped().map(|rise| (rise - center).powi(2)).sum();
    let chance = CHANCE[kept.len().saturating_sub(10).min(CHANCE.len() - 1)];
    let mean = kept.iter().sum::<f64>() / n;
    Some(chance * (squares / (n * (n - 1.0))).sqrt() + (rise - mean).max(0.0))
}
