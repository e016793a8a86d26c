//! Converts the times that scripts pass to durations.

use std::time::Duration;

/// Longer durations, such as `Infinity`, are clamped so that deadlines cannot overflow.
const TIME_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Negative times and `NaN` become zero.
pub(crate) fn from_seconds(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).map_or(TIME_MAX, |time| time.min(TIME_MAX))
}

/// Like [`from_seconds`], for milliseconds.
pub(crate) fn from_millis(milliseconds: f64) -> Duration {
    from_seconds(milliseconds / 1e3)
}

/// Parses a duration such as `1m30s` to milliseconds. A bare integer is already milliseconds.
pub(crate) fn parse_millis(text: &str) -> Option<f64> {
    let mut rest = text.trim();
    if rest.is_empty() {
        return None;
    }
    if rest.bytes().all(|byte| byte.is_ascii_digit()) {
        return rest.parse().ok(); // Digits always parse as a float: no error is lost.
    }

    let mut total = 0.0;
    while !rest.is_empty() {
        let number_end = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, tail) = rest.split_at(number_end);
        let unit_end = tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len());

        total += millis_per_unit(&tail[..unit_end])? * number.parse::<f64>().ok()?;
        rest = &tail[unit_end..];
    }
    Some(total)
}

fn millis_per_unit(unit: &str) -> Option<f64> {
    match unit {
        "ns" => Some(1e-6),
        "us" | "µs" => Some(1e-3),
        "ms" => Some(1.0),
        "s" => Some(1_000.0),
        "m" => Some(60_000.0),
        "h" => Some(3_600_000.0),
        "d" => Some(86_400_000.0),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_k6_reads_them() {
        for (text, expected) in [
            ("1m30s", Some(90_000.0)),
            (" 1.5s ", Some(1_500.0)),
            ("2µs", Some(0.002)),
            ("1d", Some(8.64e7)),
            ("", None),
            ("5", Some(5.0)),
            ("s", None),
            ("1 s", None),
            ("-1s", None),
        ] {
            assert_eq!(parse_millis(text), expected, "{text:?}");
        }
    }
}
