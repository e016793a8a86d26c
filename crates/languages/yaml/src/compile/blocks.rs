//! Blocks: named lists of steps, which are expanded where they are used.

use std::collections::BTreeMap;

use hyperscale_plan::units::shorten;
use hyperscale_plan::{Action, Step};

use super::steps::StepContext;
use super::{Compiler, Fields, items};
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

/// A block as it is written.
#[derive(Debug, Clone, Copy)]
pub(super) struct Block<'n>(pub(super) &'n Node);

impl<'n> Block<'n> {
    pub(super) fn steps(self) -> &'n Node {
        Fields::of(self.0).get("steps").unwrap_or(self.0)
    }

    /// The names of its parameters, each with its default.
    pub(super) fn params(self) -> Vec<(&'n Node, Option<&'n Node>)> {
        match Fields::of(self.0).get("params") {
            Some(Node { kind: Kind::Map(entries), .. }) => {
                // `null` is a default; no value at all is not.
                let default = |it: &'n Node| Some(it).filter(|it| !it.is_absent());
                entries.iter().map(|(name, value)| (name, default(value))).collect()
            }
            list => list.map(items).unwrap_or_default().iter().map(|name| (name, None)).collect(),
        }
    }
}

/// The variable of a workflow that holds a parameter. Expressions cannot write its name, so it
/// never meets another one.
pub(super) fn parameter_variable(block: &str, param: &str) -> String {
    format!("{block}.{param}")
}

impl<'n> Compiler<'n> {
    /// Compiles `use`. `step` has the other keys of the step.
    pub(super) fn block(
        &mut self,
        node: &'n Node,
        step: Fields<'n>,
        context: &mut StepContext<'n, '_>,
    ) -> Option<Action> {
        let name = node.as_text()?;
        let Some((known, block)) = self.blocks.get_key_value(name) else {
            let draft = Self::unknown(node.span, "block", name, self.blocks.keys().copied());
            self.collector.push_once(draft.link("steps"));
            return None;
        };
        let (known, block) = (*known, *block);
        if let Some(at) = context.blocks.iter().position(|block| *block == known) {
            let way: Vec<&str> = context.blocks[at..].iter().copied().chain([known]).collect();
            self.collector.push_once(
                Draft::error(node.span, format!("the block `{}` uses itself", shorten(name)))
                    .note(format!("cycle: {}", way.join(" → ")))
                    .note("use `repeat` or `while` to run steps several times")
                    .link("steps"),
            );
            return None;
        }
        self.used_blocks.insert(known);
        let (params, sets) = self.arguments((node, block), step.below("with"));
        let outer = std::mem::replace(&mut self.runtime.params, params);
        context.blocks.push(known);
        let mut steps = self.steps(block.steps(), context);
        context.blocks.pop();
        self.runtime.params = outer;
        if !sets.is_empty() {
            steps.insert(0, Step { when: None, name: None, action: Action::Group(sets) });
        }
        Some(Action::Group(steps))
    }

    /// The positions of a block's parameters among the variables, and the steps that set them.
    fn arguments(
        &mut self,
        (used, block): (&Node, Block<'n>),
        with: Fields<'n>,
    ) -> (BTreeMap<String, usize>, Vec<Step>) {
        let (block_name, declared) = (used.as_text().unwrap_or_default(), block.params());
        let names = || declared.iter().filter_map(|(name, _)| name.as_text());
        let unknown = with.iter().filter(|(name, ..)| names().all(|known| known != *name));
        let unknown: Vec<Draft> = unknown
            .map(|(name, key, _)| Self::unknown(key.span, "parameter", name, names()))
            .collect();
        let (mut params, mut sets) = (BTreeMap::new(), Vec::new());
        for (name, (_, default)) in names().zip(&declared) {
            // A name without a variable has already been rejected.
            let Some(local) = self.local_index(&parameter_variable(block_name, name)) else {
                continue;
            };
            params.insert(name.to_owned(), local.get());
            let value = match (with.get(name), default) {
                (Some(given), _) => self.value_expr(given),
                (None, Some(default)) => {
                    // It is written in the block, so it cannot see the parameters of its user.
                    let outer = std::mem::take(&mut self.runtime.params);
                    let value = self.value_expr(default);
                    self.runtime.params = outer;
                    value
                }
                // The unknown one is most likely this one.
                (None, None) if !unknown.is_empty() => None,
                (None, None) => {
                    let message = format!("the block `{}` needs `{name}`", shorten(block_name));
                    let note = format!("add `with: {{ {name}: … }}` to the step");
                    self.collector.push(Draft::error(used.span, message).note(note).link("blocks"));
                    None
                }
            };
            if let Some(value) = value {
                let unit = self.duration_unit(&value);
                self.note_assignment(local, self.is_captured(&value));
                self.note_duration(local, unit);
                sets.push(Step { when: None, name: None, action: Action::Set { local, value } });
            }
        }
        unknown.into_iter().for_each(|draft| self.collector.push_once(draft.link("blocks")));
        (params, sets)
    }

    pub(super) fn warn_of_unused_blocks(&mut self, file: Fields<'n>) {
        for (name, key, _) in file.below("blocks").iter() {
            if !self.used_blocks.contains(name) && !self.includes.contains_key(&key.span.source) {
                self.collector.push(
                    Draft::warning(key.span, format!("the block `{name}` is never used"))
                        .link("steps"),
                );
            }
        }
    }
}
