//! The times of a workflow's stalls, for its account.

use hyperscale_metrics::LoadCause;
use hyperscale_results::{AccountView, StallView, length, millis};

use crate::verdict::load::SentLoad;

/// Stalls that are at most this far apart are shown as one.
const GAP_MAX_MS: u64 = 1_000;

/// Lists the stalls of the workflow's datacenters, and adds their time to the cause's text.
pub(crate) fn add_stall_times<'a>(
    account: &mut AccountView,
    datacenters: impl Iterator<Item = &'a SentLoad>,
) {
    account.stalls = joined_stalls(datacenters);

    if let Some(first) = account.stalls.first()
        && let Some(last) = account.stalls.last()
        && let Some(missing) =
            account.causes.iter_mut().find(|missing| missing.cause == LoadCause::Stalled)
    {
        let from = if first.from_ms == 0 { "the start".into() } else { length(first.from_ms) };
        let to = length(last.to_ms);
        missing.text += &match account.stalls.len() {
            1 => format!(" from {from} to {to}"),
            count => format!(" {count} times between {from} and {to}"),
        };
    }
}

fn joined_stalls<'a>(datacenters: impl Iterator<Item = &'a SentLoad>) -> Vec<StallView> {
    let mut stalls = Vec::new();
    for sent in datacenters {
        // A stall only postpones a fixed number of iterations. No load is missing then, so those
        // stalls are not among the shortfalls.
        let of_fixed_iterations = sent.stalls.iter().flat_map(|stalls| &stalls.times);
        for shortfall in sent.shortfalls.iter().chain(of_fixed_iterations) {
            if shortfall.cause == LoadCause::Stalled {
                stalls.push(StallView {
                    from_ms: millis(shortfall.from),
                    to_ms: millis(shortfall.to),
                });
            }
        }
    }
    stalls.sort();

    let mut joined: Vec<StallView> = Vec::new();
    for stall in stalls {
        match joined.last_mut() {
            Some(last) if stall.from_ms <= last.to_ms + GAP_MAX_MS => {
                last.to_ms = last.to_ms.max(stall.to_ms);
            }
            _ => joined.push(stall),
        }
    }
    joined
}
