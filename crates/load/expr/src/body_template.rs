//! Compiles the text of a body file to a template that escapes each value for its place.

use std::ops::Range;

use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{Expr, Function, Piece, Template, Value, Var};
use serde::de::IgnoredAny;

use crate::budget::Budget;
use crate::check::{check, fold};
use crate::expr_error::ExprError;
use crate::names::Names;
use crate::parse::{Ast, AstKind, Placeholder, parse_placeholder};

/// The number of `${` that are examined in a file that is not a template.
const CANDIDATES_MAX: usize = 100;

/// The syntax of a body, which decides how values are escaped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodySyntax {
    /// JSON, or a sequence of JSON documents.
    Json,
    /// XML or HTML.
    Xml,
    /// A URL-encoded form.
    Form,
    /// Any other text, into which values are inserted unchanged.
    Text,
}

/// A compiled body file.
#[derive(Debug, Default)]
pub struct BodyTemplate {
    /// Renders the body.
    pub template: Template,
    /// The places that probably do not send what their author meant.
    pub warnings: Vec<ExprError>,
}

/// Compiles a body with `${…}` placeholders.
///
/// # Errors
///
/// The first error, with its position in the text.
pub fn compile_body(
    text: &str,
    syntax: BodySyntax,
    names: &Names<'_>,
) -> Result<BodyTemplate, ExprError> {
    let mut compiler = BodyCompiler {
        body: BodyTemplate::default(),
        place: Place::at_start(syntax),
        sample: (syntax == BodySyntax::Json).then(|| text.to_owned()),
    };

    let mut done = 0;
    while let Some(offset) = text[done..].find("${") {
        let start = done + offset;
        compiler.push_source(&text[done..start]);
        if text[done..start].ends_with('$') {
            // `$${` stands for a literal `${`, so only the second `$` is dropped.
            done = start + 1;
            continue;
        }

        // `end` is the offset in `text` after the closing brace.
        let Placeholder { ast, end } = parse_placeholder(text, start)?;
        let source = &text[start + "${".len()..end - "}".len()];
        compiler.push_placeholder(&ast, start..end, source, names)?;
        done = end;
    }
    compiler.push_source(&text[done..]);

    let BodyCompiler { mut body, sample, .. } = compiler;
    body.warnings.extend(sample.as_deref().and_then(json_syntax_warning));
    Ok(body)
}

/// Returns the position of the first placeholder that would have a value if the text were a
/// template.
#[must_use]
pub fn find_placeholder(text: &str, names: &Names<'_>) -> Option<Range<usize>> {
    // The search must not use up the budget of the test.
    let budget = Budget::default();
    let names = Names { budget: &budget, ..*names };

    text.match_indices("${").take(CANDIDATES_MAX).find_map(|(start, _)| {
        let Placeholder { ast, end } = parse_placeholder(text, start).ok()?;
        let is_known = match &ast.kind {
            // Shell scripts and replacement patterns contain `${1}`.
            AstKind::Literal(..) => false,
            AstKind::Name(name) if names.full_name(name).is_some() => true,
            _ => check(raw_argument(&ast).unwrap_or(&ast), &names).is_ok(),
        };
        (is_known && !text[..start].ends_with('$')).then_some(start..end)
    })
}

/// Returns each placeholder of a text as it is written, up to the first malformed one.
pub fn placeholder_sources(text: &str) -> impl Iterator<Item = &str> {
    let starts = text.match_indices("${").map(|(start, _)| start);
    starts.filter(move |start| !text[..*start].ends_with('$')).map_while(move |start| {
        let placeholder = parse_placeholder(text, start).ok()?;
        Some(&text[start..placeholder.end])
    })
}

struct BodyCompiler {
    body: BodyTemplate,
    place: Place,
    /// A JSON file with a value of the same length in place of each placeholder, for checking its
    /// syntax. It is dropped at a raw value, which could be any part of a document.
    sample: Option<String>,
}

impl BodyCompiler {
    /// Appends text from the file, and follows its syntax to know where the next placeholder is.
    fn push_source(&mut self, text: &str) {
        self.place = self.place.after(text);
        self.push_text(text);
    }

    fn push_text(&mut self, text: &str) {
        let pieces = &mut self.body.template.0;
        if let Some(Piece::Text(last)) = pieces.last_mut() {
            last.push_str(text);
        } else if !text.is_empty() {
            pieces.push(Piece::Text(text.to_owned()));
        }
    }

