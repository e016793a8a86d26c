use hyperscale_analysis::{load_objection, verdict};
use hyperscale_metrics::Account;
use hyperscale_plan::Policies;
use hyperscale_results::{ClientVerdict, JobResult, Totals};

use super::*;
use crate::{junit, sample, summary_text};

const MAX_MISSING: f64 = 0.1;

/// A run of 160 iterations whose only threshold has passed.
fn passed() -> JobResult {
    let mut result = sample::result();
    result.summary.thresholds.truncate(1);
    result.summary.verdict = Verdict::Passed;
    result
}

/// Like [`passed`], but of 1,000 planned iterations, these are missing.
fn with_missing(policies: Policies, missing: &[(LoadCause, u64)]) -> JobResult {
    let mut result = passed();
    result.plan.policies = policies;
    let done = 1_000 - missing.iter().map(|(_, amount)| amount).sum::<u64>();
    let account = Account { planned: 1_000, done, missing: missing.to_vec(), ..Account::default() };

    let JobResult { plan, summary, .. } = &mut result;
    summary.account = vec![AccountView::new(plan, &plan.workflows[0], &account)];
    summary.objections.extend(load_objection(&summary.account, None, MAX_MISSING));
    (summary.verdict, summary.inconclusive) = verdict(&summary.thresholds, &summary.objections);
    result
}

#[test]
fn a_test_that_is_cancelled_before_its_load_is_not_done() {
    let mut summary = with_missing(Policies::default(), &[(LoadCause::Cancelled, 1_000)]).summary;
    summary.status = RunStatus::Cancelled;
    summary.totals = Totals::default();
    summary.tool_exit = Some(ToolExit { tool: "Locust".to_owned(), code: 0 });

    assert!(headline(&summary).starts_with("CANCELLED: the load never started"));
}

#[test]
fn dropped_and_skipped_load_is_no_pass() {
    for cause in [LoadCause::NoFreeVu, LoadCause::MaxDuration, LoadCause::TooFewRows] {
        let line = headline(&with_missing(Policies::default(), &[(cause, 860)]).summary);

        assert!(line.starts_with("INCONCLUSIVE: 86.0 % of the load is missing: "), "{line}");
    }
}

#[test]
fn a_test_that_ends_with_its_rows_says_so() {
    let policies = Policies { ends_with_rows: true, ..Policies::default() };

    assert_eq!(
        headline(&with_missing(policies, &[(LoadCause::RowsUsedUp, 860)]).summary),
        "PASSED: the test met its threshold; the load ended when the unique rows were used up"
    );
}

#[test]
fn a_script_that_marks_its_test_as_failed_does_not_pass() {
    let mut summary = passed().summary;

    summary.add_client_verdict(ClientVerdict::MarkedFailed);

    assert_eq!(headline(&summary), "FAILED: the script marked the test as failed");
}

#[test]
fn the_headline_and_junit_follow_the_exit_code_of_the_original_tool() {
    let mut result = with_missing(Policies::default(), &[(LoadCause::Aborted, 600)]);
    result.summary.status = RunStatus::Failed;
    result.summary.cause = Some("the locustfile ended the test".to_owned());

    for (code, start) in
        [(0, "DONE: the exit code is 0, as in Locust, but 60.0 %"), (115, "INCONCLUSIVE: 60.0 %")]
    {
        result.summary.tool_exit = Some(ToolExit { tool: "Locust".to_owned(), code });

        let line = headline(&result.summary);

        assert!(
            line.starts_with(start) && line.ends_with("(the locustfile ended the test)"),
            "{line}"
        );
        assert_eq!(junit(&result).contains("<error"), code != 0);
    }
}

#[test]
fn a_test_without_a_planned_end_misses_nothing_after_its_stop() {
    let endless = Policies { runs_until_stopped: true, ..Policies::default() };
    for stop in [LoadCause::Cancelled, LoadCause::Aborted] {
        let healthy = summary_text(&with_missing(endless, &[(stop, 990)]));
        let stuck = with_missing(endless, &[(stop, 990), (LoadCause::TaskStuck, 5)]);

        assert!(healthy.contains("5 users ran for 4.0 s, until the test was stopped"), "{healthy}");
        assert!(!healthy.contains("is missing") && !healthy.contains("planned"), "{healthy}");
        assert!(headline(&stuck.summary).starts_with("INCONCLUSIVE: 50.0 %"));
    }
}
