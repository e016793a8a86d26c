//! Conditions on the messages that a page shows after a write, found by their usual CSS classes.
//!
//! A class such as `error` alone is not enough, because it also marks the rows of a list, which
//! other VUs change. Warnings are ignored, because they also accompany a success.

use super::proof::is_false;
use crate::correlate::response::Response;
use crate::expression::string_literal;

const ERRORS: [&str; 10] = [
    ".alert-danger",
    ".alert-error",
    ".error-message",
    ".flash-error",
    ".flash.error",
    ".message.error",
    ".notice-error",
    ".notification.is-danger",
    "[class*=message] > .error",
    "[role=alert][class*=error]",
];
const SUCCESSES: [&str; 9] = [
    ".alert-success",
    ".success-message",
    ".flash-success",
    ".flash.success",
    ".message.success",
    ".notice-success",
    ".notification.is-success",
    "[class*=message] > .success",
    "[role=alert][class*=success]",
];

/// Returns a condition against the kinds of error messages that the recorded response lacks.
pub(super) fn no_error_condition(response: &Response<'_>) -> String {
    let absent: Vec<&str> =
        ERRORS.into_iter().filter(|selector| is_false(&presence(selector), response)).collect();
    format!(r#"{} == """#, text_of(&absent.join(", ")))
}

/// Returns a condition for each kind of success message.
pub(super) fn success_conditions() -> impl Iterator<Item = String> {
    SUCCESSES.into_iter().map(presence)
}

fn presence(selector: &str) -> String {
    format!(r#"{} != """#, text_of(selector))
}

/// Only text counts, because many pages have empty elements for their scripts to fill.
fn text_of(selector: &str) -> String {
    format!(r#"css_all({}).join("")"#, string_literal(selector))
}