    /// Appends a placeholder whose value is escaped for the current place, unless the author wrote
    /// `raw(x)` or escaped it explicitly. `source` is the text between its braces.
    fn push_placeholder(
        &mut self,
        ast: &Ast,
        at: Range<usize>,
        source: &str,
        names: &Names<'_>,
    ) -> Result<(), ExprError> {
        if self.place == Place::JsonEscape {
            return Err(ExprError::new(at, "a placeholder cannot follow a backslash in JSON"));
        }

        // `check` compiles the syntax tree: it resolves the names in scope, and checks the types.
        let expr = match raw_argument(ast) {
            Some(argument) => {
                self.sample = None;
                check(argument, names)?.expr
            }
            None if self.place.is_escaped_by(ast) => check(ast, names)?.expr,
            None => {
                let value = check(ast, names)?;

                // A CSV column is a string even if it holds digits, so `"id": ${users.id}` is sent
                // in quotes, which the author probably does not expect.
                // `Var::Row` is the current row of a data source. The fields of a JSON source have
                // the type `Ty::Any`, and get no warning.
                let is_column = matches!(value.expr.children()[..], [Expr::Var(Var::Row(_))]);
                if self.place == Place::JsonValue && is_column && value.ty == Ty::Text {
                    self.body.warnings.push(quoted_column_warning(at.clone(), source));
                }
                // `fold` evaluates a constant expression now, and turns it into a literal.
                fold(&at, self.place.escaped(value.expr), Ty::Text, names)?.expr
            }
        };

        // A constant becomes part of the surrounding text.
        match expr {
            Expr::Literal(value) => {
                // The budget limits the total size of the test's constants.
                names.budget.take(&at, value.weight())?;
                self.push_text(&value.to_string());
            }
            expr => self.body.template.0.push(Piece::Placeholder(expr)),
        }

        // The sample gets a blank string, or only spaces within a string. Keeping the length keeps
        // the positions of errors valid for the file.
        if let Some(sample) = &mut self.sample {
            let edge = if self.place == Place::JsonValue { '"' } else { ' ' };
            let value = format!("{edge}{}{edge}", " ".repeat(at.len() - 2));
            sample.replace_range(at, &value);
        }
        Ok(())
    }
}

/// The kind of position in a document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Outside of strings, where a placeholder is a whole JSON value.
    JsonValue,
    JsonString,
    /// After a backslash in a string.
    JsonEscape,
    /// In text or in an attribute, for which the same escapes work.
    Xml,
    XmlComment,
    Cdata,
    Form,
    Text,
}

impl Place {
    const fn at_start(syntax: BodySyntax) -> Self {
        match syntax {
            BodySyntax::Json => Self::JsonValue,
            BodySyntax::Xml => Self::Xml,
            BodySyntax::Form => Self::Form,
            BodySyntax::Text => Self::Text,
        }
    }

    /// Returns the place at the end of a text that starts here.
    fn after(self, text: &str) -> Self {
        let mut place = self;
        for (at, byte) in text.bytes().enumerate() {
            let rest = &text.as_bytes()[at..];
            place = match (place, byte) {
                (Self::JsonValue, b'"') | (Self::JsonEscape, _) => Self::JsonString,
                (Self::JsonString, b'"') => Self::JsonValue,
                (Self::JsonString, b'\\') => Self::JsonEscape,
                (Self::Xml, _) if rest.starts_with(b"<![CDATA[") => Self::Cdata,
                (Self::Xml, _) if rest.starts_with(b"<!--") => Self::XmlComment,
                (Self::Cdata, _) if rest.starts_with(b"]]>") => Self::Xml,
                (Self::XmlComment, _) if rest.starts_with(b"-->") => Self::Xml,
                _ => place,
            };
        }
        place
    }

    /// Returns whether the author has already escaped a value, as an inline `text` body requires.
    fn is_escaped_by(self, ast: &Ast) -> bool {
        let AstKind::Call { name, args, .. } = &ast.kind else { return false };
        let encoding = match (name.as_str(), args.last().map(|argument| &argument.kind)) {
            ("escape", Some(AstKind::Literal(Value::Text(syntax), _))) => &**syntax,
            (name, _) => name,
        };
        matches!(
            (self, encoding),
            (Self::JsonValue, "json_encode")
                | (Self::JsonString, "json")
                | (Self::Xml, "html_encode" | "xml")
                | (Self::Cdata, "cdata")
                | (Self::Form, "url_encode")
        )
    }

    fn escaped(self, value: Expr) -> Expr {
        let syntax = match self {
            Self::Text => return value,
            Self::JsonValue => return Expr::Call(Function::JsonEncode, vec![value]),
            Self::Form => return Expr::Call(Function::UrlEncode, vec![value]),
            Self::JsonString | Self::JsonEscape => "json",
            Self::Xml | Self::XmlComment => "xml",
            Self::Cdata => "cdata",
        };
        Expr::Call(Function::Escape, vec![value, Expr::Literal(Value::text(syntax))])
    }
}

/// Returns the `x` of `raw(x)`.
fn raw_argument(ast: &Ast) -> Option<&Ast> {
    match &ast.kind {
        AstKind::Call { receiver: None, name, args, .. } if name == "raw" && args.len() == 1 => {
            args.first()
        }
        _ => None,
    }
}

fn quoted_column_warning(at: Range<usize>, source: &str) -> ExprError {
    ExprError::new(at, format!("`{source}` is a string, so it is sent in quotes")).note(format!(
        "write `${{json_decode({source})}}` for a number or a boolean, \
         or `\"${{{source}}}\"` for a string"
    ))
}

/// Returns a warning at the first syntax error in a sequence of JSON documents.
fn json_syntax_warning(sample: &str) -> Option<ExprError> {
    let mut documents = serde_json::Deserializer::from_str(sample).into_iter::<IgnoredAny>();
    let error = documents.find_map(Result::err)?;

    let lines_before = sample.split_inclusive('\n').take(error.line().saturating_sub(1));
    let at = lines_before.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
    let note = "check the commas and quotes; outside quotes, a placeholder is a whole value, and \
                `${raw(x)}` inserts text unchanged";
    Some(ExprError::new(at..at + 1, "the template is not valid JSON").note(note))
}
