//! Requests, latencies, and custom metrics, added up over a test or a step.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{
    BuiltIn, DatacenterMetrics, Filter, Histogram, LOCUST_REQUESTS, MetricKind, SeriesKey, Source,
    Stats, StepStats, TIMED_IN_PYTHON, Unit, Values, read_metric, request_values,
};
use hyperscale_model::{Outcome, Refusal};
use hyperscale_plan::{Action, FlowMetric, Plan, walk};
use serde::{Deserialize, Serialize};

use crate::format::{count, pluralize};
use crate::number::{nine_digits, whole_numbers};

/// A metric with its aggregates, which have the names that thresholds use.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct MetricSummary {
    /// Name of the metric.
    pub name: String,
    /// The kind, which determines the aggregates.
    pub kind: MetricKind,
    /// Unit of the values; empty for plain numbers.
    pub unit: Unit,
    /// The tags of the series; none if all series of the metric are merged.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// Aggregates, by the names that thresholds use, such as `p95`.
    #[serde(serialize_with = "whole_numbers")]
    pub values: BTreeMap<String, f64>,
}

impl MetricSummary {
    fn new(name: &str, unit: Unit, values: &Values<Histogram>, over: Duration) -> Self {
        let kind = values.kind();
        let aggregates = kind.aggregates().iter().filter_map(|&(name, aggregate)| {
            Some((name.to_owned(), nine_digits(values.aggregate(aggregate, over)?)))
        });
        Self {
            name: name.to_owned(),
            kind,
            unit,
            tags: BTreeMap::new(),
            values: aggregates.collect(),
        }
    }

    /// All metrics of a job: the built-in ones, then all others, and their series if a metric has
    /// several.
    pub fn all(plan: &Plan, scope: DatacenterMetrics<'_, Histogram>, over: Duration) -> Vec<Self> {
        let mut metrics = Vec::new();
        for metric in BuiltIn::ALL.iter() {
            let name = metric.definition().name;
            if let Some(values) = read_metric(name, &Filter::default(), plan.names(), &[scope]) {
                metrics.push(Self::new(name, metric.unit(), &values, over));
            }
        }

        for (series, merged) in Self::of_series(plan, scope, over) {
            let lists_series = series.len() > 1 || has_named_series(plan, &merged.name);
            metrics.push(merged);
            if lists_series {
                metrics.extend(series.iter().map(|series| Self::with_tags(series, over)));
            }
        }

        Self::add_unused_counters(plan, over, &mut metrics);
        metrics
    }

    /// Summarizes a single series of a metric.
    fn with_tags((key, values): &Series, over: Duration) -> Self {
        let tags = key.tags.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        Self { tags: tags.collect(), ..Self::new(&key.metric, key.unit.clone(), values, over) }
    }

    /// Adds a zero for each counter that a step could have incremented, and never did.
    fn add_unused_counters(plan: &Plan, over: Duration, metrics: &mut Vec<Self>) {
        let mut recordable = Vec::new();
        for workflow in &plan.workflows {
            walk::steps(workflow, &mut |step| {
                if let Action::Record { metric, .. } = &step.action {
                    recordable.extend(plan.metrics.get(metric.get()));
                }
            });
        }

        for counter in recordable.into_iter().filter(|metric| metric.kind == MetricKind::Counter) {
            if metrics.iter().all(|known| known.name != counter.name) {
                let zero = Values::new(MetricKind::Counter);
                metrics.push(Self::new(&counter.name, counter.unit.clone(), &zero, over));
            }
        }
    }

    /// The custom metrics, each merged over all its series.
    #[must_use]
    pub fn recorded(plan: &Plan, stats: &Stats<Histogram>, over: Duration) -> Vec<Self> {
        let scope = DatacenterMetrics { datacenter: "", stats, vus: 0 };
        Self::of_series(plan, scope, over).map(|(_, metric)| metric).collect()
    }

