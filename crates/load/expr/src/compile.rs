//! The entry points that compile a string from a test file to an expression or a template.

use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{Expr, Function, Piece, Template, Value};

use crate::check::{Typed, check, require_type};
use crate::expr_error::ExprError;
use crate::names::Names;
use crate::parse::{AstKind, Placeholder, parse_expression, parse_placeholder};

/// Compiles a whole text as one expression.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_expr(text: &str, names: &Names<'_>) -> Result<Typed, ExprError> {
    check(&parse_expression(text)?, names)
}

/// Compiles a whole text as a condition, which must have a boolean value.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_condition(text: &str, names: &Names<'_>) -> Result<Expr, ExprError> {
    let ast = parse_expression(text)?;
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

/// Like [`compile_template`], but lets a constant string remain a placeholder, so that it can be
/// escaped at run time. `keeps_placeholder` receives the preceding literal text and the constant.
/// URLs need this for a constant with a character such as `#` in their path or query.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_pieces(
    text: &str,
    names: &Names<'_>,
    keeps_placeholder: impl Fn(&str, &str) -> bool,
) -> Result<Template, ExprError> {
    let mut builder = TemplateBuilder::default();
    let mut position = 0;

    while let Some(offset) = text[position..].find('$') {
        let dollar = position + offset;
        builder.pending_text.push_str(&text[position..dollar]);

        if text[dollar..].starts_with("$${") {
            // A doubled dollar sign escapes the start of a placeholder.
            builder.pending_text.push_str("${");
            position = dollar + "$${".len();
        } else if text[dollar..].starts_with("${") {
            let Placeholder { ast, end } = parse_placeholder(text, dollar)?;
            // `check` also evaluates a constant expression to a literal, whose size counts against
            // a limit for the whole test.
            let expr = check(&ast, names)?.expr;
            if let Expr::Literal(value) = &expr {
                names.budget.take(&ast.at, value.weight())?;
            }
            builder.push_expr(expr, &keeps_placeholder);
            position = end;
        } else {
            builder.pending_text.push('$');
            position = dollar + 1;
        }
    }

    builder.pending_text.push_str(&text[position..]);
    builder.flush_text();
    Ok(Template(builder.pieces))
}

/// Compiles text that consists of one placeholder, whose value then keeps its type instead of
/// becoming a string. Returns `None` for any other text.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_single_placeholder(
    text: &str,
    names: &Names<'_>,
) -> Result<Option<Typed>, ExprError> {
    if !text.starts_with("${") {
        return Ok(None);
    }
    let Placeholder { ast, end } = parse_placeholder(text, 0)?;
    if end == text.len() { check(&ast, names).map(Some) } else { Ok(None) }
}

/// Compiles `${each(list)}`, which repeats a query parameter or a form field. Returns `None` for
/// any other text, including text with a syntax error.
///
/// # Errors
///
/// The first error in the list's expression, with its position in the text.
pub fn compile_each(text: &str, names: &Names<'_>) -> Result<Option<Template>, ExprError> {
    if !text.starts_with("${") {
        return Ok(None);
    }
    let Ok(Placeholder { ast, end }) = parse_placeholder(text, 0) else { return Ok(None) };
    let AstKind::Call { receiver: None, name, args, .. } = &ast.kind else { return Ok(None) };
    let [list] = &args[..] else { return Ok(None) };
    if name != "each" || end != text.len() {
        return Ok(None);
    }

    let typed = check(list, names)?;
    require_type(&list.at, typed.ty, Ty::List)?;
    Ok(Some(Template(vec![Piece::Placeholder(Expr::Call(Function::Each, vec![typed.expr]))])))
}

/// Collects the pieces of a template, and merges adjacent text and constants.
#[derive(Default)]
struct TemplateBuilder {
    pieces: Vec<Piece>,
    /// The literal text since the last placeholder.
    pending_text: String,
}

impl TemplateBuilder {
    fn push_expr(&mut self, expr: Expr, keeps_placeholder: &dyn Fn(&str, &str) -> bool) {
        match &expr {
            Expr::Literal(Value::Text(text)) if keeps_placeholder(&self.pending_text, text) => {
                self.push_placeholder(expr);
            }
            Expr::Literal(value) => self.pending_text.push_str(&value.to_string()),
            _ => self.push_placeholder(expr),
        }
    }

    fn push_placeholder(&mut self, expr: Expr) {
        self.flush_text();
        self.pieces.push(Piece::Placeholder(expr));
    }

    fn flush_text(&mut self) {
        if !self.pending_text.is_empty() {
            self.pieces.push(Piece::Text(std::mem::take(&mut self.pending_text)));
        }
    }
}
