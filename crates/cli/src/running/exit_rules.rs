//! Applies what a locustfile or a script says about its test, and the exit codes of Locust and k6.
//!
//! This happens before a result is shown, so that the headline and all files agree with the exit
//! code. The history keeps Hyperscale's own verdict, without the exit code of the other tool.

use hyperscale_k6::{Dialect, Script, ScriptFailures};
use hyperscale_locust::{EXIT_CODE_OF_FAILURES, ShapeEnd};
use hyperscale_metrics::FlowMetric;
use hyperscale_model::{Abort, Verdict};
use hyperscale_results::{
    ClientVerdict, JobResult, Summary, ToolExit, is_implicit_threshold, max_missing,
};

use crate::exit::Exit;
use crate::locust::MasterEnd;
use crate::outputs::baseline::{HistoryLocation, amend};
use crate::outputs::files::exit_of;

/// The command that runs a locustfile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LocustCommand {
    /// `hyperscale run` or `hyperscale submit`.
    Own,
    /// `hyperscale locust`.
    Locust,
}

/// Applies the exit code of a locustfile's master, which is the Python process on this machine that
/// has imported the locustfile. `location` is the history that stores the run.
///
/// Returns the code that counts, or `None` if the locustfile's verdict is unknown.
pub(crate) async fn conclude_locustfile(
    result: &mut JobResult,
    master: MasterEnd,
    command: LocustCommand,
    location: HistoryLocation<'_>,
) -> Option<u8> {
    let is_completed = result.summary.status == "completed";
    let is_cancelled = result.summary.status == "cancelled";
    // Ctrl-C and `runner.quit()` are normal ends in Locust.
    let is_stopped = is_cancelled || result.summary.abort == Some(Abort::Script);
    let is_normal_end = is_completed || (is_stopped && command == LocustCommand::Locust);

    // The relay cancels a job whose master is lost, so that cancellation needs a verdict too. A job
    // that has ended in any other way keeps its own cause.
    let has_lost_master = is_cancelled && master.code.is_none();
    if !is_normal_end && !has_lost_master {
        return master.code;
    }

    let master_code = code_for_whole_test(&master, &result.summary);
    let verdict = match (master_code, &master.gap) {
        (None, Some(gap)) => ClientVerdict::MasterLost(format!(
            "the locustfile sets its own exit code, but {}",
            gap.reason
        )),
        _ => verdict_of_master(&result.summary, master_code)
            .or_else(|| unmet_shape(master.shape, result).map(ClientVerdict::MasterLost))
            .unwrap_or(ClientVerdict::Accepted),
    };
    if verdict.apply(&mut result.summary) {
        // `apply` has changed the verdict, so the stored run needs the new verdict too.
        amend(result, Some(&verdict), location).await;
    }

    // The summary names Locust's exit code where the status and the verdict suggest another one: 0
    // for a completed run that has not passed, or anything but "interrupted" for a stopped run.
    if command == LocustCommand::Locust && is_normal_end && master.code.is_some() {
        let code = locust_exit_code(result, master_code, master.shape.is_endless);
        let needs_explanation = if is_completed {
            code == 0 && exit_of(&result.summary) != Exit::Passed
        } else {
            code != Exit::Interrupted as u8
        };
        result.summary.tool_exit =
            needs_explanation.then(|| ToolExit { tool: "Locust".to_owned(), code });
    }
    master_code
}

/// Returns the reason why a test cannot pass, if too much of its shape's load has never started.
fn unmet_shape(shape: ShapeEnd, result: &JobResult) -> Option<String> {
    let allowed = max_missing(&result.plan);

    if result.summary.abort == Some(Abort::Script) && shape.remaining_fraction > allowed {
        return Some("the test was stopped before the end of its shape".to_owned());
    }
    shape.short_ramp.filter(|ramp| ramp.missing_fraction() > allowed).map(|ramp| ramp.to_string())
}

/// Corrects an exit code of 0 that is based on incomplete statistics. Hyperscale's own statistics
/// show whether anything has failed, but not what the file's listeners would have decided.
fn code_for_whole_test(master: &MasterEnd, summary: &Summary) -> Option<u8> {
    let (Some(0), Some(gap)) = (master.code, &master.gap) else { return master.code };

    if gap.has_own_verdict {
        return None;
    }
    let has_failures = summary.totals.failed > 0 || has_failed_tasks(summary);
    Some(if has_failures { gap.exit_code_on_error } else { 0 })
}