    /// Each metric that is not built in: its series, and all of them merged.
    fn of_series<'a>(
        plan: &'a Plan,
        scope: DatacenterMetrics<'a, Histogram>,
        over: Duration,
    ) -> impl Iterator<Item = (&'a [Series], Self)> {
        let metrics = scope.stats.series.chunk_by(|(a, _), (b, _)| a.metric == b.metric);
        metrics.filter_map(move |series| {
            // A script's series of a built-in metric are already part of that metric.
            let (first, _) =
                series.first().filter(|(key, _)| BuiltIn::named(&key.metric).is_none())?;
            let merged = read_metric(&first.metric, &Filter::default(), plan.names(), &[scope])?;
            Some((series, Self::new(&first.metric, first.unit.clone(), &merged, over)))
        })
    }

    /// All metrics of the requests of a step.
    pub(crate) fn of_step(step: &StepStats<Histogram>, over: Duration) -> Vec<Self> {
        let is_of_requests = |metric: &&BuiltIn| metric.definition().source == Source::Request;
        let metrics = BuiltIn::ALL.iter().filter(is_of_requests).map(|&metric| {
            let values = request_values(metric, &[], std::iter::once(step));
            Self::new(metric.definition().name, metric.unit(), &values, over)
        });
        metrics.collect()
    }

    /// A built-in counter.
    #[must_use]
    pub fn of_count(metric: BuiltIn, count: u64, over: Duration) -> Self {
        Self::new(metric.definition().name, metric.unit(), &Values::Counter(count.into()), over)
    }

    /// A built-in rate.
    #[must_use]
    pub fn of_share(metric: BuiltIn, hits: u64, total: u64) -> Self {
        let values = Values::Rate { hits, total };
        Self::new(metric.definition().name, metric.unit(), &values, Duration::ZERO)
    }

    /// A built-in distribution, without its standard deviation.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub fn of_times(metric: BuiltIn, times: &Latency) -> Self {
        let Latency { count, min, mean, p50, p90, p95, p99, p99_9, max } = *times;
        let names = ["min", "avg", "med", "p90", "p95", "p99", "p99.9", "max"];
        let seconds = [min, mean, p50, p90, p95, p99, p99_9, max].map(|us| nine_digits(us / 1e6));

        let mut values = BTreeMap::from([("count".to_owned(), count as f64)]);
        if count > 0 {
            values.extend(names.into_iter().map(str::to_owned).zip(seconds));
        }

        Self {
            name: metric.definition().name.to_owned(),
            kind: MetricKind::Distribution,
            unit: metric.unit(),
            tags: BTreeMap::new(),
            values,
        }
    }

    /// Whether the metric is listed in the metrics section of a summary. Built-in metrics and
    /// failures have their own sections, and the series of `iteration_duration` are only for
    /// outputs.
    #[must_use]
    pub fn is_listed(&self, plan: &Plan) -> bool {
        match FlowMetric::named(&self.name).filter(|metric| plan.records(*metric)) {
            None if plan.policies.names_requests_at_run_time => {
                self.name == LOCUST_REQUESTS && !self.tags.is_empty()
            }
            None => !self.is_built_in() && !is_only_for_verdict(plan, &self.name),
            Some(FlowMetric::IterationDuration) => self.tags.is_empty(),
            // The merged duration of different groups is meaningless.
            Some(FlowMetric::GroupDuration) => !self.tags.is_empty(),
            Some(
                FlowMetric::FailedIterations
                | FlowMetric::IterationFailures
                | FlowMetric::LoopsAtMax,
            ) => false,
        }
    }

    /// Whether every test has this metric.
    #[must_use]
    pub fn is_built_in(&self) -> bool {
        BuiltIn::named(&self.name).is_some()
    }
}

/// Whether a script records a submetric only to evaluate a threshold without its failed requests.
fn is_only_for_verdict(plan: &Plan, metric: &str) -> bool {
    let mut measured = plan.thresholds.iter().map(|threshold| threshold.metric.as_str());
    metric.ends_with(",expected_response:true}")
        && plan.metrics.iter().all(|watched| watched.name != metric)
        && measured.all(|name| name != metric)
}

/// Whether a tag of this metric names a group, a loop, a failure reason, or a request. Even a
/// single series then says more than the merged metric.
fn has_named_series(plan: &Plan, metric: &str) -> bool {
    FlowMetric::named(metric).is_some_and(|flow| flow.tag().is_some() && plan.records(flow))
        || (plan.policies.names_requests_at_run_time
            && [LOCUST_REQUESTS, TIMED_IN_PYTHON].contains(&metric))
}

/// Request and iteration counts of a job or a step.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Totals {
    /// Requests that ended, with any outcome.
    pub requests: u64,
    /// Failed requests.
    #[serde(default)]
    pub failed: u64,
    /// Share of requests that failed, among those that were not cancelled, from 0 to 1.
    #[serde(default)]
    pub failed_share: f64,
    /// Cancelled requests that were overdue. Their outcome is unknown, and their age is in the
    /// latency.
    #[serde(default)]
    pub unanswered: u64,
    /// Requests that followed a redirect.
    #[serde(default)]
    pub redirected: u64,
    /// Requests that the generator could not send. They are not included in `requests`.
    #[serde(default)]
    pub unsent: u64,
    /// Iterations that ended without interruption.
    pub iterations: u64,
    /// Iterations that a stop interrupted.
    pub iterations_cut: u64,
    /// Finished iterations that sent no request, although their workflow has request steps.
    #[serde(default)]
    pub iterations_idle: u64,
    /// Number of dropped iterations: no VU was free, or the load generator was late.
    pub dropped: u64,
    /// Iterations dropped because the generator was too late.
    #[serde(default)]
    pub dropped_late: u64,
    /// Number of retries.
    pub retries: u64,
    /// The failed attempts that were retried, by outcome. They are not included in `outcomes`.
    /// Attempts that an HTTP/2 or HTTP/3 server has handed back unprocessed count as `goaway` or
    /// `refused_stream`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retried_outcomes: BTreeMap<String, u64>,
    /// The same attempts by status code, if they had one. They are not included in `statuses`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schemas", schemars(with = "BTreeMap<String, u64>"))]
    pub retried_statuses: BTreeMap<u16, u64>,
    /// Successful requests whose group was then retried. `failed_share` leaves them out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded: Option<u64>,
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Number of requests by outcome.
    pub outcomes: BTreeMap<String, u64>,
    /// Number of responses by HTTP status code.
    #[cfg_attr(feature = "schemas", schemars(with = "BTreeMap<String, u64>"))]
    pub statuses: BTreeMap<u16, u64>,
}

