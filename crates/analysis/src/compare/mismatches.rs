//! Finds the ways in which two runs did different work: other steps, another mix of steps, or
//! another load. A run that does less work can look faster, so these make a comparison
//! inconclusive.

use hyperscale_metrics::FlowMetric;
use hyperscale_results::{
    AccountUnit, AccountView, LoadShape, Mismatch, MismatchKind, StepSummary, Summary, decimal,
    length, pluralize, us,
};

use crate::compare::shares::REAL_DEVIATIONS;
use crate::compare::step_names::unmatched_steps;
use crate::statistics::count_rise;

/// A step behind a condition can miss a run by chance if the other has at most this many requests.
const BY_CHANCE_MAX: u64 = 6;
/// The requests of a step in an iteration may differ by this fraction.
const MIX_WITHIN: f64 = 0.2;
/// Planned loads may differ by this fraction, and actual loads by twice as much.
const LOAD_WITHIN: f64 = 0.05;
/// The same for a load that has to be inferred from the number of iterations.
const INFERRED_LOAD_WITHIN: f64 = 0.25;

pub(super) const fn mismatch(kind: MismatchKind, text: String) -> Mismatch {
    Mismatch { kind, text, is_accepted: false }
}

/// Whether two values differ by more than a fraction of the larger one.
fn differ(a: f64, b: f64, fraction: f64) -> bool {
    (a - b).abs() > fraction * a.max(b)
}

/// The steps and checks that only one run has.
pub(super) fn different_steps([before, after]: [&Summary; 2]) -> Vec<Mismatch> {
    let removed = only_in(before, after, "is gone", "no longer ran");
    let added = only_in(after, before, "is new", "did not run before");
    removed.into_iter().chain(added).map(|text| mismatch(MismatchKind::Steps, text)).collect()
}

/// Describes the steps and checks of `run` that `other` lacks. `if_absent` is said about what the
/// other test does not have, and `if_skipped` about a step that it has but never ran.
fn only_in(run: &Summary, other: &Summary, if_absent: &str, if_skipped: &str) -> Vec<String> {
    let mut texts = Vec::new();

    let steps = unmatched_steps(run, other);
    for StepSummary { name, totals, latency_us, .. } in &steps {
        if !other.never_ran.contains(name) {
            texts.push(format!("the step {name} {if_absent} (p50 {})", us(latency_us.p50)));
        } else if totals.requests > BY_CHANCE_MAX {
            texts.push(format!("the step {name} {if_skipped}"));
        }
    }

    for check in &run.checks {
        // The checks of a step that the other run lacks are not listed in addition to that step.
        let has_matched_step = steps.iter().all(|step| step.name != check.step);
        let is_frequent = check.passed.saturating_add(check.failed) > BY_CHANCE_MAX;
        if has_matched_step
            && is_frequent
            && !other
                .checks
                .iter()
                .any(|known| known.step == check.step && known.name == check.name)
        {
            texts.push(format!("the check `{}` of {} {if_absent}", check.name, check.step));
        }
    }
    texts
}

/// The steps that ran more or less often in an iteration, as when a condition is no longer met.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(super) fn different_mix([before, after]: [&Summary; 2]) -> Vec<Mismatch> {
    let mut mismatches = Vec::new();
    for new in &after.steps {
        let Some(old) = before.steps.iter().find(|step| step.name == new.name) else { continue };
        let [old_requests, new_requests] = [old, new].map(|step| step.totals.requests as f64);
        let [old_iterations, new_iterations] =
            [before, after].map(|run| workflow_iterations(run, &new.name));
        let old_ratio = old_requests / old_iterations;
        let new_ratio = new_requests / new_iterations;
        // This is the change of the ratio in standard deviations. Beyond `REAL_DEVIATIONS`, chance
        // does not explain it.
        let deviations = count_rise((old_requests, old_iterations), (new_requests, new_iterations));

        // The totals must differ too: a login of each VU has as many requests, however many
        // iterations follow.
        if old_iterations.min(new_iterations) > 0.0
            && differ(old_requests, new_requests, MIX_WITHIN)
            && differ(old_ratio, new_ratio, MIX_WITHIN)
            && deviations.abs() > REAL_DEVIATIONS
        {
            let [from, to] = [old_ratio, new_ratio].map(|ratio| decimal((100.0 * ratio).round()));
            let text =
                format!("in 100 iterations, the step {} ran {from} times, and now {to}", new.name);
            mismatches.push(mismatch(MismatchKind::Steps, text));
        }
    }
    mismatches
}

