//! Lets filters compare long numbers exactly.
//!
//! A filter only compares numbers, and never calculates with them. So each long number can be
//! replaced with a substitute that an `f64` holds exactly, as long as their order stays the same.

use std::cmp::Ordering;

use crate::long_numbers::{self, LONG_FROM, Syntax};

/// The long numbers of a document, in ascending order.
pub(super) struct Ranks(Vec<LongNumber>);

impl Ranks {
    pub(super) fn of(json: &str) -> Self {
        let found = long_numbers::find(json, Syntax::Json).into_iter();
        let mut numbers: Vec<_> = found.map(|range| LongNumber::parse(&json[range])).collect();
        numbers.sort_unstable_by(LongNumber::order);
        numbers.dedup_by(|one, other| one.order(other).is_eq());
        Self(numbers)
    }

    /// Returns the substitute for a long number of the document or of a filter.
    #[expect(clippy::cast_precision_loss, reason = "ranks are far below 2^53")]
    pub(super) fn substitute(&self, text: &str) -> f64 {
        let number = LongNumber::parse(text);
        // The even ranks are for numbers that lie between those of the document.
        let rank = match self.0.binary_search_by(|known| known.order(&number)) {
            Ok(index) => 2 * index + 1,
            Err(index) => 2 * index,
        };

        // Substitutes lie beyond all ordinary numbers, where an `f64` has every second integer.
        let lowest = if number.rounded < 0.0 { -2.0 * LONG_FROM } else { LONG_FROM };
        lowest + 2.0 * rank as f64
    }
}

struct LongNumber {
    rounded: f64,
    /// Exact for integers of up to 38 digits.
    integer: i128,
}

impl LongNumber {
    #[expect(clippy::cast_possible_truncation, reason = "it saturates, and `rounded` then decides")]
    fn parse(text: &str) -> Self {
        let rounded = text.parse().unwrap_or(f64::NAN);
        Self { rounded, integer: text.parse().unwrap_or(rounded as i128) }
    }

    fn order(&self, other: &Self) -> Ordering {
        self.rounded.total_cmp(&other.rounded).then(self.integer.cmp(&other.integer))
    }
}
