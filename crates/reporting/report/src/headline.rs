//! The first line of a summary. Its first word agrees with the exit code, and a success is followed
//! by whatever makes it worth less than it seems.
//!
//! Besides the thresholds that the user has written, a summary can have implicit ones, which
//! Hyperscale adds. They can fail a test, but cannot make it pass.

#[cfg(test)]
mod tests;

use std::fmt;

use hyperscale_metrics::{FlowMetric, LoadCause};
use hyperscale_model::{Outcome, Verdict};
use hyperscale_results::{
    AccountView, MetricSummary, RunStatus, Summary, ToolExit, Totals, count, plain, pluralize,
    required_request_name, share,
};
use serde::Serialize;

use crate::failures::SCRIPT_ERRORS;

/// The headline mentions unanswered requests and exceptions if they are at least 1 in `MANY_FROM`.
const MANY_FROM: u64 = 20;

/// The verdict with its reason.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Headline {
    /// Such as `PASSED`. The answer of a capacity search has none.
    pub(crate) word: Option<String>,
    pub(crate) reason: String,
}

impl Headline {
    pub(crate) fn new(word: &str, reason: String) -> Self {
        Self { word: Some(word.to_owned()), reason }
    }
}

impl fmt::Display for Headline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.word.is_some() && !self.reason.is_empty() { ": " } else { "" };
        write!(f, "{}{separator}{}", self.word.as_deref().unwrap_or_default(), self.reason)
    }
}

/// The verdict in a line.
#[must_use]
pub fn headline(summary: &Summary) -> String {
    headline_of(summary).to_string()
}

pub(crate) fn headline_of(summary: &Summary) -> Headline {
    if let Some(ToolExit { tool, code: 0 }) = &summary.tool_exit
        && is_cancelled_before_load(summary)
    {
        let reason = format!("the load never started; the exit code is 0, as in {tool}");
        return Headline::new("CANCELLED", reason);
    }

    // The verdict decides if the job completed, lost its Locust master, or takes its exit code from
    // another tool's rules. Otherwise, the line gives the cause of the early end.
    let is_decided = summary.is_decided_by_verdict();
    let Headline { word, reason: mut line } =
        if is_decided { verdict_text(summary) } else { status_text(summary) };

    // The statistics of a capacity search are only those of one trial, so they get no caveats.
    let mut caveats = Vec::new();
    let is_success = matches!(summary.verdict, Verdict::Passed | Verdict::NotEvaluated);
    if is_decided && is_success && summary.capacity.is_none() {
        caveats = success_caveats(summary);
    }
    // The reason why the run was not compared with its baseline may already be the verdict's.
    if !summary.is_inconclusive_by_baseline() {
        caveats.extend(summary.not_compared.as_deref().map(plain));
    }
    if !caveats.is_empty() {
        line += &format!(", but {}", caveats.join(", and "));
    } else if is_decided && is_success && summary.account.iter().any(has_used_up_its_rows) {
        line += "; the load ended when the unique rows were used up";
    }

    // If the exit code follows k6 or Locust, even a job that ended early is described by its
    // verdict, so the line still lacks the cause of that end.
    if summary.tool_exit.is_some()
        && let Some(cause) = &summary.cause
    {
        line += &format!(" ({})", plain(cause));
    }
    Headline { word, reason: line }
}

fn is_cancelled_before_load(summary: &Summary) -> bool {
    summary.status == RunStatus::Cancelled
        && summary.totals.requests == 0
        && summary.account.iter().all(|account| account.missing >= account.planned)
}

fn success_caveats(summary: &Summary) -> Vec<String> {
    // If there are no thresholds, the headline has already said so.
    let has_thresholds = summary.thresholds.iter().any(|threshold| !threshold.is_implicit);
    let failures =
        if has_thresholds { uncovered_failures_text(summary) } else { failures_text(summary) };
    failures.into_iter().chain(load_caveats(summary)).collect()
}

/// A remark if many requests failed that no threshold covers.
pub(crate) fn uncovered_failures_text(summary: &Summary) -> Option<String> {
    failures_text(summary).map(|failures| format!("{failures}, which no threshold covers"))
}

