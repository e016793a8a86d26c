//! Evaluates a compiled expression by walking its tree.
//!
//! Conditions over numbers allocate nothing, nor do text methods on the body, on a header or on
//! constants: those read the response in place.

mod actual_value;
mod arguments;
mod calls;
mod inspect;
mod operations;

use std::sync::Arc;

use hyperscale_plan::expr::{BinaryOp, Expr, UnaryOp, Value, Var};

use crate::{EvalError, Evaluate, ResponseFields, Scope, dates, mixed};

impl Evaluate for Expr {
    fn eval(&self, scope: &mut dyn Scope) -> Result<Value, EvalError> {
        match self {
            Self::Literal(value) => Ok(value.clone()),
            Self::Var(var) => eval_variable(var, scope),
            Self::Call(function, args) => calls::call(*function, args, scope),

            // These evaluate only the operands that they need.
            Self::Binary(BinaryOp::And, left, right) => {
                Ok(Value::Bool(left.is_true(scope)? && right.is_true(scope)?))
            }
            Self::Binary(BinaryOp::Or, left, right) => {
                Ok(Value::Bool(left.is_true(scope)? || right.is_true(scope)?))
            }
            Self::Conditional(condition, then, otherwise) => {
                if condition.is_true(scope)? {
                    then.eval(scope)
                } else {
                    otherwise.eval(scope)
                }
            }

            Self::Binary(op, left, right) => eval_binary(*op, left, right, scope),
            // This is `value in low..high`, which includes both bounds.
            Self::InRange(value, low, high) => eval_range(value, low, high, scope),
            Self::Unary(UnaryOp::Not, operand) => Ok(Value::Bool(!operand.is_true(scope)?)),
            Self::Unary(UnaryOp::Negate, operand) => operations::negate(operand.eval(scope)?),

            // A missing field or element is an error, and does not evaluate to `null`.
            Self::Member(object, name) => operations::member(object.eval(scope)?, name),
            Self::Index(container, index) => {
                let container = container.eval(scope)?;
                // `plain` drops the spelling of a number, so that `01` is the index 1.
                operations::element(&container, &index.eval(scope)?.plain())
            }
            Self::List(items) => eval_list(items, scope),
            Self::Map(entries) => eval_map(entries, scope),
        }
    }

    fn describe_actual_value(&self, scope: &mut dyn Scope) -> Option<String> {
        actual_value::describe(self, scope)
    }

    fn is_true(&self, scope: &mut dyn Scope) -> Result<bool, EvalError> {
        // Fast path for the most common check: it creates no `Value`.
        if let Self::Binary(op @ (BinaryOp::Equal | BinaryOp::NotEqual), left, right) = self
            && let (Self::Var(Var::Status), Self::Literal(Value::Int(wanted))) = (&**left, &**right)
        {
            let is_equal = i64::from(response(scope)?.status()) == *wanted;
            return Ok(is_equal == (*op == BinaryOp::Equal));
        }

        match self.eval(scope)? {
            Value::Bool(is_true) => Ok(is_true),
            other => failed(format!("a condition must be true or false, not {}", other.kind())),
        }
    }
}

/// Reads a field of the response, or asks the scope for any other variable.
fn eval_variable(var: &Var, scope: &dyn Scope) -> Result<Value, EvalError> {
    Ok(match var {
        Var::Status => Value::Int(i64::from(response(scope)?.status())),
        Var::Latency => Value::Float(response(scope)?.latency().as_secs_f64()),
        Var::FirstByte => Value::Float(response(scope)?.first_byte().as_secs_f64()),
        Var::Size => Value::Int(i64::try_from(response(scope)?.size()).unwrap_or(i64::MAX)),
        Var::Body => Value::text(body_text(scope)?),
        Var::Url => Value::text(response(scope)?.url()),
        Var::Secret(_)
        | Var::VuId
        | Var::VuIteration
        | Var::RunId
        | Var::Datacenter
        | Var::Now
        | Var::WorkflowTime
        | Var::Row(_)
        | Var::Local(_)
        | Var::Published(_, _) => return scope.variable(var),
    })
}

/// Applies an operator, and looks for two mistakes that the type checker cannot see: a string that
/// is compared with a number, and seconds that are added to milliseconds.
fn eval_binary(
    op: BinaryOp,
    left: &Expr,
    right: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let left_value = left.eval(scope)?;
    let right_value = right.eval(scope)?;
    let result = operations::binary(op, &left_value, &right_value)?;

    let operands_differ = matches!(
        (op, &result),
        (BinaryOp::Equal | BinaryOp::In, Value::Bool(false))
            | (BinaryOp::NotEqual, Value::Bool(true))
    );
    if operands_differ {
        let has_invalid_text = scope.response().is_some_and(ResponseFields::has_invalid_text);
        if has_invalid_text && is_non_ascii_text(&left_value) && is_non_ascii_text(&right_value) {
            require_valid_text(scope)?;
        }

        let left = mixed::Evaluated { expr: left, value: &left_value };
        let right = mixed::Evaluated { expr: right, value: &right_value };
        mixed::check_mismatch(op, left, right, scope)?;
    } else if dates::mixes_units(op, &left_value, &right_value) {
        scope.warn(dates::SECONDS_WARNING);
    }
    Ok(result)
}

fn eval_range(
    value: &Expr,
    low: &Expr,
    high: &Expr,
    scope: &mut dyn Scope,
) -> Result<Value, EvalError> {
    let value = value.eval(scope)?;
    let is_above = operations::binary(BinaryOp::GreaterEqual, &value, &low.eval(scope)?)?;
    let is_below = operations::binary(BinaryOp::LessEqual, &value, &high.eval(scope)?)?;
    Ok(Value::Bool(is_above == Value::Bool(true) && is_below == Value::Bool(true)))
}

fn eval_list(items: &[Expr], scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let items: Result<Vec<Value>, EvalError> = items.iter().map(|item| item.eval(scope)).collect();
    Value::List(Arc::new(items?)).bounded().ok_or_else(EvalError::value_too_large)
}

fn eval_map(entries: &[(String, Expr)], scope: &mut dyn Scope) -> Result<Value, EvalError> {
    let entries: Result<_, EvalError> =
        entries.iter().map(|(key, value)| Ok((key.clone(), value.eval(scope)?))).collect();
    Value::Map(Arc::new(entries?)).bounded().ok_or_else(EvalError::value_too_large)
}

fn response(scope: &dyn Scope) -> Result<&dyn ResponseFields, EvalError> {
    scope.response().ok_or_else(|| EvalError("there is no response here".to_owned()))
}

fn body_text(scope: &dyn Scope) -> Result<&str, EvalError> {
    response(scope)?.text().map_err(EvalError::from)
}

/// Fails if the text of the response has invalid bytes, which may be the characters that an
/// expression has looked for in vain. A negated check would otherwise pass.
fn require_valid_text(scope: &dyn Scope) -> Result<(), EvalError> {
    Ok(scope.response().map_or(Ok(()), ResponseFields::require_valid_text)?)
}

fn is_non_ascii_text(value: &Value) -> bool {
    match value {
        Value::Text(text) => !text.is_ascii(),
        Value::List(items) => items.iter().any(is_non_ascii_text),
        _ => false,
    }
}

fn failed<T>(message: impl Into<String>) -> Result<T, EvalError> {
    Err(EvalError(message.into()))
}
