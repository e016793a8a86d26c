//! Expressions in JEXL, Groovy, and JavaScript, as far as the three share their syntax.
//!
//! JMeter pastes the values of variables into the code. A value outside quotes must be a number,
//! `true`, or `false`; otherwise the code fails, which counts as neither true nor false.

use oxc::allocator::Allocator;
use oxc::ast::ast::{BinaryOperator, CallExpression, Expression, UnaryOperator};
use oxc::parser::Parser;
use oxc::span::SourceType;

use super::Reader;
use super::template::call;
use super::tree::Element;
use crate::expression::{negated, optional_variable, stringified, variable};
use crate::text::{Piece, Text};

/// Delimits the number of a placeholder in the code. It can be part of a name.
const MARK: char = 'ꙮ';
const CODE_BYTES_MAX: usize = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Jexl,
    Groovy,
    JavaScript,
}

impl Language {
    pub(super) fn of(function: &str) -> Option<Self> {
        match function {
            "__jexl" | "__jexl2" | "__jexl3" => Some(Self::Jexl),
            "__groovy" => Some(Self::Groovy),
            "__javaScript" => Some(Self::JavaScript),
            _ => None,
        }
    }
}

enum Term {
    Text(String),
    Number(String),
    Truth(String),
    /// A variable outside quotes, as text.
    Pasted(String),
    /// `vars.get(…)`: text, or `null`.
    Optional(String),
    Null,
}

struct Code<'r, 't, 'o, 'e> {
    reader: &'r Reader<'t, 'o, 'e>,
    language: Language,
    values: Vec<&'r str>,
    /// Conditions without which the code fails.
    needs: Vec<String>,
}

impl Code<'_, '_, '_, '_> {
    fn need(&mut self, condition: String) {
        if !self.needs.contains(&condition) {
            self.needs.push(condition);
        }
    }

    fn number(&mut self, term: &Term) -> Option<String> {
        match term {
            Term::Number(expr) => Some(expr.clone()),
            Term::Pasted(expr) => Some(self.parsed(expr)),
            Term::Text(expr) if self.language == Language::Jexl => Some(self.parsed(expr)),
            _ => None,
        }
    }

    fn parsed(&mut self, text: &str) -> String {
        self.need(format!("{text}.matches(\"^-?[0-9]+([.][0-9]+)?$\")"));
        format!("double({text})")
    }

    fn truth(&mut self, term: Term) -> Option<String> {
        match term {
            Term::Truth(expr) => Some(expr),
            Term::Pasted(expr) => {
                self.need(format!("{expr} in [\"true\", \"false\"]"));
                Some(format!("({expr} == \"true\")"))
            }
            _ => None,
        }
    }

    fn text(&mut self, expression: &Expression<'_>) -> Option<String> {
        match self.term(expression)? {
            Term::Text(expr) => Some(expr),
            Term::Optional(expr) => {
                self.need(format!("{expr} != null"));
                Some(stringified(&expr))
            }
            _ => None,
        }
    }

    fn call(&mut self, call: &CallExpression<'_>) -> Option<Term> {
        let Expression::StaticMemberExpression(method) = &call.callee else { return None };
        let (of, name) = (&method.object, method.property.name.as_str());
        let argument = call.arguments.first().and_then(|it| it.as_expression());
        if of.is_specific_id("vars") && name == "get" {
            let Expression::StringLiteral(name) = argument? else { return None };
            let name = Some(name.value.as_str()).filter(|it| !it.contains(MARK))?;
            return Some(match self.reader.variable(name) {
                plain if plain == variable(name) => Term::Optional(optional_variable(name)),
                derived => Term::Text(stringified(&derived)),
            });
        }
        if of.is_specific_id("Integer") && ["parseInt", "valueOf"].contains(&name) {
            let text = self.text(argument?)?;
            return Some(Term::Number(self.parsed(&text)));
        }
        let of = self.text(of)?;
        Some(match name {
            "equals" => Term::Truth(format!("({of} == {})", self.text(argument?)?)),
            "equalsIgnoreCase" => {
                Term::Truth(format!("({of}.lower() == {}.lower())", self.text(argument?)?))
            }
            "contains" | "startsWith" | "endsWith" => {
                Term::Truth(format!("{of}.{name}({})", self.text(argument?)?))
            }
            "isEmpty" => Term::Truth(format!("({of} == \"\")")),
            "length" => Term::Number(format!("size({of})")),
            "toInteger" => Term::Number(self.parsed(&of)),
            "toLowerCase" => Term::Text(format!("{of}.lower()")),
            "toUpperCase" => Term::Text(format!("{of}.upper()")),
            _ => return None,
        })
    }

