//! Rows that belong to VUs.
//!
//! The VUs of all workflows and datacenters that own rows of a source are numbered without gaps:
//! first VU 1 of each, then VU 2 of each, and so on. That *row number* follows from the plan alone,
//! so a VU has the same row on any core, and its replacement has it too. Iterations draw the
//! `unique` rows that follow those of all VUs.
//!
//! For example, if workflow A has three VUs and workflow B has one:
//!
//! ```text
//! row     0    1    2    3    4 and above
//! owner   A1   B1   A2   A3   iterations
//! ```

use std::collections::BTreeSet;

use hyperscale_model::WorkflowIndex;

use crate::ir::{DataIndex, DataSource, Per, Pick, Plan, Split, Workflow};
use crate::load::LoadKind;
use crate::slice::Slice;
use crate::walk::data_of;

/// The sources that a workflow reads, by the owner of the rows.
#[derive(Debug)]
pub(crate) struct DataUse {
    pub(crate) of_vus: BTreeSet<DataIndex>,
    pub(crate) of_iterations: BTreeSet<DataIndex>,
}

impl DataUse {
    fn of(plan: &Plan, workflow: &Workflow) -> Self {
        let is_per_vu = |index: &DataIndex| {
            plan.data.get(index.get()).is_some_and(|source| source.per == Per::Vu)
        };

        let mut of_vus = data_of(&workflow.vu_setup);
        of_vus.extend(workflow.data().into_iter().filter(is_per_vu));

        let mut of_iterations = &data_of(&workflow.steps) | &data_of(&workflow.finally);
        // A teardown without a row of the VU sees that of its last iteration.
        of_iterations.extend(data_of(&workflow.vu_teardown).difference(&of_vus));
        of_iterations.retain(|index| !is_per_vu(index));

        Self { of_vus, of_iterations }
    }

    /// One entry per workflow, in plan order.
    pub(crate) fn of_all(plan: &Plan) -> Vec<Self> {
        plan.workflows.iter().map(|workflow| Self::of(plan, workflow)).collect()
    }
}

/// The workflows whose VUs own rows of a source, with their indices.
pub(crate) fn owners<'p>(
    plan: &'p Plan,
    uses: &'p [DataUse],
    source: DataIndex,
) -> impl Iterator<Item = (usize, &'p Workflow)> {
    let all = plan.workflows.iter().enumerate().zip(uses);
    all.filter(move |(_, uses)| uses.of_vus.contains(&source)).map(|(owner, _)| owner)
}

/// The workflows whose iterations draw rows of a source, in plan order.
pub(crate) fn iteration_readers(
    uses: &[DataUse],
    source: DataIndex,
) -> impl Iterator<Item = WorkflowIndex> {
    uses.iter()
        .zip((0..).map(WorkflowIndex))
        .filter(move |(uses, _)| uses.of_iterations.contains(&source))
        .map(|(_, workflow)| workflow)
}

/// Whether the iterations of any workflow draw rows of a source.
pub(crate) fn is_drawn(uses: &[DataUse], source: DataIndex) -> bool {
    iteration_readers(uses, source).next().is_some()
}

/// The number of VUs that own a row of a source, in one copy of the load.
pub(crate) fn vu_row_count(plan: &Plan, uses: &[DataUse], source: DataIndex) -> u64 {
    owners(plan, uses, source).map(|(_, workflow)| u64::from(workflow.load.vus_max())).sum()
}

/// A `unique` source that cannot give each VU a row of its own.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}; {advice}")]
pub struct RowsError {
    /// Name of the source.
    pub source_name: String,
    /// Description of the problem.
    pub problem: String,
    /// Suggested fix.
    pub advice: &'static str,
}

impl Plan {
    pub(crate) fn sources(&self) -> impl Iterator<Item = (DataIndex, &DataSource)> {
        (0..).map(DataIndex).zip(&self.data)
    }

