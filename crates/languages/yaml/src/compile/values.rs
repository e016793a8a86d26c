//! Values of a test file: constants and JSON. What YAML reads as a number keeps its text.

use std::sync::Arc;

use hyperscale_expr::{ExprError, compile_single_placeholder, compile_template};
use hyperscale_plan::JsonTemplate;
use hyperscale_plan::expr::{Expr, Value, quote};
use hyperscale_plan::units::shorten;

use super::Compiler;
use super::fields::Fields;
use crate::consts::expr_error;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node, Plain, Scalar};

/// Maximum nesting of a body with placeholders. Each level adds nesting to the plan, whose depth is
/// limited by the JSON parser that decodes it.
const BODY_DEPTH_MAX: usize = 24;

fn scalar_value(scalar: &Scalar) -> Value {
    match scalar.typed_value() {
        Plain::Null => Value::Null,
        Plain::Bool(value) => value.into(),
        Plain::Int(_) | Plain::Float(_) => Value::number(&scalar.text),
        Plain::Text(text) => text.into(),
    }
}

/// Serializes a template now if it has no placeholders, so that no request has to render it.
pub(super) fn fold_constant(template: JsonTemplate) -> JsonTemplate {
    constant_text(&template).map_or(template, JsonTemplate::Constant)
}

/// Serializes JSON, preserving member order. Returns `None` if it has placeholders.
pub(super) fn constant_text(template: &JsonTemplate) -> Option<String> {
    match template {
        JsonTemplate::Constant(text) => Some(text.clone()),
        JsonTemplate::Text(_) | JsonTemplate::Placeholder(_) => None,
        JsonTemplate::List(items) => {
            let texts: Vec<String> = items.iter().map(constant_text).collect::<Option<_>>()?;
            Some(format!("[{}]", texts.join(",")))
        }
        JsonTemplate::Object(entries) => {
            let mut members = Vec::new();
            for (name, value) in entries {
                let mut quoted_name = String::new();
                quote(name, &mut quoted_name);
                members.push(format!("{quoted_name}:{}", constant_text(value)?));
            }
            Some(format!("{{{}}}", members.join(",")))
        }
    }
}

fn has_placeholder(node: &Node) -> bool {
    match &node.kind {
        Kind::Scalar(scalar) => scalar.text.contains("${"),
        Kind::List(items) => items.iter().any(has_placeholder),
        Kind::Map(entries) => entries.iter().any(|(_, value)| has_placeholder(value)),
    }
}

