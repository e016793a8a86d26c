//! Data of a finished run for its web page.

use std::borrow::Borrow;

use hyperscale_results::{ChartPlan, ChartWindow, JobResult};
use serde_json::{Value, json};

use crate::chart_order::OrderedCharts;
use crate::metric_charts::metric_charts;
use crate::view::ReportView;
use crate::view::notes::rows_text;
use crate::view::totals::metric_text;

/// The messages that the page renders, in order, each with its name.
pub fn messages(result: &JobResult) -> impl Iterator<Item = (&'static str, Value)> {
    messages_with(result, result.charts.windows.iter())
}

/// Like [`messages()`], with `windows` instead of the result's own.
pub fn messages_with<'r>(
    result: &'r JobResult,
    windows: impl Iterator<Item: Borrow<ChartWindow>> + 'r,
) -> impl Iterator<Item = (&'static str, Value)> + 'r {
    let JobResult { summary, plan, started, charts, events, exchanges, .. } = result;
    let plan = ChartPlan::of(summary.job, plan, *started, charts.datacenters.clone());

    std::iter::once(("plan", json!(plan)))
        .chain(windows.map(|window| ("window", json!(window.borrow()))))
        .chain(events.iter().map(|event| ("event", json!(event))))
        .chain([
            ("exchanges", json!(exchanges)),
            ("texts", texts(result)),
            ("summary", json!(summary)),
        ])
}

/// The model of the report, and the data of the charts that only a finished run has.
fn texts(result: &JobResult) -> Value {
    let summary = &result.summary;
    let report = ReportView::of(result);

    // The page renders `report`. Other clients of the API may read `metrics` and `notes`.
    // `is_listed` leaves out the metrics that have their own sections, such as built-in ones.
    let listed = summary.metrics.iter().filter(|metric| metric.is_listed(&result.plan));
    // `summary.rows` says how many unique rows of each data source were sent and are left.
    let metrics: Vec<String> =
        listed.map(metric_text).chain(summary.rows.iter().map(rows_text)).collect();
    let notes: Vec<String> =
        report.notes.iter().chain(&report.warnings).map(|note| format!("{note}.")).collect();

    // `target` has the metrics that were scraped from the target, `own` has charts of the test's metrics, and `idle`
    // has the times in which the job waited or was paused.
    json!({
        "report": report,
        "metrics": metrics,
        "notes": notes,
        "target": result.target_metrics.as_ref().map(|metrics| OrderedCharts::of(metrics, &summary.claims)),
        "own": metric_charts(result).as_ref().map(|metrics| OrderedCharts::of(metrics, &[])),
        "idle": result.idle,
    })
}

#[cfg(test)]
mod tests {
    use hyperscale_results::RowsView;

    use super::*;
    use crate::{sample, summary_text};

    #[test]
    fn dat_01_custom_metrics_and_unique_rows_are_shown_as_text() {
        let mut result = sample::result();
        let rows = RowsView {
            source: "users".to_owned(),
            rows: 1_000,
            sent: 640,
            left: 348,
            possibly_sent: 12,
        };
        result.summary.rows = vec![rows];

        let told: Vec<(&str, Value)> = messages(&result).collect();

        let line = "rows of users: 640 of 1,000 sent, 348 left, 12 possibly sent";
        assert!(summary_text(&result).contains(line), "{}", summary_text(&result));
        let texts = &told.iter().find(|(name, _)| *name == "texts").unwrap().1;
        assert!(texts["metrics"][1].as_str().unwrap().starts_with(line), "{texts}");
        assert!(texts["metrics"][0].as_str().unwrap().starts_with("metric cart: count 4"));
        assert_eq!((told[0].0, told[told.len() - 1].0), ("plan", "summary"));
    }
}
