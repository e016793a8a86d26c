//! Evaluates the arguments of functions as strings or bytes.
//!
//! The `with_` functions take a closure, so that they can lend it the response body or a header
//! without copying them into a [`Value`].

use std::sync::Arc;

use hyperscale_plan::expr::{Expr, Function, Value, Var};

use super::{body_text, failed, response};
use crate::{EvalError, Evaluate as _, Scope};

/// Calls `read` with the bytes of an argument. The response body keeps its character set, and other
/// values that are not bytes are converted to a UTF-8 string.
pub(super) fn with_bytes<R>(
    expr: &Expr,
    scope: &mut dyn Scope,
    read: impl FnOnce(&[u8]) -> R,
) -> Result<R, EvalError> {
    match expr {
        Expr::Var(Var::Body) => Ok(read(response(scope)?.body()?)),
        _ => Ok(match expr.eval(scope)? {
            Value::Binary(bytes) => read(&bytes.0),
            Value::Text(text) => read(text.as_bytes()),
            other => read(other.to_string().as_bytes()),
        }),
    }
}

/// Calls `read` with an argument that is converted to a string, or with `None` if it is `null`.
pub(super) fn with_text<R>(
    expr: &Expr,
    scope: &mut dyn Scope,
    read: impl FnOnce(Option<&str>) -> R,
) -> Result<R, EvalError> {
    match expr {
        Expr::Literal(Value::Text(text)) => Ok(read(Some(text))),
        Expr::Var(Var::Body) => Ok(read(Some(body_text(scope)?))),
        Expr::Call(Function::Header, args) if args.len() == 1 => {
            let name = args[0].eval(scope)?;
            let Value::Text(name) = &name else {
                return failed("the header name must be a string");
            };
            Ok(read(response(scope)?.header(name).as_deref()))
        }
        _ => match expr.eval(scope)? {
            Value::Null => Ok(read(None)),
            Value::Text(text) => Ok(read(Some(&text))),
            other => Ok(read(Some(&other.to_string()))),
        },
    }
}

/// Converts an argument to a string, and fails if it is `null`.
pub(super) fn required_text(expr: &Expr, scope: &mut dyn Scope) -> Result<Arc<str>, EvalError> {
    match expr.eval(scope)? {
        Value::Null => failed("expected a string, but the value is `null`"),
        Value::Text(text) => Ok(text),
        other => Ok(other.to_string().into()),
    }
}
