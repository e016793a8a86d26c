//! Writes times as dates, and reads dates as times. A *time* is a number of milliseconds since 1970.
//!
//! Formats have the directives of `strftime` that the manual shows, and `%L` for milliseconds.
//! Jiff's timestamps end before 9999-12-31, which many systems use for "never", so the conversions
//! go through its civil types.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::ops::{Range, RangeInclusive};

use jiff::civil::DateTime;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::DateTimeParser;
use jiff::{SignedDuration, Timestamp};

/// The times of the years 1 to 9999.
pub const TIMES: RangeInclusive<i64> = -62_135_596_800_000..=253_402_300_799_999;

const INPUT_DIRECTIVES: &[u8] = b"YmdHMSLabFT";
const OUTPUT_DIRECTIVES: &[u8] = b"YmdHMSLsjabFT%";
/// The output directives that Jiff writes. It lacks `%L`, and its `%s` needs a timestamp.
const JIFF_DIRECTIVES: &[u8] = b"YmdHMSjabFT%";

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Formats a time in UTC, after clamping it to [`TIMES`]. Unknown directives stay as they are.
pub fn format(millis: i64, format: &str) -> String {
    let millis = millis.clamp(*TIMES.start(), *TIMES.end());
    let fields = BrokenDownTime::from(EPOCH.saturating_add(SignedDuration::from_millis(millis)));

    // No write can fail, because the output is a `String`, and all fields are set.
    let mut out = String::with_capacity(format.len() + 16);
    let mut rest = format;
    while let Some(directive) = find_directive_outside(rest, JIFF_DIRECTIVES) {
        fields.format(&rest[..directive.start], &mut out).unwrap_or_default();
        match &rest[directive.clone()] {
            "%L" => write!(out, "{:03}", millis.rem_euclid(1_000)).unwrap_or_default(),
            "%s" => write!(out, "{}", millis.div_euclid(1_000)).unwrap_or_default(),
            unknown => out.push_str(unknown),
        }
        rest = &rest[directive.end..];
    }
    fields.format(rest, &mut out).unwrap_or_default();
    out
}

/// The first directive that [`format()`] does not support; a space for a trailing `%`.
pub fn unknown_directive(format: &str) -> Option<char> {
    let directive = find_directive_outside(format, OUTPUT_DIRECTIVES)?;
    Some(format[directive].chars().nth(1).unwrap_or(' '))
}

/// Finds the first directive, with its `%`, whose letter is not among the `known` ones.
fn find_directive_outside(format: &str, known: &[u8]) -> Option<Range<usize>> {
    let mut bytes = format.bytes().enumerate();
    while let Some((start, _)) = bytes.find(|(_, byte)| *byte == b'%') {
        if !bytes.next().is_some_and(|(_, letter)| known.contains(&letter)) {
            return Some(start..format.ceil_char_boundary(start + 2));
        }
    }
    None
}

/// Milliseconds since the epoch of an RFC 3339 instant such as `2026-05-01T12:00:00Z`.
pub fn parse_instant(text: &str) -> Option<u64> {
    let instant: Timestamp = text.parse().ok()?;
    u64::try_from(instant.as_millisecond()).ok()
}

/// A date, with all that is needed to write another one in the same way.
#[derive(Debug, Clone, Copy)]
pub struct WrittenDate<'t> {
    /// The time as if the zone were UTC.
    pub local_time: i64,
    /// How far the zone is ahead of UTC.
    zone_millis: i64,
    format: &'t str,
    /// The point or comma after the seconds, with its digits.
    fraction: &'t str,
    zone: &'t str,
}

impl<'t> WrittenDate<'t> {
    /// Reads a date of the given format, which a fraction of a second and a zone can follow. A date
    /// without a zone is in UTC, and other missing fields are those of 1970-01-01 00:00:00.
    #[must_use]
    pub fn read(text: &'t str, format: &'t str) -> Option<Self> {
        let (fields, rest) = read_fields(text, format)?;
        let (fraction, zone) =
            if format.ends_with(['T', 'S']) { split_fraction(rest) } else { ("", rest) };

        let local = DateTime::new(
            fields.year().unwrap_or(1970),
            fields.month().unwrap_or(1),
            fields.day().unwrap_or(1),
            fields.hour().unwrap_or(0),
            fields.minute().unwrap_or(0),
            fields.second().unwrap_or(0),
            fields.subsec_nanosecond().unwrap_or(0),
        );
        let local = local.ok()?;
        let millis =
            i64::from(local.millisecond()) + fraction_millis(fraction.get(1..).unwrap_or(""));
        let local_time = seconds_since_epoch(local) * 1_000 + millis;

        Some(Self { local_time, zone_millis: zone_millis(zone)?, format, fraction, zone })
    }

    /// The time that the date stands for.
    #[must_use]
    pub const fn time(&self) -> i64 {
        self.local_time - self.zone_millis
    }

    /// Whether the seconds have a fraction, even if it is zero.
    #[must_use]
    pub const fn has_fraction(&self) -> bool {
        !self.fraction.is_empty()
    }

    /// Writes [`Self::local_time`] with the format, the precision, and the zone that were read.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = format(self.local_time, self.format);
        if let Some((separator, digits)) = self.fraction.split_at_checked(1) {
            let millis = format(self.local_time, "%L");
            let replaced = digits.len().min(millis.len());
            text.extend([separator, &millis[..replaced], &digits[replaced..]]);
        }
        text + self.zone
    }
}

