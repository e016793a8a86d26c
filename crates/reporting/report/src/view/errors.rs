//! The tables of failed requests, iterations, and checks. A failure appears in only one of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hyperscale_metrics::FlowMetric;
use hyperscale_protocol::error_text::normalize;
use hyperscale_results::{CheckSummary, ErrorSummary, JobResult};

use crate::failures::{ReasonCount, exception_counts, flow_counts};
use crate::view::measured::INCLUDES_WARMUP;
use crate::view::table::ColumnKind::{Detail, Label, Number};
use crate::view::table::{Cell, Table};

/// A few similar reasons keep their rows, because their numbers may be status codes.
const DISTINCT_REASONS_MAX: usize = 4;

/// The table of failed requests, for a running or a finished job. Each row is one cause of failure
/// in one step. A narrow view puts the `Detail` below its row.
#[must_use]
pub fn error_table(errors: &[ErrorSummary], load_started_ms: u64) -> Table {
    let columns = [
        ("Step", Label),
        ("Error", Label),
        ("Count", Number),
        ("Of step", Number),
        ("First", Number),
        ("Last", Number),
        ("Example", Detail),
    ];
    let mut table = Table::new("Errors", &columns);

    // The most frequent errors come first, so a view that limits its rows keeps them.
    for error in errors {
        // An example is useless if it is empty or only repeats the cause.
        let examples = [&error.recent_example, &error.first_example];
        let example = examples.into_iter().find(|example| !error.cause.contains(example.as_str()));
        // `fraction` is relative to the step's completed requests.
        table.rows.push(vec![
            Cell::text(&error.step),
            Cell::text(&error_name(error)),
            Cell::count(error.count),
            Cell::fraction(error.fraction),
            Cell::moment(error.first_ms, load_started_ms),
            Cell::moment(error.last_ms, load_started_ms),
            Cell::text(example.map_or("", String::as_str)),
        ]);
    }
    table
}

/// The cause, after the outcome that `retry` and the charts use, unless the cause implies that.
fn error_name(error: &ErrorSummary) -> String {
    let ErrorSummary { outcome, cause, .. } = error;
    let is_implied = matches!(outcome.as_str(), "http_4xx" | "http_5xx" | "check_failed")
        || cause.starts_with(outcome);
    let name = error.cause_with_message();
    if is_implied { name } else { format!("{outcome}: {name}") }
}

/// The reasons why iterations failed, apart from the failed requests in `errors`.
pub(super) fn iteration_table(result: &JobResult, errors: &[ErrorSummary]) -> Table {
    let mut reasons = flow_counts(result, FlowMetric::IterationFailures);
    reasons.retain(|failures| !is_explained_by_requests(failures, errors));
    reasons.extend(exception_counts(result));

    let columns = [("Workflow", Label), ("Reason", Label), ("Count", Number)];
    let mut table = Table::new("Failed iterations", &columns);
    for group in similar_reasons(reasons) {
        let ReasonCount { workflow, reason, .. } = group[0];
        let reason = if group.len() == 1 { reason.to_owned() } else { without_ids(reason) };
        table.rows.push(vec![
            Cell::text(workflow),
            Cell::text(&reason),
            Cell::count(total(&group)),
        ]);
    }
    if result.summary.after_warmup.is_some() {
        INCLUDES_WARMUP.clone_into(&mut table.caption);
    }
    table
}

/// Groups the reasons that differ only in numbers and IDs, the most frequent group first.
pub(super) fn similar_reasons(reasons: Vec<ReasonCount<'_>>) -> Vec<Vec<ReasonCount<'_>>> {
    let mut by_text = BTreeMap::<_, Vec<_>>::new();
    for failures in reasons {
        let key = (failures.workflow, without_ids(failures.reason));
        by_text.entry(key).or_default().push(failures);
    }

    let mut groups = Vec::new();
    for group in by_text.into_values() {
        if group.len() > DISTINCT_REASONS_MAX {
            groups.push(group);
        } else {
            groups.extend(group.into_iter().map(|failures| vec![failures]));
        }
    }
    groups.sort_by_key(|group| Reverse(total(group)));
    groups
}

fn total(group: &[ReasonCount<'_>]) -> u64 {
    group.iter().map(|failures| failures.count).sum()
}

/// The location of an exception keeps its line number.
fn without_ids(reason: &str) -> String {
    let (message, location) = reason.split_at(reason.rfind(" at ").unwrap_or(reason.len()));
    normalize(message, None) + location
}

/// A step can also fail without a request, for example if it gets no token.
fn is_explained_by_requests(failures: &ReasonCount<'_>, errors: &[ErrorSummary]) -> bool {
    errors.iter().any(|error| failures.reason == format!("step `{}` failed", error.step))
}

/// The checks that failed, apart from those whose failures are all in `errors`.
pub(super) fn check_table(checks: &[CheckSummary], errors: &[ErrorSummary]) -> Table {
    let mut failed: Vec<_> =
        checks.iter().filter(|check| check.failed > failures_in(errors, check)).collect();
    failed.sort_by_key(|check| Reverse(check.failed));

    let columns = [("Step", Label), ("Check", Label), ("Failed", Number), ("Rate", Number)];
    let mut table = Table::new("Failed checks", &columns);
    if checks.iter().filter(|check| check.failed > 0).count() > failed.len() {
        "The other failed checks are among the errors.".clone_into(&mut table.caption);
    }
    for check in failed {
        table.rows.push(vec![
            Cell::text(&check.step),
            Cell::text(&check.name),
            Cell::count(check.failed),
            Cell::percentage(check.failed, check.passed + check.failed),
        ]);
    }
    table
}

/// The number of failed requests that account for failures of this check.
fn failures_in(errors: &[ErrorSummary], check: &CheckSummary) -> u64 {
    let cause = format!("check failed: {}", check.name);
    // A request with an error status, or without a response, fails its checks as a consequence.
    let has_failed_check =
        |error: &&ErrorSummary| error.outcome != "check_failed" || error.cause.ends_with(&cause);
    let own = errors.iter().filter(|error| error.step == check.step).filter(has_failed_check);
    own.map(|error| error.count).sum()
}
