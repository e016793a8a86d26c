//! Evaluates text during the import, for settings that a test needs before it runs.
//!
//! JMeter allows variables almost anywhere, even in the number of threads. Such text is *constant*
//! if it uses only User Defined Variables that no element sets, and JMeter properties that have a
//! default, such as `${__P(users,10)}`. The latter are environment variables in the test.

use super::Reader;
use super::template::is_integer;
use super::tree::Element;
use crate::expression::{VARIABLE_END, VARIABLE_START};
use crate::model::UNKNOWN_VALUE;
use crate::text::{Piece, Text};

/// Maximum number of pieces that are evaluated for one text. Variables can form a cycle.
const PIECES_MAX: usize = 100;

/// The reason why the value of an element's property cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum PropertyError {
    #[error("`{name}` is not known before the test runs")]
    NotConstant { name: String },
    #[error("`{name}` is not a number")]
    NotNumber { name: String, source: std::num::ParseIntError },
}

impl Reader<'_, '_, '_> {
    /// Returns the value of a text, or `None` if the text is not constant.
    pub(super) fn constant_value(&self, text: &Text) -> Option<String> {
        let mut budget = PIECES_MAX;
        self.evaluate_text(text, &mut budget)
    }

    /// Like [`Self::constant_value`], for one piece of a text.
    pub(super) fn constant_piece(&self, piece: &Piece) -> Option<String> {
        self.constant_value(&Text::from_iter([piece.clone()]))
    }

    fn evaluate_text(&self, text: &Text, budget: &mut usize) -> Option<String> {
        let mut value = String::new();
        for piece in text.pieces() {
            *budget = budget.checked_sub(1)?;
            match piece {
                Piece::Literal(literal) => value.push_str(literal),
                Piece::Placeholder(expr) => {
                    value.push_str(&self.evaluate_placeholder(expr, budget)?)
                }
            }
        }
        if value.contains(UNKNOWN_VALUE) { None } else { Some(value) }
    }

    fn evaluate_placeholder(&self, expr: &str, budget: &mut usize) -> Option<String> {
        if let Some(name) = expr.strip_prefix("env.") {
            return self.test.env_default(name).map(str::to_owned);
        }

        let name = expr.strip_prefix(VARIABLE_START)?.strip_suffix(VARIABLE_END)?;
        if self.assigned_variables.contains(name) {
            return None;
        }
        self.evaluate_text(self.test.variables.get(name)?, budget)
    }

    /// Returns the value of a property that must be constant.
    pub(super) fn constant_property(
        &mut self,
        element: &Element,
        name: &str,
    ) -> Result<String, PropertyError> {
        let text = self.template_property(element, name);
        if text.expression().contains("env.") {
            self.remark(element, "a property counts with its default");
        }
        self.constant_value(&text)
            .ok_or_else(|| PropertyError::NotConstant { name: name.to_owned() })
    }

    /// Returns a constant property as an integer. A fraction is cut off, and an empty value is 0.
    pub(super) fn integer_property(
        &mut self,
        element: &Element,
        name: &str,
    ) -> Result<i64, PropertyError> {
        let value = self.constant_property(element, name)?;
        let digits = value.trim().split('.').next().unwrap_or_default();
        if digits.is_empty() {
            return Ok(0);
        }
        digits.parse().map_err(|source| PropertyError::NotNumber { name: name.to_owned(), source })
    }

    /// Like [`Self::integer_property`], but clamped to the range from 0 to Java's largest `int`.
    pub(super) fn unsigned_property(
        &mut self,
        element: &Element,
        name: &str,
    ) -> Result<u64, PropertyError> {
        Ok(self.integer_property(element, name)?.clamp(0, i32::MAX.into()).unsigned_abs())
    }

    /// Returns an expression that reads a text as an integer. For constant text, the expression is
    /// just the number. As in JMeter, anything that is not an integer counts as 0.
    pub(super) fn integer_expression(&self, text: &Text) -> String {
        if let Some(value) = self.constant_value(text) {
            return value.trim().parse::<i64>().unwrap_or(0).to_string();
        }
        if let [Piece::Placeholder(expr)] = text.pieces()
            && is_integer(expr)
        {
            return expr.clone();
        }

        let text = text.string_expression();
        format!("({text}.matches(\"^-?[0-9]+$\") ? int({text}) : 0)")
    }
}
