use hyperscale_metrics::{ErrorCause, ErrorGroup, StepIndex};

use super::*;
use crate::sample;

/// A result without signatures, whose second step has these responses and failures.
fn result_with(statuses: &[(u16, u64)], failed: u64) -> JobResult {
    let mut result = sample::result();
    result.summary.errors.clear();

    let totals = &mut result.summary.steps[1].totals;
    totals.statuses = statuses.iter().copied().collect();
    totals.outcomes.insert("http_5xx".to_owned(), failed);
    result
}

/// A table with one failure per second.
fn table_of(statuses: impl IntoIterator<Item = u16>) -> ErrorTable {
    let mut table = ErrorTable::default();
    for (second, status) in (0_u64..).zip(statuses) {
        let group = ErrorGroup { step: StepIndex(1), part: None, outcome: Outcome::Http5xx };
        let cause = ErrorCause {
            text: format!("HTTP {status}").into(),
            status: Some(status),
            message: None,
        };
        table.add(ErrorRow::single(group, cause, None, second, second * 1_000));
    }
    table
}

fn counts(rows: &[ErrorSummary]) -> Vec<(&str, u64)> {
    rows.iter().map(|row| (row.cause.as_str(), row.count)).collect()
}

#[test]
fn an_older_result_gets_a_row_for_each_status_with_only_its_own_example() {
    let rows = result_with(&[(502, 5), (503, 80)], 85).reported_errors();

    assert_eq!(counts(&rows), [("HTTP 503", 80), ("HTTP 502", 5)]);
    assert!(rows[0].first_example.contains("503"));
    assert_eq!(rows[1].first_example, "");
}

#[test]
fn statuses_that_a_check_may_have_allowed_are_not_blamed() {
    let rows = result_with(&[(502, 5), (503, 80)], 5).reported_errors();

    assert_eq!(counts(&rows), [("HTTP 5xx", 5)]);
}

#[test]
fn failures_without_a_signature_join_the_rows_and_make_their_times_unknown() {
    let mut result = result_with(&[(502, 1), (503, 9)], 10);

    result.add_errors(&table_of([503, 502, 503]));

    let rows = &result.summary.errors;
    assert_eq!(counts(rows), [("HTTP 503", 9), ("HTTP 502", 1)]);
    assert_eq!((rows[0].first_ms, rows[1].first_ms), (None, Some(1_000)));
}

#[test]
fn rare_causes_share_a_row() {
    let result = result_with(&[], 100);

    let rows = result.errors_of(&result.summary.steps, &table_of(500..600), 0);

    assert_eq!(rows.len(), CAUSES_SHOWN + 1);
    assert_eq!(counts(&rows)[0], ("HTTP 5xx (other causes)", 70));
    assert_eq!((rows[0].first_ms, rows[0].last_ms), (Some(30_000), Some(99_000)));
}

#[test]
fn rows_after_the_warmup_have_their_own_counts_and_times() {
    let result = result_with(&[(503, 2)], 2);

    let rows = result.errors_of(&result.summary.steps, &table_of([502, 503, 503, 503]), 2);

    assert_eq!(counts(&rows), [("HTTP 503", 2)]);
    assert_eq!((rows[0].first_ms, rows[0].last_ms), (Some(2_000), Some(3_000)));
}