    /// Whether the VUs of a workflow have rows that no two concurrent VUs may share.
    #[must_use]
    pub fn vus_own_unique_rows(&self, workflow: WorkflowIndex) -> bool {
        let is_unique = |index: &DataIndex| {
            self.data.get(index.get()).is_some_and(|source| source.pick == Pick::Unique)
        };
        self.workflow(workflow)
            .is_some_and(|workflow| DataUse::of(self, workflow).of_vus.iter().any(is_unique))
    }

    /// The workflows whose iterations read a source, each with whether its VUs also own rows of it.
    #[must_use]
    pub fn iterations_reading(&self, source: DataIndex) -> Vec<(WorkflowIndex, bool)> {
        let all = (0..).map(WorkflowIndex).zip(DataUse::of_all(self));
        let readers = all.filter(|(_, uses)| uses.of_iterations.contains(&source));
        readers.map(|(index, uses)| (index, uses.of_vus.contains(&source))).collect()
    }

    /// Rows of a `unique` source that iterations can draw; `None` if only VUs read it.
    #[must_use]
    pub fn rows_to_draw(&self, source: DataIndex) -> Option<u64> {
        let uses = DataUse::of_all(self);
        let vu_rows = vu_row_count(self, &uses, source);
        if vu_rows > 0 && !is_drawn(&uses, source) {
            return None;
        }
        Some(self.data.get(source.get())?.rows.saturating_sub(vu_rows))
    }

    /// Checks that each VU that needs a `unique` row gets one, for the given number of datacenters.
    ///
    /// # Errors
    ///
    /// The first source that has too few.
    pub fn check_vu_rows(&self, datacenters: u64) -> Result<(), RowsError> {
        let uses = DataUse::of_all(self);
        let copies = if self.run.split == Split::Each { datacenters.max(1) } else { 1 };

        for (index, source) in self.sources().filter(|(_, source)| source.pick == Pick::Unique) {
            self.check_unique_source(&uses, index, source, copies)?;
        }
        Ok(())
    }

    /// Checks that a source has rows for the VUs of `copies` whole loads, and for any iterations.
    fn check_unique_source(
        &self,
        uses: &[DataUse],
        index: DataIndex,
        source: &DataSource,
        copies: u64,
    ) -> Result<(), RowsError> {
        let DataSource { name, rows, .. } = source;
        let error = |problem, advice| RowsError { source_name: name.clone(), problem, advice };

        let vus = vu_row_count(self, uses, index);
        let needed = vus.saturating_mul(copies);
        if needed > *rows {
            let each = match copies {
                1 => String::new(),
                _ => format!(" ({vus} in each of {copies} datacenters)"),
            };
            let problem =
                format!("`{name}` has too few unique rows: {rows} for {needed} VUs{each}");
            let has_arrival_rate =
                owners(self, uses, index).any(|(_, owner)| owner.load.kind() == LoadKind::Arrivals);
            let advice = if has_arrival_rate {
                "an arrival rate can use up to `max_vus` VUs: set `max_vus`, or add rows"
            } else {
                "add rows, or run fewer VUs"
            };
            return Err(error(problem, advice));
        }

        // The other rules apply only if VUs and iterations share the source.
        if vus == 0 || !is_drawn(uses, index) {
            return Ok(());
        }

        // With `Split::Each`, every datacenter runs a copy of the whole load. Iterations skip the
        // VUs' rows of only one copy, so they would reuse those of the others.
        if self.run.split == Split::Each {
            let problem = format!(
                "with `each: true`, VUs and iterations cannot both take unique rows of `{name}`"
            );
            let advice = "set `per: vu`, or give the iterations a data source of their own";
            return Err(error(problem, advice));
        }

        if needed == *rows {
            let problem = format!(
                "VUs own all {rows} unique rows of `{name}`, so none is left for iterations"
            );
            let advice = "set `per: vu` to give iterations the row of their VU, or add rows";
            return Err(error(problem, advice));
        }
        Ok(())
    }
}

/// The rows of the VUs of one workflow in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VuRows {
    sources: Vec<OwnedSource>,
    copy: LoadCopy,
}

