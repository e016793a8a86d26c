//! The metrics of a job without its warm-up.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::idle::IdleView;
use crate::number::millis;
use crate::result::{JobResult, SeriesPoint};
use crate::step_summary::StepSummary;
use crate::stretch::Stretch;
use crate::summary::{CheckSummary, checks_of, steps_of, totals_of};
use crate::totals::{MetricSummary, Totals};

/// A job's warm-up, and the metrics of all that was due after it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AfterWarmup {
    /// The length of the warm-up, as the test has it.
    pub warmup_ms: u64,
    /// The job times at which the warm-up began and ended.
    pub during_ms: (u64, u64),
    /// All steps together.
    pub totals: Totals,
    /// The steps that had requests after it.
    pub steps: Vec<StepSummary>,
    /// The checks that were evaluated after it.
    pub checks: Vec<CheckSummary>,
    /// As in the summary.
    pub metrics: Vec<MetricSummary>,
}

impl AfterWarmup {
    /// `None` if the job has no warm-up, or ended during it.
    pub(crate) fn of(result: &JobResult, by_due: &[SeriesPoint]) -> Option<Self> {
        let (plan, clock) = (&result.plan, IdleView::clock(&result.idle));
        let started = |index: usize| {
            Some(clock.at(Duration::from_millis((*result.workflow_starts_ms.get(index)?)?)))
        };
        let window = Duration::from_millis(by_due.iter().map(|it| it.length_ms).min()?.max(1));
        let (from, to) = plan.warmup(started)?;
        let during_ms: (u64, u64) = [from, to].map(|it| millis(clock.in_job(it, window))).into();
        let after = Stretch::of(Stretch::between(by_due, during_ms.1, u64::MAX));
        let (figures, length) = (&after.figures, after.length());
        let scope = hyperscale_metrics::DatacenterMetrics { datacenter: "", figures, vus: 0 };
        (figures.requests() + figures.iterations > 0).then(|| Self {
            warmup_ms: millis(plan.run.warmup),
            during_ms,
            totals: totals_of(figures),
            steps: steps_of(plan, figures, |_| length),
            checks: checks_of(plan, figures),
            metrics: MetricSummary::all(plan, scope, length),
        })
    }
}
