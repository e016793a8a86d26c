//! Reads the values of one metric, merged over the steps, series, and datacenters that match.

use std::time::Duration;

use hyperscale_model::{Outcome, OutcomeCounts};

use crate::threshold::matches_any;
use crate::{
    AllSeries, BuiltIn, Filter, Fixed, Gauge, Histogram, Merge, Names, SeriesKey, SparseHistogram,
    Stats, StepIndex, StepName, StepStats, Values,
};

/// A write that takes this long has waited for a connection, or for a server that does not read.
pub(crate) const HELD_UP_WRITE: Duration = Duration::from_millis(100);

/// The metrics of one datacenter.
#[derive(Debug)]
pub struct DatacenterMetrics<'a, H> {
    /// The datacenter's name.
    pub datacenter: &'a str,
    /// Its merged metrics.
    pub stats: &'a Stats<H>,
    /// Active VUs.
    pub vus: u32,
}

impl<H> Clone for DatacenterMetrics<'_, H> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<H> Copy for DatacenterMetrics<'_, H> {}

/// A dense or sparse histogram that can be added to a dense one.
pub trait AddToHistogram {
    /// Adds its counts to `sum`.
    fn add_to(&self, sum: &mut Histogram);
}

impl AddToHistogram for Histogram {
    fn add_to(&self, sum: &mut Histogram) {
        sum.merge_dense(self);
    }
}

impl AddToHistogram for SparseHistogram {
    fn add_to(&self, sum: &mut Histogram) {
        sum.merge_sparse(self);
    }
}

