//! The rules that can fail a job whatever its thresholds say.

pub(crate) mod iteration_counters;
pub(crate) mod lost_rows;

use hyperscale_metrics::{LoadCause, SparseHistogram, Stats};
use hyperscale_model::{EndStatus, WorkflowIndex};
use hyperscale_record::RunRecord;
use hyperscale_results::{AccountView, ThresholdView, workflows_without_requests};
use hyperscale_wire::WorkflowState;

use crate::verdict::failures::UnjudgedFailures;
use crate::verdict::max_missing;

/// Fails a completed job that cannot have tested its target, whatever its thresholds say: no
/// request was sent or answered, all requests failed and the thresholds do not cover them, or a
/// workflow ran to its end without a request.
///
/// If lost metrics may have had the absent requests, the job is inconclusive instead.
pub(crate) fn load_failures(
    record: &RunRecord<'_>,
    totals: &Stats<SparseHistogram>,
    unjudged: &UnjudgedFailures,
    accounts: &[AccountView],
) -> Vec<ThresholdView> {
    let plan = &*record.plan;
    if plan.steps.is_empty() || plan.policies.fails_only_by_thresholds {
        return Vec::new();
    }

    let mut failures = Vec::new();
    let outcomes = totals.outcomes();
    let mut doubts = Vec::new();
    if outcomes.ended() == 0
        && let Some(cause) = accounts.iter().find_map(cause_of_lost_metrics)
    {
        doubts.push(inconclusive_rule("the target responds".to_owned(), cause));
    } else if totals.requests() == 0 {
        // What the generator could not send is missing load, unless the test allows all of
        // that.
        let is_missing = totals.steps.iter().any(|(_, step)| step.unsent > 0);
        if record.statistics.has_shortfall(LoadCause::NoRoute) {
            // If no worker at all has a route, the target's address is the likely mistake.
            failures.push("no worker could connect: the target is unreachable".to_owned());
        } else if !is_missing || max_missing(plan) >= 1.0 {
            failures.push("no request was sent".to_owned());
        }
    } else if outcomes.ended() == 0 {
        failures.push("no request was answered before the load ended".to_owned());
    } else {
        // `unjudged` has the failures that no threshold selects. Thresholds may accept
        // failures, but not those of a test that has not sent a single byte.
        let has_sent = totals.steps.iter().any(|(_, step)| step.bytes_out > 0);
        if outcomes.failed() == outcomes.ended() && (unjudged.count() > 0 || !has_sent) {
            failures.push("all requests failed".to_owned());
        } else if plan.policies.separates_lifecycle && unjudged.spoil_whole_load(plan, totals) {
            failures.push("all requests outside the setup and teardown failed".to_owned());
        }
        let idle = workflows_without_requests(plan, totals);
        let idle = idle.filter(|&workflow| has_completed(record, workflow));
        let names = idle.filter_map(|workflow| Some(&plan.workflow(workflow)?.name));
        for name in names {
            let account = accounts.iter().find(|account| account.workflow == *name);
            match account.and_then(cause_of_lost_metrics) {
                Some(cause) => {
                    let rule = format!("workflow {name} sends requests");
                    doubts.push(inconclusive_rule(rule, cause));
                }
                None => failures.push(format!("workflow {name} sent no requests")),
            }
        }
    }

    failures.into_iter().map(ThresholdView::of_load).chain(doubts).collect()
}

/// Whether a workflow has run to its end wherever it has started.
fn has_completed(record: &RunRecord<'_>, workflow: WorkflowIndex) -> bool {
    record
        .workflow_reports(usize::from(workflow.0))
        .all(|report| report.state == WorkflowState::Ended(EndStatus::Completed))
}

/// The reason why a workflow may have sent requests that were never reported.
pub(crate) fn cause_of_lost_metrics(account: &AccountView) -> Option<LoadCause> {
    account.causes.iter().map(|missing| missing.cause).find(|cause| cause.hides_requests())
}

/// A built-in rule that cannot be evaluated. It keeps a job from passing even if `max_missing`
/// allows the loss.
fn inconclusive_rule(rule: String, cause: LoadCause) -> ThresholdView {
    let reason = cause.description().sentence.to_owned();
    ThresholdView { not_judged: Some(reason), ..ThresholdView::of_load(rule) }
}
