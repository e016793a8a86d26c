//! The one model of a finished run that all views show.
//!
//! Everything that needs a decision happens here: which statistics are shown, what deserves a
//! warning, and how it is worded. The terminal, Markdown, the HTML report, and the web UI only lay
//! the model out, so they cannot disagree.

pub(crate) mod answer;
pub(crate) mod errors;
pub(crate) mod measured;
pub(crate) mod notes;
pub(crate) mod servers;
pub(crate) mod stages;
pub(crate) mod statistics;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub(crate) mod thresholds;
pub(crate) mod totals;
pub(crate) mod warnings;

use hyperscale_results::{EffectiveTest, JobResult, RampUnit, Summary, plain, shortened};
use serde::Serialize;

use crate::headline::{Headline, headline_of};
use crate::view::answer::Answer;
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
    /// The headline in its parts.
    pub(crate) verdict: Headline,
    pub(crate) name: String,
    /// The target, the environment, and the overrides, as far as the run has them.
    pub(crate) tested: Vec<Item>,
    pub(crate) answer: Option<Answer>,
    /// The main events that the run has shown. There are at most three.
    pub(crate) findings: Vec<String>,
    /// Says what the statistics cover, unless that is simply the whole test.
    pub(crate) scope: Option<String>,
    /// Requests, throughput, error rate, p95 latency, peak VUs, and duration.
    pub(crate) key_metrics: Vec<Item>,
    pub(crate) totals: Vec<Item>,
    pub(crate) thresholds: Vec<ThresholdRow>,
    pub(crate) steps: Table,
    /// The steps that the totals leave out.
    pub(crate) preparation: Table,
    pub(crate) stages: Table,
    /// One line for each server of the target whose metrics were read.
    pub(crate) servers: Vec<String>,
    pub(crate) statements: Table,
    pub(crate) errors: Table,
    pub(crate) iteration_errors: Table,
    pub(crate) checks: Table,
    pub(crate) datacenters: Table,
    pub(crate) workers: Table,
    /// One line for each custom metric.
    pub(crate) metrics: Vec<String>,
    /// The reasons why the statistics may mislead.
    pub(crate) warnings: Vec<String>,
    /// Further findings.
    pub(crate) more_findings: Vec<String>,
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
        let verdict = full_headline(summary);
        let headline = verdict.to_string();
        let answer = Answer::of(summary, &headline);
        let (findings, more_findings) = answer::findings(summary, &headline, answer.as_ref());

        // Beyond the limit of an arrival rate, VUs pile up while they wait, and are not users.
        let mut key_metrics = totals::key_metrics(&measured);
        let mut totals = totals::other_totals(result, &measured);
        let is_rate =
            summary.ramp.as_ref().is_some_and(|ramp| ramp.unit == RampUnit::IterationsPerSecond);
        if is_rate && answer.as_ref().is_some_and(|answer| answer.is_reached) {
            totals.extend(key_metrics.extract_if(.., |item| item.label == totals::PEAK_VUS));
        }

        let steps = Vec::from_iter(measured.steps.iter().filter(|step| !step.is_preparation));
        // Most of the preparation precedes the end of a warm-up.
        let preparation = Vec::from_iter(summary.steps.iter().filter(|step| step.is_preparation));

        Self {
            name: plain(&summary.name),
            tested: summary.test.as_ref().map(tested).unwrap_or_default(),
            scope: notes::scope(result),
            key_metrics,
            totals,
            thresholds: thresholds::rows(&summary.thresholds, &headline, summary.load_started_ms),
            steps: statistics::step_table(result, "Steps", &steps),
            preparation: statistics::step_table(result, "Preparation", &preparation),
            stages: stages::stage_table(&summary.stages),
            servers: servers::server_lines(&summary.servers),
            statements: servers::statement_table(&summary.servers),
            errors: errors::error_table(&request_errors, result.summary.load_started_ms),
            iteration_errors: errors::iteration_table(result, &request_errors),
            checks: errors::check_table(measured.checks, &request_errors),
            datacenters: statistics::datacenter_table(summary),
            workers: statistics::worker_table(summary),
            metrics: totals::metric_lines(&result.plan, measured.metrics),
            warnings: warnings::beside_headline(result, &headline),
            findings,
            more_findings,
            answer,
            notes: notes::notes(result),
            headline,
            verdict,
        }
    }
}

pub(crate) fn full_headline(summary: &Summary) -> Headline {
    let Headline { word, reason } = headline_of(summary);
    Headline { word, reason: plain(&reason) + partial_remark(summary) }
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
    .filter_map(|(label, value)| Some(Item::new(label, plain(&value?))))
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
