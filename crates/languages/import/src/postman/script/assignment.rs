//! Translates the assignments of a script. `None` means that one cannot be translated.
//!
//! Each of Postman's variables is a variable of the test, which a `set` step assigns before the
//! request, or a capture after it. A *local* is a JavaScript variable of the script. It normally
//! needs no variable in the test, because each use is replaced with the expression for its value.

use oxc::ast::ast::CallExpression;

use super::Translator;
use super::value::{JSON_ROOT, JsValue, json_is_not_null};
use crate::capture::{Capture, Otherwise};
use crate::expression::{reads_variable, variable, without_parentheses};
use crate::names::is_credential;
use crate::postman::collection::Phase;
use crate::postman::scope::Accessor;
use crate::step::Step;
use crate::text::Text;

/// An assignment whose guard has this length counts as inexact, so that JavaScript is preferred.
const GUARD_BYTES_MAX: usize = 600;
/// Pieces of the expressions that can give a new value each time.
const VOLATILE_CODE: [&str; 5] = ["fake(", "uuid(", "random_", "pick(", "now"];

impl Translator<'_, '_> {
    /// Translates a call such as `pm.environment.set(name, value)`.
    pub(super) fn translate_set_call(
        &mut self,
        function: &str,
        accessor: Accessor,
        call: &CallExpression<'_>,
    ) -> Option<()> {
        let name = self.evaluate_argument(call, 0)?;
        let mut value = self.evaluate_argument(call, 1)?;
        let name = name.as_literal()?;
        self.output.accesses.push(accessor.access_to(name));

        // The older API stores booleans, and integers other than 0, as strings.
        if function.starts_with("postman.") && !matches!(value, JsValue::String(_)) {
            let expr = value.expression()?;
            let is_converted =
                format!("json_encode({expr}).matches(\"^(-?[1-9][0-9]*|true|false)$\")");
            value = JsValue::Untyped(format!("{is_converted} ? string({expr}) : {expr}"));
        }
        self.set_variable(name, &value)
    }

    /// Translates a call such as `pm.environment.unset(name)`. In the test, an unset variable holds
    /// the text `{{name}}`, which is what Postman sends for it.
    pub(super) fn translate_unset_call(
        &mut self,
        accessor: Accessor,
        call: &CallExpression<'_>,
    ) -> Option<()> {
        let name = self.evaluate_argument(call, 0)?;
        let name = name.as_literal()?;
        self.output.accesses.push(accessor.access_to(name));

        let unset = self.test.unset_variable_text(name);
        self.set_variable(name, &JsValue::String(unset.as_str().into()))
    }

    /// Assigns a local. If the value is `None` or cannot be tracked, the local becomes unknown, and
    /// the statements that read it cannot be translated either.
    pub(super) fn assign_local(&mut self, name: &str, value: Option<JsValue>) -> Option<()> {
        let value = value.and_then(|value| self.value_after_assignment(name, value));
        let is_known = value.is_some();
        self.locals.insert(name.to_owned(), value);
        is_known.then_some(())
    }

    /// Returns what later uses of a local are replaced with. Where the assigned expression would be
    /// wrong there, the value is stored in a variable of the test.
    fn value_after_assignment(&mut self, name: &str, mut value: JsValue) -> Option<JsValue> {
        // The line break keeps this variable apart from one of Postman's with the same name.
        let storage = format!("{name}\n");
        let is_in_branch = !self.branch_conditions.is_empty();

        // Within an `if`, the old value is stored, and then overwritten if the branch is taken.
        // That needs `set` steps, because a request can capture a variable only once.
        if is_in_branch
            && self.phase == Phase::BeforeRequest
            && let Some(Some(old_value)) = self.locals.get(name).cloned()
        {
            self.set_variable_outside_branches(&storage, &old_value)?;
            self.set_variable(&storage, &value)?;
            return Some(JsValue::Untyped(variable(&storage)));
        }

        // All uses must see the same random value or time.
        if is_volatile(&value) {
            self.set_variable(&storage, &value)?;
            value = match value {
                JsValue::Number(_) => JsValue::Number(variable(&storage)),
                // Later uses treat any other value as a string, even a boolean or a list.
                _ => JsValue::String(Text::placeholder(variable(&storage))),
            };
        }

        // After an `if` or a `pm.test`, an existing local could have the old or the new value.
        // `test_name` is set within a `pm.test`, which a failed assertion ends early.
        let may_be_skipped = is_in_branch || self.test_name.is_some();
        if may_be_skipped && self.locals.contains_key(name) {
            return None;
        }
        Some(value)
    }

