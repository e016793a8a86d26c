//! Pairs the steps that two runs have under different names: because a step was renamed, or because
//! steps are named after URLs that contain IDs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::SparseHistogram;
use hyperscale_results::{Latency, StepSummary, Summary};

/// The characters that end a segment of a path or a query.
const SEPARATORS: [char; 4] = ['/', '?', '&', '='];

/// Maps the name of a step to the name under which it is compared.
pub(super) type Renames = BTreeMap<String, String>;

/// For each run, new names for the steps that the other run has under another name.
pub(super) fn common_names([before, after]: [&Summary; 2]) -> [Renames; 2] {
    let old_steps = unmatched_steps(before, after);
    let new_steps = unmatched_steps(after, before);
    let mut old_renames = shared_patterns(&old_steps, &new_steps);
    let new_renames = shared_patterns(&new_steps, &old_steps);

    // A step was renamed if each run has exactly one unmatched step that calls its endpoint.
    let mut renamed = Vec::new();
    for endpoint in old_steps.iter().filter_map(|step| Endpoint::of(step)) {
        if let Some(old) = endpoint.only_caller(&old_steps)
            && let Some(new) = endpoint.only_caller(&new_steps)
            && !old_renames.contains_key(&old.name)
            && !new_renames.contains_key(&new.name)
        {
            renamed.push((old.name.clone(), new.name.clone()));
        }
    }

    old_renames.extend(renamed);
    [old_renames, new_renames]
}

/// The steps of a run whose names the other run lacks.
pub(super) fn unmatched_steps<'a>(run: &'a Summary, other: &Summary) -> Vec<&'a StepSummary> {
    let known: BTreeSet<&str> = other.steps.iter().map(|step| step.name.as_str()).collect();
    run.steps.iter().filter(|step| !known.contains(step.name.as_str())).collect()
}

/// Renames each of `steps` to its ID pattern, if one of `others` has the same pattern.
fn shared_patterns(steps: &[&StepSummary], others: &[&StepSummary]) -> Renames {
    let known: BTreeSet<String> = others.iter().filter_map(|step| id_pattern(&step.name)).collect();
    steps
        .iter()
        .filter_map(|step| Some((step.name.clone(), id_pattern(&step.name)?)))
        .filter(|(_, pattern)| known.contains(pattern))
        .collect()
}

/// Replaces each segment that has a digit, as IDs do: `shop/GET /orders/17` becomes
/// `shop/GET /orders/*`. Returns `None` unless the step is named after a path with a digit.
fn id_pattern(name: &str) -> Option<String> {
    let has_digit = |text: &str| text.contains(|c: char| c.is_ascii_digit());
    let (workflow, step) = name.split_once('/')?;
    if !step.contains('/') || !has_digit(step) {
        return None;
    }

    let mut pattern = format!("{workflow}/");
    for segment in step.split_inclusive(SEPARATORS) {
        if has_digit(segment) {
            let separator = segment.trim_start_matches(|c| !SEPARATORS.contains(&c));
            pattern.push('*');
            pattern.push_str(separator);
        } else {
            pattern.push_str(segment);
        }
    }
    Some(pattern)
}

/// What a step requests, regardless of the host.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Endpoint<'a> {
    workflow: &'a str,
    method: &'a str,
    path: &'a str,
}

impl<'a> Endpoint<'a> {
    /// A summary has only the URLs of a step's slowest requests. Returns `None` unless those agree.
    fn of(step: &'a StepSummary) -> Option<Self> {
        let (first, rest) = step.slowest.split_first()?;
        if rest.iter().any(|slow| slow.request != first.request) {
            return None;
        }

        let (method, url) = first.request.split_once(' ')?;
        let (_scheme, address) = url.split_once("://")?;
        let path = address.split_once('/').map_or("", |(_host, path)| path);
        Some(Self { workflow: step.name.split('/').next()?, method, path })
    }

    /// The step that calls this endpoint, if exactly one does.
    fn only_caller(self, steps: &[&'a StepSummary]) -> Option<&'a StepSummary> {
        let mut callers = steps.iter().copied().filter(|step| Self::of(step) == Some(self));
        let first = callers.next()?;
        callers.next().is_none().then_some(first)
    }
}

/// Renames the steps of a run, and merges those that then share a name.
pub(super) fn rename_steps(run: &mut Summary, renames: &Renames) {
    let mut by_new_name = BTreeMap::<&String, Vec<StepSummary>>::new();
    for step in run.steps.extract_if(.., |step| renames.contains_key(&step.name)) {
        by_new_name.entry(&renames[&step.name]).or_default().push(step);
    }
    run.steps.extend(by_new_name.into_iter().filter_map(|(name, steps)| merge_steps(name, steps)));

    for check in &mut run.checks {
        if let Some(name) = renames.get(&check.step) {
            check.step.clone_from(name);
        }
    }
}

/// Merges the latencies and the request counts of some steps. The other fields, which are not
/// compared, come from the last step.
fn merge_steps(name: &str, mut steps: Vec<StepSummary>) -> Option<StepSummary> {
    let latency_us = match steps.as_slice() {
        [only] => only.latency_us,
        several => estimate_merged_latency(several),
    };

    let mut merged = StepSummary { name: name.to_owned(), latency_us, ..steps.pop()? };
    for step in &steps {
        let totals = &mut merged.totals;
        totals.requests = totals.requests.saturating_add(step.totals.requests);
        totals.failed = totals.failed.saturating_add(step.totals.failed);
        totals.unanswered = totals.unanswered.saturating_add(step.totals.unanswered);
        totals.redirected = totals.redirected.saturating_add(step.totals.redirected);
        totals.bytes_in = totals.bytes_in.saturating_add(step.totals.bytes_in);
        for (status, count) in &step.totals.statuses {
            let total = totals.statuses.entry(*status).or_default();
            *total = total.saturating_add(*count);
        }
        if let Some(superseded) = step.totals.superseded {
            totals.superseded = Some(totals.superseded.unwrap_or(0).saturating_add(superseded));
        }

        // The error rate needs the outcomes, because it leaves out cancelled requests.
        for (outcome, count) in &step.totals.outcomes {
            let total = totals.outcomes.entry(outcome.clone()).or_default();
            *total = total.saturating_add(*count);
        }
    }
    Some(merged)
}

/// Estimates the latency of several steps together. A summary has no histograms, so each step
/// counts with one request at its maximum, a tenth of its requests at its p95, and the rest at its
/// median.
fn estimate_merged_latency(steps: &[StepSummary]) -> Latency {
    let mut histogram = SparseHistogram::default();
    for step in steps {
        let Latency { count, p50, p95, max, .. } = step.latency_us;
        let slowest = count.min(1);
        let slow = count / 10;

        for (us, requests) in [(p50, count - slow - slowest), (p95, slow), (max, slowest)] {
            if requests > 0
                && let Ok(time) = Duration::try_from_secs_f64(us / 1e6)
            {
                histogram.record_many(time.into(), requests);
            }
        }
    }
    Latency::of(&histogram.to_dense())
}
