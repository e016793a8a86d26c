//! Extracts the credentials that reach a request through variables and expressions.
//!
//! In `password=${p}`, the request holds no credential, but the variable `p` does. A variable that
//! is sent as a credential is *sensitive* regardless of its name, and so are all variables that its
//! value is computed from. The literal values of sensitive variables become secrets.

use std::collections::{BTreeMap, BTreeSet};

use crate::capture::Source;
use crate::expression::variables_in;
use crate::model::{Declaration, Test, UNKNOWN_VALUE};
use crate::names::is_secret;
use crate::step::Step;
use crate::text::{Piece, Slot, Text};

/// Functions that only change the encoding of their argument.
const ENCODING_FUNCTIONS: [&str; 4] = ["base64", "string", "url_encode", "url_decode"];

/// Finds the sensitive variables, and moves their initial and assigned values to secrets.
pub(super) fn extract(test: &mut Test<'_>) {
    let mut sensitive = BTreeSet::new();
    test.each_step(|test, step| {
        step.visit_texts(&mut |slot, field, text| {
            sensitive.extend(extract_from_placeholders(test, slot, field, text));
        });
    });

    follow_dependencies(test, &mut sensitive);

    test.each_step(|test, step| {
        each_assignment(step, &mut |name, expr| {
            if sensitive.contains(name) {
                extract_from_expression(test, name, expr);
            }
        });
    });
}

/// Extracts the values in those placeholders of a field that are sent as credentials. Returns the
/// sensitive variables that the field reads.
fn extract_from_placeholders(
    test: &mut Test<'_>,
    slot: Slot,
    field: &str,
    text: &mut Text,
) -> Vec<String> {
    // The input can declare a header or parameter of any name to be an API key.
    let is_api_key = matches!(slot, Slot::Header | Slot::Query)
        && test.api_key_fields.contains(&field.to_lowercase());
    let field = if is_api_key && !is_secret(field) { "api_key" } else { field };

    let mut sensitive = Vec::new();
    let names = placeholder_names(field, text);
    for (expr, sent_as) in text.placeholders_mut().zip(&names) {
        if is_secret(sent_as) {
            sensitive.extend(variables_in(expr));
            extract_from_expression(test, sent_as, expr);
        } else {
            sensitive.extend(variables_in(expr).filter(|variable| is_secret(variable)));
        }
    }
    sensitive
}

/// Returns the name under which each placeholder is sent. That is the field's name if the whole
/// field is a credential, and otherwise the key before the placeholder, as in a body or a URL.
fn placeholder_names(field: &str, text: &Text) -> Vec<String> {
    let mut names = Vec::new();
    let mut preceding_key = "";

    for piece in text.pieces() {
        match piece {
            Piece::Literal(literal) => preceding_key = trailing_key(literal).unwrap_or_default(),
            Piece::Placeholder(_) if is_secret(field) => names.push(field.to_owned()),
            Piece::Placeholder(_) => names.push(preceding_key.to_owned()),
        }
    }
    names
}

/// Returns the key of a text that ends with `"key": "`, `key=`, or `<key>`.
fn trailing_key(text: &str) -> Option<&str> {
    let before_separator = text.trim_end_matches(['"', ' ']).strip_suffix([':', '=', '>'])?;
    before_separator.trim_end_matches(['"', ' ']).rsplit(['"', ' ', '?', '&', '/', '<']).next()
}

/// Adds all variables that the sensitive ones are computed from, and extracts the initial value of
/// each sensitive variable.
fn follow_dependencies(test: &mut Test<'_>, sensitive: &mut BTreeSet<String>) {
    let mut assigned_from = assignment_dependencies(test);
    let mut pending: Vec<String> = sensitive.iter().cloned().collect();

    while let Some(name) = pending.pop() {
        let mut dependencies = assigned_from.remove(&name).unwrap_or_default();
        if let Some(mut initial_value) = test.variables.remove(&name) {
            dependencies.extend(variables_in(&initial_value.expression()));
            extract_from_initial_value(test, &name, &mut initial_value);
            test.variables.insert(name, initial_value);
        }

        for dependency in dependencies {
            if sensitive.insert(dependency.clone()) {
                pending.push(dependency);
            }
        }
    }
}

/// Returns, for each variable, the variables that its assignments read.
fn assignment_dependencies(test: &mut Test<'_>) -> BTreeMap<String, Vec<String>> {
    let mut dependencies = BTreeMap::<String, Vec<String>>::new();
    test.each_step(|_, step| {
        each_assignment(step, &mut |name, expr| {
            dependencies.entry(name.to_owned()).or_default().extend(variables_in(expr));
        });
    });
    dependencies
}

/// Visits the variables that a step sets to an expression, each with that expression.
fn each_assignment(step: &mut Step, visit: &mut dyn FnMut(&str, &mut String)) {
    if let Step::Set { variable, value } = step {
        visit(variable, value);
    }

    let Some(request) = step.any_request() else { return };
    for capture in &mut request.captures {
        if let Source::Value(expr) = &mut capture.from {
            visit(&capture.name, expr);
        }
    }
}

fn extract_from_initial_value(test: &mut Test<'_>, name: &str, value: &mut Text) {
    match value.as_literal() {
        Some("") => {}
        Some(literal) => *value = Text::placeholder(test.declare_secret(name, Some(literal))),
        None => {
            for expr in value.placeholders_mut() {
                extract_from_expression(test, name, expr);
            }
        }
    }
}

/// Moves the value that a credential's expression reveals to a secret with the given name. That
/// value is the default of an environment variable, or a string literal.
fn extract_from_expression(test: &mut Test<'_>, name: &str, expr: &mut String) {
    if let Some(variable) = env_variable_with_default(test, expr) {
        let secret = test.declare_secret(name, Some(&variable.value));
        *expr = expr.replace(&format!("env.{}", variable.name), &secret);
    } else if let Some(EncodedLiteral { before, value, after }) = EncodedLiteral::parse(expr) {
        let secret = test.declare_secret(name, Some(&value));
        *expr = format!("{before}{secret}{after}");
    }
}

/// Returns an environment variable that the expression reads, and whose default is a real value.
fn env_variable_with_default(test: &Test<'_>, expr: &str) -> Option<Declaration> {
    let candidates = test.env.iter().filter(|variable| {
        let has_default = !variable.value.is_empty() && variable.value != UNKNOWN_VALUE;
        has_default && expr.contains(&format!("env.{}", variable.name))
    });

    // The longest name wins, because `env.TEST_KEY` is also found in `env.TEST_KEY_2`.
    candidates.max_by_key(|variable| variable.name.len()).cloned()
}

/// An expression that is a string literal, possibly inside encoding functions: `base64("a:b")`.
struct EncodedLiteral<'a> {
    /// The code before the literal.
    before: &'a str,
    /// The value of the literal, which is not empty.
    value: String,
    /// The code after the literal.
    after: &'a str,
}

impl<'a> EncodedLiteral<'a> {
    fn parse(expr: &'a str) -> Option<Self> {
        let (before, rest) = expr.split_at(expr.find('"')?);
        let mut functions = before.split('(').filter(|function| !function.is_empty());
        if !functions.all(|function| ENCODING_FUNCTIONS.contains(&function)) {
            return None;
        }

        // The literal has the syntax of a JSON string, and the parser tells where it ends.
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let value = strings.next()?.ok()?;
        let after = &rest[strings.byte_offset()..];

        let stands_alone = after.is_empty() || after.starts_with(')');
        (stands_alone && !value.is_empty()).then_some(Self { before, value, after })
    }
}
