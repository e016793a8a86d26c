//! Orders the metrics of an attempt on their way from its worker to the gate.
//!
//! Metrics are forwarded in order and without gaps, so that a closing entry defines exactly what
//! counts. They are acknowledged to the worker only after the gate has stored them, so nothing is
//! lost if the leader fails.
//!
//! ```text
//! deltas:  1 ..... acknowledged ... sent ... through   (missing)   ............
//!          stored by the gates |     in `waiting`    |           | `out_of_order`
//! ```
//!
//! | state | reached by | meaning |
//! |---|---|---|
//! | not synced | a takeover | Only the gate knows where to continue, so deltas are buffered |
//! | synced | a new attempt, or an acknowledgment | Deltas are forwarded |
//! | abandoned | a job that ends without this part | The attempt can close without the gate |

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hyperscale_metrics::Delta;
use hyperscale_model::{DeltaSeq, Pressure, Time};
use hyperscale_resilience::{PressureConfig, PressureGauge};
use hyperscale_wire::StoredProgress;

/// Maximum number of out-of-order deltas that are buffered; the worker resends the rest.
const OUT_OF_ORDER_MAX: usize = 256;
/// Maximum number of unacknowledged deltas in flight to the gate.
const IN_FLIGHT_MAX: usize = 64;
/// Number of deltas waiting for a gate at which the buffer counts as full.
const WAITING_FULL: u64 = 300;

/// The leader's buffer for the metrics of one attempt.
#[derive(Debug)]
pub(crate) struct Relay {
    /// Whether this leader knows the sequence number at which to continue.
    pub(crate) is_synced: bool,
    /// The job has ended without this attempt, so its deltas do not count.
    is_abandoned: bool,
    /// The last delta of the contiguous prefix that was received.
    pub(crate) through: DeltaSeq,
    /// Job time that the prefix covers.
    pub(crate) until: Duration,
    /// Iterations in that prefix.
    pub(crate) iterations: u64,
    /// Position in the shard's planned load that the prefix covers, if this leader received all of
    /// it.
    pub(crate) reached: Option<u64>,
    /// The last delta that the gate has durably counted.
    pub(crate) acknowledged: DeltaSeq,
    /// Deltas that cannot be forwarded until earlier ones have arrived.
    out_of_order: BTreeMap<DeltaSeq, Box<Delta>>,
    /// Received and not yet acknowledged, in order.
    waiting: VecDeque<Box<Delta>>,
    /// The last delta that the gate has counted, or that is on its way there.
    sent: DeltaSeq,
    /// When a delta was last sent.
    sent_at: Time,
    /// Whether the attempt's last window has arrived.
    pub(crate) has_last_window: bool,
    gauge: PressureGauge,
}

impl Relay {
    /// For an attempt that was opened under this leader, whose deltas start at 1.
    pub(crate) fn fresh() -> Self {
        Self { is_synced: true, reached: Some(0), ..Self::inherited() }
    }

    /// For an attempt of an earlier leader. Only the gate knows what was counted.
    pub(crate) const fn inherited() -> Self {
        Self {
            is_synced: false,
            is_abandoned: false,
            through: DeltaSeq::NONE,
            until: Duration::ZERO,
            iterations: 0,
            reached: None,
            acknowledged: DeltaSeq::NONE,
            out_of_order: BTreeMap::new(),
            waiting: VecDeque::new(),
            sent: DeltaSeq::NONE,
            sent_at: Time::ZERO,
            has_last_window: false,
            gauge: PressureGauge::new(PressureConfig::DEFAULT),
        }
    }

    /// Stops waiting for the gates, which do not respond about a job that has ended.
    pub(crate) const fn abandon(&mut self) {
        self.is_abandoned = true;
    }

    /// Whether this leader knows which deltas count.
    pub(crate) const fn is_certain(&self) -> bool {
        self.is_synced || self.is_abandoned
    }

    /// Whether all deltas that count, up to `last`, were received.
    pub(crate) fn has_all(&self, last: DeltaSeq) -> bool {
        self.is_abandoned || (self.is_synced && self.through >= last)
    }

    /// Whether the gate has durably counted all deltas up to `last`.
    pub(crate) fn has_counted(&self, last: DeltaSeq) -> bool {
        self.is_abandoned || (self.is_synced && self.acknowledged >= last)
    }