    fn binary(&mut self, left: Term, operator: BinaryOperator, right: Term) -> Option<Term> {
        let sign = operator.as_str();
        let is_equality = operator.is_equality();
        let sign = if is_equality { &sign[..2] } else { sign };
        let compared =
            |left: &str, right: &str| Some(Term::Truth(format!("({left} {sign} {right})")));
        match (left, right) {
            (Term::Text(a), Term::Text(b)) if sign == "+" => {
                Some(Term::Text(format!("({a} + {b})")))
            }
            (Term::Text(a), Term::Text(b)) if is_equality => compared(&a, &b),
            (Term::Optional(a), Term::Null) | (Term::Null, Term::Optional(a)) if is_equality => {
                compared(&a, "null")
            }
            (Term::Optional(a), Term::Text(b)) | (Term::Text(b), Term::Optional(a))
                if is_equality =>
            {
                let is = format!("({a} != null && {} == {b})", stringified(&a));
                Some(Term::Truth(if sign == "==" { is } else { negated(&is) }))
            }
            (left @ Term::Truth(_), right) | (right, left @ Term::Truth(_)) if is_equality => {
                compared(&self.truth(left)?, &self.truth(right)?)
            }
            (Term::Text(_), _) | (_, Term::Text(_)) if !is_equality && !operator.is_compare() => {
                None
            }
            (Term::Text(_), Term::Text(_)) => None,
            (left, right) => {
                let (a, b) = (self.number(&left)?, self.number(&right)?);
                match sign {
                    "+" | "-" | "*" | "%" => Some(Term::Number(format!("({a} {sign} {b})"))),
                    _ => compared(&a, &b).filter(|_| is_equality || operator.is_compare()),
                }
            }
        }
    }

    fn term(&mut self, expression: &Expression<'_>) -> Option<Term> {
        let value = |number: &str| self.values.get(number.parse::<usize>().ok()?).copied();
        Some(match expression.without_parentheses() {
            Expression::StringLiteral(it) => {
                let pieces =
                    it.value.as_str().split(MARK).enumerate().map(|(at, part)| match at % 2 {
                        0 => Some(Piece::Literal(part.to_owned())),
                        _ => value(part).map(|it| Piece::Placeholder(it.to_owned())),
                    });
                Term::Text(pieces.collect::<Option<Text>>()?.string_expression())
            }
            Expression::NumericLiteral(it) if it.value.abs() < 1e15 => {
                Term::Number(it.value.to_string())
            }
            Expression::BooleanLiteral(it) => Term::Truth(it.value.to_string()),
            Expression::NullLiteral(_) => Term::Null,
            Expression::Identifier(it) => {
                let expr = value(it.name.as_str().strip_prefix(MARK)?.strip_suffix(MARK)?)?;
                match ["vu.", "random_int(", "size("].iter().any(|it| expr.starts_with(it)) {
                    true => Term::Number(expr.to_owned()),
                    false => Term::Pasted(stringified(expr)),
                }
            }
            Expression::CallExpression(it) => self.call(it)?,
            Expression::UnaryExpression(it) => match (it.operator, self.term(&it.argument)?) {
                (UnaryOperator::LogicalNot, term) => Term::Truth(negated(&self.truth(term)?)),
                (UnaryOperator::UnaryNegation, term) => {
                    Term::Number(format!("(-{})", self.number(&term)?))
                }
                _ => return None,
            },
            Expression::BinaryExpression(it) => {
                let (left, right) = (self.term(&it.left)?, self.term(&it.right)?);
                self.binary(left, it.operator, right)?
            }
            Expression::LogicalExpression(it) if !it.operator.is_coalesce() => {
                let left = self.term(&it.left).and_then(|it| self.truth(it))?;
                // The right side can fail only if it is reached.
                let known = self.needs.len();
                let right = self.term(&it.right).and_then(|it| self.truth(it))?;
                let later = self.needs.split_off(known).join(" && ");
                let skips = if it.operator.is_or() { left.clone() } else { negated(&left) };
                self.needs.extend((!later.is_empty()).then(|| format!("({skips} || {later})")));
                Term::Truth(format!("({left} {} {right})", it.operator.as_str()))
            }
            _ => return None,
        })
    }
}

