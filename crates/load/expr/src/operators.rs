//! Compiles `+` and `-` on dates and maps to calls of functions.
//!
//! While a test runs, a duration is only a number of seconds, and a time a number of milliseconds.
//! So only the compiler can tell that `now + 7d` needs a conversion.

use std::collections::BTreeSet;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::LocalIndex;
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{BinaryOp, Expr, Function, UnaryOp, Value, Var};

use crate::dates::is_date;
use crate::parse::{Ast, AstKind};

/// One side of an operator.
#[derive(Clone, Copy)]
pub(crate) struct Operand<'a> {
    pub(crate) ast: &'a Ast,
    pub(crate) expr: &'a Expr,
    pub(crate) ty: Ty,
}

impl Operand<'_> {
    fn is_duration(self) -> bool {
        self.ty == Ty::Duration || (self.ty == Ty::Any && is_written_as_duration(self.ast))
    }

    fn is_date_or_time(self, times: &TimeVariables) -> bool {
        match self.expr {
            Expr::Literal(Value::Text(text)) => is_date(text),
            expr => self.ty == Ty::Text || is_time(expr, times),
        }
    }
}

/// Returns the call that an operation stands for and its type, unless it is plain arithmetic.
pub(crate) fn as_call(
    op: BinaryOp,
    left: Operand<'_>,
    right: Operand<'_>,
    times: &TimeVariables,
) -> Option<(Expr, Ty)> {
    let call =
        |function: Function| Expr::Call(function, vec![left.expr.clone(), right.expr.clone()]);

    Some(match (op, left.ty, right.ty) {
        (BinaryOp::Add, Ty::Any | Ty::Map, Ty::Map) | (BinaryOp::Add, Ty::Map, Ty::Any) => {
            (call(Function::Merge), Ty::Map)
        }
        (BinaryOp::Add | BinaryOp::Subtract, ..)
            if right.is_duration() && left.is_date_or_time(times) =>
        {
            (time_add_call(op, left.expr.clone(), right.expr.clone()), left.ty)
        }
        (BinaryOp::Add, ..) if left.is_duration() && is_time(right.expr, times) => {
            (time_add_call(op, right.expr.clone(), left.expr.clone()), right.ty)
        }
        _ => return None,
    })
}

/// Rewrites the argument of `time_format`, in which the `x` of `x + 7d` must be a date or a time.
pub(crate) fn as_time(ast: &Ast, expr: Expr) -> Expr {
    match (&ast.kind, expr) {
        (
            AstKind::Binary(_, start_ast, duration_ast),
            Expr::Binary(op @ (BinaryOp::Add | BinaryOp::Subtract), start, duration),
        ) if is_written_as_duration(duration_ast) => {
            let start = match as_time(start_ast, *start) {
                time @ Expr::Call(Function::TimeAdd, _) => time,
                other => Expr::Call(Function::TimeMillis, vec![other]),
            };
            time_add_call(op, start, *duration)
        }
        (_, expr) => expr,
    }
}

/// The variables that were last set to a time, such as `now`.
#[derive(Debug, Default)]
pub struct TimeVariables {
    /// Those of the current workflow.
    pub locals: BTreeSet<LocalIndex>,
    /// Those of the workflows that are already compiled.
    pub published: BTreeSet<(WorkflowIndex, String)>,
}

/// Returns whether an expression is known to be a time, given the variables that hold one.
#[must_use]
pub fn is_time(expr: &Expr, times: &TimeVariables) -> bool {
    match expr {
        Expr::Var(Var::Now)
        | Expr::Call(Function::TimeAdd | Function::TimeMillis | Function::TimeParse, _) => true,
        Expr::Var(Var::Local(local)) => times.locals.contains(local),
        Expr::Var(Var::Published(workflow, name)) => {
            times.published.contains(&(*workflow, name.clone()))
        }
        Expr::Binary(BinaryOp::Add, start, _) => is_time(start, times),
        // The difference of two times is not a time.
        Expr::Binary(BinaryOp::Subtract, start, amount) => {
            matches!(**amount, Expr::Literal(_)) && is_time(start, times)
        }
        _ => false,
    }
}

/// Returns whether the syntax shows a duration. This also recognizes `days * 1d`, which has no
/// static type if `days` is a variable.
fn is_written_as_duration(ast: &Ast) -> bool {
    match &ast.kind {
        AstKind::Literal(_, ty) => *ty == Ty::Duration,
        AstKind::Binary(BinaryOp::Multiply, left, right) => {
            is_written_as_duration(left) != is_written_as_duration(right)
        }
        AstKind::Binary(BinaryOp::Add | BinaryOp::Subtract, left, right) => {
            is_written_as_duration(left) && is_written_as_duration(right)
        }
        _ => false,
    }
}

/// Builds the call for `start + duration` or `start - duration`.
fn time_add_call(op: BinaryOp, start: Expr, duration: Expr) -> Expr {
    let signed = match (op, duration) {
        (BinaryOp::Add, duration) => duration,
        (_, Expr::Literal(Value::Float(seconds))) => Expr::Literal(Value::Float(-seconds)),
        (_, duration) => Expr::Unary(UnaryOp::Negate, Box::new(duration)),
    };
    Expr::Call(Function::TimeAdd, vec![start, signed])
}
