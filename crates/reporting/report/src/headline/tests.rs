use hyperscale_analysis::verdict;
use hyperscale_metrics::{Account, LoadCause, MetricKind, Unit};
use hyperscale_plan::{Plan, Policies};
use hyperscale_results::{
    ClientVerdict, JobResult, MetricSummary, ToolExit, is_implicit_threshold,
};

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
    (summary.verdict, summary.inconclusive) =
        verdict(&summary.thresholds, &summary.account, None, MAX_MISSING);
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
fn the_share_of_failures_says_what_it_counts_if_a_group_was_retried() {
    let mut summary = passed().summary;
    summary.totals = Totals { requests: 8, failed: 1, superseded: Some(4), ..Totals::default() };
    summary.unjudged_failures = Some(1);

    assert_eq!(
        uncovered_failures_text(&summary).unwrap(),
        "25.0 % of the requests failed (1 of 4, not counting 4 whose group was then retried), \
         which no threshold covers"
    );
}

#[test]
fn an_implicit_threshold_can_fail_a_test_but_not_pass_it() {
    let mut summary = passed().summary;
    summary.thresholds[0].is_implicit = true;
    summary.thresholds[0].expression = "failed_iterations.count == 0".to_owned();

    (summary.verdict, _) = verdict(&summary.thresholds, &[], None, MAX_MISSING);
    assert_eq!(summary.verdict, Verdict::NotEvaluated);
    assert_eq!(headline(&summary), "DONE: the test has no thresholds");

    summary.thresholds[0].passed = false;
    (summary.verdict, _) = verdict(&summary.thresholds, &[], None, MAX_MISSING);
    assert_eq!(
        headline(&summary),
        "FAILED: too many iterations failed for the implicit `failed_iterations.count == 0`"
    );
}

#[test]
fn only_the_threshold_that_the_compiler_adds_is_implicit() {
    for (written, expected) in
        [("failed < 1%", &[false, true][..]), ("failed_iterations < 1%", &[false])]
    {
        let Plan { thresholds, .. } = sample::plan(&format!(
            "
target: http://127.0.0.1
thresholds: [ {written} ]
workflows:
  shop:
    load: once
    steps:
      - get: /
      - fail: lost"
        ));

        assert_eq!(thresholds.iter().map(is_implicit_threshold).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_pass_mentions_iterations_that_did_not_finish() {
    for (finished, caveat) in [
        (0, ", but no iteration finished"),
        (1, ", but 75.0 % of the iterations were interrupted"),
        (100, ""),
    ] {
        let mut summary = passed().summary;
        summary.totals.iterations = finished;
        summary.totals.iterations_cut = 3;

        assert_eq!(headline(&summary), format!("PASSED: the test met its threshold{caveat}"));
    }
}

#[test]
fn a_pass_mentions_dropped_and_skipped_load() {
    let as_in_k6 = Policies { excuses_generator_limits: true, ..Policies::default() };
    for cause in [LoadCause::NoFreeVu, LoadCause::MaxDuration] {
        let line = headline(&with_missing(as_in_k6, &[(cause, 860)]).summary);

        assert!(
            line.starts_with(
                "PASSED: the test met its threshold, but 86.0 % of the load is missing: "
            ),
            "{line}"
        );
    }
}

#[test]
fn a_pass_mentions_vus_that_stopped_on_purpose() {
    let result = with_missing(Policies::default(), &[(LoadCause::VuStopped, 993)]);

    assert_eq!(
        headline(&result.summary),
        "PASSED: the test met its threshold, but VUs stopped as the test asked, so 99.3 % of the \
         planned load did not run"
    );
}

#[test]
fn a_pass_mentions_a_step_that_only_timed_out() {
    let mut summary = passed().summary;
    let outcomes = [("timeout".to_owned(), 2)].into();
    summary.steps[0].totals = Totals { requests: 2, failed: 2, outcomes, ..Totals::default() };

    let expected = format!(", but {} never got a response", summary.steps[0].name);
    assert!(headline(&summary).ends_with(&expected), "{}", headline(&summary));
}

#[test]
fn a_pass_mentions_iterations_that_threw() {
    let mut summary = passed().summary;
    summary.metrics.push(MetricSummary {
        name: SCRIPT_ERRORS.to_owned(),
        kind: MetricKind::Counter,
        unit: Unit::NONE,
        tags: [].into(),
        values: [("count".to_owned(), 120.0)].into(),
    });

    assert_eq!(
        headline(&summary),
        "PASSED: the test met its threshold, but 75.0 % of the iterations threw an exception"
    );
}

#[test]
fn a_script_that_marks_its_test_as_failed_does_not_pass() {
    let mut summary = passed().summary;

    summary.add_client_verdict(ClientVerdict::MarkedFailed);

    assert_eq!(headline(&summary), "FAILED: the script marked the test as failed");
}

#[test]
fn only_load_that_the_target_has_cost_is_left_to_the_original_tool() {
    use LoadCause::{GeneratorLate, TaskStuck, WorkerLost};

    for (missing, expected) in [
        (&[(TaskStuck, 600)][..], true),
        (&[(TaskStuck, 600), (GeneratorLate, 5)], true),
        (&[(TaskStuck, 600), (GeneratorLate, 200)], false),
        (&[(TaskStuck, 600), (WorkerLost, 5)], false),
        (&[(TaskStuck, 20), (GeneratorLate, 90)], false),
    ] {
        let summary = with_missing(Policies::default(), missing).summary;

        assert_eq!(
            hyperscale_analysis::is_inconclusive_only_by_target(&summary, MAX_MISSING),
            expected,
            "{missing:?}"
        );
    }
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

#[test]
fn the_reason_accounts_for_each_failed_threshold() {
    let mut summary = sample::result().summary;
    summary.thresholds[1].is_implicit = true;
    summary.thresholds[1].expression = "requests.count{name=pya} > 0".to_owned();
    assert_eq!(
        failure_reason(&summary),
        "no request has the name `pya`, which a threshold refers to"
    );

    summary.thresholds[0].passed = false;
    assert_eq!(failure_reason(&summary), "1 of 1 threshold failed, as did 1 implicit threshold");
}

#[test]
fn the_lack_of_thresholds_is_mentioned_once() {
    let mut summary = passed().summary;
    summary.thresholds.clear();
    summary.totals = Totals { requests: 8, failed: 4, ..Totals::default() };
    summary.unjudged_failures = Some(4);

    assert_eq!(
        headline(&summary),
        "DONE: the test has no thresholds, but 50.0 % of the requests failed"
    );
}
