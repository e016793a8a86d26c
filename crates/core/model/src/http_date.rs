//! Dates in HTTP headers, read as leniently as browsers read those of cookies.

const MONTHS: [&[u8]; 12] = [
    b"jan", b"feb", b"mar", b"apr", b"may", b"jun", b"jul", b"aug", b"sep", b"oct", b"nov", b"dec",
];

/// The number at the start, if it has `min` to `max` digits, and what follows it.
fn number(text: &[u8], min: usize, max: usize) -> Option<(i64, &[u8])> {
    let (digits, rest) = text.split_at(text.iter().take_while(|b| b.is_ascii_digit()).count());
    let add = |all: i64, digit: &u8| all.saturating_mul(10).saturating_add(i64::from(digit - b'0'));
    (min..=max).contains(&digits.len()).then(|| (digits.iter().fold(0, add), rest))
}

#[derive(Clone, Copy)]
struct TimeOfDay {
    hour: i64,
    minute: i64,
    second: i64,
}

fn time_of_day(token: &[u8]) -> Option<TimeOfDay> {
    let (hour, rest) = number(token, 1, 2)?;
    let (minute, rest) = number(rest.strip_prefix(b":")?, 1, 2)?;
    let (second, _) = number(rest.strip_prefix(b":")?, 1, 2)?;
    Some(TimeOfDay { hour, minute, second })
}

/// Returns the month, from 0, whose abbreviation begins the token.
fn month_of(token: &[u8]) -> Option<usize> {
    let start = token.get(..3)?;
    MONTHS.iter().position(|month| month.eq_ignore_ascii_case(start))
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

    let days = days_since_epoch(full_year(year?), month?, day?)?;
    let TimeOfDay { hour, minute, second } = time?;
    let is_valid = hour < 24 && minute < 60 && second < 60;
    is_valid.then_some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

/// Maps a year below 100 to one from 1970 to 2069.
const fn full_year(year: i64) -> i64 {
    // The RFC also ignores years before 1601, but .NET deletes cookies with the year 1, which curl
    // and Go take as the past.
    match year {
        0..70 => year + 2000,
        70..100 => year + 1900,
        _ => year,
    }
}

/// Returns the days since 1970-01-01, or `None` if the month (from 0) has no such day (from 1).
fn days_since_epoch(year: i64, month: usize, day: i64) -> Option<i64> {
    let leap_years = |until: i64| until / 4 - until / 100 + until / 400;
    let february = 28 + leap_years(year) - leap_years(year - 1);
    let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    if !(1..=lengths[month]).contains(&day) {
        return None;
    }

    let before_year = (year - 1970) * 365 + leap_years(year - 1) - leap_years(1969);
    let before_month: i64 = lengths[..month].iter().sum();
    Some(before_year + before_month + (day - 1))
}
