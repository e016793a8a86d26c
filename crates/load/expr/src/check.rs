//! Compiles a syntax tree to an expression: resolves names, checks types, and folds constants.

use crate::operators::TimeVariables;
use crate::suggest::Note;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use hyperscale_model::{SplitMix, WorkflowIndex, calendar};

use super::binary::DIGESTS;
use super::escape::escape;
use super::fake;
use super::foreign_functions::equivalent_of;
use super::lex::ExprError;
use super::operators::{self, Operand};
use super::parse::{Ast, AstKind, parse};
use super::pattern::PatternKind;
use super::suggest::{nearest, one_of};
use super::{
    BinaryOp, EvalError, Evaluate, Expr, Function, Piece, Scope, Template, UnaryOp, Value, Var,
};
use hyperscale_plan::expr::functions::{Form, SIGNATURES, Signature, Ty};
use hyperscale_plan::{DataIndex, LocalIndex};

/// Maximum total size of the operands of a folded expression; larger ones are not folded.
const FOLDED_BYTES_MAX: usize = 16 << 10;

/// Limits on a test's constants and patterns, so that a small file cannot expand to a huge plan.
#[derive(Debug)]
pub struct Budget {
    bytes: Cell<usize>,
    /// Patterns that were already checked.
    patterns: RefCell<BTreeMap<PatternKind, BTreeSet<String>>>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { bytes: Cell::new(8 << 20), patterns: RefCell::default() }
    }
}

impl Budget {
    pub(crate) fn take(&self, at: &Range<usize>, bytes: usize) -> Result<(), ExprError> {
        let left = self.bytes.get().checked_sub(bytes);
        self.bytes.set(left.unwrap_or(0));
        left.map(drop).ok_or_else(|| {
            ExprError::new(at.clone(), "the constants of the test have more than 8 MiB of text")
        })
    }

    /// Validates and counts each distinct pattern once. Only the first over the limit fails.
    ///
    /// # Errors
    ///
    /// If the budget is spent, or the pattern is malformed.
    pub fn take_pattern(
        &self,
        at: &Range<usize>,
        kind: PatternKind,
        text: &str,
    ) -> Result<(), ExprError> {
        let mut patterns = self.patterns.borrow_mut();
        let (what, max) = kind.name_and_max();
        let known = patterns.entry(kind).or_default();
        if known.len() > max || !known.insert(text.to_owned()) {
            return Ok(());
        }
        if known.len() > max {
            return Err(ExprError::new(at.clone(), format!("a test can have up to {max} {what}s")));
        }
        kind.check(text).map_err(|error| ExprError::new(at.clone(), error.to_string()))
    }
}

/// The names that are in scope for an expression.
#[derive(Debug, Clone, Copy)]
pub struct Names<'a> {
    /// Constants of the test.
    pub vars: &'a BTreeMap<String, Value>,
    /// Environment variables of the test.
    pub env: &'a BTreeMap<String, String>,
    /// Names that have values only at run time; `None` where a constant is required.
    pub runtime: Option<&'a Runtime>,
    /// Names of data sources and variables, for messages where `runtime` is absent.
    pub declared: &'a BTreeSet<String>,
    /// True in checks, where the fields of the response are in scope.
    pub response: bool,
    /// Remaining budget for constants and patterns.
    pub budget: &'a Budget,
}

/// Names that have values only while a workflow runs.
#[derive(Debug, Default)]
pub struct Runtime {
    /// Names of secrets.
    pub secrets: Vec<String>,
    /// Data sources.
    pub data: Vec<SourceNames>,
    /// Variables of the workflow.
    pub locals: Vec<String>,
    /// The variables that were last set to a time, such as `now`.
    pub times: TimeVariables,
    /// Parameters of the current block, with their positions among the variables.
    pub params: BTreeMap<String, usize>,
    /// Variables published by the workflows that this one waits for.
    pub published: BTreeMap<String, (WorkflowIndex, Vec<String>)>,
    /// Published variables that need no prefix, each with the workflow that publishes it.
    pub shared: BTreeMap<String, WorkflowIndex>,
    /// Workflows that this one does not wait for.
    pub unreachable: Vec<String>,
    /// Variables of all workflows, each with the first one that has it.
    pub elsewhere: BTreeMap<String, String>,
}

impl Runtime {
    /// The position of the variable that a name stands for.
    #[must_use]
    pub fn local(&self, name: &str) -> Option<usize> {
        self.params.get(name).copied().or_else(|| self.locals.iter().position(|it| it == name))
    }
}

impl Names<'_> {
    /// Qualifies a bare name: `email` becomes `users.email`.
    #[must_use]
    pub fn full_name(&self, name: &str) -> Option<String> {
        let is_in = |names: &str, is_there: bool| is_there.then(|| format!("{names}.{name}"));
        let of_run = self.runtime.and_then(|runtime| {
            if runtime.local(name).is_some() || runtime.shared.contains_key(name) {
                return Some(name.to_owned());
            }
            let has =
                |source: &&SourceNames| source.fields.iter().flatten().any(|field| field == name);
            let source = runtime.data.iter().find(has);
            source.map(|source| format!("{}.{name}", source.name))
        });
        let has_secret = |runtime: &Runtime| runtime.secrets.iter().any(|secret| secret == name);
        of_run
            .or_else(|| is_in("vars", self.vars.contains_key(name)))
            .or_else(|| is_in("env", self.env.contains_key(name)))
            .or_else(|| is_in("secrets", self.runtime.is_some_and(has_secret)))
    }
}

