//! Translates text with JMeter's `${variables}` and `${__functions()}` into a [`Text`], which has a
//! placeholder with an expression for each of them.

use super::Reader;
use super::function::Call;
use super::tree::Element;
use crate::expression::{variable, variables_in};
use crate::model::UNKNOWN_VALUE;
use crate::text::{Piece, Text};

/// Maximum nesting of function calls. Deeper arguments stay literal text.
const DEPTH_MAX: usize = 8;

impl Reader<'_, '_, '_> {
    /// Translates a property that may contain variables and functions.
    pub(super) fn template_property(&mut self, element: &Element, name: &str) -> Text {
        self.template(element.text(name), element)
    }

    /// Translates text from the plan. Notes are reported for `element`, and functions that set a
    /// variable add to the pending steps.
    pub(super) fn template(&mut self, written: &str, element: &Element) -> Text {
        // In JMeter, a backslash escapes only in a property that has a variable or a function.
        // Any other property stays as it is written.
        if !written.contains("${") {
            return written.into();
        }

        let text = self.nested_template(written, element, 0);
        let has_variable_or_function = text.as_literal().is_none() || written.contains("${__");
        if has_variable_or_function { text } else { written.into() }
    }

    /// Translates text that is inside `depth` function calls, and resolves its escapes.
    /// A controller also uses this for the code inside the function call of its condition.
    pub(super) fn nested_template(
        &mut self,
        written: &str,
        element: &Element,
        depth: usize,
    ) -> Text {
        if depth >= DEPTH_MAX {
            return written.into();
        }

        let mut text = Text::default();
        let mut rest = written;
        while let Some(special) = rest.find(['\\', '$']) {
            text.push_str(&rest[..special]);
            rest = &rest[special..];

            if let Some(call) = WrittenCall::parse(rest) {
                text = text.and(self.expand_call(&call, element, depth));
                rest = call.rest;
            } else if let Some(reference) = rest.strip_prefix("${")
                && let Some((name, after)) = reference.split_once('}')
            {
                // Some names, such as `id_matchNr`, become an expression that computes their value.
                text.push(Piece::Placeholder(self.variable_expression(name)));
                rest = after;
            } else {
                // This is one literal character: an escaped one, or a lone `\` or `$`.
                if rest.starts_with('\\') && rest[1..].starts_with(['\\', '$', ',']) {
                    rest = &rest[1..];
                }
                text.push_str(&rest[..1]);
                rest = &rest[1..];
            }
        }
        text.and(rest)
    }

    /// Returns the value of a call, or a marker for the user if the call cannot be translated.
    fn expand_call(&mut self, written: &WrittenCall<'_>, element: &Element, depth: usize) -> Text {
        let name = written.name;
        let mut arguments = Vec::new();
        for argument in &written.arguments {
            arguments.push(self.nested_template(argument, element, depth + 1));
        }
        if let Some(value) = self.translate_call(&Call { name, arguments, element }) {
            return value;
        }

        let message =
            format!("the function `{name}` is not translated; `CHANGE-ME` stands for its value");
        self.note_difference(element, &message);
        UNKNOWN_VALUE.into()
    }
}

/// A function call as the plan has it: `${__name(a,b)}` or `${__name}`.
pub(super) struct WrittenCall<'w> {
    /// The name, with its underscores.
    pub(super) name: &'w str,
    pub(super) arguments: Vec<&'w str>,
    /// The text after the call.
    pub(super) rest: &'w str,
}

impl<'w> WrittenCall<'w> {
    /// Parses the call at the start of a text, if there is one.
    pub(super) fn parse(text: &'w str) -> Option<Self> {
        let inner = text.strip_prefix("${")?.trim_start();
        // Names such as `__jm__Loop__idx` are JMeter's own variables.
        if !inner.starts_with("__") || inner.starts_with("__jm") {
            return None;
        }

        let (name, after_name) = inner.split_at(inner.find(['(', '}'])?);
        let (arguments, after_arguments) = match after_name.strip_prefix('(') {
            Some(list) => split_arguments(list)?,
            None => (Vec::new(), after_name),
        };
        let rest = after_arguments.trim_start().strip_prefix('}')?;
        Some(Self { name: name.trim(), arguments, rest })
    }
}

/// Splits the text after a call's `(` into the arguments and the text after the matching `)`.
///
/// As in JMeter, a comma separates arguments even inside further parentheses. Only a backslash or a
/// nested `${…}` protects it. Returns `None` if that `)` is missing. The arguments keep their
/// backslashes.
fn split_arguments(text: &str) -> Option<(Vec<&str>, &str)> {
    let mut arguments = Vec::new();
    let mut argument_start = 0;
    let mut open_references = 0_usize;
    let mut open_parentheses = 0_usize;

    let mut chars = text.char_indices();
    while let Some((index, c)) = chars.next() {
        match c {
            '\\' => _ = chars.next(),
            '{' if text[..index].ends_with('$') => open_references += 1,
            '}' => open_references = open_references.saturating_sub(1),
            _ if open_references > 0 => {}

            '(' => open_parentheses += 1,
            ')' if open_parentheses > 0 => open_parentheses -= 1,
            ',' | ')' => {
                arguments.push(&text[argument_start..index]);
                argument_start = index + 1;
                if c == ')' {
                    return Some((arguments, &text[argument_start..]));
                }
            }
            _ => {}
        }
    }
    None
}

/// Whether a text may have another value each time that it is evaluated.
pub(super) fn is_volatile(text: &Text) -> bool {
    const VOLATILE_CALLS: [&str; 5] = ["uuid(", "random_", "now", "pick(", "sequence("];
    text.placeholders().any(|expr| VOLATILE_CALLS.iter().any(|call| expr.contains(call)))
}

/// Whether the expression of a placeholder is known to give an integer.
pub(super) fn is_integer(expr: &str) -> bool {
    ["random_int(", "size(", "vu."].iter().any(|start| expr.starts_with(start))
}

/// Returns the variable's name if an expression is nothing but a reference to a variable.
pub(super) fn sole_variable(expr: &str) -> Option<String> {
    variables_in(expr).next().filter(|name| expr == variable(name))
}
