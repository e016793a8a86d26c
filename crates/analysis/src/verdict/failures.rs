//! Failed requests that no threshold covers.

use std::collections::BTreeMap;

use hyperscale_metrics::{
    BuiltIn, DatacenterFilter, DatacenterMetrics, SparseHistogram, Stats, StepIndex, Threshold,
    matches_any,
};
use hyperscale_plan::Plan;
use hyperscale_results::is_script_failure_rate;

/// The first line of a summary mentions these failures if they are at least one in this many
/// requests of a workflow.
const MANY_FROM: u64 = 20;

/// For each step, its failed requests that no threshold on `failed` selects.
#[derive(Debug, Clone)]
pub(crate) struct UnjudgedFailures(BTreeMap<StepIndex, u64>);

impl UnjudgedFailures {
    /// Starts with all failed requests of a job.
    #[must_use]
    pub(crate) fn of(totals: &Stats<SparseHistogram>) -> Self {
        Self(totals.steps.iter().map(|(index, step)| (*index, step.outcomes.failed())).collect())
    }

    /// Removes the failures that a threshold selects; `scopes` are the metrics of its time range.
    pub(crate) fn remove_covered_by(
        &mut self,
        threshold: &Threshold,
        plan: &Plan,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
    ) {
        // A k6 script records its own metrics, and has `http_req_failed` in place of `failed`. The
        // tags of its requests are not known here, so a threshold on a submetric, such as
        // `http_req_failed{name:pay}`, counts as covering all requests.
        if plan.policies.records_own_metrics && is_script_failure_rate(&threshold.metric) {
            self.0.clear();
        }
        if threshold.metric != BuiltIn::Failed.definition().name {
            return;
        }

        let scopes = scopes.iter().filter(|scope| match &threshold.filter.datacenter {
            DatacenterFilter::Named(names) => matches_any(names, scope.datacenter),
            DatacenterFilter::All | DatacenterFilter::Each => true,
        });
        for (index, stats) in scopes.flat_map(|scope| &scope.stats.steps) {
            if let Some(step) = plan.steps.get(index.get())
                && threshold.filter.matches_step(step)
                && let Some(uncovered) = self.0.get_mut(index)
            {
                *uncovered = uncovered.saturating_sub(stats.outcomes.failed());
            }
        }
    }

    /// Whether all requests outside the setup and the teardown have failed, and the thresholds do
    /// not cover all of these failures.
    #[must_use]
    pub(crate) fn spoil_whole_load(&self, plan: &Plan, totals: &Stats<SparseHistogram>) -> bool {
        let mut has_uncovered = false;
        for (index, stats) in &totals.steps {
            let workflow =
                plan.steps.get(index.get()).and_then(|step| plan.workflow(step.workflow));
            if workflow.is_some_and(hyperscale_plan::Workflow::is_lifecycle) {
                continue;
            }
            if stats.outcomes.failed() < stats.outcomes.ended() {
                return false;
            }
            has_uncovered |= self.0.get(index).is_some_and(|uncovered| *uncovered > 0);
        }
        has_uncovered
    }

    /// Total over all steps.
    #[must_use]
    pub(crate) fn count(&self) -> u64 {
        self.0.values().sum()
    }

    /// Whether the failures are a significant share of any workflow's requests.
    #[must_use]
    pub(crate) fn are_many(&self, plan: &Plan, totals: &Stats<SparseHistogram>) -> bool {
        let mut workflows = BTreeMap::<_, (u64, u64)>::new();
        for (index, stats) in &totals.steps {
            let workflow = plan.steps.get(index.get()).map(|step| step.workflow);
            let (failed, ended) = workflows.entry(workflow).or_default();
            *failed += self.0.get(index).copied().unwrap_or(0);
            *ended += stats.outcomes.ended();
        }

        workflows.values().any(|(failed, ended)| *failed > 0 && failed * MANY_FROM >= *ended)
    }
}
