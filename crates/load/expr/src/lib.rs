//! Expressions, templates, and captures: parsed and checked when a test is compiled, evaluated
//! while it runs. Their compiled form is part of the plan ([`hyperscale_plan::expr`]).

mod binary;
mod body_error;
mod body_template;
mod capture;
mod check;
mod dates;
mod edit;
mod escape;
mod eval;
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
mod operators;
mod parse;
mod pattern;
mod pattern_error;
mod pattern_length;
mod rows;
mod suggest;
mod text;

use std::borrow::Cow;
use std::time::Duration;

use hyperscale_model::SplitMix;
use hyperscale_plan::DataIndex;
use hyperscale_plan::expr::{
    BinaryOp, EXPR_DEPTH_MAX, Expr, Function, Piece, Template, UnaryOp, Value, Var,
};

pub use body_error::{BodyError, Unreadable};
pub use body_template::{
    BodySyntax, BodyTemplate, compile_body, find_placeholder, placeholder_sources,
};
pub use capture::CompiledCapture;
pub use check::{
    Budget, Names, Runtime, SourceNames, Typed, compile_condition, compile_each, compile_expr,
    compile_pieces, compile_template, compile_whole, is_reserved,
};
pub use dates::is_date;
pub use foreign_functions::FOREIGN_FUNCTIONS;
pub use generate::shuffle;
pub use graphql::graphql_error;
pub use json::{Json, JsonError, JsonFault, JsonIndex, JsonPath, parse_json};
pub use lex::ExprError;
pub use markup::{Document, FieldValue, Form, Trees};
pub use operators::{TimeVariables, is_time};
pub use pattern::{InvalidPattern, PatternKind};
pub use pattern_error::PatternError;
pub use rows::{RowError, RowIndex};
pub use suggest::{Note, is_among, nearest, one_of};
pub use text::jwt_claims;

/// Longest expression, in bytes.
const EXPR_BYTES_MAX: usize = 16 << 10;

/// Evaluation of compiled expressions.
pub trait Evaluate {
    /// The expression's value.
    ///
    /// # Errors
    ///
    /// If a variable has no value, or an operation has none for its operands.
    fn eval(&self, scope: &mut dyn Scope) -> Result<Value, EvalError>;

    /// Evaluates the expression as a condition.
    ///
    /// # Errors
    ///
    /// As [`Evaluate::eval`], or if the value is neither true nor false.
    fn is_true(&self, scope: &mut dyn Scope) -> Result<bool, EvalError>;

    /// The actual value in a comparison, for the message of a failed check.
    fn found(&self, scope: &mut dyn Scope) -> Option<String>;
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

    /// The row of a data source at a position, or without one the number of its rows.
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
    /// From the (intended) start to the last byte.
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
    /// Records why a check or a capture could not search the body.
    fn note_unread(&self, cause: Unreadable, why: &str);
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