/// A source of which the workflow's VUs own rows.
#[derive(Debug, Clone, PartialEq, Eq)]
struct OwnedSource {
    source: DataIndex,
    per: Per,
    /// The planned VUs of each workflow that owns rows; `owner_index` is this workflow's entry.
    vus: Vec<u64>,
    owner_index: usize,
    /// The first row number that VUs cannot have; `None` if rows can be shared.
    end: Option<u64>,
}

impl VuRows {
    /// The rows of a shard, given its slices of the load and of the unique rows.
    #[must_use]
    pub fn of(plan: &Plan, workflow: WorkflowIndex, (load, rows): (&Slice, &Slice)) -> Self {
        let uses = if plan.data.is_empty() { Vec::new() } else { DataUse::of_all(plan) };
        let sources = plan.sources().filter_map(|(index, source)| {
            let owners = || owners(plan, &uses, index);
            let owner_index = owners().position(|(at, _)| at == usize::from(workflow.0))?;
            let vus: Vec<u64> = owners().map(|(_, owner)| owner.load.vus_max().into()).collect();

            // VUs beyond the plan may take spare rows, unless those belong to iterations.
            let end = if is_drawn(&uses, index) {
                source.rows.min(vus.iter().sum())
            } else {
                source.rows
            };
            let end = (source.pick == Pick::Unique).then_some(end);
            Some(OwnedSource { source: index, per: source.per, vus, owner_index, end })
        });

        let copy = LoadCopy::of(load, rows).unwrap_or(LoadCopy::ONLY);
        Self { sources: sources.collect(), copy }
    }

    fn find(&self, source: DataIndex) -> Option<&OwnedSource> {
        self.sources.iter().find(|owned| owned.source == source)
    }

    /// Whether an expression refers to the VU's own row of a source.
    #[must_use]
    pub fn is_own(&self, source: DataIndex, is_in_iteration: bool) -> bool {
        self.find(source).is_some_and(|owned| owned.per == Per::Vu || !is_in_iteration)
    }

    /// Returns the row number of a VU, given its number within the whole load. Only a VU beyond the
    /// planned ones can get `None`, which means that no unique row is left for it.
    #[must_use]
    pub fn row_number(&self, source: DataIndex, vu: u64) -> Option<u64> {
        let OwnedSource { vus, owner_index, end, .. } = self.find(source)?;

        let row_in_copy = match vu.checked_sub(vus[*owner_index]) {
            // Count the VUs before this one: all with lower numbers, and those with the same number
            // in earlier workflows.
            None => vus
                .iter()
                .enumerate()
                .map(|(owner, planned)| (vu + u64::from(owner < *owner_index)).min(*planned))
                .sum(),
            // After all planned VUs, the workflows take rows in turn.
            Some(beyond) => {
                vus.iter().sum::<u64>() + beyond * vus.len() as u64 + *owner_index as u64
            }
        };

        let row = row_in_copy * self.copy.count + self.copy.index;
        end.is_none_or(|end| row < end).then_some(row)
    }
}

/// The position of a datacenter among those that each run the whole load. Such datacenters take
/// rows in turn: number `i` of the load has the row `i * count + index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LoadCopy {
    count: u64,
    index: u64,
}

impl LoadCopy {
    /// The load runs only once, even if it is divided among datacenters.
    const ONLY: Self = Self { count: 1, index: 0 };

