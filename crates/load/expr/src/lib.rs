//! The expression language of test files: conditions such as `status == 200`, templates such as
//! `/users/${user.id}`, and captures, which extract values from responses.
//!
//! # When a test is compiled
//!
//! [`compile_expr`], [`compile_template`] and [`compile_body`] take source text and the [`Names`]
//! that are in scope. The text passes through `lex`, `parse` and `check`, which resolves names,
//! checks types and folds constants. A mistake becomes an [`ExprError`] with a position and hints.
//! The compiled form is part of the plan that workers receive ([`hyperscale_plan::expr`]).
//!
//! # While a test runs
//!
//! [`Evaluate`] computes the value of an expression, [`Render`] fills in a template, and
//! [`CompiledCapture`] searches a response. All three are on the path of a request, where a slow
//! search would delay every virtual user (VU) on the core. Therefore values are limited in size,
//! and JSONPaths, CSS selectors and XPaths in the work that they may do.
//!
//! This crate does no I/O, and does not know the YAML syntax or the engine. It reads variables
//! through [`Scope`] and responses through [`ResponseFields`], which its callers implement.

mod binary;
mod body_error;
mod body_template;
mod budget;
mod capture;
mod check;
mod compile;
mod dates;
mod edit;
mod escape;
mod eval;
mod expr_error;
mod fake;
mod foreign_functions;
mod generate;
mod graphql;
mod json;
mod lex;
mod lists;
mod long_numbers;
mod markup;
mod mixed;
mod names;
mod numbers;
mod operators;
mod parse;
mod pattern;
mod pattern_error;
mod pattern_length;
mod render;
mod rows;
mod suggest;
mod text;

use std::borrow::Cow;
use std::time::Duration;

use hyperscale_model::SplitMix;
use hyperscale_plan::DataIndex;
use hyperscale_plan::expr::{Value, Var};

pub use body_error::{BodyError, Unreadable};
pub use body_template::{
    BodySyntax, BodyTemplate, compile_body, find_placeholder, placeholder_sources,
};
pub use budget::Budget;
pub use capture::CompiledCapture;
pub use check::Typed;
pub use compile::{
    compile_condition, compile_each, compile_expr, compile_pieces, compile_single_placeholder,
    compile_template,
};
pub use dates::is_date;
pub use expr_error::ExprError;
pub use foreign_functions::FOREIGN_FUNCTIONS;
pub use generate::shuffle;
pub use graphql::graphql_error;
pub use json::{Json, JsonError, JsonErrorKind, JsonIndex, JsonPath, parse_json};
pub use markup::{ControlKind, ControlOutline, Document, FieldValue, Form, FormOutline, Trees};
pub use names::{Names, SourceNames, WorkflowNames, is_reserved};
pub use operators::{TimeVariables, is_time};
pub use pattern::{InvalidPattern, PatternKind};
pub use pattern_error::PatternError;
pub use rows::{RowError, RowIndex};
pub use suggest::{Note, is_among, list_names, misspelled, nearest};
pub use text::jwt_claims;

/// Evaluation of compiled expressions.
pub trait Evaluate {
    /// The expression's value.
    ///
    /// # Errors
    ///
    /// If a variable has no value, or an operation is not defined for its operands.
    fn eval(&self, scope: &mut dyn Scope) -> Result<Value, EvalError>;

    /// Evaluates the expression as a condition.
    ///
    /// # Errors
    ///
    /// As [`Evaluate::eval`], or if the value is neither true nor false.
    fn is_true(&self, scope: &mut dyn Scope) -> Result<bool, EvalError>;

    /// The actual value in a comparison, for the message of a failed check.
    fn describe_actual_value(&self, scope: &mut dyn Scope) -> Option<String>;
}

/// Rendering of templates to text.
pub trait Render {
    /// Appends the text to `out`.
    ///
    /// # Errors
    ///
    /// If a placeholder has no value; `out` then holds what came before it.
    fn render(&self, scope: &mut dyn Scope, out: &mut String) -> Result<(), EvalError>;
}

/// Where an expression finds the values of its variables.
pub trait Scope {
    /// The value of `var`. Never called for fields of the response.
    ///
    /// # Errors
    ///
    /// If it has no value now.
    fn variable(&self, var: &Var) -> Result<Value, EvalError>;

    /// The response that checks and captures read.
    fn response(&self) -> Option<&dyn ResponseFields> {
        None
    }

    /// The value of one of the VU's cookies.
    ///
    /// # Errors
    ///
    /// If the scope has no VU.
    fn cookie(&self, _name: &str) -> Result<Option<String>, EvalError> {
        Err(EvalError("cookies are not known before the test runs".to_owned()))
    }

