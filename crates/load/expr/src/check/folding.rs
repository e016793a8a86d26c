//! Constant folding: evaluates operations on constants once, at compile time.

use std::ops::Range;

use hyperscale_model::SplitMix;
use hyperscale_plan::expr::functions::{SIGNATURES, Ty};
use hyperscale_plan::expr::{Expr, Value, Var};

use super::typed::{Typed, type_of};
use crate::expr_error::ExprError;
use crate::names::Names;
use crate::{EvalError, Evaluate as _, Scope};

/// Maximum total size of the operands of a folded expression; larger ones are not folded.
const FOLDED_BYTES_MAX: usize = 16 << 10;

/// Replaces an expression with its value, if that is constant. Its operands must be folded already.
pub(crate) fn fold(
    at: &Range<usize>,
    expr: Expr,
    ty: Ty,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    if !is_foldable(&expr) {
        return Ok(Typed { expr, ty });
    }

    let mut scope = ConstantScope(SplitMix::new(0));
    let value =
        expr.eval(&mut scope).map_err(|EvalError(message)| ExprError::new(at.clone(), message))?;
    names.budget.take(at, value.weight())?;

    // A known type is kept, because the value of a duration or a size is only a number.
    let ty = if ty == Ty::Any { type_of(&value) } else { ty };
    Ok(Typed { expr: Expr::Literal(value), ty })
}

fn is_foldable(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(_) | Expr::Var(_) => false,
        Expr::Call(function, _) => {
            let is_pure = SIGNATURES
                .iter()
                .any(|signature| signature.function == *function && signature.is_pure);
            is_pure && has_small_constant_operands(expr)
        }
        _ => has_small_constant_operands(expr),
    }
}

fn has_small_constant_operands(expr: &Expr) -> bool {
    let mut bytes = 0;
    for operand in expr.children() {
        let Expr::Literal(value) = operand else { return false };
        bytes += value.weight();
    }
    bytes <= FOLDED_BYTES_MAX
}

/// A scope without variables. [`Scope`] requires a generator, but pure functions never use it.
struct ConstantScope(SplitMix);

impl Scope for ConstantScope {
    fn variable(&self, _: &Var) -> Result<Value, EvalError> {
        Err(EvalError("not known before the test runs".to_owned()))
    }

    fn random(&mut self) -> &mut SplitMix {
        &mut self.0
    }
}
