//! The conditions of controllers, and the values of functions that run code.
//!
//! JMeter compares the *text* of a condition's result: an If Controller runs if it is `true`, and a
//! While Controller ends if it is `false`. Code that fails gives neither. So the translation of
//! code comes with a precondition, which is true when the original code would not fail.

mod code;

pub(super) use self::code::Language;
use self::code::{Term, Translation};
use super::Reader;
use super::template::WrittenCall;
use super::tree::Element;
use crate::expression::{negated, stringified};
use crate::model::UNKNOWN_VALUE;
use crate::text::Text;

/// The condition of a controller, with placeholders for its variables and functions.
struct Condition {
    text: Text,
    /// The language in which the text is code, or `None` if the text itself is the result.
    language: Option<Language>,
}

impl Reader<'_, '_, '_> {
    /// Returns the condition under which an If Controller runs, if it can be translated.
    pub(super) fn if_condition(&mut self, controller: &Element) -> Option<String> {
        let mut condition = self.read_condition(controller, "IfController.condition");
        // This is the checkbox "Interpret Condition as Variable Expression".
        if !controller.is_true("IfController.useExpression") {
            condition.language.get_or_insert(Language::JavaScript);
        }
        self.result_equals(&condition, true)
    }

    /// Returns the condition under which a While Controller ends, if it can be translated.
    pub(super) fn while_end_condition(&mut self, controller: &Element) -> Option<String> {
        let condition = self.read_condition(controller, "WhileController.condition");
        self.result_equals(&condition, false)
    }

    fn read_condition(&mut self, controller: &Element, property: &str) -> Condition {
        let written = controller.text(property).trim();

        // A lone call such as `${__groovy(code)}` is unwrapped, to avoid a detour through text.
        if let Some(call) = WrittenCall::parse(written)
            && call.rest.is_empty()
            && let [code, other_arguments @ ..] = &call.arguments[..]
            && other_arguments.iter().all(|argument| argument.is_empty())
            && let Some(language) = Language::of_function(call.name)
        {
            let text = self.nested_template(code, controller, 1);
            return Condition { text, language: Some(language) };
        }
        Condition { text: self.template(written, controller), language: None }
    }

    /// Returns an expression for whether the result of a condition is exactly `expected`.
    fn result_equals(&self, condition: &Condition, expected: bool) -> Option<String> {
        let text = &condition.text;
        let Some(language) = condition.language else {
            let has_untranslated_function = text.expression().contains(UNKNOWN_VALUE);
            if has_untranslated_function {
                return None;
            }
            return Some(format!("{}.trim().lower() == \"{expected}\"", text.string_expression()));
        };

        let Translation { term, precondition } = code::translate(self, text, language)?;
        let is_expected = match term {
            Term::Boolean(expr) if expected => expr,
            Term::Boolean(expr) => negated(&expr),
            Term::Pasted(expr) | Term::String(expr) => format!("{expr} == \"{expected}\""),
            Term::Number(_) | Term::Nullable(_) | Term::Null => return None,
        };
        Some(match precondition {
            Some(precondition) => format!("{precondition} && {is_expected}"),
            None => is_expected,
        })
    }

    /// Returns an expression for the value of some code. The value is empty if the code fails.
    pub(super) fn code_value(&self, code: &Text, language: Language) -> Option<String> {
        let Translation { term, precondition } = code::translate(self, code, language)?;
        let value = match term {
            Term::String(expr)
            | Term::Number(expr)
            | Term::Boolean(expr)
            | Term::Nullable(expr) => expr,
            Term::Pasted(_) | Term::Null => return None,
        };

        Some(match precondition {
            Some(precondition) => format!("({precondition} ? {} : \"\")", stringified(&value)),
            None => value,
        })
    }
}
