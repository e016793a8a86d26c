//! Translates logic controllers into nested steps.
//!
//! The children of a controller are translated first, into a [`Pass`]. The controller then wraps
//! the steps of that pass in a group, a loop, or a branch. A controller that remembers something
//! between passes keeps it in a state variable of the VU.

mod alternating;
mod branches;
mod loops;

pub(super) use self::loops::reads_last_sample;
use super::Reader;
use super::constant::PropertyError;
use super::scope::Scope;
use super::steps::{assign, disabled};
use super::tree::{Element, UnsupportedElement};
use crate::document::LEVELS_MAX;
use crate::expression::variable;
use crate::step::Step;

/// Controllers that run their children once, in order.
const SEQUENTIAL_KINDS: [&str; 5] = [
    "GenericController",
    "IncludeController",
    "ModuleController",
    "RecordingController",
    "TransactionController",
];
/// Maximum nesting of Module Controllers. It stops a module that runs itself.
const MODULE_DEPTH_MAX: usize = 8;

/// One run through the children of a controller or a thread group.
#[derive(Default)]
pub(super) struct Pass<'e> {
    /// Steps that precede the children, such as reading the next row of a data set.
    prologue: Vec<Step>,
    children: Vec<Child<'e>>,
    /// Steps that let the Once Only Controllers among the direct children run again.
    once_only_resets: Vec<Step>,
    /// Steps that put the controllers at any depth back into their initial state.
    resets: Vec<Step>,
}

/// A controller or a sampler, with its translation.
struct Child<'e> {
    element: &'e Element,
    steps: Vec<Step>,
}

impl Pass<'_> {
    /// Takes out the prologue, followed by the steps of all children.
    pub(super) fn take_steps(&mut self) -> Vec<Step> {
        let mut steps = std::mem::take(&mut self.prologue);
        steps.extend(self.children.drain(..).flat_map(|child| child.steps));
        steps
    }

    fn has_controllers(&self) -> bool {
        self.children.iter().any(|child| child.element.is_controller())
    }
}

/// The reason why the logic of a controller is not translated.
#[derive(Debug, thiserror::Error)]
enum ControllerError {
    #[error(transparent)]
    Unsupported(#[from] UnsupportedElement),
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error("a condition is not translated")]
    UnsupportedCondition,
    #[error("its throughput is not a number")]
    InvalidThroughput,
    #[error("no element sets the list `{name}`")]
    UnknownList { name: String },
}

impl<'e> Reader<'_, '_, 'e> {
    /// Translates the children of a controller or a thread group. Controllers and samplers become
    /// steps. The other children, such as timers, form the scope that applies to those steps.
    pub(super) fn translate_children(
        &mut self,
        children: &[&'e Element],
        outer: &Scope<'e>,
    ) -> Pass<'e> {
        // This also reports the other children that cannot be translated. `is_step` is true for
        // controllers and samplers.
        let scope = self.inner_scope(children, outer);
        let mut pass = Pass { prologue: self.prologue(children, &scope), ..Pass::default() };
        if !children.iter().any(|child| child.is_step()) {
            self.finish_empty_pass(children, &mut pass);
            return pass;
        }

        for &element in children.iter().filter(|child| child.is_step()) {
            let mut steps = if element.is_controller() {
                self.translate_controller(element, &scope, &mut pass)
            } else {
                self.translate_sampler(element, &scope)
            };

            // A test file limits the nesting of loops and branches.
            if steps.iter().any(|step| step.control_flow_levels() >= LEVELS_MAX) {
                let message = format!("left out: more than {LEVELS_MAX} levels of controllers");
                self.note_difference(element, &message);
                steps.clear();
            }
            pass.children.push(Child { element, steps });
        }
        pass
    }

