//! Reduces a test whose steps take their names from data, so that a short run tries each name.
//!
//! A list of URLs is such a test. Its first row says nothing about the other groups of URLs.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::{Evaluate as _, RowError, RowIndex};
use hyperscale_model::{BlobHash, WorkflowIndex};
use hyperscale_plan::expr::{BinaryOp, Expr, Function, Value};
use hyperscale_plan::{Action, DataIndex, DataSource, Per, Pick, Workflow, walk};

use super::rendering::{RowScope, source_of};
use crate::compile::Compiled;

/// Keeps only the first row of each name in the data sources that name steps. Returns the workflows
/// with such steps, and the number of iterations in which each tries all its rows.
///
/// # Errors
///
/// If the rows of a source cannot be decoded.
pub fn keep_one_row_per_name(
    test: &mut Compiled,
) -> Result<BTreeMap<WorkflowIndex, u64>, RowError> {
    let mut iterations = BTreeMap::new();
    for (index, source) in (0..).map(DataIndex).zip(&mut test.plan.data) {
        // Other sources promise which VU gets a row, or how often.
        if source.per != Per::Iteration || source.pick == Pick::Unique || source.batch.is_some() {
            continue;
        }

        let mut namings = Vec::new();
        let mut workflows = Vec::new();
        for (number, workflow) in (0..).map(WorkflowIndex).zip(&test.plan.workflows) {
            let own = namings_of(workflow, index);
            if !own.is_empty() && !workflow.is_lifecycle() {
                namings.extend(own);
                workflows.push(number);
            }
        }
        let blob = test.blobs.iter().find(|(hash, _)| *hash == source.blob);
        let Some((_, blob)) = blob.filter(|_| !namings.is_empty()) else { continue };

        let rows = first_rows(source, index, blob, &namings)?;
        let blob: String = rows.iter().map(|row| row.json_text() + "\n").collect();
        source.blob = BlobHash::of(blob.as_bytes());
        source.rows = rows.len() as u64;
        source.columns = None;
        source.pick = Pick::Sequential;
        test.blobs.push((source.blob, blob.into_bytes()));

        for workflow in workflows {
            let count = iterations.entry(workflow).or_default();
            *count = source.rows.max(*count);
        }
    }

    let mut needed = test.plan.blobs();
    test.blobs.retain(|(hash, _)| needed.remove(hash));
    Ok(iterations)
}

/// The way in which a row names one request.
struct Naming<'p> {
    name: &'p Expr,
    /// The names that the conditions list. All others lead to one more step.
    listed: BTreeSet<&'p str>,
}

/// Reads the conditions that [`chosen_name`](crate::compile::chosen_name) has built.
fn namings_of(workflow: &Workflow, source: DataIndex) -> Vec<Naming<'_>> {
    let mut namings: Vec<Naming<'_>> = Vec::new();
    walk::nested_steps(&workflow.steps, &mut |step| {
        let Action::If { condition: Expr::Binary(BinaryOp::In, name, list), .. } = &step.action
        else {
            return;
        };
        let Expr::Literal(Value::List(list)) = &**list else { return };
        let is_template =
            matches!(**name, Expr::Call(Function::Text, _) | Expr::Binary(BinaryOp::Add, ..));
        if !is_template || source_of(name) != Some(source) {
            return;
        }

        let listed = list.iter().filter_map(|name| match name {
            Value::Text(name) => Some(&**name),
            _ => None,
        });
        match namings.iter_mut().find(|known| *known.name == **name) {
            Some(known) => known.listed.extend(listed),
            None => namings.push(Naming { name, listed: listed.collect() }),
        }
    });
    namings
}

/// Returns each row that leads to a step to which no earlier row has led.
fn first_rows(
    source: &DataSource,
    index: DataIndex,
    blob: &[u8],
    namings: &[Naming<'_>],
) -> Result<Vec<Value>, RowError> {
    let starts = RowIndex::new(source, blob)?;
    let mut reached = BTreeSet::new();
    let mut rows = Vec::new();

    for position in 0..starts.count() {
        let row = starts.row(source, blob, position)?;
        let mut scope = RowScope::new(index, row.clone());
        let reached_before = reached.len();
        for (number, naming) in namings.iter().enumerate() {
            let listed_name = match naming.name.eval(&mut scope) {
                Ok(Value::Text(name)) => naming.listed.get(&*name).copied(),
                Ok(_) | Err(_) => None,
            };
            reached.insert((number, listed_name));
        }

        if reached.len() > reached_before {
            rows.push(row);
        }
    }
    Ok(rows)
}
