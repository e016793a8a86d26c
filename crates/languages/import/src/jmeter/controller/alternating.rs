//! Controllers that run one child each time that they are reached: Random and Interleave.
//!
//! A *pass* is one run through the children of a controller. A *state variable* belongs to a VU and
//! keeps its value between passes; the last argument of `state_variable` is its initial value.

use super::{Child, Pass, SEQUENTIAL_KINDS};
use crate::expression::{string_literal, variable};
use crate::jmeter::Reader;
use crate::jmeter::steps::assign;
use crate::jmeter::tree::Element;
use crate::step::{Choice, Step};

/// One of the alternatives that run in rotation.
struct Turn {
    steps: Vec<Step>,
    /// Whether the steps are those of a controller, and not of a single sampler.
    is_controller: bool,
}

impl Reader<'_, '_, '_> {
    /// Translates a Random or an Interleave Controller. `pass` holds its translated children, and
    /// `parent` is the pass that contains the controller itself.
    pub(super) fn alternating_controller(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
        parent: &mut Pass<'_>,
    ) -> Vec<Step> {
        // With "Ignore sub-controller blocks", a nested controller runs only one sampler per turn.
        let ignores_blocks = controller.text("InterleaveControl.style") != "1";
        if ignores_blocks && pass.has_controllers() {
            let message = "a controller that ignores sub-controllers takes their steps in turn";
            self.note_difference(controller, message);
            for child in &mut pass.children {
                self.rotate_requests_of_group(child, parent);
            }
        } else if !pass.children.iter().all(|child| always_samples(child.element)) {
            let message =
                "if the chosen child sends nothing, JMeter takes another, and the test does not";
            self.note_difference(controller, message);
        }

        // Data sets and counters advance first, whichever child runs.
        let mut steps = std::mem::take(&mut pass.prologue);
        let children = pass.children.drain(..);
        if controller.kind() == "RandomController" {
            let choices = children.map(|child| Choice { weight: 1, steps: child.steps });
            steps.push(Step::Choose(choices.collect()));
        } else {
            let turns = children.map(|child| Turn {
                steps: child.steps,
                is_controller: child.element.is_controller(),
            });
            steps.extend(self.rotation(controller, turns.collect(), parent));
        }
        steps
    }

    /// Makes a child that is just a group of requests send one of them per turn. Any other child
    /// stays as it is.
    fn rotate_requests_of_group(&mut self, child: &mut Child<'_>, parent: &mut Pass<'_>) {
        if let [Step::Group { steps, .. }] = &mut child.steps[..]
            && steps.iter().all(|step| matches!(step, Step::Request(_)))
        {
            let turn = |request| Turn { steps: vec![request], is_controller: false };
            let turns = steps.drain(..).map(turn).collect();
            child.steps = self.rotation(child.element, turns, parent);
        }
    }

    /// Returns steps that run the next of the turns each time that they are reached.
    fn rotation(
        &mut self,
        controller: &Element,
        turns: Vec<Turn>,
        parent: &mut Pass<'_>,
    ) -> Vec<Step> {
        // With only one variable, advancing it would make the following turn run as well.
        let current = self.state_variable(controller, "turn", "0");
        let next = self.state_variable(controller, "next turn", "0");
        // An enclosing If Controller can start the rotation over.
        parent.resets.push(assign(&next, "0"));

        let count = turns.len().max(1);
        // `sequence(NAME)` is a counter that all VUs share. The name of the variable `current`
        // serves only to identify it. The misspelling is JMeter's.
        let chosen = if controller.is_true("InterleaveControl.accrossThreads") {
            format!("sequence({}) % {count}", string_literal(&current))
        } else {
            variable(&next)
        };

        let mut steps = vec![assign(&current, &chosen)];
        for (index, mut turn) in turns.into_iter().enumerate() {
            // A controller keeps its turn until it has finished, but a sampler uses its turn up
            // at once. The difference shows when an error ends the iteration.
            let advance = assign(&next, &((index + 1) % count).to_string());
            if turn.is_controller {
                turn.steps.push(advance);
            } else {
                turn.steps.insert(0, advance);
            }

            let condition = format!("{} == {index}", variable(&current));
            steps.push(Step::If { condition, steps: turn.steps });
        }
        steps
    }
}

/// Whether a sampler runs each time that this controller or sampler is reached.
fn always_samples(element: &Element) -> bool {
    if !element.is_controller() {
        return true;
    }

    let is_unconditional =
        SEQUENTIAL_KINDS.contains(&element.kind()) || element.kind() == "LoopController";
    let mut steps = element.children.iter().filter(|child| child.is_step() && !child.is_disabled());
    is_unconditional && steps.any(always_samples)
}