    /// Returns the steps with which data sets and counters set their variables for a pass.
    fn prologue(&mut self, children: &[&'e Element], scope: &Scope<'e>) -> Vec<Step> {
        // Such an element belongs to the nearest controller, even if its parent is a sampler.
        let mut elements = Vec::new();
        for &child in children {
            elements.push(child);
            if !child.is_controller() {
                elements.extend(&child.children);
            }
        }

        // JMeter runs them in reverse order.
        let mut prologue = Vec::new();
        for element in elements.into_iter().rev().filter(|element| !element.is_disabled()) {
            match self.next_value_steps(element, scope) {
                Ok(steps) => prologue.extend(steps),
                Err(error) => self.count_untranslated(element, &error.to_string()),
            }
        }
        prologue
    }

    /// Handles a controller that contains neither samplers nor controllers. JMeter drops it after
    /// its first pass, so the prologue runs only once.
    fn finish_empty_pass(&mut self, children: &[&Element], pass: &mut Pass<'_>) {
        // Without a sampler, the remaining settings of the children have no effect.
        for child in children {
            child.mark_subtree_read();
        }

        if let Some(first_child) = children.first()
            && !pass.prologue.is_empty()
        {
            let done = self.state_variable_at(first_child.name(), "done", "false");
            pass.prologue = vec![run_once(&done, pass.take_steps())];
        }
    }

    /// Returns the steps of a controller, and adds its resets to the `parent` pass. If its logic
    /// cannot be translated, its children stay in the test file, but are disabled.
    fn translate_controller(
        &mut self,
        controller: &'e Element,
        outer: &Scope<'e>,
        parent: &mut Pass<'e>,
    ) -> Vec<Step> {
        if controller.kind() == "ModuleController" {
            return self.module_controller(controller, outer, parent);
        }

        let mut scope = outer.clone();
        // The flag says that an iteration may skip or repeat the children. Data sets and counters
        // then cannot assume one value per iteration, and an extractor's list of matches may be
        // unset.
        scope.is_in_loop_or_branch |= !SEQUENTIAL_KINDS.contains(&controller.kind());
        let children = self.enabled_children(controller);
        let mut pass = self.translate_children(&children, &scope);
        // The resets do not run here. They are passed up to any enclosing If Controller, which runs
        // them when its condition is false, as JMeter does.
        parent.resets.extend_from_slice(&pass.resets);

        let result = self.control_flow(controller, &mut pass, parent);
        // Functions in the controller's settings may need steps before the controller.
        let mut steps = std::mem::take(&mut self.pending_steps);
        match result {
            Ok(control_flow) => {
                self.count_translated(controller);
                steps.extend(control_flow);
            }
            Err(error) => {
                let message = format!("{error}; its steps stand under the condition \"false\"");
                self.count_untranslated(controller, &message);
                steps.push(disabled(pass.take_steps()));
            }
        }
        steps
    }

    /// Translates the controller that a Module Controller points to, as if it were in this place.
    fn module_controller(
        &mut self,
        controller: &'e Element,
        outer: &Scope<'e>,
        parent: &mut Pass<'e>,
    ) -> Vec<Step> {
        let Some(module) = find_module(self.plan, controller) else {
            self.count_untranslated(controller, "left out: a module that is not in the plan");
            return Vec::new();
        };
        if outer.module_depth >= MODULE_DEPTH_MAX {
            let message = format!(
                "left out: a module that is nested more than {MODULE_DEPTH_MAX} levels deep"
            );
            self.count_untranslated(controller, &message);
            return Vec::new();
        }
        self.count_translated(controller);

        let children = self.enabled_children(controller);
        let mut scope = self.inner_scope(&children, outer);
        scope.module_depth += 1;
        self.translate_controller(module, &scope, parent)
    }

    /// Takes the steps out of a pass, and wraps them in the logic of their controller. After an
    /// error, the pass still has its steps. `parent` is the pass that contains the controller. It
    /// receives the steps that reset the controller's state or count the parent's passes.
    fn control_flow(
        &mut self,
        controller: &Element,
        pass: &mut Pass<'_>,
        parent: &mut Pass<'_>,
    ) -> Result<Vec<Step>, ControllerError> {
        let kind = controller.kind();
        // A Test Fragment holds steps for reuse, and can be the target of a Module Controller.
        if SEQUENTIAL_KINDS.contains(&kind) || kind == "TestFragmentController" {
            return Ok(vec![group(controller, pass)]);
        }

        match kind {
            "LoopController" | "WhileController" | "ForeachController" => {
                self.indexed_loop(controller, pass)
            }
            "RunTime" => self.runtime_controller(controller, pass),

            "IfController" => self.if_controller(controller, pass),
            "SwitchController" => Ok(self.switch_controller(controller, pass)),
            "OnceOnlyController" => Ok(self.once_only_controller(controller, pass, parent)),
            "ThroughputController" => self.throughput_controller(controller, pass, parent),
            "RandomController" | "InterleaveControl" => {
                Ok(self.alternating_controller(controller, pass, parent))
            }

            // These affect only order and timing, so a plain group still sends the same requests.
            "RandomOrderController" | "CriticalSectionController" => {
                // Unread settings are reported as untranslated. The note below already covers them.
                controller.mark_all_read();
                let message = format!("the steps of a {kind} run in order, and in all VUs at once");
                self.note_difference(controller, &message);
                Ok(vec![group(controller, pass)])
            }
            _ => Err(UnsupportedElement::new(controller).into()),
        }
    }
}

/// Returns the element that a Module Controller runs.
fn find_module<'e>(plan: &'e Element, controller: &Element) -> Option<&'e Element> {
    let path: Vec<&str> =
        controller.list("ModuleController.node_path").map(Element::own_text).collect();
    let [_tree_root, _plan, names @ ..] = &path[..] else { return None };
    if names.is_empty() {
        return None;
    }

    let mut element = plan;
    for name in names {
        element = element.children.iter().find(|child| child.name() == *name)?;
    }
    Some(element)
}

fn group(controller: &Element, pass: &mut Pass<'_>) -> Step {
    Step::Group { name: controller.name().to_owned(), steps: pass.take_steps() }
}

/// Returns a step that runs the steps unless the variable `done` is true, and then sets it.
fn run_once(done: &str, mut steps: Vec<Step>) -> Step {
    steps.push(assign(done, "true"));
    Step::If { condition: format!("!{}", variable(done)), steps }
}
