//! The rows of data sources.
//!
//! As values, rows take up to 50 times the memory of their text. So only small sources are parsed
//! in advance; a large one stays in its blob, with four bytes for each row, and an iteration parses
//! its own.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use hyperscale_expr::{RowError, RowIndex};
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{DataIndex, DataSource, Plan};

use crate::error::DataError;

/// The largest blob that is parsed in advance.
const PARSED_BYTES_MAX: usize = 256 << 10;

/// The rows of a plan's data sources, read once for all cores of an attempt.
#[derive(Debug)]
pub(crate) struct Rows(Vec<SourceRows>);

impl Rows {
    pub(crate) fn read(plan: &Plan, blobs: &BTreeMap<BlobHash, Bytes>) -> Result<Self, DataError> {
        let mut sources = Vec::new();
        for source in &plan.data {
            let blob = blobs.get(&source.blob).ok_or(DataError::MissingFile)?;
            sources.push(SourceRows::read(source, blob)?);
        }
        Ok(Self(sources))
    }

    pub(crate) fn of(&self, source: DataIndex) -> Option<&SourceRows> {
        self.0.get(source.get())
    }
}

#[derive(Debug)]
pub(crate) enum SourceRows {
    Parsed(Vec<Value>),
    Indexed { blob: Bytes, starts: RowIndex },
}

/// The row of each large source that a core parsed last: a request often reads several of its
/// fields.
#[derive(Debug, Default)]
pub(crate) struct LastRows(RefCell<BTreeMap<DataIndex, (usize, Value)>>);

impl SourceRows {
    fn read(source: &DataSource, blob: &Bytes) -> Result<Self, RowError> {
        let starts = RowIndex::new(source, blob)?;
        if blob.len() > PARSED_BYTES_MAX {
            return Ok(Self::Indexed { blob: blob.clone(), starts });
        }
        let rows = (0..starts.count()).map(|row| starts.row(source, blob, row));
        rows.collect::<Result<_, _>>().map(Self::Parsed)
    }

    pub(crate) const fn len(&self) -> usize {
        match self {
            Self::Parsed(rows) => rows.len(),
            Self::Indexed { starts, .. } => starts.count(),
        }
    }

    /// A row below [`Self::len`].
    pub(crate) fn get(
        &self,
        index: DataIndex,
        source: &DataSource,
        row: usize,
        last: &LastRows,
    ) -> Result<Value, RowError> {
        let (blob, starts) = match self {
            Self::Parsed(rows) => return Ok(rows[row].clone()),
            Self::Indexed { blob, starts } => (blob, starts),
        };

        let mut last = last.0.borrow_mut();
        if let Some((_, value)) = last.get(&index).filter(|(known, _)| *known == row) {
            return Ok(value.clone());
        }
        let value = starts.row(source, blob, row)?;
        last.insert(index, (row, value.clone()));
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::{OnEnd, Per, Pick, packed_rows};

    use super::*;

    #[test]
    fn small_large_and_packed_blobs_give_the_same_rows() {
        let mut source = DataSource {
            name: "users".to_owned(),
            blob: BlobHash([0; 32]),
            rows: 0,
            columns: Some(vec!["id".to_owned(), "note".to_owned()]),
            pick: Pick::Sequential,
            on_end: OnEnd::Stop,
            per: Per::Iteration,
            batch: None,
        };
        for count in [3, 30_000] {
            let (mut lines, mut packed) = (String::new(), Vec::new());
            for id in 0..count {
                lines += &format!("[\"{id}\",\"ü\\nb\"]\n");
                packed_rows::push(&mut packed, &[&id.to_string(), "ü\nb"]);
            }

            source.rows = count as u64;
            let spread = lines.replace(',', ",\n");

            for blob in [lines.into_bytes(), spread.into_bytes(), packed] {
                let rows = SourceRows::read(&source, &blob.into()).unwrap();
                let last = LastRows::default();

                assert_eq!(rows.len(), count);
                assert_eq!(matches!(rows, SourceRows::Parsed(_)), count == 3);
                for id in [0, 0, count - 1, 1] {
                    let row = rows.get(DataIndex(0), &source, id, &last).unwrap();
                    assert_eq!(row.to_string(), format!("{{\"id\":\"{id}\",\"note\":\"ü\\nb\"}}"));
                }
            }
        }
    }
}
