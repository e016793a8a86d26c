//! Requests whose names come from the rows of a data source, as in `name: ${pages.kind}`.
//!
//! A plan lists all its steps in advance, so that thresholds can be checked and the number of series
//! is limited. The request is therefore compiled once for each name, and conditions choose a copy.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hyperscale_plan::expr::{BinaryOp, Expr, Value};
use hyperscale_plan::limits::{NAME_CHARS_MAX, NESTING_MAX, is_name};
use hyperscale_plan::{Action, Step};

use super::Compiler;
use super::step_context::{StepContext, WrittenStep};
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// Maximum number of names from one step. A report with more would be hard to read.
const NAMES_MAX: usize = 100;
/// The step for the rows whose names are too rare or invalid.
const OTHER_NAMES: &str = "other";

impl<'n> Compiler<'n> {
    /// Compiles a request whose `name` is the node `name`, and has placeholders.
    pub(super) fn request_with_chosen_name(
        &mut self,
        step: WrittenStep<'n>,
        name: &'n Node,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let template = self.template(name)?;
        let mut rows_by_name = BTreeMap::<String, usize>::new();
        let rendered = self.render_for_rows(&template, "the name of a step", |name| {
            *rows_by_name.entry(name).or_default() += 1;
            Ok(())
        });
        self.ok_or_report(rendered.map_err(|error| {
            let note = "a report has one row for each name; for an ID in a URL, omit `name`";
            Draft::error(name.span, error.to_string()).note(note).link("steps")
        }))?;

        let names = self.select_names(rows_by_name, name);
        let levels = names.len().next_power_of_two().ilog2() as usize;
        if context.depth + levels >= NESTING_MAX {
            self.error(name.span, "this step is nested too deeply for this number of names");
            return None;
        }
        self.choose_by_name(&template.to_expr(), &names, step, context)
    }

    /// Returns the names that get a step, the most frequent first.
    fn select_names(&mut self, rows_by_name: BTreeMap<String, usize>, node: &Node) -> Vec<String> {
        let found = rows_by_name.len();
        let mut names: Vec<(String, usize)> =
            rows_by_name.into_iter().filter(|(name, _)| is_name(name)).collect();
        names.sort_by_key(|(_, rows)| Reverse(*rows));
        let has_invalid_names = names.len() < found;
        let mut names: Vec<String> =
            names.into_iter().take(NAMES_MAX).map(|(name, _)| name).collect();

        if names.len() < found {
            let reason = if has_invalid_names {
                format!("some names are empty, or have more than {NAME_CHARS_MAX} characters")
            } else {
                format!("there are {found} different names, and {NAMES_MAX} get their own step")
            };
            let draft = Draft::warning(node.span, reason)
                .note(format!("the remaining requests are counted as `{OTHER_NAMES}`"));
            self.collector.push(draft.link("steps"));
            names.push(OTHER_NAMES.to_owned());
        }
        names
    }

    /// Builds a balanced tree of conditions. Its last leaf also gets all unlisted names.
    fn choose_by_name(
        &mut self,
        value: &Expr,
        names: &[String],
        step: WrittenStep<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        if names.len() < 2 {
            context.chosen_name = Some(names.first()?.clone());
            let request = self.action(step, context);
            context.chosen_name = None;
            return request;
        }

        let (left, right) = names.split_at(names.len() / 2);
        let list =
            Value::List(left.iter().map(|name| Value::text(name)).collect::<Vec<_>>().into());
        let condition =
            Expr::Binary(BinaryOp::In, value.clone().into(), Expr::Literal(list).into());

        let mut branch = |names| {
            self.count_step(step.key).then_some(())?;
            let action = self.choose_by_name(value, names, step, context)?;
            Some(vec![Step { when: None, name: None, action }])
        };
        Some(Action::If { condition, then: branch(left)?, otherwise: branch(right)? })
    }
}
