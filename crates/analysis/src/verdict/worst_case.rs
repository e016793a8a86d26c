//! Worst-case analysis: would a threshold still pass if every unknown outcome were as bad as
//! possible?
//!
//! A request or an iteration is *overdue* if it had already taken unusually long when it was
//! interrupted. An overdue request is *unanswered*, unless it was a healthy stream. `scopes` are
//! the metrics of each selected datacenter.

use std::ops::RangeInclusive;
use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, AllSeries, BuiltIn, Comparison, DatacenterMetrics, Fixed, FlowMetric, Histogram,
    RequestProgress, Source, SparseHistogram, Stats, StepStats, Threshold, Unit, Values,
    matches_any, read_metric, series_values,
};
use hyperscale_model::Outcome;
use hyperscale_plan::{Action, Plan, walk};
use hyperscale_results::{is_script_request_metric, metric_source};

use crate::python::stuck_calls;

/// Beyond any limit that a test sets for a custom metric.
const UNBOUNDED: f64 = 1e18;

/// The known values of a threshold's metric, and the number of unknown ones.
#[derive(Debug)]
pub(super) struct MetricSamples<'a> {
    threshold: &'a Threshold,
    values: Option<Values<Histogram>>,
    unknown: UnknownSamples,
    /// Number of reported samples, from which those lost with workers are extrapolated.
    reported: u64,
    /// Maximum duration of one of its requests; `None` if that does not bound the metric.
    slowest: Option<Duration>,
    /// For a counter, the number of requests or iterations that could add to it.
    additions: u64,
    /// Whether a protocol records the metric with each request.
    pub(super) is_of_protocol: bool,
}

/// Samples whose values are unknown, although their workers reported.
#[derive(Debug, Default)]
struct UnknownSamples {
    /// The ages of requests or iterations that never ended. The metric's values include them, but
    /// they are only lower bounds.
    overdue: SparseHistogram,
    /// The number of samples without any value, because requests were not answered, or iterations
    /// failed before they recorded the metric.
    absent: u64,
    /// The subset of `absent` whose messages never arrived; `None` if the metric does not depend on
    /// deliveries.
    undelivered: Option<u64>,
}

/// The requests of a threshold's workflows whose metrics were lost with a worker or a datacenter.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LostRequests {
    /// Estimated number of requests that were sent and never reported.
    pub(super) unreported: f64,
    /// For comparison, the number of requests that were reported.
    pub(super) reported: u64,
}

/// The steps in these metrics that a threshold covers. For a metric of requests or checks, its
/// filter selects them, and a metric of the load as a whole has none. Any other metric covers the
/// steps that its series name, or else all steps of its workflows.
pub(super) fn covered_steps<'f>(
    threshold: &Threshold,
    plan: &Plan,
    scopes: &[DatacenterMetrics<'f, SparseHistogram>],
    covers_workflow: impl Fn(usize) -> bool,
) -> Vec<&'f StepStats<SparseHistogram>> {
    let source = metric_source(threshold);

    // A protocol's own metrics belong to individual steps, which their series name in a tag.
    let tagged_steps: Vec<&str> = scopes
        .iter()
        .flat_map(|scope| &scope.stats.series)
        .filter(|(key, _)| key.metric == threshold.metric && threshold.filter.matches_series(key))
        .filter_map(|(key, _)| key.tags.get("step"))
        .collect();

    let steps = scopes.iter().flat_map(|scope| &scope.stats.steps);
    let covered = steps.filter(|(index, _)| {
        plan.steps.get(index.get()).is_some_and(|step| match source {
            Some(Source::Request | Source::Check) => threshold.filter.matches_step(step),
            Some(Source::Load) => false,
            // `None` is a metric that is not built in. A k6 script records its own metrics, whose
            // series do not name steps of the plan.
            None if tagged_steps.is_empty() || plan.policies.records_own_metrics => {
                covers_workflow(usize::from(step.workflow.0))
            }
            None => tagged_steps.contains(&step.name.as_str()),
        })
    });
    covered.map(|(_, stats)| stats).collect()
}

