//! Every conclusion, with what each command and each report makes of it.

use hyperscale_metrics::LoadCause;
use hyperscale_report::{headline, junit, markdown};
use hyperscale_results::RunOutcome;

use super::*;
use crate::sample;

const LOCUST: ExitRules = ExitRules::Locust(LocustEnd { code: Some(0), has_endless_shape: false });

/// How a job ended, before its client's part.
#[derive(Debug, Clone, Copy)]
enum End {
    Completed,
    Cancelled,
    TimedOut,
    Aborted(Abort),
    Failed(FailureKind),
}

/// A run with one threshold, or with none if its verdict is `NotEvaluated`.
fn run(end: End, verdict: Verdict, of_client: &[ClientVerdict]) -> JobResult {
    let mut result = sample::result();
    let summary = &mut result.summary;
    summary.account.clear();
    summary.checks.clear();
    summary.thresholds.truncate(usize::from(verdict != Verdict::NotEvaluated));
    summary
        .thresholds
        .iter_mut()
        .for_each(|threshold| threshold.passed = verdict != Verdict::Failed);
    summary.verdict = verdict;
    if verdict == Verdict::Inconclusive {
        summary.objections = vec![Objection::Silence { since_ms: 2_000 }];
        summary.inconclusive = Some("no request was answered".to_owned());
    }

    (summary.status, summary.cause_kind, summary.abort) = match end {
        End::Completed => (RunStatus::Completed, None, None),
        End::Cancelled => (RunStatus::Cancelled, None, None),
        End::TimedOut => (RunStatus::TimedOut, None, None),
        End::Aborted(abort) => (RunStatus::Failed, Some(FailureKind::Test), Some(abort)),
        End::Failed(kind) => (RunStatus::Failed, Some(kind), None),
    };
    summary.cause = (summary.status != RunStatus::Completed).then(|| "it ended early".to_owned());
    if let Some(cause) = summary.cause.clone().filter(|_| verdict == Verdict::Passed) {
        summary.objections = vec![Objection::EndedEarly { cause }];
    }

    for verdict in of_client {
        summary.add_client_verdict(verdict.clone());
    }
    result
}

