//! Finds the steps that got another kind of response. A target refuses a request faster than it
//! serves one, and often without an error status, so their latencies are not comparable.

use std::collections::BTreeMap;

use hyperscale_model::Outcome;
use hyperscale_results::{Mismatch, MismatchKind, Summary, Totals, bytes, share};

use crate::compare::mismatches::mismatch;
use crate::compare::noise::REQUESTS_MIN;
use crate::compare::shares::{Proportion, proportion_change};

/// A change in a smaller fraction of the responses hardly moves a median.
const FRACTION_MIN: f64 = 0.05;
/// The average size of a response may change by this factor.
const SIZE_FACTOR: u64 = 2;
/// The average of a few responses depends on which items they happened to contain.
const SIZE_FACTOR_OF_FEW: u64 = 5;
/// A header or two can change the size by this many bytes.
const SIZE_SLACK: u64 = 256;

/// A change in the responses of one step.
pub(super) struct ChangedResponses {
    pub(super) mismatch: Mismatch,
    /// Whether the change is that fewer requests fail. A build must not be held back for that.
    pub(super) is_repair: bool,
}

/// Describes how the responses changed, by the name of the step.
pub(super) fn changed_responses(
    [before, after]: [&Summary; 2],
) -> BTreeMap<String, ChangedResponses> {
    // Steps that share a name are paired in their order.
    let mut old_steps = BTreeMap::<&str, Vec<&Totals>>::new();
    for step in before.steps.iter().rev() {
        old_steps.entry(&step.name).or_default().push(&step.totals);
    }
    // Releases up to 0.2.0 recorded neither redirects nor the shape of the load.
    let lacks_redirects = before.account.iter().all(|account| account.shape.is_none());

    let mut changed = BTreeMap::new();
    for step in &after.steps {
        let Some(old) = old_steps.get_mut(step.name.as_str()).and_then(Vec::pop) else { continue };
        let totals = [old, &step.totals];

        let failure_change = fraction_change(totals, "failed", |run| run.failed);
        let is_repair =
            failure_change.is_some() && failed_fraction(&step.totals) < failed_fraction(old);

        let difference = failure_change
            .or_else(|| status_change(totals))
            .or_else(|| {
                fraction_change(totals, "were redirected", |run| run.redirected)
                    .filter(|_| old.redirected > 0 || !lacks_redirects)
            })
            .or_else(|| size_change(totals));
        if let Some(difference) = difference {
            let text = format!("the responses of {} changed: {difference}", step.name);
            let mismatch = mismatch(MismatchKind::Responses, text);
            changed.insert(step.name.clone(), ChangedResponses { mismatch, is_repair });
        }
    }
    changed
}

/// The requests that were not interrupted.
fn finished_requests(totals: &Totals) -> u64 {
    let finished = totals.outcomes.iter().filter(|(name, _)| *name != Outcome::Cancelled.as_str());
    finished.map(|(_, count)| *count).fold(0, u64::saturating_add)
}

fn failed_fraction(totals: &Totals) -> f64 {
    totals.failed as f64 / finished_requests(totals).max(1) as f64
}

fn fraction_change(
    totals: [&Totals; 2],
    predicate: &str,
    count: impl Fn(&Totals) -> u64,
) -> Option<String> {
    let [old, new] = totals.map(|run| {
        let total = finished_requests(run);
        Proportion { part: count(run).min(total), total }
    });
    let change = proportion_change(String::new(), old, new)?;
    if !change.is_real || (change.after - change.before).abs() < FRACTION_MIN {
        return None;
    }

    let [from, to] = [old, new].map(|counted| share(counted.part, counted.total));
    Some(format!("{to} {predicate} instead of {from}"))
}

/// Begins with the highest status of the new run, which usually says most about a refusal.
fn status_change([old, new]: [&Totals; 2]) -> Option<String> {
    new.statuses.keys().rev().chain(old.statuses.keys()).find_map(|status| {
        let count = |run: &Totals| run.statuses.get(status).copied().unwrap_or(0);
        fraction_change([old, new], &format!("had status {status}"), count)
    })
}

fn size_change([old, new]: [&Totals; 2]) -> Option<String> {
    let [old_count, new_count] = [old, new].map(finished_requests);
    let from = old.bytes_in.checked_div(old_count)?;
    let to = new.bytes_in.checked_div(new_count)?;

    let has_few = old_count.min(new_count) < REQUESTS_MIN;
    let factor = if has_few { SIZE_FACTOR_OF_FEW } else { SIZE_FACTOR };
    let is_different = from.max(to) / factor > from.min(to) && from.abs_diff(to) > SIZE_SLACK;
    is_different
        .then(|| format!("the average response had {} instead of {}", bytes(to), bytes(from)))
}
