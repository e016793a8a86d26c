//! Renders templates: evaluates their placeholders, and appends the result to a buffer.

use std::fmt::Write as _;

use hyperscale_plan::JsonTemplate;
use hyperscale_plan::expr::{Piece, Template, Value, quote};

use crate::{EvalError, Evaluate as _, Render, Scope};

impl Render for Template {
    fn render(&self, scope: &mut dyn Scope, out: &mut String) -> Result<(), EvalError> {
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.push_str(text),
                Piece::Placeholder(expr) => match expr.eval(scope)? {
                    Value::Text(text) => out.push_str(&text),
                    // Writing to a `String` cannot fail.
                    value => write!(out, "{value}").unwrap_or_default(),
                },
            }
        }
        Ok(())
    }
}

impl Render for JsonTemplate {
    fn render(&self, scope: &mut dyn Scope, out: &mut String) -> Result<(), EvalError> {
        match self {
            // A part without placeholders was serialized when the test was compiled.
            Self::Constant(text) => out.push_str(text),
            Self::Text(template) => {
                let mut text = String::new();
                template.render(scope, &mut text)?;
                // `quote` appends a JSON string, with quotes and escapes.
                quote(&text, out);
            }
            // A value that is a single placeholder keeps its type instead of becoming a string.
            Self::Placeholder(expr) => expr.eval(scope)?.write_json(out),

            Self::List(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    item.render(scope, out)?;
                }
                out.push(']');
            }
            Self::Object(entries) => {
                out.push('{');
                for (index, (key, value)) in entries.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    // The compiler rejects placeholders in keys.
                    quote(key, out);
                    out.push(':');
                    value.render(scope, out)?;
                }
                out.push('}');
            }
        }
        Ok(())
    }
}
