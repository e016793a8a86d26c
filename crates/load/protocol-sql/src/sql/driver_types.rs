//! The types in which Go's database drivers return values, which `k6/x/sql` passes on to scripts.

use hyperscale_plan::expr::quote;

/// What `lib/pq` or `go-sql-driver/mysql` makes of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DriverType {
    /// A string, a number, or a Boolean, as in the response of a step.
    Plain,
    /// The bytes of the value's text. The drivers return all types so that they do not know.
    Bytes,
    /// PostgreSQL's `bytea`, whose text encodes its bytes.
    EncodedBytes,
    /// A date or a time. MySQL's driver returns it as bytes, unless `parseTime` is set.
    Time,
}

impl DriverType {
    /// Appends a value as an object whose only key says how to convert it, such as
    /// `{"time":"2024-05-01"}`. `js/k6/x/sql/values.js` reads it.
    pub(super) fn write_tagged(self, bytes: &[u8], row: &mut String) {
        let Ok(text) = str::from_utf8(bytes) else {
            return write_object("hex", &const_hex::encode(bytes), row);
        };
        let tag = match self {
            Self::Plain => "number",
            Self::Bytes => "text",
            Self::EncodedBytes => "bytea",
            Self::Time => "time",
        };
        write_object(tag, text, row);
    }
}

fn write_object(key: &str, value: &str, row: &mut String) {
    row.push('{');
    quote(key, row);
    row.push(':');
    quote(value, row);
    row.push('}');
}
