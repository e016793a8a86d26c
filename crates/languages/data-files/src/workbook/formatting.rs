//! Formats cells.

use calamine::{DataRef, ExcelDateTime};

use crate::ReadError;

/// Spreadsheets keep 15 digits of a number.
const EXACT_BELOW: f64 = 1e15;

/// Formats a zero-based row and column as a cell address, such as `B7`.
pub(super) fn address((row, column): (u32, u32)) -> String {
    let rests = std::iter::successors(Some(column), |rest| (rest / 26).checked_sub(1));
    let letters: Vec<char> =
        rests.filter_map(|rest| char::from_u32(u32::from('A') + rest % 26)).collect();
    format!("{}{}", letters.iter().rev().collect::<String>(), u64::from(row) + 1)
}

pub(super) fn text(
    value: &DataRef<'_>,
    format: &str,
    position: (u32, u32),
) -> Result<String, ReadError> {
    Ok(match value {
        DataRef::Empty => String::new(),
        DataRef::SharedString(text) => (*text).to_owned(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
            text.clone()
        }
        DataRef::Bool(value) => value.to_string(),
        DataRef::Int(value) => value.to_string(),
        DataRef::Float(value) if value.abs() >= EXACT_BELOW => {
            return Err(ReadError::Rounded { cell: address(position) });
        }
        DataRef::Float(value) => number(*value, format),
        DataRef::DateTime(value) => date_or_time(value),
        DataRef::Error(error) => {
            return Err(ReadError::CellError { cell: address(position), error: error.to_string() });
        }
    })
}

/// Formats of only zeros and dashes keep the leading zeros of codes, as in `00000-0000`, and those
/// such as `0.00` the trailing ones of prices. No format rounds a value.
fn number(value: f64, format: &str) -> String {
    // The sum of 0.1 and 0.2 is stored with 17 digits, and shown with 15.
    let plain = format!("{value:.14e}").parse().unwrap_or(value).to_string();
    let format = format.replace(['\\', '"'], "");
    let zeros = format.matches('0').count();
    let is_code = plain.bytes().all(|byte| byte.is_ascii_digit())
        && format.starts_with('0')
        && format.bytes().all(|byte| b"0- ".contains(&byte));
    if is_code && plain.len() <= zeros {
        let padded = format!("{plain:0>zeros$}");
        let mut digits = padded.chars();
        return format
            .chars()
            .filter_map(|c| if c == '0' { digits.next() } else { Some(c) })
            .collect();
    }
    let decimals = format.strip_prefix("0.").filter(|rest| rest.bytes().all(|byte| byte == b'0'));
    let present = plain.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    match decimals.map(str::len) {
        Some(wanted) if wanted > present => format!("{value:.wanted$}"),
        _ => plain,
    }
}

/// Formats as ISO 8601, because a cell's own format depends on the viewer's locale.
fn date_or_time(value: &ExcelDateTime) -> String {
    let days = value.as_f64();
    if value.is_duration() || days < 1.0 {
        let seconds = (days.abs() * 86_400.0).round();
        let (hours, minutes) = ((seconds / 3_600.0).floor(), (seconds / 60.0).floor() % 60.0);
        let sign = if days < 0.0 { "-" } else { "" };
        return format!("{sign}{hours:02}:{minutes:02}:{:02}", seconds % 60.0);
    }
    let (year, month, day, hour, minute, second, milli) = value.to_ymd_hms_milli();
    let date = format!("{year:04}-{month:02}-{day:02}");
    match (hour, minute, second, milli) {
        (0, 0, 0, 0) => date,
        (.., 0) => format!("{date}T{hour:02}:{minute:02}:{second:02}"),
        _ => format!("{date}T{hour:02}:{minute:02}:{second:02}.{milli:03}"),
    }
}
