//! Checks a job's load account against its plan and against what the modeled engines sent.

use hyperscale_metrics::LoadCause;
use hyperscale_model::{Verdict, WorkflowIndex};
use hyperscale_plan::{Load, LoadKind, Slice, Split};
use hyperscale_results::{JobResult, max_missing};

/// Iterations of a workflow that actually ran, summed over all workers.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct IterationCounts {
    pub(crate) finished: u64,
    pub(crate) cut: u64,
}

/// `parts` is the number of datacenters that the job asked for, including those that were left out.
#[expect(clippy::cast_precision_loss, reason = "amounts are small")]
pub(crate) fn check_account(
    result: &JobResult,
    parts: usize,
    ran: impl Fn(WorkflowIndex) -> IterationCounts,
) -> Result<(), String> {
    let (summary, plan) = (&result.summary, &result.plan);
    if summary.account.len() != plan.workflows.len() {
        return Err(format!("ACC-1: {} lacks the account of a workflow", summary.job));
    }
    let times = if plan.run.split == Split::Each { parts } else { 1 } as f64;
    for ((account, workflow), index) in summary.account.iter().zip(&plan.workflows).zip(0..) {
        let fail = |rule: &str| Err(format!("{rule}, in {}: {account:?}", summary.job));
        let (load, ran) = (&workflow.load, ran(WorkflowIndex(index)));
        let is_time = load.kind() == LoadKind::Looping;
        let planned =
            load.total_due(&Slice::whole()) as f64 * times / if is_time { 1e6 } else { 1.0 };
        // Load that was scaled up beyond the plan counts as planned.
        let ceiling = match load {
            Load::ExternallyControlled { vus, max_vus, .. } => {
                f64::from(*max_vus) / f64::from(*vus.max(&1))
            }
            _ => 1.0,
        };
        let ceiling = ceiling.max(crate::sharing::ceiling(workflow));
        let planned = account.planned.clamp(
            planned,
            planned * ceiling + if workflow.ceiling.is_some() { 200.0 } else { 0.0 },
        );
        let causes: f64 = account.causes.iter().map(|missing| missing.amount).sum();
        let sums = [account.planned, account.done + account.cut + causes];
        // Each amount is rounded to three decimals.
        let rounding = 5e-4 * (account.causes.len() + 2) as f64;
        if sums.iter().any(|sum| (sum - planned).abs() > rounding) {
            return fail(&format!("ACC-1: {planned} are not done, cut, or missing"));
        }
        let is_vague = |cause| matches!(cause, LoadCause::Unexplained | LoadCause::EarlierRelease);
        if account.causes.iter().any(|missing| is_vague(missing.cause)) {
            return fail("ACC-2: load is missing without a cause");
        }
        if is_time {
            continue;
        }
        let (finished, begun) = (ran.finished as f64, (ran.finished + ran.cut) as f64);
        if account.done > finished {
            return fail(&format!("ACC-3: only {finished} iterations were done"));
        }
        let is_once = matches!(load, Load::Once { .. });
        let is_known = summary.datacenters.iter().all(|datacenter| !datacenter.missing);
        // The amount of a gap is estimated from the last setting, which may be below an earlier
        // one.
        let unreported = account.missing * (ceiling - 1.0);
        let beyond = if is_once { account.repeated } else { unreported };
        if begun > planned + beyond && (is_known || !is_once) {
            return fail(&format!("ACC-4: {begun} iterations were begun"));
        }
        let is_wanted = account.causes.iter().all(|missing| missing.counts);
        let is_short = begun < planned * (1.0 - max_missing(plan)) - 1e-6;
        if is_wanted && is_short && summary.verdict == Verdict::Passed {
            return fail(&format!("ACC-5: it passed with {begun} iterations"));
        }
    }
    Ok(())
}
