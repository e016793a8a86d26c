//! Converts the cells of a workbook to the text that a person would type into them.

use calamine::{DataRef, ExcelDateTime};

use crate::ReadError;

/// Spreadsheets keep 15 digits of a number.
const EXACT_BELOW: f64 = 1e15;

/// Formats a zero-based row and column as a cell address, such as `B7`.
pub(super) fn address((row, column): (u32, u32)) -> String {
    // Columns count in base 26 without a zero digit, so that `AA` follows `Z`.
    let quotients = std::iter::successors(Some(column), |quotient| (quotient / 26).checked_sub(1));
    let letters: Vec<char> =
        quotients.filter_map(|quotient| char::from_u32(u32::from('A') + quotient % 26)).collect();
    format!("{}{}", letters.iter().rev().collect::<String>(), u64::from(row) + 1)
}

/// Formats a value. `format` is the cell's number format, and `position` its row and column.
pub(super) fn cell_text(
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
        DataRef::Float(value) => format_number(*value, format),
        DataRef::DateTime(value) => format_date_or_time(value),
        DataRef::Error(error) => {
            return Err(ReadError::CellError { cell: address(position), error: error.to_string() });
        }
    })
}

/// Formats a number. The cell's format can add leading or trailing zeros, but never rounds.
fn format_number(value: f64, format: &str) -> String {
    // The sum of 0.1 and 0.2 is stored with 17 digits, and shown with 15.
    let plain = format!("{value:.14e}").parse().unwrap_or(value).to_string();
    // In a format, backslashes and quotes only mark literal characters.
    let format = format.replace(['\\', '"'], "");
    if let Some(code) = format_code(&plain, &format) {
        return code;
    }

    // A format such as `0.00` keeps the trailing zeros of prices.
    let zeros = format.strip_prefix("0.").filter(|rest| rest.bytes().all(|byte| byte == b'0'));
    let decimals = plain.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    match zeros.map(str::len) {
        Some(wanted) if wanted > decimals => format!("{value:.wanted$}"),
        _ => plain,
    }
}

/// Fills an integer into a format such as `00000-0000`, which keeps the leading zeros of a postal
/// code. Returns `None` for other formats, and if the number does not fit.
fn format_code(number: &str, format: &str) -> Option<String> {
    let width = format.matches('0').count();
    let is_code = number.bytes().all(|byte| byte.is_ascii_digit())
        && format.starts_with('0')
        && format.bytes().all(|byte| b"0- ".contains(&byte));
    if !is_code || number.len() > width {
        return None;
    }

    let padded = format!("{number:0>width$}");
    let mut digits = padded.chars();
    Some(format.chars().filter_map(|c| if c == '0' { digits.next() } else { Some(c) }).collect())
}

/// Formats as ISO 8601, because a cell's own format depends on the viewer's locale.
fn format_date_or_time(value: &ExcelDateTime) -> String {
    // Excel counts in days, so a value below 1 is a time without a date.
    let days = value.as_f64();
    if value.is_duration() || days < 1.0 {
        let seconds = (days.abs() * 86_400.0).round();
        let hours = (seconds / 3_600.0).floor();
        let minutes = (seconds / 60.0).floor() % 60.0;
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
