//! Formatting of numbers, times, and untrusted text. It lives in this crate because results store
//! some sentences.

use std::time::Duration;

use hyperscale_metrics::Unit;
use hyperscale_model::calendar;

/// A duration in the unit that gives three digits: `812 µs`, `43.1 ms`, `1.24 s`.
#[must_use]
pub fn duration(duration: Duration) -> String {
    let (number, unit) = number_and_unit(duration);
    format!("{number} {unit}")
}

/// Like [`duration`], padded to seven columns so that the units line up.
#[must_use]
pub fn aligned_duration(duration: Duration) -> String {
    let (number, unit) = number_and_unit(duration);
    format!("{number:>4} {unit:<2}")
}

fn number_and_unit(duration: Duration) -> (String, &'static str) {
    let us = duration.as_secs_f64() * 1e6;
    if us <= 0.0 {
        return ("0".to_owned(), "µs");
    }
    // Halves round up: 999.7 µs are 1.00 ms, not 1000 µs.
    let (value, unit) = if us < 999.5 {
        (us, "µs")
    } else if us < 999.5e3 {
        (us / 1e3, "ms")
    } else {
        (us / 1e6, "s")
    };
    (three_digits(value), unit)
}

/// Formats a value of at least 1 with three significant digits, or with all its integer digits.
fn three_digits(value: f64) -> String {
    if value < 9.995 {
        format!("{value:.2}")
    } else if value < 99.95 {
        format!("{value:.1}")
    } else {
        format!("{value:.0}")
    }
}

/// Bytes in binary units: `512 B`, `1.50 MiB`.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "three digits are shown")]
pub fn bytes(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"].into_iter();
    let mut unit = units.next().unwrap_or_default();
    for larger in units {
        if value < 1_023.5 {
            break;
        }
        value /= 1_024.0;
        unit = larger;
    }

    if unit == "B" { format!("{bytes} B") } else { format!("{} {unit}", three_digits(value)) }
}