impl Compiler<'_> {
    /// Evaluates a value, including its placeholders, at compile time.
    pub(super) fn constant_value(&mut self, node: &Node) -> Result<Value, Draft> {
        match &node.kind {
            Kind::List(items) => {
                let items = items.iter().map(|item| self.constant_value(item));
                Ok(Value::List(Arc::new(items.collect::<Result<_, _>>()?)))
            }
            Kind::Map(_) => {
                let entries = Fields::of(node).iter().map(|(name, key, value)| {
                    self.warn_of_missing_value(key, value);
                    Ok((name.to_owned(), self.constant_value(value)?))
                });
                Ok(Value::Map(Arc::new(entries.collect::<Result<_, Draft>>()?)))
            }
            Kind::Scalar(scalar) if scalar.text.contains("${") => {
                let value = self.evaluate_placeholders(&scalar.text);
                value.map_err(|error| expr_error(node, error))?.ok_or_else(|| {
                    Draft::error(node.span, "the value must be known before the test runs")
                })
            }
            Kind::Scalar(scalar) => Ok(scalar_value(scalar)),
        }
    }

    /// Returns `None` if the value is not a constant. A text that is exactly one placeholder keeps
    /// the type of its value, and any other text is a string.
    fn evaluate_placeholders(&self, text: &str) -> Result<Option<Value>, ExprError> {
        let names = self.consts.names();
        Ok(match compile_single_placeholder(text, &names)?.map(|typed| typed.expr) {
            Some(Expr::Literal(value)) => Some(value),
            Some(_) => None,
            None => compile_template(text, &names)?.as_literal().map(Value::text),
        })
    }

    /// Whether a value is only known while the test runs.
    pub(super) fn is_runtime_value(&self, node: &Node) -> bool {
        node.as_text().is_some_and(|text| text.contains("${")) && self.consts.text(node).is_err()
    }

    /// Compiles a value whose placeholders are evaluated while the test runs. A scalar that is
    /// exactly one placeholder keeps the type of its value.
    pub(super) fn value_expr(&mut self, node: &Node) -> Option<Expr> {
        if !has_placeholder(node) {
            let value = self.constant_value(node);
            return self.ok_or_report(value).map(Expr::Literal);
        }

        match &node.kind {
            Kind::List(items) => items
                .iter()
                .map(|item| self.value_expr(item))
                .collect::<Option<_>>()
                .map(Expr::List),
            Kind::Map(_) => {
                let entries = Fields::of(node).iter();
                let entries = entries
                    .map(|(name, _, value)| Some((name.to_owned(), self.value_expr(value)?)));
                entries.collect::<Option<_>>().map(Expr::Map)
            }
            Kind::Scalar(scalar) => {
                let whole = compile_single_placeholder(&scalar.text, &self.names());
                let whole = self.ok_or_report(whole.map_err(|error| expr_error(node, error)))?;
                whole.map(|typed| typed.expr).or_else(|| Some(self.template(node)?.to_expr()))
            }
        }
    }

    /// Warns of a key without a value, which is rarely what its author meant.
    pub(super) fn warn_of_missing_value(&mut self, key: &Node, value: &Node) {
        if value.is_absent() {
            let name = shorten(key.as_text().unwrap_or_default());
            self.collector.push_once(
                Draft::warning(key.span, format!("`{name}` has no value, so it is `null`"))
                    .note(
                        "put text that contains `,` or starts with `#` in quotes, or write `null`",
                    )
                    .link("yaml"),
            );
        }
    }

    /// Compiles a JSON body. Parts without placeholders are serialized at compile time.
    pub(super) fn json_template(&mut self, node: &Node) -> Option<JsonTemplate> {
        self.nested_json(node, BODY_DEPTH_MAX)
    }

    /// Only levels with placeholders count against `levels_left`. The others become plain text, and
    /// add no nesting to the plan.
    fn nested_json(&mut self, node: &Node, levels_left: usize) -> Option<JsonTemplate> {
        if levels_left == 0 {
            let message =
                format!("a body with placeholders can have up to {BODY_DEPTH_MAX} levels");
            self.collector.push_once(Draft::error(node.span, message).link("limits"));
            return None;
        }
        let levels_left = if has_placeholder(node) { levels_left - 1 } else { levels_left };

        let template = match &node.kind {
            Kind::List(items) => {
                let items = items.iter().map(|item| self.nested_json(item, levels_left));
                JsonTemplate::List(items.collect::<Option<_>>()?)
            }
            Kind::Map(_) => {
                let members = Fields::of(node).iter().map(|(name, key, value)| {
                    self.refuse_placeholder_in_key(key, name);
                    self.warn_of_missing_value(key, value);
                    Some((name.to_owned(), self.nested_json(value, levels_left)?))
                });
                JsonTemplate::Object(members.collect::<Option<_>>()?)
            }
            Kind::Scalar(scalar) => return self.json_scalar(node, scalar),
        };
        Some(fold_constant(template))
    }

    /// Compiles a scalar to finished JSON text (`Constant`), to an expression whose value becomes
    /// JSON for each request (`Placeholder`), or to a string with placeholders.
    fn json_scalar(&mut self, node: &Node, scalar: &Scalar) -> Option<JsonTemplate> {
        if !has_placeholder(node) {
            let value = scalar_value(scalar);
            // A code only looks like a number, such as `01234`, `+4915112345678` or `0x1F`.
            if matches!(&value, Value::Written(number) if number.is_code()) {
                let message = format!(
                    "`{}` is not a number in JSON, so it is sent as a string",
                    shorten(&scalar.text)
                );
                let note = "put it in quotes, or write a number without `+` or leading zeros";
                self.collector
                    .push_once(Draft::warning(node.span, message).note(note).link("values"));
            }
            return Some(JsonTemplate::Constant(value.json_text()));
        }

        // A scalar that is exactly one placeholder keeps the type of its value.
        let whole = compile_single_placeholder(&scalar.text, &self.names());
        match self
            .ok_or_report(whole.map_err(|error| expr_error(node, error)))?
            .map(|typed| typed.expr)
        {
            // A placeholder with only constants, such as `${vars.size}`, has already been
            // evaluated.
            Some(Expr::Literal(value)) => Some(JsonTemplate::Constant(value.json_text())),
            Some(expr) => Some(JsonTemplate::Placeholder(expr)),
            None => self.json_string(node),
        }
    }

    /// Compiles a node as a JSON string, even if it looks like another type.
    pub(super) fn json_string(&mut self, node: &Node) -> Option<JsonTemplate> {
        let template = self.template_without_warnings(node)?;
        Some(match template.as_literal() {
            Some(text) => JsonTemplate::Constant(Value::text(text).json_text()),
            None => JsonTemplate::Text(template),
        })
    }
}
