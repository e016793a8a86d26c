//! Maps the conclusion of a run to the exit code of its command. `docs/reference/exit-codes.md` has the rules.

#[cfg(test)]
mod tests;

use hyperscale_model::{Abort, FailureKind, Verdict};
use hyperscale_plan::LoadKind;
use hyperscale_results::{
    ClientVerdict, Conclusion, JobResult, Objection, RunStatus, Summary, ToolExit,
};

use crate::exit::Exit;

/// Whose rules a command follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExitRules {
    /// Hyperscale's.
    Own,
    /// Those of k6, for `hyperscale k6`.
    K6,
    /// Those of Locust, for `hyperscale locust`.
    Locust(LocustEnd),
}

/// How Locust's own process has ended a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocustEnd {
    /// Its exit code, or `None` if its verdict is unknown.
    pub code: Option<u8>,
    /// Whether the job was stopped during a shape that has no end.
    pub has_endless_shape: bool,
}

/// The exit code for a run that has ended.
#[must_use]
pub fn exit_of(result: &JobResult, rules: ExitRules) -> Exit {
    let own = match result.summary.conclusion() {
        Conclusion::Passed | Conclusion::Finished => Exit::Passed,
        Conclusion::Inconclusive => Exit::Inconclusive,
        Conclusion::Failed => Exit::ThresholdFailed,
        Conclusion::MarkedFailed => Exit::MarkedFailed,
        Conclusion::Cancelled => Exit::Interrupted,
        Conclusion::TimedOut => Exit::TimedOut,
        Conclusion::Aborted(None | Some(Abort::Step | Abort::Script)) => Exit::Aborted,
        Conclusion::Aborted(Some(
            Abort::InitFailed | Abort::SetupFailed | Abort::TeardownFailed,
        )) => Exit::ScriptFailed,
        Conclusion::Aborted(Some(Abort::SetupTimedOut)) => Exit::SetupTimedOut,
        Conclusion::Aborted(Some(Abort::TeardownTimedOut)) => Exit::TeardownTimedOut,
        Conclusion::Error => Exit::Failed,
    };

    match rules {
        ExitRules::Own => own,
        ExitRules::K6 => as_in_k6(own, &result.summary),
        ExitRules::Locust(end) => as_in_locust(own, result, end),
    }
}

/// The exit code that a summary must name, because its status and its verdict suggest another one.
pub(crate) fn tool_exit(result: &JobResult, rules: ExitRules) -> Option<ToolExit> {
    let summary = &result.summary;
    let exit = exit_of(result, rules);
    let code = exit.code_in_locust();

    let is_stopped = is_normal_stop_in_locust(summary)
        && !summary.client_verdicts().contains(&ClientVerdict::MasterLost);
    let needs_explanation = match rules {
        ExitRules::Own | ExitRules::K6 => false,
        ExitRules::Locust(_) => is_stopped && exit.code() != Exit::Interrupted.code(),
    };
    needs_explanation.then(|| ToolExit { tool: "Locust".to_owned(), code })
}

/// Ctrl-C and `runner.quit()` are normal ends in Locust.
pub(crate) fn is_normal_stop_in_locust(summary: &Summary) -> bool {
    summary.status == RunStatus::Cancelled || summary.abort == Some(Abort::Script)
}

fn as_in_k6(own: Exit, summary: &Summary) -> Exit {
    let is_marked_failed = summary.client_verdicts().contains(&ClientVerdict::MarkedFailed);

    match (own, summary.status) {
        // k6 evaluates thresholds last, so any other cause takes precedence.
        (Exit::ThresholdFailed, RunStatus::Cancelled) => Exit::Interrupted,
        (Exit::ThresholdFailed, RunStatus::Completed) if is_marked_failed => Exit::MarkedFailed,
        _ => own,
    }
}

/// The code is Locust's, unless the test has not taken place, or a threshold has failed.
fn as_in_locust(own: Exit, JobResult { plan, summary, .. }: &JobResult, end: LocustEnd) -> Exit {
    match end.code {
        // Doubt about the locustfile's verdict does not excuse a failed threshold.
        None if summary.verdict == Verdict::Failed => return Exit::ThresholdFailed,
        None => return Exit::Inconclusive,
        Some(0) => {}
        Some(code) => return Exit::Locust(code),
    }

    // The job has failed for a reason other than an abort by a step or script, such as a lost node.
    if summary.cause_kind.is_some_and(|kind| kind != FailureKind::Test)
        && summary.verdict != Verdict::Failed
    {
        return Exit::Failed;
    }
    if !matches!(own, Exit::Aborted | Exit::Interrupted) {
        return own;
    }

    // Stopping early is normal in Locust, but must not hide any other problem.
    let has_thresholds = !plan.thresholds.is_empty();
    let has_rate = plan.workflows.iter().any(|workflow| workflow.load.kind() == LoadKind::Arrivals);
    let is_only_stopped = if has_thresholds || has_rate {
        // A stop that cuts a shape short is known only to the client.
        let is_unproven =
            |verdict: &ClientVerdict| matches!(verdict, ClientVerdict::Unproven { .. });
        matches!(summary.objections[..], [] | [Objection::EndedEarly { .. }])
            && !summary.client_verdicts().iter().any(is_unproven)
    } else {
        summary.objections.iter().all(Objection::is_about_stop)
    };
    // Only Locust's runner knows when a shape would have ended.
    let may_have_own_end = !plan.policies.runs_until_stopped
        || (plan.policies.needs_director && !end.has_endless_shape);

    match summary.verdict {
        Verdict::Failed => Exit::ThresholdFailed,
        Verdict::Inconclusive if !is_only_stopped || !is_normal_stop_in_locust(summary) => {
            Exit::Inconclusive
        }
        // The thresholds were meant for the whole test, unless only Ctrl-C can end it.
        _ if own == Exit::Interrupted && has_thresholds && may_have_own_end => own,
        _ => Exit::Passed,
    }
}