/// A number with thousands separators.
#[must_use]
pub fn count(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A count with a noun in the singular or plural: `1 gap`, `3 gaps`.
#[must_use]
pub fn pluralize(number: u64, thing: &str) -> String {
    format!("{} {thing}{}", count(number), if number == 1 { "" } else { "s" })
}

/// A rate per second with thousands separators.
#[must_use]
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rates are positive")]
pub fn rate(per_second: f64) -> String {
    if per_second < 99.95 {
        format!("{per_second:.1}/s")
    } else {
        format!("{}/s", count(per_second.round() as u64))
    }
}

/// A percentage with one decimal; a nonzero share is never shown as zero.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "one decimal is shown")]
pub fn share(part: u64, all: u64) -> String {
    if part == 0 || all == 0 {
        return "0.0 %".to_owned();
    }

    let percent = part as f64 / all as f64 * 100.0;
    if percent < 0.1 {
        "<0.1 %".to_owned()
    } else if part < all && percent >= 99.95 {
        ">99.9 %".to_owned() // Only a complete share is shown as 100 %.
    } else {
        format!("{percent:.1} %")
    }
}

/// Formats the duration of a job: `87.0 ms`, `9.5 s`, `12m 30s`.
#[expect(clippy::cast_precision_loss, reason = "one decimal is shown")]
pub fn length(millis: u64) -> String {
    match millis {
        0..1_000 => duration(Duration::from_millis(millis)),
        1_000..120_000 => format!("{:.1} s", millis as f64 / 1e3),
        _ => format!("{}m {:02}s", millis / 60_000, millis / 1_000 % 60),
    }
}

/// Formats a metric value in its unit.
#[must_use]
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a cast saturates")]
pub fn amount(value: f64, unit: &Unit) -> String {
    if let Some(of) = unit.rate_of() {
        let is_plain = of == Unit::NONE;
        return if is_plain { rate(value.max(0.0)) } else { format!("{}/s", amount(value, &of)) };
    }

    if *unit == Unit::SECONDS {
        us(value * 1e6)
    } else if *unit == Unit::BYTES {
        bytes(value.max(0.0) as u64)
    } else if *unit == Unit::SHARE {
        let parts_per_billion = (value * 1e9).round().max(0.0) as u64;
        // A nonzero share is never shown as zero, however small.
        let part = if value > 0.0 { parts_per_billion.max(1) } else { 0 };
        share(part, 1_000_000_000)
    } else if *unit == Unit::NONE {
        decimal(value)
    } else {
        format!("{} {unit}", decimal(value))
    }
}

/// Like [`amount`], with only the digits that a sampled value deserves.
#[must_use]
pub fn rounded_amount(value: f64, unit: &Unit) -> String {
    if *unit == Unit::SHARE {
        return format!("{:.0} %", value * 100.0);
    }
    let is_count = *unit == Unit::NONE && value.abs() < 100.0;
    let rounded = if is_count { format!("{value:.1e}") } else { format!("{value:.2e}") };
    amount(rounded.parse().unwrap_or(value), unit)
}

/// A number with thousands separators and three decimals at most.
pub fn decimal(value: f64) -> String {
    let text = format!("{:.3}", value.abs());
    let (whole, decimals) = text.split_once('.').unwrap_or((&text, ""));
    let whole = whole.parse().map_or_else(|_| whole.to_owned(), count);
    let decimals = decimals.trim_end_matches('0');

    // A negative value that rounds to zero has no sign.
    let sign =
        if value < 0.0 && text.contains(|digit| ('1'..='9').contains(&digit)) { "-" } else { "" };
    let point = if decimals.is_empty() { "" } else { "." };
    format!("{sign}{whole}{point}{decimals}")
}

/// Microseconds as a [`duration`].
#[must_use]
pub fn us(value: f64) -> String {
    // A damaged file can have any value.
    duration(Duration::from_secs_f64((value.max(0.0) / 1e6).min(1e10)))
}

/// A wall time as `2026-11-24 02:09:45 UTC`.
#[must_use]
pub fn utc(millis: u64) -> String {
    calendar::format(i64::try_from(millis).unwrap_or(i64::MAX), "%Y-%m-%d %H:%M:%S UTC")
}

/// Makes text from the test or the target safe for one terminal line, by replacing control
/// characters with spaces.
#[must_use]
pub fn plain(text: &str) -> String {
    // Bidirectional overrides are not control characters, but must be removed too.
    let is_unsafe = |c: char| {
        c.is_control()
            || matches!(c, '\u{200e}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    text.chars().map(|char| if is_unsafe(char) { ' ' } else { char }).collect()
}

/// Truncates text to `width` characters, ending in `…` if it was too long.
#[must_use]
pub fn shortened(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    let mut short: String = text.chars().take(width.saturating_sub(1)).collect();
    short.push('…');
    short
}

/// Cuts the middle out of a name that has more than `width` characters. Its end tells a step from
/// the others of its group.
#[must_use]
pub fn shortened_name(name: &str, width: usize) -> String {
    let length = name.chars().count();
    if length <= width {
        return name.to_owned();
    }

    let start = width.saturating_sub(1) / 3;
    let end = name.chars().skip(length - (width.saturating_sub(1) - start));
    name.chars().take(start).chain(['…']).chain(end).collect()
}

/// Formats a time since some start, as in `+02:14`.
#[must_use]
pub fn job_time(millis: u64) -> String {
    let seconds = millis / 1_000;
    if seconds >= 3_600 {
        format!("+{}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
    } else {
        format!("+{:02}:{:02}", seconds / 60, seconds % 60)
    }
}

/// Formats a job time as the time since the load started. A time in the setup is negative.
#[must_use]
pub fn moment(job_ms: u64, load_started_ms: u64) -> String {
    match job_ms.checked_sub(load_started_ms) {
        Some(since_start) => job_time(since_start),
        None => job_time((load_started_ms - job_ms).next_multiple_of(1_000)).replacen('+', "-", 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_keeps_its_end() {
        assert_eq!(shortened_name("session/dashboard/post comments", 19), "sessio…ost comments");
        assert_eq!(shortened_name("session/open", 19), "session/open");
    }

    #[test]
    fn numbers_have_three_digits_and_never_hide_a_failure() {
        assert_eq!(duration(Duration::from_micros(812)), "812 µs");
        assert_eq!(duration(Duration::from_micros(43_100)), "43.1 ms");
        assert_eq!(duration(Duration::from_millis(1_240)), "1.24 s");
        assert_eq!(count(1_234_567), "1,234,567");
        assert_eq!(count(12), "12");
        assert_eq!(share(1, 1_000_000), "<0.1 %");
        assert_eq!(share(0, 7), "0.0 %");
        assert_eq!(share(9_999, 10_000), ">99.9 %");
        assert_eq!(duration(Duration::from_nanos(999_700)), "1.00 ms");
        assert_eq!(bytes(1_572_864), "1.50 MiB");
        assert_eq!(bytes(1_000), "1000 B");
    }

    #[test]
    fn aligned_durations_line_up() {
        let aligned =
            [812, 43_100, 1_240_000].map(|us| aligned_duration(Duration::from_micros(us)));

        assert_eq!(aligned, [" 812 µs", "43.1 ms", "1.24 s "]);
    }

    #[test]
    fn threshold_values_have_the_unit_of_their_metric() {
        assert_eq!(amount(0.088_04, &Unit::SECONDS), "88.0 ms");
        assert_eq!(amount(0.004, &Unit::SHARE), "0.4 %");
        assert_eq!(amount(1e-12, &Unit::SHARE), "<0.1 %");
        assert_eq!(amount(2_231.4, &Unit::NONE.per_second()), "2,231/s");
        assert_eq!(amount(2_097_152.0, &Unit::BYTES.per_second()), "2.00 MiB/s");
        assert_eq!(amount(1_200.0, &Unit::NONE), "1,200");
        assert_eq!(amount(-1_200.25, &Unit::named("EUR")), "-1,200.25 EUR");
        assert_eq!(amount(-0.000_1, &Unit::NONE), "0");
    }

    #[test]
    fn dates_are_civil() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(1_709_210_096_000), "2024-02-29 12:34:56 UTC");
        assert_eq!(utc(1_795_486_185_000), "2026-11-24 02:09:45 UTC");
    }

    #[test]
    fn responses_cannot_control_the_terminal() {
        assert_eq!(plain("\u{1b}[2J\u{202e}x\n"), " [2J x ");
    }
}
