//! Reads dates and calculates with them. A *time* is a number of milliseconds since 1970, like
//! `now`, and a *date* is text.

use hyperscale_model::calendar;
use hyperscale_plan::expr::{BinaryOp, Value};
use hyperscale_plan::units::shorten;

use crate::EvalError;

/// The formats that are recognized, longest first. A fraction and a zone can follow.
const FORMATS: [&str; 6] = ["%FT%T", "%F %T", "%FT%H:%M", "%F %H:%M", "%F", "%a, %d %b %Y %T"];
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// The calendar repeats every 400 years.
const ERA_MILLIS: i64 = 146_097 * 86_400_000;
/// The times of the years 1 to 9999.
const TIMES: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;
/// This timestamp is in 1973 if it counts milliseconds, and in 5138 if it counts seconds.
const MILLIS_FROM: u64 = 100_000_000_000;

pub(crate) const SECONDS_WARNING: &str = "a duration counts as seconds when it is added to a plain \
    number, but that number looks like a time in milliseconds; write `time_millis(x) + 7d`";

/// Returns whether an operation probably adds a duration, as seconds, to a current time: the left
/// side is a time between 2001 and 2128, and the right side is far too small to be one.
pub(crate) const fn mixes_units(op: BinaryOp, left: &Value, right: &Value) -> bool {
    matches!(
        (op, left, right),
        (
            BinaryOp::Add | BinaryOp::Subtract,
            Value::Int(1_000_000_000_000..5_000_000_000_000),
            Value::Float(0.0..1e10)
        )
    )
}

/// Converts a date, or a timestamp in seconds or milliseconds, to a time.
pub(crate) fn time_millis(value: &Value) -> Result<i64, EvalError> {
    let timestamp = match value {
        Value::Text(text) => match text.parse::<f64>() {
            // Eight digits are more likely a date without separators.
            Ok(number) if text.len() > 8 => number,
            _ => return Date::recognize(text).map(|date| date.local_time - date.zone_millis),
        },
        other => other.as_f64().ok_or_else(|| not_a_date(other))?,
    };
    let is_millis = rounded(timestamp)?.unsigned_abs() >= MILLIS_FROM;
    within_calendar(rounded(if is_millis { timestamp } else { timestamp * 1e3 })?)
}

/// Reads a date of a given format as a time.
pub(crate) fn time_parse(text: &str, format: &str) -> Result<i64, EvalError> {
    let date = Date::read(text.trim(), format).ok_or_else(|| {
        EvalError(format!("`{}` is not a date of the form `{}`", shorten(text), shorten(format)))
    })?;
    Ok(date.local_time - date.zone_millis)
}

/// Moves a time or a date. A date keeps its format, its precision and its zone.
pub(crate) fn time_add(start: &Value, seconds: f64) -> Result<Value, EvalError> {
    let millis = rounded(seconds * 1e3)?;
    match start.clone().plain() {
        Value::Int(time) => within_calendar(time.saturating_add(millis)).map(Value::Int),
        Value::Text(text) => {
            let mut date = Date::recognize(&text)?;
            date.local_time = within_calendar(date.local_time + millis)?;
            Ok(Value::text(&date.text()))
        }
        other => Err(not_a_date(&other)),
    }
}

/// Returns whether a text is a date in one of the recognized formats.
#[must_use]
pub fn is_date(text: &str) -> bool {
    Date::recognize(text).is_ok()
}

/// A date, with all that is needed to write another one in the same way.
struct Date<'t> {
    /// The time as if the zone were UTC.
    local_time: i64,
    /// How far the zone is ahead of UTC.
    zone_millis: i64,
    format: &'t str,
    /// The digits after the seconds.
    fraction: &'t str,
    zone: &'t str,
}

impl<'t> Date<'t> {
    fn recognize(text: &'t str) -> Result<Self, EvalError> {
        FORMATS.into_iter().find_map(|format| Self::read(text.trim(), format)).ok_or_else(|| {
            EvalError(format!(
                "`{}` is not a date such as `2030-05-01T12:00:00Z`; read it with `time_millis(x)` \
                 if it is a timestamp, or as in `time_parse(x, \"%d.%m.%Y\")`",
                shorten(text)
            ))
        })
    }

    fn read(text: &'t str, format: &'t str) -> Option<Self> {
        let mut reader =
            DateReader { rest: text, year: 1970, month: 1, day: 1, ..DateReader::default() };
        reader.read_format(format)?;

        let mut fraction = "";
        let ends_with_seconds = format.ends_with(['T', 'S']);
        if ends_with_seconds && let Some(rest) = reader.rest.strip_prefix('.') {
            reader.rest = rest;
            fraction = reader.take_digits(9)?;

            // The fraction is padded or truncated to three digits.
            reader.millis = format!("{fraction:0<3.3}").parse().ok()?;
        }

        let zone = reader.rest;
        let zone_millis = reader.take_zone()?;
        Some(Self { local_time: reader.local_time()?, zone_millis, format, fraction, zone })
    }

