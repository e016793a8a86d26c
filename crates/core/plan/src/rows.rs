//! Fixed shares of `unique` rows. They apply to sources with `on_end: recycle`, and to jobs without
//! [work pools](crate::WorkPool), which are those of one process.
//!
//! An iteration that reads `unique` sources makes one *draw*, which gives it a row of each of them.
//! A workflow's draws are numbered over the whole run and split into [`Slice`]s as its load is, so
//! no two shards make the same draw. Workflows that read the same source get equal shares of its
//! rows, so they need no coordination while they run.
//!
//! Within its slice, a shard makes its draws in order and under a [`RowLease`]. An attempt that
//! replaces a lost one starts after all leased draws, so no row is sent twice.

use hyperscale_model::WorkflowIndex;
use serde::{Deserialize, Serialize};

use crate::ir::{DataIndex, DataSource, OnEnd, Pick, Plan};
use crate::slice::Slice;
use crate::vu_rows::{DataUse, iteration_readers, vu_row_count};
use crate::work_pool::{Batch, Supply};

/// The draws that an attempt may make.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RowLease {
    /// Its shard's share of the workflow's draws.
    pub slice: Slice,
    /// The first draw, by its number within the slice.
    pub from: u64,
    /// The exclusive end of the leased draws.
    pub until: u64,
    /// The leased numbers, if the workflow draws from work pools.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batches: Option<Vec<Batch>>,
    /// What is left in those pools.
    #[serde(default)]
    pub supply: Supply,
}

/// The `unique` sources that a workflow draws from.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UniqueRows(Vec<SourceShare>);

/// A workflow's rows of one source. The workflows that read the source take its rows in turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SourceShare {
    source: DataIndex,
    /// The rows before this one belong to VUs.
    first: u64,
    /// Number of rows from `first` on.
    rows: u64,
    on_end: OnEnd,
    /// Index of this workflow among those that read the source.
    reader_index: u64,
    /// Number of workflows whose iterations read the source.
    readers: u64,
}

impl UniqueRows {
    /// The sources of a workflow. Traverses the whole plan, unless it has no `unique` source.
    #[must_use]
    pub fn of(plan: &Plan, workflow: WorkflowIndex) -> Self {
        if !plan.data.iter().any(is_unique) {
            return Self::default();
        }

        // A workflow can read a source once per VU or once per iteration. VUs own the first rows,
        // and only the iterations draw from the rest.
        let uses = DataUse::of_all(plan);
        let mut shares = Vec::new();
        for (index, source) in plan.sources().filter(|(_, source)| is_unique(source)) {
            let Some(reader_index) =
                iteration_readers(&uses, index).position(|reader| reader == workflow)
            else {
                continue;
            };

            let first = vu_row_count(plan, &uses, index);
            shares.push(SourceShare {
                source: index,
                first,
                rows: source.rows.saturating_sub(first),
                on_end: source.on_end,
                reader_index: reader_index as u64,
                readers: iteration_readers(&uses, index).count() as u64,
            });
        }
        Self(shares)
    }

    /// Whether the workflow draws nothing.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The row of a source that a draw gives, by the draw's number over the whole run; `None` if
    /// they are used up, or if the workflow does not draw from it.
    #[must_use]
    pub fn row(&self, source: DataIndex, draw: u64) -> Option<u64> {
        let drawn = self.0.iter().find(|drawn| drawn.source == source)?;
        let row = draw.checked_mul(drawn.readers)?.checked_add(drawn.reader_index)?;
        let row = match drawn.on_end {
            OnEnd::Stop => (row < drawn.rows).then_some(row),
            OnEnd::Recycle => row.checked_rem(drawn.rows),
        };
        Some(drawn.first + row?)
    }

    /// Number of draws of a slice that find a row in every source, over the whole run.
    #[must_use]
    pub fn draws(&self, slice: &Slice) -> u64 {
        let stopping = self.0.iter().filter(|drawn| drawn.on_end == OnEnd::Stop);
        slice.count(stopping.map(SourceShare::own_rows).min().unwrap_or(u64::MAX))
    }

