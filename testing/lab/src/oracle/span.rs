//! Values and facts that the log knows only roughly.

use std::fmt;

/// A closed range: the possible values of something, or a period of time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Span {
    pub(super) low: f64,
    pub(super) high: f64,
}

impl Span {
    pub(super) const fn new(low: f64, high: f64) -> Self {
        Self { low, high }
    }

    pub(super) const fn at(value: f64) -> Self {
        Self::new(value, value)
    }

    /// The smallest span that has all values. It contains nothing if there are none.
    pub(super) fn of(values: impl IntoIterator<Item = f64>) -> Self {
        let empty = Self::new(f64::INFINITY, f64::NEG_INFINITY);
        values
            .into_iter()
            .fold(empty, |span, value| Self::new(span.low.min(value), span.high.max(value)))
    }

    /// The possible numbers of facts that are true.
    pub(super) fn count(facts: impl IntoIterator<Item = Fact>) -> Self {
        let mut count = Self::at(0.0);
        for fact in facts {
            count.low += f64::from(fact == Fact::Yes);
            count.high += f64::from(fact != Fact::No);
        }
        count
    }

    /// Joins the periods that overlap, or are at most `distance` apart.
    pub(super) fn merge(periods: impl IntoIterator<Item = Self>, distance: f64) -> Vec<Self> {
        let mut periods: Vec<Self> = periods.into_iter().collect();
        periods.sort_by(|a, b| a.low.total_cmp(&b.low));

        let mut merged: Vec<Self> = Vec::new();
        for period in periods {
            match merged.last_mut() {
                Some(last) if period.low <= last.high + distance => {
                    last.high = last.high.max(period.high)
                }
                _ => merged.push(period),
            }
        }
        merged
    }

    pub(super) fn widened(self, margin: f64) -> Self {
        Self::new(self.low - margin, self.high + margin)
    }

    /// Widens a span of positive values by a fraction of each end.
    pub(super) fn widened_by_fraction(self, fraction: f64) -> Self {
        Self::new(self.low * (1.0 - fraction), self.high * (1.0 + fraction))
    }

    pub(super) fn length(self) -> f64 {
        (self.high - self.low).max(0.0)
    }

    pub(super) fn contains(self, value: f64) -> bool {
        self.low <= value && value <= self.high
    }

    pub(super) fn is_above(self, limit: f64) -> Fact {
        Fact::new(self.low > limit, self.high >= limit)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3} to {:.3}", self.low, self.high)
    }
}

/// A statement about what the client has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fact {
    No,
    Maybe,
    Yes,
}

impl Fact {
    pub(super) const fn new(is_sure: bool, is_possible: bool) -> Self {
        match (is_sure, is_possible) {
            (true, true) => Self::Yes,
            (false, true) => Self::Maybe,
            (_, false) => Self::No,
        }
    }

    pub(super) const fn possible_if(is_possible: bool) -> Self {
        Self::new(false, is_possible)
    }

    pub(super) fn and(self, other: Self) -> Self {
        self.min(other)
    }

    pub(super) fn or(self, other: Self) -> Self {
        self.max(other)
    }
}

/// The nearest-rank percentile.
pub(super) fn percentile(values: impl IntoIterator<Item = f64>, percent: f64) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_unstable_by(f64::total_cmp);
    let rank = (values.len() as f64 * percent / 100.0).ceil() as usize;
    values.get(rank.saturating_sub(1)).copied()
}
