//! Decides which workflows run when `--workflow` names some of them.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::list_names;
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Load, Plan, Workflow, walk};

/// The named workflows with their dependencies and cleanups, and the test's setup and teardown.
#[derive(Debug, Default)]
pub(super) struct Selection {
    running: BTreeSet<String>,
    /// Workflows that send load although they were not named.
    pub(super) needed_loads: Vec<String>,
    /// The new `after` of each cleanup that waited for a workflow that does not run.
    pub(super) predecessors: BTreeMap<String, Vec<String>>,
}

/// The reason that the named workflows cannot run alone.
#[derive(Debug, thiserror::Error)]
pub(super) enum SelectionError {
    #[error("--workflow: the test has no workflow `{name}`; choose from: {known}")]
    Unknown { name: String, known: String },
    #[error("--workflow: `{name}` runs with every selection; choose from: {known}")]
    Lifecycle { name: String, known: String },
    #[error("`{reader}` reads a value that `{publisher}` publishes; add --workflow {publisher}")]
    MissingValue { reader: String, publisher: String },
}

impl Selection {
    /// Selects workflows from the plan of the whole test.
    pub(super) fn of(plan: &Plan, names: &[String]) -> Result<Self, SelectionError> {
        let mut named = BTreeSet::new();
        for name in names {
            named.insert(find_workflow(plan, name)?);
        }
        let running = running_workflows(plan, &named);

        let mut selection = Self::default();
        for (index, workflow) in indexed(plan).filter(|(index, _)| running.contains(index)) {
            check_published_values(plan, workflow, &running)?;
            selection.running.insert(workflow.name.clone());
            if is_load(workflow) && !named.contains(&index) {
                selection.needed_loads.push(workflow.name.clone());
            }

            if workflow.after.workflows.iter().any(|other| !running.contains(other)) {
                let remaining = &plan.dependencies_of(index) & &running;
                let remaining = remaining.into_iter().filter_map(|other| plan.workflow(other));
                let names = remaining.map(|other| other.name.clone()).collect();
                selection.predecessors.insert(workflow.name.clone(), names);
            }
        }
        Ok(selection)
    }

    /// Whether the workflow of this name runs.
    pub(super) fn contains(&self, name: &str) -> bool {
        self.running.contains(name)
    }
}

fn indexed(plan: &Plan) -> impl Iterator<Item = (WorkflowIndex, &Workflow)> {
    (0..).map(WorkflowIndex).zip(&plan.workflows)
}

const fn is_load(workflow: &Workflow) -> bool {
    !matches!(workflow.load, Load::Once { .. })
}

fn find_workflow(plan: &Plan, name: &str) -> Result<WorkflowIndex, SelectionError> {
    let selectable = plan.workflows.iter().filter(|workflow| !workflow.is_lifecycle());
    let known = list_names(selectable.map(|workflow| workflow.name.as_str()));

    match indexed(plan).find(|(_, workflow)| workflow.name == name) {
        Some((index, workflow)) if !workflow.is_lifecycle() => Ok(index),
        Some(_) => Err(SelectionError::Lifecycle { name: name.to_owned(), known }),
        None => Err(SelectionError::Unknown { name: shorten(name), known }),
    }
}

/// Returns the named workflows with their dependencies and cleanups, and the test's top-level
/// `setup` and `teardown` (its lifecycle workflows). Dependencies are the workflows that `after`
/// names, directly or through others. `any_end` stands for `after: { any: … }`, which starts a
/// workflow however those have ended.
fn running_workflows(plan: &Plan, named: &BTreeSet<WorkflowIndex>) -> BTreeSet<WorkflowIndex> {
    let mut running = named.clone();
    running.extend(named.iter().flat_map(|index| plan.dependencies_of(*index)));

    let loads: BTreeSet<WorkflowIndex> =
        indexed(plan).filter(|(_, workflow)| is_load(workflow)).map(|(index, _)| index).collect();
    let preparations: BTreeSet<WorkflowIndex> =
        loads.iter().flat_map(|load| plan.dependencies_of(*load)).collect();
    // A shared login does not count, or it would bring in the cleanups of all other workflows.
    let to_clean_up: BTreeSet<WorkflowIndex> =
        running.intersection(&loads).chain(named).copied().collect();

    for (index, workflow) in indexed(plan) {
        let dependencies = plan.dependencies_of(index);
        // A cleanup runs once and prepares no load. It follows a load, or runs even after a
        // failure.
        let is_cleanup = !is_load(workflow)
            && !preparations.contains(&index)
            && (workflow.after.any_end || !dependencies.is_disjoint(&loads));

        if workflow.is_lifecycle() || (is_cleanup && !dependencies.is_disjoint(&to_clean_up)) {
            running.insert(index);
        }
    }
    running
}

/// Refuses a cleanup that needs the values of a workflow that does not run. Running that workflow
/// instead would send load that the user has just excluded.
fn check_published_values(
    plan: &Plan,
    reader: &Workflow,
    running: &BTreeSet<WorkflowIndex>,
) -> Result<(), SelectionError> {
    let mut missing: Option<&Workflow> = None;
    walk::expressions(reader, &mut |expr| {
        if let Expr::Var(Var::Published(publisher, _)) = expr
            && !running.contains(publisher)
        {
            missing = plan.workflow(*publisher);
        }
    });

    let Some(publisher) = missing else { return Ok(()) };
    Err(SelectionError::MissingValue {
        reader: reader.name.clone(),
        publisher: publisher.name.clone(),
    })
}
