//! Maps the conclusion of a run to the exit code of its command. `docs/reference/exit-codes.md` has the rules.

#[cfg(test)]
mod tests;

use hyperscale_analysis::{has_lost_own_load, is_inconclusive_only_by_target, max_missing};
use hyperscale_model::{Abort, FailureKind, Verdict};
use hyperscale_results::{
    ClientVerdict, Conclusion, JobResult, RunStatus, Summary, ToolExit, is_implicit_threshold,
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
        ExitRules::K6 => as_in_k6(own, result),
        ExitRules::Locust(end) => as_in_locust(own, result, end),
    }
}

/// The exit code that a summary must name, because its status and its verdict suggest another one.
pub(crate) fn tool_exit(result: &JobResult, rules: ExitRules) -> Option<ToolExit> {
    let summary = &result.summary;
    let exit = exit_of(result, rules);
    let hides_bad_verdict = exit == Exit::Passed && exit_of(result, ExitRules::Own) != Exit::Passed;

    let (tool, code, needs_explanation) = match rules {
        ExitRules::Own => return None,
        ExitRules::K6 => ("k6", exit.code(), hides_bad_verdict),
        ExitRules::Locust(_) if summary.status == RunStatus::Completed => {
            ("Locust", exit.code_in_locust(), hides_bad_verdict)
        }
        ExitRules::Locust(_) => {
            let is_stopped = is_normal_stop_in_locust(summary)
                && !summary.client_verdicts().contains(&ClientVerdict::MasterLost);
            ("Locust", exit.code_in_locust(), is_stopped && exit.code() != Exit::Interrupted.code())
        }
    };
    needs_explanation.then(|| ToolExit { tool: tool.to_owned(), code })
}

/// Ctrl-C and `runner.quit()` are normal ends in Locust.
pub(crate) fn is_normal_stop_in_locust(summary: &Summary) -> bool {
    summary.status == RunStatus::Cancelled || summary.abort == Some(Abort::Script)
}

fn as_in_k6(own: Exit, JobResult { plan, summary, .. }: &JobResult) -> Exit {
    let is_marked_failed = summary.client_verdicts().contains(&ClientVerdict::MarkedFailed);

    match (own, summary.status) {
        // k6 passes a test that has missed load only because the target was too slow.
        _ if is_inconclusive_only_by_target(summary, max_missing(plan)) => Exit::Passed,
        // k6 evaluates thresholds last, so any other cause takes precedence.
        (Exit::ThresholdFailed, RunStatus::Cancelled) => Exit::Interrupted,
        (Exit::ThresholdFailed, RunStatus::Completed) if is_marked_failed => Exit::MarkedFailed,
        _ => own,
    }
}

/// The code is Locust's, unless the user has asked for something that Locust lacks, or Hyperscale
/// itself has lost load.
fn as_in_locust(own: Exit, JobResult { plan, summary, .. }: &JobResult, end: LocustEnd) -> Exit {
    // The compiler adds an implicit threshold, which the user has not asked for.
    let has_thresholds = !plan.thresholds.iter().all(is_implicit_threshold);
    // Like thresholds, a load with an arrival rate is something that Locust lacks.
    let has_rate = plan.workflows.iter().any(|workflow| workflow.load.peak_rate().is_some());
    // Only Locust's runner knows when a shape would have ended.
    let may_have_own_end = !plan.policies.runs_until_stopped
        || (plan.policies.needs_director && !end.has_endless_shape);
    // These are load or metrics that the generator or the cluster has lost, and not the target.
    let has_own_losses = has_lost_own_load(summary, max_missing(plan));

    match end.code {
        // Doubt about the locustfile's verdict does not excuse a failed threshold.
        None if has_thresholds && summary.verdict == Verdict::Failed => {
            return Exit::ThresholdFailed;
        }
        None => return Exit::Inconclusive,
        Some(0) => {}
        Some(code) => return Exit::Locust(code),
    }

    // Stopping early is normal in Locust, but must not hide a failed or inconclusive verdict.
    let exit = match (own, summary.verdict) {
        (Exit::Aborted, Verdict::Failed) => Exit::ThresholdFailed,
        (Exit::Aborted | Exit::Interrupted, Verdict::Inconclusive) => Exit::Inconclusive,
        _ => own,
    };
    match exit {
        Exit::ThresholdFailed | Exit::Inconclusive if has_thresholds => exit,
        // The thresholds were meant for the whole test, unless only Ctrl-C can end it.
        Exit::Interrupted if has_thresholds && may_have_own_end => exit,
        Exit::Inconclusive if has_rate || has_own_losses => exit,
        // A test without any finished request has failed, which must not hide such a loss.
        Exit::ThresholdFailed if summary.totals.ended() == 0 && has_own_losses => {
            Exit::Inconclusive
        }
        // The job has failed for a reason other than an abort by a step or script, such as a lost node.
        _ if summary.cause_kind.is_some_and(|kind| kind != FailureKind::Test) => Exit::Failed,
        _ if summary.status == RunStatus::TimedOut => Exit::TimedOut,
        // Locust has reported success, and no rule above overrides that.
        Exit::Interrupted | Exit::Aborted | Exit::ThresholdFailed | Exit::Inconclusive => {
            Exit::Passed
        }
        _ => exit,
    }
}
