//! Moves passwords and tokens out of the test file.
//!
//! To *extract* a credential is to declare it as a secret, which has a file of its own, and to put
//! the expression `secrets.NAME` in its place. Credentials are recognized by the name of their
//! field, by their form (JWTs), or by being equal to a known secret.

mod indirect;

use std::sync::LazyLock;

use aho_corasick::{AhoCorasick, MatchKind};
use regex::{Captures, Regex};

use crate::masking::{NameValuePair, name_value_pairs};
use crate::model::{Declaration, Test, UNKNOWN_VALUE};
use crate::names::{is_credential, is_distinctive, is_jwt, is_secret};
use crate::text::{Piece, Slot, Text};

/// Matches a string literal in an expression, with the name that it is compared with, if any. The
/// name is a `member` in `json.token == "…"`, and a `key` in `json["token"] == "…"`.
static COMPARED_LITERAL: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let comparison = r#"(?:(?<member>\w+)|"(?<key>[^"\\]+)")[\])]*\s*[=!]=\s*"#;
    let literal = r#"(?<literal>"(?:[^"\\]|\\.)*")"#;
    Regex::new(&format!("(?:{comparison})?{literal}")).ok()
});

/// Extracts the credentials from the variables, requests, and checks of a test.
pub(crate) fn extract_all(test: &mut Test<'_>) {
    indirect::extract(test);
    test.each_step(|test, step| {
        step.visit_texts(&mut |slot, name, text| {
            *text = extract_from_field(test, slot, name, text)
        });
    });

    // The remaining passes also search for the values that were found above.
    test.each_step(|test, step| {
        let Some(request) = step.any_request() else { return };
        for check in &mut request.checks {
            check.condition = extract_from_check(test, &check.condition);
        }
    });
    replace_known_secrets(test);
}

/// Extracts the credentials from unstructured text, such as a URL or an XML body.
pub(crate) fn extract_from_text(test: &mut Test<'_>, text: &str) -> Text {
    extract_pairs(test, text, is_credential)
}

/// Extracts all values of a `cookie` header, because any cookie may identify a session.
fn extract_from_cookies(test: &mut Test<'_>, cookies: &str) -> Text {
    extract_pairs(test, cookies, |_name, _value| true)
}

/// Extracts the values of those name-value pairs in a text that `should_extract` selects.
fn extract_pairs(test: &mut Test<'_>, text: &str, should_extract: fn(&str, &str) -> bool) -> Text {
    let mut result = Text::default();
    let mut copied_until = 0;

    for NameValuePair { name, value, .. } in name_value_pairs(text) {
        if should_extract(name, value.as_str()) {
            // A JWT is found even without a name.
            let name = if name.is_empty() { "token" } else { name };
            result.push_str(&text[copied_until..value.start()]);
            result.push(Piece::Placeholder(test.declare_secret(name, Some(value.as_str()))));
            copied_until = value.end();
        }
    }
    result.and(&text[copied_until..])
}

/// Extracts the whole value of a field if it is a credential, and otherwise the credentials in it.
fn extract_from_field(test: &mut Test<'_>, slot: Slot, name: &str, text: &Text) -> Text {
    // A recorded page may ask for the password under any name. That counts only in bodies: in a
    // query, a short name such as `p` is more often a page.
    let is_password_input =
        matches!(slot, Slot::Form | Slot::JsonText) && test.password_fields.contains(name);
    let name = if is_password_input && !is_secret(name) { "password" } else { name };

    if let Some(value) = text.as_literal()
        && let Some(expr) = extract_whole_value(test, slot, name, value)
    {
        Text::placeholder(expr)
    } else if name == "cookie" {
        text.map_literals(|literal| extract_from_cookies(test, literal))
    } else {
        text.map_literals(|literal| extract_from_text(test, literal))
    }
}

/// Returns the expression that replaces a value, or `None` if the value does not become a secret.
fn extract_whole_value(test: &mut Test<'_>, slot: Slot, name: &str, value: &str) -> Option<String> {
    // Trailing line breaks are stripped when a secret's file is read.
    let can_be_stored = !value.is_empty() && !value.ends_with(['\n', '\r']);
    let is_boolean = matches!(value, "true" | "false" | "on" | "off");
    if !can_be_stored || is_boolean || !is_credential(name, value) {
        return None;
    }

    // A secret is a string, so a number has to be converted back.
    if slot == Slot::JsonNumber {
        let is_integer = value.parse::<i64>().is_ok();
        return is_integer.then(|| format!("int({})", test.declare_secret(name, Some(value))));
    }

    let name = if is_jwt(value) && !is_secret(name) { "token" } else { name };
    let known_value = (value != UNKNOWN_VALUE).then_some(value);
    Some(test.declare_secret(name, known_value))
}

/// Extracts the passwords and tokens that the condition of a check expects.
fn extract_from_check(test: &mut Test<'_>, condition: &str) -> String {
    let Some(regex) = COMPARED_LITERAL.as_ref() else { return condition.to_owned() };
    regex.replace_all(condition, |found: &Captures<'_>| extract_literal(test, found)).into_owned()
}

/// Returns the replacement for a match of [`COMPARED_LITERAL`].
fn extract_literal(test: &mut Test<'_>, found: &Captures<'_>) -> String {
    let whole = &found[0];
    let literal = &found["literal"];
    let value: String = serde_json::from_str(literal).unwrap_or_default();

    let compared_name = found.name("member").or(found.name("key")).map(|name| name.as_str());
    let secret_name = compared_name.filter(|name| is_secret(name));
    let is_known_secret =
        is_distinctive(&value) && test.secrets.iter().any(|secret| secret.value == value);
    let is_sensitive = secret_name.is_some() || is_known_secret || is_jwt(&value);
    if value.is_empty() || !is_sensitive {
        return whole.to_owned();
    }

    let comparison = &whole[..whole.len() - literal.len()];
    let secret = test.declare_secret(secret_name.unwrap_or("token"), Some(&value));
    format!("{comparison}{secret}")
}

/// Replaces the values of known secrets wherever else they are sent, under whatever name.
fn replace_known_secrets(test: &mut Test<'_>) {
    // A password such as `admin` would also match text that has nothing to do with it.
    let mut secrets = test.secrets.clone();
    secrets.retain(|secret| is_distinctive(&secret.value) && secret.value != UNKNOWN_VALUE);

    let values = secrets.iter().map(|secret| &secret.value);
    let searcher = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(values);
    // Building fails only beyond billions of states.
    let Ok(searcher) = searcher else { return };

    test.each_step(|_, step| {
        step.visit_texts(&mut |slot, _, text| {
            // A secret would turn a number into a string.
            if slot != Slot::JsonNumber {
                *text = text.map_literals(|literal| replace_matches(literal, &searcher, &secrets));
            }
        });
    });
}

/// The patterns of `searcher` are the values of `secrets`, in the same order.
fn replace_matches(text: &str, searcher: &AhoCorasick, secrets: &[Declaration]) -> Text {
    let mut result = Text::default();
    let mut copied_until = 0;

    for found in searcher.find_iter(text) {
        result.push_str(&text[copied_until..found.start()]);
        result.push(Piece::Placeholder(format!("secrets.{}", secrets[found.pattern()].name)));
        copied_until = found.end();
    }
    result.and(&text[copied_until..])
}
