//! Controllers that may skip their children: If, Switch, Once Only, and Throughput.
//!
//! Each gets a [`Pass`], which holds its translated `children`, the `prologue` in which data sets
//! and counters advance, and the `resets` that put nested controllers back into their initial
//! state. `parent` is the pass that contains the controller itself.

use super::{ControllerError, Pass, run_once};
use crate::expression::{negated, string_literal, variable};
use crate::jmeter::Reader;
use crate::jmeter::cursor::{BEFORE_FIRST, Sharing};
use crate::jmeter::steps::{assign, may_change};
use crate::jmeter::tree::Element;
use crate::step::Step;

impl Reader<'_, '_, '_> {
    /// Translates an If Controller. When its condition is false, JMeter also resets the controllers
    /// inside it, so that a Once Only Controller, for example, runs again.
    pub(super) fn if_controller(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
    ) -> Result<Vec<Step>, ControllerError> {
        let evaluates_for_all_children = controller.is_true("IfController.evaluateAll");
        let condition =
            self.if_condition(controller).ok_or(ControllerError::UnsupportedCondition)?;

        let has_only_samplers = pass.prologue.is_empty() && !pass.has_controllers();
        let on_leaving = self.reset_after_early_end(controller, pass);
        let reset_if_false = Step::If {
            condition: negated(&format!("({condition})")),
            steps: std::mem::take(&mut pass.resets),
        };

        // "Evaluate for all children" makes a difference only if they can change the result.
        if !evaluates_for_all_children || !may_change_condition(pass, &condition) {
            // This takes the prologue and the children. The reset precedes them, because they could
            // make the condition false.
            let mut steps = pass.take_steps();
            steps.extend(on_leaving);
            return Ok(vec![reset_if_false, Step::If { condition, steps }]);
        }

        if !has_only_samplers {
            let message = "a condition is evaluated before each child, not before each sampler";
            self.note_difference(controller, message);
        }
        let guarded = |steps| Step::If { condition: condition.clone(), steps };
        let mut steps = vec![guarded(std::mem::take(&mut pass.prologue))];
        steps.extend(pass.children.drain(..).map(|child| guarded(child.steps)));
        // The reset comes last here, because the condition can become false along the way.
        steps.push(reset_if_false);
        steps.extend(on_leaving);
        Ok(steps)
    }

    /// JMeter also resets the controllers inside an If Controller if the iteration ends in there.
    /// To imitate that, the pass sets a flag, which the next iteration checks at its start.
    ///
    /// Returns the step that clears the flag after a complete pass, if a flag is needed.
    fn reset_after_early_end(&mut self, controller: &Element, pass: &mut Pass<'_>) -> Option<Step> {
        if !self.group.may_end_iteration_early || pass.resets.is_empty() {
            return None;
        }

        let inside = self.state_variable(controller, "inside", "false");
        pass.prologue.insert(0, assign(&inside, "true"));

        let mut steps = pass.resets.clone();
        steps.push(assign(&inside, "false"));
        self.group.iteration_start.push(Step::If { condition: variable(&inside), steps });
        Some(assign(&inside, "false"))
    }

    /// Translates a Switch Controller, which runs the child whose index or name equals its value.
    pub(super) fn switch_controller(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
    ) -> Vec<Step> {
        // JMeter removes a child that has used up its executions, which shifts the later indexes.
        let has_finite_child = pass.children.iter().any(|child| {
            child.element.kind() == "ThroughputController" && !is_percentage(child.element)
        });
        if has_finite_child {
            let message = "a Throughput Controller that has finished keeps its number in a switch";
            self.note_difference(controller, message);
        }

        let value = self.template_property(controller, "SwitchController.value");
        let names: Vec<&str> = pass.children.iter().map(|child| child.element.name()).collect();

        // The variable first holds the value, so that it is evaluated once, and then the index.
        // Each VU has its own copy of this variable, which starts at 0.
        let case = self.state_variable(controller, "case", "0");
        let mut steps = std::mem::take(&mut pass.prologue);
        steps.push(assign(&case, &format!("{}.trim()", value.string_expression())));
        steps.push(assign(&case, &switch_index(&variable(&case), &names)));

        for (index, child) in pass.children.drain(..).enumerate() {
            let condition = format!("{} == {index}", variable(&case));
            steps.push(Step::If { condition, steps: child.steps });
        }
        steps
    }

    pub(super) fn once_only_controller(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
        parent: &mut Pass<'_>,
    ) -> Vec<Step> {
        let done = self.state_variable(controller, &format!("{} done", controller.name()), "false");
        parent.once_only_resets.push(assign(&done, "false"));
        parent.resets.push(assign(&done, "false"));
        vec![run_once(&done, pass.take_steps())]
    }

    /// Translates a Throughput Controller, which runs either in a percentage of its parent's
    /// passes, or in a number of them from the start.
    pub(super) fn throughput_controller(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
        parent: &mut Pass<'_>,
    ) -> Result<Vec<Step>, ControllerError> {
        let sharing = Sharing::per_thread_if(controller.is_true("ThroughputController.perThread"));
        let throughput = self.read_throughput(controller)?;

        // Every pass of the parent counts, so the step that counts goes into the parent's prologue.
        let cursor = self.state_variable(controller, "pass", BEFORE_FIRST);
        let pass_index = self.advance_cursor_without_offset(&cursor, sharing, controller);
        parent.prologue.append(&mut self.pending_steps);

        let condition = if is_percentage(controller) {
            evenly_spread(&pass_index, throughput)
        } else {
            format!("{pass_index} < {throughput}")
        };
        Ok(vec![Step::If { condition, steps: pass.take_steps() }])
    }

    /// Returns the percentage or the number of executions of a Throughput Controller.
    fn read_throughput(&mut self, controller: &Element) -> Result<f64, ControllerError> {
        // Both are read, so that the unused one is not reported as untranslated.
        let total = self.constant_property(controller, "ThroughputController.maxThroughput");
        let percent = self.constant_property(controller, "ThroughputController.percentThroughput");
        let written = if is_percentage(controller) { percent? } else { total? };

        match written.trim().parse() {
            Ok(throughput) if (0.0..1e9).contains(&throughput) => Ok(throughput),
            _ => Err(ControllerError::InvalidThroughput),
        }
    }
}

