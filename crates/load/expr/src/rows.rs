//! Reads single rows from the blob of a data source.
//!
//! A blob is either in the format of [`packed_rows`], or a sequence of JSON values, normally one
//! per line. The packed format is for tables that would be too large as JSON. It marks rows and
//! separates their values with two bytes that never occur in UTF-8, so all of its values are
//! strings.

use std::io::BufRead as _;
use std::sync::Arc;

use hyperscale_plan::{DataSource, packed_rows};
use serde::de::IgnoredAny;

use crate::Value;

/// The offset of each row in its blob.
#[derive(Debug)]
pub struct RowIndex(Vec<u32>);

impl RowIndex {
    /// Finds the rows of a source.
    ///
    /// # Errors
    ///
    /// If the blob is not a sequence of rows.
    pub fn new(source: &DataSource, blob: &[u8]) -> Result<Self, RowError> {
        let starts = row_offsets(blob, source.rows);
        starts.map(Self).map_err(|error| RowError::new(source, error))
    }

    /// The number of rows.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.0.len()
    }

    /// Parses a row below [`Self::count`], from the same source and blob.
    ///
    /// # Errors
    ///
    /// If the row is malformed.
    pub fn row(&self, source: &DataSource, blob: &[u8], row: usize) -> Result<Value, RowError> {
        parse_row(source, blob, &self.0, row)
    }
}

/// The blob of a data source is malformed.
#[derive(Debug, thiserror::Error)]
#[error("data `{source_name}`: {cause}")]
pub struct RowError {
    source_name: Box<str>,
    cause: Box<RowFault>,
}

impl RowError {
    #[cold]
    fn new(source: &DataSource, cause: RowFault) -> Self {
        Self { source_name: source.name.as_str().into(), cause: Box::new(cause) }
    }
}

/// What is wrong with a blob or with one of its rows.
#[derive(Debug, thiserror::Error)]
enum RowFault {
    #[error(transparent)]
    OffsetTooLarge(#[from] std::num::TryFromIntError),
    #[error(transparent)]
    Read(#[from] std::io::Error),
    #[error(transparent)]
    InvalidSequence(#[from] serde_json::Error),
    #[error(transparent)]
    InvalidUtf8(#[from] std::str::Utf8Error),
    #[error(transparent)]
    InvalidJson(#[from] crate::JsonError),
}

/// Finds the offset of each row. Where possible, rows are validated only when they are read,
/// because a core that is blocked for too long counts as hung. `count` is the number of rows that
/// the plan declares for the source.
fn row_offsets(blob: &[u8], count: u64) -> Result<Vec<u32>, RowFault> {
    if packed_rows::is_packed(blob) {
        return Ok(packed_rows::starts(blob).map(u32::try_from).collect::<Result<_, _>>()?);
    }

    // If there are as many lines as rows, the JSON does not need to be parsed.
    let mut lines = Vec::new();
    let mut rest = blob;
    while !rest.is_empty() {
        lines.push(u32::try_from(blob.len() - rest.len())?);
        rest.skip_until(b'\n')?;
    }
    if lines.len() as u64 == count {
        return Ok(lines);
    }

    // A client of the API may have separated its rows in another way.
    let mut rows = serde_json::Deserializer::from_slice(blob).into_iter::<IgnoredAny>();
    let mut starts = Vec::new();
    loop {
        let start = u32::try_from(rows.byte_offset())?;
        match rows.next().transpose()? {
            Some(IgnoredAny) => starts.push(start),
            None => return Ok(starts),
        }
    }
}

/// Parses the row with the index `row`. `starts` is the result of `row_offsets` for this blob.
fn parse_row(
    source: &DataSource,
    blob: &[u8],
    starts: &[u32],
    row: usize,
) -> Result<Value, RowError> {
    let end = starts.get(row + 1).map_or(blob.len(), |next| *next as usize);
    let bytes = &blob[starts[row] as usize..end];

    let value = if packed_rows::is_packed(blob) {
        let values = packed_rows::values(bytes).map(|value| value.map(Value::text));
        let values: Result<Vec<Value>, _> = values.collect();
        Value::List(Arc::new(values.map_err(|error| RowError::new(source, error.into()))?))
    } else {
        let text =
            std::str::from_utf8(bytes).map_err(|error| RowError::new(source, error.into()))?;
        crate::parse_json(text).map_err(|error| RowError::new(source, error.into()))?
    };

    // The rows of a table hold only values. The column names are stored once, in the source.
    Ok(match (&source.columns, value) {
        (Some(columns), Value::List(values)) => {
            Value::Map(Arc::new(columns.iter().cloned().zip(values.iter().cloned()).collect()))
        }
        (_, value) => value,
    })
}
