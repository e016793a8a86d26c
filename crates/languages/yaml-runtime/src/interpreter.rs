//! The interpreter of steps.
//!
//! Each step returns a [`Flow`], which says whether to go on, end the iteration, or end the VU. If
//! a failure ends an iteration, the VU still waits for the think time of the skipped steps
//! (`keep_think_time`). Otherwise, a failing target would get more load than a healthy one.
//!
//! An `Op` is a compiled step. The last argument of `keep_think_time` is the number of times that
//! the skipped steps would have run.

use hyperscale_engine::{FailedBy, Flow};
use hyperscale_expr::Evaluate as _;
use hyperscale_protocol::cold_future;
use tokio::task::coop::consume_budget;

use crate::request::StepOutcome;
use crate::simple_steps::draw_pause;
use crate::steps::{Op, OpKind};
use crate::vu::StepVu;

impl StepVu {
    /// Runs steps in order, until one of them ends the iteration or the VU.
    ///
    /// This future is part of every VU's task. It therefore runs only requests and pauses in place,
    /// and boxes everything else. An async function would store its arguments twice.
    pub(crate) fn run_steps(&mut self, ops: &[Op]) -> impl Future<Output = Flow> {
        let mut rest = ops.iter();
        async move {
            while let Some(op) = rest.next() {
                // Steps that never wait must not starve the core's other tasks.
                consume_budget().await;

                if let Some(when) = &op.when {
                    match self.evaluate(|scope| when.is_true(scope)) {
                        Ok(true) => {}
                        Ok(false) => continue,
                        Err(error) => {
                            let error = format!("`when`: {error}");
                            let flow = cold_future(|| self.fail_evaluation(op, error)).await;
                            // This step is skipped too.
                            self.keep_think_time(flow, std::slice::from_ref(op), 1);
                            self.keep_think_time(flow, rest.as_slice(), 1);
                            return flow;
                        }
                    }
                }

                let flow = match &op.kind {
                    // With `None`, the request is built from the step instead of being passed in.
                    OpKind::Request(request) => match self.send_request(request, None).await {
                        StepOutcome::Ok => Flow::Next,
                        // This ends only the try: the enclosing group with `retry` starts again.
                        _ if self.is_group_retry_due() => return Flow::EndIteration,
                        outcome => {
                            // `on_failed` applies `on_error`. If a value such as a capture or a
                            // token is missing, even `on_error: continue` ends the iteration.
                            // So does a request that the load generator itself could not send.
                            let can_continue = outcome != StepOutcome::MissingValue;
                            self.on_failed(request.step.step, can_continue)
                        }
                    },
                    OpKind::Pause(pause) => {
                        let pause = draw_pause(*pause, &mut self.vu.random);
                        self.pause(pause).await;
                        Flow::Next
                    }
                    OpKind::Script(function) => {
                        match cold_future(|| self.call_script(&**function)).await {
                            Ok(flow) => flow,
                            Err(error) => cold_future(|| self.fail_evaluation(op, error.0)).await,
                        }
                    }
                    _ => cold_future(|| self.run_cold_step(op)).await,
                };

                if flow != Flow::Next {
                    self.on_steps_skipped(flow, rest.as_slice());
                    return flow;
                }
            }
            Flow::Next
        }
    }

    /// Runs any step other than a request, a plain pause, or a script call. If one of the step's own
    /// expressions cannot be evaluated, the iteration fails.
    async fn run_cold_step(&mut self, op: &Op) -> Flow {
        let go_on = |()| Flow::Next;
        let result = match &op.kind {
            // `run_steps` handles these.
            OpKind::Request(_) | OpKind::Pause(_) | OpKind::Script(_) => Ok(Flow::Next),

            OpKind::Log(text) => self.log_line(text).map(go_on),
            OpKind::Save(save, format) => self.save_row(save, *format).map(go_on),
            OpKind::Set(assignments) => self.set_variables(assignments).map(go_on),
            OpKind::Record { series, value } => self.record_value(*series, value).map(go_on),
            OpKind::PauseFor(pause) => self.run_computed_pause(pause).await.map(go_on),
            OpKind::Clear(parts) => {
                self.clear_state(parts);
                Ok(Flow::Next)
            }
            OpKind::Stop(scope) => Ok(self.stop_step(*scope)),
            OpKind::Assert(condition, rule) => {
                match self.evaluate(|scope| condition.is_true(scope)) {
                    Ok(true) => Ok(Flow::Next),
                    result => Ok(self.fail_assertion(condition, result.err(), rule).await),
                }
            }
            OpKind::Fail(message, rule) => Ok(self.fail_with_message(message, rule).await),

            // The first field is the series for the group's duration, if that is recorded.
            OpKind::Group(None, ops) => Ok(self.run_steps(ops).await),
            OpKind::Group(duration, ops) => {
                self.start_timer(*duration);
                let flow = self.run_steps(ops).await;
                self.stop_timer(*duration);
                Ok(flow)
            }
            OpKind::Guarded(on_error, ops) => Ok(self.run_with_on_error(*on_error, ops).await),
            OpKind::Retried(retry, ops) => Ok(self.run_with_retry(retry, ops).await),
            OpKind::Parallel(ops) => Ok(self.run_parallel(ops).await),

            OpKind::If { condition, then, otherwise } => {
                match self.evaluate(|scope| condition.is_true(scope)) {
                    Ok(is_true) => Ok(self.run_steps(if is_true { then } else { otherwise }).await),
                    Err(error) => Err(error),
                }
            }
            OpKind::Choose(choices) => {
                let chosen = choices.draw(&mut self.vu.random);
                Ok(self.run_steps(chosen).await)
            }
            OpKind::Repeat { times, ops } => self.run_repeat(times, ops).await,
            OpKind::ForEach(for_each) => self.run_for_each(for_each).await,
            OpKind::While(head, ops) => self.run_while(head, ops).await,
        };

        match result {
            Ok(flow) => flow,
            Err(error) => {
                let flow = self.fail_evaluation(op, error.0).await;
                self.keep_think_time(flow, std::slice::from_ref(op), 1);
                flow
            }
        }
    }

    /// Accounts for the steps that do not run, because an earlier one has returned `flow`.
    fn on_steps_skipped(&mut self, flow: Flow, skipped: &[Op]) {
        // After `assert`, `fail`, or `stop`, the test itself has decided to record nothing more.
        if matches!(self.iteration.failed_by, Some(FailedBy::Request | FailedBy::Evaluation)) {
            self.count_unrecorded(skipped);
        }
        self.keep_think_time(flow, skipped, 1);
    }

    /// Counts the values that these steps would have recorded in any case.
    fn count_unrecorded(&self, ops: &[Op]) {
        for op in ops.iter().filter(|op| op.when.is_none()) {
            match &op.kind {
                OpKind::Record { series, .. } => self.run.recorder.borrow_mut().unrecorded(*series),
                OpKind::Group(_, ops)
                | OpKind::Guarded(_, ops)
                | OpKind::Retried(_, ops)
                | OpKind::Parallel(ops) => self.count_unrecorded(ops),
                _ => {}
            }
        }
    }
}
