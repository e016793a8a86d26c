//! Translates simple code in JEXL, Groovy, or JavaScript into an expression of a test file.
//!
//! Only the syntax that the three languages share is supported, so one JavaScript parser reads them
//! all. Each function here returns `None` for code that it cannot translate.
//!
//! JMeter pastes the values of `${variables}` into the code before it runs. So `${n} > 3` works if
//! `n` holds a number, and fails otherwise. The translation collects such *preconditions*.

use oxc::allocator::Allocator;
use oxc::ast::ast::{
    BinaryOperator, CallExpression, Expression, LogicalExpression, UnaryExpression, UnaryOperator,
};
use oxc::parser::Parser;
use oxc::span::SourceType;

use crate::expression::{negated, optional_variable, stringified};
use crate::jmeter::Reader;
use crate::jmeter::template::is_integer;
use crate::text::{Piece, Text};

/// For the parser, each placeholder is replaced with its index between two of these. The character
/// is a rare letter, so the replacement is valid both as an identifier and inside a string.
const MARKER: char = 'ꙮ';
/// Maximum length of the code, which also bounds the recursion of the parser.
const CODE_BYTES_MAX: usize = 2_000;
/// The parser reads numbers as `f64`, in which integers below this limit are exact.
const NUMBER_LIMIT: f64 = 1e15;

#[derive(Clone, Copy, PartialEq)]
pub(in crate::jmeter) enum Language {
    Jexl,
    Groovy,
    JavaScript,
}

impl Language {
    /// Returns the language of a JMeter function that runs code.
    pub(in crate::jmeter) fn of_function(function: &str) -> Option<Self> {
        match function {
            "__jexl" | "__jexl2" | "__jexl3" => Some(Self::Jexl),
            "__groovy" => Some(Self::Groovy),
            "__javaScript" => Some(Self::JavaScript),
            _ => None,
        }
    }
}

/// A translated expression, with the type that it has in the original code.
pub(super) enum Term {
    String(String),
    Number(String),
    Boolean(String),
    /// The text of a `${variable}` outside quotes. Its use decides which type it must have.
    Pasted(String),
    /// The result of `vars.get(…)`, which is `null` if the variable is not set.
    Nullable(String),
    Null,
}

pub(super) struct Translation {
    pub(super) term: Term,
    /// The condition without which the original code fails, if it can fail.
    pub(super) precondition: Option<String>,
}

/// Translates code that consists of a single expression.
pub(super) fn translate(
    reader: &Reader<'_, '_, '_>,
    code: &Text,
    language: Language,
) -> Option<Translation> {
    let source = with_markers(code)?;
    let source = source.trim().trim_end_matches(';');
    if source.len() > CODE_BYTES_MAX {
        return None;
    }
    let allocator = Allocator::default();
    let syntax = Parser::new(&allocator, source, SourceType::cjs()).parse_expression().ok()?;

    let placeholders = code.placeholders().collect();
    let mut translator = Translator { reader, language, placeholders, preconditions: Vec::new() };
    let term = translator.term(&syntax)?;
    Some(Translation { term, precondition: conjunction(&translator.preconditions) })
}

/// Returns the code with a [`MARKER`] sequence in place of each placeholder.
fn with_markers(code: &Text) -> Option<String> {
    let mut source = String::new();
    let mut index = 0;
    for piece in code.pieces() {
        match piece {
            Piece::Literal(literal) if literal.contains(MARKER) => return None,
            Piece::Literal(literal) => source.push_str(literal),
            Piece::Placeholder(_) => {
                source.push_str(&format!("{MARKER}{index}{MARKER}"));
                index += 1;
            }
        }
    }
    Some(source)
}

fn conjunction(conditions: &[String]) -> Option<String> {
    if conditions.is_empty() { None } else { Some(conditions.join(" && ")) }
}

struct Translator<'r, 't, 'o, 'e> {
    reader: &'r Reader<'t, 'o, 'e>,
    language: Language,
    /// The expression of each placeholder, by the index between its markers.
    placeholders: Vec<&'r str>,
    preconditions: Vec<String>,
}

