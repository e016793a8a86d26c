//! Parses the limit of a threshold, such as `300ms`, `1%` or `5MB/s`.

use hyperscale_metrics::{Aggregate, Unit};
use hyperscale_plan::units;
use hyperscale_plan::units::{UnitError, shorten};

use super::{ConditionError, MetricFamily, Subject, Token};

/// Returns the limit as a number of `unit`, which is the unit of the metric's aggregate.
pub(super) fn parse_limit(
    token: Token<'_>,
    unit: &Unit,
    subject: &Subject,
    aggregate: Aggregate,
) -> Result<f64, ConditionError> {
    let error = match parse_in_unit(token, unit) {
        Ok(limit) => return Ok(limit),
        Err(error) => error,
    };
    // A percentage always needs its sign, because `1` could mean 1% or 100%.
    if subject.family != MetricFamily::Custom || aggregate == Aggregate::Share {
        return Err(error);
    }

    // Custom metrics record plain numbers in their unit, so the limit may be a plain number too.
    let unitless = aggregate.unit(subject.kind, &Unit::NONE);
    // If that fails too, the first error is the useful one, because it expects the metric's unit.
    let plain_number = parse_in_unit(token, &unitless).ok();
    plain_number.or_else(|| convert_to_custom_unit(token.text, unit)).ok_or(error)
}

/// Parses a duration, a percentage, a size or a rate. Any other unit takes a plain number. The
/// result is in seconds, in bytes, a fraction, or an amount per second. `rate_of` gives the unit
/// before `/s`, or `None` if the unit is not a rate.
pub(super) fn parse_in_unit(token: Token<'_>, unit: &Unit) -> Result<f64, ConditionError> {
    let text = token.text;
    if text.is_empty() {
        return Err(token.error("the value is missing"));
    }

    let parsed = if *unit == Unit::SECONDS {
        units::duration(text).map(|duration| duration.as_secs_f64())
    } else if *unit == Unit::SHARE {
        // A share is a fraction, so `1%` becomes 0.01.
        units::share(text)
    } else if *unit == Unit::BYTES {
        parse_bytes(text)
    } else if unit.rate_of() == Some(Unit::BYTES) {
        let Some(size) = text.strip_suffix("/s") else {
            let message =
                format!("expected a size per second such as `5MB/s`, found `{}`", shorten(text));
            return Err(token.error(message));
        };
        parse_bytes(size.trim_end())
    } else if unit.rate_of().is_some() {
        units::rate(text)
    } else {
        return parse_number(token);
    };

    parsed.map_err(|error| match error.hint() {
        Some(hint) => token.error(error.to_string()).note(hint),
        None => token.error(error.to_string()),
    })
}

#[expect(clippy::cast_precision_loss, reason = "thresholds need 53 bits")]
fn parse_bytes(text: &str) -> Result<f64, UnitError> {
    units::size(text).map(|bytes| bytes as f64)
}

fn parse_number(token: Token<'_>) -> Result<f64, ConditionError> {
    let digits = token.text.replace('_', "");
    let is_plain = digits.starts_with(|c: char| c.is_ascii_digit() || c == '-');
    match digits.parse::<f64>() {
        Ok(number) if is_plain && number.is_finite() => Ok(number),
        _ => Err(token.error(format!("expected a number, found `{}`", shorten(token.text)))),
    }
}

/// Converts a time or a size to a number of a custom metric's unit: `2s` is 2000 for `ms`.
#[expect(clippy::cast_precision_loss, reason = "thresholds need 53 bits")]
fn convert_to_custom_unit(text: &str, unit: &Unit) -> Option<f64> {
    let one_unit = match unit.as_str() {
        "milliseconds" | "millis" => "1ms".to_owned(),
        "microseconds" => "1us".to_owned(),
        "minutes" => "1m".to_owned(),
        name if name.starts_with(char::is_alphabetic) => format!("1{name}"),
        _ => return None,
    };

    if let Ok(limit) = units::duration(text)
        && let Ok(one_unit) = units::duration(&one_unit)
    {
        return Some(limit.as_nanos() as f64 / one_unit.as_nanos() as f64);
    }
    Some(parse_bytes(text).ok()? / parse_bytes(&one_unit).ok()?)
}
