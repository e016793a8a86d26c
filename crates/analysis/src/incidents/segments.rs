//! Divides counts of bad requests over time into normal and degraded ranges.
//!
//! The Viterbi algorithm finds the sequence of rates that explains the counts best, where each change
//! of the rate has a cost. That works alike for rare and frequent steps, and for points of any length.

use std::iter::Sum;
use std::ops::Range;

use crate::statistics::share_rise;

/// The rates of bad requests among which the algorithm chooses.
const RATES: [f64; 7] = [0.003, 0.03, 0.1, 0.25, 0.5, 0.75, 0.97];
/// The cost of a change, as a log-likelihood. Three bad requests in a row pay for two changes.
const CHANGE_COST: f64 = 7.0;
/// A rate is high if it is twice the normal one, and above it by this much.
const RATE_MARGIN: f64 = 0.03;
/// Standard deviations that a degraded range needs. The bar is high because a run has many ranges.
const DEVIATIONS_MIN: f64 = 4.5;
/// A time without a bad request ends a range if it is this long, and this unlikely.
const CALM_MIN_MS: u64 = 2_000;
const CALM_CHANCE_MAX: f64 = 0.01;
/// The start of a run shows the normal level if it lasts this long.
const START_MS: u64 = 3_000;

/// A number of requests, with those among them that were bad.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) bad: u64,
    pub(super) total: u64,
}

impl Tally {
    pub(super) fn rate(self) -> f64 {
        self.bad as f64 / self.total.max(1) as f64
    }

    pub(super) fn is_above(self, normal_rate: f64) -> bool {
        let doubled = (2.0 * normal_rate).min(normal_rate.midpoint(1.0));
        self.rate() > doubled.max(normal_rate + RATE_MARGIN)
    }

    fn log_likelihood(self, rate: f64) -> f64 {
        self.bad as f64 * rate.ln() + self.total.saturating_sub(self.bad) as f64 * (1.0 - rate).ln()
    }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        tallies.fold(Self::default(), |a, b| Self { bad: a.bad + b.bad, total: a.total + b.total })
    }
}

/// The requests that were due in one point of a series. There is at least one.
#[derive(Debug, Clone)]
pub(super) struct Observation {
    pub(super) time_ms: Range<u64>,
    pub(super) tally: Tally,
}

pub(super) fn tally_of(observations: &[Observation]) -> Tally {
    observations.iter().map(|observation| observation.tally).sum()
}

/// The ranges of observations with clearly more bad requests than usual.
pub(super) fn degraded_ranges(observations: &[Observation]) -> Vec<Range<usize>> {
    if tally_of(observations).bad == 0 {
        return Vec::new();
    }
    let segments = constant_segments(observations);
    let tally = |range: &Range<usize>| tally_of(&observations[range.clone()]);

    let levels: Vec<Level> = (segments.iter())
        .map(|range| {
            let last_end_ms = observations[range.end - 1].time_ms.end;
            let end_ms = observations.get(range.end).map_or(last_end_ms, |next| next.time_ms.start);
            Level {
                time_ms: observations[range.start].time_ms.start..end_ms,
                value: tally(range).rate(),
            }
        })
        .collect();
    let normal_rate = normal_level(&levels).unwrap_or(0.0);

    let is_high = |range: &Range<usize>| tally(range).is_above(normal_rate);
    let normal: Tally = segments.iter().filter(|range| !is_high(range)).map(tally).sum();
    let runs = segments.chunk_by(|a, b| is_high(a) && is_high(b)).filter(|run| is_high(&run[0]));
    runs.map(|run| run[0].start..run[run.len() - 1].end)
        .filter(|range| {
            let high = tally(range);
            share_rise((normal.bad, normal.total), (high.bad, high.total)) >= DEVIATIONS_MIN
        })
        .flat_map(|range| split_at_calms(observations, range))
        .collect()
}

/// Splits a range wherever it has a calm that its rate does not explain. With few requests, one middle
/// rate can explain short episodes more cheaply than many changes.
fn split_at_calms(observations: &[Observation], range: Range<usize>) -> Vec<Range<usize>> {
    let all = tally_of(&observations[range.clone()]);
    let is_calm = |observation: &Observation| observation.tally.bad == 0;

    let mut ranges = Vec::new();
    let mut start = range.start;
    let mut index = range.start;
    for run in observations[range.clone()].chunk_by(|a, b| is_calm(a) == is_calm(b)) {
        let requests = tally_of(run).total;
        let other_rate = Tally { bad: all.bad, total: all.total - requests }.rate();
        let chance = all.bad as f64 * (1.0 - other_rate).powf(requests as f64);
        let length_ms = run[run.len() - 1].time_ms.end - run[0].time_ms.start;

        if is_calm(&run[0]) && length_ms >= CALM_MIN_MS && chance < CALM_CHANCE_MAX {
            ranges.push(start..index);
            start = index + run.len();
        }
        index += run.len();
    }
    ranges.push(start..range.end);
    ranges.retain(|range| !range.is_empty());
    ranges
}

/// The value that a statistic has had for some time.
pub(super) struct Level {
    pub(super) time_ms: Range<u64>,
    pub(super) value: f64,
}

/// The value of a healthy target: that of the start, or the lower quartile of the first half of the
/// time if that is lower. Later values may be low only because the load has fallen.
pub(super) fn normal_level(levels: &[Level]) -> Option<f64> {
    let start_ms = levels.first()?.time_ms.start;
    let half_ms = (levels.last()?.time_ms.end - start_ms) / 2;

    let quantile = |length_ms: u64, fraction: f64| {
        let weight = |level: &Level| {
            level.time_ms.end.min(start_ms + length_ms).saturating_sub(level.time_ms.start)
        };
        let mut sorted: Vec<&Level> = levels.iter().filter(|level| weight(level) > 0).collect();
        sorted.sort_by(|a, b| a.value.total_cmp(&b.value));

        let mut remaining = fraction * sorted.iter().map(|level| weight(level)).sum::<u64>() as f64;
        let found = sorted.into_iter().find(|level| {
            remaining -= weight(level) as f64;
            remaining < 0.0
        });
        found.map(|level| level.value)
    };
    Some(quantile(START_MS, 0.7)?.min(quantile(half_ms, 0.25)?))
}

/// The ranges in which the rate of bad requests is constant, as far as the counts can tell.
fn constant_segments(observations: &[Observation]) -> Vec<Range<usize>> {
    let best_of = |scores: &[f64; RATES.len()]| {
        (0..RATES.len()).max_by(|a, b| scores[*a].total_cmp(&scores[*b])).unwrap_or(0)
    };

    // For each observation and rate, this has the best rate for the observation before it.
    let mut predecessors = Vec::with_capacity(observations.len());
    let mut scores = [0.0; RATES.len()];
    for observation in observations {
        let best = best_of(&scores);
        let after_change = scores[best] - CHANGE_COST;

        let mut previous = [best; RATES.len()];
        for (state, score) in scores.iter_mut().enumerate() {
            if *score >= after_change {
                previous[state] = state;
            }
            *score = score.max(after_change) + observation.tally.log_likelihood(RATES[state]);
        }
        predecessors.push(previous);
    }

    let mut segments = Vec::new();
    let mut state = best_of(&scores);
    let mut end = observations.len();
    for (index, previous) in predecessors.iter().enumerate().rev() {
        if index == 0 || previous[state] != state {
            segments.push(index..end);
            end = index;
            state = previous[state];
        }
    }
    segments.reverse();
    segments
}
