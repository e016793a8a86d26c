//! Moves passwords and tokens out of the test file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

use crate::masking::NAMED;
use crate::model::{Test, UNKNOWN};
use crate::names::{is_credential, is_distinct, is_jwt, is_secret};
use crate::request::Slot;
use crate::step::Step;
use crate::text::{Piece, Text, variables_in};

/// Matches a string literal in an expression, with the name that it is compared with, if any.
static LITERAL: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r#"(?:(?:(\w+)|"([^"\\]+)")[\])]*\s*[=!]=\s*)?("(?:[^"\\]|\\.)*")"#).ok()
});

/// A check without the passwords and tokens that it expects.
fn extract_from_check(test: &mut Test<'_>, check: &str) -> String {
    let hidden = |found: &regex::Captures<'_>| {
        let name = found.get(1).or(found.get(2)).map(|it| it.as_str()).filter(|it| is_secret(it));
        let (whole, literal) = (&found[0], &found[3]);
        let value: String = serde_json::from_str(literal).unwrap_or_default();
        let is_known = is_distinct(&value) && test.secrets.iter().any(|(_, it)| *it == value);
        if value.is_empty() || !(name.is_some() || is_known || is_jwt(&value)) {
            return whole.to_owned();
        }
        whole[..whole.len() - literal.len()].to_owned()
            + &test.secret(name.unwrap_or("token"), Some(&value))
    };
    LITERAL
        .as_ref()
        .map_or_else(|| check.to_owned(), |it| it.replace_all(check, hidden).into_owned())
}

/// Replaces the credentials in a text with secrets. All cookie values count as credentials.
pub(crate) fn within(test: &mut Test<'_>, text: &str, are_cookies: bool) -> Text {
    let (mut out, mut done) = (Text::default(), 0);
    for found in NAMED.iter().flat_map(|named| named.captures_iter(text)) {
        let mut groups = found.iter().skip(1).flatten();
        let (Some(name), Some(value)) = (groups.next(), groups.next()) else { continue };
        let name = if name.as_str() == ":" { "password" } else { name.as_str() };
        if are_cookies || is_credential(name, value.as_str()) {
            let name = if name.is_empty() { "token" } else { name };
            out.push_str(&text[done..value.start()]);
            out.push(Piece::Value(test.secret(name, Some(value.as_str()))));
            done = value.end();
        }
    }
    out.and(&text[done..])
}

fn extract_from_field(test: &mut Test<'_>, slot: Slot, name: &str, text: &Text) -> Text {
    // In a query, a short name such as `p` is more often a page.
    let is_typed =
        matches!(slot, Slot::Form | Slot::JsonText) && test.password_fields.contains(name);
    let name = if is_typed && !is_secret(name) { "password" } else { name };
    // Trailing line breaks are stripped when a secret's file is read.
    let whole = text.as_fixed().filter(|value| !value.is_empty() && !value.ends_with(['\n', '\r']));
    let is_switch = |value: &str| ["true", "false", "on", "off"].contains(&value);
    match whole.filter(|value| is_credential(name, value) && !is_switch(value)) {
        Some(value) if slot != Slot::JsonNumber => {
            let name = if is_jwt(value) && !is_secret(name) { "token" } else { name };
            Text::value(test.secret(name, Some(value).filter(|value| *value != UNKNOWN)))
        }
        Some(value) if value.parse::<i64>().is_ok() => {
            Text::value(format!("int({})", test.secret(name, Some(value))))
        }
        _ => text.map_fixed(|fixed| within(test, fixed, name == "cookie")),
    }
}

/// Moves a property default or function argument in a credential's expression to a secret.
fn extract_from_expression(test: &mut Test<'_>, name: &str, expr: &mut String) {
    let is_own = |it: &&(String, String)| {
        expr.contains(&format!("env.{}", it.0)) && ![UNKNOWN, ""].contains(&&*it.1)
    };
    if let Some((known, default)) =
        test.env.iter().filter(is_own).max_by_key(|it| it.0.len()).cloned()
    {
        *expr = expr.replace(&format!("env.{known}"), &test.secret(name, Some(&default)));
    } else if let Some((start, value, end)) = sole_literal(expr) {
        *expr = format!("{start}{}{end}", test.secret(name, Some(&value)));
    }
}