/// The name and fields of a data source.
#[derive(Debug)]
pub struct SourceNames {
    /// The name by which expressions refer to it.
    pub name: String,
    /// Its fields, if they are known.
    pub fields: Option<Vec<String>>,
    /// The type of its fields.
    pub ty: Ty,
    /// Whether the name stands for a list of rows instead of one row.
    pub is_batch: bool,
}

/// A compiled expression with its static type.
#[derive(Debug, Clone)]
pub struct Typed {
    /// The expression, with constants folded.
    pub expr: Expr,
    /// The static type of its value.
    pub ty: Ty,
}

/// Compiles a whole text as one expression.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_expr(text: &str, names: &Names<'_>) -> Result<Typed, ExprError> {
    let (ast, _) = parse(text, 0, false)?;
    check(&ast, names)
}

/// Compiles a whole text as a condition, which must have a boolean value.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_condition(text: &str, names: &Names<'_>) -> Result<Expr, ExprError> {
    let (ast, _) = parse(text, 0, false)?;
    let typed = check(&ast, names)?;
    if typed.ty.fits(Ty::Bool) {
        return Ok(typed.expr);
    }
    let message = format!("a condition must be true or false, found {}", typed.ty.description());
    Err(ExprError::new(ast.at, message).note("compare the value, as in `status == 200`"))
}

/// Compiles text with `${…}` placeholders. Adjacent constants become one.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_template(text: &str, names: &Names<'_>) -> Result<Template, ExprError> {
    compile_pieces(text, names, |_, _| false)
}

/// Like [`compile_template`], but keeps a constant as a placeholder if `stays` returns true for the
/// preceding literal text and the constant's text.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_pieces(
    text: &str,
    names: &Names<'_>,
    stays: impl Fn(&str, &str) -> bool,
) -> Result<Template, ExprError> {
    let mut pieces = Vec::new();
    let mut constant = String::new();
    let mut at = 0;
    while let Some(found) = text[at..].find('$') {
        let dollar = at + found;
        constant.push_str(&text[at..dollar]);
        if text[dollar..].starts_with("$${") {
            constant.push_str("${");
            at = dollar + 3;
        } else if text[dollar..].starts_with("${") {
            let (ast, end) = parse(text, dollar + 2, true)?;
            let expr = check(&ast, names)?.expr;
            if let Expr::Literal(value) = &expr {
                names.budget.take(&ast.at, value.weight())?;
            }
            match expr {
                Expr::Literal(value) if !matches!(&value, Value::Text(own) if stays(&constant, own)) =>
                {
                    constant.push_str(&value.to_string());
                }
                expr => {
                    if !constant.is_empty() {
                        pieces.push(Piece::Text(std::mem::take(&mut constant)));
                    }
                    pieces.push(Piece::Placeholder(expr));
                }
            }
            at = end + 1;
        } else {
            constant.push('$');
            at = dollar + 1;
        }
    }
    constant.push_str(&text[at..]);
    if !constant.is_empty() {
        pieces.push(Piece::Text(constant));
    }
    Ok(Template(pieces))
}

/// Compiles text that may be one placeholder as a whole; the value then keeps its type.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_whole(text: &str, names: &Names<'_>) -> Result<Option<Typed>, ExprError> {
    if !text.starts_with("${") {
        return Ok(None);
    }
    let (ast, end) = parse(text, 2, true)?;
    if end + 1 == text.len() { check(&ast, names).map(Some) } else { Ok(None) }
}

/// Compiles text if it is only `${each(list)}`.
///
/// # Errors
///
/// The first error in the list's expression, with its position in the text.
pub fn compile_each(text: &str, names: &Names<'_>) -> Result<Option<Template>, ExprError> {
    let Some(Ok((ast, end))) = text.starts_with("${").then(|| parse(text, 2, true)) else {
        return Ok(None);
    };
    let AstKind::Call { receiver: None, name, args, .. } = &ast.kind else { return Ok(None) };
    let ([list], true) = (&args[..], name == "each" && end + 1 == text.len()) else {
        return Ok(None);
    };
    let typed = check(list, names)?;
    require(&list.at, typed.ty, Ty::List)?;
    Ok(Some(Template(vec![Piece::Placeholder(Expr::Call(Function::Each, vec![typed.expr]))])))
}

/// The scope for constant folding, which has no variables.
struct Nothing(SplitMix);

impl Scope for Nothing {
    fn variable(&self, _: &Var) -> Result<Value, EvalError> {
        Err(EvalError("not known before the test runs".to_owned()))
    }

    fn random(&mut self) -> &mut SplitMix {
        &mut self.0
    }
}

pub(crate) fn fold(
    at: &Range<usize>,
    expr: Expr,
    ty: Ty,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    let is_constant = expr.children().iter().all(|child| matches!(child, Expr::Literal(_)))
        && !matches!(expr, Expr::Literal(_) | Expr::Var(_));
    let is_pure = match &expr {
        Expr::Call(function, _) => {
            SIGNATURES.iter().any(|signature| signature.function == *function && signature.is_pure)
        }
        _ => true,
    };
    let weight: usize = expr
        .children()
        .iter()
        .map(|child| match child {
            Expr::Literal(value) => value.weight(),
            _ => 0,
        })
        .sum();
    if !is_constant || !is_pure || weight > FOLDED_BYTES_MAX {
        return Ok(Typed { expr, ty });
    }
    match expr.eval(&mut Nothing(SplitMix::new(0))) {
        Ok(value) => {
            names.budget.take(at, value.weight())?;
            let ty = if ty == Ty::Any { type_of(&value) } else { ty };
            Ok(Typed { expr: Expr::Literal(value), ty })
        }
        Err(error) => Err(ExprError::new(at.clone(), error.0)),
    }
}

