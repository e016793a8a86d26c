//! Fills in the parts of a summary that its release did not store.

use hyperscale_metrics::BuiltIn;
use hyperscale_model::Outcome;
use hyperscale_results::{Comparison, ComparisonOutcome, Latency, Summary, Totals};

use crate::client_verdicts::restore_client_part;

/// Completes a summary. One of this release stays as it is.
pub(crate) fn complete(summary: &mut Summary) {
    restore_client_part(summary);

    count_failures(&mut summary.totals);
    let after_warmup = summary.after_warmup.iter_mut().flat_map(|period| &mut period.steps);
    for step in summary.steps.iter_mut().chain(after_warmup) {
        count_failures(&mut step.totals);

        // Commit `1349494` has these times only in `metrics`.
        for (times, metric) in [
            (&mut step.first_byte_us, BuiltIn::FirstByte),
            (&mut step.connect_us, BuiltIn::Connect),
            (&mut step.tls_us, BuiltIn::Tls),
        ] {
            if times.count == 0 {
                *times = Latency::of_metric(&step.metrics, metric);
            }
        }
    }

    if let Some(comparison) = &mut summary.comparison {
        restore_outcome(comparison);
    }
}

/// Before 0.4.0, only the headline of a comparison had its outcome.
fn restore_outcome(comparison: &mut Comparison) {
    if let Some(reason) = comparison.headline.strip_prefix("NOT CONCLUSIVE") {
        comparison.headline = format!("INCONCLUSIVE{reason}");
    }

    let (word, reason) = comparison.headline.split_once(": ").unwrap_or(("", &comparison.headline));
    comparison.reason = reason.to_owned();
    comparison.outcome = match word {
        "WORSE" => ComparisonOutcome::Worse,
        "BETTER" => ComparisonOutcome::Better,
        "NO CHANGE" => ComparisonOutcome::NoChange,
        "NO CLEAR CHANGE" => ComparisonOutcome::NoClearChange,
        "NOT COMPARABLE" => ComparisonOutcome::NotComparable,
        _ => ComparisonOutcome::Inconclusive,
    };
}

/// Format 1 counts failures only by their outcome.
#[expect(clippy::cast_precision_loss, reason = "a share")]
pub(crate) fn count_failures(totals: &mut Totals) {
    let failures = Outcome::ALL.into_iter().filter(|outcome| outcome.is_failure());
    let counts = failures.filter_map(|outcome| totals.outcomes.get(outcome.as_str()));
    let failed = counts.fold(0, |sum: u64, count| sum.saturating_add(*count));

    if totals.failed == 0 && failed > 0 {
        totals.failed = failed;
        totals.failed_share = failed as f64 / totals.requests.max(1) as f64;
    }
}
