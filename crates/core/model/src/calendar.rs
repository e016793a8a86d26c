//! UTC timestamps as text, in the proleptic Gregorian calendar (Hinnant's `civil_from_days`).

use std::fmt::Write as _;

/// The list starts with the weekday of 1970-01-01.
const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

const DAY_MILLIS: i64 = 86_400_000;
/// The first instant of the year 1.
const MILLIS_MIN: i64 = -62_135_596_800_000;
/// The last instant of the year 9999.
const MILLIS_MAX: i64 = 253_402_300_799_999;
/// The calendar repeats after an *era* of 400 years, which has this many days.
const ERA_DAYS: i64 = 146_097;
/// Days from 0000-03-01, when era 0 begins, to 1970-01-01.
const DAYS_BEFORE_EPOCH: i64 = 719_468;

/// A calendar date, whose month and day count from 1.
///
/// The conversions let each year begin in March, which puts the leap day at its end. The lengths
/// of the months then follow a pattern of 153 days in five months.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Date {
    year: i64,
    month: i64,
    day: i64,
}

impl Date {
    /// Returns the date that is `days` days after 1970-01-01.
    fn from_days(days: i64) -> Self {
        let shifted = days + DAYS_BEFORE_EPOCH;
        let era = shifted.div_euclid(ERA_DAYS);
        let day_of_era = shifted.rem_euclid(ERA_DAYS);

        // Every 4th year has a leap day, except every 100th, but including the 400th.
        let leap_days = day_of_era / 1_460 - day_of_era / 36_524 + day_of_era / 146_096;
        let year_of_era = (day_of_era - leap_days) / 365;
        let day_of_year = day_of_era - days_before_year(year_of_era);

        let months_since_march = (5 * day_of_year + 2) / 153;
        let day = day_of_year - days_before_month(months_since_march) + 1;
        let month =
            if months_since_march < 10 { months_since_march + 3 } else { months_since_march - 9 };
        Self { year: year_of_era + era * 400 + i64::from(month <= 2), month, day }
    }

    /// The inverse of [`Self::from_days`].
    fn to_days(self) -> i64 {
        let year = if self.month <= 2 { self.year - 1 } else { self.year };
        let months_since_march = if self.month > 2 { self.month - 3 } else { self.month + 9 };

        let day_of_year = days_before_month(months_since_march) + self.day - 1;
        let day_of_era = days_before_year(year.rem_euclid(400)) + day_of_year;
        year.div_euclid(400) * ERA_DAYS + day_of_era - DAYS_BEFORE_EPOCH
    }
}

const fn days_before_year(year_of_era: i64) -> i64 {
    365 * year_of_era + year_of_era / 4 - year_of_era / 100
}

const fn days_before_month(months_since_march: i64) -> i64 {
    (153 * months_since_march + 2) / 5
}

/// Formats Unix milliseconds with a `strftime`-like format. Unknown directives stay as they are.
pub fn format(millis: i64, format: &str) -> String {
    let millis = millis.clamp(MILLIS_MIN, MILLIS_MAX);
    let days = millis.div_euclid(DAY_MILLIS);
    let Date { year, month, day } = Date::from_days(days);

    let millis_of_day = millis.rem_euclid(DAY_MILLIS);
    let hour = millis_of_day / 3_600_000;
    let minute = millis_of_day / 60_000 % 60;
    let second = millis_of_day / 1_000 % 60;

    let mut out = String::with_capacity(format.len() + 16);
    let mut chars = format.chars();
    while let Some(c) = chars.next() {
        if c != '%' {
            out.push(c);
            continue;
        }

        let written = match chars.next() {
            Some('Y') => write!(out, "{year:04}"),
            Some('m') => write!(out, "{month:02}"),
            Some('d') => write!(out, "{day:02}"),
            Some('H') => write!(out, "{hour:02}"),
            Some('M') => write!(out, "{minute:02}"),
            Some('S') => write!(out, "{second:02}"),
            Some('L') => write!(out, "{:03}", millis_of_day % 1_000),
            Some('s') => write!(out, "{}", millis.div_euclid(1_000)),
            Some('j') => write!(out, "{:03}", days - Date { year, month: 1, day: 1 }.to_days() + 1),
            Some('a') => write!(out, "{}", name_at(&DAYS, days.rem_euclid(7))),
            Some('b') => write!(out, "{}", name_at(&MONTHS, month - 1)),
            Some('F') => write!(out, "{year:04}-{month:02}-{day:02}"),
            Some('T') => write!(out, "{hour:02}:{minute:02}:{second:02}"),
            Some('%') => write!(out, "%"),
            Some(other) => write!(out, "%{other}"),
            None => write!(out, "%"),
        };
        // Writing to a `String` cannot fail.
        written.unwrap_or_default();
    }
    out
}

