//! Java's date patterns and durations, as `__time` and `__timeShift` take them.
//!
//! `millis` is always an expression for a Unix time in milliseconds.

use crate::expression::string_literal;
use crate::text::{Piece, Text};

const MONTHS: &str =
    "January February March April May June July August September October November December";

/// Formats a time with a pattern such as `yyyy-MM-dd'T'HH`, unless a field is not supported.
///
/// Adjacent fields share one call of `time_format`. A field for which that function has no
/// directive ends the call, and gets an expression of its own.
pub(super) fn format_time(millis: &str, mut pattern: &str) -> Option<Text> {
    let mut text = Text::default();
    let mut format = String::new();

    while let Some(first) = pattern.chars().next() {
        // A token is either quoted text, or a run of one character.
        let (token, rest) = match first {
            '\'' => pattern[1..].split_once('\'')?,
            _ => pattern.split_at(pattern.find(|c| c != first).unwrap_or(pattern.len())),
        };
        pattern = rest;

        if !first.is_ascii_alphabetic() {
            format.push_str(&token.replace('%', "%%"));
        } else if let Some(directive) = directive(token) {
            format.push_str(directive);
        } else {
            push_formatted(&mut text, millis, &std::mem::take(&mut format));
            text.push(Piece::Placeholder(computed_field(millis, token)?));
        }
    }

    push_formatted(&mut text, millis, &format);
    Some(text)
}

fn push_formatted(text: &mut Text, millis: &str, format: &str) {
    if !format.is_empty() {
        text.push(Piece::Placeholder(time_format(millis, format)));
    }
}

fn time_format(millis: &str, format: &str) -> String {
    format!("time_format({millis}, {})", string_literal(format))
}

/// Returns what stands for a Java field in the format of `time_format`.
fn directive(field: &str) -> Option<&'static str> {
    Some(match field {
        "yyyy" => "%Y",
        "MM" => "%m",
        "MMM" => "%b",
        "dd" => "%d",
        "EEE" => "%a",
        "HH" => "%H",
        "mm" => "%M",
        "ss" => "%S",
        "SSS" => "%L",
        // The time zone is always UTC.
        "X" | "XXX" => "Z",
        "Z" => "+0000",
        _ => return None,
    })
}

fn computed_field(millis: &str, field: &str) -> Option<String> {
    let unpadded = |directive| format!("int({})", time_format(millis, directive));
    Some(match field {
        "yy" => format!("{}.slice(2, 4)", time_format(millis, "%Y")),
        "M" => unpadded("%m"),
        "d" => unpadded("%d"),
        "H" => unpadded("%H"),
        "MMMM" => format!("\"{MONTHS}\".split(\" \")[{} - 1]", unpadded("%m")),
        _ => return None,
    })
}

/// Parses an ISO 8601 duration of whole days, hours, minutes, and seconds, such as `-P1DT2H`.
pub(super) fn duration_millis(duration: &str) -> Option<i64> {
    let sign = if duration.starts_with('-') { -1 } else { 1 };
    let parts = duration.strip_prefix("-P").or(duration.strip_prefix('P'))?;
    let (days, time) = parts.split_once('T').unwrap_or((parts, ""));

    let mut seconds = 0;
    for part in days.split_inclusive('D').chain(time.split_inclusive(['H', 'M', 'S'])) {
        let seconds_per_unit = match part.chars().last()? {
            'D' => 86_400,
            'H' => 3_600,
            'M' => 60,
            'S' => 1,
            _ => return None,
        };
        let count: i32 = part[..part.len() - 1].parse().ok()?;
        seconds += i64::from(count) * seconds_per_unit;
    }
    Some(sign * seconds * 1_000)
}