/// A variable sent as a credential is a secret regardless of its name, as are its sources.
fn extract_from_variables(test: &mut Test<'_>) {
    let (mut variables, mut sources) = (BTreeSet::new(), BTreeMap::<String, Vec<String>>::new());
    test.each_step(|test, step| {
        each_assignment(step, |name, expr| {
            sources.entry(name.to_owned()).or_default().extend(variables_in(expr));
        });
        step.texts(&mut |slot, name, text| {
            let is_key = matches!(slot, Slot::Header | Slot::Query)
                && test.key_fields.contains(&name.to_lowercase());
            let names =
                names_of_values(if is_key && !is_secret(name) { "api_key" } else { name }, text);
            for (expr, name) in text.values_mut().zip(&names) {
                variables.extend(variables_in(expr).filter(|it| is_secret(name) || is_secret(it)));
                if is_secret(name) {
                    extract_from_expression(test, name, expr);
                }
            }
        });
    });
    let mut open: Vec<String> = variables.iter().cloned().collect();
    while let Some(name) = &open.pop() {
        let mut inner = sources.remove(name).unwrap_or_default();
        if let Some(mut value) = test.variables.remove(name) {
            inner.extend(variables_in(&value.expression()));
            match value.as_fixed().filter(|it| !it.is_empty()) {
                Some(fixed) => value = Text::value(test.secret(name, Some(fixed))),
                None => {
                    value.values_mut().for_each(|expr| extract_from_expression(test, name, expr))
                }
            }
            test.variables.insert(name.clone(), value);
        }
        open.extend(inner.into_iter().filter(|it| variables.insert(it.clone())));
    }
    test.each_step(|test, step| {
        each_assignment(step, |name, expr| {
            if variables.contains(name) {
                extract_from_expression(test, name, expr);
            }
        });
    });
}

/// Visits the variables that a step sets to an expression.
fn each_assignment(step: &mut Step, mut visit: impl FnMut(&str, &mut String)) {
    if let Step::Set(name, expr) = step {
        visit(name, expr);
    }
    for capture in step.call().into_iter().flat_map(|it| &mut it.captures) {
        if let crate::capture::Source::Value(expr) = &mut capture.from {
            visit(&capture.name, expr);
        }
    }
}

/// The name under which each placeholder is sent: its field's, or the preceding key in a body or
/// URL.
fn names_of_values(field: &str, text: &Text) -> Vec<String> {
    let (mut names, mut before) = (Vec::new(), "");
    for piece in text.pieces() {
        match piece {
            Piece::Fixed(fixed) => {
                let key = fixed
                    .trim_end_matches(['"', ' '])
                    .strip_suffix([':', '=', '>'])
                    .unwrap_or_default();
                before = key
                    .trim_end_matches(['"', ' '])
                    .rsplit(['"', ' ', '?', '&', '/', '<'])
                    .next()
                    .unwrap_or_default();
            }
            Piece::Value(_) => names.push(if is_secret(field) { field } else { before }.to_owned()),
        }
    }
    names
}

/// Splits an expression that only encodes one string literal into prefix, value, and suffix.
fn sole_literal(expr: &str) -> Option<(&str, String, &str)> {
    let (start, rest) = expr.split_at(expr.find('"')?);
    let encodes = start
        .split('(')
        .all(|it| ["", "base64", "string", "url_encode", "url_decode"].contains(&it));
    let mut texts = serde_json::Deserializer::from_str(rest).into_iter::<String>();
    let value = texts.next()?.ok().filter(|it| encodes && !it.is_empty())?;
    let end = &rest[texts.byte_offset()..];
    (end.is_empty() || end.starts_with(')')).then_some((start, value, end))
}

pub(crate) fn take_out(test: &mut Test<'_>) {
    extract_from_variables(test);
    test.each_step(|test, step| {
        step.texts(&mut |slot, name, text| *text = extract_from_field(test, slot, name, text))
    });
    test.each_step(|test, step| {
        let checks = step.call().into_iter().flat_map(|request| &mut request.checks);
        checks.for_each(|it| it.condition = extract_from_check(test, &it.condition));
    });
    // The same values under other names.
    let distinct = test.secrets.iter().filter(|(_, value)| is_distinct(value) && value != UNKNOWN);
    let (names, values): (Vec<String>, Vec<String>) = distinct.cloned().unzip();
    let searcher = aho_corasick::AhoCorasick::builder()
        .match_kind(aho_corasick::MatchKind::LeftmostLongest)
        .build(&values);
    // It fails only beyond billions of states.
    let Ok(searcher) = searcher else { return };
    let hidden = |text: &str| {
        let (mut out, mut done) = (Text::default(), 0);
        for found in searcher.find_iter(text) {
            out.push_str(&text[done..found.start()]);
            out.push(Piece::Value(format!("secrets.{}", names[found.pattern()])));
            done = found.end();
        }
        out.and(&text[done..])
    };
    test.each_step(|_, step| {
        step.texts(&mut |slot, _, text| {
            if slot != Slot::JsonNumber {
                *text = text.map_fixed(hidden);
            }
        });
    });
}
