//! Failed requests that no threshold judges.

use std::collections::BTreeMap;

use hyperscale_metrics::{
    BuiltIn, DatacenterFilter, DatacenterMetrics, Figures, SparseHistogram, StepIndex, Threshold,
    matches_any,
};
use hyperscale_plan::Plan;

/// The first line of a summary mentions unjudged failures if they are at least one in this many
/// requests of a workflow.
const MANY_FROM: u64 = 20;

/// For each step, its failed requests that no threshold on `failed` selects.
#[derive(Debug, Clone)]
pub struct UnjudgedFailures(BTreeMap<StepIndex, u64>);

impl UnjudgedFailures {
    /// Starts with all failed requests of a job.
    #[must_use]
    pub fn of(totals: &Figures<SparseHistogram>) -> Self {
        Self(totals.steps.iter().map(|(index, step)| (*index, step.outcomes.failed())).collect())
    }

    /// Removes the failures that a threshold selects; `scopes` are the metrics of its time range.
    pub fn judge(
        &mut self,
        threshold: &Threshold,
        plan: &Plan,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
    ) {
        // The tags of a script's requests are not known here, so any submetric counts as covering
        // all.
        if plan.policies().records_own_metrics && threshold.metric.starts_with("http_req_failed") {
            self.0.clear();
        }
        if threshold.metric != BuiltIn::Failed.definition().name {
            return;
        }
        let scopes = scopes.iter().filter(|scope| match &threshold.filter.datacenter {
            DatacenterFilter::Named(names) => matches_any(names, scope.datacenter),
            DatacenterFilter::All | DatacenterFilter::Each => true,
        });
        for (index, step) in scopes.flat_map(|scope| &scope.figures.steps) {
            let is_chosen =
                plan.steps.get(index.get()).is_some_and(|it| threshold.filter.chooses(it));
            if let Some(left) = self.0.get_mut(index).filter(|_| is_chosen) {
                *left = left.saturating_sub(step.outcomes.failed());
            }
        }
    }

    /// Total over all steps.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.values().sum()
    }

    /// Whether the failures are a significant share of any workflow's requests.
    #[must_use]
    pub fn are_many(&self, plan: &Plan, totals: &Figures<SparseHistogram>) -> bool {
        let mut workflows = BTreeMap::<_, (u64, u64)>::new();
        for (index, step) in &totals.steps {
            let workflow = plan.steps.get(index.get()).map(|it| it.workflow);
            let (failed, ended) = workflows.entry(workflow).or_default();
            *failed += self.0.get(index).copied().unwrap_or(0);
            *ended += step.outcomes.ended();
        }
        workflows.values().any(|(failed, ended)| *failed > 0 && failed * MANY_FROM >= *ended)
    }
}
