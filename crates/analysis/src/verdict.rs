//! The verdict of a job. A client may add its own part later, and outputs just display it.
//!
//! A run passes if its thresholds do, and none of four questions gives an [`Objection`]:
//!
//! 1. Was the work done? `work` looks for missing load, and for a test that sent nothing.
//! 2. Did it succeed? `success` limits failed requests, checks, and iterations.
//! 3. Was the application still there at the end? `ending` looks for an outage that lasted, and
//!    `redirects` for another page in its place.
//! 4. Could what is not known change the answer? `evidence` asks that for each threshold, with the
//!    help of `load`, `worst_case`, and `estimate`.
//!
//! The limits of the second and third question are defaults. An `allowance` is a threshold that
//! replaces one, and `expected` has the failures that the checks of a script name.

pub(crate) mod allowance;
pub(crate) mod assessment;
mod ending;
pub(crate) mod estimate;
pub(crate) mod evidence;
pub(crate) mod expected;
pub(crate) mod load;
mod redirects;
mod success;
mod successes_alone;
#[cfg(test)]
mod tests;
pub(crate) mod work;
mod worst_case;

use std::collections::BTreeSet;

use hyperscale_metrics::{SparseHistogram, Stats, StepIndex};
use hyperscale_model::{Abort, EndStatus, FailureCause, Verdict, WorkflowIndex};
use hyperscale_plan::{MAX_MISSING_DEFAULT, Plan, Workflow};
use hyperscale_record::{DirectionEnd, RunRecord};
use hyperscale_results::{
    AccountView, DatacenterSkew, ErrorSummary, GapView, Objection, SeriesPoint, ThresholdView,
    describe_end, is_about_failures,
};
use hyperscale_wording::objection_text;

use self::allowance::Allowance;
use self::expected::ExpectedFailures;

/// The verdict, with its reason if it is inconclusive. A failure outweighs any doubt.
#[must_use]
pub fn verdict(
    thresholds: &[ThresholdView],
    objections: &[Objection],
) -> (Verdict, Option<String>) {
    if thresholds.iter().any(ThresholdView::has_failed)
        || objections.iter().any(Objection::is_failure)
    {
        return (Verdict::Failed, None);
    }

    match objections.first().cloned().or_else(|| inconclusive_threshold(thresholds)) {
        Some(doubt) => (Verdict::Inconclusive, Some(objection_text(&doubt))),
        None if thresholds.is_empty() => (Verdict::NotEvaluated, None),
        None => (Verdict::Passed, None),
    }
}

/// Maximum share of a test's load that may be missing.
#[must_use]
pub fn max_missing(plan: &Plan) -> f64 {
    plan.run.max_missing.unwrap_or(MAX_MISSING_DEFAULT)
}

/// Whether a fraction is above a limit by more than a rounding error.
fn exceeds(share: f64, limit: f64) -> bool {
    share > limit + 1e-9
}

/// What the questions are asked about.
pub(crate) struct EndedRun<'a> {
    pub(crate) record: &'a RunRecord<'a>,
    pub(crate) plan: &'a Plan,
    pub(crate) status: &'a EndStatus,
    /// The plan's thresholds, in its order.
    pub(crate) thresholds: &'a [ThresholdView],
    pub(crate) accounts: &'a [AccountView],
    pub(crate) gaps: &'a [GapView],
    pub(crate) skew: Option<&'a DatacenterSkew>,
    /// The workflows whose last metrics were lost.
    pub(crate) unreported: &'a BTreeSet<WorkflowIndex>,
    /// The metrics of the whole job.
    pub(crate) totals: &'a Stats<SparseHistogram>,
    /// The same without the warm-up.
    pub(crate) measured: &'a Stats<SparseHistogram>,
    pub(crate) allowances: &'a [Allowance<'a>],
    pub(crate) expected: ExpectedFailures,
    /// The job's series, with each request counted at the time at which it was due.
    pub(crate) by_due: &'a [SeriesPoint],
    /// The job time at which the load started.
    pub(crate) load_started_ms: u64,
}

