//! Compares the data sources with what the compiled workflows need from them.

use std::collections::BTreeSet;

use hyperscale_plan::{DataIndex, Datacenters, Pick, Plan, Workflow};

use crate::compile::Compiler;
use crate::compile::fields::Fields;
use crate::diagnostics::{Draft, Span};

impl Compiler<'_> {
    /// Reports unused data sources, and those with too few unique rows.
    pub(in crate::compile) fn check_data_use(&mut self, file: Fields<'_>, plan: &Plan) {
        let written = file.below("data");

        // VUs that keep a unique row need one each. After an error, this cannot be checked, because
        // the sizes of sources and loads may be defaults. If each datacenter runs the whole load,
        // each one needs rows for all of its VUs.
        // The check also fails if the VUs leave no unique rows for iterations that need them.
        if !self.collector.has_errors()
            && let Err(error) = plan.check_vu_rows(minimum_datacenters(plan))
            && let Some((key, _)) = written.entry(&error.source_name)
        {
            let draft = Draft::error(key.span, error.problem).note(error.advice);
            self.collector.push(draft.link("data"));
            return;
        }

        // With `--workflow`, the warnings that are shown come from compiling the whole test, so a
        // source of an omitted workflow is not reported as unused.
        let used = used_sources(plan);
        for (index, source) in (0..).map(DataIndex).zip(&plan.data) {
            let name = &source.name;
            let Some((key, node)) = written.entry(name) else { continue };

            if !used.contains(&index) {
                self.report_unused(
                    key,
                    node,
                    format!("the data source `{name}` is never used"),
                    "data",
                );
            }
            // Without `per`, a VU gets a new row in each iteration, which the author may not
            // expect.
            if !Fields::of(node).has("per") {
                self.warn_of_changing_row(plan, index, name, key.span);
            }
            if source.pick == Pick::Unique && !Fields::of(node).has("on_end") {
                self.warn_of_too_few_rows(plan, index, name, key.span);
            }
        }
    }

    /// A VU that logs in with one row in its setup rarely means to use other rows afterward.
    fn warn_of_changing_row(&mut self, plan: &Plan, index: DataIndex, name: &str, span: Span) {
        if plan.iterations_reading(index).iter().any(|(_, vu_has_own_row)| *vu_has_own_row) {
            let message = format!("a VU's setup and its iterations get different rows of `{name}`");
            let note =
                "set `per: vu` to keep the VU's row, or `per: iteration` if this is intended";
            self.collector.push(Draft::warning(span, message).note(note).link("data"));
        }
    }

    fn warn_of_too_few_rows(&mut self, plan: &Plan, index: DataIndex, name: &str, span: Span) {
        let Some(rows) = plan.rows_to_draw(index) else { return };
        let planned = planned_iterations(plan, index);
        if planned > rows {
            let draft = Draft::warning(span, format!("`{name}` has too few rows: {rows}"))
                .note(format!("the load plans {planned} iterations, and each needs its own row"))
                .note("set `on_end: recycle` to reuse the rows, or `on_end: stop` to end the load with them");
            self.collector.push(draft.link("data"));
        }
    }
}

/// Unless the test names its datacenters, their number is only known once the job is placed.
fn minimum_datacenters(plan: &Plan) -> u64 {
    match &plan.run.datacenters {
        Datacenters::Named(names) => names.len() as u64,
        Datacenters::All | Datacenters::Choose(_) => 1,
    }
}

/// Returns the sources that a step reads or a load replays.
fn used_sources(plan: &Plan) -> BTreeSet<DataIndex> {
    let mut used = BTreeSet::new();
    for workflow in &plan.workflows {
        used.extend(workflow.data());
        used.extend(workflow.load.recording().map(|recording| recording.data));
    }
    used
}

/// Counts the iterations that read a source. VUs that loop for a duration count as none, because
/// their number of iterations depends on the target.
fn planned_iterations(plan: &Plan, source: DataIndex) -> u64 {
    let mut total: u64 = 0;
    for (index, _) in plan.iterations_reading(source) {
        let Some(Workflow { load, .. }) = plan.workflow(index) else { continue };
        let iterations = load.iterations().or_else(|| Some(load.arrivals()?.total()));
        total = total.saturating_add(iterations.unwrap_or(0));
    }
    total
}
