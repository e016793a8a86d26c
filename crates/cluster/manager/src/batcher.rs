//! Merges the deltas of a part's attempts into batches, and decides when to send them.
//!
//! The gate counts a batch only if each of its deltas is the next one of its attempt. Otherwise it
//! refuses the whole batch, and says what it has counted. All attempts of the part then continue
//! from there, in batches that are merged anew. So no delta counts twice, whichever leader has
//! merged it and whichever owner receives it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::{Batch, Delta, latency_buckets_max};
use hyperscale_model::{AttemptId, Time};
use hyperscale_wire::{FRAME_BYTES_MAX, encode_value};

/// The longest wait for the other deltas of a window. It is also limited to half a window.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// After this many deltas, a backlog continues in the next review, so that leases do not wait.
const DELTAS_AT_ONCE: usize = 2_000;
/// Gates wrap a batch into larger messages, together with other changes.
const BATCH_BYTES_MAX: usize = FRAME_BYTES_MAX / 4 * 3;

/// The leader's state for the batches of one part.
#[derive(Debug, Default)]
pub(crate) struct Batcher {
    /// The number of batches that were sent.
    sent: u64,
    /// The value of `sent` at the last refusal that was followed.
    rewound_at: u64,
    collection: Option<Collection>,
}

/// A wait for further deltas.
#[derive(Debug)]
struct Collection {
    until: Time,
    awaited: BTreeSet<AttemptId>,
}

impl Batcher {
    /// Whether a wait has begun, which the next batches end.
    pub(crate) const fn is_collecting(&self) -> bool {
        self.collection.is_some()
    }

    /// Begins to wait for the deltas of the `awaited` attempts.
    pub(crate) fn collect(&mut self, now: Time, window: Duration, awaited: BTreeSet<AttemptId>) {
        self.collection = Some(Collection { until: now + (window / 2).min(WAIT_MAX), awaited });
    }

    pub(crate) fn on_delta(&mut self, attempt: AttemptId) {
        if let Some(collection) = &mut self.collection {
            collection.awaited.remove(&attempt);
        }
    }

    /// The end of the wait, unless batches may be sent now.
    pub(crate) fn waits_until(&self, now: Time) -> Option<Time> {
        let collection = self.collection.as_ref()?;
        (now < collection.until && !collection.awaited.is_empty()).then_some(collection.until)
    }

    /// Whether the attempts must continue from what the gate has counted. The batches that followed
    /// a lost one are refused too, which must not cause further repetitions.
    pub(crate) fn follows_refusal(&mut self, number: u64) -> bool {
        let is_news = number > self.rewound_at;
        if is_news {
            self.rewound_at = self.sent;
            self.collection = None;
        }
        is_news
    }

    /// Merges the unsent deltas of each attempt into numbered batches, oldest window first.
    pub(crate) fn take_batches<'a>(
        &mut self,
        unsent: impl Iterator<Item = impl Iterator<Item = &'a Delta>>,
    ) -> Vec<(u64, Batch)> {
        self.collection = None;
        let mut queues: Vec<_> = unsent.collect();
        let buckets_max = latency_buckets_max(queues.len());

        // Only the next delta of each attempt is a candidate, which keeps its deltas in order.
        let mut candidates = BTreeMap::<_, BTreeMap<usize, &Delta>>::new();
        let mut advanced: Vec<usize> = (0..queues.len()).collect();
        let mut batches = Vec::new();
        let mut merged = 0;
        while merged < DELTAS_AT_ONCE {
            for index in advanced {
                let Some(delta) = queues[index].next() else { continue };
                let key = (delta.window, delta.span, delta.attempt.shard.workflow);
                candidates.entry(key).or_default().insert(index, delta);
            }
            let Some((_, members)) = candidates.pop_first() else { break };

            merge_within_limit(
                &members.values().copied().collect::<Vec<_>>(),
                buckets_max,
                &mut batches,
            );
            merged += members.len();
            advanced = members.into_keys().collect();
        }

        let first = self.sent + 1;
        self.sent += batches.len() as u64;
        (first..).zip(batches).collect()
    }
}

/// Merges deltas into as few batches as fit into frames. A single delta always fits.
fn merge_within_limit(deltas: &[&Delta], buckets_max: usize, batches: &mut Vec<Batch>) {
    let Some((first, others)) = deltas.split_first() else { return };
    let batch = Batch::merge(first, others, buckets_max);
    if others.is_empty() || encode_value(&batch).is_ok_and(|bytes| bytes.len() <= BATCH_BYTES_MAX) {
        return batches.push(batch);
    }

    let (earlier, later) = deltas.split_at(deltas.len() / 2);
    merge_within_limit(earlier, buckets_max, batches);
    merge_within_limit(later, buckets_max, batches);
}