    fn set_variable_outside_branches(&mut self, name: &str, value: &JsValue) -> Option<()> {
        let branch_conditions = std::mem::take(&mut self.branch_conditions);
        let result = self.set_variable(name, value);
        self.branch_conditions = branch_conditions;
        result
    }

    /// Makes the test assign a variable whenever the script would reach the current statement.
    fn set_variable(&mut self, name: &str, value: &JsValue) -> Option<()> {
        let expr = self.stored_expression(name, value)?;
        self.check_required_paths()?;

        let guard = self.guard_for(&expr);
        let has_unsuitable_guard = guard
            .as_ref()
            .is_some_and(|guard| guard.len() >= GUARD_BYTES_MAX || reads_variable(guard, name));
        if has_unsuitable_guard || self.conflicts_with_earlier_use(name) {
            self.is_exact = false;
        }
        self.forget_locals_that_read(name);

        match self.phase {
            Phase::BeforeRequest => self.add_set_step(name, expr, guard),
            Phase::AfterResponse => self.add_capture(name, expr, guard),
        }
        Some(())
    }

    /// Returns the expression to assign to a variable. A literal credential becomes a secret.
    fn stored_expression(&mut self, name: &str, value: &JsValue) -> Option<String> {
        if let Some(literal) = value.as_literal() {
            if literal.contains("{{") {
                // Postman resolves a stored `{{variable}}` each time that the value is sent, which
                // a test cannot do. The variable's own name only marks it as unset.
                if literal != self.test.unset_variable_text(name) {
                    return None;
                }
            } else if !literal.is_empty() && is_credential(name, literal) {
                return Some(self.test.declare_secret(name, Some(literal)));
            }
        }

        Some(without_parentheses(&value.expression()?).to_owned())
    }

    /// Returns the *guard* of an assignment: the condition that nothing has thrown so far, and that
    /// the enclosing branches are taken. Returns `None` if the assignment always happens.
    fn guard_for(&self, expr: &str) -> Option<String> {
        let mut conditions = self.assumptions.clone();

        // If the body is not JSON, `json(…)` has no value, so the variable keeps its own anyway.
        if expr.starts_with("json(") {
            let is_json = json_is_not_null(JSON_ROOT);
            conditions.retain(|condition| *condition != is_json);
        }

        conditions.extend_from_slice(&self.branch_conditions);
        (!conditions.is_empty()).then(|| conditions.join(" && "))
    }

    /// Whether a capture of the variable could change what earlier statements see. A check runs
    /// either before or after all captures of its request, and never between two of them.
    fn conflicts_with_earlier_use(&self, name: &str) -> bool {
        let request = &self.output.request;
        let is_captured = request.captures.iter().any(|capture| capture.name == name);
        let mut late_checks = request.checks.iter().filter(|check| check.is_after_capture);
        is_captured || late_checks.any(|check| reads_variable(&check.condition, name))
    }

    /// A local that was computed from a variable has its old value, but its expression would now
    /// give the new one.
    fn forget_locals_that_read(&mut self, name: &str) {
        for value in self.locals.values_mut() {
            let expr = value.as_ref().and_then(JsValue::expression);
            if expr.is_some_and(|expr| reads_variable(&expr, name)) {
                *value = None;
            }
        }
    }

    fn add_set_step(&mut self, name: &str, expr: String, guard: Option<String>) {
        let set = Step::Set { variable: name.to_owned(), value: expr };
        self.output.steps.push(match guard {
            Some(condition) => Step::If { condition, steps: vec![set] },
            None => set,
        });
    }

    fn add_capture(&mut self, name: &str, expr: String, guard: Option<String>) {
        let expr = match guard {
            Some(guard) => format!("{guard} ? {expr} : {}", variable(name)),
            None => expr,
        };
        Capture::value(name, expr, Otherwise::Keep).add_to(&mut self.output.request.captures);
    }
}

fn is_volatile(value: &JsValue) -> bool {
    value.expression().is_some_and(|expr| VOLATILE_CODE.iter().any(|code| expr.contains(code)))
}
