//! The `Retry-After` header (RFC 9110, section 10.2.3).

use std::time::Duration;

use hyperscale_net::clock;
use hyperscale_protocol::KeptResponse;

use crate::http::cookie::date;

/// The time that a response asks the client to wait, if it has a valid header. A date counts from
/// the response's own `Date`, because the two clocks may differ.
#[must_use]
pub fn retry_after(response: &KeptResponse) -> Option<Duration> {
    let value = response.header("retry-after")?;
    if let Ok(seconds) = value.parse::<f64>() {
        return (seconds >= 0.0)
            .then(|| Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX));
    }
    let since_1970 =
        |text: &str| Some(Duration::from_secs(date(text.as_bytes())?.try_into().ok()?));
    let sent = response.header("date").and_then(|it| since_1970(&it));
    let sent = sent.unwrap_or_else(|| Duration::from_millis(clock::wall_millis()));
    Some(since_1970(&value)?.saturating_sub(sent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_and_dates_are_read() {
        let date = "Date: Wed, 21 Oct 2015 07:28:00 GMT\r\n";
        for (lines, millis) in [
            ("Retry-After: 2\r\n".to_owned(), Some(2_000)),
            ("retry-after: 0.5\r\n".to_owned(), Some(500)),
            (format!("{date}Retry-After: Wed, 21 Oct 2015 07:28:07 GMT\r\n"), Some(7_000)),
            ("Retry-After: Wed, 21 Oct 2015 07:28:07 GMT\r\n".to_owned(), Some(0)),
            ("Retry-After: -1\r\n".to_owned(), None),
            ("Retry-After: soon\r\n".to_owned(), None),
            (date.to_owned(), None),
        ] {
            let head = format!("HTTP/1.1 429 No\r\n{lines}\r\n").into_bytes();

            let asked = retry_after(&KeptResponse { head, ..KeptResponse::default() });

            assert_eq!(asked, millis.map(Duration::from_millis), "{lines}");
        }
    }
}
