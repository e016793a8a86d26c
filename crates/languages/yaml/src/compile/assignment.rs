//! The entries of `set`, each of which assigns a variable or a field within one.

use hyperscale_expr::{compile_expr, is_date, is_time};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::expr::{Expr, Function, Value, Var};
use hyperscale_plan::{Action, LocalIndex};

use super::Compiler;
use super::fields::{Fields, items};
use super::locals::is_field_path;
use crate::consts::expr_error;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

const PATH_FORMS: &str = "capture or set a variable first, then change its fields as in \
                          `doc.title`, `doc.items[0].id` or `doc[\"first-name\"]`";

impl Compiler<'_> {
    pub(super) fn assignment(&mut self, key: &Node, node: &Node) -> Option<Action> {
        if key.as_text().is_some_and(is_field_path) {
            return self.field_assignment(key, node);
        }

        if !matches!(node.kind, Kind::Scalar(_)) {
            let message =
                "the values of `set` are expressions, so a list or a mapping needs quotes";
            let note = r#"write `'[]'`, `'[1, 2]'`, or `'{"size": 1}'`"#;
            self.collector
                .push_once(Draft::error(node.span, message).note(note).link("expressions"));
        }
        let value = self.expression(node);
        let local = self.assigned_variable(key)?;
        let unit = self.typed_duration_unit(value.as_ref()?);
        let value = value?.expr;

        let holds_time = is_time(&value, &self.runtime.times);
        self.note_assignment(local, self.value_origin(&value));
        self.note_duration(local, unit);
        if holds_time {
            self.runtime.times.locals.insert(local);
        }
        Some(Action::Set { local, value })
    }

    /// Notes which variables hold a time when a VU starts its first iteration. The VU's setup is
    /// compiled after the steps, because that order determines the indexes in a plan.
    pub(super) fn note_initial_times(&mut self, vu_setup: Option<&Node>) {
        for copy in self.copies_of_shared_variables() {
            if let Action::Set { local, value } = copy.action
                && is_time(&value, &self.runtime.times)
            {
                self.runtime.times.locals.insert(local);
            }
        }

        let steps = vu_setup.into_iter().flat_map(items);
        for (name, _, node) in steps.flat_map(|step| Fields::of(step).below("set").iter()) {
            // An invalid expression is reported when its step is compiled.
            if let Some(local) = self.local_index(name)
                && let Some(text) = node.as_text()
                && let Ok(value) = compile_expr(text, &self.names())
                && is_time(&value.expr, &self.runtime.times)
            {
                self.runtime.times.locals.insert(local);
            }
        }
    }

    /// Lets later workflows know which variables of a compiled workflow hold a time.
    pub(super) fn publish_times(&mut self, workflow: WorkflowIndex) {
        self.duration_units.clear();
        for local in std::mem::take(&mut self.runtime.times.locals) {
            if let Some(name) = self.runtime.locals.get(local.get()) {
                self.runtime.times.published.insert((workflow, name.clone()));
            }
        }
    }

    fn field_assignment(&mut self, key: &Node, node: &Node) -> Option<Action> {
        let value = self.field_value(node);
        let text = key.as_text()?;
        let target = compile_expr(text, &self.names());
        let target =
            self.ok_or_report(target.map_err(|error| expr_error(key, error).note(PATH_FORMS)))?;

        let mut path = Vec::new();
        let Some(local) = split_path(target.expr, &mut path) else {
            let draft =
                Draft::error(key.span, "`set` can only change the fields of a VU's own variable");
            let note = "copy the value first, as in `set: { own: shared }`, and change `own.title`";
            self.collector.push_once(draft.note(note).link("steps"));
            return None;
        };
        // This reports a parameter of a block, which cannot be assigned.
        self.assigned_variable(&Node::text(text.split(['.', '[']).next()?, key.span));

        let arguments = vec![Expr::Var(Var::Local(local)), Expr::List(path), value?];
        let value = Expr::Call(Function::SetAt, arguments);
        self.note_assignment(local, self.value_origin(&value));
        Some(Action::Set { local, value })
    }

    /// Compiles the new value of a field, which is easily mistaken for a value of a `json` body.
    fn field_value(&mut self, node: &Node) -> Option<Expr> {
        let text = node.as_text().unwrap_or_default();
        let has_placeholder = text.contains("${") && compile_expr(text, &self.names()).is_err();

        // As an expression, `2030-05-01` would be a subtraction.
        if has_placeholder || is_date(text) {
            let draft = Draft::error(node.span, "the values of `set` are expressions, not strings")
                .note(format!("write `'{}'`", as_expression(text).replace('\'', "''")));
            self.collector.push_once(draft.link("expressions"));
            return None;
        }
        self.expression(node).map(|typed| typed.expr)
    }
}

/// Returns the variable at which a path starts, and appends the names and positions after it.
fn split_path(target: Expr, path: &mut Vec<Expr>) -> Option<LocalIndex> {
    let (parent, key) = match target {
        Expr::Var(Var::Local(local)) => return Some(local),
        Expr::Member(parent, name) => (parent, Expr::Literal(Value::text(&name))),
        Expr::Index(parent, index) => (parent, *index),
        _ => return None,
    };
    let local = split_path(*parent, path)?;
    path.push(key);
    Some(local)
}

/// Rewrites `Order ${id}` as `"Order " + string(id)`, for a hint.
fn as_expression(text: &str) -> String {
    let mut terms = Vec::new();
    let mut rest = text.trim_matches('"');
    while let Some((before, after)) = rest.split_once("${")
        && let Some((placeholder, after)) = after.split_once('}')
    {
        if terms.is_empty() && before.is_empty() && after.is_empty() {
            return placeholder.to_owned();
        }
        terms.push(Value::text(before).json_text());
        terms.push(format!("string({placeholder})"));
        rest = after;
    }
    terms.push(Value::text(rest).json_text());

    terms.retain(|term| term != "\"\"");
    terms.join(" + ")
}
