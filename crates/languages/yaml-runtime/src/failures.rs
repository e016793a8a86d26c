//! Fails an iteration for a reason other than a request: an `assert`, a `fail`, a loop at its
//! limit, or an expression that cannot be evaluated.

use std::rc::Rc;

use hyperscale_engine::{FailedBy, Flow, UNSENT_PAUSE};
use hyperscale_expr::{EvalError, Evaluate as _, Render as _};
use hyperscale_net::clock;
use hyperscale_plan::OnError;
use hyperscale_plan::expr::{Expr, Template};

use crate::steps::{FailureRule, Op};
use crate::vu::StepVu;

impl StepVu {
    /// Fails the iteration after an evaluation error in a condition, or in a step other than a
    /// request. The first error of a step on a core is logged.
    pub(crate) async fn fail_evaluation(&mut self, op: &Op, error: String) -> Flow {
        if let Some(rule) = op.failure_rule() {
            return self.fail_iteration(rule, |_| format!("{}: {error}", rule.reason)).await;
        }

        if !op.is_error_logged.replace(true) {
            self.run.log(&format!("iteration failed: {}: {error}", op.error_reason));
        }
        let flow = self.on_evaluation_error(&op.error_reason);

        // Without a pause, a VU that sends nothing would occupy the whole core.
        clock::sleep_until(clock::now() + UNSENT_PAUSE).await;
        flow
    }

    /// Fails the iteration because the condition of an `assert` is false, or has an `error`.
    pub(crate) async fn fail_assertion(
        &mut self,
        condition: &Expr,
        error: Option<EvalError>,
        rule: &FailureRule,
    ) -> Flow {
        let reason = &rule.reason;
        let describe = |vu: &mut Self| {
            let found = match error {
                Some(error) => Err(error),
                None => vu.evaluate(|scope| Ok(condition.describe_actual_value(scope))),
            };
            match found {
                Ok(Some(found)) => format!("{reason}, found {found}"),
                Ok(None) => reason.clone(),
                Err(error) => format!("{reason}: {error}"),
            }
        };
        self.fail_iteration(rule, describe).await
    }

    /// Runs a `fail` step.
    pub(crate) async fn fail_with_message(
        &mut self,
        message: &Template,
        rule: &FailureRule,
    ) -> Flow {
        let describe = |vu: &mut Self| {
            let mut line = String::new();
            match vu.evaluate(|scope| message.render(scope, &mut line)) {
                Ok(()) => line,
                Err(error) => format!("{}: {error}", rule.reason),
            }
        };
        self.fail_iteration(rule, describe).await
    }

    /// Fails the iteration. The first failure of a step on a core is logged, with the text from
    /// `describe`. The step's `on_error` can also end the VU, or abort the test.
    pub(crate) async fn fail_iteration(
        &mut self,
        rule: &FailureRule,
        describe: impl FnOnce(&mut Self) -> String,
    ) -> Flow {
        let run = Rc::clone(&self.run);
        // A rule is an `assert`, a `fail`, or a loop's `on_max: fail`. Its series counts the
        // failures with this reason. The engine counts the failed iteration itself separately.
        run.record(rule.series, 1.0);
        self.note_failed(FailedBy::Rule);
        // This is the `on_error` of the innermost running step that has one, never the workflow's.
        if self.iteration.on_error == Some(OnError::Abort) {
            let message = describe(self);
            self.abort_test(&message);
            return Flow::EndVu;
        }

        if !rule.is_logged.replace(true) {
            run.log(&format!("iteration failed: {}", describe(self)));
        }
        // The engine counts an iteration without `has_requested` as idle, which a failed one is
        // not. Only an iteration that has neither reached a request nor failed here before pauses.
        if !std::mem::replace(&mut self.iteration.has_requested, true) {
            // Without a pause, a VU that sends nothing would occupy the whole core.
            clock::sleep_until(clock::now() + UNSENT_PAUSE).await;
        }

        if self.iteration.on_error == Some(OnError::EndVu) {
            Flow::EndVu
        } else {
            Flow::EndIteration
        }
    }
}
