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

fn time_of_day(token: &[u8]) -> Option<(i64, i64, i64)> {
    let (hour, rest) = number(token, 1, 2)?;
    let (minute, rest) = number(rest.strip_prefix(b":")?, 1, 2)?;
    let (second, _) = number(rest.strip_prefix(b":")?, 1, 2)?;
    Some((hour, minute, second))
}

/// Seconds since the Unix epoch (RFC 6265, section 5.1.1).
/// Fields can have any order; a time zone is ignored.
#[must_use]
pub fn parse_http_date(text: &[u8]) -> Option<i64> {
    let is_delimiter =
        |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric() && *byte != b':';
    let month_of = |token: &[u8]| {
        let start = token.get(..3)?;
        MONTHS.iter().position(|month| month.eq_ignore_ascii_case(start))
    };
    let (mut time, mut day, mut month, mut year) = (None, None, None, None);
    for token in text.split(is_delimiter) {
        if let (None, Some(found)) = (time, time_of_day(token)) {
            time = Some(found);
        } else if let (None, Some((found, _))) = (day, number(token, 1, 2)) {
            day = Some(found);
        } else if let (None, Some(found)) = (month, month_of(token)) {
            month = Some(found);
        } else if let (None, Some((found, _))) = (year, number(token, 2, 4)) {
            year = Some(found);
        }
    }
    let ((hour, minute, second), day, month) = (time?, day?, month?);
    let year = match year? {
        year @ 0..70 => year + 2000,
        year @ 70..100 => year + 1900,
        year => year,
    };
    let leap_years = |until: i64| until / 4 - until / 100 + until / 400;
    let february = 28 + leap_years(year) - leap_years(year - 1);
    let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let days = (year - 1970) * 365 + leap_years(year - 1) - leap_years(1969)
        + lengths[..month].iter().sum::<i64>()
        + (day - 1);
    // The RFC also ignores years before 1601, but .NET deletes cookies with the year 1, which curl
    // and Go take as the past.
    let is_valid = (1..=lengths[month]).contains(&day) && hour < 24 && minute < 60 && second < 60;
    is_valid.then_some(((days * 24 + hour) * 60 + minute) * 60 + second)
}