fn may_change_condition(pass: &mut Pass<'_>, condition: &str) -> bool {
    pass.children.iter_mut().any(|child| may_change(&mut child.steps, condition))
        || may_change(&mut pass.prologue, condition)
}

/// Returns an expression for the index of the child that the value of a Switch Controller selects.
///
/// An empty value or a number out of range selects the first child. An unknown name selects the
/// child named "default" or, without such a child, an index that no child has.
fn switch_index(value: &str, names: &[&str]) -> String {
    let case = |key: &str, index: usize| format!("{}: {index}", string_literal(key));
    let mut cases: Vec<String> =
        (0..names.len()).map(|index| case(&index.to_string(), index)).collect();
    for (index, name) in names.iter().enumerate() {
        let looks_like_index = name.bytes().all(|byte| byte.is_ascii_digit());
        if !looks_like_index && !names[..index].contains(name) {
            cases.push(case(name, index));
        }
    }
    let cases = format!("{{ {} }}", cases.join(", "));

    let default =
        names.iter().rposition(|name| name.eq_ignore_ascii_case("default")).unwrap_or(names.len());
    let fallback = format!("{value}.matches(\"^[0-9]{{0,9}}$\") ? 0 : {default}");
    format!("{value} in {cases} ? {cases}[{value}] : {fallback}")
}

/// Whether a Throughput Controller is based on "Percent Executions", not on "Total Executions".
fn is_percentage(controller: &Element) -> bool {
    controller.text("ThroughputController.style") == "1"
}

/// Returns a condition that is true for a percentage of the passes, at even distances.
///
/// Each pass earns a fraction of an execution, counted in ten-thousandths. The children run when
/// the rounded total reaches the next integer. Adding 4999 does the rounding, with halves down.
fn evenly_spread(pass_index: &str, percent: f64) -> String {
    let per_pass = (percent.min(100.0) * 100.0).round();
    format!("({pass_index} * {per_pass} + 4999) % 10000 >= {}", 10_000.0 - per_pass)
}