/// The kinds of syntax.
impl Translator<'_, '_, '_, '_> {
    fn term(&mut self, syntax: &Expression<'_>) -> Option<Term> {
        match syntax.without_parentheses() {
            Expression::StringLiteral(literal) => self.string_literal(literal.value.as_str()?),
            Expression::NumericLiteral(literal) if literal.value.abs() < NUMBER_LIMIT => {
                Some(Term::Number(literal.value.to_string()))
            }
            Expression::BooleanLiteral(literal) => Some(Term::Boolean(literal.value.to_string())),
            Expression::NullLiteral(_) => Some(Term::Null),
            Expression::Identifier(identifier) => self.pasted_value(identifier.name.as_str()),

            Expression::CallExpression(call) => self.call(call),
            Expression::UnaryExpression(unary) => self.unary(unary),
            Expression::BinaryExpression(binary) => {
                let left = self.term(&binary.left)?;
                let right = self.term(&binary.right)?;
                self.binary(left, binary.operator, right)
            }
            Expression::LogicalExpression(logical) => self.logical(logical),
            _ => None,
        }
    }

    fn placeholder(&self, index: &str) -> Option<&str> {
        self.placeholders.get(index.parse::<usize>().ok()?).copied()
    }

    fn string_literal(&self, content: &str) -> Option<Term> {
        // Literal text and the indexes of placeholders alternate.
        let mut text = Text::default();
        for (position, part) in content.split(MARKER).enumerate() {
            if position % 2 == 0 {
                text.push_str(part);
            } else {
                text.push(Piece::Placeholder(self.placeholder(part)?.to_owned()));
            }
        }
        Some(Term::String(text.string_expression()))
    }

    /// Translates an identifier, which must be the replacement of a placeholder.
    fn pasted_value(&self, identifier: &str) -> Option<Term> {
        let expr = self.placeholder(identifier.strip_prefix(MARKER)?.strip_suffix(MARKER)?)?;
        if is_integer(expr) {
            Some(Term::Number(expr.to_owned()))
        } else {
            Some(Term::Pasted(stringified(expr)))
        }
    }

    fn call(&mut self, call: &CallExpression<'_>) -> Option<Term> {
        let Expression::StaticMemberExpression(callee) = &call.callee else { return None };
        let receiver = &callee.object;
        let argument = call.arguments.first().and_then(|argument| argument.as_expression());

        match callee.property.name.as_str() {
            "get" if receiver.is_specific_id("vars") => self.variable_lookup(argument?),
            "parseInt" | "valueOf" if receiver.is_specific_id("Integer") => {
                let text = self.string_operand(argument?)?;
                Some(Term::Number(self.parse_number(&text)))
            }
            method => {
                let text = self.string_operand(receiver)?;
                self.string_method(&text, method, argument)
            }
        }
    }

    /// Translates `vars.get("name")`, whose name must be literal.
    fn variable_lookup(&self, name: &Expression<'_>) -> Option<Term> {
        let Expression::StringLiteral(name) = name else { return None };
        let name = name.value.as_str()?;
        if name.contains(MARKER) {
            return None;
        }

        // The test computes variables such as `id_matchNr`, and always gives them a text.
        Some(match self.reader.derived_variable(name) {
            Some(computed) => Term::String(stringified(&computed)),
            None => Term::Nullable(optional_variable(name)),
        })
    }

    /// Translates a call of a method of Java's or Groovy's `String` on the expression `text`.
    fn string_method(
        &mut self,
        text: &str,
        method: &str,
        argument: Option<&Expression<'_>>,
    ) -> Option<Term> {
        Some(match method {
            "equals" => Term::Boolean(format!("({text} == {})", self.string_operand(argument?)?)),
            "equalsIgnoreCase" => {
                let other = self.string_operand(argument?)?;
                Term::Boolean(format!("({text}.lower() == {other}.lower())"))
            }
            "contains" | "startsWith" | "endsWith" => {
                Term::Boolean(format!("{text}.{method}({})", self.string_operand(argument?)?))
            }

            "isEmpty" => Term::Boolean(format!("({text} == \"\")")),
            "length" => Term::Number(format!("size({text})")),
            "toInteger" => Term::Number(self.parse_number(text)),
            "toLowerCase" => Term::String(format!("{text}.lower()")),
            "toUpperCase" => Term::String(format!("{text}.upper()")),
            _ => return None,
        })
    }

    fn unary(&mut self, unary: &UnaryExpression<'_>) -> Option<Term> {
        let operand = self.term(&unary.argument)?;
        match unary.operator {
            UnaryOperator::LogicalNot => Some(Term::Boolean(negated(&self.boolean(operand)?))),
            UnaryOperator::UnaryNegation => {
                Some(Term::Number(format!("(-{})", self.number(operand)?)))
            }
            _ => None,
        }
    }

