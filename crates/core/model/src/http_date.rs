//! Dates in HTTP headers, read as leniently as browsers read those of cookies.

use jiff::civil::DateTime;

use crate::calendar::seconds_since_epoch;

const MONTHS: [&[u8]; 12] = [
    b"jan", b"feb", b"mar", b"apr", b"may", b"jun", b"jul", b"aug", b"sep", b"oct", b"nov", b"dec",
];

/// The number at the start, if it has `min` to `max` digits, and what follows it.
fn number<N: TryFrom<i64>>(text: &[u8], min: usize, max: usize) -> Option<(N, &[u8])> {
    let (digits, rest) = text.split_at(text.iter().take_while(|b| b.is_ascii_digit()).count());
    if !(min..=max).contains(&digits.len()) {
        return None;
    }

    let value = digits.iter().fold(0, |value, digit| value * 10 + i64::from(digit - b'0'));
    Some((N::try_from(value).ok()?, rest))
}

#[derive(Clone, Copy)]
struct TimeOfDay {
    hour: i8,
    minute: i8,
    second: i8,
}

fn time_of_day(token: &[u8]) -> Option<TimeOfDay> {
    let (hour, rest) = number(token, 1, 2)?;
    let (minute, rest) = number(rest.strip_prefix(b":")?, 1, 2)?;
    let (second, _) = number(rest.strip_prefix(b":")?, 1, 2)?;
    Some(TimeOfDay { hour, minute, second })
}

/// Returns the month, from 1, whose abbreviation begins the token.
fn month_of(token: &[u8]) -> Option<i8> {
    let start = token.get(..3)?;
    let index = MONTHS.iter().position(|month| month.eq_ignore_ascii_case(start))?;
    i8::try_from(index + 1).ok()
}

/// Seconds since the Unix epoch (RFC 6265, section 5.1.1).
/// Fields can have any order; a time zone is ignored.
#[must_use]
pub fn parse_http_date(text: &[u8]) -> Option<i64> {
    let is_delimiter =
        |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric() && *byte != b':';

    // Each token fills the first missing field whose form it has.
    // A day has 1 or 2 digits, and a year has 2 to 4. The order of the cases is that of the RFC:
    // the hour of a time would also pass for a day, and a day for a year.
    let mut time = None;
    let mut day = None;
    let mut month = None;
    let mut year = None;
    for token in text.split(is_delimiter) {
        if time.is_none()
            && let Some(found) = time_of_day(token)
        {
            time = Some(found);
        } else if day.is_none()
            && let Some((found, _)) = number(token, 1, 2)
        {
            day = Some(found);
        } else if month.is_none()
            && let Some(found) = month_of(token)
        {
            month = Some(found);
        } else if year.is_none()
            && let Some((found, _)) = number(token, 2, 4)
        {
            year = Some(found);
        }
    }

    let TimeOfDay { hour, minute, second } = time?;
    let date = DateTime::new(full_year(year?), month?, day?, hour, minute, second, 0).ok()?;
    Some(seconds_since_epoch(date))
}

/// Maps a year below 100 to one from 1970 to 2069.
const fn full_year(year: i16) -> i16 {
    // The RFC also ignores years before 1601, but .NET deletes cookies with the year 1, which curl
    // and Go take as the past.
    match year {
        0..70 => year + 2000,
        70..100 => year + 1900,
        _ => year,
    }
}
