//! Compiles the expressions, conditions and templates of steps, which are evaluated while the test
//! runs. A template is a string with `${…}` placeholders.

use hyperscale_expr::{
    Names, Typed, compile_condition, compile_each, compile_expr, compile_template, find_placeholder,
};
use hyperscale_plan::expr::{Expr, Piece, Template};
use hyperscale_plan::units::shorten;

use super::Compiler;
use super::fields::{Fields, items_or_one};
use crate::consts::{expected, expr_error};
use crate::diagnostics::Draft;
use crate::suggestions;
use crate::yaml::{Kind, Node};

impl<'n> Compiler<'n> {
    /// Returns the names in scope for the expressions of the current step.
    pub(super) const fn names(&self) -> Names<'_> {
        Names { runtime: Some(&self.runtime), ..self.consts.names() }
    }

    /// Like [`Self::names`], for checks and captures, which can also read the response.
    pub(super) const fn names_with_response(&self) -> Names<'_> {
        Names { response: true, ..self.names() }
    }

    pub(super) fn condition(&mut self, node: &Node) -> Option<Expr> {
        self.ok_or_report(condition_in_scope(node, &self.names()))
    }

    pub(super) fn condition_on_response(&mut self, node: &Node) -> Option<Expr> {
        self.ok_or_report(condition_in_scope(node, &self.names_with_response()))
    }

    pub(super) fn expression(&mut self, node: &Node) -> Option<Typed> {
        self.ok_or_report(expression_in_scope(node, &self.names()))
    }

    pub(super) fn expression_on_response(&mut self, node: &Node) -> Option<Typed> {
        self.ok_or_report(expression_in_scope(node, &self.names_with_response()))
    }

    /// Compiles a string that is sent to the target.
    pub(super) fn template(&mut self, node: &Node) -> Option<Template> {
        match node.as_text() {
            Some(text) if !node.is_null() => {
                self.warn_of_foreign_placeholders(node, text);
                self.template_without_warnings(node)
            }
            _ => {
                self.collector.push_once(expected(node, "a string"));
                None
            }
        }
    }

    /// Compiles any scalar as a template, without looking for the placeholders of other tools.
    pub(super) fn template_without_warnings(&mut self, node: &Node) -> Option<Template> {
        let template = compile_template(node.as_text()?, &self.names());
        self.ok_or_report(template.map_err(|error| expr_error(node, error)))
    }

    /// Warns about placeholders in the syntax of other tools, which would be sent verbatim.
    pub(super) fn warn_of_foreign_placeholders(&mut self, node: &Node, text: &str) {
        if self.warn_of_double_braces(node, text) {
            return;
        }

        // A `$` is common in ordinary text, so `$name` only counts if it is likely a variable.
        for name in suggestions::names_after_dollar(text) {
            let full_name = self.names().full_name(name);
            if full_name.is_some() || suggestions::is_variable_in_url(text, name) {
                let meant = full_name.as_deref().unwrap_or(name);
                self.collector.push(foreign_placeholder_warning(node, &format!("${name}"), meant));
                return;
            }
        }
    }

    /// Reports `{{name}}`, and returns whether the text has it. Unless the test has that name, it may
    /// be a template for the server.
    pub(super) fn warn_of_double_braces(&mut self, node: &Node, text: &str) -> bool {
        if let Some(found) = suggestions::placeholder_in_braces(text)
            && found.written.starts_with("{{")
        {
            let name = self.names().full_name(found.name).unwrap_or_else(|| found.name.to_owned());
            let draft = match find_placeholder(&format!("${{{name}}}"), &self.names()) {
                Some(_) => foreign_placeholder_error(node, found.written, &name),
                None => foreign_placeholder_warning(node, found.written, found.name),
            };
            self.collector.push(draft);
            return true;
        }
        false
    }

    pub(super) fn warn_of_foreign_placeholders_in_json(&mut self, node: &Node) {
        match &node.kind {
            Kind::Scalar(scalar) => self.warn_of_foreign_placeholders(node, &scalar.text),
            Kind::List(items) => {
                items.iter().for_each(|item| self.warn_of_foreign_placeholders_in_json(item));
            }
            Kind::Map(entries) => {
                entries
                    .iter()
                    .for_each(|(_, value)| self.warn_of_foreign_placeholders_in_json(value));
            }
        }
    }

    /// Compiles a mapping whose values are templates.
    pub(super) fn named_templates(&mut self, node: Option<&'n Node>) -> Vec<(String, Template)> {
        self.pairs(node, Self::template)
    }

    /// Compiles a query or a form, in which `${each(list)}` repeats a name for each item of a list.
    pub(super) fn parameters(&mut self, node: Option<&'n Node>) -> Vec<(String, Template)> {
        self.pairs(node, |compiler, node| {
            let each = compile_each(node.as_text().unwrap_or_default(), &compiler.names());
            let each = compiler.ok_or_report(each.map_err(|error| expr_error(node, error)))?;
            each.or_else(|| compiler.template(node))
        })
    }

    /// Compiles a mapping to names and values. A list gives its name several values.
    fn pairs(
        &mut self,
        node: Option<&'n Node>,
        compile_value: fn(&mut Self, &Node) -> Option<Template>,
    ) -> Vec<(String, Template)> {
        let mut found = Vec::new();
        for (name, key, node) in node.map(Fields::of).into_iter().flat_map(Fields::iter) {
            self.refuse_placeholder_in_key(key, name);
            let values = items_or_one(node).iter().filter_map(|item| compile_value(self, item));
            found.extend(values.map(|template| (name.to_owned(), template)));
        }
        found
    }

    pub(super) fn refuse_placeholder_in_key(&mut self, key: &Node, name: &str) {
        if name.contains("${") {
            self.collector.push_once(
                Draft::error(key.span, "keys cannot contain placeholders")
                    .note("use placeholders only in values")
                    .link("expressions"),
            );
        }
    }
}

fn condition_in_scope(node: &Node, names: &Names<'_>) -> Result<Expr, Draft> {
    let text = node.as_text().ok_or_else(|| expected(node, "a condition").link("expressions"))?;
    compile_condition(text, names).map_err(|error| expr_error(node, error))
}

fn expression_in_scope(node: &Node, names: &Names<'_>) -> Result<Typed, Draft> {
    let text = node.as_text().ok_or_else(|| expected(node, "an expression").link("expressions"))?;
    compile_expr(text, names).map_err(|error| {
        let draft = expr_error(node, error);
        let is_plain_words = text.chars().all(|c| c.is_ascii_alphanumeric() || " -_".contains(c));
        if is_plain_words {
            draft.note(format!("a string in an expression needs its own quotes: `'\"{text}\"'`"))
        } else {
            draft
        }
    })
}

fn foreign_placeholder_warning(node: &Node, written: &str, name: &str) -> Draft {
    let message = format!("`{}` is not a placeholder and is sent unchanged", shorten(written));
    Draft::warning(node.span, message).note(format!("write `${{{name}}}`")).link("expressions")
}

fn foreign_placeholder_error(node: &Node, written: &str, name: &str) -> Draft {
    let written = shorten(written);
    Draft::error(node.span, format!("`{written}` is not a placeholder"))
        .note(format!("write `${{{name}}}`"))
        .note("to send the braces, write `${'{'}` in place of the first one")
        .link("expressions")
}

/// Renders a template with the same `filler` in place of each placeholder.
pub(super) fn fill_placeholders(template: &Template, filler: &str) -> String {
    let pieces = template.0.iter().map(|piece| match piece {
        Piece::Text(text) => text.as_str(),
        Piece::Placeholder(_) => filler,
    });
    pieces.collect()
}
