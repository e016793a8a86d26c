//! Removes the setup and the teardown from the counts of which rates are computed.
//!
//! A rate covers only the time of the load. A setup that creates a thousand accounts would otherwise
//! raise the throughput by its requests.

use std::time::Duration;

use hyperscale_metrics::{DatacenterMetrics, Histogram, MetricKind, Stats};
use hyperscale_plan::{IdleCause, Plan};
use hyperscale_results::{MetricSummary, SetupAndTeardown, Summary, millis};

use super::clock::Clock;

/// Restricts the rates to the load, if the clock's duration covers only that. `totals` are the
/// metrics from which the summary was built.
pub(crate) fn separate_lifecycle(
    summary: &mut Summary,
    plan: &Plan,
    clock: &Clock,
    totals: &Stats<Histogram>,
) {
    if clock.lifecycle.is_empty() || !clock.separates_lifecycle() {
        return;
    }

    let mut of_load = totals.clone();
    clock.lifecycle.remove_from_totals(plan, None, &mut of_load);
    replace_rates(&mut summary.metrics, plan, &of_load, clock.duration());

    summary.setup_and_teardown = Some(SetupAndTeardown {
        setup_ms: millis(clock.test.idle_time(IdleCause::Setup)),
        teardown_ms: millis(clock.teardown_time()),
        requests: totals.requests() - of_load.requests(),
    });
}

/// Replaces the rate of each counter by that of the load alone.
pub(crate) fn replace_rates(
    metrics: &mut [MetricSummary],
    plan: &Plan,
    of_load: &Stats<Histogram>,
    over: Duration,
) {
    let rated = MetricSummary::all(
        plan,
        DatacenterMetrics { datacenter: "", stats: of_load, vus: 0 },
        over,
    );

    for metric in metrics.iter_mut().filter(|metric| metric.kind == MetricKind::Counter) {
        let has_own_series = of_load.series.iter().any(|(key, _)| {
            key.metric == metric.name
                && metric.tags.iter().all(|(name, value)| key.tags.get(name) == Some(value))
        });
        let with_name = || rated.iter().filter(|other| other.name == metric.name);

        // If the load has only one series of a metric, that is not listed beside the metric's sum.
        let same = with_name().find(|other| other.tags == metric.tags);
        let same = same.or_else(|| with_name().next().filter(|_| has_own_series));
        let rate = same.map_or(Some(0.0), |same| same.values.get("rate").copied());
        if let Some((own, rate)) = metric.values.get_mut("rate").zip(rate) {
            *own = rate;
        }
    }
}
