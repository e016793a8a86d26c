//! Durations in the forms that k6's options accept.

use std::time::Duration;

use hyperscale_plan::units;
use serde_json::Value;

/// Parses a duration: text such as `1m30s`, or a number of milliseconds.
pub(crate) fn time(value: &Value) -> Result<Duration, String> {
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
    parsed.ok_or_else(|| format!("invalid duration {value}"))
}
