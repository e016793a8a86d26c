//! The metrics of a job without its warm-up.

use std::time::Duration;

use hyperscale_metrics::{DatacenterMetrics, SparseHistogram, Threshold, evaluate, read_metric};
use hyperscale_plan::Plan;
use hyperscale_results::{
    AfterWarmup, IdleView, JobResult, MetricSummary, PeriodStats, SeriesPoint, checks_of, millis,
    steps_of, totals_of,
};

use crate::timeline::{Lifecycle, replace_rates};

/// The data that a threshold has in a period.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Coverage {
    has_value: bool,
    /// Zero for a counter or a gauge.
    samples: u64,
    /// The requests of all steps.
    requests: u64,
}

impl Coverage {
    /// `scopes` are the metrics of the period, whose length is `over`.
    #[must_use]
    pub(crate) fn of(
        threshold: &Threshold,
        plan: &Plan,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        over: Duration,
    ) -> Self {
        // By k6's rules, a threshold has a value even without data.
        let strict = Threshold { uses_k6_rules: false, ..threshold.clone() };
        let values = read_metric(&threshold.metric, &threshold.filter, plan.names(), scopes);
        Self {
            has_value: evaluate(&strict, plan.names(), scopes, over, true).value.is_some(),
            samples: values.and_then(|values| values.samples()).unwrap_or(0),
            requests: scopes.iter().map(|scope| scope.stats.requests()).sum(),
        }
    }

    /// Whether this data from after the warm-up is more than a few stragglers.
    ///
    /// If most samples lie in the warm-up, the warm-up may simply be long. So the samples must also
    /// have become much rarer among all requests, as logins do when the last VUs have started.
    #[must_use]
    pub(crate) fn outlasts_warmup(self, whole_job: Self) -> bool {
        let early_samples = whole_job.samples.saturating_sub(self.samples);
        let early_requests = whole_job.requests.saturating_sub(self.requests);

        let is_half_as_frequent = 2 * u128::from(self.samples) * u128::from(early_requests)
            < u128::from(early_samples) * u128::from(self.requests);
        self.has_value && !(early_samples >= self.samples && is_half_as_frequent)
    }
}

/// Returns `None` if the job has no warm-up, or ended during it. `by_due` is the job's series
/// with each request counted at the time at which it was due.
pub(crate) fn after_warmup(result: &JobResult, by_due: &[SeriesPoint]) -> Option<AfterWarmup> {
    let (start_ms, end_ms) = warmup_in_job_time(result, by_due)?;
    after_warmup_of_period(
        result,
        (start_ms, end_ms),
        &PeriodStats::in_range(by_due, end_ms, u64::MAX),
    )
}

/// `after` is the time that followed a warm-up from `start_ms` to `end_ms`.
pub(crate) fn after_warmup_of_period(
    result: &JobResult,
    (start_ms, end_ms): (u64, u64),
    after: &PeriodStats<'_>,
) -> Option<AfterWarmup> {
    let plan = &result.plan;
    let stats = &after.stats;
    if stats.requests() + stats.iterations == 0 {
        return None;
    }

    let scope = DatacenterMetrics { datacenter: "", stats, vus: 0 };
    let mut after_warmup = AfterWarmup {
        warmup_ms: millis(plan.run.warmup),
        during_ms: (start_ms, end_ms),
        totals: totals_of(plan, stats),
        steps: steps_of(plan, stats, |_| after.length()),
        checks: checks_of(plan, stats),
        errors: Vec::new(),
        workers: Vec::new(),
        datacenters: Vec::new(),
        metrics: MetricSummary::all(plan, scope, after.length()),
    };

    if result.summary.setup_and_teardown.is_some() {
        let over = Duration::from_millis(after_warmup.duration_ms(result));
        let mut of_load = stats.clone();
        Lifecycle::of_plan(plan).remove_from(plan, &mut of_load);

        replace_rates(&mut after_warmup.metrics, plan, &of_load, over);
        after_warmup.steps = steps_of(plan, stats, |_| over);
    }
    Some(after_warmup)
}

/// The start and end of the warm-up, in milliseconds of job time. The plan gives them in test time,
/// which leaves out waits and pauses.
fn warmup_in_job_time(result: &JobResult, series: &[SeriesPoint]) -> Option<(u64, u64)> {
    let clock = IdleView::clock(&result.idle);
    let workflow_start = |index: usize| {
        let start_ms = result.workflow_starts_ms.get(index).copied().flatten()?;
        Some(clock.test_time(Duration::from_millis(start_ms)))
    };
    let (from, to) = result.plan.warmup(workflow_start)?;

    let window_ms = series.iter().map(|point| point.length_ms).min()?;
    let window = Duration::from_millis(window_ms.max(1));
    Some((millis(clock.job_time(from, window)), millis(clock.job_time(to, window))))
}
