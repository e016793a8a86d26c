//! `retry` on a request or a group.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_plan::Retry;
use hyperscale_plan::limits::RETRIES_MAX;

use super::Compiler;
use super::fields::Fields;
use super::names::unknown_name;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

const BACKOFF_DEFAULT: Duration = Duration::from_millis(100);
/// The longest `Retry-After` that `retry_after: true` follows.
const RETRY_AFTER_DEFAULT: Duration = Duration::from_secs(60);
const SQLSTATE_LENGTH: usize = 5;
const MYSQL_ERROR_MIN: u16 = 1_000;

impl Compiler<'_> {
    /// `action` is the protocol of the step, or `group`. It decides which error codes `on` takes.
    pub(super) fn retry(&mut self, node: &Node, action: &str) -> Retry {
        let fields = Fields::of(node);
        let times = self.read_integer(fields.get("times"), 1, RETRIES_MAX).unwrap_or(1);
        let on = self.retried_failures(fields.get("on"), action);
        let backoff = self.read(fields.get("backoff"), Consts::duration).unwrap_or(BACKOFF_DEFAULT);

        // `retry_after` is a boolean, or the longest time to wait.
        let retry_after = fields.get("retry_after").and_then(|node| match self.consts.bool(node) {
            Ok(follows) => follows.then_some(RETRY_AFTER_DEFAULT),
            Err(_) => self.read(Some(node), Consts::positive_duration),
        });
        Retry { times, on, backoff, retry_after }
    }

    /// Reads `on`: the outcomes, statuses and error codes that cause a retry, without duplicates.
    /// `any` stands for all failed outcomes, and is the default.
    fn retried_failures(&mut self, node: Option<&Node>, action: &str) -> Vec<String> {
        let mut failures: Vec<String> = Vec::new();
        for (name, node) in self.read(node, Consts::texts).unwrap_or_default() {
            let is_status = name.parse::<u16>().is_ok_and(|status| (100..=599).contains(&status));
            let is_outcome = failed_outcomes().any(|outcome| outcome == name);
            if name == "any" {
                failures.extend(failed_outcomes().map(str::to_owned));
            } else if is_status || is_outcome || is_error_code(&name, action) {
                failures.push(name);
            } else {
                self.collector.push_once(unknown_failure(node.span, &name, action));
            }
        }
        if failures.is_empty() {
            failures.extend(failed_outcomes().map(str::to_owned));
        }

        let mut seen = BTreeSet::new();
        failures.retain(|name| seen.insert(name.clone()));
        failures
    }
}

fn failed_outcomes() -> impl Iterator<Item = &'static str> {
    Outcome::ALL.into_iter().filter(|outcome| outcome.is_failure()).map(Outcome::as_str)
}

fn unknown_failure(span: Span, name: &str, action: &str) -> Draft {
    let note = match action {
        "sql" | "group" => "or use a status, or an SQLSTATE such as 40001",
        "redis" => "or use the first word of an error, such as TRYAGAIN",
        _ => "or use a status such as 503",
    };
    unknown_name(span, "outcome", name, failed_outcomes().chain(["any"])).note(note).link("retries")
}

/// Whether a name has the form of an error code of the step's protocol.
fn is_error_code(name: &str, action: &str) -> bool {
    let is_upper = name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    let is_mysql_number = name.parse::<u16>().is_ok_and(|number| number >= MYSQL_ERROR_MIN);
    let is_sql_code = is_upper && (name.len() == SQLSTATE_LENGTH || is_mysql_number);
    let is_redis_code =
        name.len() >= "ERR".len() && name.bytes().all(|byte| byte.is_ascii_uppercase());

    match action {
        "sql" => is_sql_code,
        "redis" => is_redis_code,
        // A group may contain steps of either protocol.
        "group" => is_sql_code || is_redis_code,
        _ => false,
    }
}
