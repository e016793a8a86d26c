//! The metrics of a job without its warm-up.

use std::time::Duration;

use crate::idle::IdleView;
use crate::number::millis;
use crate::period::Stretch;
use crate::result::{JobResult, SeriesPoint};
use crate::summary::{AfterWarmup, checks_of, steps_of, totals_of};
use crate::totals::MetricSummary;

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
