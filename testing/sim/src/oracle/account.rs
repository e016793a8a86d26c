//! Checks a job's planned and actual load (its *account*) against its plan and against what the
//! modeled engines sent. Amounts are in VU-seconds for looping VUs, and otherwise in iterations.

#![expect(clippy::cast_precision_loss, reason = "amounts are small")]

use std::fmt;

use hyperscale_analysis::max_missing;
use hyperscale_metrics::LoadCause;
use hyperscale_model::{Verdict, WorkflowIndex};
use hyperscale_plan::{Load, LoadKind, Slice, Split, Workflow};
use hyperscale_results::{AccountView, JobResult};

use crate::invariant::{CheckResult, violation};

/// Each amount is rounded to three decimals.
const ROUNDING_ERROR: f64 = 5e-4;
/// Tolerance for the planned amount of a workflow that may be scaled beyond its plan.
const CEILING_SLACK: f64 = 200.0;

/// Iterations of a workflow that actually ran, summed over all workers.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct IterationCounts {
    pub(crate) finished: u64,
    pub(crate) interrupted: u64,
}

/// Checks the account of each workflow.
///
/// `parts` is the number of datacenters that the job asked for, including those that were left out.
/// If the job `is_directed`, DIR-2 checks the planned amount instead.
pub(crate) fn check_account(
    result: &JobResult,
    parts: usize,
    is_directed: bool,
    ran: impl Fn(WorkflowIndex) -> IterationCounts,
) -> CheckResult {
    let JobResult { summary, plan, .. } = result;
    if summary.account.len() != plan.workflows.len() {
        return Err(violation!(
            AccountAddsUp,
            "{} lacks the planned and actual load of a workflow",
            summary.job
        ));
    }

    let copies = if plan.run.split == Split::Each { parts } else { 1 };
    for ((account, workflow), index) in summary.account.iter().zip(&plan.workflows).zip(0..) {
        let planned =
            if is_directed { account.planned } else { expected_amount(account, workflow, copies) };
        let check = AccountCheck { result, account, workflow, planned };
        check.check_sums()?;
        if workflow.load.kind() != LoadKind::Looping {
            check.check_iterations(ran(WorkflowIndex(index)))?;
        }
    }
    Ok(())
}

/// The inputs of the checks of one workflow.
struct AccountCheck<'a> {
    result: &'a JobResult,
    account: &'a AccountView,
    workflow: &'a Workflow,
    /// The amount that the account must explain.
    planned: f64,
}

impl AccountCheck<'_> {
    /// Checks that all planned load is done, interrupted, or missing for a known cause.
    fn check_sums(&self) -> CheckResult {
        let Self { account, planned, .. } = *self;

        let causes: f64 = account.causes.iter().map(|missing| missing.amount).sum();
        let sums = [account.planned, account.done + account.cut + causes];
        let rounding = ROUNDING_ERROR * (account.causes.len() + 2) as f64;
        if sums.iter().any(|sum| (sum - planned).abs() > rounding) {
            return Err(violation!(
                AccountAddsUp,
                "completed, interrupted and missing load do not add up to {planned}, in {self}"
            ));
        }

        let is_vague = |cause| matches!(cause, LoadCause::Unexplained | LoadCause::EarlierRelease);
        if account.causes.iter().any(|missing| is_vague(missing.cause)) {
            return Err(violation!(MissingHasCause, "load is missing without a cause, in {self}"));
        }
        Ok(())
    }

    /// Compares the account and the verdict with the iterations that really ran.
    fn check_iterations(&self, ran: IterationCounts) -> CheckResult {
        let Self { result: JobResult { summary, plan, .. }, account, workflow, planned } = *self;

        let finished = ran.finished as f64;
        if account.done > finished {
            return Err(violation!(DoneHasRun, "only {finished} iterations were done, in {self}"));
        }

        let allowed_excess = if !matches!(workflow.load, Load::Once { .. }) {
            // The amount of a gap (a period of missing load) is only estimated from the committed
            // scale levels, so this allows for the maximum scale.
            account.missing * (max_scale(workflow) - 1.0)
        } else if summary.datacenters.iter().any(|datacenter| datacenter.missing) {
            f64::INFINITY // A missing datacenter has not reported its repetitions.
        } else {
            // A load that runs once is run again if its attempt did not finish.
            account.repeated
        };
        let begun = (ran.finished + ran.interrupted) as f64;
        if begun > planned + allowed_excess {
            return Err(violation!(RunWasPlanned, "{begun} iterations were begun, in {self}"));
        }

        // Some causes, such as scaling down, do not count toward `max_missing`.
        let all_causes_count = account.causes.iter().all(|missing| missing.counts);
        // `max_missing` is the fraction of its load that a test may miss and still pass.
        let is_short = begun < planned * (1.0 - max_missing(plan)) - 1e-6;
        if all_causes_count && is_short && summary.verdict == Verdict::Passed {
            return Err(violation!(
                NoPassWithoutLoad,
                "it passed with {begun} iterations, in {self}"
            ));
        }
        Ok(())
    }
}

impl fmt::Display for AccountCheck<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?}", self.result.summary.job, self.account)
    }
}

/// The planned amount of a workflow that runs `copies` times. Load that was scaled up beyond the
/// plan counts as planned, so the account's own number is accepted within the possible range.
fn expected_amount(account: &AccountView, workflow: &Workflow, copies: usize) -> f64 {
    // The plan measures looping VUs in microseconds.
    let unit = if workflow.load.kind() == LoadKind::Looping { 1e6 } else { 1.0 };
    let unscaled = workflow.load.total_due(&Slice::whole()) as f64 * copies as f64 / unit;
    let slack = if workflow.ceiling.is_some() { CEILING_SLACK } else { 0.0 };
    account.planned.clamp(unscaled, unscaled * max_scale(workflow) + slack)
}

/// A workflow's maximum load, as a multiple of its planned load.
fn max_scale(workflow: &Workflow) -> f64 {
    let by_load = match &workflow.load {
        Load::ExternallyControlled { vus, max_vus, .. } => {
            f64::from(*max_vus) / f64::from(*vus.max(&1))
        }
        _ => 1.0,
    };
    let percent = match workflow.load.kind() {
        LoadKind::Iterations => 100,
        LoadKind::Arrivals | LoadKind::Looping => workflow.ceiling.unwrap_or(100),
    };
    by_load.max(f64::from(percent) / 100.0)
}
