//! Moves passwords and tokens out of the test file.

use std::sync::LazyLock;

use regex::Regex;

use crate::model::{Test, UNKNOWN};
use crate::names::{is_jwt, is_secret};
use crate::request::Slot;
use crate::text::{Piece, Text};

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

fn is_distinct(value: &str) -> bool {
    value.len() >= DISTINCT_BYTES && value.contains(|c: char| !c.is_alphabetic())
}

fn within(test: &mut Test<'_>, text: &str) -> Text {
    let (mut out, mut done) = (Text::default(), 0);
    for found in NAMED.iter().flat_map(|named| named.captures_iter(text)) {
        let mut groups = found.iter().skip(1).flatten();
        let (Some(name), Some(value)) = (groups.next(), groups.next()) else { continue };
        let name = if name.as_str() == ":" { "password" } else { name.as_str() };
        if is_secret(name) || is_jwt(value.as_str()) {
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
        _ => text.map_fixed(|fixed| within(test, fixed)),
    }
}

pub(crate) fn take_out(test: &mut Test<'_>) {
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
