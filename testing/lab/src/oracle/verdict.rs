//! Compares the verdict and the result of each threshold with what the log expects.
//!
//! A test must not pass if a threshold clearly fails, or if clearly too much load is missing. It
//! must pass if all thresholds and the default limits clearly pass, and nothing suggests missing load.

use super::defaults::meets_default_limits;
use super::outputs::{Evidence, ThresholdResult, Verdict};
use super::review::{Review, Rule};
use super::samples::{Expectation, SPARE};
use super::thresholds::Thresholds;
use super::waits::Waits;
use crate::case::{Aggregate, Subject, Threshold};
use crate::log::Entry;

const WRONG_PASS: Rule = Rule::strict("verdict: a test that the log fails does not pass");
const WRONG_FAILURE: Rule = Rule::strict("verdict: a test that the log passes does pass");
pub(super) const HEALTHY: Rule = Rule::statistical("verdict: a healthy target passes", 1);
const LISTED: Rule = Rule::strict("verdict: each threshold is listed");
const THRESHOLD_FAILS: Rule = Rule::strict("verdict: a threshold that the log fails does not pass");
const THRESHOLD_PASSES: Rule =
    Rule::strict("verdict: a threshold that the log passes does not fail");
const COUNT: Rule = Rule::strict("verdict: a threshold counts what the log has");
const STALL: Rule = Rule::strict("account: a stall is missing load with the cause `stalled`");
const JUNIT: Rule = Rule::strict("verdict: JUnit has a failure unless the test passes");
const EXIT_CODE: Rule = Rule::strict("verdict: the exit code follows from it");

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, log, summary, .. } = evidence;
    let waits = Waits::new(case, log);
    let thresholds = Thresholds::new(case, log, &waits);
    let knows_waits = case.proves(Subject::Waits);

    // An unanswered request or missing load may rightly fail a threshold that the log passes.
    let is_complete = if knows_waits {
        waits.is_all_overdue_answered()
    } else {
        !log.entries.iter().any(Entry::is_unanswered)
            && summary.account.iter().all(|account| account.missing <= 0.0)
    };

    let mut expectations = Vec::new();
    for (threshold, result) in evidence.thresholds() {
        let expectation = thresholds.expectation(threshold);
        expectations.push(expectation);
        review.expect(LISTED, result.is_some(), || format!("{threshold:?}"));
        if let Some(result) = result {
            let is_excused = expectation == Expectation::Passes && !is_complete;
            let expectation = if is_excused { Expectation::Unclear } else { expectation };
            check_threshold(&thresholds, threshold, expectation, result, review);
        }
    }

    let has_sent_load = if knows_waits { !waits.may_be_stalled() } else { case.is_healthy() };
    if expectations.contains(&Expectation::Fails)
        || (knows_waits && waits.is_load_clearly_missing())
    {
        review.expect(WRONG_PASS, !summary.has_passed(), || {
            format!("the log expects {expectations:?}")
        });
    } else if has_sent_load
        && meets_default_limits(case, log)
        && expectations.iter().all(|each| *each == Expectation::Passes)
    {
        review.expect(WRONG_FAILURE, summary.has_passed(), || summary.describe_verdict());
    }
    if case.is_healthy() {
        review.expect(HEALTHY, summary.has_passed(), || summary.describe_verdict());
    }
}

fn check_threshold(
    thresholds: &Thresholds<'_>,
    threshold: &Threshold,
    expectation: Expectation,
    result: &ThresholdResult,
    review: &mut Review,
) {
    let name = &result.expression;
    let describe = || {
        format!(
            "`{name}` is {:?}, and the log has {} hits",
            result.value,
            thresholds.hits(threshold)
        )
    };
    match expectation {
        Expectation::Fails => review.expect(THRESHOLD_FAILS, !result.passed, describe),
        Expectation::Passes => {
            review.expect(THRESHOLD_PASSES, result.passed || result.not_judged.is_some(), describe);
        }
        Expectation::Unclear => {}
    }

    if matches!(threshold.aggregate, Aggregate::CountBelow | Aggregate::CountAtLeast) {
        let logged = thresholds.hits(threshold).widened(SPARE);
        review.expect_within(COUNT, name, result.value.unwrap_or(0.0), logged);
    }
}

pub(super) fn check_stall(evidence: &Evidence<'_>, review: &mut Review) {
    if Waits::new(evidence.case, evidence.log).is_clearly_stalled() {
        let accounts = &evidence.summary.account;
        let is_reported = accounts.iter().any(|account| account.missing_by("stalled") > 0.0);
        review.expect(STALL, is_reported, || format!("{accounts:?}"));
    }
}

pub(super) fn check_outputs_agree(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { outputs, summary, .. } = evidence;

    let has_element = ["<failure", "<error"].iter().any(|tag| outputs.junit.contains(tag));
    let has_count = [" failures=\"", " errors=\""].iter().any(|attribute| {
        outputs.junit.split(attribute).skip(1).any(|rest| !rest.starts_with("0\""))
    });
    review.expect(JUNIT, (has_element || has_count) != summary.has_passed(), || {
        summary.describe_verdict()
    });

    if let Some(code) = outputs.exit_code {
        let expected = match summary.verdict {
            Verdict::Passed | Verdict::NotJudged => 0,
            Verdict::Broken => 99,
            Verdict::Inconclusive => 115,
        };
        review.expect(EXIT_CODE, code == expected, || {
            format!("{code}, but {}", summary.describe_verdict())
        });
    }
}
