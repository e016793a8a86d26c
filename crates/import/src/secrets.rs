//! Moves passwords and tokens out of the test file.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use crate::model::{Step, Test, UNKNOWN};
use crate::names::{is_jwt, is_secret};
use crate::request::Slot;
use crate::text::{CLOSE, OPEN, Piece, Text};

/// A shorter secret could be an ordinary word elsewhere.
const DISTINCT_BYTES: usize = 8;

/// Named values within other text: of URLs, JSON, XML, and queries; and JWTs.
static NAMED: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let forms = [
        r#"://[^/:@\s"]*(:)([^/@\s"]+)@"#,
        r#"([\w.-]+)"?\s*:\s*"((?:[^"\\]|\\.)+)""#,
        r"<(?:\w+:)?([\w.-]+)(?:\s[^<>]*)?>([^<]+)</",
        r#"([\w.-]+)="([^"]+)""#,
        r#"([\w.%-]+)=([^&;\s"<]+)"#,
        r"()(eyJ[\w-]+\.[\w-]+\.[\w-]*)",
    ];
    Regex::new(&forms.join("|")).ok()
});

/// A text in an expression, with the name that it is compared with, if there is one.
static LITERAL: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r#"(?:(?:(\w+)|"([^"\\]+)")[\])]*\s*[=!]=\s*)?("(?:[^"\\]|\\.)*")"#).ok()
});

/// A check without the passwords and tokens that it expects.
fn of_check(test: &mut Test<'_>, check: &str) -> String {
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

pub(crate) fn is_distinct(value: &str) -> bool {
    value.len() >= DISTINCT_BYTES && value.contains(|c: char| !c.is_alphabetic())
}

/// Text without the secrets in it. Of cookies, all values are.
fn within(test: &mut Test<'_>, text: &str, are_cookies: bool) -> Text {
    let (mut out, mut done) = (Text::default(), 0);
    for found in NAMED.iter().flat_map(|named| named.captures_iter(text)) {
        let mut groups = found.iter().skip(1).flatten();
        let (Some(name), Some(value)) = (groups.next(), groups.next()) else { continue };
        let name = if name.as_str() == ":" { "password" } else { name.as_str() };
        if are_cookies || is_secret(name) || is_jwt(value.as_str()) {
            let name = if name.is_empty() { "token" } else { name };
            out.push_str(&text[done..value.start()]);
            out.push(Piece::Value(test.secret(name, Some(value.as_str()))));
            done = value.end();
        }
    }
    out.and(&text[done..])
}

fn of_field(test: &mut Test<'_>, slot: Slot, name: &str, text: &Text) -> Text {
    // In a query, a short name such as `p` is more often a page.
    let is_typed =
        matches!(slot, Slot::Form | Slot::JsonText) && test.password_fields.contains(name);
    let name = if is_typed && !is_secret(name) { "password" } else { name };
    // A file loses the line breaks at its end.
    let whole = text.as_fixed().filter(|value| !value.is_empty() && !value.ends_with(['\n', '\r']));
    let is_switch = |value: &str| ["true", "false", "on", "off"].contains(&value);
    match whole.filter(|value| (is_secret(name) && !is_switch(value)) || is_jwt(value)) {
        Some(value) if slot != Slot::JsonNumber => {
            let name = if is_secret(name) { name } else { "token" };
            Text::value(test.secret(name, Some(value).filter(|value| *value != UNKNOWN)))
        }
        Some(value) if value.parse::<i64>().is_ok() => {
            Text::value(format!("int({})", test.secret(name, Some(value))))
        }
        _ => text.map_fixed(|fixed| within(test, fixed, name == "cookie")),
    }
}

/// A variable that is sent as a credential is a secret, whatever its name. So is the default of a property, and the
/// argument of a function.
fn of_values(test: &mut Test<'_>) {
    let mut variables = BTreeSet::new();
    test.each_step(|test, step| {
        step.texts(&mut |_, name, text| {
            let names = names_of_values(name, text);
            for (expr, name) in text.values_mut().zip(&names).filter(|it| is_secret(it.1)) {
                let named = expr.split([OPEN, CLOSE]).skip(1).step_by(2);
                variables.extend(named.map(|it| it.trim_start_matches('?').to_owned()));
                let is_own = |it: &&(String, String)| {
                    expr.contains(&format!("env.{}", it.0)) && ![UNKNOWN, ""].contains(&&*it.1)
                };
                if let Some((known, default)) =
                    test.env.iter().filter(is_own).max_by_key(|it| it.0.len()).cloned()
                {
                    *expr =
                        expr.replace(&format!("env.{known}"), &test.secret(name, Some(&default)));
                } else if let Some((start, value, end)) = sole_literal(expr) {
                    *expr = format!("{start}{}{end}", test.secret(name, Some(&value)));
                }
            }
        });
    });
    let mut open: Vec<String> = variables.iter().cloned().collect();
    while let Some(name) = &open.pop() {
        let written = test.variables.get(name).map(Text::expression).unwrap_or_default();
        let inner = written.split([OPEN, CLOSE]).skip(1).step_by(2).map(str::to_owned);
        open.extend(inner.filter(|it| variables.insert(it.clone())));
        let value = test.variables.get(name).and_then(Text::as_fixed).filter(|it| !it.is_empty());
        if let Some(value) = value.map(str::to_owned) {
            let secret = Text::value(test.secret(name, Some(&value)));
            test.variables.insert(name.clone(), secret);
        }
    }
    test.each_step(|test, step| {
        if let Step::Set(name, expr) = step
            && let Some((start, value, end)) =
                sole_literal(expr).filter(|_| variables.contains(name))
        {
            *expr = format!("{start}{}{end}", test.secret(name, Some(&value)));
        }
    });
}

/// The name under which each value of a text is sent: that of its field, or the one before it in a body or a URL.
fn names_of_values(field: &str, text: &Text) -> Vec<String> {
    let (mut names, mut before) = (Vec::new(), "");
    for piece in text.pieces() {
        match piece {
            Piece::Fixed(fixed) => {
                let key =
                    fixed.trim_end_matches(['"', ' ']).strip_suffix([':', '=']).unwrap_or_default();
                before = key
                    .trim_end_matches(['"', ' '])
                    .rsplit(['"', ' ', '?', '&', '/'])
                    .next()
                    .unwrap_or_default();
            }
            Piece::Value(_) => names.push(if is_secret(field) { field } else { before }.to_owned()),
        }
    }
    names
}

/// The text of an expression that only encodes one, with what stands around it.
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

/// A name or a place without secrets: requests are often named by their URLs.
pub(crate) fn masked(text: &str) -> String {
    let mask = |found: &regex::Captures<'_>| {
        let mut groups = found.iter().skip(1).flatten().map(|it| it.as_str());
        match groups.next().zip(groups.next()) {
            Some((name, value)) if name == ":" || is_secret(name) || is_jwt(value) => {
                found[0].replace(value, "…")
            }
            _ => found[0].to_owned(),
        }
    };
    NAMED.as_ref().map_or_else(|| text.to_owned(), |it| it.replace_all(text, mask).into_owned())
}

pub(crate) fn take_out(test: &mut Test<'_>) {
    of_values(test);
    test.each_step(|test, step| {
        step.texts(&mut |slot, name, text| *text = of_field(test, slot, name, text))
    });
    test.each_step(|test, step| {
        let checks = step.request().into_iter().flat_map(|request| &mut request.checks);
        checks.for_each(|(_, check)| *check = of_check(test, check));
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
