//! Writes the result of a query as JSON while its rows arrive.

use hyperscale_plan::expr::quote;
use hyperscale_protocol::{KEPT_BYTES_MAX, KeptResponse};

use crate::sql::driver_types::DriverType;
use crate::sql::query::SqlError;

/// The JSON type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Text,
    Number,
    /// `t` or `f`.
    Bool,
    Json,
}

/// How the values of rows are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowStyle {
    Json,
    /// The same, but the result says whether Go's driver would have returned any value as bytes.
    JsonWithNote,
    /// A value that Go's driver does not return as a string, a number, or a Boolean is tagged.
    Tagged,
}

/// Receives the result of a query.
pub(super) struct Rows<'a> {
    /// The response that gets the JSON. Without one, rows are only counted.
    kept: Option<&'a mut KeptResponse>,
    style: RowStyle,
    /// Whether Go's driver would have returned any value as bytes.
    has_driver_bytes: bool,
    /// The fields of the current row so far.
    row: String,
    /// Whether a row has been written, so that the next one needs a comma.
    has_row: bool,
    /// Rows that were returned or changed.
    pub(super) count: u64,
    /// The last ID that MySQL generated for the query.
    pub(super) last_id: Option<u64>,
    /// Number of results that ended without an error. Most statements have exactly one result.
    pub(super) completed_results: usize,
}

impl<'a> Rows<'a> {
    pub(super) fn new(kept: Option<&'a mut KeptResponse>, style: RowStyle) -> Self {
        let mut rows = Self {
            kept,
            style,
            has_driver_bytes: false,
            row: String::new(),
            has_row: false,
            count: 0,
            last_id: None,
            completed_results: 0,
        };
        rows.write("{\"rows\":[");
        rows
    }

    pub(super) fn count_only() -> Self {
        Self::new(None, RowStyle::Json)
    }

    /// Whether the caller must decode rows, instead of only counting them.
    pub(super) const fn needs_values(&self) -> bool {
        self.kept.is_some()
    }

    fn write(&mut self, text: &str) {
        if let Some(kept) = &mut self.kept {
            kept.add(Some(KEPT_BYTES_MAX), text.as_bytes());
        }
    }

    /// Adds a value to the row. Bytes that are not text become `\x` and hexadecimal digits, as in
    /// PostgreSQL.
    pub(super) fn add_value(
        &mut self,
        name: &str,
        shape: Shape,
        driver_type: DriverType,
        bytes: Option<&[u8]>,
    ) {
        let row = &mut self.row;
        row.push_str(if row.is_empty() { "" } else { "," });
        quote(name, row);
        row.push(':');
        let Some(bytes) = bytes else { return row.push_str("null") };

        // Neither `NaN` nor the `007` of ZEROFILL is a JSON number.
        let is_json = |text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
        self.has_driver_bytes |=
            matches!(driver_type, DriverType::Bytes | DriverType::EncodedBytes);
        let is_tagged = self.style == RowStyle::Tagged;
        match (shape, str::from_utf8(bytes)) {
            _ if is_tagged && driver_type != DriverType::Plain => {
                driver_type.write_tagged(bytes, row)
            }
            (Shape::Number, Ok(text)) if is_tagged && !is_json(text) => {
                driver_type.write_tagged(bytes, row)
            }
            (Shape::Bool, _) => row.push_str(if bytes == b"t" { "true" } else { "false" }),
            (Shape::Number | Shape::Json, Ok(text)) if is_json(text) => row.push_str(text),
            (_, Ok(text)) => quote(text, row),
            (_, Err(_)) => {
                let digits = const_hex::encode(bytes);
                quote(&format!("\\x{digits}"), row);
            }
        }
    }

    pub(super) fn end_row(&mut self) {
        let comma = if std::mem::replace(&mut self.has_row, true) { "," } else { "" };
        let text = format!("{comma}{{{}}}", self.row);
        self.row.clear();
        self.write(&text);
    }

    /// Ends the JSON, and returns the count.
    pub(super) fn finish(mut self, error: Option<&SqlError>) -> u64 {
        if self.needs_values() {
            let last_id = serde_json::Value::from(self.last_id);
            let error = error.map_or_else(String::new, |SqlError { state, message, .. }| {
                format!(
                    ",\"error\":{}",
                    serde_json::json!({ "sqlstate": state, "message": message })
                )
            });
            let has_note = self.style == RowStyle::JsonWithNote && self.has_driver_bytes;
            let note = if has_note { ",\"has_driver_bytes\":true" } else { "" };
            let count = self.count;
            self.write(&format!("],\"count\":{count},\"last_id\":{last_id}{error}{note}}}"));
        }
        self.count
    }
}