fn has_failed_tasks(summary: &Summary) -> bool {
    summary.metrics.iter().any(|metric| {
        metric.name == FlowMetric::IterationFailures.name()
            && metric.values.get("count").is_some_and(|count| *count > 0.0)
    })
}

fn verdict_of_master(summary: &Summary, code: Option<u8>) -> Option<ClientVerdict> {
    match code {
        None => Some(ClientVerdict::master_lost()),
        Some(EXIT_CODE_OF_FAILURES) => {
            // To Locust, a request that the generator could not send has failed, too.
            let are_only_unsent = summary.totals.failed == 0 && summary.totals.unsent > 0;
            (!are_only_unsent).then(|| ClientVerdict::of_failures(&summary.totals))
        }
        Some(code) => ClientVerdict::of_exit_code(code),
    }
}

/// The exit code of `hyperscale locust`. It is Locust's, unless the user has asked for something
/// that Locust lacks, or Hyperscale itself has lost load.
pub(crate) fn locust_exit_code(
    result: &JobResult,
    master_code: Option<u8>,
    has_endless_shape: bool,
) -> u8 {
    let JobResult { plan, summary, .. } = result;
    // The compiler adds an implicit threshold, which the user has not asked for.
    let has_thresholds = !plan.thresholds.iter().all(is_implicit_threshold);
    // Like thresholds, a load with an arrival rate is something that Locust lacks.
    let has_rate = plan.workflows.iter().any(|workflow| workflow.load.peak_rate().is_some());
    // Only Locust's runner knows when a shape would have ended.
    let may_have_own_end = !plan.policies().runs_until_stopped
        || (plan.policies().needs_director && !has_endless_shape);

    // With this command, Python keeps `--exit-code-on-error`, and does not replace it with
    // `EXIT_CODE_OF_FAILURES`.
    match master_code {
        // Doubt about the locustfile's verdict does not excuse a failed threshold.
        None if has_thresholds && summary.verdict == Verdict::Failed => {
            return Exit::ThresholdFailed as u8;
        }
        None => return Exit::Inconclusive as u8,
        Some(0) => {}
        Some(code) => return code,
    }

    // Stopping early is normal in Locust, but must not hide a failed or inconclusive verdict.
    let exit = match (exit_of(summary), summary.verdict) {
        (Exit::Aborted, Verdict::Failed) => Exit::ThresholdFailed,
        (Exit::Aborted | Exit::Interrupted, Verdict::Inconclusive) => Exit::Inconclusive,
        (exit, _) => exit,
    };

    let exit = match exit {
        Exit::ThresholdFailed | Exit::Inconclusive if has_thresholds => exit,
        // The thresholds were meant for the whole test, unless only Ctrl-C can end it.
        Exit::Interrupted if has_thresholds && may_have_own_end => exit,
        // Own losses are load or metrics lost by the generator or the cluster, not by the target.
        // `max_missing` is the fraction of the load that the test allows to be missing.
        Exit::Inconclusive if has_rate || summary.has_lost_own_load(max_missing(plan)) => exit,
        // A test without any finished request has failed, which must not hide such a loss.
        Exit::ThresholdFailed
            if summary.totals.ended() == 0 && summary.has_lost_own_load(max_missing(plan)) =>
        {
            Exit::Inconclusive
        }
        // The job has failed for a reason other than an abort by a step or script, such as a lost
        // node.
        _ if summary.cause_kind.as_ref().is_some_and(|kind| kind != "test") => Exit::Failed,
        _ if summary.status == "timed_out" => Exit::TimedOut,
        // Locust has reported success, and no rule above overrides that.
        Exit::Interrupted | Exit::Aborted | Exit::ThresholdFailed | Exit::Inconclusive => {
            Exit::Passed
        }
        _ => exit,
    };
    // Only an invalid test and a failed script have other numbers in Locust.
    exit.code_in_locust()
}

/// Applies a script's call of `exec.test.fail()`, and k6's exit code if the command has that.
pub(crate) async fn conclude_script(
    result: &mut JobResult,
    script: &Script,
    location: HistoryLocation<'_>,
) {
    let marked = ClientVerdict::marked_failed();
    if result.summary.status == "completed"
        && !ScriptFailures::of(result).fails.is_empty()
        && marked.apply(&mut result.summary)
    {
        amend(result, Some(&marked), location).await;
    }

    // k6 passes a test that has missed load only because the target was too slow.
    if script.settings.dialect == Dialect::K6
        && result.summary.is_inconclusive_only_by_target(max_missing(&result.plan))
    {
        result.summary.tool_exit = Some(ToolExit { tool: "k6".to_owned(), code: 0 });
    }
}