impl Reader<'_, '_, '_> {
    /// The value of some code, and the condition for it to have one.
    fn run(&self, text: &Text, language: Language) -> Option<(Term, Option<String>)> {
        let mut code = Code { reader: self, language, values: Vec::new(), needs: Vec::new() };
        let mut source = String::new();
        for piece in text.pieces() {
            match piece {
                Piece::Literal(fixed) => {
                    source.push_str(Some(fixed).filter(|it| !it.contains(MARK))?)
                }
                Piece::Placeholder(expr) => {
                    source.push_str(&format!("{MARK}{}{MARK}", code.values.len()));
                    code.values.push(expr);
                }
            }
        }
        let source =
            Some(source.trim().trim_end_matches(';')).filter(|it| it.len() <= CODE_BYTES_MAX)?;
        let allocator = Allocator::default();
        let term = code
            .term(&Parser::new(&allocator, source, SourceType::cjs()).parse_expression().ok()?)?;
        Some((term, Some(code.needs.join(" && ")).filter(|it| !it.is_empty())))
    }

    /// The value of a function that runs code.
    pub(super) fn computed(&self, code: &Text, language: Language) -> Option<String> {
        let (
            Term::Text(expr) | Term::Number(expr) | Term::Truth(expr) | Term::Optional(expr),
            needs,
        ) = self.run(code, language)?
        else {
            return None;
        };
        Some(needs.map_or_else(
            || expr.clone(),
            |needs| format!("({needs} ? {} : \"\")", stringified(&expr)),
        ))
    }

    /// A condition that a property is `true`, or with `wanted` unset that it is `false`. Without a
    /// function, the property is code if it has a `language`.
    pub(super) fn condition(
        &mut self,
        element: &Element,
        name: &str,
        language: Option<Language>,
        wanted: bool,
    ) -> Option<String> {
        let written = element.text(name).trim();
        let function = call(written)
            .filter(|it| it.2.is_empty() && it.1.iter().skip(1).all(|it| it.is_empty()));
        let function = function.and_then(|it| Some((*it.1.first()?, Language::of(it.0)?)));
        let (text, language) = match function {
            Some((code, language)) => (self.nested(code, element, 1), Some(language)),
            None => (self.text(written, element), language),
        };
        let Some(language) = language else {
            let is_known = !text.expression().contains(crate::model::UNKNOWN_VALUE);
            return is_known
                .then(|| format!("{}.trim().lower() == \"{wanted}\"", text.string_expression()));
        };
        let (holds, needs) = match self.run(&text, language)? {
            (Term::Truth(expr), needs) => (if wanted { expr } else { negated(&expr) }, needs),
            (Term::Pasted(expr) | Term::Text(expr), needs) => {
                (format!("{expr} == \"{wanted}\""), needs)
            }
            _ => return None,
        };
        Some(needs.map_or_else(|| holds.clone(), |needs| format!("{needs} && {holds}")))
    }
}