    /// The sources with `on_end: stop`, each with the number of its rows in a slice of the draws.
    pub fn finite_sources(&self, slice: &Slice) -> impl Iterator<Item = (DataIndex, u64)> {
        let stopping = self.0.iter().filter(|drawn| drawn.on_end == OnEnd::Stop);
        stopping.map(move |drawn| (drawn.source, slice.count(drawn.own_rows())))
    }
}

impl SourceShare {
    /// Number of rows that belong to the workflow.
    fn own_rows(&self) -> u64 {
        self.rows.saturating_sub(self.reader_index).div_ceil(self.readers.max(1))
    }
}

fn is_unique(source: &DataSource) -> bool {
    source.pick == Pick::Unique
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn drawn(rows: u64, reader_index: u64, readers: u64, on_end: OnEnd) -> UniqueRows {
        UniqueRows(vec![SourceShare {
            source: DataIndex(0),
            first: 0,
            rows,
            on_end,
            reader_index,
            readers,
        }])
    }

    proptest! {
        #[test]
        fn dat_01_each_row_belongs_to_one_draw_of_one_shard_of_one_workflow(
            rows in 0u64..300,
            readers in 1u64..4,
            datacenters in proptest::collection::vec(1u32..5, 1..4),
            shards in 1usize..5,
        ) {
            let mut given = vec![0; usize::try_from(rows).unwrap()];
            let mut owned = 0;

            for reader_index in 0..readers {
                let unique = drawn(rows, reader_index, readers, OnEnd::Stop);
                let parts = Slice::whole().split(&datacenters);
                for slice in parts.iter().flat_map(|part| part.split_evenly(shards)) {
                    let draws = unique.draws(&slice);
                    owned += draws;
                    for local in 0..draws {
                        let draw = slice.global(local).unwrap();
                        let row = unique.row(DataIndex(0), draw).unwrap();
                        given[usize::try_from(row).unwrap()] += 1;
                    }
                    let next = slice.global(draws).unwrap();
                    prop_assert_eq!(unique.row(DataIndex(0), next), None, "its rows are used up");
                }
            }

            prop_assert!(given.iter().all(|&times| times == 1), "{given:?}");
            prop_assert_eq!(owned, rows);
        }

        #[test]
        fn dat_01_recycled_rows_come_in_rounds(rows in 1u64..50, readers in 1u64..4) {
            let mut given = vec![0; usize::try_from(rows).unwrap()];

            for reader_index in 0..readers {
                let unique = drawn(rows, reader_index, readers, OnEnd::Recycle);
                for draw in 0..rows {
                    let row = unique.row(DataIndex(0), draw).unwrap();
                    given[usize::try_from(row).unwrap()] += 1;
                }
            }

            prop_assert!(given.iter().all(|&times| times == readers), "{given:?}");
        }
    }

    #[test]
    fn dat_01_the_shortest_source_ends_the_draws() {
        let source = |index, rows, on_end| SourceShare {
            source: DataIndex(index),
            first: 0,
            rows,
            on_end,
            reader_index: 0,
            readers: 1,
        };
        let unique = UniqueRows(vec![
            source(0, 9, OnEnd::Stop),
            source(1, 4, OnEnd::Stop),
            source(2, 2, OnEnd::Recycle),
        ]);

        let whole = Slice::whole();
        assert_eq!(unique.draws(&whole), 4);
        assert_eq!(unique.row(DataIndex(2), 3), Some(1));
        let ending: Vec<_> = unique.finite_sources(&whole).collect();
        assert_eq!(
            ending,
            [(DataIndex(0), 9), (DataIndex(1), 4)],
            "five rows of the first are left"
        );
    }

    #[test]
    fn dat_01_no_rows_are_used_up_from_the_start() {
        for on_end in [OnEnd::Stop, OnEnd::Recycle] {
            assert_eq!(drawn(0, 0, 1, on_end).row(DataIndex(0), 0), None);
        }
    }
}
