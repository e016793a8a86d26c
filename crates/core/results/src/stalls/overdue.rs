//! Decides which long waits were overdue, by comparing them with the other calls of their step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::{
    FlowMetric, LongWaits, SparseHistogram, Stats, StepStats, Values, WaitEnd, WaitKind, WaitSource,
};
use hyperscale_model::Outcome;

/// A wait is overdue if it is this many times as long as the usual one.
const OVERDUE_FACTOR: u32 = 3;
/// A latency is usual up to this quantile. Whatever a tenth of the calls take shows in a p95.
const USUAL_QUANTILE: f64 = 0.9;

/// The kinds of waits that were overdue.
pub(super) struct OverdueWaits<'a> {
    kinds: BTreeSet<&'a WaitKind>,
    longest_answered_ms: BTreeMap<&'a WaitSource, u64>,
}

impl<'a> OverdueWaits<'a> {
    /// `vus` is the highest number of VUs that ran at once.
    pub(super) fn of(
        waits: &'a LongWaits,
        stats: &Stats<SparseHistogram>,
        workflow: &str,
        vus: f64,
    ) -> Self {
        let mut overdue = Self { kinds: BTreeSet::new(), longest_answered_ms: BTreeMap::new() };
        for kind in waits.kinds() {
            let is_answered = kind.end == WaitEnd::Answered;
            if is_answered {
                let longest = overdue.longest_answered_ms.entry(&kind.source).or_default();
                *longest = kind.at_least_ms.max(*longest);
            }

            let usual = if kind.source.is_session {
                usual_iteration(stats, workflow, vus)
            } else {
                comparable_calls(&kind.source, stats, vus)
                    .and_then(|calls| usual_time(&calls.latency, calls.outcomes[Outcome::Ok], vus))
            };
            let is_overdue = match usual {
                Some(usual) => Duration::from_millis(kind.at_least_ms) > usual * OVERDUE_FACTOR,
                // If no iteration has ended, a session may be meant to last until the end.
                None if kind.source.is_session => false,
                // A step that only gets slow errors is failing, not stalled. A VU that is blocked
                // has no step, and nothing excuses its wait.
                None => !is_answered || kind.source.step.is_none(),
            };
            if is_overdue {
                overdue.kinds.insert(kind);
            }
        }
        overdue
    }

    pub(super) fn contains(&self, kind: &WaitKind) -> bool {
        self.kinds.contains(kind)
    }

    /// Whether these waits are overdue, and there is no sign that an answer would have come.
    pub(super) fn is_unanswered(&self, kind: &WaitKind) -> bool {
        let longest_answered = self.longest_answered_ms.get(&kind.source).copied().unwrap_or(0);
        self.contains(kind)
            && match kind.end {
                WaitEnd::Answered => false,
                WaitEnd::Unanswered => true,
                WaitEnd::Interrupted => kind.at_least_ms > longest_answered,
            }
    }

    /// The lengths that occur, each rounded down to a power of two.
    pub(super) fn lengths_ms(&self) -> BTreeSet<u64> {
        self.kinds.iter().map(|kind| kind.at_least_ms).collect()
    }
}

/// The calls with the same name, or else all calls of the step.
fn comparable_calls<'s>(
    source: &WaitSource,
    stats: &'s Stats<SparseHistogram>,
    vus: f64,
) -> Option<&'s StepStats<SparseHistogram>> {
    let step = source.step?;

    // If a name contains an ID, it has a single call, which would be compared with itself. With
    // only one VU, however, that call may be a slow login.
    let successes_min = if vus < 1.5 { 1 } else { 2 };
    let named = stats.parts.iter().find(|(key, part)| {
        key.step == step
            && Some(&key.name) == source.part.as_ref()
            && part.outcomes[Outcome::Ok] >= successes_min
    });
    named.map(|(_, part)| part).or_else(|| stats.step(step))
}

/// A wait for a message has no latency of its own, so it is compared with whole iterations.
fn usual_iteration(stats: &Stats<SparseHistogram>, workflow: &str, vus: f64) -> Option<Duration> {
    let mut durations = SparseHistogram::default();
    for (key, values) in &stats.series {
        if let Values::Distribution(times) = values
            && key.metric == FlowMetric::IterationDuration.name()
            && key.tags.get("workflow") == Some(workflow)
        {
            durations.merge(times);
        }
    }
    usual_time(&durations, durations.len(), vus)
}

/// The longest of these times that is still usual; `None` without a success.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn usual_time(times: &SparseHistogram, successes: u64, vus: f64) -> Option<Duration> {
    let successes = successes.min(times.len());
    if successes == 0 {
        return None;
    }

    // Failures are assumed to be the slowest calls. A stall adds one slow success for each VU,
    // which must not make it look usual either, unless that is most of what the step has seen.
    let successes = successes as f64;
    let rank = (USUAL_QUANTILE * (successes - vus)).max(successes / 2.0);
    Some(times.to_dense().percentile(100.0 * rank / times.len() as f64))
}
