//! Rows that belong to VUs.
//!
//! The VUs of all workflows and datacenters that own rows of a source are numbered without gaps:
//! first VU 1 of each, then VU 2 of each, and so on. That number, the *seat*, follows from the plan
//! alone, so a VU has the same row on any core, and its replacement has it too. Iterations draw the
//! `unique` rows that follow all seats.

use std::collections::BTreeSet;

use hyperscale_model::WorkflowIndex;

use crate::ir::{DataIndex, DataSource, Per, Pick, Plan, Split, Workflow};
use crate::load::LoadKind;
use crate::slice::Slice;
use crate::walk::data_of;

/// The sources that a workflow reads, by the owner of the rows.
#[derive(Debug)]
pub(crate) struct Uses {
    pub(crate) of_vus: BTreeSet<DataIndex>,
    pub(crate) of_iterations: BTreeSet<DataIndex>,
}

impl Uses {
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
fn owners<'p>(
    plan: &'p Plan,
    uses: &'p [Uses],
    source: DataIndex,
) -> impl Iterator<Item = (usize, &'p Workflow)> {
    let all = plan.workflows.iter().enumerate().zip(uses);
    all.filter(move |(_, uses)| uses.of_vus.contains(&source)).map(|(owner, _)| owner)
}

/// The number of VUs that own a row of a source, in one copy of the load.
pub(crate) fn seats(plan: &Plan, uses: &[Uses], source: DataIndex) -> u64 {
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
    fn sources(&self) -> impl Iterator<Item = (DataIndex, &DataSource)> {
        (0..).map(DataIndex).zip(&self.data)
    }

    /// Whether the VUs of a workflow have rows that no two concurrent VUs may share.
    #[must_use]
    pub fn vus_own_unique_rows(&self, workflow: WorkflowIndex) -> bool {
        let is_unique = |index: &DataIndex| {
            self.data.get(index.get()).is_some_and(|source| source.pick == Pick::Unique)
        };
        self.workflow(workflow)
            .is_some_and(|workflow| Uses::of(self, workflow).of_vus.iter().any(is_unique))
    }

    /// The workflows whose iterations read a source, each with whether its VUs also own rows of it.
    #[must_use]
    pub fn iterations_reading(&self, source: DataIndex) -> Vec<(WorkflowIndex, bool)> {
        let all = (0..).map(WorkflowIndex).zip(Uses::of_all(self));
        let readers = all.filter(|(_, uses)| uses.of_iterations.contains(&source));
        readers.map(|(index, uses)| (index, uses.of_vus.contains(&source))).collect()
    }

    /// Rows of a `unique` source that iterations can draw; `None` if only VUs read it.
    #[must_use]
    pub fn rows_to_draw(&self, source: DataIndex) -> Option<u64> {
        let uses = Uses::of_all(self);
        let seats = seats(self, &uses, source);
        let is_drawn = uses.iter().any(|uses| uses.of_iterations.contains(&source));
        (is_drawn || seats == 0).then_some(self.data.get(source.get())?.rows.saturating_sub(seats))
    }

    /// Checks that each VU that needs a `unique` row gets one, for the given number of datacenters.
    ///
    /// # Errors
    ///
    /// The first source that has too few.
    pub fn check_vu_rows(&self, datacenters: u64) -> Result<(), RowsError> {
        let uses = Uses::of_all(self);
        let is_each = self.run.split == Split::Each;
        let copies = if is_each { datacenters.max(1) } else { 1 };
        for (index, source) in self.sources().filter(|(_, source)| source.pick == Pick::Unique) {
            let (name, rows, vus) = (&source.name, source.rows, seats(self, &uses, index));
            let refuse =
                |problem, advice| Err(RowsError { source_name: name.clone(), problem, advice });
            let is_drawn = uses.iter().any(|uses| uses.of_iterations.contains(&index));
            let needed = vus.saturating_mul(copies);
            if needed > rows {
                let each = match copies {
                    1 => String::new(),
                    _ => format!(" ({vus} in each of {copies} datacenters)"),
                };
                let problem =
                    format!("`{name}` has too few unique rows: {rows} for {needed} VUs{each}");
                let has_rate = |(_, owner): (_, &Workflow)| owner.load.kind() == LoadKind::Arrivals;
                return match owners(self, &uses, index).any(has_rate) {
                    true => refuse(
                        problem,
                        "an arrival rate can use up to `max_vus` VUs: set `max_vus`, or add rows",
                    ),
                    false => refuse(problem, "add rows, or run fewer VUs"),
                };
            }
            if vus > 0 && is_drawn && is_each {
                let problem = format!(
                    "with `each: true`, VUs and iterations cannot both take unique rows of `{name}`"
                );
                return refuse(
                    problem,
                    "set `per: vu`, or give the iterations a data source of their own",
                );
            }
            if vus > 0 && is_drawn && needed == rows {
                let problem = format!(
                    "VUs own all {rows} unique rows of `{name}`, so none is left for iterations"
                );
                return refuse(
                    problem,
                    "set `per: vu` to give iterations the row of their VU, or add rows",
                );
            }
        }
        Ok(())
    }
}

