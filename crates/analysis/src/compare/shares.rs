//! Changes of proportions: failed requests, failed checks, and custom rates.
//!
//! A *real* change for the worse is a regression. A *suspect* change may still be chance, and only
//! makes the comparison inconclusive.

use std::collections::BTreeSet;

use hyperscale_metrics::Unit;
use hyperscale_results::{Change, Summary, Totals};

use crate::statistics::share_rise;

/// Standard deviations from which a change of a count is real.
pub(super) const REAL_DEVIATIONS: f64 = 3.5;
/// Standard deviations from which a change for the worse is suspect.
pub(super) const SUSPECT_DEVIATIONS: f64 = 2.7;
/// A smaller change of a proportion never counts.
const SHARE_MIN: f64 = 0.001;

/// A count out of a total, such as the failed requests out of all requests.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Proportion {
    pub(super) part: u64,
    pub(super) total: u64,
}

/// Compares two proportions of which less is better. The tolerance does not apply. Returns `None`
/// if a total is zero.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(super) fn proportion_change(
    name: String,
    before: Proportion,
    after: Proportion,
) -> Option<Change> {
    if before.total == 0 || after.total == 0 {
        return None;
    }
    let from = before.part as f64 / before.total as f64;
    let to = after.part as f64 / after.total as f64;
    // This is the increase in standard deviations; it is negative for a decrease.
    let deviations = share_rise((before.part, before.total), (after.part, after.total));

    // A change between none and all always counts, however few samples there are.
    let is_total = (to - from).abs() >= 1.0;
    let is_large = (to - from).abs() > SHARE_MIN;
    let is_real = is_total || (is_large && deviations.abs() > REAL_DEVIATIONS);
    let is_suspect = !is_real && is_large && deviations > SUSPECT_DEVIATIONS;

    // Unlike the noise of other metrics, this noise is an absolute difference: 0.01 is one
    // percentage point. The baseline is often zero, from which no relative change exists.
    // The noise is only reported, so the normal approximation is good enough for it.
    let mean = f64::midpoint(from, to);
    let variance = mean * (1.0 - mean) * (1.0 / before.total as f64 + 1.0 / after.total as f64);
    Some(Change {
        name,
        unit: Unit::SHARE,
        before: from,
        after: to,
        noise: (REAL_DEVIATIONS * variance.sqrt()).max(SHARE_MIN),
        is_real,
        is_worse: to > from,
        is_uncertain: is_suspect,
        is_suspect,
        interval: None,
    })
}

/// Compares the error rate of each step and of all steps together, and the failures of each check.
pub(super) fn failure_changes([before, after]: [&Summary; 2]) -> Vec<Change> {
    let mut changes = Vec::new();

    // A single step would only repeat the totals.
    if before.steps.len().max(after.steps.len()) > 1 {
        for new in &after.steps {
            if let Some(old) = before.steps.iter().find(|step| step.name == new.name) {
                let name = format!("share of failed requests of {}", new.name);
                changes.extend(proportion_change(
                    name,
                    error_rate(&old.totals),
                    error_rate(&new.totals),
                ));
            }
        }
    }

    let name = "share of failed requests".to_owned();
    changes.extend(proportion_change(name, error_rate(&before.totals), error_rate(&after.totals)));

    let checks: BTreeSet<_> = after.checks.iter().map(|check| (&check.step, &check.name)).collect();
    for (step, check) in checks {
        let name = format!("share of failures of the check `{check}` of {step}");
        let [old, new] = [before, after].map(|run| check_failures(run, step, check));
        changes.extend(proportion_change(name, old, new));
    }
    changes
}

fn error_rate(totals: &Totals) -> Proportion {
    Proportion { part: totals.failed, total: totals.ended() }
}

/// Adds up the failures of a check, which a script's summary lists once for each set of tags.
fn check_failures(run: &Summary, step: &str, name: &str) -> Proportion {
    let mut failures = Proportion::default();
    for check in run.checks.iter().filter(|check| check.step == step && check.name == name) {
        failures.part = failures.part.saturating_add(check.failed);
        failures.total = failures.total.saturating_add(check.failed).saturating_add(check.passed);
    }
    failures
}
