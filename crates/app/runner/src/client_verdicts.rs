//! Finds out what a locustfile or a script says about its test.

use hyperscale_analysis::max_missing;
use hyperscale_k6::ScriptFailures;
use hyperscale_locust::ShapeEnd;
use hyperscale_metrics::FlowMetric;
use hyperscale_model::Abort;
use hyperscale_results::{ClientVerdict, JobResult, RunStatus, Summary};

use crate::exit_rules::{LocustEnd, is_normal_stop_in_locust};
use crate::locust::{LocustCommand, MasterEnd};

/// The verdict of a script that has called `exec.test.fail()`.
pub(crate) fn of_script(result: &JobResult) -> Option<ClientVerdict> {
    let is_marked = !ScriptFailures::of(result).fails.is_empty();
    (is_marked && result.summary.status == RunStatus::Completed)
        .then_some(ClientVerdict::MarkedFailed)
}

/// The verdict of a locustfile's master, which is the Python process on this machine that has
/// imported the file, and the exit code of that process that counts.
pub(crate) fn of_master(
    result: &JobResult,
    master: &MasterEnd,
    command: LocustCommand,
) -> (Option<ClientVerdict>, LocustEnd) {
    let summary = &result.summary;
    let end = |code| LocustEnd { code, has_endless_shape: master.shape.is_endless };
    let is_normal_end = summary.status == RunStatus::Completed
        || (command == LocustCommand::Locust && is_normal_stop_in_locust(summary));

    // The relay cancels a job whose master is lost, so that cancellation needs a verdict too. A job
    // that has ended in any other way keeps its own cause.
    let has_lost_master = summary.status == RunStatus::Cancelled && master.code.is_none();
    if !is_normal_end && !has_lost_master {
        return (None, end(master.code));
    }

    let code = code_for_whole_test(master, summary);
    let verdict = match (code, &master.gap) {
        (None, Some(gap)) => Some(ClientVerdict::Unproven {
            reason: format!("the locustfile sets its own exit code, but {}", gap.reason),
        }),
        _ => verdict_of_code(code)
            .or_else(|| {
                unmet_shape(&master.shape, result).map(|reason| ClientVerdict::Unproven { reason })
            })
            .or_else(|| summary.awaits_client().then_some(ClientVerdict::Accepted)),
    };
    (verdict, end(code))
}

/// Returns the reason why a test cannot pass, if too much of its shape's load has never started.
fn unmet_shape(shape: &ShapeEnd, result: &JobResult) -> Option<String> {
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

const fn verdict_of_code(code: Option<u8>) -> Option<ClientVerdict> {
    match code {
        None => Some(ClientVerdict::MasterLost),
        Some(0) => None,
        Some(code) => Some(ClientVerdict::ExitCode { code }),
    }
}
