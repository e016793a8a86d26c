//! Worst-case analysis: would a threshold still pass if every unknown outcome were as bad as
//! possible?

use std::time::Duration;

use hyperscale_metrics::{
    BuiltIn, Comparison, DatacenterMetrics, Fixed, FlowMetric, Histogram, Progress, Source,
    SparseHistogram, StepFigures, Threshold, Values, matches_any, of_series, read,
};
use hyperscale_model::Outcome;
use hyperscale_plan::{Action, Plan, walk};

use crate::python::stuck_calls;

/// Beyond any limit that a test sets for a custom metric.
const UNBOUNDED: f64 = 1e18;

/// The known values of a threshold's metric, and the number of unknown ones.
#[derive(Debug)]
pub(super) struct MetricSamples<'a> {
    threshold: &'a Threshold,
    values: Option<Values<Histogram>>,
    /// The values that are only lower bounds.
    overdue: SparseHistogram,
    /// Values that are missing because requests were not answered, or failed before they were
    /// recorded.
    lacking: u64,
    /// Number of reported samples, from which those lost with workers are extrapolated.
    reported: u64,
    /// Maximum duration of one of its requests; `None` if the metric is not a request metric.
    slowest: Option<Duration>,
}

/// The steps in these metrics that a threshold covers. For a metric that is not a request metric,
/// these are all steps of its workflows.
pub(super) fn steps_of<'f>(
    threshold: &Threshold,
    plan: &Plan,
    scopes: &[DatacenterMetrics<'f, SparseHistogram>],
    is_in_scope: impl Fn(usize) -> bool,
) -> Vec<&'f StepFigures<SparseHistogram>> {
    let source = BuiltIn::named(&threshold.metric).map(|metric| metric.definition().source);
    let series = scopes.iter().flat_map(|scope| &scope.figures.series);
    let series = series.filter(|(key, _)| key.metric == threshold.metric);
    let named = series.filter(|(key, _)| threshold.filter.chooses_series(key));
    // A protocol's own metrics belong to individual steps.
    let named: Vec<&str> = named.filter_map(|(key, _)| key.tags.get("step")).collect();
    let steps = scopes.iter().flat_map(|scope| &scope.figures.steps);
    let chosen = steps.filter(|(index, _)| {
        plan.steps.get(index.get()).is_some_and(|step| match source {
            Some(Source::Request | Source::Check) => threshold.filter.chooses(step),
            Some(Source::Load) => false,
            None if named.is_empty() || plan.policies().records_own_metrics => {
                is_in_scope(usize::from(step.workflow.0))
            }
            None => named.contains(&step.name.as_str()),
        })
    });
    chosen.map(|(_, figures)| figures).collect()
}

impl<'a> MetricSamples<'a> {
    /// `steps` must be the result of [`steps_of`] for the same `scopes`.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
    pub(super) fn new(
        threshold: &'a Threshold,
        plan: &Plan,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        steps: &[&StepFigures<SparseHistogram>],
    ) -> Self {
        let Threshold { metric, filter, .. } = threshold;
        let values = read(metric, filter, plan.names(), scopes);
        let stuck =
            if plan.policies().has_external_requests { stuck_calls(filter, scopes) } else { 0 };
        let unanswered = stuck + steps.iter().map(|step| step.unanswered()).sum::<u64>();
        let requests = steps.iter().map(|step| step.outcomes.total()).sum();
        let reported = values.as_ref().and_then(Values::samples).unwrap_or(requests);
        let mut overdue = SparseHistogram::default();
        let mut add_ages = |is_selected: fn(Progress) -> bool| {
            let ages = steps.iter().flat_map(|step| step.overdue_ages(is_selected));
            ages.for_each(|ages| overdue.merge(ages));
            stuck
        };
        let lacking = match BuiltIn::named(metric) {
            Some(BuiltIn::Latency | BuiltIn::ServiceTime) => add_ages(|_| true),
            Some(BuiltIn::FirstByte) => add_ages(Progress::is_silent),
            Some(BuiltIn::Connect | BuiltIn::Tls) => {
                steps.iter().map(|step| unconnected(step)).sum()
            }
            Some(BuiltIn::Failed) => unanswered,
            Some(BuiltIn::Requests) if !filter.status.is_empty() => unanswered,
            // In a test file, the checks of unanswered requests already count as failed.
            Some(BuiltIn::Checks) if plan.policies().ignores_unanswered => unanswered,
            Some(_) => 0,
            None => {
                let unfinished = || scopes.iter().map(|scope| &scope.figures.unfinished);
                if let Some(Values::Distribution(ages)) =
                    of_series(metric, filter, unfinished().map(|it| &it.overdue))
                {
                    overdue = ages.to_sparse();
                }
                let unrecorded =
                    match of_series(metric, filter, unfinished().map(|it| &it.unrecorded)) {
                        Some(Values::Counter(count)) => count.get() as u64,
                        Some(_) | None => 0,
                    };
                let hanging = unanswered.max(overdue_iterations(threshold, scopes));
                unrecorded + hanging.saturating_sub(overdue.len())
            }
        };
        let is_of_requests = BuiltIn::named(metric).is_some() || metric.starts_with("http_req_");
        let slowest = is_of_requests.then(|| longest_timeout(threshold, plan));
        Self { threshold, values, overdue, lacking, reported, slowest }
    }

    pub(super) fn has_data(&self) -> bool {
        self.values.as_ref().is_some_and(|values| values.samples() != Some(0))
    }

    /// Number of values that are unknown although their workers reported.
    pub(super) fn unknown(&self) -> u64 {
        self.lacking + self.overdue.len()
    }

