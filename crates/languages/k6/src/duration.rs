//! Durations in the forms that k6's options accept.

use std::time::Duration;

use hyperscale_plan::units;
use serde_json::Value;

#[derive(Debug, thiserror::Error)]
#[error("invalid duration {0}")]
pub struct InvalidDuration(Value);

/// An invalid duration, with the name of the option that has it.
#[derive(Debug, thiserror::Error)]
#[error("{name}: {cause}")]
pub struct InvalidDurationOption {
    name: &'static str,
    cause: InvalidDuration,
}

/// Like [`parse_duration`], with an error that names the option.
pub(crate) fn parse_duration_option(
    name: &'static str,
    value: &Value,
) -> Result<Duration, InvalidDurationOption> {
    parse_duration(value).map_err(|cause| InvalidDurationOption { name, cause })
}

/// Parses a duration: a string such as `1m30s`, or a number of milliseconds.
pub(crate) fn parse_duration(value: &Value) -> Result<Duration, InvalidDuration> {
    let parsed = match value {
        Value::Number(number) => {
            number.as_f64().and_then(|ms| Duration::try_from_secs_f64(ms / 1e3).ok())
        }
        Value::String(text) if text.trim() == "0" => Some(Duration::ZERO),
        Value::String(text) => match text.trim().parse::<f64>() {
            Ok(ms) => Duration::try_from_secs_f64(ms / 1e3).ok(),
            Err(_no_number) => units::duration(text.trim()).ok(),
        },
        _ => None,
    };
    parsed.ok_or_else(|| InvalidDuration(value.clone()))
}
