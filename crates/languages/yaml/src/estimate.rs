//! Estimates an iteration with the conditions that can be evaluated before a test runs: constant
//! ones, and those that depend only on the row of a replay. A replay starts one iteration for each
//! row of a data source, so all its rows are known in advance.

use hyperscale_expr::{EvalError, Evaluate as _, RowIndex, Scope};
use hyperscale_model::SplitMix;
use hyperscale_plan::expr::{Expr, Value, Var};
use hyperscale_plan::{DataIndex, IterationEstimate, Workflow};

use crate::compile::Compiled;

impl Compiled {
    /// Estimates the average iteration of one of the plan's workflows.
    #[must_use]
    pub fn estimate_iteration(&self, workflow: &Workflow) -> IterationEstimate {
        self.mean_of_replayed_rows(workflow).unwrap_or_else(|| estimate_with(workflow, None))
    }

    /// Returns `None` unless the workflow is a replay, whose rows the compiler has validated.
    fn mean_of_replayed_rows(&self, workflow: &Workflow) -> Option<IterationEstimate> {
        let data = workflow.load.recording()?.data;
        let source = self.plan.data.get(data.get())?;
        let (_, blob) = self.blobs.iter().find(|(hash, _)| *hash == source.blob)?;
        let rows = RowIndex::new(source, blob).ok()?;

        let iterations = (0..rows.count()).map(|number| {
            let row = rows.row(source, blob, number).ok().map(|value| ReplayedRow { data, value });
            estimate_with(workflow, row.as_ref())
        });
        Some(IterationEstimate::mean(iterations))
    }
}

struct ReplayedRow {
    data: DataIndex,
    value: Value,
}

fn estimate_with(workflow: &Workflow, row: Option<&ReplayedRow>) -> IterationEstimate {
    IterationEstimate::given(&workflow.steps, &|expr: &Expr| {
        let mut scope = BeforeRun { row, random: None };
        let value = expr.eval(&mut scope).ok()?;
        scope.random.is_none().then_some(value)
    })
}

/// The variables that are known before a test runs.
struct BeforeRun<'a> {
    row: Option<&'a ReplayedRow>,
    /// Set once an expression has drawn a random number, which makes its value unknown.
    random: Option<SplitMix>,
}

impl Scope for BeforeRun<'_> {
    fn variable(&self, var: &Var) -> Result<Value, EvalError> {
        match self.row {
            Some(row) if *var == Var::Row(row.data) => Ok(row.value.clone()),
            _ => Err(EvalError("the value is not known before the test runs".to_owned())),
        }
    }

    fn random(&mut self) -> &mut SplitMix {
        self.random.get_or_insert(SplitMix::new(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::{CompileOptions, compile, no_scripts};

    const CASES: &str = "{ get: /a, when: log.kind == 'a' }, { get: /b, when: log.kind == 'b' }";
    const REPLAY: &str = "{ replay: log, unit: s }";

    /// Returns the requests of four iterations as `plan` shows them.
    fn requests(load: &str, steps: &str) -> String {
        let text = format!(
            "target: http://127.0.0.1
data: {{ log: {{ csv: log.csv }} }}
workflows:
  w:
    load: {load}
    steps: [ {steps} ]"
        );
        let options = CompileOptions {
            protocols: Default::default(),
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Ok(b"time,kind\n0,a\n1,a\n2,b\n3,c\n".to_vec()),
            read_script: &no_scripts,
        };
        let test = compile(text.as_bytes(), &options).unwrap_or_else(|error| panic!("{error}"));

        let estimate: IterationEstimate = test.estimate_iteration(&test.plan.workflows[0]);
        format!("{}{}", if estimate.is_exact { "" } else { "~" }, estimate.requests() * 4.0)
    }

    #[test]
    fn the_rows_of_a_replay_decide_its_conditions() {
        let branch = "{ if: { condition: log.kind == 'c', then: [ get: /c ] } }";

        assert_eq!(requests(REPLAY, CASES), "3");
        assert_eq!(requests(REPLAY, branch), "1");
        assert_eq!(requests(REPLAY, "{ get: /a }, { get: /b, when: false }"), "4");
    }

    #[test]
    fn conditions_on_chance_or_on_the_vu_stay_estimates() {
        assert_eq!(requests(REPLAY, "{ get: /, when: 'random_int(1, 2) == 1' }"), "~4");
        assert_eq!(requests(REPLAY, "{ get: /, when: vu.id > 1 }"), "~4");
    }

    #[test]
    fn conditions_that_exclude_each_other_count_once_together() {
        assert_eq!(requests("{ vus: 1, iterations: 4 }", CASES), "~4");
    }
}