fn failures_text(summary: &Summary) -> Option<String> {
    let failed = summary.unjudged_failures?;
    let ended = summary.totals.ended();

    // The percentage leaves out successful requests whose group was retried. The totals include
    // them, so the percentage alone would seem to contradict the totals.
    let basis = match summary.totals.superseded {
        None | Some(0) => String::new(),
        Some(superseded) => format!(
            " ({} of {}, not counting {} whose group was then retried)",
            count(failed),
            count(ended),
            count(superseded)
        ),
    };
    let percentage = share(failed, ended);
    Some(format!("{percentage} of the requests failed{basis}"))
}

/// The ways in which much of the load did not do what the test describes, one clause each.
pub(crate) fn load_caveats(summary: &Summary) -> Vec<String> {
    let Totals { unanswered, requests, iterations, iterations_idle, .. } = summary.totals;
    let mut caveats = Vec::new();

    if unanswered > 0 && unanswered * MANY_FROM >= requests {
        caveats.push(format!("{} of the requests were unanswered", share(unanswered, requests)));
    } else if let Some(step) = summary.steps.iter().find(|step| got_no_response(&step.totals)) {
        caveats.push(format!("{} never got a response", plain(&step.name)));
    }
    caveats.extend(missing_load(&summary.account));
    caveats.extend(interrupted_iterations(summary));

    let thrown = count_of(&summary.metrics, SCRIPT_ERRORS).min(iterations);
    let failed = count_of(&summary.metrics, FlowMetric::IterationFailures.name()).min(iterations);
    for (affected, is_many, what) in [
        (thrown, thrown * MANY_FROM >= iterations, "threw an exception"),
        (failed, failed * 2 > iterations, "failed"),
        (iterations_idle, iterations_idle * 2 > iterations, "sent no request"),
    ] {
        if affected > 0 && is_many {
            caveats.push(format!("{} of the iterations {what}", share(affected, iterations)));
        }
    }
    caveats
}

/// Whether several requests of a step timed out or hung, and none ended in another way.
fn got_no_response(totals: &Totals) -> bool {
    let timeouts = totals.outcomes.get(Outcome::Timeout.as_str()).copied().unwrap_or(0);
    timeouts == totals.ended() && timeouts + totals.unanswered > 1
}

/// Whether a workflow has ended early only because it had used each of its rows, as the test asked.
fn has_used_up_its_rows(account: &AccountView) -> bool {
    let mut causes = account.causes.iter().map(|missing| missing.cause).peekable();
    causes.peek().is_some() && causes.all(|cause| cause == LoadCause::RowsUsedUp)
}

/// Describes the workflow that lacks the most load, if that is at least half.
fn missing_load(accounts: &[AccountView]) -> Option<String> {
    let fraction = |account: &AccountView| account.missing / account.planned;
    let worst = accounts
        .iter()
        .filter(|account| fraction(account) >= 0.5 && !has_used_up_its_rows(account))
        .max_by(|a, b| fraction(a).total_cmp(&fraction(b)))?;

    let of_workflow =
        if accounts.len() > 1 { format!(" of {}", worst.workflow) } else { String::new() };
    let percentage = worst.missing_percentage();

    // The causes are sorted by size, the largest first.
    if worst.causes.first()?.cause == LoadCause::VuStopped {
        let has_other_causes = worst.causes.iter().any(|missing| !missing.cause.is_intended());
        let link = if has_other_causes { "which is the main reason that" } else { "so" };
        return Some(plain(&format!(
            "VUs{of_workflow} stopped as the test asked, {link} {percentage} of the planned load \
             did not run"
        )));
    }
    let main_cause = &worst.causes.first()?.text;
    Some(plain(&format!("{percentage} of the load{of_workflow} is missing: {main_cause}")))
}

fn interrupted_iterations(summary: &Summary) -> Option<String> {
    let Totals { iterations: finished, iterations_cut: interrupted, .. } = summary.totals;
    if interrupted == 0 {
        None
    } else if finished == 0 {
        Some("no iteration finished".to_owned())
    } else if interrupted > finished {
        let percentage = share(interrupted, interrupted + finished);
        Some(format!("{percentage} of the iterations were interrupted"))
    } else {
        // The iterations of a fast workflow can outnumber those of a workflow that never finished.
        summary.never_ran.first().map(|step| format!("{} never ran", plain(step)))
    }
}

/// The total of a counter over all its tags, or 0 if the run does not have it.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
pub(crate) fn count_of(metrics: &[MetricSummary], counter: &str) -> u64 {
    let total = metrics.iter().find(|metric| metric.name == counter && metric.tags.is_empty());
    total.and_then(|metric| metric.values.get("count")).map_or(0, |count| *count as u64)
}

