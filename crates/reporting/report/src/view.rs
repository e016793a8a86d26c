//! The one model of a finished run that all views show.
//!
//! Everything that needs a decision happens here: which statistics are shown, what deserves a
//! warning, and how it is worded. The terminal, Markdown, the HTML report, and the web UI only lay
//! the model out, so they cannot disagree.

pub(crate) mod errors;
pub(crate) mod measured;
pub(crate) mod notes;
pub(crate) mod statistics;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub(crate) mod thresholds;
pub(crate) mod totals;
pub(crate) mod warnings;

use hyperscale_results::{EffectiveTest, JobResult, Summary, plain, shortened};
use serde::Serialize;

use crate::headline::headline;
use crate::view::measured::Measured;
use crate::view::table::Table;
use crate::view::thresholds::ThresholdRow;
use crate::view::totals::Item;

/// A longer override, such as the body of a request, is cut short in the header.
const OVERRIDE_CHARS_MAX: usize = 120;

/// What a report says. No text in it has control characters, but any may look like markup.
#[derive(Debug, Clone, Serialize)]
pub struct ReportView {
    pub(crate) headline: String,
    pub(crate) name: String,
    /// The target, the environment, and the overrides, as far as the run has them.
    pub(crate) tested: Vec<Item>,
    /// Says what the statistics cover, unless that is simply the whole test.
    pub(crate) scope: Option<String>,
    /// Requests, throughput, error rate, p95 latency, peak VUs, and duration.
    pub(crate) key_metrics: Vec<Item>,
    pub(crate) totals: Vec<Item>,
    pub(crate) thresholds: Vec<ThresholdRow>,
    pub(crate) steps: Table,
    pub(crate) errors: Table,
    pub(crate) iteration_errors: Table,
    pub(crate) checks: Table,
    pub(crate) datacenters: Table,
    pub(crate) workers: Table,
    /// One line for each custom metric.
    pub(crate) metrics: Vec<String>,
    /// The reasons why the statistics may mislead.
    pub(crate) warnings: Vec<String>,
    /// What the run has shown about the target.
    pub(crate) findings: Vec<String>,
    /// Facts that help to read the statistics, and are not problems.
    pub(crate) notes: Vec<String>,
}

impl ReportView {
    /// Builds the model for a result of any release.
    #[must_use]
    pub fn of(result: &JobResult) -> Self {
        let summary = &result.summary;
        let measured = Measured::of(result);
        let request_errors = result.reported_errors();
        let headline = plain(&headline(summary)) + partial_remark(summary);

        Self {
            name: plain(&summary.name),
            tested: summary.test.as_ref().map(tested).unwrap_or_default(),
            scope: notes::scope(result),
            key_metrics: totals::key_metrics(&measured),
            totals: totals::other_totals(result, &measured),
            thresholds: thresholds::rows(&summary.thresholds, &headline, summary.load_started_ms),
            steps: statistics::step_table(measured.steps),
            errors: errors::error_table(&request_errors, result.summary.load_started_ms),
            iteration_errors: errors::iteration_table(result, &request_errors),
            checks: errors::check_table(measured.checks, &request_errors),
            datacenters: statistics::datacenter_table(summary),
            workers: statistics::worker_table(summary),
            metrics: totals::metric_lines(&result.plan, measured.metrics),
            warnings: warnings::beside_headline(result, &headline),
            findings: findings(summary, &headline),
            notes: notes::notes(result),
            headline,
        }
    }
}

fn tested(test: &EffectiveTest) -> Vec<Item> {
    let overrides: Vec<String> =
        test.settings().map(|setting| shortened(&setting, OVERRIDE_CHARS_MAX)).collect();
    let overrides = (!overrides.is_empty()).then(|| overrides.join(", "));

    [
        ("Target", test.targets_text()),
        ("Environment", test.environment.clone()),
        ("Overrides", overrides),
    ]
    .into_iter()
    .filter_map(|(label, value)| Some(Item { label, value: plain(&value?) }))
    .collect()
}

fn partial_remark(summary: &Summary) -> &'static str {
    if !summary.partial {
        ""
    } else if summary.datacenters.iter().any(|datacenter| datacenter.missing) {
        "  (partial: see datacenters)"
    } else if summary.gaps.is_empty() {
        "  (partial: some metrics are missing)"
    } else {
        "  (partial: see gaps)"
    }
}

fn findings(summary: &Summary, headline: &str) -> Vec<String> {
    let users = summary.capacity.as_ref().and_then(|capacity| capacity.users_text());
    let mut findings = Vec::new();
    if let Some(capacity) = &summary.capacity {
        if !headline.contains(&capacity.text) {
            findings.push(&capacity.text);
        }
        findings.extend(&users);
        findings.extend(&capacity.broke);
    }

    // These begin with any outage, which matters more than the limit that a ramp has found.
    findings.extend(&summary.findings);
    findings.extend(summary.ramp.iter().map(|ramp| &ramp.text));
    findings.into_iter().map(|finding| plain(finding)).collect()
}