fn type_of(value: &Value) -> Ty {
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

fn boxed(typed: Typed) -> Box<Expr> {
    Box::new(typed.expr)
}

/// Only the value of an operand counts, and workers of earlier releases know `1.5` but not `1.50`.
fn operand(typed: Typed) -> Box<Expr> {
    Box::new(match typed.expr {
        Expr::Literal(Value::Written(number))
            if number.as_str().len() < 16 && !number.is_code() =>
        {
            Expr::Literal(Value::Written(number).plain())
        }
        other => other,
    })
}

pub(crate) fn check(ast: &Ast, names: &Names<'_>) -> Result<Typed, ExprError> {
    let (expr, ty) = match &ast.kind {
        AstKind::Literal(value, ty) => (Expr::Literal(value.clone()), *ty),
        AstKind::Name(name) => return name_of(name, &ast.at, names),
        AstKind::Member(of, name, name_at) => return member(ast, of, name, name_at, names),
        AstKind::Index(of, index) => {
            let (of_typed, index_typed) = (check(of, names)?, check(index, names)?);
            if index_typed.ty == Ty::Int {
                refuse_row_number(of, names)?;
            }
            match of_typed.ty {
                Ty::Any => {}
                Ty::List => require(&index.at, index_typed.ty, Ty::Int)?,
                Ty::Map => require(&index.at, index_typed.ty, Ty::Text)?,
                other => {
                    let message = format!("{} has no elements", other.description());
                    return Err(ExprError::new(of.at.clone(), message));
                }
            }
            (Expr::Index(boxed(of_typed), boxed(index_typed)), Ty::Any)
        }
        AstKind::Unary(op, operand) => {
            let typed = check(operand, names)?;
            let ty = match op {
                UnaryOp::Not => {
                    require(&operand.at, typed.ty, Ty::Bool)?;
                    Ty::Bool
                }
                UnaryOp::Negate => {
                    if !typed.ty.is_number() {
                        require(&operand.at, typed.ty, Ty::Float)?;
                    }
                    typed.ty
                }
            };
            (Expr::Unary(*op, boxed(typed)), ty)
        }
        AstKind::Binary(op, left, right) => {
            let (l, r) = (check(left, names)?, check(right, names)?);
            let no_times = TimeVariables::default();
            let call = operators::as_call(
                *op,
                Operand { ast: left, expr: &l.expr, ty: l.ty },
                Operand { ast: right, expr: &r.expr, ty: r.ty },
                names.runtime.map_or(&no_times, |runtime| &runtime.times),
            );
            match call {
                Some(call) => call,
                None => {
                    let ty = binary_type(*op, (left, &l), (right, &r))?;
                    (Expr::Binary(*op, operand(l), operand(r)), ty)
                }
            }
        }
        AstKind::InRange(value, low, high) => {
            let (v, l, h) = (check(value, names)?, check(low, names)?, check(high, names)?);
            binary_type(BinaryOp::GreaterEqual, (value, &v), (low, &l))?;
            binary_type(BinaryOp::LessEqual, (value, &v), (high, &h))?;
            (Expr::InRange(boxed(v), operand(l), operand(h)), Ty::Bool)
        }
        AstKind::Conditional(condition, then, otherwise) => {
            let c = check(condition, names)?;
            require(&condition.at, c.ty, Ty::Bool)?;
            let (t, o) = (check(then, names)?, check(otherwise, names)?);
            let ty = if t.ty == o.ty { t.ty } else { Ty::Any };
            (Expr::Conditional(boxed(c), boxed(t), boxed(o)), ty)
        }
        AstKind::List(items) => {
            let items: Result<Vec<Expr>, ExprError> =
                items.iter().map(|item| Ok(check(item, names)?.expr)).collect();
            (Expr::List(items?), Ty::List)
        }
        AstKind::Map(entries) => {
            let entries: Result<Vec<_>, ExprError> = entries
                .iter()
                .map(|(key, value)| Ok((key.clone(), check(value, names)?.expr)))
                .collect();
            (Expr::Map(entries?), Ty::Map)
        }
        AstKind::Call { receiver, name, name_at, args } => {
            let receiver = receiver.as_deref();
            return function(ast, receiver, (name, name_at), args, names);
        }
    };
    fold(&ast.at, expr, ty, names)
}

fn require(at: &Range<usize>, found: Ty, wanted: Ty) -> Result<(), ExprError> {
    if found.fits(wanted) {
        return Ok(());
    }
    let message = format!("expected {}, found {}", wanted.description(), found.description());
    Err(ExprError::new(at.clone(), message))
}

fn is_zero(typed: &Typed) -> bool {
    matches!(&typed.expr, Expr::Literal(Value::Int(0)))
}

fn binary_type(
    op: BinaryOp,
    (left_ast, left): (&Ast, &Typed),
    (right_ast, right): (&Ast, &Typed),
) -> Result<Ty, ExprError> {
    let whole = left_ast.at.start..right_ast.at.end;
    let (l, r) = (left.ty, right.ty);
    let is_either_any = l == Ty::Any || r == Ty::Any;
    // A bare number where a unit belongs.
    let lacks_unit = |bare: (&Ast, &Typed), other: Ty| {
        let form = if other == Ty::Duration { "`500ms` or `2s`" } else { "`512B` or `1KiB`" };
        let is_bare = matches!(bare.1.ty, Ty::Int | Ty::Float)
            && matches!(other, Ty::Duration | Ty::Bytes)
            && !is_zero(bare.1);
        is_bare.then(|| {
            ExprError::new(
                bare.0.at.clone(),
                format!("the number needs a unit: it is compared with {}", other.description()),
            )
            .note(format!("write {form}"))
        })
    };
    let comparable = |a: Ty, b: Ty| {
        (a.is_number() && b.is_number())
            || a == b
            || (is_zero(left) && matches!(b, Ty::Duration | Ty::Bytes))
            || (is_zero(right) && matches!(a, Ty::Duration | Ty::Bytes))
    };
    let mismatch = |verb: &str| {
        ExprError::new(whole.clone(), format!("{} {verb} {}", l.description(), r.description()))
    };
    match op {
        BinaryOp::And | BinaryOp::Or => {
            require(&left_ast.at, l, Ty::Bool)?;
            require(&right_ast.at, r, Ty::Bool)?;
            Ok(Ty::Bool)
        }
        BinaryOp::In => {
            if !matches!(r, Ty::Any | Ty::List | Ty::Map) {
                return Err(ExprError::new(
                    right_ast.at.clone(),
                    format!("`in` requires a list, a map or a range, found {}", r.description()),
                )
                .note("write `status in [200, 204]` or `status in 200..299`"));
            }
            Ok(Ty::Bool)
        }
        BinaryOp::Equal
        | BinaryOp::NotEqual
        | BinaryOp::Less
        | BinaryOp::LessEqual
        | BinaryOp::Greater
        | BinaryOp::GreaterEqual => {
            if let Some(error) =
                lacks_unit((right_ast, right), l).or_else(|| lacks_unit((left_ast, left), r))
            {
                return Err(error);
            }
            let is_equality = matches!(op, BinaryOp::Equal | BinaryOp::NotEqual);
            let is_null = is_equality && (l == Ty::Null || r == Ty::Null);
            if !is_equality {
                for (ast, ty) in [(left_ast, l), (right_ast, r)] {
                    if matches!(ty, Ty::Null | Ty::Bool | Ty::Binary | Ty::List | Ty::Map) {
                        let message = format!("{} cannot be ordered", ty.description());
                        return Err(ExprError::new(ast.at.clone(), message));
                    }
                }
            }
            let is_code = |typed: &Typed| matches!(&typed.expr, Expr::Literal(Value::Written(number)) if number.is_code());
            let is_code_and_text =
                (is_code(left) && r == Ty::Text) || (is_code(right) && l == Ty::Text);
            if is_either_any || is_null || comparable(l, r) || (is_equality && is_code_and_text) {
                return Ok(Ty::Bool);
            }
            Err(mismatch("cannot be compared with"))
        }
        BinaryOp::Add | BinaryOp::Subtract if (l, r) == (Ty::Int, Ty::Duration) => {
            let verb =
                if op == BinaryOp::Add { "cannot be added to" } else { "cannot be combined with" };
            Err(mismatch(verb).note(
                "for a timestamp, write `time_millis(x) + 1h`, or `(now + 1h) / 1000` for seconds",
            ))
        }
        BinaryOp::Add => match (l, r) {
            _ if is_either_any => Ok(Ty::Any),
            (Ty::Int, Ty::Int) => Ok(Ty::Int),
            _ if l.is_number() && r.is_number() => Ok(Ty::Float),
            (Ty::Text, Ty::Text) => Ok(Ty::Text),
            (Ty::List, Ty::List) | (Ty::Binary, Ty::Binary) => Ok(l),
            (Ty::Duration, Ty::Duration) | (Ty::Bytes, Ty::Bytes) => Ok(l),
            _ if l == Ty::Text || r == Ty::Text => {
                Err(mismatch("cannot be added to").note("convert values to text with `string(x)`"))
            }
            _ => Err(mismatch("cannot be added to")),
        },
        BinaryOp::Subtract | BinaryOp::Multiply | BinaryOp::Divide | BinaryOp::Remainder => {
            match (l, r) {
                _ if is_either_any => Ok(Ty::Any),
                (Ty::Int, Ty::Int) => Ok(Ty::Int),
                _ if l.is_number() && r.is_number() => Ok(Ty::Float),
                (Ty::Duration, Ty::Duration) | (Ty::Bytes, Ty::Bytes) => match op {
                    BinaryOp::Subtract => Ok(l),
                    BinaryOp::Divide => Ok(Ty::Float),
                    _ => Err(mismatch("cannot be combined with")),
                },
                (Ty::Duration | Ty::Bytes, Ty::Int | Ty::Float) if op != BinaryOp::Subtract => {
                    Ok(l)
                }
                (Ty::Int | Ty::Float, Ty::Duration | Ty::Bytes) if op == BinaryOp::Multiply => {
                    Ok(r)
                }
                _ => Err(mismatch("cannot be combined with")),
            }
        }
    }
}

const NAMESPACES: [&str; 5] = ["vars", "env", "secrets", "vu", "run"];
const RESPONSE_NAMES: [&str; 5] = ["status", "latency", "first_byte", "size", "body"];
const PLAIN_NAMES: [&str; 2] = ["datacenter", "now"];

/// Names that captures, data sources and workflows must not take.
pub fn is_reserved(name: &str) -> bool {
    NAMESPACES.contains(&name)
        || RESPONSE_NAMES.contains(&name)
        || PLAIN_NAMES.contains(&name)
        || ["in", "true", "false", "null"].contains(&name)
}

fn late(at: &Range<usize>, name: &str) -> ExprError {
    ExprError::new(at.clone(), format!("`{name}` is not known before the test runs"))
        .note("use only `env` and `vars` here")
}

fn name_of(name: &str, at: &Range<usize>, names: &Names<'_>) -> Result<Typed, ExprError> {
    let var = |var: Var, ty: Ty| Ok(Typed { expr: Expr::Var(var), ty });
    let index = |at: usize| u16::try_from(at).unwrap_or(u16::MAX);
    if names.response {
        let found = match name {
            "status" => Some((Var::Status, Ty::Int)),
            "latency" => Some((Var::Latency, Ty::Duration)),
            "first_byte" => Some((Var::FirstByte, Ty::Duration)),
            "size" => Some((Var::Size, Ty::Bytes)),
            "body" => Some((Var::Body, Ty::Text)),
            _ => None,
        };
        if let Some((found, ty)) = found {
            return var(found, ty);
        }
    }
    if let Some(runtime) = names.runtime {
        match name {
            "datacenter" => return var(Var::Datacenter, Ty::Text),
            "now" => return var(Var::Now, Ty::Int),
            _ => {}
        }
        if let Some(at) = runtime.local(name) {
            return var(Var::Local(LocalIndex(index(at))), Ty::Any);
        }
        if let Some(publisher) = runtime.shared.get(name) {
            return var(Var::Published(*publisher, name.to_owned()), Ty::Any);
        }
        if let Some(at) = runtime.data.iter().position(|source| source.name == name) {
            let ty = if runtime.data[at].is_batch { Ty::List } else { Ty::Any };
            return var(Var::Row(DataIndex(index(at))), ty);
        }
    } else if PLAIN_NAMES.contains(&name) || names.declared.contains(name) {
        return Err(late(at, name));
    }
    if NAMESPACES.contains(&name) {
        return Err(ExprError::new(at.clone(), format!("`{name}` is not a value"))
            .note(format!("specify a field: `{name}.…`")));
    }
    if RESPONSE_NAMES.contains(&name) {
        let note = match name {
            "status" => "keep it with `capture: { code: { status: true } }`, and use `code`",
            _ => "use `capture` to keep values of the response for later steps",
        };
        return Err(
            ExprError::new(at.clone(), format!("`{name}` is available only in `check`")).note(note)
        );
    }
    if let Some(runtime) = names.runtime {
        if runtime.published.contains_key(name) {
            return Err(ExprError::new(at.clone(), format!("`{name}` is a workflow, not a value"))
                .note(format!("specify a published value: `{name}.…`")));
        }
        if runtime.unreachable.iter().any(|other| other == name) {
            return Err(not_awaited(at, name));
        }
    }
    // Not reserved: tests have their own variables of this name.
    if name == "url" && names.response {
        return var(Var::Url, Ty::Text);
    }
    Err(unknown(name, at, names))
}

fn not_awaited(at: &Range<usize>, name: &str) -> ExprError {
    ExprError::new(at.clone(), format!("this workflow does not wait for the workflow `{name}`"))
        .note(format!("add `after: [ {name} ]`"))
}

/// Names from other languages and tools, each with its equivalent here.
const OF_OTHERS: &[(&[&str], &str)] = &[
    (&["True"], "true"),
    (&["False"], "false"),
    (&["None", "nil", "undefined", "NULL"], "null"),
    (&["__VU"], "vu.id"),
    (&["__ITER", "iteration"], "vu.iteration"),
    (&["timestamp"], "now"),
];
/// Like [`OF_OTHERS`], for fields of responses.
const OF_RESPONSES: &[(&[&str], &str)] = &[
    (&["headers"], "header(\"content-type\")"),
    (&["duration", "response_time", "elapsed", "time"], "latency"),
    (&["status_code", "code"], "status"),
    (&["response", "res", "resp"], "status`, `body`, `header(…)` or `json(…)"),
];

/// Functions of other languages and tools, each with the way to do the same here.
const FUNCTION_HINTS: &[(&[&str], &str)] = &[
    (&["remove", "delete", "del", "omit", "unset"], "write `doc.without(\"id\")`"),
    (&["put", "set", "with", "assign"], "write `doc + { count: 2 }`, or `set: { doc.count: 2 }`"),
    (&["push", "append", "concat"], "write `list + [item]`"),
    (&["date", "time", "timestamp", "parse_date", "parse_time"], "write `time_millis(date)`"),
    (
        &["__timeShift", "date_add", "plusDays", "strftime", "toISOString"],
        "write `time_format(now + 7d, \"%FT%TZ\")`",
    ),
    (&["raw"], "`raw(x)` must be a whole placeholder of a `template` file"),
];

/// A hint for an unknown name that has an equivalent here.
fn instead_of(name: &str, names: &Names<'_>) -> Option<String> {
    let find = |table: &[(&[&str], &'static str)]| {
        table.iter().find(|(of, _)| of.contains(&name)).map(|(_, instead)| *instead)
    };
    let function = || {
        let fits = |s: &&Signature| s.form != Form::Method && names.response >= s.needs_response;
        SIGNATURES.iter().filter(fits).find(|s| s.name == name).map(|s| s.example)
    };
    let of_response = || find(OF_RESPONSES).filter(|_| names.response);
    let other = || of_response().or_else(|| find(OF_OTHERS)).or_else(function);
    let instead = names.full_name(name).or_else(|| other().map(str::to_owned));
    if let Some(instead) = instead {
        return Some(format!("write `{instead}`"));
    }
    // JMeter calls functions without parentheses too, as in `${__threadNum}`.
    if let Some(equivalent) = name.strip_prefix("__").and_then(equivalent_of) {
        return Some(format!("write `{equivalent}`"));
    }
    let is_shouted = name.len() > 2 && !name.contains(char::is_lowercase);
    if is_shouted && names.runtime.is_none_or(|runtime| !runtime.elsewhere.contains_key(name)) {
        return Some(format!(
            "for an environment variable, write `env.{name}` and declare it under `env`"
        ));
    }
    let runtime = names.runtime?;
    if let Some(source) = runtime.data.first().filter(|_| name == "data") {
        return Some(format!("write the name of the data source, as in `{}.…`", source.name));
    }
    let workflow = runtime.elsewhere.get(name)?;
    Some(format!(
        "the workflow `{workflow}` sets it: add `publish: [ {name} ]` there and `after: [ {workflow} ]` \
         here, then write `{workflow}.{name}`"
    ))
}

/// A data source is one row here, so `users[0]` would fail in each iteration.
fn refuse_row_number(of: &Ast, names: &Names<'_>) -> Result<(), ExprError> {
    let (AstKind::Name(name), Some(runtime)) = (&of.kind, names.runtime) else { return Ok(()) };
    let source = runtime.data.iter().find(|source| source.name == *name && !source.is_batch);
    let Some(field) = source.and_then(|source| source.fields.as_ref()?.first()) else {
        return Ok(());
    };
    Err(ExprError::new(of.at.clone(), format!("`{name}` is a single row: each iteration gets one"))
        .note(format!("write fields without an index, as in `{name}.{field}`")))
}

fn unknown(name: &str, at: &Range<usize>, names: &Names<'_>) -> ExprError {
    if let Some(instead) = instead_of(name, names) {
        return ExprError::new(at.clone(), format!("unknown name `{name}`")).note(instead);
    }
    let mut known: Vec<&str> = NAMESPACES.to_vec();
    if let Some(runtime) = names.runtime {
        known.extend(PLAIN_NAMES);
        // The variables that hold parameters have a dot in their names.
        let locals = runtime.locals.iter().filter(|name| !name.contains('.'));
        known.extend(runtime.params.keys().chain(locals).map(String::as_str));
        known.extend(runtime.data.iter().map(|source| source.name.as_str()));
        known.extend(runtime.shared.keys().chain(runtime.published.keys()).map(String::as_str));
    }
    if names.response {
        known.extend(RESPONSE_NAMES);
    }
    suggest(
        ExprError::new(at.clone(), format!("unknown name `{name}`")),
        name,
        &known,
        "available names",
    )
}

fn suggest(error: ExprError, name: &str, known: &[&str], what: &str) -> ExprError {
    match nearest(name, known.iter().copied()) {
        Some(near) => error.note(Note::meant(near)),
        None if known.is_empty() => error,
        None => error.note(format!("{what}: {}", one_of(known.iter().copied()))),
    }
}

fn member(
    ast: &Ast,
    of: &Ast,
    name: &str,
    name_at: &Range<usize>,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    let is_json = matches!(&of.kind, AstKind::Call { receiver: None, name, .. } if name == "json");
    if is_json && ["length", "size"].contains(&name) {
        return Err(ExprError::new(name_at.clone(), format!("a list has no field `{name}`")).note(
            "write `.size()`; fields of an object belong into the path: `json(\"$.box.length\")`",
        ));
    }
    let AstKind::Name(space) = &of.kind else {
        return field(ast, check(of, names)?, (name, name_at), Ty::Any, names);
    };
    let is_local =
        names.runtime.is_some_and(|r| r.local(space).is_some() || r.shared.contains_key(space));
    let missing = |what: &str, known: &[&str], fix: &str| {
        let error = ExprError::new(name_at.clone(), format!("unknown {what} `{name}`"));
        let error = suggest(error, name, known, "known");
        if fix.is_empty() { error } else { error.note(fix) }
    };
    if is_local {
        return field(ast, check(of, names)?, (name, name_at), Ty::Any, names);
    }
    fn known_keys(keys: Vec<&String>) -> Vec<&str> {
        keys.into_iter().map(String::as_str).collect()
    }
    match space.as_str() {
        "vars" => match names.vars.get(name) {
            Some(value) => Ok(Typed { expr: Expr::Literal(value.clone()), ty: type_of(value) }),
            None => Err(missing("variable", &known_keys(names.vars.keys().collect()), "")),
        },
        "env" => match names.env.get(name) {
            Some(value) => Ok(Typed { expr: Expr::Literal(Value::text(value)), ty: Ty::Text }),
            None => Err(missing(
                "environment variable",
                &known_keys(names.env.keys().collect()),
                "declare environment variables under `env`",
            )),
        },
        "secrets" => {
            let Some(runtime) = names.runtime else { return Err(late(&ast.at, "secrets")) };
            match runtime.secrets.iter().position(|secret| secret == name) {
                Some(at) => {
                    let var = Var::Secret(u16::try_from(at).unwrap_or(u16::MAX));
                    Ok(Typed { expr: Expr::Var(var), ty: Ty::Text })
                }
                None => Err(missing(
                    "secret",
                    &known_keys(runtime.secrets.iter().collect()),
                    "declare secrets under `secrets`",
                )),
            }
        }
        "vu" | "run" => {
            if names.runtime.is_none() {
                return Err(late(&ast.at, &format!("{space}.{name}")));
            }
            let (var, ty) = match (space.as_str(), name) {
                ("vu", "id") => (Var::VuId, Ty::Int),
                ("vu", "iteration") => (Var::VuIteration, Ty::Int),
                ("run", "id") => (Var::RunId, Ty::Text),
                ("vu", _) => return Err(missing("field", &["id", "iteration"], "")),
                _ => return Err(missing("field", &["id"], "")),
            };
            Ok(Typed { expr: Expr::Var(var), ty })
        }
        _ => {
            let Some(runtime) = names.runtime else {
                return field(ast, check(of, names)?, (name, name_at), Ty::Any, names);
            };
            if let Some((workflow, published)) = runtime.published.get(space) {
                if !published.iter().any(|known| known == name) {
                    let known: Vec<&str> = published.iter().map(String::as_str).collect();
                    let fix = format!("declare published values under `publish` of `{space}`");
                    return Err(missing("published value", &known, &fix));
                }
                let var = Var::Published(*workflow, name.to_owned());
                return Ok(Typed { expr: Expr::Var(var), ty: Ty::Any });
            }
            if runtime.unreachable.iter().any(|other| other == space)
                && !runtime.data.iter().any(|source| source.name == *space)
            {
                return Err(not_awaited(&of.at, space));
            }
            let source = runtime.data.iter().find(|source| source.name == *space);
            if source.is_some_and(|source| source.is_batch) {
                let message = format!("`{space}` is a list of rows, because it has `batch`");
                let note = format!("write `{space}[0].{name}`, or loop over it with `for_each`");
                return Err(ExprError::new(name_at.clone(), message).note(note));
            }
            if let Some(SourceNames { fields: Some(fields), .. }) = source
                && !fields.iter().any(|known| known == name)
            {
                let known: Vec<&str> = fields.iter().map(String::as_str).collect();
                let error =
                    ExprError::new(name_at.clone(), format!("`{space}` has no field `{name}`"));
                let is_cut = |field: &&&str| {
                    let rest = field.strip_prefix(name).unwrap_or_default();
                    rest.starts_with(|c: char| !c.is_alphanumeric() && c != '_')
                };
                return Err(match known.iter().find(is_cut) {
                    Some(field) => error.note(format!("write `{space}[\"{field}\"]`")),
                    None => suggest(error, name, &known, "known"),
                });
            }
            let ty = source.map_or(Ty::Any, |source| source.ty);
            field(ast, check(of, names)?, (name, name_at), ty, names)
        }
    }
}

fn field(
    ast: &Ast,
    of: Typed,
    (name, name_at): (&str, &Range<usize>),
    ty: Ty,
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    if !matches!(of.ty, Ty::Any | Ty::Map) {
        let error = ExprError::new(
            name_at.clone(),
            format!("{} has no field `{name}`", of.ty.description()),
        );
        let method = if name == "length" { "size" } else { name };
        let is_method = SIGNATURES.iter().any(|s| s.name == method && s.form != Form::Global);
        return Err(if is_method { error.note(format!("write `.{method}()`")) } else { error });
    }
    fold(&ast.at, Expr::Member(boxed(of), name.to_owned()), ty, names)
}

fn function(
    ast: &Ast,
    receiver: Option<&Ast>,
    (name, name_at): (&str, &Range<usize>),
    args: &[Ast],
    names: &Names<'_>,
) -> Result<Typed, ExprError> {
    let wanted = if receiver.is_some() { Form::Method } else { Form::Global };
    let fits = |signature: &&Signature| signature.form == wanted || signature.form == Form::Either;
    let overloads = || SIGNATURES.iter().filter(fits).filter(move |s| s.name == name);
    let arity = args.len() + usize::from(receiver.is_some());
    let found = overloads().find(|s| s.params.len() == arity).or_else(|| overloads().next());
    let Some(signature) = found else {
        let what = if receiver.is_some() { "method" } else { "function" };
        let mut known: Vec<&str> = SIGNATURES.iter().filter(fits).map(|s| s.name).collect();
        known.dedup();
        let error = ExprError::new(name_at.clone(), format!("unknown {what} `{name}`"));
        let is_value = receiver.is_none() && name_of(name, name_at, names).is_ok();
        return Err(match SIGNATURES.iter().find(|s| s.name == name) {
            Some(other) => error.note(format!("write it as `{}`", other.example)),
            None if is_value => error.note(format!("write `{name}`, without parentheses")),
            None => match FUNCTION_HINTS.iter().find(|(others, _)| others.contains(&name)) {
                Some((_, hint)) => error.note(*hint),
                None => match equivalent_of(name) {
                    Some(equivalent) => error.note(format!("write `{equivalent}`")),
                    None => suggest(error, name, &known, "known"),
                },
            },
        });
    };
    if signature.function == Function::Each {
        let message = "`each` must be the whole value of a `query` parameter or `form` field";
        return Err(
            ExprError::new(name_at.clone(), message).note("to repeat steps, use `for_each`")
        );
    }
    if signature.needs_response && !names.response {
        return Err(ExprError::new(
            name_at.clone(),
            format!("`{name}` is available only in `check`"),
        )
        .note("use `capture` to keep values of the response for later steps"));
    }
    let all: Vec<&Ast> = receiver.into_iter().chain(args).collect();
    if all.len() != signature.params.len() {
        let own = usize::from(receiver.is_some());
        let (wanted, found) = (signature.params.len() - own, args.len());
        let plural = if wanted == 1 { "" } else { "s" };
        let message = format!("`{name}` takes {wanted} argument{plural}, not {found}");
        return Err(ExprError::new(ast.at.clone(), message)
            .note(format!("for example `{}`", signature.example)));
    }
    let mut compiled: Vec<Expr> = Vec::with_capacity(all.len());
    for (arg, wanted) in all.iter().zip(signature.params) {
        let mut typed = check(arg, names)?;
        if signature.function == Function::TimeFormat && compiled.is_empty() {
            typed = match typed.ty {
                Ty::Text => {
                    Typed { expr: Expr::Call(Function::TimeMillis, vec![typed.expr]), ty: Ty::Int }
                }
                ty => Typed { expr: operators::as_time(arg, typed.expr), ty },
            };
        }
        require(&arg.at, typed.ty, *wanted)
            .map_err(|e| e.note(format!("for example `{}`", signature.example)))?;
        compiled.push(typed.expr);
    }
    check_constants(signature.function, &all, &compiled, names)?;
    fold(&ast.at, Expr::Call(signature.function, compiled), signature.returns, names)
}

/// Returns false for an empty alphabet, and for one with a range, which would be taken literally.
fn is_spelled_out(alphabet: &str) -> bool {
    let ranges = ["a-z", "A-Z", "a-f", "A-F", "0-9", "1-9"];
    !alphabet.is_empty() && !ranges.into_iter().any(|range| alphabet.contains(range))
}

/// Validates constant arguments at compile time, such as patterns and algorithm names.
fn check_constants(
    function: Function,
    asts: &[&Ast],
    args: &[Expr],
    names: &Names<'_>,
) -> Result<(), ExprError> {
    let text = |at: usize| match args.get(at) {
        Some(Expr::Literal(Value::Text(text))) => Some(&**text),
        _ => None,
    };
    let number = |at: usize| match args.get(at) {
        Some(Expr::Literal(Value::Int(number))) => Some(*number),
        _ => None,
    };
    let refused = |at: usize, message: String| Err(ExprError::new(asts[at].at.clone(), message));
    let constant = |kind: PatternKind| match text(0) {
        Some(pattern) => names.budget.take_pattern(&asts[0].at, kind, pattern),
        None => refused(0, format!("the {} must be constant text", kind.name_and_max().0)),
    };
    let regex = || {
        text(1).map_or(Ok(()), |it| names.budget.take_pattern(&asts[1].at, PatternKind::Regex, it))
    };
    match function {
        Function::Json | Function::JsonHas => constant(PatternKind::Json),
        Function::JsonMatches => constant(PatternKind::Json).and_then(|()| regex()),
        Function::Sequence if text(0).is_none() => {
            refused(0, "the name of a sequence must be constant text".to_owned())
        }
        Function::Row | Function::Rows if !matches!(args.first(), Some(Expr::Var(Var::Row(_)))) => {
            refused(0, "expected the name of a data source".to_owned())
        }
        Function::Css | Function::CssAll => constant(PatternKind::Css),
        Function::Xpath | Function::XpathAll => constant(PatternKind::XPath),
        Function::Matches | Function::Groups | Function::ReplaceMatches => regex(),
        Function::Hash | Function::Hmac | Function::HashBytes | Function::HmacBytes => {
            match text(0) {
                Some(name) if !DIGESTS.contains(&name) => {
                    refused(0, format!("unknown hash algorithm `{name}`"))
                        .map_err(|error| error.note(format!("known: {}", one_of(DIGESTS))))
                }
                _ => Ok(()),
            }
        }
        Function::Fake => match text(0) {
            Some(kind) if !fake::KINDS.contains(&kind) => {
                refused(0, format!("unknown kind of fake data `{kind}`"))
                    .map_err(|error| error.note(format!("known: {}", fake::KINDS.join(", "))))
            }
            _ => Ok(()),
        },
        Function::TimeFormat => match text(1).and_then(calendar::unknown_directive) {
            Some(unknown) => refused(1, format!("unknown format directive `%{unknown}`"))
                .map_err(|error| error.note("known: %Y %m %d %H %M %S %L %s %j %a %b %F %T %%")),
            None => Ok(()),
        },
        Function::TimeParse if text(1).is_some_and(|format| !format.contains('%')) => {
            refused(1, "write the format with directives, as in `%d.%m.%Y %H:%M`".to_owned())
        }
        Function::Escape => match text(1).map(|syntax| escape("", syntax)) {
            Some(Err(EvalError(message))) => refused(1, message),
            Some(Ok(_)) => Ok(()),
            None => refused(1, "the syntax must be constant text".to_owned()),
        },
        Function::RandomInt => match (number(0), number(1)) {
            (Some(low), Some(high)) if low > high => {
                refused(0, format!("{low} is more than {high}"))
            }
            _ => Ok(()),
        },
        Function::RandomStringFrom if text(1).is_some_and(|alphabet| !is_spelled_out(alphabet)) => {
            refused(1, "list each character of the alphabet, as in `\"ABCDEF\"`".to_owned())
        }
        Function::RandomString | Function::RandomStringFrom => match number(0) {
            Some(count) if !(0..=1 << 16).contains(&count) => {
                refused(0, "the length must be from 0 to 65536".to_owned())
            }
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}