impl<'a> MetricSamples<'a> {
    /// `steps` must be the result of [`covered_steps`] for the same `scopes`.
    pub(super) fn new(
        threshold: &'a Threshold,
        plan: &Plan,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        steps: &[&StepStats<SparseHistogram>],
    ) -> Self {
        let Threshold { metric, filter, .. } = threshold;
        let values = read_metric(metric, filter, plan.names(), scopes);
        let unknown = UnknownSamples::of(threshold, plan, scopes, steps);

        let requests = steps.iter().map(|step| step.outcomes.total()).sum();
        let reported = values.as_ref().and_then(Values::samples).unwrap_or(requests);

        let is_request_metric =
            BuiltIn::named(metric).is_some() || is_script_request_metric(metric);
        let is_of_protocol =
            !plan.policies.records_own_metrics && is_recorded_by_steps(threshold, scopes);
        // A consumer that waits in vain says nothing about delivery times, unless a message is due.
        let is_protocol_time =
            is_of_protocol && threshold.unit == Unit::SECONDS && unknown.undelivered != Some(0);
        let is_percentile = matches!(threshold.aggregate, Aggregate::Percentile(_));
        let slowest = (is_request_metric || (is_protocol_time && !is_percentile))
            .then(|| longest_timeout(threshold, plan));

        let additions = if is_request_metric || is_of_protocol {
            requests
        } else {
            finished_iterations(threshold, scopes).unwrap_or(requests)
        };
        Self { threshold, values, unknown, reported, slowest, additions, is_of_protocol }
    }

    pub(super) const fn values(&self) -> Option<&Values<Histogram>> {
        self.values.as_ref()
    }

    pub(super) fn has_data(&self) -> bool {
        self.values.as_ref().is_some_and(|values| values.samples() != Some(0))
    }

    /// Number of values that are unknown although their workers reported.
    pub(super) fn unknown_count(&self) -> u64 {
        self.unknown.absent + self.unknown.overdue.len()
    }

    /// Number of values that are unknown because messages never arrived, if there are any.
    pub(super) fn undelivered_count(&self) -> Option<u64> {
        self.unknown.undelivered.filter(|count| *count > 0)
    }

    /// Like [`Self::could_fail`], assuming that no metrics were lost.
    pub(super) fn could_fail_by_unanswered(&self, over: Duration) -> bool {
        self.could_fail(LostRequests::default(), over)
    }

    /// Whether the threshold would fail for some values of the samples that are not known. `over`
    /// is the length of its time range.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "counts stay below 2^53"
    )]
    pub(super) fn could_fail(&self, lost: LostRequests, over: Duration) -> bool {
        // Assume that the lost requests had as many samples each as the reported ones, or one each
        // if none was reported.
        let lost_ratio = lost.unreported / lost.reported.max(1) as f64;
        let lost_samples =
            if lost.reported == 0 { lost.unreported } else { lost_ratio * self.reported as f64 };

        let unknown = &self.unknown;
        let absent = lost_samples.ceil() as u64 + unknown.absent;
        if absent + unknown.overdue.len() == 0 {
            return false;
        }

        let Threshold { op, value: limit, .. } = *self.threshold;
        let value = |values: &Values<Histogram>| self.threshold.value_of(Some(values), over);
        match self.extremes(absent, unknown, lost_ratio).each_ref().map(value) {
            // `!=` can pass at both extremes, and still fail between them.
            [Some(low), Some(high)] if op == Comparison::NotEqual => (low..=high).contains(&limit),
            [Some(low), Some(high)] => !op.passes(low, limit) || !op.passes(high, limit),
            // The metric has no value for this aggregate, so there is nothing to compare.
            _ => false,
        }
    }

    /// The metric's values if all unknown samples were as low as possible, and as high as possible.
    /// `lost_ratio` is the number of lost requests for each reported one.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn extremes(
        &self,
        absent: u64,
        unknown: &UnknownSamples,
        lost_ratio: f64,
    ) -> [Values<Histogram>; 2] {
        // A metric that was never recorded is treated as a counter at zero.
        match self.values.clone().unwrap_or(Values::Counter(Fixed::default())) {
            Values::Rate { hits, total } => {
                [hits, hits + absent].map(|hits| Values::Rate { hits, total: total + absent })
            }
            // The sum grows in proportion to the lost requests, and by its mean increment for each
            // unknown sample. A sum that has hardly grown could still grow by one for each.
            Values::Counter(sum) => {
                let mean_increment = sum.get() / self.additions.max(1) as f64;
                let growth = sum.get() * lost_ratio + mean_increment * unknown.absent as f64;
                [growth.min(0.0), growth.max(absent as f64)]
                    .map(|change| Values::Counter(Fixed::new(sum.get() + change)))
            }
            Values::Distribution(known) => {
                let mut low = known.to_sparse();
                let mut high = known.to_sparse();
                let (min, max) = self.sample_range(&low).into_inner();

                low.record_many(min, absent);
                // Overdue samples are recorded with their age, but could have taken much longer.
                high.subtract(&unknown.overdue);
                high.record_many(max, absent + unknown.overdue.len());
                [low, high].map(|histogram| Values::Distribution(histogram.to_dense()))
            }
            // Unknown samples are not taken to change a gauge's value.
            gauge @ Values::Gauge(_) => [gauge.clone(), gauge],
        }
    }

    /// The values that an unknown sample of a distribution could have.
    fn sample_range(&self, known: &SparseHistogram) -> RangeInclusive<Fixed> {
        let (_, min, max) = known.sum_min_max();
        let is_percentile = matches!(self.threshold.aggregate, Aggregate::Percentile(_));

        // No timeout limits a delivery. Only a mean keeps that bound, or one message would decide it.
        let is_rank = is_percentile || self.threshold.aggregate == Aggregate::Max;
        if is_rank && self.undelivered_count().is_some() {
            return Fixed::default()..=Fixed::new(UNBOUNDED);
        }

        match self.slowest {
            Some(slowest) => Fixed::default()..=max.max(slowest.into()),
            None if is_percentile => Fixed::new(-UNBOUNDED)..=Fixed::new(UNBOUNDED),
            // A custom metric has no bounds, but a single unbounded value would fail any mean.
            None => min..=max,
        }
    }
}

