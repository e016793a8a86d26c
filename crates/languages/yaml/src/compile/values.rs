//! Values of a test file: constants and JSON. What YAML reads as a number keeps its text.

use std::collections::BTreeSet;
use std::sync::Arc;

use hyperscale_expr::{compile_template, compile_whole};
use hyperscale_plan::JsonTemplate;
use hyperscale_plan::expr::{Expr, Value, quote};
use hyperscale_plan::units::shorten;

use super::{Compiler, Fields};
use crate::diagnostics::Draft;
use crate::shape::expr_error;
use crate::yaml::{Kind, Node, Plain, Scalar};

/// Maximum nesting of a body with placeholders.
pub(super) const BODY_DEPTH_MAX: usize = 24;

fn scalar_value(scalar: &Scalar) -> Value {
    match scalar.meaning() {
        Plain::Null => Value::Null,
        Plain::Bool(value) => value.into(),
        Plain::Int(_) | Plain::Float(_) => Value::number(&scalar.text),
        Plain::Text(text) => text.into(),
    }
}

/// The names of all data sources and variables of a file.
pub(super) fn declared_names(node: &Node, found: &mut BTreeSet<String>) {
    for (name, _, value) in Fields::of(node).iter() {
        if ["data", "capture", "set", "with"].contains(&name) {
            found.extend(Fields::of(value).iter().map(|(name, ..)| name.to_owned()));
        }
        if name == "for_each" {
            found.extend(
                super::steps::loop_variables(value)
                    .filter_map(|it| it.as_text().map(str::to_owned)),
            );
        }
        declared_names(value, found);
    }
    super::items(node).iter().for_each(|item| declared_names(item, found));
}

/// Serializes JSON without placeholders, preserving member order.
pub(super) fn constant_text(template: &JsonTemplate) -> Option<String> {
    let (brackets, parts): (_, Option<Vec<String>>) = match template {
        JsonTemplate::Constant(text) => return Some(text.clone()),
        JsonTemplate::Text(_) | JsonTemplate::Placeholder(_) => return None,
        JsonTemplate::List(items) => (('[', ']'), items.iter().map(constant_text).collect()),
        JsonTemplate::Object(entries) => {
            let member = |(name, value): &(String, JsonTemplate)| {
                let mut text = String::new();
                quote(name, &mut text);
                Some(text + ":" + &constant_text(value)?)
            };
            (('{', '}'), entries.iter().map(member).collect())
        }
    };
    Some(format!("{}{}{}", brackets.0, parts?.join(","), brackets.1))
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
                let names = self.consts.names();
                let known =
                    match compile_whole(&scalar.text, &names).map_err(|e| expr_error(node, e))? {
                        Some(whole) => match whole.expr {
                            Expr::Literal(value) => Some(value),
                            _ => None,
                        },
                        None => compile_template(&scalar.text, &names)
                            .map_err(|e| expr_error(node, e))?
                            .as_literal()
                            .map(Value::text),
                    };
                known.ok_or_else(|| {
                    Draft::error(node.span, "the value must be known before the test runs")
                })
            }
            Kind::Scalar(scalar) => Ok(scalar_value(scalar)),
        }
    }

    /// Whether a value is only known while the test runs.
    pub(super) fn is_runtime_value(&self, node: &Node) -> bool {
        node.as_text().is_some_and(|text| text.contains("${")) && self.consts.text(node).is_err()
    }

    /// Compiles a value whose placeholders are evaluated while the test runs. One that is a whole
    /// value keeps its type.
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
                let entries =
                    entries.map(|(name, _, it)| Some((name.to_owned(), self.value_expr(it)?)));
                entries.collect::<Option<_>>().map(Expr::Map)
            }
            Kind::Scalar(scalar) => {
                let whole = compile_whole(&scalar.text, &self.names(false));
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
    pub(super) fn json_template(&mut self, node: &Node, depth: usize) -> Option<JsonTemplate> {
        if depth == 0 {
            let message =
                format!("a body with placeholders can have up to {BODY_DEPTH_MAX} levels");
            self.collector.push_once(Draft::error(node.span, message).link("limits"));
            return None;
        }
        let depth = if has_placeholder(node) { depth - 1 } else { depth };
        let template = match &node.kind {
            Kind::List(items) => {
                let items = items.iter().map(|item| self.json_template(item, depth));
                JsonTemplate::List(items.collect::<Option<_>>()?)
            }
            Kind::Map(_) => {
                let members = Fields::of(node).iter().map(|(name, key, value)| {
                    self.refuse_placeholder_in_key(key, name);
                    self.warn_of_missing_value(key, value);
                    Some((name.to_owned(), self.json_template(value, depth)?))
                });
                JsonTemplate::Object(members.collect::<Option<_>>()?)
            }
            Kind::Scalar(scalar) => return self.json_scalar(node, scalar),
        };
        Some(constant_text(&template).map_or(template, JsonTemplate::Constant))
    }

    fn json_scalar(&mut self, node: &Node, scalar: &Scalar) -> Option<JsonTemplate> {
        if !has_placeholder(node) {
            let value = scalar_value(scalar);
            if matches!(&value, Value::Written(number) if number.is_code()) {
                let message = format!(
                    "`{}` is not a number in JSON, so it is sent as text",
                    shorten(&scalar.text)
                );
                let note = "put it in quotes, or write a number without `+` or leading zeros";
                self.collector
                    .push_once(Draft::warning(node.span, message).note(note).link("values"));
            }
            return Some(JsonTemplate::Constant(value.json_text()));
        }
        let whole = compile_whole(&scalar.text, &self.names(false));
        match self
            .ok_or_report(whole.map_err(|error| expr_error(node, error)))?
            .map(|typed| typed.expr)
        {
            Some(Expr::Literal(value)) => Some(JsonTemplate::Constant(value.json_text())),
            Some(expr) => Some(JsonTemplate::Placeholder(expr)),
            None => self.json_string(node),
        }
    }

    /// Compiles a node as a JSON string, even if it looks like another type.
    pub(super) fn json_string(&mut self, node: &Node) -> Option<JsonTemplate> {
        let template = compile_template(node.as_text()?, &self.names(false));
        let template = self.ok_or_report(template.map_err(|error| expr_error(node, error)))?;
        Some(match template.as_literal() {
            Some(text) => JsonTemplate::Constant(Value::text(text).json_text()),
            None => JsonTemplate::Text(template),
        })
    }
}