    fn text(&self) -> String {
        let mut text = calendar::format(self.local_time, self.format);
        if !self.fraction.is_empty() {
            let millis = calendar::format(self.local_time, "%L");
            let digits = self.fraction.len().min(millis.len());
            text.extend([".", &millis[..digits], &self.fraction[digits..]]);
        }
        text + self.zone
    }
}

/// The fields that have been read from a date, and the text after them.
#[derive(Default)]
struct DateReader<'t> {
    rest: &'t str,
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    minute: i64,
    second: i64,
    millis: i64,
}

impl<'t> DateReader<'t> {
    /// Consumes the text that matches a `strftime` format, and stores its fields. Returns `None` if
    /// the text does not match, or if a directive is not supported.
    fn read_format(&mut self, format: &str) -> Option<()> {
        let mut chars = format.chars();
        while let Some(c) = chars.next() {
            if c != '%' {
                self.rest = self.rest.strip_prefix(c)?;
                continue;
            }

            match chars.next()? {
                'Y' => {
                    self.year = self.take_digits(4).filter(|year| year.len() == 4)?.parse().ok()?
                }
                'm' => self.month = self.take_number(2)?,
                'd' => self.day = self.take_number(2)?,
                'H' => self.hour = self.take_number(2)?,
                'M' => self.minute = self.take_number(2)?,
                'S' => self.second = self.take_number(2)?,
                // This is a fraction of a second, so `5` means 500 milliseconds.
                'L' => self.millis = format!("{:0<3}", self.take_digits(3)?).parse().ok()?,
                'F' => self.read_format("%Y-%m-%d")?,
                'T' => self.read_format("%H:%M:%S")?,
                // The weekday, such as `Mon`, follows from the date and is skipped.
                'a' => self.rest = self.rest.get(3..)?,
                'b' => self.month = self.take_month_name()?,
                _ => return None,
            }
        }
        Some(())
    }

    /// Reads a name such as `Jan`, and returns the number of the month, from 1.
    fn take_month_name(&mut self) -> Option<i64> {
        let (name, rest) = self.rest.split_at_checked(3)?;
        let index = MONTHS.iter().position(|month| month.eq_ignore_ascii_case(name))?;
        self.rest = rest;
        i64::try_from(index + 1).ok()
    }

    fn take_digits(&mut self, count_max: usize) -> Option<&'t str> {
        let count = self.rest.bytes().take(count_max).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        (count > 0).then_some(digits)
    }

    fn take_number(&mut self, digits_max: usize) -> Option<i64> {
        self.take_digits(digits_max)?.parse().ok()
    }

    /// Reads all remaining text as a zone, and returns its offset in milliseconds.
    fn take_zone(&mut self) -> Option<i64> {
        let zone = self.rest.trim_start();
        if ["", "Z", "z", "GMT", "UTC"].contains(&zone) {
            return Some(0);
        }

        let sign = if zone.starts_with('-') { -1 } else { 1 };
        self.rest = zone.strip_prefix(['+', '-'])?;
        let hours = self.take_number(2)?;
        self.rest = self.rest.strip_prefix(':').unwrap_or(self.rest);
        let minutes = self.take_number(2).unwrap_or(0);

        let is_valid = self.rest.is_empty() && hours < 24 && minutes < 60;
        is_valid.then_some(sign * (hours * 60 + minutes) * 60_000)
    }

    fn local_time(&self) -> Option<i64> {
        let Self { year, month, day, hour, minute, second, millis, .. } = *self;

        // An instant cannot precede 1970, so the date is read in the era that starts in 2000.
        let equivalent_year = 2000 + year % 400;
        let instant =
            format!("{equivalent_year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z");
        let time = calendar::parse_instant(&instant)?.cast_signed();
        Some(time + (year - equivalent_year) / 400 * ERA_MILLIS + millis)
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
fn rounded(number: f64) -> Result<i64, EvalError> {
    if number.abs() < 1e15 { Ok(number.round() as i64) } else { Err(outside_calendar()) }
}

fn within_calendar(time: i64) -> Result<i64, EvalError> {
    if TIMES.contains(&time) { Ok(time) } else { Err(outside_calendar()) }
}

fn outside_calendar() -> EvalError {
    EvalError("the time is outside the years 1 to 9999".to_owned())
}

fn not_a_date(value: &Value) -> EvalError {
    EvalError(format!(
        "expected a date or an integer number of milliseconds, found {}",
        value.kind()
    ))
}
