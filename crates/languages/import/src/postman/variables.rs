//! Defines the variables of a collection, and translates the texts that use them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Reader;
use super::collection::{enabled_entries, text_of};
use super::scope::Scope;
use super::template::{nested_references, parse_template};
use crate::text::Text;

/// Limits the substitutions in one text, because variables can refer to each other in a cycle.
const SUBSTITUTIONS_MAX: usize = 19;

impl Reader<'_, '_> {
    /// Defines the variables of a list. If the list repeats a name, its last entry counts.
    pub(super) fn define_variables(&mut self, list: &Value, scope: Scope) {
        for (name, entry) in enabled_entries(list).collect::<BTreeMap<_, _>>() {
            self.test.variable_scopes.entry(name.clone()).or_default().insert(scope.precedence());

            // A variable keeps the value from an earlier list.
            if !self.test.variables.contains_key(&name) {
                self.set_initial_value(name, entry);
            }
        }
    }

    fn set_initial_value(&mut self, name: String, entry: &Value) {
        let mut value = self.translate_value(&entry["value"]);

        if let Some(literal) = value.as_literal()
            && !literal.is_empty()
        {
            let is_integer_or_boolean = entry["value"].is_i64() || entry["value"].is_boolean();
            if entry["type"] == "secret" {
                value = Text::placeholder(self.test.declare_secret(&name, Some(literal)));
            } else if is_integer_or_boolean && entry["type"] != "string" {
                // Scripts see the type of the value, so it must not become a string.
                self.test.initial_expressions.insert(name.clone(), literal.to_owned());
            }
        }
        self.test.variables.insert(name, value);
    }

    /// Turns each `{{variable}}` of a text into a placeholder, which the test fills in.
    pub(super) fn translate_text(&mut self, original: &str) -> Text {
        // A test cannot compute the name of a variable, so `{{url_{{stage}}}}` is resolved now.
        let mut text = original.to_owned();
        for reference in nested_references(original) {
            match self.resolve_constants(reference.name) {
                Some(name) => {
                    text = text.replace(reference.with_braces, &format!("{{{{{name}}}}}"))
                }
                None => self
                    .note_difference("the name of a variable depends on one that a script changes"),
            }
        }

        parse_template(&text, &self.place, &mut self.test.report)
    }

    /// Like [`Self::translate_text`], for a JSON value of any type.
    pub(super) fn translate_value(&mut self, value: &Value) -> Text {
        self.translate_text(&text_of(value))
    }

    /// Returns the name and the value of a header or a form field. Names cannot have placeholders,
    /// so a field whose name is not constant is reported and left out.
    pub(super) fn translate_field(&mut self, name: &str, entry: &Value) -> Option<(String, Text)> {
        let Some(name) = self.resolve_constants(name) else {
            let message = "left out: a field or header whose name a script changes";
            self.test.report.count_untranslated_element(&self.place, message);
            return None;
        };
        Some((name, self.translate_value(&entry["value"])))
    }

    /// Replaces each `{{variable}}` with its value, innermost first. Returns `None` unless all
    /// variables have a literal value that no script changes.
    pub(super) fn resolve_constants(&self, text: &str) -> Option<String> {
        let mut text = text.to_owned();
        for _ in 0..SUBSTITUTIONS_MAX {
            let Some((before, after)) = text.split_once("}}") else { return Some(text) };
            let (before, name) = before.rsplit_once("{{")?;
            if self.changed_variables.contains(name) {
                return None;
            }

            let value = self.test.variables.get(name)?.as_literal()?;
            text = format!("{before}{value}{after}");
        }
        None
    }
}
