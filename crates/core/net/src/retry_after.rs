//! The `Retry-After` header (RFC 9110, section 10.2.3).

use std::time::Duration;

use hyperscale_model::parse_http_date;

use crate::clock;

/// Returns the time that a server asks its client to wait, or `None` if the value is invalid.
///
/// The value is a date or a number of seconds, which some servers write with a fraction. A date
/// counts from the response's own `Date` header, because the two clocks may differ.
#[must_use]
pub fn parse_retry_after(value: &str, date_header: Option<&str>) -> Option<Duration> {
    if let Ok(seconds) = value.trim().parse::<f64>() {
        return (seconds >= 0.0)
            .then(|| Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX));
    }

    let retry_at = time_since_epoch(value)?;
    let sent_at = date_header
        .and_then(time_since_epoch)
        .unwrap_or_else(|| Duration::from_millis(clock::wall_millis()));
    Some(retry_at.saturating_sub(sent_at))
}

fn time_since_epoch(date: &str) -> Option<Duration> {
    let seconds = parse_http_date(date.as_bytes())?;
    u64::try_from(seconds).ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_and_dates_are_read() {
        let date = Some("Wed, 21 Oct 2015 07:28:00 GMT");
        for (value, date_header, millis) in [
            ("2", None, Some(2_000)),
            ("0.5", None, Some(500)),
            ("Wed, 21 Oct 2015 07:28:07 GMT", date, Some(7_000)),
            ("Wed, 21 Oct 2015 07:28:07 GMT", None, Some(0)),
            ("-1", None, None),
            ("soon", None, None),
            ("", date, None),
        ] {
            let delay = parse_retry_after(value, date_header);

            assert_eq!(delay, millis.map(Duration::from_millis), "{value}");
        }
    }
}
