//! Converts MySQL's values to the fields of a row.

use mysql_common::constants::ColumnType;
use mysql_common::packets::Column;
use mysql_common::value::Value;

use crate::sql::driver_types::DriverType;
use crate::sql::rows::{Rows, Shape};

/// Times have a resolution of one microsecond.
const FRACTION_DIGITS_MAX: u8 = 6;

pub(super) fn add_value(rows: &mut Rows<'_>, column: &Column, value: Value) {
    let shape = match column.column_type() {
        ColumnType::MYSQL_TYPE_JSON => Shape::Json,
        kind if kind.is_numeric_type() => Shape::Number,
        _ => Shape::Text,
    };
    rows.add_value(
        &column.name_str(),
        shape,
        driver_type(column),
        to_text(column, value).as_deref(),
    );
}

fn driver_type(column: &Column) -> DriverType {
    match column.column_type() {
        ColumnType::MYSQL_TYPE_TINY
        | ColumnType::MYSQL_TYPE_SHORT
        | ColumnType::MYSQL_TYPE_INT24
        | ColumnType::MYSQL_TYPE_LONG
        | ColumnType::MYSQL_TYPE_LONGLONG
        | ColumnType::MYSQL_TYPE_YEAR
        | ColumnType::MYSQL_TYPE_FLOAT
        | ColumnType::MYSQL_TYPE_DOUBLE => DriverType::Plain,
        ColumnType::MYSQL_TYPE_DATE
        | ColumnType::MYSQL_TYPE_NEWDATE
        | ColumnType::MYSQL_TYPE_DATETIME
        | ColumnType::MYSQL_TYPE_TIMESTAMP => DriverType::Time,
        _ => DriverType::Bytes,
    }
}

/// Formats a binary value as the text protocol would, so that a query gives the same body with and
/// without parameters. Returns `None` for `NULL`.
fn to_text(column: &Column, value: Value) -> Option<Vec<u8>> {
    let text = match value {
        Value::NULL => return None,
        // Strings, decimals, and all values of the text protocol arrive as bytes.
        Value::Bytes(bytes) => return Some(bytes),
        // Numbers can differ from the server's text: they get no `ZEROFILL` padding or exponent.
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Double(number) => number.to_string(),

        Value::Date(year, month, day, ..)
            if column.column_type() == ColumnType::MYSQL_TYPE_DATE =>
        {
            format!("{year:04}-{month:02}-{day:02}")
        }
        Value::Date(year, month, day, hour, minute, second, micros) => {
            let fraction = second_fraction(column, micros);
            format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{fraction}")
        }
        // A `TIME` is a duration, whose days are written as hours.
        Value::Time(is_negative, days, hours, minutes, seconds, micros) => {
            let sign = if is_negative { "-" } else { "" };
            let hours = u64::from(days) * 24 + u64::from(hours);
            let fraction = second_fraction(column, micros);
            format!("{sign}{hours:02}:{minutes:02}:{seconds:02}{fraction}")
        }
    };
    Some(text.into_bytes())
}

/// The decimal point and as many digits as the column has, or nothing if it has none.
fn second_fraction(column: &Column, micros: u32) -> String {
    let digits = usize::from(column.decimals().min(FRACTION_DIGITS_MAX));
    if digits == 0 {
        return String::new();
    }

    let mut fraction = format!(".{micros:06}");
    fraction.truncate(1 + digits);
    fraction
}

/// These types are server-internal, and the library panics on their binary values.
pub(super) fn has_internal_type(column: &Column) -> bool {
    matches!(
        column.column_type(),
        ColumnType::MYSQL_TYPE_TIMESTAMP2
            | ColumnType::MYSQL_TYPE_DATETIME2
            | ColumnType::MYSQL_TYPE_TIME2
            | ColumnType::MYSQL_TYPE_TYPED_ARRAY
            | ColumnType::MYSQL_TYPE_UNKNOWN
    )
}
