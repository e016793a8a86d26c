//! `on_error` of workflows and steps, and the steps that end more than an iteration.

use hyperscale_plan::expr::Template;
use hyperscale_plan::{Action, OnError, Step, StopScope, Workflow, walk};

use super::Compiler;
use super::fields::Fields;
use crate::diagnostics::Draft;

impl<'n> Compiler<'n> {
    pub(super) fn on_error(&mut self, fields: Fields<'n>) -> Option<OnError> {
        Some(match self.read_choice(fields.get("on_error"))?.as_str() {
            "end-iteration" => OnError::EndIteration,
            "end-vu" => OnError::EndVu,
            "abort" => OnError::Abort,
            _ => OnError::Continue,
        })
    }

    /// Wraps a step in its `on_error`, if it has one.
    pub(super) fn with_on_error(&mut self, mut step: Step, fields: Fields<'n>) -> Step {
        let Some(on_error) = self.on_error(fields) else { return step };
        let when = step.when.take();
        let name = step.name.clone();
        Step { when, name, action: Action::Guarded { on_error, steps: vec![step] } }
    }

    /// Warns of a workflow that seems to expect its own `on_error` to apply to `fail`.
    pub(super) fn warn_of_fail_without_abort(&mut self, fields: Fields<'n>, workflow: &Workflow) {
        if workflow.on_error == OnError::Abort
            && has_action(&workflow.steps, |action| matches!(action, Action::Fail(_)))
            && !has_action(&workflow.steps, |action| matches!(action, Action::Guarded { .. }))
            && let Some((key, _)) = fields.entry("on_error")
        {
            let message = "the `on_error` of a workflow does not apply to `fail`";
            let note =
                "write `on_error: abort` beside `fail`, or `on_error: end-iteration` to go on";
            self.collector.push(Draft::warning(key.span, message).note(note).link("steps"));
        }
    }

    pub(super) fn refuse_restart_in_each_vu(&mut self, fields: Fields<'n>, workflow: &Workflow) {
        let restarts = |steps: &[Step]| {
            has_action(steps, |action| matches!(action, Action::Stop(StopScope::Session)))
        };
        if (restarts(&workflow.vu_setup) || restarts(&workflow.vu_teardown))
            && let Some((key, _)) = fields.entry("each_vu")
        {
            let draft = Draft::error(key.span, "`stop: session` cannot be used in `each_vu`");
            self.collector.push(draft.note("move it to the workflow's `steps`").link("each-vu"));
        }
    }
}

/// Compiles `stop: test`, which is short for a `fail` with `on_error: abort`.
pub(super) fn stop_test() -> Action {
    let reason = "a VU reached `stop: test`";
    let action = Action::Fail(Template::literal(reason));
    let fail = Step { when: None, name: Some(reason.to_owned()), action };
    Action::Guarded { on_error: OnError::Abort, steps: vec![fail] }
}

fn has_action(steps: &[Step], is_wanted: fn(&Action) -> bool) -> bool {
    let mut is_found = false;
    walk::nested_steps(steps, &mut |step| is_found |= is_wanted(&step.action));
    is_found
}
