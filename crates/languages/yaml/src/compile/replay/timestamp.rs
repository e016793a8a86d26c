//! Reads the time of a replayed row, in the forms that logs and databases export.

use std::ops::Range;

use hyperscale_model::calendar::WrittenDate;
use hyperscale_plan::units;
use hyperscale_plan::units::shorten;

/// The units of numbers, in microseconds.
const UNITS: [(&str, f64); 4] = [("s", 1e6), ("ms", 1e3), ("us", 1.0), ("ns", 1e-3)];

/// RFC 3339 allows each of these separators between the date and the time.
const DATE_FORMATS: [&str; 3] = ["%FT%T", "%F %T", "%Ft%T"];

/// The years 1973 to 2096, in microseconds since 1970. The units differ by a factor of 1,000, so at
/// most one of them puts a number into this range.
const PLAUSIBLE_EPOCH_MICROS: Range<f64> = 1e14..4e15;

/// A larger number is not a time in any unit. The limit also excludes `inf` and `NaN`.
const NUMBER_MAX: f64 = 1e20;

#[derive(Debug, thiserror::Error)]
pub(super) enum TimestampError {
    #[error("the comma in `{0}` may separate thousands or decimals; remove it, or write a point")]
    AmbiguousComma(String),
    #[error("`{0}` has no unit; add `unit: s` or `unit: ms` to the load")]
    MissingUnit(String),
    #[error(
        "expected a time such as `2026-05-01T12:00:00.250Z`, a number, or a duration, found `{}`",
        shorten(.0)
    )]
    UnknownFormat(String),
}

pub(super) fn micros_per_unit(unit: &str) -> Option<f64> {
    UNITS.into_iter().find(|(name, _)| *name == unit).map(|(_, micros)| micros)
}

/// Converts a number, a date with a time, or a duration to microseconds. A number needs
/// `unit_micros`, unless it is recognizable as a Unix timestamp.
#[expect(clippy::cast_precision_loss, reason = "milliseconds since 1970 stay below 2^53")]
pub(super) fn micros_of(text: &str, unit_micros: Option<f64>) -> Result<f64, TimestampError> {
    // A comma is a decimal separator, but `1,500` could also mean 1500.
    if let Some((left, right)) = text.trim().split_once(',')
        && left.len() <= 3
        && right.len() == 3
    {
        return Err(TimestampError::AmbiguousComma(text.to_owned()));
    }
    let text = text.trim().replace(',', ".");

    if let Ok(number) = text.parse::<f64>()
        && number.abs() < NUMBER_MAX
    {
        let unit = unit_micros.or_else(|| unit_of_unix_timestamp(number));
        return Ok(number * unit.ok_or(TimestampError::MissingUnit(text))?);
    }
    if let Some(millis) = unix_millis_of_date(&text) {
        return Ok(millis as f64 * 1e3);
    }
    if let Ok(duration) = units::duration(&text) {
        return Ok(duration.as_secs_f64() * 1e6);
    }
    Err(TimestampError::UnknownFormat(text))
}

fn unit_of_unix_timestamp(number: f64) -> Option<f64> {
    let mut candidates = UNITS.into_iter().map(|(_, micros)| micros);
    candidates.find(|micros| PLAUSIBLE_EPOCH_MICROS.contains(&(number * micros)))
}

fn unix_millis_of_date(text: &str) -> Option<u64> {
    let date = DATE_FORMATS.into_iter().find_map(|format| WrittenDate::read(text, format))?;
    u64::try_from(date.time()).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_field_is_a_finite_time_or_an_error(
            text in "(2026-05-01[T ]12:00:00)?[0-9.,:+\\-eZ msé]{0,12}|\\PC{0,30}",
        ) {
            prop_assert!(micros_of(&text, None).map_or(true, f64::is_finite));
        }
    }
}