/// Converts the digits after a decimal point to whole milliseconds, so that `5` gives 500.
#[must_use]
pub fn fraction_millis(digits: &str) -> i64 {
    let digits = digits.chars().map_while(|c| c.to_digit(10));
    digits.zip([100, 10, 1]).map(|(digit, millis)| i64::from(digit) * millis).sum()
}

/// Converts a date and time in UTC to Unix seconds, without its fraction of a second.
pub(crate) fn seconds_since_epoch(time: DateTime) -> i64 {
    let days = time.date().duration_since(EPOCH.date());
    days.as_secs() + time.time().duration_since(EPOCH.time()).as_secs()
}

/// Returns the fields that the format names, and the text after them.
fn read_fields<'t>(text: &'t str, format: &str) -> Option<(BrokenDownTime, &'t str)> {
    if find_directive_outside(format, INPUT_DIRECTIVES).is_some() {
        return None;
    }
    let format =
        if format.contains("%L") { format.replace("%L", "%f").into() } else { Cow::from(format) };
    let (fields, length) = BrokenDownTime::parse_prefix(format.as_bytes(), text).ok()?;

    // Jiff accepts a year with fewer than four digits, so `31.12.30` would be in the year 30.
    let has_full_year = match fields.year() {
        Some(..0) => false,
        Some(year @ 0..1_000) => text.contains(&format!("{year:04}")),
        Some(1_000..) | None => true,
    };
    has_full_year.then_some((fields, text.get(length..)?))
}

/// Splits a fraction such as `.250` from the start of a text. The fraction is empty if there is none.
fn split_fraction(text: &str) -> (&str, &str) {
    let Some(after_separator) = text.strip_prefix(['.', ',']) else { return ("", text) };
    match after_separator.bytes().take_while(u8::is_ascii_digit).count() {
        0 => ("", text),
        digits => text.split_at(1 + digits),
    }
}

/// Reads a name of UTC, or an offset such as `+02:00`, `-0200`, or `+02`.
fn zone_millis(zone: &str) -> Option<i64> {
    match zone.trim_start() {
        "" | "Z" | "z" | "GMT" | "UTC" => Some(0),
        offset => {
            let zone = DateTimeParser::new().parse_time_zone(offset).ok()?;
            Some(i64::from(zone.to_fixed_offset().ok()?.seconds()) * 1_000)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_dates_and_times() {
        assert_eq!(format(0, "%F %T %a %b %j"), "1970-01-01 00:00:00 Thu Jan 001");
        assert_eq!(format(951_782_400_123, "%F.%L"), "2000-02-29.123");
        assert_eq!(format(-1, "%F %T"), "1969-12-31 23:59:59");
        assert_eq!(format(0, "100%% %q %"), "100% %q %");
    }

    #[test]
    fn a_time_outside_the_calendar_is_written_as_its_first_or_last_instant() {
        assert_eq!(format(i64::MIN, "%F %T.%L %s"), "0001-01-01 00:00:00.000 -62135596800");
        assert_eq!(format(i64::MAX, "%F %T.%L %s %j"), "9999-12-31 23:59:59.999 253402300799 365");
    }

    #[test]
    fn a_date_is_read_with_its_fraction_and_zone() {
        for (text, format, time) in [
            ("0001-01-01T00:00:00Z", "%FT%T", *TIMES.start()),
            ("9999-12-31 23:59:59.9999999", "%F %T", *TIMES.end()),
            ("31.12.1969 23:59:59 5", "%d.%m.%Y %T %L", -500),
            ("01/jan/1970:02:00:00,25 +0200", "%d/%b/%Y:%T", 250),
            ("1970-1-2-01:30", "%F", 91_800_000),
            ("00:01 GMT", "%H:%M", 60_000),
        ] {
            let date = WrittenDate::read(text, format);

            assert_eq!(date.map(|date| date.time()), Some(time), "{text}");
        }
    }

    #[test]
    fn a_date_that_could_be_misread_is_refused() {
        for (text, format) in [
            ("31.12.30", "%d.%m.%Y"),
            ("-2030-01-01", "%F"),
            ("2030-02-30", "%F"),
            ("2030-01-01.5", "%F"),
            ("2030-01-01 12:00:00.", "%F %T"),
            ("2030-01-01 12:00:00 Europe/Oslo", "%F %T"),
            ("2030-01-01 12:00:00 EST5", "%F %T"),
            ("2030-01-01 +0200", "%F %z"),
            ("1900000000", "%s"),
        ] {
            assert!(WrittenDate::read(text, format).is_none(), "{text}");
        }
    }

    #[test]
    fn parses_rfc_3339_and_rejects_invalid_dates() {
        assert_eq!(parse_instant("2000-02-29T00:00:00.123Z"), Some(951_782_400_123));
        for zone in ["+02:00", "+0200", "+02"] {
            assert_eq!(parse_instant(&format!("2000-02-29T02:00:00{zone}")), Some(951_782_400_000));
        }
        for text in [
            "",
            "2000-02-30T00:00:00Z",
            "2000-02-28",
            "2000-02-28T24:00:00Z",
            "é000-02-28T",
            "2000-02-28T00:00:00123Z",
            "2000-02-28T00:00:00+99:99",
            "2000-02-28T00:00:00+-1:00",
        ] {
            assert_eq!(parse_instant(text), None, "{text} was taken for an instant");
        }
    }
}
