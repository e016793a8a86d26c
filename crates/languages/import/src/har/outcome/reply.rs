//! Finds the signs of success in a response that is JSON or a short text.
//!
//! Only the envelope of a JSON response is examined. The records inside it belong to one account,
//! and their members can be missing or different for another.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::varying::VaryingValues;
use crate::expression::string_literal;
use crate::json_template::member_path;
use crate::names::{is_number, is_token_name, looks_random, words};

const DEPTH_MAX: usize = 4;
/// Number of members that are required of one object.
const MEMBERS_MAX: usize = 3;
/// Number of replies that are examined in a batch.
const BATCH_MAX: usize = 5;
const PHRASE_BYTES_MAX: usize = 60;
/// A longer run of letters may be a token.
const WORD_BYTES_MAX: usize = 13;

// These lists hold the last word of a member's name, so that `success` covers `isSuccess`.

/// Members that wrap the actual reply.
const ENVELOPES: [&str; 6] = ["data", "meta", "payload", "response", "result", "status"];
/// Members whose word, code, or boolean states the outcome.
const VERDICTS: [&str; 7] = ["ok", "outcome", "result", "stat", "status", "success", "typename"];
/// Members that state the outcome if they are booleans.
const FLAGS: [&str; 9] = [
    "accepted",
    "acknowledged",
    "authenticated",
    "deleted",
    "failed",
    "saved",
    "succeeded",
    "successful",
    "valid",
];
/// Members that a refusal has too, or that a success has only sometimes.
const INCIDENTAL: [&str; 12] = [
    "code",
    "detail",
    "extensions",
    "jsonrpc",
    "message",
    "meta",
    "msg",
    "status",
    "time",
    "timestamp",
    "typename",
    "warnings",
];

/// The conditions that a response to an accepted write should meet.
#[derive(Default)]
pub(super) struct Reply {
    pub(super) success: Vec<String>,
    pub(super) no_error: Vec<String>,
    /// Whether the recording shows where an error would be, as in `"errors": []`.
    pub(super) has_blank_error: bool,
    has_error: bool,
}

impl Reply {
    pub(super) fn new(text: &str, varying: &VaryingValues) -> Self {
        let mut reply = Self::default();
        match serde_json::from_str::<Value>(text) {
            Ok(Value::Object(members)) if members.is_empty() => {
                reply.success.push(format!("{}.size() == 0", json_call("$")));
            }
            Ok(Value::Object(members)) => reply.add_object("$", &members, 0, varying),
            Ok(Value::Array(items)) => reply.add_list(&items, varying),
            _ => reply.success.extend(text_condition(text.trim(), varying)),
        }

        // A write that was refused in the recording does not show what a success looks like.
        if reply.has_error { Self::default() } else { reply }
    }

    fn add_list(&mut self, items: &[Value], varying: &VaryingValues) {
        // The replies of a batch have envelopes. A list of records may be empty for another VU.
        for (index, item) in items.iter().enumerate().take(BATCH_MAX) {
            if let Value::Object(members) = item
                && ["data", "ok", "result", "success"].iter().any(|key| members.contains_key(*key))
            {
                self.add_object(&format!("$[{index}]"), members, 0, varying);
            }
        }

        if self.success.is_empty() {
            self.success.push(r#"body.trim().startsWith("[")"#.to_owned());
            self.forbid_errors("$[0]");
        }
    }

    fn add_object(
        &mut self,
        path: &str,
        members: &Map<String, Value>,
        depth: usize,
        varying: &VaryingValues,
    ) {
        let conditions_before = self.success.len();
        let content_count = members.iter().filter(|(key, value)| is_content(key, value)).count();
        let mut required = Vec::new();

        for (key, value) in members.iter().filter(|(key, _)| is_fixed_key(key, varying)) {
            let member = member_path(path, key);
            let is_only_content = content_count == 1 && is_content(key, value);
            let is_envelope = is_only_content || is_among(key, &ENVELOPES);
            // With nothing else in the object, even a message or an unknown flag is the outcome.
            let is_only_sign = match value {
                Value::Bool(is_set) => *is_set && is_only_content,
                Value::String(text) => {
                    members.len() == 1 && content_count == 0 && is_fixed_phrase(text, varying)
                }
                _ => false,
            };

            if is_error_key(key) {
                self.add_error_member(&member, key, value);
            } else if is_only_sign || is_verdict(key, value, varying) {
                self.success.push(format!("{} == {value}", json_call(&member)));
            } else {
                let conditions_outside = self.success.len();
                if let Value::Object(inner) = value
                    && is_envelope
                    && depth < DEPTH_MAX
                {
                    self.add_object(&member, inner, depth + 1, varying);
                }

                // A condition on something inside a member implies that the member is present.
                let is_implied = self.success.len() > conditions_outside;
                // JSON-RPC repeats the ID of the request, also in a refusal.
                let is_new_id = key == "id" && !members.contains_key("jsonrpc");
                let is_essential = is_envelope || is_new_id || is_token_name(key);
                if is_essential && !is_implied && is_content(key, value) {
                    required.push(member);
                }
            }
        }

        let has_no_sign = required.is_empty() && self.success.len() == conditions_before;
        if depth == 0 && has_no_sign {
            let content = members
                .iter()
                .filter(|(key, value)| is_content(key, value) && is_fixed_key(key, varying));
            required.extend(content.map(|(key, _)| member_path(path, key)));
        }
        for member in required.iter().take(MEMBERS_MAX) {
            self.success.push(format!("{} != null", json_call(member)));
        }

        if (depth == 0 || has_no_sign) && !members.keys().any(|key| is_error_key(key)) {
            self.forbid_errors(path);
        }
    }

    fn add_error_member(&mut self, path: &str, key: &str, value: &Value) {
        let is_empty = match value {
            Value::Null => true,
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(members) => members.is_empty(),
            Value::Bool(_) | Value::Number(_) => false,
        };

        if is_empty {
            self.no_error.push(format!("{}.size() == 0", json_call(path)));
            self.has_blank_error = true;
        } else if value.as_bool() == Some(false) || value.as_u64() == Some(0) {
            self.no_error.push(format!("{} == {value}", json_call(path)));
            self.has_blank_error = true;
        } else {
            // Other names, such as `errorMessage`, can also hold a word such as "ok".
            self.has_error |= matches!(key, "error" | "errors");
        }
    }

    fn forbid_errors(&mut self, path: &str) {
        for key in ["error", "errors"] {
            self.no_error.push(format!("{} == null", json_call(&member_path(path, key))));
        }
    }
}

/// Returns conditions on the top-level flags with which some applications report a failed read.
pub(super) fn success_flags(text: &str) -> Vec<String> {
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).unwrap_or_default();
    ["success", "ok"]
        .into_iter()
        .filter(|key| members.get(*key).is_some_and(|value| value.get() == "true"))
        .map(|key| format!("{} == true", json_call(&member_path("$", key))))
        .collect()
}