/// A distribution of times in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Latency {
    /// Number of samples.
    pub count: u64,
    /// The minimum.
    pub min: f64,
    /// The mean.
    pub mean: f64,
    /// The median.
    pub p50: f64,
    /// The 90th percentile.
    pub p90: f64,
    /// The 95th percentile.
    pub p95: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p99_9: f64,
    /// The maximum.
    pub max: f64,
}

impl Latency {
    /// Summarizes a histogram.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "2^53 ns are a hundred days")]
    pub fn of(histogram: &Histogram) -> Self {
        // From whole nanoseconds: `69572.925`, not `69572.92499999999`.
        let us = |duration: Duration| duration.as_nanos() as f64 / 1e3;
        Self {
            count: histogram.len(),
            min: us(histogram.min()),
            mean: us(histogram.mean()),
            p50: us(histogram.percentile(50.0)),
            p90: us(histogram.percentile(90.0)),
            p95: us(histogram.percentile(95.0)),
            p99: us(histogram.percentile(99.0)),
            p99_9: us(histogram.percentile(99.9)),
            max: us(histogram.max()),
        }
    }
}

impl Totals {
    /// True if there were requests, and none succeeded.
    #[must_use]
    pub fn has_only_failures(&self) -> bool {
        self.failed > 0 && self.failed == self.ended()
    }

    /// Number of requests with a final outcome: those that were neither cancelled nor superseded.
    #[must_use]
    pub fn ended(&self) -> u64 {
        let cancelled = self.outcomes.get(Outcome::Cancelled.as_str());
        let not_final = cancelled.copied().unwrap_or(0) + self.superseded.unwrap_or(0);
        self.requests.saturating_sub(not_final).max(self.failed)
    }

    #[expect(clippy::cast_precision_loss, reason = "a share")]
    pub(crate) fn add(&mut self, step: &StepStats<Histogram>) {
        let StepStats { outcomes, statuses, .. } = step;
        self.bytes_in += step.bytes_in;
        self.bytes_out += step.bytes_out;
        self.add_attempts(step);
        self.unanswered += step.unanswered();
        self.redirected += step.redirected;
        self.unsent += step.unsent;

        self.requests += outcomes.total();
        self.failed += outcomes.failed();
        for (outcome, count) in outcomes.iter() {
            *self.outcomes.entry(outcome.as_str().to_owned()).or_default() += count;
        }
        self.failed_share = self.failed as f64 / self.ended().max(1) as f64;

        for &(status, count) in statuses {
            *self.statuses.entry(status).or_default() += count;
        }
    }

    fn add_attempts(&mut self, step: &StepStats<Histogram>) {
        self.retries += step.retries;
        if step.superseded > 0 {
            *self.superseded.get_or_insert(0) += step.superseded;
        }

        for &(result, count) in &step.retried {
            let reason = result.refusal.map_or(result.outcome.as_str(), Refusal::as_str);
            *self.retried_outcomes.entry(reason.to_owned()).or_default() += count;
            if let Some(status) = result.status {
                *self.retried_statuses.entry(status).or_default() += count;
            }
        }
    }

    /// Compares the attempts with the requests, and gives the reasons for the retries.
    #[must_use]
    pub fn attempts_text(&self) -> String {
        let attempts = pluralize(self.requests + self.retries, "attempt");
        let mut text = format!("{attempts} for {}", pluralize(self.requests, "request"));

        // A status is more specific than its outcome, but not every attempt has one.
        let has_statuses = self.retried_statuses.values().sum::<u64>()
            == self.retried_outcomes.values().sum::<u64>();
        let reasons: Vec<String> = if has_statuses {
            let statuses = self.retried_statuses.iter();
            statuses.map(|(status, times)| format!("status {status} ({})", count(*times))).collect()
        } else {
            let outcomes = self.retried_outcomes.iter();
            outcomes
                .map(|(name, times)| format!("{} ({})", reason_text(name), count(*times)))
                .collect()
        };
        if !reasons.is_empty() {
            text += &format!("; retried after {}", reasons.join(", "));
        }
        text
    }
}

/// Words a key of [`Totals::retried_outcomes`].
fn reason_text(name: &str) -> &str {
    let refusal = Refusal::ALL.into_iter().find(|refusal| refusal.as_str() == name);
    match refusal {
        Some(Refusal::GoAway) => "the server retired the connection with GOAWAY",
        Some(Refusal::RefusedStream) => "the server refused the stream",
        None => name,
    }
}

/// A series with its values.
pub(crate) type Series = (Arc<SeriesKey>, Values<Histogram>);
