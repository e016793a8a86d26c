//! Steps that contain other steps: groups, loops, branches, and parallel requests.

use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{Expr, Value};
use hyperscale_plan::limits::{REPEAT_MAX, WEIGHT_MAX, WHILE_MAX};
use hyperscale_plan::{Action, Choice, OnMax, Step};

use super::Compiler;
use super::fields::{Fields, items};
use super::locals::{ValueOrigin, loop_variables};
use super::step_context::{StepContext, WrittenStep};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

/// Default `max` of a `while` step.
const WHILE_DEFAULT: u32 = 1_000;
const GROUP_NAME_CHARS_MAX: usize = 100;

impl<'n> Compiler<'n> {
    /// Compiles a group, whose name becomes a prefix of the names of its steps.
    pub(super) fn group_step(
        &mut self,
        step: WrittenStep<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let fields = Fields::of(step.value);
        let name = self.read(fields.get("name"), Consts::text)?;
        if name.is_empty() || name.chars().count() > GROUP_NAME_CHARS_MAX {
            let message =
                format!("the name of a group must have 1 to {GROUP_NAME_CHARS_MAX} characters");
            self.error(step.value.span, message);
        }

        let outer_length = context.prefix.len();
        context.prefix.push_str(&name);
        context.prefix.push('/');
        let mut steps = self.nested_steps(fields, "steps", context);
        context.prefix.truncate(outer_length);

        if let Some(node) = step.fields.get("retry") {
            let action = Action::Retried { retry: self.retry(node, "group"), steps };
            steps = vec![Step { when: None, name: None, action }];
        }
        Some(Action::Group(steps))
    }

    pub(super) fn repeat_step(
        &mut self,
        fields: Fields<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let node = fields.get("times")?;
        let times = self.expression(node)?;
        if !times.ty.fits(Ty::Int) {
            let message = format!("`times` must be an integer, found {}", times.ty.description());
            self.collector.push_once(Draft::error(node.span, message).link("repeat"));
        }
        if let Expr::Literal(value) = &times.expr
            && !matches!(value, Value::Int(0..=REPEAT_MAX))
        {
            let message = format!("`times` must be from 0 to {REPEAT_MAX}, found {value}");
            self.collector.push_once(Draft::error(node.span, message).link("repeat"));
        }

        let steps = self.nested_steps(fields, "steps", context);
        Some(Action::Repeat { times: times.expr, steps })
    }

    pub(super) fn while_step(
        &mut self,
        fields: Fields<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let condition = fields.get("condition").and_then(|node| self.condition(node));
        let max = self.read_integer(fields.get("max"), 1, WHILE_MAX).unwrap_or(WHILE_DEFAULT);
        let steps = self.nested_steps(fields, "steps", context);
        let on_max = match self.read_choice(fields.get("on_max")).as_deref() {
            Some("fail") => OnMax::Fail,
            _ => OnMax::Continue,
        };
        Some(Action::While { condition: condition?, max, on_max, steps })
    }

    pub(super) fn if_step(
        &mut self,
        fields: Fields<'n>,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let condition = fields.get("condition").and_then(|node| self.condition(node));
        let then = self.nested_steps(fields, "then", context);
        let otherwise = self.nested_steps(fields, "else", context);
        Some(Action::If { condition: condition?, then, otherwise })
    }

    pub(super) fn for_each_step(
        &mut self,
        node: &'n Node,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let fields = Fields::of(node);
        let list = self.list_to_iterate(fields.get("in")?)?;

        let mut variables = loop_variables(node);
        let item = self.assigned_variable(&variables.next()?)?;
        let index = variables.next().and_then(|name| self.assigned_variable(&name));
        if index == Some(item)
            && let Some(node) = fields.get("index")
        {
            self.error(node.span, "the element and its position need different names");
        }

        self.note_assignment(item, self.value_origin(&list));
        if let Some(index) = index {
            self.note_assignment(index, ValueOrigin::Test);
        }

        let steps = self.nested_steps(fields, "steps", context);
        Some(Action::ForEach { list, item, index, steps })
    }

    /// Compiles the `in` of a `for_each`, which is a YAML list or an expression.
    fn list_to_iterate(&mut self, node: &Node) -> Option<Expr> {
        if let Kind::List(_) = node.kind {
            return self.value_expr(node);
        }

        let list = self.expression(node)?;
        if !list.ty.fits(Ty::List) {
            let message = format!("`in` must be a list, found {}", list.ty.description());
            self.collector.push_once(Draft::error(node.span, message).link("for-each"));
        }
        Some(list.expr)
    }

    /// Compiles a weighted random choice between lists of steps.
    pub(super) fn choose_step(
        &mut self,
        key: &Node,
        node: &'n Node,
        context: &mut StepContext<'n>,
    ) -> Option<Action> {
        let Kind::List(written) = &node.kind else { return None };
        let mut choices = Vec::new();
        for fields in written.iter().map(Fields::of) {
            let weight = self.read_integer(fields.get("weight"), 0, WEIGHT_MAX).unwrap_or(1);
            choices.push(Choice { weight, steps: self.nested_steps(fields, "steps", context) });
        }

        if choices.iter().all(|choice| choice.weight == 0) {
            let draft = Draft::error(key.span, "at least one choice needs a weight above 0");
            self.collector.push_once(draft.link("choose"));
            return None;
        }
        Some(Action::Choose(choices))
    }

    /// Compiles a list of requests that a VU sends at the same time.
    pub(super) fn parallel_step(
        &mut self,
        key: &Node,
        node: &'n Node,
        context: &mut StepContext<'n>,
    ) -> Action {
        for step in items(node).iter().map(Fields::of) {
            let other_action =
                step.iter().find(|(name, ..)| self.is_action(name) && !self.is_request(name));
            if let Some((name, key, _)) = other_action {
                let message = format!("`{name}` cannot be used in `parallel`");
                let note = "only requests can run in parallel";
                self.collector.push_once(Draft::error(key.span, message).note(note).link("steps"));
            }
        }

        // `steps` inserts `defaults.pause` after each request. It is turned off here, because the
        // enclosing list inserts at most one pause, after the whole `parallel` step.
        let pause = self.defaults.pause.take();
        let steps = self.steps(node, context);
        self.defaults.pause = pause;

        if items(node).is_empty() {
            let draft = Draft::error(key.span, "the list of steps is empty");
            self.collector.push_once(draft.link("steps"));
        }
        Action::Parallel(steps)
    }
}
