//! Blocks: named lists of steps, which are expanded where they are used.
//!
//! Each parameter of a block becomes a variable of the workflow. A `use` step compiles to a group
//! that assigns these variables, and then runs the steps of the block.

use std::collections::BTreeMap;

use hyperscale_plan::expr::Expr;
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Action, LocalIndex, Step};

use super::Compiler;
use super::fields::{Fields, items};
use super::names::unknown_name;
use super::step_context::{StepContext, WrittenStep};
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

/// A block as it is written: a list of steps, or a mapping with `params` and `steps`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Block<'n>(pub(super) &'n Node);

pub(super) struct Parameter<'n> {
    pub(super) name: &'n Node,
    default: Option<&'n Node>,
}

/// The compiled `with` of a `use` step.
#[derive(Default)]
struct Arguments {
    /// The position of each parameter among the variables of the workflow.
    positions: BTreeMap<String, usize>,
    /// The steps that give the parameters their values.
    assignments: Vec<Step>,
}

impl<'n> Block<'n> {
    pub(super) fn steps(self) -> &'n Node {
        Fields::of(self.0).get("steps").unwrap_or(self.0)
    }

    /// Reads `params`, which is a list of names, or a mapping from names to defaults.
    pub(super) fn parameters(self) -> Vec<Parameter<'n>> {
        let Some(params) = Fields::of(self.0).get("params") else { return Vec::new() };
        let Kind::Map(entries) = &params.kind else {
            return items(params).iter().map(|name| Parameter { name, default: None }).collect();
        };

        // `null` is a default; no value at all is not.
        let parameters = entries.iter().map(|(name, value)| Parameter {
            name,
            default: if value.is_absent() { None } else { Some(value) },
        });
        parameters.collect()
    }
}

/// Returns the name of the variable that holds a parameter. The user's variables cannot contain a
/// dot, so the names never collide.
pub(super) fn parameter_variable(block: &str, param: &str) -> String {
    format!("{block}.{param}")
}

impl<'n> Compiler<'n> {
    /// Compiles a `use` step.
    pub(super) fn use_block(
        &mut self,
        step: WrittenStep<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let name = step.value.as_text()?;
        let block = self.ok_or_report(self.find_block(name, step.value.span, &context.blocks))?;
        self.used_blocks.insert(name);
        let arguments = self.arguments(step, block);

        // The steps of a block see only its own parameters, not those of an enclosing block.
        let outer_parameters = std::mem::replace(&mut self.runtime.params, arguments.positions);
        context.blocks.push(name);
        let mut steps = self.steps(block.steps(), context);
        context.blocks.pop();
        self.runtime.params = outer_parameters;

        if !arguments.assignments.is_empty() {
            let action = Action::Group(arguments.assignments);
            steps.insert(0, Step { when: None, name: None, action });
        }
        Some(Action::Group(steps))
    }

    /// Looks up a block. It must not be one of the `enclosing` blocks, or expansion would not end.
    fn find_block(&self, name: &str, span: Span, enclosing: &[&str]) -> Result<Block<'n>, Draft> {
        let Some(&block) = self.blocks.get(name) else {
            return Err(
                unknown_name(span, "block", name, self.blocks.keys().copied()).link("steps")
            );
        };

        if let Some(start) = enclosing.iter().position(|other| *other == name) {
            return Err(Draft::error(span, format!("the block `{}` uses itself", shorten(name)))
                .note(format!("cycle: {} → {name}", enclosing[start..].join(" → ")))
                .note("use `repeat` or `while` to run steps several times")
                .link("steps"));
        }
        Ok(block)
    }

    /// Gives each parameter of a block its value from the step's `with`, or else its default.
    /// `step.value` is the name of the block. The values of `with` are compiled in the caller's
    /// scope, so they can read the parameters of an enclosing block.
    fn arguments(&mut self, step: WrittenStep<'n>, block: Block<'n>) -> Arguments {
        let block_name = step.value.as_text().unwrap_or_default();
        let with = step.fields.below("with");
        let parameters = block.parameters();
        let names: Vec<&str> =
            parameters.iter().filter_map(|parameter| parameter.name.as_text()).collect();
        let unknown: Vec<_> = with.iter().filter(|(name, ..)| !names.contains(name)).collect();

        let mut arguments = Arguments::default();
        for (&name, parameter) in names.iter().zip(&parameters) {
            // The workflow's variables were collected in advance, including these parameters. A
            // name without a variable has already been rejected.
            let Some(local) = self.local_index(&parameter_variable(block_name, name)) else {
                continue;
            };
            arguments.positions.insert(name.to_owned(), local.get());

            let value = match (with.get(name), parameter.default) {
                (Some(given), _) => self.value_expr(given),
                (None, Some(default)) => self.default_argument(default),
                // The unknown argument is most likely a misspelling of this one.
                (None, None) if !unknown.is_empty() => None,
                (None, None) => {
                    let message = format!("the block `{}` needs `{name}`", shorten(block_name));
                    let draft = Draft::error(step.value.span, message)
                        .note(format!("add `with: {{ {name}: … }}` to the step"));
                    self.collector.push(draft.link("blocks"));
                    None
                }
            };
            if let Some(value) = value {
                arguments.assignments.push(self.assign_parameter(local, value));
            }
        }

        for (name, key, _) in unknown {
            let draft = unknown_name(key.span, "parameter", name, names.iter().copied());
            self.collector.push_once(draft.link("blocks"));
        }
        arguments
    }

    /// A default is written in its block, so it cannot see the parameters of the calling block.
    fn default_argument(&mut self, default: &Node) -> Option<Expr> {
        let outer_parameters = std::mem::take(&mut self.runtime.params);
        let value = self.value_expr(default);
        self.runtime.params = outer_parameters;
        value
    }

    fn assign_parameter(&mut self, local: LocalIndex, value: Expr) -> Step {
        let unit = self.duration_unit(&value);
        self.note_assignment(local, self.value_origin(&value));
        self.note_duration(local, unit);
        Step { when: None, name: None, action: Action::Set { local, value } }
    }

    /// The blocks of included files are exempt, because other tests may use them.
    pub(super) fn report_unused_blocks(&mut self, file: Fields<'n>) {
        for (name, key, value) in file.below("blocks").iter() {
            if !self.used_blocks.contains(name) {
                self.report_unused(
                    key,
                    value,
                    format!("the block `{name}` is never used"),
                    "steps",
                );
            }
        }
    }
}
