//! Evaluates a threshold on uncertain samples. It fails if it does so in the best case, and passes
//! if it does so in the worst.

use super::span::{Fact, Span};
use crate::case::{Aggregate, Threshold};

/// The requests whose end can race with a timeout or a stop. A threshold must fail without them.
pub(super) const SPARE: f64 = 2.0;

/// A request, a check, or an iteration, as one threshold sees it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) is_in_range: Fact,
    /// The client has seen its end. A sample that was interrupted young may be left out.
    pub(super) is_whole: bool,
    /// It has failed, is slower than the limit, or is of the kind that a count selects.
    pub(super) is_hit: Fact,
    pub(super) time: Span,
}

/// What the log says about a threshold or a whole test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expectation {
    Fails,
    Passes,
    Unclear,
}

pub(super) fn evaluate(samples: &[Sample], threshold: &Threshold) -> Expectation {
    let mut samples = samples.to_vec();
    samples.retain(|sample| sample.is_in_range != Fact::No);
    let hits = hits(&samples);
    let limit = threshold.limit;

    match threshold.aggregate {
        Aggregate::CountAtLeast => {
            expectation(hits.high + SPARE < limit, hits.low - SPARE >= limit)
        }
        Aggregate::CountBelow => {
            expectation(hits.low - SPARE >= limit, hits.high < limit && has_data(&samples))
        }
        Aggregate::Average => by_average(&samples, limit),
        Aggregate::Max => by_fraction(&samples, 0.0, 0.0),
        Aggregate::Fraction => by_fraction(&samples, limit, SPARE),
        // A percentile is below a limit if few enough samples are above it.
        Aggregate::Percentile(percent) => {
            by_fraction(&samples, 1.0 - f64::from(percent) / 100.0, SPARE)
        }
    }
}

pub(super) fn hits(samples: &[Sample]) -> Span {
    Span::count(samples.iter().map(Sample::counts))
}

pub(super) fn has_data(samples: &[Sample]) -> bool {
    samples.iter().any(Sample::surely_counts)
}

impl Sample {
    pub(super) fn counts(&self) -> Fact {
        self.is_in_range.and(self.is_hit)
    }

    fn surely_counts(&self) -> bool {
        self.is_in_range == Fact::Yes && self.is_whole
    }
}

const fn expectation(fails: bool, passes: bool) -> Expectation {
    match (fails, passes) {
        (true, _) => Expectation::Fails,
        (false, true) => Expectation::Passes,
        (false, false) => Expectation::Unclear,
    }
}

fn by_fraction(samples: &[Sample], allowed: f64, spare: f64) -> Expectation {
    let hits = hits(samples);
    let good = samples.iter().filter(|sample| sample.surely_counts() && sample.is_hit == Fact::No);
    let good = good.count() as f64;

    let has_few_hits = hits.high < 1.0 || hits.high + 1.0 < allowed * (hits.high + good);
    expectation(hits.low - spare > allowed * samples.len() as f64, good > 0.0 && has_few_hits)
}

/// The average is below the limit if the differences from the limit add up to less than 0.
fn by_average(samples: &[Sample], limit: f64) -> Expectation {
    let mut best = 0.0;
    let mut worst = 0.0;
    for sample in samples {
        let low = sample.time.low.max(0.0) - limit;
        let high = sample.time.high - limit;
        best += if sample.is_in_range == Fact::Yes { low } else { low.min(0.0) };
        worst += if sample.surely_counts() { high } else { high.max(0.0) };
    }
    expectation(best > 0.0, worst < 0.0 && has_data(samples))
}
