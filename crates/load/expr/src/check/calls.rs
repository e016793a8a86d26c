//! Checks calls of built-in functions and methods against their signatures.

use std::ops::Range;

use hyperscale_plan::expr::functions::{Form, SIGNATURES, Signature, Ty};
use hyperscale_plan::expr::{Expr, Function};

use super::check;
use super::constant_arguments::Arguments;
use super::hints::{CAPTURE_HINT, function_hint, only_in_checks, with_suggestion};
use super::resolve::resolve_name;
use super::typed::{Typed, require_type};
use crate::expr_error::ExprError;
use crate::names::Names;
use crate::operators;
use crate::parse::Ast;

/// The syntax of `name(args)` or `receiver.name(args)`.
pub(super) struct Call<'a> {
    /// The position of the whole expression.
    pub(super) at: &'a Range<usize>,
    /// Signatures and compiled calls treat the receiver as the first argument.
    pub(super) receiver: Option<&'a Ast>,
    pub(super) name: &'a str,
    pub(super) name_at: &'a Range<usize>,
    pub(super) args: &'a [Ast],
}

impl Call<'_> {
    pub(super) fn check(&self, names: &Names<'_>) -> Result<Typed, ExprError> {
        let signature = self.find_signature().ok_or_else(|| self.unknown_function(names))?;
        self.require_available(signature, names)?;
        self.require_arity(signature)?;

        let asts: Vec<&Ast> = self.receiver.into_iter().chain(self.args).collect();
        let compiled = check_arguments(signature, &asts, names)?;
        Arguments { asts: &asts, compiled: &compiled, budget: names.budget }
            .validate(signature.function)?;

        Ok(Typed { expr: Expr::Call(signature.function, compiled), ty: signature.returns })
    }

    /// Returns the signatures of all methods if the call has a receiver, or else of all functions.
    fn candidates(&self) -> impl Iterator<Item = &'static Signature> {
        let form = if self.receiver.is_some() { Form::Method } else { Form::Global };
        SIGNATURES.iter().filter(move |signature| [form, Form::Either].contains(&signature.form))
    }

    fn arity(&self) -> usize {
        self.args.len() + usize::from(self.receiver.is_some())
    }

    /// Returns the overload for this number of arguments, or else the first one, for the error.
    fn find_signature(&self) -> Option<&'static Signature> {
        let overloads = || self.candidates().filter(|signature| signature.name == self.name);
        overloads()
            .find(|signature| signature.params.len() == self.arity())
            .or_else(|| overloads().next())
    }

    fn unknown_function(&self, names: &Names<'_>) -> ExprError {
        let name = self.name;
        let noun = if self.receiver.is_some() { "method" } else { "function" };
        let error = ExprError::new(self.name_at.clone(), format!("unknown {noun} `{name}`"));

        // A method may have been called as a function, or the other way around.
        if let Some(signature) = SIGNATURES.iter().find(|signature| signature.name == name) {
            return error.note(format!("write it as `{}`", signature.example));
        }
        if self.receiver.is_none() && resolve_name(name, self.name_at, names).is_ok() {
            return error.note(format!("write `{name}`, without parentheses"));
        }
        if let Some(hint) = function_hint(name) {
            return error.note(hint);
        }

        let mut known: Vec<&str> = self.candidates().map(|signature| signature.name).collect();
        known.dedup();
        with_suggestion(error, name, &known, "known")
    }

    fn require_available(&self, signature: &Signature, names: &Names<'_>) -> Result<(), ExprError> {
        // Valid uses of `each` never get here, because `compile_each` handles them.
        if signature.function == Function::Each {
            let message = "`each` must be the whole value of a `query` parameter or `form` field";
            let error = ExprError::new(self.name_at.clone(), message);
            return Err(error.note("to repeat steps, use `for_each`"));
        }
        if signature.needs_response && !names.response {
            return Err(only_in_checks(self.name_at, self.name).note(CAPTURE_HINT));
        }
        Ok(())
    }

    fn require_arity(&self, signature: &Signature) -> Result<(), ExprError> {
        if self.arity() == signature.params.len() {
            return Ok(());
        }

        // The message counts only the arguments in parentheses.
        let wanted = signature.params.len() - usize::from(self.receiver.is_some());
        let found = self.args.len();
        let plural = if wanted == 1 { "" } else { "s" };
        let message = format!("`{}` takes {wanted} argument{plural}, not {found}", self.name);
        Err(with_example(ExprError::new(self.at.clone(), message), signature))
    }
}

fn check_arguments(
    signature: &Signature,
    asts: &[&Ast],
    names: &Names<'_>,
) -> Result<Vec<Expr>, ExprError> {
    let mut compiled = Vec::with_capacity(asts.len());
    for (position, (ast, wanted)) in asts.iter().zip(signature.params).enumerate() {
        let mut argument = check(ast, names)?;
        if signature.function == Function::TimeFormat && position == 0 {
            argument = time_argument(ast, argument);
        }

        require_type(&ast.at, argument.ty, *wanted)
            .map_err(|error| with_example(error, signature))?;
        compiled.push(argument.expr);
    }
    Ok(compiled)
}

/// Converts the first argument of `time_format` to milliseconds, if it is a date string or a sum
/// such as `x + 7d`.
fn time_argument(ast: &Ast, Typed { expr, ty }: Typed) -> Typed {
    if ty == Ty::Text {
        Typed { expr: Expr::Call(Function::TimeMillis, vec![expr]), ty: Ty::Int }
    } else {
        Typed { expr: operators::as_time(ast, expr), ty }
    }
}

fn with_example(error: ExprError, signature: &Signature) -> ExprError {
    error.note(format!("for example `{}`", signature.example))
}
