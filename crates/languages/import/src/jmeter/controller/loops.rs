//! Controllers that repeat their children: Loop, While, ForEach, and Runtime.
//!
//! Each gets a [`Pass`], which holds the translated children. It takes the steps out of the pass
//! only when it can no longer fail, because the caller needs them after an error.

use super::{ControllerError, Pass};
use crate::expression::{negated, variable};
use crate::jmeter::steps::{assign, may_change};
use crate::jmeter::tree::Element;
use crate::jmeter::{LAST_SAMPLE_OK, Reader};
use crate::step::Step;

/// A loop count from here on is treated as infinite.
const PRACTICALLY_INFINITE: i64 = 1_000_000_000;

/// Whether a While Controller loops until a pass ends with a failed sampler. That is the meaning of
/// an empty condition, and of the condition `LAST`.
pub(in crate::jmeter) fn reads_last_sample(controller: &Element) -> bool {
    let condition = controller.text("WhileController.condition").trim();
    condition.is_empty() || condition.to_lowercase() == "last"
}

/// The steps inside a loop.
struct LoopBody<'p, 'e> {
    pass: &'p mut Pass<'e>,
    /// The step that increments the loop's index after each pass, if the plan reads the index.
    increment: Option<Step>,
}

impl LoopBody<'_, '_> {
    fn into_steps(self) -> Vec<Step> {
        let mut steps = self.pass.take_steps();
        steps.extend(self.increment);
        steps
    }
}

impl Reader<'_, '_, '_> {
    /// Translates a Loop, While, or ForEach Controller. JMeter counts their passes in the variable
    /// `__jm__NAME__idx`, which is 0 again after the loop. The test does so if the plan reads it.
    pub(super) fn indexed_loop(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
    ) -> Result<Vec<Step>, ControllerError> {
        // JMeter runs a Once Only Controller again each time that its loop starts, except in a
        // ForEach Controller. The resets clear the "done" flags of those among the direct children.
        let mut steps = Vec::new();
        if controller.kind() != "ForeachController" {
            steps.extend_from_slice(&pass.once_only_resets);
        }

        let index = format!("__jm__{}__idx", controller.name());
        let is_index_read = self.read_variables.contains(&index);
        let mut body = LoopBody { pass, increment: None };
        if is_index_read {
            steps.push(assign(&index, "0"));
            body.increment = Some(assign(&index, &format!("{} + 1", variable(&index))));
        }

        match controller.kind() {
            "LoopController" => steps.push(self.counted_loop(controller, body)),
            "WhileController" if reads_last_sample(controller) => {
                steps.extend(self.loop_until_failure(controller, body));
            }
            "WhileController" => steps.push(self.while_loop(controller, body)?),
            _ => steps.push(self.for_each_loop(controller, body)?),
        }

        if is_index_read {
            steps.push(assign(&index, "0"));
        }
        Ok(steps)
    }

    fn counted_loop(&mut self, controller: &Element, body: LoopBody<'_, '_>) -> Step {
        let count = self.template_property(controller, "LoopController.loops");
        let times = self.integer_expression(&count);

        let mut steps = body.into_steps();
        if may_change(&mut steps, &times) {
            let message = "a loop reads its count once, although its steps change it";
            self.note_difference(controller, message);
        }

        match times.parse::<i64>() {
            // A negative count means "Infinite".
            Ok(..0 | PRACTICALLY_INFINITE..) => Step::While { condition: "true".to_owned(), steps },
            _ => Step::Repeat { times, steps },
        }
    }

    fn loop_until_failure(&mut self, controller: &Element, body: LoopBody<'_, '_>) -> Vec<Step> {
        let continues = self.state_variable(controller, "more", "true");
        let last_sample_ok = variable(LAST_SAMPLE_OK);

        // With `LAST`, a failure just before the loop also prevents the first pass.
        let is_blank = controller.text("WhileController.condition").trim().is_empty();
        let enters = if is_blank { "true" } else { &last_sample_ok };

        let mut steps = body.into_steps();
        steps.push(assign(&continues, &last_sample_ok));
        vec![assign(&continues, enters), Step::While { condition: variable(&continues), steps }]
    }

    fn while_loop(
        &mut self,
        controller: &Element,
        body: LoopBody<'_, '_>,
    ) -> Result<Step, ControllerError> {
        let ends =
            self.while_end_condition(controller).ok_or(ControllerError::UnsupportedCondition)?;
        // Steps that the condition's functions need would run only once, and not before each pass.
        if !self.pending_steps.is_empty() {
            return Err(ControllerError::UnsupportedCondition);
        }

        Ok(Step::While { condition: negated(&format!("({ends})")), steps: body.into_steps() })
    }

    fn for_each_loop(
        &mut self,
        controller: &Element,
        body: LoopBody<'_, '_>,
    ) -> Result<Step, ControllerError> {
        let list = self.for_each_list(controller)?;
        let item = self.state_variable(controller, "item", "null");
        let output = self.constant_property(controller, "ForeachController.returnVal")?;

        let mut steps = body.into_steps();
        if may_change(&mut steps, &list) {
            let message = "a loop reads its list once, although its steps change it";
            self.note_difference(controller, message);
        }

        // The item can be a raw match, to which the extractor's template must still be applied.
        let input = controller.text("ForeachController.inputVal");
        steps.insert(0, assign(&output, &self.match_value(input, &variable(&item))));
        Ok(Step::ForEach { variable: item, list, steps })
    }

    /// Returns an expression for the items of a ForEach Controller. JMeter takes them from the
    /// variables `name_1`, `name_2`, and so on, which an extractor or the user has defined.
    fn for_each_list(&mut self, controller: &Element) -> Result<String, ControllerError> {
        let name = self.constant_property(controller, "ForeachController.inputVal")?;
        let has_separator = controller.text("ForeachController.useSeparator") != "false";
        let start = self.unsigned_property(controller, "ForeachController.startIndex")?;
        let end = match controller.text("ForeachController.endIndex") {
            "" => None,
            _ => Some(self.unsigned_property(controller, "ForeachController.endIndex")?),
        };

        // The variables of an extractor always have the `_` before their number.
        let list = if has_separator {
            self.match_list(&name).or_else(|| self.numbered_variables(&format!("{name}_")))
        } else {
            self.numbered_variables(&name)
        };
        let list = list.ok_or(ControllerError::UnknownList { name })?;

        if start == 0 && end.is_none() {
            return Ok(list);
        }
        Ok(format!("{list}.slice({start}, {})", end.unwrap_or(u32::MAX.into())))
    }

    /// Returns a list of the User Defined Variables that consist of a prefix and 1, 2, and so on.
    fn numbered_variables(&self, prefix: &str) -> Option<String> {
        let items: Vec<String> = (1_usize..)
            .map(|number| format!("{prefix}{number}"))
            .take_while(|name| self.test.variables.contains_key(name))
            .map(|name| variable(&name))
            .collect();
        if items.is_empty() { None } else { Some(format!("[{}]", items.join(", "))) }
    }

    /// Translates a Runtime Controller, which repeats its children for a number of seconds.
    pub(super) fn runtime_controller(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
    ) -> Result<Vec<Step>, ControllerError> {
        let end = self.state_variable(controller, "end", "0");
        let millis = self.unsigned_property(controller, "RunTime.seconds")? * 1_000;
        self.note_difference(controller, "a Runtime Controller finishes its last pass");

        let condition = format!("now < {}", variable(&end));
        Ok(vec![
            assign(&end, &format!("now + {millis}")),
            Step::While { condition, steps: pass.take_steps() },
        ])
    }
}
