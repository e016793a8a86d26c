//! The variables of a workflow, which the plan calls locals. Each VU has its own values of them.
//!
//! A test does not declare variables. They are collected from the steps that assign them before any
//! step is compiled, and a [`LocalIndex`] is a position in that list.

use std::collections::BTreeSet;

use hyperscale_plan::LocalIndex;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::limits::LOCALS_MAX;

use super::Compiler;
use super::blocks::parameter_variable;
use super::fields::{Fields, first_byte, items};
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// Where a value comes from. This decides how it is resolved when it is used as a relative URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueOrigin {
    Response,
    /// The test's own constants, data or expressions.
    Test,
}

/// The state of the search for a workflow's variables.
#[derive(Default)]
struct VariableSearch<'n> {
    names: BTreeSet<String>,
    seen_blocks: BTreeSet<&'n str>,
    /// Lists of steps that are still to be searched. Recursion could overflow the stack, because
    /// blocks can form chains as long as the file.
    pending: Vec<&'n Node>,
}

impl<'n> Compiler<'n> {
    /// Returns the sorted names of all variables that a workflow assigns. The list also has the
    /// parameters of its blocks, and is empty if there are too many variables.
    pub(super) fn find_locals(&mut self, workflow: Fields<'n>) -> Vec<String> {
        let mut search = VariableSearch::default();
        search.pending.extend(workflow.get("steps"));
        search.pending.extend(workflow.get("finally"));
        search.pending.extend(workflow.below("each_vu").get("setup"));
        search.pending.extend(workflow.below("each_vu").get("teardown"));

        while let Some(list) = search.pending.pop() {
            for (name, key, value) in items(list).iter().flat_map(|step| Fields::of(step).iter()) {
                for variable in assigned_names(name, value) {
                    self.declare_local(&variable, &mut search.names);
                }
                // `use` runs a block, which is a named list of steps. Its parameters become
                // variables of the workflow too, with names such as `block.parameter`.
                if name == "use" {
                    self.search_block(value, &mut search);
                }
                search.pending.extend(nested_step_lists(name, value));

                if search.names.len() > LOCALS_MAX {
                    let message = format!("a workflow can have up to {LOCALS_MAX} variables");
                    self.collector.push_once(Draft::error(key.span, message).link("limits"));
                    return Vec::new();
                }
            }
        }
        search.names.into_iter().collect()
    }

    /// Adds the parameters and the steps of a block to the search, the first time it is used.
    fn search_block(&mut self, name: &'n Node, search: &mut VariableSearch<'n>) {
        let Some(name) = name.as_text() else { return };
        let Some(&block) = self.blocks.get(name) else { return };
        if !search.seen_blocks.insert(name) {
            return;
        }

        search.pending.push(block.steps());
        for parameter in block.parameters() {
            if let Some(parameter) = self.valid_identifier(parameter.name, "a parameter") {
                search.names.insert(parameter_variable(name, &parameter));
            }
        }
    }

    fn declare_local(&mut self, key: &Node, names: &mut BTreeSet<String>) {
        let Some(name) = self.valid_identifier(key, "a variable") else {
            // The variable is declared anyway, so that its uses cause no follow-up errors.
            names.extend(key.as_text().map(str::to_owned));
            return;
        };
        if self.data.iter().any(|source| source.name == name) {
            let message = format!("`{name}` is already the name of a data source");
            self.collector.push_once(Draft::error(key.span, message));
        }
        names.insert(name);
    }

    pub(super) fn local_index(&self, name: &str) -> Option<LocalIndex> {
        u16::try_from(self.runtime.local(name)?).ok().map(LocalIndex)
    }

    /// Returns the variable that a step assigns, or `None` if its name has already been rejected.
    pub(super) fn assigned_variable(&mut self, name: &Node) -> Option<LocalIndex> {
        let text = name.as_text()?;
        if self.runtime.params.contains_key(text) {
            let draft = Draft::error(name.span, format!("`{text}` is a parameter of the block"));
            let note = "choose another name: steps after the block could not read this one";
            self.collector.push_once(draft.note(note).link("blocks"));
        }
        self.unassigned_in_setup.remove(text);
        self.local_index(text)
    }

