//! The notations for times in logs.

use hyperscale_model::calendar::parse_instant;

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const MONTH_NUMBERS: [&str; 12] =
    ["01", "02", "03", "04", "05", "06", "07", "08", "09", "10", "11", "12"];
/// A Unix time in 1973. Smaller numbers are more likely to be offsets or durations than dates.
const DATE_SECONDS_MIN: u64 = 100_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Timestamp {
    /// Seconds since 1970.
    pub(super) seconds: u64,
    /// The fraction of the second, if the log has one.
    pub(super) millis: Option<u64>,
}

impl Timestamp {
    /// Parses `01/May/2026:12:00:00 +0200` or `2026-05-01T12:00:00+02:00`, with an optional fraction.
    /// A time without a zone counts as UTC, because a test needs only the intervals between times.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (date, rest) = text.split_once([':', 'T', ' '])?;
        let (clock, rest) = rest.split_at_checked("12:00:00".len())?;
        let rest = rest.strip_prefix(['.', ',']).unwrap_or(rest);
        let zone = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        let fraction = rest.strip_suffix(zone)?;

        let mut iso = String::with_capacity("2026-05-01T12:00:00+02:00".len());
        push_iso_date(&mut iso, date)?;
        iso.extend(["T", clock]);
        push_iso_zone(&mut iso, zone)?;
        Some(Self { seconds: parse_instant(&iso)? / 1_000, millis: millis_of(fraction) })
    }

    /// Parses a Unix time. Its length shows whether it is in seconds or in a smaller unit.
    pub(super) fn parse_number(text: &str) -> Option<Self> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
            return None;
        }

        let (seconds, fraction) = match whole.len() {
            0..=10 => (whole, fraction),
            // Milliseconds, microseconds, or nanoseconds.
            13 | 16 | 19 => whole.split_at(10),
            _ => return None,
        };
        Some(Self { seconds: seconds.parse().ok()?, millis: millis_of(fraction) })
    }

    pub(super) const fn is_date(&self) -> bool {
        self.seconds >= DATE_SECONDS_MIN
    }
}

fn push_iso_date(iso: &mut String, date: &str) -> Option<()> {
    let name = date.get(3..6)?;
    match MONTHS.iter().position(|month| *month == name) {
        Some(month) => iso.extend([date.get(7..)?, "-", MONTH_NUMBERS[month], "-", date.get(..2)?]),
        None => iso.extend(date.chars().map(|c| if c == '/' { '-' } else { c })),
    }
    Some(())
}

fn push_iso_zone(iso: &mut String, zone: &str) -> Option<()> {
    match zone.trim() {
        "" | "Z" | "UTC" | "GMT" => iso.push('Z'),
        offset => {
            let (hours, minutes) = offset.split_at_checked("+02".len())?;
            let minutes = minutes.trim_start_matches(':');
            let padding = "00".get(minutes.len()..).unwrap_or_default();
            iso.extend([hours, ":", padding, minutes]);
        }
    }
    Some(())
}

fn millis_of(fraction: &str) -> Option<u64> {
    if fraction.is_empty() {
        return None;
    }
    format!("{fraction:0<3}").get(..3)?.parse().ok()
}