    /// Whether the threshold could fail because of unknown values, given `unreported` requests in
    /// addition to the `reported` ones of its workflows. Without `counts_unknown`, only the
    /// unreported requests count.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "counts stay below 2^53"
    )]
    pub(super) fn could_break(
        &self,
        (unreported, reported): (f64, u64),
        counts_unknown: bool,
        over: Duration,
    ) -> bool {
        let more = unreported / reported.max(1) as f64;
        let lost =
            (if reported == 0 { unreported } else { more * self.reported as f64 }).ceil() as u64;
        let none = SparseHistogram::default();
        let (lacking, overdue) =
            if counts_unknown { (lost + self.lacking, &self.overdue) } else { (lost, &none) };
        if lacking + overdue.len() == 0 {
            return false;
        }
        let Threshold { op, value: limit, .. } = *self.threshold;
        let value = |values: &Values<Histogram>| self.threshold.value_of(Some(values), over);
        match self.extremes(lacking, overdue, more).each_ref().map(value) {
            [Some(low), Some(high)] if op == Comparison::NotEqual => (low..=high).contains(&limit),
            [Some(low), Some(high)] => !op.holds(low, limit) || !op.holds(high, limit),
            // Unknown samples cannot change a gauge's value.
            _ => false,
        }
    }

    /// The values if all unknown samples were as low as possible, and as high as possible.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn extremes(
        &self,
        lacking: u64,
        overdue: &SparseHistogram,
        more: f64,
    ) -> [Values<Histogram>; 2] {
        match self.values.clone().unwrap_or(Values::Counter(Fixed::default())) {
            Values::Rate { hits, total } => {
                [hits, hits + lacking].map(|hits| Values::Rate { hits, total: total + lacking })
            }
            // Each unknown sample adds one, or the mean of the known samples if that is more.
            Values::Counter(sum) => {
                let raised = sum.get() + (sum.get() * more).max(lacking as f64);
                [sum, Fixed::new(raised)].map(Values::Counter)
            }
            Values::Distribution(known) => {
                let (mut low, mut high) = (known.to_sparse(), known.to_sparse());
                let (_, least, most) = low.extremes();
                let is_ranked = matches!(
                    self.threshold.aggregate,
                    hyperscale_metrics::Aggregate::Percentile(_)
                );
                // A custom metric has no bounds, and a single unbounded value would fail any mean.
                let (least, most) = match self.slowest {
                    Some(slowest) => (Fixed::default(), most.max(slowest.into())),
                    None if is_ranked => (Fixed::new(-UNBOUNDED), Fixed::new(UNBOUNDED)),
                    None => (least, most),
                };
                low.record_many(least, lacking);
                high.subtract(overdue);
                high.record_many(most, lacking + overdue.len());
                [low, high].map(|all| Values::Distribution(all.to_dense()))
            }
            gauge @ Values::Gauge(_) => [gauge.clone(), gauge],
        }
    }
}

/// Requests that timed out or became overdue while waiting for a connection. A step that has
/// succeeded without ever opening one is exempt: it only waits for messages.
fn unconnected(step: &StepFigures<SparseHistogram>) -> u64 {
    let only_listens = step.connect.is_empty() && step.outcomes[Outcome::Ok] > 0;
    let overdue = step.overdue_ages(|progress| progress == Progress::Unwritten);
    if only_listens { 0 } else { step.unwritten + overdue.map(SparseHistogram::len).sum::<u64>() }
}

/// The overdue iterations of the workflows that record a threshold's metric once in each iteration,
/// or could. A protocol records its own metrics with each request.
fn overdue_iterations(
    threshold: &Threshold,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
) -> u64 {
    let series = scopes.iter().flat_map(|scope| &scope.figures.series).map(|(key, _)| key);
    let own: Vec<_> = series.filter(|key| key.metric == threshold.metric).collect();
    if own.iter().any(|key| key.tags.get("step").is_some()) {
        return 0;
    }
    let is_selected = |workflow: Option<&str>| {
        matches_any(&threshold.filter.workflow, workflow.unwrap_or_default())
            && (own.is_empty() || own.iter().any(|key| key.tags.get("workflow") == workflow))
    };
    let overdue = scopes.iter().flat_map(|scope| &scope.figures.unfinished.overdue);
    let of_iterations = overdue.filter(|(key, _)| {
        key.metric == FlowMetric::IterationDuration.name() && is_selected(key.tags.get("workflow"))
    });
    of_iterations
        .map(|(_, ages)| if let Values::Distribution(ages) = ages { ages.len() } else { 0 })
        .sum()
}

/// Maximum duration of any request that a threshold covers, including all retries.
fn longest_timeout(threshold: &Threshold, plan: &Plan) -> Duration {
    /// The default of k6; the timeouts of a script are not in its plan.
    const SCRIPT_TIMEOUT: Duration = Duration::from_secs(60);
    let is_chosen = |step: hyperscale_plan::StepIndex| {
        plan.steps.get(step.get()).is_some_and(|step| threshold.filter.chooses(step))
    };
    let mut longest = Duration::ZERO;
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| {
            let time = match &step.action {
                Action::Request(request) if is_chosen(request.step) => {
                    let (times, backoff) = request
                        .retry
                        .as_ref()
                        .map_or((0, Duration::ZERO), |it| (it.times, it.backoff));
                    let waits = backoff.saturating_mul(2u32.saturating_pow(times) - 1);
                    request.timeout.saturating_mul(times.saturating_add(1)).saturating_add(waits)
                }
                Action::Script(script) if is_chosen(script.step) => SCRIPT_TIMEOUT,
                Action::Locust(_) => SCRIPT_TIMEOUT,
                _ => Duration::ZERO,
            };
            longest = longest.max(time);
        });
    }
    longest
}