/// A run, the first word of its headline, its outcome in the history, and the exit codes of
/// Hyperscale's own commands, of `k6`, and of `locust` if Locust itself succeeds.
type Case = (JobResult, &'static str, RunOutcome, [u8; 3]);

#[rustfmt::skip]
fn cases() -> Vec<Case> {
    use ClientVerdict::{ExitCode, MarkedFailed, MasterLost};
    use End::{Aborted, Cancelled, Completed, TimedOut};
    use RunOutcome as Is;
    use Verdict::{Failed, Inconclusive, NotEvaluated, Passed};

    let worse = || ClientVerdict::worse("main.json", "it is slower");
    let not_compared = ClientVerdict::NotCompared { reason: "no run".to_owned(), is_alarming: false };

    vec![
        (run(Completed, Passed, &[]),                           "PASSED",       Is::Passed,       [0, 0, 0]),
        (run(Completed, NotEvaluated, &[]),                     "DONE",         Is::Finished,     [0, 0, 0]),
        (run(Completed, Inconclusive, &[]),                     "INCONCLUSIVE", Is::Inconclusive, [115, 115, 115]),
        (run(Completed, Failed, &[]),                           "FAILED",       Is::Failed,       [99, 99, 99]),
        (run(Completed, Passed, &[worse()]),                    "FAILED",       Is::Failed,       [99, 99, 99]),
        (run(Completed, Passed, &[not_compared]),               "INCONCLUSIVE", Is::Inconclusive, [115, 115, 115]),
        (run(Completed, Passed, &[MarkedFailed]),               "FAILED",       Is::Failed,       [110, 110, 110]),
        (run(Completed, Failed, &[MarkedFailed]),               "FAILED",       Is::Failed,       [99, 110, 99]),
        (run(Completed, Passed, &[ExitCode { code: 3 }]),       "FAILED",       Is::Failed,       [110, 110, 110]),
        (run(Completed, Passed, &[MarkedFailed, worse()]),      "FAILED",       Is::Failed,       [99, 110, 99]),
        (run(Cancelled, Passed, &[]),                           "CANCELLED",    Is::Stopped,      [105, 105, 105]),
        (run(Cancelled, Inconclusive, &[]),                     "CANCELLED",    Is::Stopped,      [105, 105, 115]),
        (run(Cancelled, Failed, &[]),                           "CANCELLED",    Is::Stopped,      [99, 105, 99]),
        (run(Cancelled, Passed, &[MasterLost]),                 "INCONCLUSIVE", Is::Inconclusive, [115, 115, 115]),
        (run(TimedOut, Passed, &[]),                            "TIMED OUT",    Is::Failed,       [102, 102, 102]),
        (run(TimedOut, Failed, &[]),                            "TIMED OUT",    Is::Failed,       [99, 99, 99]),
        (run(Aborted(Abort::Step), Passed, &[]),                "FAILED",       Is::Failed,       [108, 108, 0]),
        (run(Aborted(Abort::Step), Failed, &[]),                "FAILED",       Is::Failed,       [99, 99, 99]),
        (run(Aborted(Abort::Script), Failed, &[]),              "FAILED",       Is::Failed,       [108, 108, 99]),
        (run(Aborted(Abort::InitFailed), Passed, &[]),          "FAILED",       Is::Failed,       [107, 107, 1]),
        (run(Aborted(Abort::SetupFailed), Passed, &[]),         "FAILED",       Is::Failed,       [107, 107, 1]),
        (run(Aborted(Abort::TeardownFailed), Failed, &[]),      "FAILED",       Is::Failed,       [107, 107, 1]),
        (run(Aborted(Abort::SetupTimedOut), Passed, &[]),       "FAILED",       Is::Failed,       [100, 100, 100]),
        (run(Aborted(Abort::TeardownTimedOut), Passed, &[]),    "FAILED",       Is::Failed,       [101, 101, 101]),
        (run(End::Failed(FailureKind::Threshold), Failed, &[]), "FAILED",       Is::Failed,       [99, 99, 99]),
        (run(End::Failed(FailureKind::Placement), Passed, &[]), "FAILED",       Is::Failed,       [111, 111, 111]),
    ]
}

fn has_junit_problem(result: &JobResult) -> bool {
    let xml = junit(result);
    xml.contains("<failure") || xml.contains("<error")
}

#[test]
fn each_command_has_the_exit_code_of_the_manual() {
    for (result, _, _, expected) in cases() {
        let [own, k6, locust] =
            [ExitRules::Own, ExitRules::K6, LOCUST].map(|rules| exit_of(&result, rules));

        assert_eq!(
            [own.code(), k6.code(), locust.code_in_locust()],
            expected,
            "{}",
            headline(&result.summary)
        );
    }
}

#[test]
fn all_reports_agree_with_the_exit_code() {
    for (result, word, outcome, [code, ..]) in cases() {
        let line = headline(&result.summary);

        assert!(line.starts_with(word), "{line}");
        assert_eq!(RunOutcome::of(&result.summary), outcome, "{line}");
        assert_eq!(has_junit_problem(&result), code != 0, "{line}");
        assert_eq!(markdown(&result).contains('✅'), code == 0, "{line}");
        assert!(hyperscale_page::html(&result).contains(&format!("{word}: ")), "{line}");
    }
}

#[test]
fn a_stored_run_keeps_its_conclusion() {
    for (result, ..) in cases() {
        let json = serde_json::to_vec(&result).unwrap();

        let stored = hyperscale_migrate::result_from_json(&json).unwrap();

        assert_eq!(stored.summary.conclusion(), result.summary.conclusion());
        assert_eq!(headline(&stored.summary), headline(&result.summary));
    }
}

#[test]
fn the_wording_of_a_reason_decides_nothing() {
    let sentence = ClientVerdict::MarkedFailed.reason();
    let result =
        run(End::Completed, Verdict::Passed, &[ClientVerdict::Failures { reason: sentence }]);

    assert_eq!(exit_of(&result, ExitRules::Own), Exit::ThresholdFailed);
}

#[test]
fn locust_accepts_a_stop_but_no_other_missing_load() {
    let without_thresholds = |end, cause| {
        let mut result = run(end, Verdict::Inconclusive, &[]);
        result.plan.thresholds.clear();
        result.plan.workflows.clear();
        result.summary.objections = vec![Objection::MissingLoad {
            workflow: None,
            fraction: 0.6,
            allowed: 0.01,
            cause,
            description: String::new(),
            has_other_causes: false,
        }];
        result.summary.tool_exit = tool_exit(&result, LOCUST);
        result
    };
    let stopped = without_thresholds(End::Aborted(Abort::Script), LoadCause::Aborted);
    let stuck = without_thresholds(End::Completed, LoadCause::TaskStuck);

    assert_eq!(exit_of(&stopped, LOCUST), Exit::Passed);
    assert!(headline(&stopped.summary).starts_with("DONE: the exit code is 0, as in Locust"));
    assert!(!has_junit_problem(&stopped));
    assert_eq!(tool_exit(&stopped, ExitRules::Own), None);
    assert_eq!(exit_of(&stuck, LOCUST), Exit::Inconclusive);
    assert!(headline(&stuck.summary).starts_with("INCONCLUSIVE"));
}

#[test]
fn the_exit_code_of_locust_itself_comes_first() {
    let result = run(End::Completed, Verdict::Failed, &[]);
    let ending_with = |code| ExitRules::Locust(LocustEnd { code, has_endless_shape: false });

    assert_eq!(exit_of(&result, ending_with(Some(3))).code_in_locust(), 3);
    assert_eq!(exit_of(&result, ending_with(None)), Exit::ThresholdFailed);
}
