//! Computes the statistics of the target's servers and of their SQL statements during the load.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::ops::Range;

use hyperscale_metrics::{
    Aggregate, Measure, ObservedServer, Scraped, ServerSeries, StatementCost, TargetMetrics,
};
use hyperscale_results::{
    JobResult, PeriodStats, SeriesPoint, ServerMetric, ServerSummary, StatementSummary, nine_digits,
};

/// A summary has at most this many statements of each database.
const STATEMENTS_MAX: usize = 30;
/// A database whose last sample was this close to the end of the load has seen all of it.
const END_MARGIN_MS: u64 = 1_500;

/// All servers of a result. `series` counts each request at the time at which it was due.
pub(crate) fn server_summaries(
    result: &JobResult,
    series: &[SeriesPoint],
    scraped: &Scraped,
) -> Vec<ServerSummary> {
    let Some(metrics) = &result.target_metrics else { return Vec::new() };
    let time_ms = load_time(result, series);
    let slots = metrics.slots(time_ms.clone());

    let summarize = |server: &ObservedServer| {
        let chosen = server.series.iter().filter(|series| series.is_chosen);
        ServerSummary {
            name: server.name.clone(),
            software: server.software.clone(),
            metrics: chosen.filter_map(|series| server_metric(series, &slots)).collect(),
            statements: statements(result, metrics, scraped, server, &time_ms),
        }
    };
    metrics.servers.iter().map(summarize).collect()
}

fn server_metric(series: &ServerSeries, slots: &Range<usize>) -> Option<ServerMetric> {
    let value = |aggregate| series.aggregate(aggregate, slots.clone()).map(nine_digits);
    Some(ServerMetric {
        name: series.name.clone(),
        title: series.title.clone(),
        unit: series.unit.clone(),
        min: value(Aggregate::Min)?,
        avg: value(Aggregate::Mean)?,
        max: value(Aggregate::Max)?,
        last: value(Aggregate::Last)?,
        growth: value(Aggregate::Growth).unwrap_or(0.0),
    })
}

fn statement_summary(text: &str, cost: StatementCost, iterations: u64) -> StatementSummary {
    let whole = cost.zip_with(cost, |value, _| value.round());
    StatementSummary {
        text: text.to_owned(),
        calls: whole.calls,
        calls_per_iteration: (iterations > 0).then(|| nine_digits(cost.calls / iterations as f64)),
        total_seconds: nine_digits(cost.seconds),
        waiting_seconds: nine_digits(cost.waiting_seconds),
        rows: whole.rows,
        rows_read: whole.rows_read,
        pages_read: whole.pages_read,
    }
}

/// The job time from the end of the setup and the warm-up to the last request of the load.
pub(crate) fn load_time(result: &JobResult, series: &[SeriesPoint]) -> Range<u64> {
    let from = result.warmup_end_ms().max(result.summary.load_started_ms);
    let last = series.iter().rfind(|point| point.stats.requests() > 0);
    from..last.map_or(from, SeriesPoint::end_ms).max(from)
}

fn statements(
    result: &JobResult,
    metrics: &TargetMetrics,
    scraped: &Scraped,
    server: &ObservedServer,
    load_ms: &Range<u64>,
) -> Vec<StatementSummary> {
    // Only the iterations between the first and the last sample can have caused the calls.
    let sampled = server.measured(Measure::Up).flat_map(|up| up.known(0..usize::MAX));
    let sampled: Vec<usize> = sampled.filter(|(_, up)| *up > 0.0).map(|(slot, _)| slot).collect();
    let (Some(&first), Some(&last)) = (sampled.first(), sampled.last()) else { return Vec::new() };

    let first = first.max(metrics.slots(load_ms.clone()).start);
    let [from_ms, to_ms] = [first, last + 1].map(|slot| slot as u64 * metrics.step_ms);
    let to_ms = if to_ms + END_MARGIN_MS >= load_ms.end { u64::MAX } else { to_ms };
    let iterations = PeriodStats::in_range(&result.series, from_ms, to_ms).stats.iterations;

    let mut costs: Vec<_> = scraped.statements(&server.name, first..usize::MAX).collect();
    costs.retain(|(_, cost)| cost.calls >= 0.5 || cost.waiting_seconds > 0.0);
    costs.sort_by(|(_, a), (_, b)| b.busy_seconds().total_cmp(&a.busy_seconds()));
    costs.truncate(STATEMENTS_MAX);
    costs.into_iter().map(|(text, cost)| statement_summary(text, cost, iterations)).collect()
}
