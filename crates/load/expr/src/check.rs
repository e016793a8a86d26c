//! Compiles a syntax tree to an expression: resolves names, checks types, and folds constants.
//!
//! Types are checked as far as they are known. A captured value, for example, has the type
//! [`Ty::Any`], which is accepted everywhere and checked during evaluation instead.

mod binary_types;
mod calls;
mod constant_arguments;
mod folding;
mod hints;
mod members;
mod resolve;
mod typed;

use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{BinaryOp, Expr, UnaryOp, Value};

use crate::expr_error::ExprError;
use crate::names::Names;
use crate::operators::{self, TimeVariables};
use crate::parse::{Ast, AstKind};
use binary_types::binary_type;
use calls::Call;
pub(crate) use folding::fold;
use members::MemberAccess;
pub use typed::Typed;
pub(crate) use typed::require_type;

/// The number of decimal digits that an `f64` always preserves.
const EXACT_DIGITS_MAX: usize = 15;

/// Compiles a node and its children, from left to right, and stops at the first error.
pub(crate) fn check(ast: &Ast, names: &Names<'_>) -> Result<Typed, ExprError> {
    let Typed { expr, ty } = match &ast.kind {
        AstKind::Literal(value, ty) => Ok(Typed { expr: Expr::Literal(value.clone()), ty: *ty }),
        AstKind::Name(name) => resolve::resolve_name(name, &ast.at, names),
        AstKind::Member(object, name, name_at) => {
            MemberAccess { at: &ast.at, object, name, name_at }.check(names)
        }
        AstKind::Index(container, index) => check_index(container, index, names),
        AstKind::Unary(op, operand) => check_unary(*op, operand, names),
        AstKind::Binary(op, left, right) => check_binary(*op, left, right, names),
        AstKind::InRange(value, low, high) => check_range(value, low, high, names),
        AstKind::Conditional(condition, then, otherwise) => {
            check_conditional(condition, then, otherwise, names)
        }
        AstKind::List(items) => check_list(items, names),
        AstKind::Map(entries) => check_map(entries, names),
        AstKind::Call { receiver, name, name_at, args } => {
            Call { at: &ast.at, receiver: receiver.as_deref(), name, name_at, args }.check(names)
        }
    }?;

    fold(&ast.at, expr, ty, names)
}

fn check_index(
    container_ast: &Ast,
    index_ast: &Ast,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    let container = check(container_ast, names)?;
    let index = check(index_ast, names)?;

    if index.ty == Ty::Int {
        reject_row_number(container_ast, names)?;
    }
    match container.ty {
        Ty::Any => {}
        Ty::List => require_type(&index_ast.at, index.ty, Ty::Int)?,
        Ty::Map => require_type(&index_ast.at, index.ty, Ty::Text)?,
        other => {
            let message = format!("{} has no elements", other.description());
            return Err(ExprError::new(container_ast.at.clone(), message));
        }
    }

    Ok(Typed { expr: Expr::Index(container.expr.into(), index.expr.into()), ty: Ty::Any })
}

/// Rejects `users[0]`, which would fail in each iteration: without `batch`, the name of a data
/// source stands for one row. A row without known fields may be a list, and can have an index.
fn reject_row_number(container: &Ast, names: &Names<'_>) -> Result<(), ExprError> {
    let AstKind::Name(name) = &container.kind else { return Ok(()) };
    let Some(runtime) = names.runtime else { return Ok(()) };
    let source = runtime.data.iter().find(|source| source.name == *name && !source.is_batch);
    let Some(field) = source.and_then(|source| source.fields.as_ref()?.first()) else {
        return Ok(());
    };

    let message = format!("`{name}` is a single row: each iteration gets one");
    Err(ExprError::new(container.at.clone(), message)
        .note(format!("write fields without an index, as in `{name}.{field}`")))
}

fn check_unary(op: UnaryOp, operand_ast: &Ast, names: &Names<'_>) -> Result<Typed, ExprError> {
    let operand = check(operand_ast, names)?;

    let ty = match op {
        UnaryOp::Not => {
            require_type(&operand_ast.at, operand.ty, Ty::Bool)?;
            Ty::Bool
        }
        UnaryOp::Negate => {
            // `Float` also accepts integers, which stay integers.
            require_type(&operand_ast.at, operand.ty, Ty::Float)?;
            operand.ty
        }
    };
    Ok(Typed { expr: Expr::Unary(op, operand.expr.into()), ty })
}

fn check_binary(
    op: BinaryOp,
    left_ast: &Ast,
    right_ast: &Ast,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    let left = check(left_ast, names)?;
    let right = check(right_ast, names)?;
    let left_operand = left.as_operand(left_ast);
    let right_operand = right.as_operand(right_ast);

    // Arithmetic on dates and maps, such as `now + 7d`, becomes a function call.
    let no_times = TimeVariables::default();
    let times = names.runtime.map_or(&no_times, |runtime| &runtime.times);
    if let Some((expr, ty)) = operators::as_call(op, left_operand, right_operand, times) {
        return Ok(Typed { expr, ty });
    }

    let ty = binary_type(op, left_operand, right_operand)?;
    Ok(Typed { expr: Expr::Binary(op, plain_operand(left), plain_operand(right)), ty })
}

/// Compiles `value in low..high`, which includes both bounds.
fn check_range(
    value_ast: &Ast,
    low_ast: &Ast,
    high_ast: &Ast,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    let value = check(value_ast, names)?;
    let low = check(low_ast, names)?;
    let high = check(high_ast, names)?;

    binary_type(BinaryOp::GreaterEqual, value.as_operand(value_ast), low.as_operand(low_ast))?;
    binary_type(BinaryOp::LessEqual, value.as_operand(value_ast), high.as_operand(high_ast))?;

    let expr = Expr::InRange(value.expr.into(), plain_operand(low), plain_operand(high));
    Ok(Typed { expr, ty: Ty::Bool })
}

fn check_conditional(
    condition_ast: &Ast,
    then: &Ast,
    otherwise: &Ast,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    let condition = check(condition_ast, names)?;
    require_type(&condition_ast.at, condition.ty, Ty::Bool)?;

    let then = check(then, names)?;
    let otherwise = check(otherwise, names)?;
    let ty = if then.ty == otherwise.ty { then.ty } else { Ty::Any };

    let expr = Expr::Conditional(condition.expr.into(), then.expr.into(), otherwise.expr.into());
    Ok(Typed { expr, ty })
}

fn check_list(items: &[Ast], names: &Names<'_>) -> Result<Typed, ExprError> {
    let mut compiled = Vec::with_capacity(items.len());
    for item in items {
        compiled.push(check(item, names)?.expr);
    }
    Ok(Typed { expr: Expr::List(compiled), ty: Ty::List })
}

fn check_map(entries: &[(String, Ast)], names: &Names<'_>) -> Result<Typed, ExprError> {
    let mut compiled = Vec::with_capacity(entries.len());
    for (key, value) in entries {
        compiled.push((key.clone(), check(value, names)?.expr));
    }
    Ok(Typed { expr: Expr::Map(compiled), ty: Ty::Map })
}

/// Drops the spelling of a number such as `1.50`, so that an operator need not parse it for each
/// request. Long numbers, which could lose digits, and codes such as `007` keep their spelling.
fn plain_operand(typed: Typed) -> Box<Expr> {
    Box::new(match typed.expr {
        Expr::Literal(Value::Written(number))
            if number.as_str().len() <= EXACT_DIGITS_MAX && !number.is_code() =>
        {
            Expr::Literal(Value::Written(number).plain())
        }
        other => other,
    })
}