impl UnknownSamples {
    /// Finds the unknown samples of a threshold's metric. What an unanswered request leaves unknown
    /// depends on the metric: for example, its connect time is known once it has been written.
    fn of(
        threshold: &Threshold,
        plan: &Plan,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        steps: &[&StepStats<SparseHistogram>],
    ) -> Self {
        let Threshold { metric, filter, .. } = threshold;
        // A locustfile can send external requests with a custom client. Calls that hang there have
        // no step and no age.
        let stuck =
            if plan.policies.has_external_requests { stuck_calls(filter, scopes) } else { 0 };
        let unanswered = stuck + steps.iter().map(|step| step.unanswered()).sum::<u64>();

        let Some(built_in) = BuiltIn::named(metric) else {
            return Self::of_custom_metric(threshold, scopes, unanswered);
        };
        let overdue = match built_in {
            BuiltIn::Latency | BuiltIn::ServiceTime => overdue_ages(steps, |_| true),
            // A silent request had not yet received the first byte of its response.
            BuiltIn::FirstByte => overdue_ages(steps, RequestProgress::is_silent),
            _ => SparseHistogram::default(),
        };
        let absent = match built_in {
            BuiltIn::Latency | BuiltIn::ServiceTime | BuiltIn::FirstByte => stuck,
            BuiltIn::Connect | BuiltIn::Tls => steps.iter().map(|step| unconnected(step)).sum(),
            BuiltIn::Failed => unanswered,
            // An unanswered request is counted, so only its status is unknown.
            BuiltIn::Requests if !filter.status.is_empty() => unanswered,
            // A k6 script leaves out the checks of unanswered requests. In a test file, they
            // already count as failed.
            BuiltIn::Checks if plan.policies.records_own_metrics => unanswered,
            _ => 0,
        };
        Self { overdue, absent, undelivered: None }
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
    fn of_custom_metric(
        threshold: &Threshold,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        unanswered_requests: u64,
    ) -> Self {
        let Threshold { metric, filter, .. } = threshold;

        let overdue_series = scopes.iter().map(|scope| &scope.stats.unfinished.overdue);
        let overdue = match series_values(metric, filter, overdue_series) {
            Some(Values::Distribution(ages)) => ages.to_sparse(),
            Some(_) | None => SparseHistogram::default(),
        };

        let unrecorded_series = scopes.iter().map(|scope| &scope.stats.unfinished.unrecorded);
        let unrecorded = match series_values(metric, filter, unrecorded_series) {
            Some(Values::Counter(count)) => count.get() as u64,
            Some(_) | None => 0,
        };

        let undelivered_series = scopes.iter().map(|scope| &scope.stats.unfinished.undelivered);
        let undelivered = match series_values(metric, filter, undelivered_series) {
            Some(Values::Counter(count)) => Some(count.get().round() as u64),
            Some(_) | None => None,
        };

        // Each hanging request or iteration may withhold a sample, unless it has left its age as
        // one.
        let hanging = unanswered_requests.max(overdue_iterations(threshold, scopes));
        let withheld = hanging.saturating_sub(overdue.len());

        // The hanging requests may be waiting for the undelivered messages.
        let absent = unrecorded + withheld.max(undelivered.unwrap_or(0));
        Self { overdue, absent, undelivered }
    }
}

/// The ages of the overdue requests of these steps, selected by how far they had come.
fn overdue_ages(
    steps: &[&StepStats<SparseHistogram>],
    is_selected: fn(RequestProgress) -> bool,
) -> SparseHistogram {
    let mut merged = SparseHistogram::default();
    for ages in steps.iter().flat_map(|step| step.overdue_ages(is_selected)) {
        merged.merge(ages);
    }
    merged
}

/// Requests that timed out or became overdue while waiting for a connection. A step that has
/// succeeded without ever opening one is exempt: it only waits for messages.
fn unconnected(step: &StepStats<SparseHistogram>) -> u64 {
    let only_listens = step.connect.is_empty() && step.outcomes[Outcome::Ok] > 0;
    let overdue = step.overdue_ages(|progress| progress == RequestProgress::Unwritten);
    if only_listens { 0 } else { step.unwritten + overdue.map(SparseHistogram::len).sum::<u64>() }
}

/// Whether a threshold's metric belongs to a protocol, which records it with each request.
fn is_recorded_by_steps(
    threshold: &Threshold,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
) -> bool {
    let lists =
        scopes.iter().flat_map(|scope| [&scope.stats.series, &scope.stats.unfinished.unrecorded]);
    lists.flatten().any(|(key, _)| key.metric == threshold.metric && key.tags.get("step").is_some())
}

/// The overdue iterations that could have recorded a threshold's metric.
fn overdue_iterations(
    threshold: &Threshold,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
) -> u64 {
    // An iteration that only sleeps is as unlikely to fail as any other. One that hangs has an
    // unanswered request, and is counted by that.
    let of_failures = [FlowMetric::FailedIterations, FlowMetric::IterationFailures];
    if of_failures.iter().any(|metric| metric.name() == threshold.metric) {
        return 0;
    }

    if is_recorded_by_steps(threshold, scopes) {
        return 0;
    }
    count_iterations(threshold, scopes, |stats| &stats.unfinished.overdue)
}

/// The iterations that could have recorded a threshold's metric, if there were any. A test that does
/// not record their durations has only a total for all workflows.
fn finished_iterations(
    threshold: &Threshold,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
) -> Option<u64> {
    let of_workflows = count_iterations(threshold, scopes, |stats| &stats.series);
    let total = scopes.iter().map(|scope| scope.stats.iterations).sum();
    [of_workflows, total].into_iter().find(|count| *count > 0)
}

/// Counts the iteration durations in a list of series, for the workflows that record a threshold's
/// metric, or could.
fn count_iterations(
    threshold: &Threshold,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
    select_list: fn(&Stats<SparseHistogram>) -> &AllSeries<SparseHistogram>,
) -> u64 {
    let series = scopes.iter().flat_map(|scope| &scope.stats.series).map(|(key, _)| key);
    let metric_keys: Vec<_> = series.filter(|key| key.metric == threshold.metric).collect();

    let is_selected = |workflow: Option<&str>| {
        matches_any(&threshold.filter.workflow, workflow.unwrap_or_default())
            && (metric_keys.is_empty()
                || metric_keys.iter().any(|key| key.tags.get("workflow") == workflow))
    };
    let listed = scopes.iter().flat_map(|scope| select_list(scope.stats));
    let of_iterations = listed.filter(|(key, _)| {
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
        plan.steps.get(step.get()).is_some_and(|step| threshold.filter.matches_step(step))
    };

    let mut longest = Duration::ZERO;
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| {
            let time = match &step.action {
                Action::Request(request) if is_chosen(request.step) => {
                    let (times, backoff) = request
                        .retry
                        .as_ref()
                        .map_or((0, Duration::ZERO), |retry| (retry.times, retry.backoff));
                    // The backoff doubles with each retry.
                    let waits = backoff.saturating_mul(2u32.saturating_pow(times) - 1);
                    request.timeout.saturating_mul(times.saturating_add(1)).saturating_add(waits)
                }
                Action::Script(script) if is_chosen(script.step) => SCRIPT_TIMEOUT,
                // A locustfile names its requests at run time, so any threshold may cover them.
                Action::Locust(_) => SCRIPT_TIMEOUT,
                _ => Duration::ZERO,
            };
            longest = longest.max(time);
        });
    }
    longest
}
