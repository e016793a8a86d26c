//! The steps that contain other steps: loops, `parallel`, and groups with `retry` or `on_error`.
//!
//! If a failure ends a loop early, `keep_think_time` makes the VU wait for the pauses of the
//! remaining passes, so that failures do not raise the load.

use hyperscale_engine::Flow;
use hyperscale_expr::{EvalError, Evaluate as _};
use hyperscale_plan::expr::{Expr, Value};
use hyperscale_plan::{OnError, Retry};

use crate::steps::{ForEachLoop, Op, WhileLoop};
use crate::vu::StepVu;

impl StepVu {
    pub(crate) async fn run_with_on_error(&mut self, on_error: OnError, ops: &[Op]) -> Flow {
        let outer = self.iteration.on_error.replace(on_error);
        let flow = self.run_steps(ops).await;
        self.iteration.on_error = outer;
        flow
    }

    /// Runs a group, and repeats it from its start after each failure that `retry` covers.
    pub(crate) async fn run_with_retry(&mut self, retry: &Retry, ops: &[Op]) -> Flow {
        // While a transaction of an enclosing group is open, only that group can be repeated.
        if self.is_in_retried_transaction() {
            return self.run_steps(ops).await;
        }

        // Each try begins with the same variables, and draws the same random values.
        let locals = self.locals.clone();
        let random = self.random.clone();

        let outer = self.enter_retried_group(retry);
        let mut flow = self.run_steps(ops).await;
        while self.await_group_retry().await {
            self.locals = locals.clone();
            self.random = random.clone();
            flow = self.run_steps(ops).await;
        }
        self.leave_retried_group(outer);
        flow
    }

    /// Runs steps concurrently, each on a helper VU that shares this VU's cookies and multiplexed
    /// connections. Variables that they set are visible after all have ended; if two set the same
    /// one, the later step in the file wins.
    pub(crate) async fn run_parallel(&mut self, ops: &[Op]) -> Flow {
        let locals_before = self.locals.clone();
        let mut helpers = self.lend_helpers(ops.len());
        let branches = helpers
            .iter_mut()
            .zip(ops)
            .map(|(helper, op)| Box::pin(helper.run_steps(std::slice::from_ref(op))));
        let flows = futures_util::future::join_all(branches).await;

        for helper in &helpers[..ops.len()] {
            for (index, value) in helper.locals.iter().enumerate() {
                if *value != locals_before[index] {
                    self.locals[index] = value.clone();
                }
            }
        }
        self.take_helpers(helpers, ops.len());

        let severity = |flow: &Flow| match flow {
            Flow::Next => 0,
            Flow::EndIteration => 1,
            Flow::EndVu => 2,
        };
        flows.into_iter().max_by_key(severity).unwrap_or(Flow::Next)
    }

    pub(crate) async fn run_repeat(&mut self, times: &Expr, ops: &[Op]) -> Result<Flow, EvalError> {
        let times = match self.evaluate(|scope| times.eval(scope))?.plain() {
            Value::Int(times) => times,
            other => return Err(EvalError(format!("`times` must be an integer, found `{other}`"))),
        };

        for remaining in (0..times).rev() {
            let flow = self.run_steps(ops).await;
            if flow != Flow::Next {
                self.keep_think_time(flow, ops, remaining);
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    pub(crate) async fn run_for_each(&mut self, for_each: &ForEachLoop) -> Result<Flow, EvalError> {
        let items = match self.evaluate(|scope| for_each.list.eval(scope))? {
            Value::List(items) => items,
            other => {
                return Err(EvalError(format!("`for_each` needs a list, found {}", other.kind())));
            }
        };

        // An enclosing loop may use the same variables. `item` and `index` are the positions of
        // those variables in `locals`.
        let outer_item = self.locals[for_each.item.get()].take();
        let outer_index = for_each.index.and_then(|index| self.locals[index.get()].take());

        for (value, position) in items.iter().zip(0..) {
            self.set(for_each.item, value.clone());
            if let Some(index) = for_each.index {
                self.set(index, Value::Int(position));
            }

            let flow = self.run_steps(&for_each.ops).await;
            if flow != Flow::Next {
                // The variables stay, so that `finally` can read the element at which this ended.
                let count = i64::try_from(items.len()).unwrap_or(i64::MAX);
                self.keep_think_time(flow, &for_each.ops, count - position - 1);
                return Ok(flow);
            }
        }

        self.locals[for_each.item.get()] = outer_item;
        if let Some(index) = for_each.index {
            self.locals[index.get()] = outer_index;
        }
        Ok(Flow::Next)
    }

    /// Runs a `while` for at most `max` passes. The number of passes that a failure skips is
    /// unknown, so no think time is kept for them.
    pub(crate) async fn run_while(
        &mut self,
        head: &WhileLoop,
        ops: &[Op],
    ) -> Result<Flow, EvalError> {
        for _ in 0..head.max {
            if !self.evaluate(|scope| head.condition.is_true(scope))? {
                return Ok(Flow::Next);
            }
            let flow = self.run_steps(ops).await;
            if flow != Flow::Next {
                return Ok(flow);
            }
        }

        // The last pass may have made the condition false. If it cannot be evaluated, `on_max`
        // decides, because a test may rely on `max` to keep an index within its list.
        let last_result = self.evaluate(|scope| head.condition.is_true(scope));
        if last_result == Ok(false) {
            return Ok(Flow::Next);
        }

        // This counts a loop that has reached `max`, if the test records that metric. The failure
        // rule is present with `on_max: fail`, and the closure gives the text for the log.
        self.run.record(head.at_max, 1.0);
        let Some(rule) = &head.failure_at_max else { return Ok(Flow::Next) };
        let describe = |_: &mut Self| match last_result {
            Ok(_) => rule.reason.clone(),
            Err(error) => format!("{}: cannot evaluate the condition: {error}", rule.reason),
        };
        Ok(self.fail_iteration(rule, describe).await)
    }
}