/// The values of a metric that match a filter; `None` if there is no such metric.
#[must_use]
pub fn read_metric<H: AddToHistogram>(
    metric: &str,
    filter: &Filter,
    names: Names<'_>,
    datacenters: &[DatacenterMetrics<'_, H>],
) -> Option<Values<Histogram>> {
    match BuiltIn::named(metric) {
        Some(metric) => Some(read_built_in(metric, filter, names, datacenters)),
        None => read_series(metric, filter, datacenters),
    }
}

fn read_built_in<H: AddToHistogram>(
    metric: BuiltIn,
    filter: &Filter,
    names: Names<'_>,
    datacenters: &[DatacenterMetrics<'_, H>],
) -> Values<Histogram> {
    let all_stats = datacenters.iter().map(|metrics| metrics.stats);

    match metric {
        BuiltIn::Latency
        | BuiltIn::ServiceTime
        | BuiltIn::FirstByte
        | BuiltIn::Connect
        | BuiltIn::Tls
        | BuiltIn::Requests
        | BuiltIn::Retries
        | BuiltIn::BytesIn
        | BuiltIn::BytesOut
        | BuiltIn::Failed => {
            // The load often runs on the connections that its preparation has opened.
            let is_of_connections = matches!(metric, BuiltIn::Connect | BuiltIn::Tls);
            let matching_steps = all_stats
                .flat_map(|stats| &stats.steps)
                .filter(|(index, _)| step_matches(filter, names, *index, is_of_connections))
                .map(|(_, step)| step);
            request_values(metric, &filter.status, matching_steps)
        }

        BuiltIn::Checks => read_checks(filter, names, datacenters),

        // These describe the load as a whole, so the filter does not apply.
        BuiltIn::Iterations => counter(all_stats.map(|stats| stats.iterations).sum()),
        BuiltIn::Dropped => counter(all_stats.map(|stats| stats.dropped).sum()),
        BuiltIn::Lag => distribution(all_stats.map(|stats| &stats.lag)),
        BuiltIn::Vus => {
            let vus: u32 = datacenters.iter().map(|metrics| metrics.vus).sum();
            // A gauge's timestamp only decides which sample is the last, so any time will do here.
            Values::Gauge(Gauge::of(Duration::ZERO, Fixed::from(u64::from(vus))))
        }
    }
}

/// The pass rate of the checks that match a filter.
fn read_checks<H: AddToHistogram>(
    filter: &Filter,
    names: Names<'_>,
    datacenters: &[DatacenterMetrics<'_, H>],
) -> Values<Histogram> {
    // A test whose only checks are in its preparation can only mean those.
    let has_no_others = names.checks.iter().all(|check| names.is_preparation(check.step));

    let mut passed = 0;
    let mut total = 0;
    for (index, counts) in datacenters.iter().flat_map(|metrics| &metrics.stats.checks) {
        let Some(check) = names.checks.get(index.get()) else { continue };
        if matches_any(&filter.check, &check.name)
            && step_matches(filter, names, check.step, has_no_others)
        {
            passed += counts.passed;
            total += counts.passed + counts.failed;
        }
    }
    let mut pass_rate = Values::Rate { hits: passed, total };

    // Scripts name their checks at run time, so those have a series instead of an index.
    if let Some(script_checks) = read_series(BuiltIn::Checks.definition().name, filter, datacenters)
    {
        pass_rate.add(&script_checks);
    }
    pass_rate
}

/// The values of a request metric; empty for any other metric. `statuses` filters only the number
/// of requests, because no other metric is recorded by status.
pub fn request_values<'a, H: AddToHistogram + 'a>(
    metric: BuiltIn,
    statuses: &[String],
    steps: impl Iterator<Item = &'a StepStats<H>>,
) -> Values<Histogram> {
    match metric {
        BuiltIn::Latency => Values::Distribution(combined_times(steps, |step| &step.latency)),
        BuiltIn::ServiceTime => {
            Values::Distribution(combined_times(steps, |step| &step.service_time))
        }
        BuiltIn::FirstByte => distribution(steps.map(|step| &step.first_byte)),
        BuiltIn::Connect => distribution(steps.map(|step| &step.connect)),
        BuiltIn::Tls => distribution(steps.map(|step| &step.tls)),
        BuiltIn::Requests => counter(count_requests(statuses, steps)),
        BuiltIn::Retries => counter(steps.map(|step| step.retries).sum()),
        BuiltIn::BytesIn => counter(steps.map(|step| step.bytes_in).sum()),
        BuiltIn::BytesOut => counter(steps.map(|step| step.bytes_out).sum()),
        BuiltIn::Failed => {
            let mut outcomes = OutcomeCounts::default();
            let mut superseded = 0;
            for step in steps {
                outcomes += &step.outcomes;
                superseded += step.superseded;
            }
            let hits = outcomes.failed();
            Values::Rate { hits, total: outcomes.ended().saturating_sub(superseded).max(hits) }
        }
        BuiltIn::Checks | BuiltIn::Iterations | BuiltIn::Dropped | BuiltIn::Lag | BuiltIn::Vus => {
            Values::new(metric.definition().kind)
        }
    }
}

impl<H: AddToHistogram> Stats<H> {
    /// The latencies of all steps together, as [`combined_times`] merges them.
    #[must_use]
    pub fn latency(&self) -> Histogram {
        combined_times(self.steps.iter().map(|(_, step)| step), |step| &step.latency)
    }
}

/// Merges one kind of times of several steps.
///
/// Steps that only write a message take microseconds, and would hide slow responses. So beside
/// other steps, only their writes that were held up count.
pub fn combined_times<'a, H: AddToHistogram + 'a>(
    steps: impl Iterator<Item = &'a StepStats<H>>,
    times_of: fn(&StepStats<H>) -> &H,
) -> Histogram {
    let mut responses = Histogram::new();
    let mut writes = Histogram::new();
    for step in steps {
        let only_writes = are_only_writes(step.one_way, &step.outcomes);
        times_of(step).add_to(if only_writes { &mut writes } else { &mut responses });
    }

    if responses.is_empty() {
        return writes;
    }
    responses.merge(&writes.to_sparse().above(HELD_UP_WRITE.into()));
    responses
}

/// Whether all successful requests of a step ended with their write.
pub(crate) fn are_only_writes(one_way: u64, outcomes: &OutcomeCounts) -> bool {
    one_way > 0 && one_way >= outcomes[Outcome::Ok]
}

fn counter(count: u64) -> Values<Histogram> {
    Values::Counter(Fixed::from(count))
}

/// The values of a metric that a test or a protocol has added.
fn read_series<H: AddToHistogram>(
    metric: &str,
    filter: &Filter,
    datacenters: &[DatacenterMetrics<'_, H>],
) -> Option<Values<Histogram>> {
    series_values(metric, filter, datacenters.iter().map(|metrics| &metrics.stats.series))
}

/// The merged series of a metric that match a filter; `None` if there are none.
pub fn series_values<'a, H: AddToHistogram + 'a>(
    metric: &str,
    filter: &Filter,
    series: impl IntoIterator<Item = &'a AllSeries<H>>,
) -> Option<Values<Histogram>> {
    let mut all: Option<Values<Histogram>> = None;
    for (key, values) in series.into_iter().flatten() {
        if key.metric == metric && filter.matches_series(key) {
            all.get_or_insert_with(|| Values::new(values.kind())).add(values);
        }
    }
    all
}

impl Values<Histogram> {
    /// Like [`Self::merge`], but accepts dense histograms too.
    fn add<H: AddToHistogram>(&mut self, other: &Values<H>) {
        match (self, other) {
            (Self::Distribution(sum), Values::Distribution(histogram)) => histogram.add_to(sum),
            (all, Values::Counter(sum)) => all.merge(&Values::Counter(*sum)),
            (all, Values::Gauge(gauge)) => all.merge(&Values::Gauge(*gauge)),
            (all, Values::Rate { hits, total }) => {
                all.merge(&Values::Rate { hits: *hits, total: *total });
            }
            // Another kind of metric that happens to have the same name.
            (Self::Counter(_) | Self::Gauge(_) | Self::Rate { .. }, Values::Distribution(_)) => {}
        }
    }
}

fn distribution<'a, H: AddToHistogram + 'a>(
    histograms: impl Iterator<Item = &'a H>,
) -> Values<Histogram> {
    let mut sum = Histogram::new();
    histograms.for_each(|histogram| histogram.add_to(&mut sum));
    Values::Distribution(sum)
}

/// Counts the responses whose status matches the patterns, including those that were retried.
/// Without patterns, counts each request once.
fn count_requests<'a, H: 'a>(
    statuses: &[String],
    steps: impl Iterator<Item = &'a StepStats<H>>,
) -> u64 {
    if statuses.is_empty() {
        return steps.map(|step| step.outcomes.total()).sum();
    }

    let mut responses = 0;
    for step in steps {
        let retried =
            step.retried.iter().filter_map(|(result, count)| Some((result.status?, *count)));
        for (status, count) in step.statuses.iter().copied().chain(retried) {
            if matches_any(statuses, &status.to_string()) {
                responses += count;
            }
        }
    }
    responses
}

fn step_matches(
    filter: &Filter,
    names: Names<'_>,
    index: StepIndex,
    includes_preparation: bool,
) -> bool {
    names.steps.get(index.get()).is_some_and(|step| {
        if includes_preparation { filter.matches_names_of(step) } else { filter.matches_step(step) }
    })
}

impl Filter {
    /// Whether the tags of a series match. The metric's name is not compared.
    #[must_use]
    pub fn matches_series(&self, key: &SeriesKey) -> bool {
        let tag = |name: &str| key.tags.get(name).unwrap_or_default();
        matches_any(&self.workflow, tag("workflow"))
            && matches_any(&self.step, tag("step"))
            && self.tags.iter().all(|(name, patterns)| matches_any(patterns, tag(name)))
    }

    /// Whether the requests of a step match. Those of a preparation must be asked for.
    #[must_use]
    pub fn matches_step(&self, step: &StepName) -> bool {
        self.matches_names_of(step) && (!step.is_preparation || self.asks_for_preparation(step))
    }

    /// Whether the filter picks steps by their own names or tags, or picks a workflow that is
    /// nothing but preparation.
    fn asks_for_preparation(&self, step: &StepName) -> bool {
        let includes = |patterns: &Vec<String>| patterns.iter().any(|name| !name.starts_with('!'));
        let is_lifecycle = matches!(step.workflow_name(), "setup" | "teardown");

        [&self.step, &self.check].into_iter().chain(self.tags.values()).any(includes)
            || (is_lifecycle && includes(&self.workflow))
    }

    fn matches_names_of(&self, step: &StepName) -> bool {
        let tag = |name: &str| step.tags.get(name).unwrap_or_default();
        matches_any(&self.step, &step.name)
            && matches_any(&self.workflow, step.workflow_name())
            && self.tags.iter().all(|(name, patterns)| matches_any(patterns, tag(name)))
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::Outcome;

    use super::*;
    use crate::{Aggregate, CheckIndex, CheckName, MetricKind, Recorder, Sample, Unit};

    const SECOND: Duration = Duration::from_secs(1);

    fn sample(outcome: Outcome, millis: u64) -> Sample {
        let latency = Duration::from_millis(millis);
        Sample {
            outcome,
            status: Some(if outcome == Outcome::Ok { 200 } else { 503 }),
            latency,
            service_time: latency,
            first_byte: Some(latency),
            connect: None,
            tls: None,
            bytes_in: 1_000,
            bytes_out: 100,
        }
    }

    /// 200 requests of two steps, one of which fails often, and a custom metric.
    fn figures() -> Stats<Histogram> {
        let mut recorder = Recorder::new(2, 1);
        for n in 0..100 {
            recorder.request(StepIndex(0), &sample(Outcome::Ok, 10));
            let outcome = if n % 4 == 0 { Outcome::Http5xx } else { Outcome::Ok };
            recorder.request(StepIndex(1), &sample(outcome, 100 + n));
            recorder.check(CheckIndex(0), n % 10 > 0);
        }
        for (region, value) in [("eu", 0.25), ("us", -3.0)] {
            let tags = [("workflow", "shop"), ("region", region)].into_iter().collect();
            let key = SeriesKey { metric: "cart".to_owned(), tags, unit: Unit::named("EUR") };
            let cart = recorder.series(key, MetricKind::Distribution);
            recorder.record(cart, SECOND, value);
        }
        let mut figures = Stats::default();
        figures.merge(&recorder.take());
        figures
    }

    #[test]
    fn metrics_are_read_from_what_filters_choose() {
        let step = |name: &str, region: &str| StepName {
            workflow: Default::default(),
            name: name.to_owned(),
            tags: [("region", region)].into_iter().collect(),
            is_preparation: false,
        };
        let steps = [step("shop/list", "eu"), step("shop/pay", "us")];
        let checks = [CheckName { step: StepIndex(1), name: "paid".to_owned() }];
        let names = Names { steps: &steps, checks: &checks };
        let figures = figures();
        let all = Filter::default;
        let at = |name: &str| vec![name.to_owned()];
        let pay = || Filter { step: at("*/pay"), ..all() };
        let us = || Filter { tags: [("region".to_owned(), at("us"))].into(), ..all() };
        let rows = [
            ("requests", Aggregate::Count, all(), Some(200.0)),
            ("requests", Aggregate::Rate, pay(), Some(50.0)),
            ("requests", Aggregate::Count, Filter { status: at("5*"), ..all() }, Some(25.0)),
            ("failed", Aggregate::Share, pay(), Some(0.25)),
            ("failed", Aggregate::Share, us(), Some(0.25)),
            ("failed", Aggregate::Count, all(), Some(25.0)),
            ("checks", Aggregate::Share, all(), Some(0.9)),
            ("latency", Aggregate::Max, Filter { workflow: at("shop"), ..all() }, Some(0.199)),
            ("latency", Aggregate::Max, Filter { workflow: at("other"), ..all() }, None),
            ("bytes_in", Aggregate::Count, all(), Some(200_000.0)),
            ("vus", Aggregate::Last, all(), Some(7.0)),
            ("cart", Aggregate::Min, all(), Some(-3.0)),
            (
                "cart",
                Aggregate::Min,
                Filter { tags: [("region".to_owned(), at("eu"))].into(), ..all() },
                Some(0.25),
            ),
            ("cart", Aggregate::Max, us(), Some(-3.0)),
            ("unknown", Aggregate::Count, all(), None),
        ];
        for (metric, aggregate, filter, expected) in rows {
            let scopes = [DatacenterMetrics { datacenter: "dc", stats: &figures, vus: 7 }];
            let found = read_metric(metric, &filter, names, &scopes)
                .and_then(|values| values.aggregate(aggregate, SECOND * 2));
            assert_eq!(found, expected, "{metric} {aggregate:?} {filter:?}");
        }
    }
}