    /// Whether deltas have arrived that the gate has not acknowledged.
    pub(crate) fn awaits_acknowledgment(&self) -> bool {
        !self.waiting.is_empty() || !self.out_of_order.is_empty()
    }

    /// Buffers a delta unless it is a duplicate. `window` is the length of a metrics window.
    pub(crate) fn on_delta(&mut self, delta: Box<Delta>, window: Duration) {
        if delta.seq > self.through && (self.out_of_order.len() < OUT_OF_ORDER_MAX) {
            self.out_of_order.insert(delta.seq, delta);
            self.extend_prefix(window);
        }
    }

    /// Queues the buffered deltas that continue the contiguous prefix, and updates its totals.
    fn extend_prefix(&mut self, window: Duration) {
        if !self.is_synced {
            return;
        }

        while let Some(delta) = self.out_of_order.remove(&self.through.next()) {
            let end_window = delta.window.saturating_add(u64::from(delta.span));
            let end_time = window.saturating_mul(u32::try_from(end_window).unwrap_or(u32::MAX));

            self.through = delta.seq;
            self.until = self.until.max(end_time);
            self.iterations += delta.stats.stats.iterations;
            self.reached = match (self.reached, &delta.stats.load) {
                (Some(reached), Some(load)) => Some(reached.max(load.begins_at) + load.due),
                (None, _) | (_, None) => None,
            };
            self.has_last_window |= delta.stats.is_last;
            self.waiting.push_back(delta);
        }
    }

    /// Handles the gate's acknowledgment of the deltas that it has durably counted.
    pub(crate) fn on_ack(&mut self, stored: StoredProgress, window: Duration) {
        let StoredProgress { through, iterations, until, .. } = stored;
        if !self.is_synced || through > self.through {
            // The gate knows more than this leader, which took over or restarted.
            self.is_synced = true;
            self.reached = None;
            self.through = through;
            self.iterations = iterations;
            self.until = until;
            self.out_of_order = self.out_of_order.split_off(&through.next());
            self.extend_prefix(window);
        }

        self.acknowledged = self.acknowledged.max(through);
        self.sent = self.sent.max(through);
        let counted = self.waiting.partition_point(|delta| delta.seq <= self.acknowledged);
        self.waiting.drain(..counted);
    }

    /// The deltas to send to the gate next, oldest first.
    pub(crate) fn unsent(&self) -> impl Iterator<Item = &Delta> {
        let in_flight = self.waiting.iter().take(IN_FLIGHT_MAX);
        in_flight.map(|delta| &**delta).filter(|delta| delta.seq > self.sent)
    }

    pub(crate) const fn mark_sent(&mut self, now: Time, seq: DeltaSeq) {
        self.sent = seq;
        self.sent_at = now;
    }

    /// Continues after the last delta that the gate has counted.
    pub(crate) fn rewind(&mut self, counted: DeltaSeq) {
        self.sent = counted.min(self.through).max(self.acknowledged);
    }

    /// The time at which deltas that are in flight count as unanswered, if there are any.
    pub(crate) fn next_resend(&self, resend: Duration) -> Option<Time> {
        (self.sent > self.acknowledged).then(|| self.sent_at + resend)
    }

    /// Makes the newest unanswered delta due again. That suffices, because the gate then either
    /// repeats its acknowledgment, or tells where to continue.
    pub(crate) fn resend_if_unanswered(&mut self, now: Time, resend: Duration) {
        let is_unanswered = self.next_resend(resend).is_some_and(|due| now >= due);
        if is_unanswered && self.unsent().next().is_none() {
            self.sent = DeltaSeq(self.sent.0 - 1);
        }
    }

    /// The backpressure level for the number of deltas that wait for a gate.
    pub(crate) fn pressure(&mut self, now: Time) -> Pressure {
        self.gauge.update(now, self.waiting.len() as u64, WAITING_FULL)
    }

    pub(crate) const fn last_pressure(&self) -> Pressure {
        self.gauge.level()
    }

    /// Call this after a link or gate changed, because sent deltas may have been lost.
    pub(crate) fn resend_all(&mut self) {
        self.rewind(DeltaSeq::NONE);
    }
}