fn text_condition(text: &str, varying: &VaryingValues) -> Option<String> {
    // A positive number may be a new ID. A refusal is then 0, -1, or a message.
    if is_number(text) && !text.starts_with('0') {
        return Some(r#"body.trim().matches("^[1-9][0-9]*$")"#.to_owned());
    }

    let is_fixed = text == "true" || is_fixed_phrase(text.trim_matches('"'), varying);
    is_fixed.then(|| format!("body.trim() == {}", string_literal(text)))
}

fn json_call(path: &str) -> String {
    format!("json({})", string_literal(path))
}

fn is_among(key: &str, last_words: &[&str]) -> bool {
    words(key).last().is_some_and(|last| last_words.contains(&last.as_str()))
}

fn is_error_key(key: &str) -> bool {
    let is_error = |word: &str| matches!(word, "err" | "errcode" | "errno" | "error" | "errors");
    words(key).iter().any(|word| is_error(word))
}

fn is_content(key: &str, value: &Value) -> bool {
    !value.is_null() && !is_error_key(key) && !is_among(key, &INCIDENTAL)
}

/// Whether a key is a name from the API, and not an ID or an entered value.
fn is_fixed_key(key: &str, varying: &VaryingValues) -> bool {
    !key.contains(|c: char| c.is_ascii_digit()) && !looks_random(key) && !varying.has_value(key)
}

fn is_verdict(key: &str, value: &Value, varying: &VaryingValues) -> bool {
    match value {
        Value::Bool(_) => is_among(key, &VERDICTS) || is_among(key, &FLAGS),
        Value::String(name) if key == "__typename" => name.chars().all(char::is_alphanumeric),
        // A longer name, such as `maritalStatus`, describes a record.
        Value::String(text) => {
            let is_verdict_key = words(key).len() == 1 && is_among(key, &VERDICTS);
            is_verdict_key && is_fixed_phrase(text, varying)
        }
        // A number under `result` is more often an ID or a count.
        Value::Number(number) => {
            is_among(key, &["code", "ok", "status", "success"])
                && matches!(number.as_u64(), Some(0 | 1 | 200..=204))
        }
        _ => false,
    }
}

/// Whether a text is a few plain words, without a number, a name, or a token.
fn is_fixed_phrase(text: &str, varying: &VaryingValues) -> bool {
    let is_plain = (1..=PHRASE_BYTES_MAX).contains(&text.len())
        && text
            .split([' ', '_', '-', '.', ',', '!'])
            .all(|word| word.len() <= WORD_BYTES_MAX && word.chars().all(char::is_alphabetic));
    let has_name =
        text.contains(char::is_lowercase) && text.chars().skip(1).any(char::is_uppercase);
    is_plain && !has_name && !varying.has_value_within(text)
}
