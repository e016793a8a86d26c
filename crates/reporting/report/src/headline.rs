//! The first line of a summary. Its first word agrees with the exit code, and the rest gives the reason.

#[cfg(test)]
mod tests;

use std::fmt;

use hyperscale_metrics::LoadCause;
use hyperscale_model::Verdict;
use hyperscale_results::{AccountView, RunStatus, Summary, ToolExit, count, plain, pluralize};
use serde::Serialize;

use crate::view::thresholds::threshold_value;

/// The headline names at most this many failed thresholds.
const THRESHOLDS_NAMED_MAX: usize = 3;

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

    // The reason why the run was not compared with its baseline may already be the verdict's.
    let is_success = matches!(summary.verdict, Verdict::Passed | Verdict::NotEvaluated);
    if let Some(reason) =
        summary.not_compared.as_deref().filter(|_| !summary.is_inconclusive_by_baseline())
    {
        line += &format!(", but {}", plain(reason));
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

/// Whether a workflow has ended early only because it had used each of its rows, as the test asked.
fn has_used_up_its_rows(account: &AccountView) -> bool {
    let mut causes = account.causes.iter().map(|missing| missing.cause).peekable();
    causes.peek().is_some() && causes.all(|cause| cause == LoadCause::RowsUsedUp)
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

    // `hyperscale locust` exits with 0 after a stop, as Locust does.
    match summary.accepted_by() {
        Some(tool) => Headline::new(
            "DONE",
            format!("the exit code is 0, as in {tool}, but {}", plain(&reason)),
        ),
        None => Headline::new(word, plain(&reason)),
    }
}

/// Says why a test failed. The most basic problem wins, because it usually explains the others.
fn failure_reason(summary: &Summary) -> String {
    // `is_about_load` marks a failure that is listed as a threshold, with a whole sentence as its
    // expression. Besides objections, this includes a regression against a baseline and a script that
    // has failed the test.
    let failures = || summary.thresholds.iter().filter(|threshold| threshold.has_failed());
    let objection = failures().find(|threshold| threshold.is_about_load);
    if summary.totals.has_only_failures()
        && summary.objections.iter().all(|objection| !objection.is_failure())
    {
        return match summary.totals.failed {
            1 => "the only request failed".to_owned(),
            requests => format!("all {} requests failed", count(requests)),
        };
    }
    if let Some(objection) = objection {
        return objection.expression.clone();
    }

    let all = pluralize(summary.thresholds.len() as u64, "threshold");
    let mut named: Vec<String> = (failures().take(THRESHOLDS_NAMED_MAX))
        .map(|threshold| format!("`{}` with {}", threshold.label(), threshold_value(threshold)))
        .collect();
    named.extend((failures().count() > THRESHOLDS_NAMED_MAX).then(|| "others".to_owned()));
    format!("{} of {all} failed: {}", failures().count(), named.join(", and "))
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