/// The verdict and its reason. A finished capacity search states the rate that it found instead.
/// `plain` makes a text safe to print: the result has no control characters.
fn verdict_text(summary: &Summary) -> Headline {
    let search = summary.capacity.as_ref().filter(|capacity| capacity.ended.is_some());
    let written = summary.thresholds.iter().filter(|threshold| !threshold.is_implicit).count();
    let has_compared_builds = summary.comparison.as_ref().is_some_and(|it| it.is_paired);

    let (word, reason) = match summary.verdict {
        Verdict::Passed if let Some(search) = search => {
            return Headline { word: None, reason: plain(&search.text) };
        }
        Verdict::Passed | Verdict::NotEvaluated if written == 0 && has_compared_builds => {
            ("PASSED", "the new build is not worse than the old one".to_owned())
        }
        Verdict::Passed | Verdict::NotEvaluated if written == 0 => {
            ("DONE", "the test has no thresholds".to_owned())
        }
        Verdict::NotEvaluated => ("DONE", "no threshold was evaluated".to_owned()),
        Verdict::Passed if written == 1 => ("PASSED", "the test met its threshold".to_owned()),
        Verdict::Passed if written == 2 => ("PASSED", "both thresholds passed".to_owned()),
        Verdict::Passed => ("PASSED", format!("all {written} thresholds passed")),
        Verdict::Inconclusive => ("INCONCLUSIVE", summary.inconclusive.clone().unwrap_or_default()),
        // A search explains the failure only if it found no rate that the target sustains.
        Verdict::Failed => match search.filter(|search| search.holds.is_none()) {
            Some(search) => ("FAILED", search.text.clone()),
            None => ("FAILED", failure_reason(summary)),
        },
    };

    // `hyperscale k6` and `hyperscale locust` can exit with 0 despite the verdict, as the original
    // tool would.
    match summary.accepted_by() {
        Some(tool) => Headline::new(
            "DONE",
            format!("the exit code is 0, as in {tool}, but {}", plain(&reason)),
        ),
        None => Headline::new(word, plain(&reason)),
    }
}

/// Says why a test failed. The most basic problem wins, because it usually explains the others. The
/// caller has already established the failure. "Written" thresholds are the user's own.
fn failure_reason(summary: &Summary) -> String {
    if summary.totals.has_only_failures() {
        return match summary.totals.failed {
            1 => "the only request failed".to_owned(),
            requests => format!("all {} requests failed", count(requests)),
        };
    }

    // `is_about_load` marks a failure that is listed as a threshold, with a whole sentence as its
    // expression. Besides problems with the load, this includes a regression against a baseline and
    // a script that has failed the test.
    if let Some(failure) = summary
        .thresholds
        .iter()
        .find(|threshold| threshold.is_about_load && threshold.has_failed())
    {
        return failure.expression.clone();
    }

    let written = || summary.thresholds.iter().filter(|threshold| !threshold.is_implicit);
    let failed = written().filter(|threshold| threshold.has_failed()).count();
    if failed == 0
        && let Some(implicit) = summary.thresholds.iter().find(|threshold| threshold.has_failed())
    {
        // An implicit threshold either requires that a request name occurs, or limits the number of
        // failed iterations.
        let expression = &implicit.expression;
        return match required_request_name(expression) {
            Some(name) => format!("no request has the name `{name}`, which a threshold refers to"),
            None => format!("too many iterations failed for the implicit `{expression}`"),
        };
    }

    let reason = format!("{failed} of {} failed", pluralize(written().count() as u64, "threshold"));
    let implicit = summary.thresholds.iter().filter(|threshold| threshold.is_implicit);
    match implicit.filter(|threshold| threshold.has_failed()).count() {
        0 => reason,
        implicit => {
            format!("{reason}, as did {}", pluralize(implicit as u64, "implicit threshold"))
        }
    }
}

/// The headline of a job that ended early.
fn status_text(summary: &Summary) -> Headline {
    let mut line = summary.cause.clone().unwrap_or_default();

    // A failed threshold gives the exit code even if the job was cancelled or has timed out.
    if summary.verdict == Verdict::Failed && summary.status != RunStatus::Failed {
        line += &format!("; FAILED: {}", plain(&failure_reason(summary)));
    }
    Headline::new(&summary.status.as_str().to_uppercase().replace('_', " "), line)
}
