//! Rounding and serialization of numbers.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Serialize, Serializer};

/// Serializes whole numbers without a decimal point in JSON.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum Number {
    Whole(i64),
    Other(f64),
}

impl Number {
    #[expect(clippy::cast_possible_truncation, reason = "it is whole, and small enough")]
    fn of(value: f64, serializer: &impl Serializer) -> Self {
        // An `f64` represents every integer up to 2^53 exactly.
        let is_whole = value.fract() == 0.0 && value.abs() < 9e15;
        if is_whole && serializer.is_human_readable() {
            Self::Whole(value as i64)
        } else {
            Self::Other(value)
        }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires it")]
pub(crate) fn whole_number<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    Number::of(*value, &serializer).serialize(serializer)
}

pub(crate) fn whole_numbers<S: Serializer>(
    values: &BTreeMap<String, f64>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let numbers = values.iter().map(|(name, &value)| (name, Number::of(value, &serializer)));
    let numbers: Vec<_> = numbers.collect();
    serializer.collect_map(numbers)
}

/// Rounds to nine significant digits to remove floating-point noise: `0.03`, not
/// `0.030000000000000002`.
#[must_use]
pub fn nine_digits(value: f64) -> f64 {
    if value.fract() == 0.0 { value } else { format!("{value:.8e}").parse().unwrap_or(value) }
}

/// Converts to whole milliseconds, saturating.
#[must_use]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