fn name_at(names: &[&'static str], at: i64) -> &'static str {
    usize::try_from(at).ok().and_then(|at| names.get(at).copied()).unwrap_or_default()
}

/// The first directive that [`format()`] does not support; a space for a trailing `%`.
pub fn unknown_directive(format: &str) -> Option<char> {
    let mut chars = format.chars();
    while chars.any(|c| c == '%') {
        match chars.next() {
            Some(c) if "YmdHMSLsjabFT%".contains(c) => {}
            other => return Some(other.unwrap_or(' ')),
        }
    }
    None
}

/// Milliseconds since the epoch of an RFC 3339 instant such as `2026-05-01T12:00:00Z`.
pub fn parse_instant(text: &str) -> Option<u64> {
    let (date, rest) = text.split_at_checked("YYYY-MM-DD".len())?;
    let (time, rest) = rest.strip_prefix(['T', 't', ' '])?.split_at_checked("hh:mm:ss".len())?;
    let zone_start = rest.find(|c: char| c != '.' && !c.is_ascii_digit())?;
    let (fraction, zone) = rest.split_at(zone_start);

    // The fraction of a second is padded or truncated to three digits.
    let millis = match fraction {
        "" => 0,
        _ => format!("{:0<3}", fraction.strip_prefix('.')?).get(..3)?.parse::<i64>().ok()?,
    };

    let local_seconds = parse_date(date)? * 86_400 + parse_time_of_day(time)?;
    let seconds = local_seconds - parse_zone_minutes(zone)? * 60;
    u64::try_from(seconds * 1_000 + millis).ok()
}

/// Parses `YYYY-MM-DD` into days since 1970-01-01.
fn parse_date(text: &str) -> Option<i64> {
    let (year, rest) = take_digits(text, 4)?;
    let (month, rest) = take_digits(rest.strip_prefix('-')?, 2)?;
    let (day, _) = take_digits(rest.strip_prefix('-')?, 2)?;

    // A date that does not exist, such as February 30, converts back to a different one.
    let date = Date { year, month, day };
    let days = date.to_days();
    (Date::from_days(days) == date).then_some(days)
}

/// Parses `hh:mm:ss` into seconds since midnight.
fn parse_time_of_day(text: &str) -> Option<i64> {
    let (hour, rest) = take_digits(text, 2)?;
    let (minute, rest) = take_digits(rest.strip_prefix(':')?, 2)?;
    let (second, _) = take_digits(rest.strip_prefix(':')?, 2)?;

    (hour < 24 && minute < 60 && second < 60).then_some(hour * 3_600 + minute * 60 + second)
}

/// Parses `Z`, or an offset such as `+02:00`, `-0200`, or `+02`, into minutes ahead of UTC. RFC 3339
/// has only the first of these offsets, but ISO 8601 and many programs also have the others.
fn parse_zone_minutes(zone: &str) -> Option<i64> {
    let (sign, offset) = match zone.split_at_checked(1)? {
        ("Z" | "z", "") => return Some(0),
        ("+", offset) => (1, offset),
        ("-", offset) => (-1, offset),
        _ => return None,
    };

    let (hours, rest) = take_digits(offset, 2)?;
    let digits = if rest.is_empty() { "00" } else { rest.strip_prefix(':').unwrap_or(rest) };
    let (minutes, _) = take_digits(digits, 2).filter(|(_, rest)| rest.is_empty())?;
    (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

/// Returns the number in the first `count` bytes, which must be digits, and the remaining text.
fn take_digits(text: &str, count: usize) -> Option<(i64, &str)> {
    let (digits, rest) = text.split_at_checked(count)?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some((digits.parse().ok()?, rest))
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