/// The rows of the VUs of one workflow in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VuRows {
    sources: Vec<OwnedSource>,
    /// Number of datacenters that each run the whole load; `copy` is this one's index.
    copies: u64,
    copy: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct OwnedSource {
    source: DataIndex,
    per: Per,
    /// The planned VUs of each workflow that owns rows; `owner_index` is this workflow's entry.
    vus: Vec<u64>,
    owner_index: usize,
    /// The first seat without a row, if rows cannot be shared.
    end: Option<u64>,
}

impl VuRows {
    /// The rows of a shard, given its slices of the load and of the unique rows.
    #[must_use]
    pub fn of(plan: &Plan, workflow: WorkflowIndex, (load, rows): (&Slice, &Slice)) -> Self {
        let uses = if plan.data.is_empty() { Vec::new() } else { Uses::of_all(plan) };
        let sources = plan.sources().filter_map(|(index, source)| {
            let owners = || owners(plan, &uses, index);
            let owner_index = owners().position(|(at, _)| at == usize::from(workflow.0))?;
            let vus: Vec<u64> = owners().map(|(_, owner)| owner.load.vus_max().into()).collect();
            let is_drawn = uses.iter().any(|uses| uses.of_iterations.contains(&index));
            let end = if is_drawn { source.rows.min(vus.iter().sum()) } else { source.rows };
            let end = (source.pick == Pick::Unique).then_some(end);
            Some(OwnedSource { source: index, per: source.per, vus, owner_index, end })
        });
        let (copies, copy) = copy_of(load, rows).unwrap_or((1, 0));
        Self { sources: sources.collect(), copies, copy }
    }

    fn find(&self, source: DataIndex) -> Option<&OwnedSource> {
        self.sources.iter().find(|owned| owned.source == source)
    }

    /// Whether an expression refers to the VU's own row of a source.
    #[must_use]
    pub fn is_own(&self, source: DataIndex, is_in_iteration: bool) -> bool {
        self.find(source).is_some_and(|owned| owned.per == Per::Vu || !is_in_iteration)
    }

    /// The seat of a VU, by its number over the load; `None` if no unique row is left for it. Only
    /// a VU beyond the planned ones can lack one.
    #[must_use]
    pub fn seat(&self, source: DataIndex, vu: u64) -> Option<u64> {
        let OwnedSource { vus, owner_index, end, .. } = self.find(source)?;
        let seat = match vu.checked_sub(vus[*owner_index]) {
            None => (vus.iter().enumerate())
                .map(|(at, all)| (vu + u64::from(at < *owner_index)).min(*all))
                .sum(),
            Some(beyond) => {
                vus.iter().sum::<u64>() + beyond * vus.len() as u64 + *owner_index as u64
            }
        };
        let seat = seat * self.copies + self.copy;
        end.is_none_or(|end| seat < end).then_some(seat)
    }
}

/// If each of `n` datacenters runs the whole load, the `k`-th has the row `i * n + k` for the
/// number `i` of its load. Recovers `(n, k)` from the first two numbers of a shard.
fn copy_of(load: &Slice, rows: &Slice) -> Option<(u64, u64)> {
    let step = |slice: &Slice| Some(slice.global(1)? - slice.global(0)?);
    let copies = step(rows)? / step(load)?;
    let copy = rows.global(0)?.checked_sub(load.global(0)? * copies)?;
    (copy < copies).then_some((copies, copy))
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
        plan.data.push(DataSource { name, blob, rows, columns: None, pick, on_end, per });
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
                        taken.extend(numbers.map(|vu| own.seat(SOURCE, vu).unwrap()));
                        prop_assert_eq!(own.seat(SOURCE, vus.into()), None);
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
