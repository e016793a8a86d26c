//! Reads dates and calculates with them. A *time* is a number of milliseconds since 1970, like
//! `now`, and a *date* is text.

use hyperscale_model::calendar::{TIMES, WrittenDate};
use hyperscale_plan::expr::{BinaryOp, Value};
use hyperscale_plan::units::shorten;

use crate::EvalError;

/// This timestamp is in 1973 if it counts milliseconds, and in 5138 if it counts seconds.
const MILLIS_FROM: u64 = 100_000_000_000;

pub(crate) const SECONDS_WARNING: &str = "a duration counts as seconds when it is added to a plain \
    number, but that number looks like a time in milliseconds; write `time_millis(x) + 7d`";

/// Returns whether an operation probably adds a duration, as seconds, to a current time: the left
/// side is a time between 2001 and 2128, and the right side is far too small to be one.
pub(crate) const fn mixes_units(op: BinaryOp, left: &Value, right: &Value) -> bool {
    matches!(
        (op, left, right),
        (
            BinaryOp::Add | BinaryOp::Subtract,
            Value::Int(1_000_000_000_000..5_000_000_000_000),
            Value::Float(0.0..1e10)
        )
    )
}

/// Converts a date, or a timestamp in seconds or milliseconds, to a time.
pub(crate) fn time_millis(value: &Value) -> Result<i64, EvalError> {
    let timestamp = match value {
        Value::Text(text) => match text.parse::<f64>() {
            // Eight digits are more likely a date without separators.
            Ok(number) if text.len() > 8 => number,
            _ => return recognize(text).map(|date| date.time()),
        },
        other => other.as_f64().ok_or_else(|| not_a_date(other))?,
    };
    let is_millis = rounded(timestamp)?.unsigned_abs() >= MILLIS_FROM;
    within_calendar(rounded(if is_millis { timestamp } else { timestamp * 1e3 })?)
}

/// Reads a date of a given format as a time.
pub(crate) fn time_parse(text: &str, format: &str) -> Result<i64, EvalError> {
    let date = WrittenDate::read(text.trim(), format).ok_or_else(|| {
        EvalError(format!("`{}` is not a date of the form `{}`", shorten(text), shorten(format)))
    })?;
    Ok(date.time())
}

/// Moves a time or a date. A date keeps its format, its precision and its zone.
pub(crate) fn time_add(start: &Value, seconds: f64) -> Result<Value, EvalError> {
    let millis = rounded(seconds * 1e3)?;
    match start.clone().plain() {
        Value::Int(time) => within_calendar(time.saturating_add(millis)).map(Value::Int),
        Value::Text(text) => {
            let mut date = recognize(&text)?;
            date.local_time = within_calendar(date.local_time + millis)?;
            Ok(Value::text(&date.text()))
        }
        other => Err(not_a_date(&other)),
    }
}

/// Returns whether a text is a date in one of the recognized formats.
#[must_use]
pub fn is_date(text: &str) -> bool {
    recognize(text).is_ok()
}

fn recognize(text: &str) -> Result<WrittenDate<'_>, EvalError> {
    let date = text.trim();
    WrittenDate::read(date, format_of(date)).ok_or_else(|| {
        EvalError(format!(
            "`{}` is not a date such as `2030-05-01T12:00:00Z`; read it with `time_millis(x)` \
             if it is a timestamp, or as in `time_parse(x, \"%d.%m.%Y\")`",
            shorten(text)
        ))
    })
}

/// Chooses among the recognized formats. Trying each of them would allocate an error for each miss.
fn format_of(date: &str) -> &'static str {
    if date.starts_with(char::is_alphabetic) {
        return "%a, %d %b %Y %T";
    }

    let mut after_day = date.bytes().skip_while(|byte| matches!(byte, b'0'..=b'9' | b'-'));
    let separator = after_day.next();
    let clock = after_day.take_while(|byte| matches!(byte, b'0'..=b'9' | b':'));
    match (separator, clock.filter(|byte| *byte == b':').count()) {
        (Some(b'T'), 2) => "%FT%T",
        (Some(b' '), 2) => "%F %T",
        (Some(b'T'), 1) => "%FT%H:%M",
        (Some(b' '), 1) => "%F %H:%M",
        _ => "%F",
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
fn rounded(number: f64) -> Result<i64, EvalError> {
    if number.abs() < 1e15 { Ok(number.round() as i64) } else { Err(outside_calendar()) }
}

fn within_calendar(time: i64) -> Result<i64, EvalError> {
    if TIMES.contains(&time) { Ok(time) } else { Err(outside_calendar()) }
}

fn outside_calendar() -> EvalError {
    EvalError("the time is outside the years 1 to 9999".to_owned())
}

fn not_a_date(value: &Value) -> EvalError {
    EvalError(format!(
        "expected a date or an integer number of milliseconds, found {}",
        value.kind()
    ))
}
