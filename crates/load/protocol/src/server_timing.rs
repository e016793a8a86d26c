//! The header `Server-Timing` (W3C), read in place.

use std::time::Duration;

use hyperscale_charset::cookie::is_token;

/// Longer names are left out.
const NAME_BYTES_MAX: usize = 64;
/// Maximum total size of the headers that are kept for one request.
pub const SERVER_TIMING_BYTES_MAX: usize = 4 << 10;
/// One day. A larger value is a timestamp or a counter, not a duration.
const MILLIS_MAX: f64 = 86_400_000.0;

/// The metrics of the header that have a duration.
pub fn server_times(header: &[u8]) -> impl Iterator<Item = (&str, Duration)> {
    // A line feed separates the values of several headers.
    let lines = header.split(|byte| *byte == b'\n');
    lines.flat_map(|line| split_unquoted(line, b',')).filter_map(parse_metric)
}

/// Parses a metric such as `db;dur=53`. A malformed metric is skipped, because the header is only
/// informational and must not fail the request.
fn parse_metric(metric: &[u8]) -> Option<(&str, Duration)> {
    let mut fields = split_unquoted(metric, b';');
    let name = str::from_utf8(fields.next()?).ok()?;
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !is_token(name.as_bytes()) {
        return None;
    }

    // Only the first `dur` counts.
    let value = fields.find_map(|field| {
        let (key, value) = str::from_utf8(field).ok()?.split_once('=')?;
        key.trim_end().eq_ignore_ascii_case("dur").then(|| value.trim_start().trim_matches('"'))
    })?;
    let millis: f64 = value.parse().ok()?;
    if !(0.0..=MILLIS_MAX).contains(&millis) {
        return None;
    }

    // The range includes negative zero.
    Some((name, Duration::from_secs_f64(millis.abs() / 1e3)))
}

/// Splits at each separator that is outside of a quoted string, and trims the parts.
fn split_unquoted(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_end = move |byte: &u8| {
        if !std::mem::take(&mut is_escaped) {
            is_escaped = is_quoted && *byte == b'\\';
            is_quoted ^= *byte == b'"';
        }
        !is_quoted && *byte == separator
    };
    text.split(is_end).map(<[u8]>::trim_ascii)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_metrics_with_a_valid_duration_are_read() {
        let rows: [(&str, &[(&str, u128)]); 7] = [
            ("db;dur=53, app;dur=47.2", &[("db", 53_000), ("app", 47_200)]),
            ("miss, cache ; DUR = \"0.5\"", &[("cache", 500)]),
            (r#"sql;desc="a, b;dur=9 \" c";dur=2"#, &[("sql", 2_000)]),
            ("a;dur=1;dur=2", &[("a", 1_000)]),
            ("a;dur=-1, b;dur=NaN, c;dur=1e99, d;dur=, <e>;dur=1, ;dur=1", &[]),
            ("a;desc=\"open\nb;dur=3", &[("b", 3_000)]),
            ("a;dur=-0", &[("a", 0)]),
        ];
        for (header, expected) in rows {
            let read = server_times(header.as_bytes()).map(|(name, time)| (name, time.as_micros()));

            assert_eq!(read.collect::<Vec<_>>(), expected, "{header}");
        }
    }

    proptest! {
        #[test]
        fn any_header_gives_only_tokens(header in "(dur=|[a;,\"\\\\ =0-9.e\n-]|é){0,40}") {
            prop_assert!(server_times(header.as_bytes()).all(|(name, _)| is_token(name.as_bytes())));
        }
    }
}
