//! Estimates the think time of the steps that a failure has skipped.
//!
//! The VU waits for this time before its next iteration, so that failures do not raise the load.

use std::time::Duration;

use hyperscale_engine::Flow;
use hyperscale_expr::Evaluate as _;
use hyperscale_plan::expr::{Expr, Value};

use crate::simple_steps::draw_pause;
use crate::steps::{ForEachLoop, Op, OpKind};
use crate::vu::StepVu;

/// The repetitions of a loop count for at most this long. One failure must not idle a VU for the
/// rest of the test, as it would before a loop that is meant never to end.
const REPETITIONS_MAX: Duration = Duration::from_secs(60);

/// This replaces a computed pause that has never had a value.
const UNKNOWN_PAUSE: Duration = Duration::from_secs(1);

impl StepVu {
    /// If `flow` ends the iteration because of a failure, keeps the think time of the steps that
    /// would have run `passes` more times.
    pub(crate) fn keep_think_time(&mut self, flow: Flow, skipped: &[Op], passes: i64) {
        let has_failed = self.iteration.failed_by.is_some() || self.iteration.unsent.is_some();
        if flow == Flow::EndIteration && has_failed {
            let time = repeated(self.think_time(skipped), passes);
            self.skip_think_time(time);
        }
    }

    fn think_time(&mut self, ops: &[Op]) -> Duration {
        let mut total = Duration::ZERO;
        for op in ops {
            let time = self.think_time_of_step(&op.kind);
            let is_skipped = |when| self.known_truth(when) == Some(false);
            if !time.is_zero() && !op.when.as_ref().is_some_and(is_skipped) {
                total = total.saturating_add(time);
            }
        }
        total
    }

    /// Expressions may need values that the failed step did not capture. A loop then counts once, a
    /// branch counts with its longer side, and a computed pause has its latest value.
    fn think_time_of_step(&mut self, kind: &OpKind) -> Duration {
        match kind {
            OpKind::Pause(pause) => draw_pause(*pause, &mut self.vu.random),
            OpKind::PauseFor(pause) => {
                // `latest` can come from any VU on this core.
                self.computed_pause(pause).ok().or(pause.latest.get()).unwrap_or(UNKNOWN_PAUSE)
            }

            // `Guarded` wraps a step with `on_error`, and `Retried` a group with `retry`. The
            // passes of a `while` are never known in advance, so it always counts once.
            OpKind::Group(_, ops)
            | OpKind::Guarded(_, ops)
            | OpKind::Retried(_, ops)
            | OpKind::While(_, ops) => self.think_time(ops),
            OpKind::Repeat { times: count, ops }
            | OpKind::ForEach(ForEachLoop { list: count, ops, .. }) => {
                self.think_time_of_loop(count, ops)
            }
            OpKind::If { condition, then, otherwise } => {
                self.think_time_of_if(condition, then, otherwise)
            }
            OpKind::Choose(choices) => {
                let chosen = choices.draw(&mut self.vu.random);
                self.think_time(chosen)
            }
            OpKind::Parallel(ops) => {
                ops.chunks(1).map(|branch| self.think_time(branch)).max().unwrap_or_default()
            }

            OpKind::Request(_)
            | OpKind::Log(_)
            | OpKind::Save(..)
            | OpKind::Set(_)
            | OpKind::Assert(..)
            | OpKind::Fail(..)
            | OpKind::Script(_)
            | OpKind::Stop(_)
            | OpKind::Clear(_)
            | OpKind::Record { .. } => Duration::ZERO,
        }
    }

    fn think_time_of_loop(&mut self, count: &Expr, ops: &[Op]) -> Duration {
        let once = self.think_time(ops);
        if once.is_zero() {
            return Duration::ZERO;
        }
        repeated(once, self.known_count(count).unwrap_or(1))
    }

    fn think_time_of_if(&mut self, condition: &Expr, then: &[Op], otherwise: &[Op]) -> Duration {
        let if_true = self.think_time(then);
        let if_false = self.think_time(otherwise);
        // An expression can have effects, as `sequence()` has, so it runs only if it matters.
        if if_true == if_false {
            return if_true;
        }

        match self.known_truth(condition) {
            Some(true) => if_true,
            Some(false) => if_false,
            None => if_true.max(if_false),
        }
    }

    fn known_truth(&mut self, condition: &Expr) -> Option<bool> {
        self.evaluate(|scope| condition.is_true(scope)).ok()
    }

    fn known_count(&mut self, count: &Expr) -> Option<i64> {
        match self.evaluate(|scope| count.eval(scope)).ok()?.plain() {
            Value::Int(times) => Some(times),
            Value::List(items) => i64::try_from(items.len()).ok(),
            _ => None,
        }
    }
}

fn repeated(once: Duration, passes: i64) -> Duration {
    let passes = u32::try_from(passes.max(0)).unwrap_or(u32::MAX);
    once.saturating_mul(passes).min(REPETITIONS_MAX.max(once))
}
