//! Data of a finished run for its web page.

use std::borrow::Borrow;

use serde_json::{Value, json};

use crate::failures::flow_lines;
use crate::headline::{load_caveats, unjudged_text};
use crate::own_charts::own_charts;
use crate::terminal::{idle_text, metric_text, rows_text, step_texts, unfinished_texts};
use hyperscale_results::account_sentences;
use hyperscale_results::{ChartPlan, ChartWindow, JobResult, pluralize};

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
    let own =
        summary.metrics.iter().filter(|metric| metric.is_listed(&result.plan)).map(metric_text);
    let own: Vec<String> = own.chain(summary.rows.iter().map(rows_text)).collect();
    std::iter::once(("plan", json!(plan)))
        .chain(windows.map(|window| ("window", json!(window.borrow()))))
        .chain(events.iter().map(|event| ("event", json!(event))))
        .chain([
            ("exchanges", json!(exchanges)),
            (
                "texts",
                json!({ "metrics": own, "notes": notes(result), "caveats": load_caveats(summary), "target": result.target_metrics, "own": own_charts(result), "idle": result.idle }),
            ),
            ("summary", json!(summary)),
        ])
}

/// Caveats about the results, beyond those that the page derives itself.
fn notes(result: &JobResult) -> Vec<String> {
    let summary = &result.summary;
    let mut notes: Vec<String> =
        account_sentences(&summary.account).map(|text| text + ".").collect();
    notes.extend(flow_lines(result).into_iter().map(|(_, line)| line + "."));
    notes.extend(summary.scrape_problems.iter().map(|problem| format!("{problem}.")));
    notes.extend(summary.script_warnings.iter().map(|warning| format!("{warning}.")));
    notes.extend(summary.apart.iter().map(|apart| format!("{apart}.")));
    if summary.late_requests > 0 {
        let late = pluralize(summary.late_requests, "request");
        notes.push(format!("Reported too late to be counted: {late}."));
    }
    // Results before 0.2.0 have no account.
    if summary.account.is_empty() && summary.totals.dropped > 0 {
        notes.push(format!("Dropped {}.", pluralize(summary.totals.dropped, "planned iteration")));
    }
    let remarks = unfinished_texts(result).into_iter().chain(step_texts(summary));
    notes.extend(remarks.chain(unjudged_text(summary)).map(|text| text + "."));
    notes.extend(summary.thresholds.iter().filter_map(|threshold| {
        Some(format!("`{}` is not judged: {}.", threshold.label(), threshold.not_judged.as_ref()?))
    }));
    if let Some(idle) = idle_text(summary) {
        notes.push(format!("{idle}."));
    }
    if summary.totals.requests == 0 {
        notes.push("No request was sent.".to_owned());
    } else if summary.latency_us.count < 100 {
        notes.push("Fewer than 100 requests: too few for reliable percentiles.".to_owned());
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{sample, summary_text};
    use hyperscale_results::RowsView;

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
