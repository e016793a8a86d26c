//! Expressions with their static types.

use std::ops::Range;

use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{Expr, Value, Var};

use crate::expr_error::ExprError;
use crate::operators::Operand;
use crate::parse::Ast;

/// A compiled expression with its static type.
#[derive(Debug, Clone)]
pub struct Typed {
    /// The expression, with constants folded.
    pub expr: Expr,
    /// The static type of its value.
    pub ty: Ty,
}

impl Typed {
    pub(super) const fn variable(var: Var, ty: Ty) -> Self {
        Self { expr: Expr::Var(var), ty }
    }

    pub(super) fn literal(value: Value) -> Self {
        Self { ty: type_of(&value), expr: Expr::Literal(value) }
    }

    /// Pairs this expression with the syntax tree that it was compiled from.
    pub(super) const fn as_operand<'a>(&'a self, ast: &'a Ast) -> Operand<'a> {
        Operand { ast, expr: &self.expr, ty: self.ty }
    }
}

pub(super) fn type_of(value: &Value) -> Ty {
    match value {
        Value::Null => Ty::Null,
        Value::Bool(_) => Ty::Bool,
        Value::Int(_) => Ty::Int,
        Value::Float(_) => Ty::Float,
        Value::Written(number) if number.whole().is_some() => Ty::Int,
        Value::Written(_) => Ty::Float,
        Value::Text(_) => Ty::Text,
        Value::Binary(_) => Ty::Binary,
        Value::List(_) => Ty::List,
        Value::Map(_) => Ty::Map,
    }
}

pub(crate) fn require_type(at: &Range<usize>, found: Ty, wanted: Ty) -> Result<(), ExprError> {
    if found.fits(wanted) {
        return Ok(());
    }
    let message = format!("expected {}, found {}", wanted.description(), found.description());
    Err(ExprError::new(at.clone(), message))
}