/// The iterations of a step's workflow, or of the whole run if it does not list them by workflow.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn workflow_iterations(run: &Summary, step: &str) -> f64 {
    let workflow = step.split('/').next();
    let durations = run.metrics.iter().find(|metric| {
        metric.name == FlowMetric::IterationDuration.name()
            && metric.tags.get("workflow").map(String::as_str) == workflow
    });
    durations
        .and_then(|metric| metric.values.get("count").copied())
        .unwrap_or(run.totals.iterations as f64)
}

/// The differences of the load and of the warm-up.
pub(super) fn different_load([before, after]: [&Summary; 2]) -> Vec<Mismatch> {
    let mut texts = Vec::new();
    for new in &after.account {
        if let Some(old) = before.account.iter().find(|account| account.workflow == new.workflow)
            && let Some([from, to]) = describe_different_loads(old, new)
        {
            texts.push(format!("the load of {} was {from}, and is now {to}", new.workflow));
        }
    }

    // Results before 0.2.0 have no account.
    if before.account.is_empty() || after.account.is_empty() {
        texts.extend(inferred_load_difference(before, after));
    }

    let warmups = [before, after].map(|run| Some(run.after_warmup.as_ref()?.warmup_ms));
    if warmups[0] != warmups[1] {
        let [from, to] = warmups.map(|ms| ms.map_or("none".to_owned(), length));
        texts.push(format!("the warm-up was {from}, and is now {to}"));
    }

    texts.into_iter().map(|text| mismatch(MismatchKind::Load, text)).collect()
}

/// Describes both loads of a workflow by the first aspect in which they differ: their shape, their
/// planned amount, or the amount that was sent.
fn describe_different_loads(old: &AccountView, new: &AccountView) -> Option<[String; 2]> {
    if let Some((old_shape, new_shape)) = old.shape.zip(new.shape)
        && shapes_differ(old_shape, new_shape)
    {
        return Some([describe_shape(old, old_shape), describe_shape(new, new_shape)]);
    }

    if old.unit != new.unit || differ(old.planned, new.planned, LOAD_WITHIN) {
        return Some([old, new].map(|account| describe_amount(account.planned, account.unit)));
    }

    let sent = |account: &AccountView| account.planned - account.missing;
    differ(sent(old), sent(new), 2.0 * LOAD_WITHIN)
        .then(|| [old, new].map(|account| describe_amount(sent(account), account.unit)))
}

#[expect(clippy::cast_precision_loss, reason = "times stay below 2^53")]
fn shapes_differ(old: LoadShape, new: LoadShape) -> bool {
    let [old_ms, new_ms] = [old, new].map(|shape| shape.duration_ms.unwrap_or(0) as f64);
    old.is_rate != new.is_rate
        || differ(old.peak, new.peak, LOAD_WITHIN)
        || differ(old_ms, new_ms, LOAD_WITHIN)
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs are whole")]
fn describe_shape(account: &AccountView, shape: LoadShape) -> String {
    let peak = if shape.is_rate {
        format!("{}/s", decimal(shape.peak))
    } else {
        pluralize(shape.peak as u64, "VU")
    };
    match shape.duration_ms {
        Some(ms) => format!("{peak} for {}", length(ms)),
        None => format!("{peak} for {}", pluralize(account.planned as u64, "iteration")),
    }
}

fn describe_amount(amount: f64, unit: AccountUnit) -> String {
    match unit {
        AccountUnit::Iterations => format!("{} iterations", decimal(amount)),
        AccountUnit::VuSeconds => format!("{} VU-seconds", decimal(amount)),
    }
}

/// Infers a different load from the number of iterations. That requires similar latencies, because
/// the same VUs finish fewer iterations on a slower target.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn inferred_load_difference(before: &Summary, after: &Summary) -> Option<String> {
    let from = before.totals.iterations;
    let to = after.totals.iterations;
    let is_different = differ(from as f64, to as f64, INFERRED_LOAD_WITHIN)
        && !differ(before.latency_us.mean, after.latency_us.mean, INFERRED_LOAD_WITHIN);
    is_different.then(|| format!("the load was {}, and is now {to}", pluralize(from, "iteration")))
}
