//! Expressions, templates and captures: parsed and checked when a test is compiled, evaluated while it
//! runs. What lies between, the compiled form, is data of a plan ([`hyperscale_plan::expr`]).

mod capture;
mod check;
mod eval;
mod lex;
mod parse;
mod pattern;
mod suggest;

use std::time::Duration;

use hyperscale_model::SplitMix;
use hyperscale_plan::expr::{
    BinaryOp, EXPR_DEPTH_MAX, Expr, Function, Piece, Template, UnaryOp, Value, Var,
};

pub use capture::CompiledCapture;
pub use check::{
    Budget, Names, PatternKind, Runtime, SourceNames, Typed, compile_condition, compile_expr,
    compile_template, compile_whole, is_reserved,
};
pub use lex::ExprError;
pub use pattern::{check_json_path, check_regex, select};
pub use suggest::{nearest, one_of};

/// Longest expression, in bytes.
const EXPR_BYTES_MAX: usize = 16 << 10;

/// Expressions have a value.
pub trait Evaluate {
    /// The expression's value.
    ///
    /// # Errors
    ///
    /// If a variable has no value, or an operation has none for its operands.
    fn eval(&self, scope: &mut dyn Scope) -> Result<Value, EvalError>;

    /// Whether the expression, as a condition, holds.
    ///
    /// # Errors
    ///
    /// As [`Evaluate::eval`], or if the value is neither true nor false.
    fn is_true(&self, scope: &mut dyn Scope) -> Result<bool, EvalError>;

    /// What a comparison found, for messages about one that does not hold.
    fn found(&self, scope: &mut dyn Scope) -> Option<String>;
}

/// Templates become text.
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
    /// The value of `var`, which is none of the response's.
    ///
    /// # Errors
    ///
    /// If it has no value now.
    fn variable(&self, var: &Var) -> Result<Value, EvalError>;

    /// The response that checks and captures look at.
    fn response(&self) -> Option<&dyn ResponseFields> {
        None
    }

    /// The user's source of randomness.
    fn random(&mut self) -> &mut SplitMix;
}

/// A response as checks and captures see it.
pub trait ResponseFields {
    /// The status.
    fn status(&self) -> u16;
    /// From the (intended) start to the last byte.
    fn latency(&self) -> Duration;
    /// From the start to the first byte.
    fn first_byte(&self) -> Duration;
    /// The body's bytes as they arrived.
    fn size(&self) -> u64;
    /// The body, decompressed; empty if it was dropped.
    ///
    /// # Errors
    ///
    /// If it is too large to be kept whole: its beginning must not pass for all of it.
    fn body(&self) -> Result<&[u8], String>;
    /// Notes that a limit of Hyperscale kept a check or a capture from searching the body.
    fn note_limit(&self, why: &str);
    /// The first header of that name, whatever its case.
    fn header(&self, name: &str) -> Option<&str>;
    /// The body as JSON.
    ///
    /// # Errors
    ///
    /// Why it is none, in words.
    fn json(&self) -> Result<&serde_json::Value, String>;
    /// The value of a cookie that the response sets. Looks at one `set-cookie` header only unless
    /// the implementor knows more.
    fn cookie(&self, name: &str) -> Option<&str> {
        let (found, rest) = self.header("set-cookie")?.split_once('=')?;
        (found.trim() == name).then(|| rest.split(';').next().unwrap_or_default().trim())
    }
}

/// An expression that has no value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EvalError(pub String);

#[cfg(test)]
mod tests;