    /// Recovers the position from the first two numbers of a shard's load and of its rows.
    fn of(load: &Slice, rows: &Slice) -> Option<Self> {
        let step = |slice: &Slice| Some(slice.global(1)? - slice.global(0)?);
        let count = step(rows)? / step(load)?;
        let index = rows.global(0)?.checked_sub(load.global(0)? * count)?;
        (index < count).then_some(Self { count, index })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_model::BlobHash;
    use proptest::prelude::*;

    use super::*;
    use crate::expr::{Expr, Var};
    use crate::{Action, Load, OnEnd, Step, UniqueRows};

    const SOURCE: DataIndex = DataIndex(0);

    fn reads() -> Vec<Step> {
        vec![Step { when: None, name: None, action: Action::Assert(Expr::Var(Var::Row(SOURCE))) }]
    }

    /// A plan with one workflow per entry of `vus`, each reading a unique source in its setup.
    fn plan(vus: &[u32], rows: u64) -> Plan {
        let mut plan = Plan::lost("test", vus.len());
        let (name, blob) = ("users".to_owned(), BlobHash([0; 32]));
        let (pick, on_end, per) = (Pick::Unique, OnEnd::Stop, Per::Iteration);
        plan.data.push(DataSource {
            name,
            blob,
            rows,
            columns: None,
            pick,
            on_end,
            per,
            batch: None,
        });
        for (workflow, &vus) in plan.workflows.iter_mut().zip(vus) {
            workflow.load = Load::ConstantVus { vus, duration: Duration::ZERO };
            workflow.vu_setup = reads();
        }
        plan
    }

    proptest! {
        #[test]
        fn each_row_has_one_vu_over_workflows_datacenters_and_shards(
            vus in proptest::collection::vec(1u32..9, 1..4),
            weights in proptest::collection::vec(1u32..4, 1..4),
            shards in proptest::collection::vec(1u32..4, 1..4),
            is_each: bool,
        ) {
            let copies = if is_each { weights.len() } else { 1 };
            let rows = u64::from(vus.iter().sum::<u32>()) * copies as u64;
            let (mut plan, whole) = (plan(&vus, rows), Slice::whole());
            plan.run.split = if is_each { Split::Each } else { Split::Weighted };
            let parts: Vec<(Slice, Slice)> = match is_each {
                true => whole.split_evenly(copies).into_iter().map(|rows| (whole.clone(), rows)).collect(),
                false => whole.split(&weights).into_iter().map(|load| (load, whole.clone())).collect(),
            };

            let mut taken = Vec::new();
            for (index, &vus) in (0..).map(WorkflowIndex).zip(&vus) {
                for (part, of_part) in &parts {
                    for shard in part.split(&shards) {
                        let own = VuRows::of(&plan, index, (&shard, &shard.within(of_part)));
                        let numbers = (0..shard.count(vus.into())).filter_map(|at| shard.global(at));
                        taken.extend(numbers.map(|vu| own.row_number(SOURCE, vu).unwrap()));
                        prop_assert_eq!(own.row_number(SOURCE, vus.into()), None);
                    }
                }
            }

            taken.sort_unstable();
            prop_assert_eq!(taken, (0..rows).collect::<Vec<_>>());
            prop_assert_eq!(plan.check_vu_rows(weights.len() as u64), Ok(()));
            plan.data[0].rows -= 1;
            prop_assert!(plan.check_vu_rows(weights.len() as u64).is_err());
        }
    }

    #[test]
    fn iterations_draw_only_rows_that_no_vu_owns() {
        let mut plan = plan(&[3, 1], 5);
        plan.workflows[1].steps = std::mem::take(&mut plan.workflows[1].vu_setup);
        let drawn = |plan: &Plan| {
            let unique = UniqueRows::of(plan, WorkflowIndex(1));
            [0, 1, 2].map(|draw| unique.row(SOURCE, draw))
        };

        assert_eq!(drawn(&plan), [Some(3), Some(4), None]);
        assert_eq!(plan.rows_to_draw(SOURCE), Some(2));
        assert!(UniqueRows::of(&plan, WorkflowIndex(0)).is_empty());
        assert!(
            plan.vus_own_unique_rows(WorkflowIndex(0))
                && !plan.vus_own_unique_rows(WorkflowIndex(1))
        );
        plan.data[0].on_end = OnEnd::Recycle;
        assert_eq!(drawn(&plan), [Some(3), Some(4), Some(3)]);
        plan.run.split = Split::Each;
        assert!(plan.check_vu_rows(1).unwrap_err().problem.contains("each: true"));
    }
}