    fn binary(&mut self, left: Term, operator: BinaryOperator, right: Term) -> Option<Term> {
        let symbol = operator.as_str();
        if operator.is_equality() {
            // `===` and `!==` are treated as `==` and `!=`.
            return self.equality(left, &symbol[..2], right).map(Term::Boolean);
        }

        match (left, right) {
            (Term::String(left), Term::String(right)) if symbol == "+" => {
                Some(Term::String(format!("({left} + {right})")))
            }
            // Two strings would be ordered as text, not as numbers.
            (Term::String(_), Term::String(_)) => None,
            (left, right) if operator.is_compare() => {
                self.numeric_operation(left, symbol, right).map(Term::Boolean)
            }

            // The languages disagree about arithmetic with a string, and about division.
            (Term::String(_), _) | (_, Term::String(_)) => None,
            (left, right) if matches!(symbol, "+" | "-" | "*" | "%") => {
                self.numeric_operation(left, symbol, right).map(Term::Number)
            }
            _ => None,
        }
    }

    /// Translates `==` or `!=`. The operands are compared as numbers unless their types say more.
    fn equality(&mut self, left: Term, symbol: &str, right: Term) -> Option<String> {
        match (left, right) {
            (Term::String(left), Term::String(right)) => Some(format!("({left} {symbol} {right})")),
            (Term::Nullable(value), Term::Null) | (Term::Null, Term::Nullable(value)) => {
                Some(format!("({value} {symbol} null)"))
            }
            (Term::Nullable(value), Term::String(text))
            | (Term::String(text), Term::Nullable(value)) => {
                let is_equal = format!("({value} != null && {} == {text})", stringified(&value));
                Some(if symbol == "==" { is_equal } else { negated(&is_equal) })
            }
            (Term::Boolean(boolean), other) | (other, Term::Boolean(boolean)) => {
                Some(format!("({boolean} {symbol} {})", self.boolean(other)?))
            }
            (left, right) => self.numeric_operation(left, symbol, right),
        }
    }

    fn numeric_operation(&mut self, left: Term, symbol: &str, right: Term) -> Option<String> {
        let left = self.number(left)?;
        let right = self.number(right)?;
        Some(format!("({left} {symbol} {right})"))
    }

    /// Translates `&&` or `||`.
    fn logical(&mut self, logical: &LogicalExpression<'_>) -> Option<Term> {
        if logical.operator.is_coalesce() {
            return None;
        }

        let left = self.term(&logical.left).and_then(|term| self.boolean(term))?;
        let earlier_count = self.preconditions.len();
        let right = self.term(&logical.right).and_then(|term| self.boolean(term))?;

        // The right side can fail only if the left side does not decide the result.
        if let Some(of_right) = conjunction(&self.preconditions.split_off(earlier_count)) {
            let skips_right = if logical.operator.is_or() { left.clone() } else { negated(&left) };
            self.preconditions.push(format!("({skips_right} || {of_right})"));
        }
        Some(Term::Boolean(format!("({left} {} {right})", logical.operator.as_str())))
    }
}

/// Conversions to the type that an operation needs. Those that can fail add a precondition.
impl Translator<'_, '_, '_, '_> {
    fn require(&mut self, precondition: String) {
        if !self.preconditions.contains(&precondition) {
            self.preconditions.push(precondition);
        }
    }

    fn number(&mut self, term: Term) -> Option<String> {
        match term {
            Term::Number(expr) => Some(expr),
            Term::Pasted(text) => Some(self.parse_number(&text)),
            // JEXL converts a string to a number, and fails if that is not possible.
            Term::String(text) if self.language == Language::Jexl => Some(self.parse_number(&text)),
            _ => None,
        }
    }

    fn parse_number(&mut self, text: &str) -> String {
        self.require(format!("{text}.matches(\"^-?[0-9]+([.][0-9]+)?$\")"));
        format!("double({text})")
    }

    fn boolean(&mut self, term: Term) -> Option<String> {
        match term {
            Term::Boolean(expr) => Some(expr),
            Term::Pasted(text) => {
                self.require(format!("{text} in [\"true\", \"false\"]"));
                Some(format!("({text} == \"true\")"))
            }
            _ => None,
        }
    }

    fn string_operand(&mut self, syntax: &Expression<'_>) -> Option<String> {
        match self.term(syntax)? {
            Term::String(expr) => Some(expr),
            Term::Nullable(expr) => {
                self.require(format!("{expr} != null"));
                Some(stringified(&expr))
            }
            _ => None,
        }
    }
}