    /// The text of `stamp()`.
    ///
    /// # Errors
    ///
    /// If the scope has no VU.
    fn stamp(&self) -> Result<String, EvalError> {
        Err(EvalError("a stamp is not known before the test runs".to_owned()))
    }

    /// The next number of a sequence.
    ///
    /// # Errors
    ///
    /// If the scope has no VU.
    fn sequence(&self, _name: &str) -> Result<u64, EvalError> {
        Err(EvalError("a sequence is not known before the test runs".to_owned()))
    }

    /// The row of a data source at a position, or the number of rows if the position is `None`.
    ///
    /// # Errors
    ///
    /// If the scope has no VU.
    fn row(&self, _source: DataIndex, _at: Option<u64>) -> Result<Value, EvalError> {
        Err(EvalError("rows are not known before the test runs".to_owned()))
    }

    /// Adds a warning to the report: the expression has a value, but perhaps not the intended one.
    fn warn(&self, _warning: &'static str) {}

    /// The VU's random number generator.
    fn random(&mut self) -> &mut SplitMix;
}

/// A response as checks and captures see it.
pub trait ResponseFields {
    /// The status code.
    fn status(&self) -> u16;
    /// The URL that it came from; empty for other protocols than HTTP.
    fn url(&self) -> &str;
    /// Whether a redirect has led to it.
    fn is_redirected(&self) -> bool {
        false
    }
    /// From the start to the last byte.
    fn latency(&self) -> Duration;
    /// From the start to the first byte.
    fn first_byte(&self) -> Duration;
    /// Size of the body as received, in bytes.
    fn size(&self) -> u64;
    /// The body, decompressed; empty if it was dropped.
    ///
    /// # Errors
    ///
    /// If the body was truncated: a prefix must not be mistaken for the whole body.
    fn body(&self) -> Result<&[u8], BodyError>;
    /// The body, decoded by its character set.
    ///
    /// # Errors
    ///
    /// As [`ResponseFields::body`], or if the character set is unknown.
    fn text(&self) -> Result<&str, BodyError>;
    /// Whether [`ResponseFields::text`] has been read, and has U+FFFD in place of invalid bytes.
    fn has_invalid_text(&self) -> bool {
        false
    }
    /// Guards a result that depends on characters outside ASCII. Other results are right even for
    /// a body in an undeclared encoding, such as Latin-1.
    ///
    /// # Errors
    ///
    /// If the text has invalid bytes. The body is then recorded as unreadable.
    fn require_valid_text(&self) -> Result<(), BodyError> {
        if !self.has_invalid_text() {
            return Ok(());
        }
        let error = BodyError::InvalidBytesInText;
        self.record_unreadable(error.kind(), &error.to_string());
        Err(error)
    }
    /// Records why a check or a capture could not search the body.
    fn record_unreadable(&self, cause: Unreadable, why: &str);
    /// Calls `each` with the value of every header line of that name, ignoring case.
    fn headers<'a>(&'a self, name: &str, each: &mut dyn FnMut(Cow<'a, str>));
    /// The status line and the headers as received; empty if they are not known.
    fn head(&self) -> &[u8] {
        &[]
    }
    /// The values of that header, joined with commas (RFC 9110, section 5.3).
    fn header(&self, name: &str) -> Option<Cow<'_, str>> {
        let mut all: Option<Cow<'_, str>> = None;
        self.headers(name, &mut |value| match &mut all {
            Some(all) => all.to_mut().extend([", ", &value]),
            None => all = Some(value),
        });
        all
    }
    /// The body as JSON.
    ///
    /// # Errors
    ///
    /// The reason why the body cannot be read as JSON.
    fn json(&self) -> Result<Json<'_>, BodyError>;
    /// Cache for the body parsed as HTML or XML.
    fn trees(&self) -> &Trees;
    /// The last value that the response sets for a cookie.
    fn cookie(&self, name: &str) -> Option<Cow<'_, str>>;
}

/// The reason why an expression could not be evaluated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EvalError(pub String);

impl EvalError {
    pub(crate) fn value_too_large() -> Self {
        Self("the value has become too large".to_owned())
    }

    pub(crate) fn string_too_long() -> Self {
        Self("the string is too long".to_owned())
    }
}

impl From<BodyError> for EvalError {
    #[cold]
    fn from(error: BodyError) -> Self {
        Self(error.to_string())
    }
}

impl From<PatternError> for EvalError {
    #[cold]
    fn from(error: PatternError) -> Self {
        Self(error.to_string())
    }
}

#[cfg(test)]
mod tests;