impl EndedRun<'_> {
    /// Why the run does not pass, apart from failed thresholds. The most basic reason comes first.
    pub(crate) fn objections(&self) -> Vec<Objection> {
        let has_ended_as_planned = self.has_ended_as_planned();
        let has_default_limits =
            has_ended_as_planned && !self.plan.policies.fails_only_by_thresholds;
        // `max_missing: 100%` accepts whatever was measured.
        let doubts_the_end = has_default_limits && max_missing(self.plan) < 1.0;

        let mut objections = Vec::new();
        if self.record.commands.direction_end() == Some(DirectionEnd::Lost) {
            objections.push(Objection::DirectorLost { description: DirectionEnd::Lost.in_words() });
        }
        objections.extend(self.missing_load());
        objections.extend(inconclusive_threshold(self.thresholds));
        objections.extend(self.short_ramp());
        if has_ended_as_planned {
            objections.extend(self.absent_requests());
        }
        objections.extend(self.lost_rows());
        objections.extend(self.repeated_data());

        // These usually describe the same trouble, so one of them is enough.
        let is_explained =
            objections.iter().any(Objection::is_failure) || self.has_too_many_errors();
        if has_default_limits && !is_explained {
            objections.extend(self.final_outage().or_else(|| self.failures()));
        }
        if doubts_the_end {
            objections.extend(
                self.unanswered_requests()
                    .or_else(|| self.final_silence())
                    .or_else(|| self.final_redirects())
                    .or_else(|| self.unreached_step()),
            );
        }

        if verdict(self.thresholds, &objections).0 == Verdict::Passed {
            objections.extend(self.early_end());
        }
        objections
    }

    /// Whether the load has run to its end. A test without a duration ends with a stop.
    fn has_ended_as_planned(&self) -> bool {
        let is_stopped =
            matches!(self.status, EndStatus::Cancelled { .. }) || self.is_stopped_by_script();
        *self.status == EndStatus::Completed
            || (self.plan.policies.runs_until_stopped && is_stopped)
    }

    const fn is_stopped_by_script(&self) -> bool {
        matches!(
            self.status,
            EndStatus::Failed { cause: FailureCause::Test { abort: Some(Abort::Script), .. } }
        )
    }

    /// A stop may lose little load, or none that counts, but the rest of the test is unknown. If a
    /// script has ended the test on purpose, `max_missing` decides.
    fn early_end(&self) -> Option<Objection> {
        let cause = describe_end(self.status)?;
        (!self.has_ended_as_planned() && !self.is_stopped_by_script())
            .then_some(Objection::EndedEarly { cause })
    }

    /// Whether one of the test's own limits on errors has failed.
    fn has_too_many_errors(&self) -> bool {
        let mut thresholds = self.plan.thresholds.iter().zip(self.thresholds);
        thresholds.any(|(threshold, view)| view.has_failed() && is_about_failures(threshold))
    }

    fn workflow_of(&self, step: StepIndex) -> Option<&Workflow> {
        self.plan.workflow(self.plan.steps.get(step.get())?.workflow)
    }

    /// Whether a step neither prepares the load nor cleans up after it.
    fn is_load(&self, step: StepIndex) -> bool {
        let is_of_script = self.plan.policies.once_is_lifecycle;
        let is_lifecycle =
            is_of_script && self.workflow_of(step).is_some_and(Workflow::is_lifecycle);
        !is_lifecycle && !self.plan.names().is_preparation(step)
    }

    /// The most frequent cause of a step's failed requests, or of all.
    fn main_cause(&self, step: Option<&str>) -> Option<String> {
        let mut totals = Stats::default();
        totals.merge(self.totals);

        let errors = ErrorSummary::live(self.plan, &totals, self.record.statistics.errors.table());
        let error = errors.into_iter().find(|error| step.is_none_or(|step| error.step == step))?;
        Some(error.cause).filter(|cause| !cause.is_empty())
    }
}

fn inconclusive_threshold(thresholds: &[ThresholdView]) -> Option<Objection> {
    thresholds.iter().find_map(|threshold| {
        Some(Objection::Threshold {
            reason: threshold.not_judged.clone()?,
            label: threshold.label(),
        })
    })
}
