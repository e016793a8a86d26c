//! The notations for times in logs.

use hyperscale_model::calendar::{WrittenDate, fraction_millis};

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
        let date_format = match text.as_bytes() {
            [_, _, b'/', ..] => "%d/%b/%Y",
            [_, _, b'-', ..] => "%d-%b-%Y",
            [_, _, _, _, b'/', ..] => "%Y/%m/%d",
            [_, _, _, _, b'-', ..] => "%Y-%m-%d",
            _ => return None,
        };
        let separator = text.matches([':', 'T', ' ']).next()?;
        let format = [date_format, separator, "%T"].concat();

        let date = WrittenDate::read(text.trim_end(), &format)?;
        let time = u64::try_from(date.time()).ok()?;
        Some(Self { seconds: time / 1_000, millis: date.has_fraction().then_some(time % 1_000) })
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
        let millis = (!fraction.is_empty()).then(|| fraction_millis(fraction).unsigned_abs());
        Some(Self { seconds: seconds.parse().ok()?, millis })
    }

    pub(super) const fn is_date(&self) -> bool {
        self.seconds >= DATE_SECONDS_MIN
    }
}