    /// Notes where the new value of a variable comes from, and forgets whether its previous value
    /// was a time or a duration.
    pub(super) fn note_assignment(&mut self, local: LocalIndex, origin: ValueOrigin) {
        self.forget_time_unit(local);

        let Some(name) = self.runtime.locals.get(local.get()) else { return };
        match origin {
            ValueOrigin::Response => self.uncaptured_locals.remove(name),
            ValueOrigin::Test => self.uncaptured_locals.insert(name.clone()),
        };
    }

    /// Forgets that a variable held a time or a duration.
    pub(super) fn forget_time_unit(&mut self, local: LocalIndex) {
        self.runtime.times.locals.remove(&local);
        self.duration_units.remove(&local);
    }

    pub(super) fn value_origin(&self, expr: &Expr) -> ValueOrigin {
        if self.is_captured(expr) { ValueOrigin::Response } else { ValueOrigin::Test }
    }

    /// Whether any part of a value comes from a response. A variable counts as captured unless it
    /// is known not to be, which includes all variables of other workflows.
    fn is_captured(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Var(Var::Local(local)) => self
                .runtime
                .locals
                .get(local.get())
                .is_some_and(|name| !self.uncaptured_locals.contains(name)),
            Expr::Var(Var::Published(..)) => true,
            _ => expr.children().into_iter().any(|child| self.is_captured(child)),
        }
    }
}

/// Returns the names of the variables that one entry of a step assigns.
fn assigned_names(name: &str, value: &Node) -> Vec<Node> {
    let fields = Fields::of(value);
    let keys = fields.iter().map(|(_, key, _)| key);
    match name {
        "set" => keys.filter(|key| !key.as_text().is_some_and(is_field_path)).cloned().collect(),
        "capture" => keys.cloned().collect(),
        "script" => fields.get("into").into_iter().cloned().collect(),
        "for_each" => loop_variables(value).collect(),
        _ => Vec::new(),
    }
}

/// Returns the lists of steps that one entry of a step contains.
fn nested_step_lists<'n>(name: &str, value: &'n Node) -> Vec<&'n Node> {
    let fields = Fields::of(value);
    match name {
        "for_each" => fields.get("steps").into_iter().collect(),
        "parallel" => vec![value],
        "choose" => {
            items(value).iter().filter_map(|choice| Fields::of(choice).get("steps")).collect()
        }
        "group" | "repeat" | "while" | "if" => {
            ["steps", "then", "else"].iter().filter_map(|key| fields.get(key)).collect()
        }
        _ => Vec::new(),
    }
}

/// The names of the variables of a `for_each`: that of the element, then that of its position.
pub(super) fn loop_variables(node: &Node) -> impl Iterator<Item = Node> {
    let fields = Fields::of(node);
    let item = fields.get("as").cloned().unwrap_or_else(|| Node::text("item", first_byte(node)));
    [item].into_iter().chain(fields.get("index").cloned())
}

/// Returns whether a key of `set` names a field, and so does not declare a variable.
pub(super) fn is_field_path(key: &str) -> bool {
    key.contains(['.', '['])
}

/// Collects the names of all data sources and variables below a node. They have a value only while
/// the test runs, and an error can say so when one is used where a constant is needed.
pub(super) fn collect_runtime_names(node: &Node, found: &mut BTreeSet<String>) {
    for (name, _, value) in Fields::of(node).iter() {
        if ["data", "capture", "set", "with"].contains(&name) {
            found.extend(Fields::of(value).names().map(str::to_owned));
        }
        if name == "for_each" {
            for variable in loop_variables(value) {
                found.extend(variable.as_text().map(str::to_owned));
            }
        }
        collect_runtime_names(value, found);
    }

    for item in items(node) {
        collect_runtime_names(item, found);
    }
}
