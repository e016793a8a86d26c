//! Orders the charts of metrics, so that those most likely to explain a result come first.

use hyperscale_metrics::{Measure, ObservedServer, SeriesName, ServerSeries, TargetMetrics, Unit};
use hyperscale_results::Claim;
use serde::Serialize;

/// Of series without a known meaning, this many are shown at first.
const SERIES_SHOWN: usize = 6;
/// Most resources are hidden at first if their usage stays below this fraction.
const NOTABLE_USAGE: f64 = 0.3;
/// The prefixes of the metrics that client libraries add about their process. In an exporter, that
/// process is not the target.
const RUNTIME_PREFIXES: [&str; 7] =
    ["go_", "process_", "python_", "nodejs_", "jvm_", "dotnet_", "erlang_vm_"];

/// Metrics with the order of their charts.
#[derive(Debug, Serialize)]
pub struct OrderedCharts<'a> {
    #[serde(flatten)]
    metrics: &'a TargetMetrics,
    charts: Vec<Chart<'a>>,
}

/// The chart of one series.
#[derive(Debug, Serialize)]
struct Chart<'a> {
    /// The position of its server, unless the metrics have none.
    server: Option<usize>,
    name: &'a str,
    /// Other charts appear only on request.
    is_main: bool,
}

/// How likely a series is to explain a result, from most to least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    InClaim,
    Changing,
    Constant,
    OfRuntime,
    OfExporter,
}

impl<'a> OrderedCharts<'a> {
    /// Orders the charts of some metrics. A running job has no claims yet.
    #[must_use]
    pub fn of(metrics: &'a TargetMetrics, claims: &[Claim]) -> Self {
        let mut charts = Vec::new();
        for (index, server) in metrics.servers.iter().enumerate() {
            charts.extend(server_charts(index, server, claims));
        }

        if metrics.servers.is_empty() {
            let mut series: Vec<_> = metrics.series.iter().collect();
            series.sort_by_cached_key(|(name, values)| rank(name, values, claims));
            for (position, (name, _)) in series.into_iter().enumerate() {
                charts.push(Chart { server: None, name, is_main: position < SERIES_SHOWN });
            }
        }
        Self { metrics, charts }
    }
}

/// The measures of a server, followed by the series that it has published.
fn server_charts<'a>(index: usize, server: &'a ObservedServer, claims: &[Claim]) -> Vec<Chart<'a>> {
    let (measures, mut published): (Vec<_>, Vec<_>) =
        server.series.iter().partition(|series| series.title.is_some());
    published.sort_by_cached_key(|series| rank(&series.name, &series.values, claims));

    let chart = |series: &'a ServerSeries, is_main| Chart {
        server: Some(index),
        name: &series.name,
        is_main,
    };
    let mut charts: Vec<_> =
        measures.iter().map(|series| chart(series, is_main_measure(server, series))).collect();
    for series in published {
        let is_named = claims.iter().any(|claim| claim.names_metric(&series.name));
        charts.push(chart(series, series.is_chosen || is_named));
    }

    // An application without known metrics has only those that it has published.
    if !charts.iter().any(|chart| chart.is_main) {
        let published = charts.iter_mut().skip(measures.len());
        published.take(SERIES_SHOWN).for_each(|chart| chart.is_main = true);
    }
    charts
}

fn is_main_measure(server: &ObservedServer, series: &ServerSeries) -> bool {
    let mut values = series.values.iter().flatten();
    match series.measure() {
        Some(Measure::Up) => values.any(|up| *up < 1.0),
        Some(Measure::CpuCores) => server.measured(Measure::Cpu).next().is_none(),
        Some(Measure::Cpu | Measure::Pool | Measure::Workers) => true,
        // These repeat other measures in another unit, or are rarely the point.
        Some(
            Measure::Heap
            | Measure::Network
            | Measure::MemoryUsage
            | Measure::RequestsActive
            | Measure::EventLoopLag,
        ) => false,
        Some(_) | None => {
            let notable = if series.unit == Unit::SHARE { NOTABLE_USAGE } else { 0.0 };
            values.any(|value| *value > notable)
        }
    }
}

fn rank(name: &str, values: &[Option<f64>], claims: &[Claim]) -> Rank {
    let metric = SeriesName::of(name).metric;
    let mut known = values.iter().flatten();
    let first = known.next();

    if claims.iter().any(|claim| claim.names_metric(name)) {
        Rank::InClaim
    } else if is_about_exporter(metric) {
        Rank::OfExporter
    } else if RUNTIME_PREFIXES.iter().any(|prefix| metric.starts_with(prefix)) {
        Rank::OfRuntime
    } else if known.any(|value| Some(value) != first) {
        Rank::Changing
    } else {
        Rank::Constant
    }
}

/// Whether a metric is about the exporter's own work, such as its scrapes.
fn is_about_exporter(metric: &str) -> bool {
    let mut words_before_last = metric.split('_').rev().skip(1);
    metric.starts_with("promhttp_")
        || metric.ends_with("_build_info")
        || words_before_last.any(|word| matches!(word, "exporter" | "scrape" | "scrapes"))
}

#[cfg(test)]
mod tests {
    use hyperscale_results::{Clue, MetricChange};

    use super::*;

    #[test]
    fn the_exporters_own_metrics_come_last_unless_a_claim_names_them() {
        let expected = [
            ("process_open_fds", [1.0, 900.0]),
            ("pg_locks_count{job=\"pg_exporter_1\"}", [0.0, 9.0]),
            ("pg_database_size_bytes", [5.0, 5.0]),
            ("mean(go_gc_duration_seconds)", [1.0, 2.0]),
            ("pg_exporter_last_scrape_duration_seconds", [1.0, 2.0]),
        ];
        let series = expected.map(|(name, values)| (name.to_owned(), values.map(Some).into()));
        let metrics = TargetMetrics { series: series.into(), ..TargetMetrics::default() };
        let change = MetricChange { name: "process_open_fds".to_owned(), from: 1.0, to: 900.0 };
        let claims = [Claim::Clue { clue: Clue::Metrics { metrics: vec![change] } }];

        let ordered = OrderedCharts::of(&metrics, &claims);

        let names: Vec<&str> = ordered.charts.iter().map(|chart| chart.name).collect();
        assert_eq!(names, expected.map(|(name, _)| name));
    }
}
