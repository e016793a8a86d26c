//! Converts parameters to MySQL's values, and MySQL's values to the fields of a row.

use mysql_common::constants::ColumnType;
use mysql_common::packets::Column;
use mysql_common::value::Value;

use crate::sql::query::Param;
use crate::sql::rows::{Rows, Shape};

/// An execute packet begins with the command, the statement's ID, flags, and an iteration count.
const EXECUTE_HEADER_BYTES: usize = 1 + 4 + 1 + 4;
/// Times have a resolution of one microsecond.
const FRACTION_DIGITS_MAX: u8 = 6;

pub(super) fn from_param(param: &Param) -> Value {
    match param {
        Param::Null => Value::NULL,
        Param::Bool(is_true) => Value::Int((*is_true).into()),
        Param::Number(text) => parse_number(text).unwrap_or_else(|| text.into()),
        Param::Text(text) | Param::List(text) => Value::Bytes(text.clone().into_bytes()),
    }
}

/// As in SQL, only a number with an exponent is a floating-point number. Returns `None` for a
/// decimal, which is sent as its digits so that it stays exact.
fn parse_number(text: &str) -> Option<Value> {
    if text.contains(['e', 'E']) {
        return text.parse().map(Value::Double).ok();
    }
    text.parse().map(Value::Int).or_else(|_| text.parse().map(Value::UInt)).ok()
}

/// Corrects the types of decimals in an encoded execute packet. The library can send them only as
/// strings, and as a string, 10.5 would be less than 9.5.
pub(super) fn mark_decimals(execute: &mut [u8], params: &[Param]) {
    // The header is followed by a bitmap of nulls, a flag, and then two bytes for each type.
    let types_start = EXECUTE_HEADER_BYTES + params.len().div_ceil(8) + 1;
    let types = execute.iter_mut().skip(types_start).step_by(2);

    for (kind, param) in types.zip(params) {
        if matches!(param, Param::Number(_)) && *kind == ColumnType::MYSQL_TYPE_VAR_STRING as u8 {
            *kind = ColumnType::MYSQL_TYPE_NEWDECIMAL as u8;
        }
    }
}

pub(super) fn add_value(rows: &mut Rows<'_>, column: &Column, value: Value) {
    let shape = match column.column_type() {
        ColumnType::MYSQL_TYPE_JSON => Shape::Json,
        kind if kind.is_numeric_type() => Shape::Number,
        _ => Shape::Text,
    };
    rows.add_value(&column.name_str(), shape, to_text(column, value).as_deref());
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
