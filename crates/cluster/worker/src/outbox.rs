//! Metrics that have not been acknowledged yet.
//!
//! Metrics that have been sent never change, because the receiver may have counted them. Later
//! windows are merged into the next unsent ones. During slow connections and long silences, a delta
//! therefore covers more time, but nothing is lost.
//!
//! ```text
//! open for merging ─► sealed ─► sent, and resent after a silence ─► acknowledged and removed
//! ```
//!
//! A *window* holds the metrics of one interval. A *delta* is a numbered message with one or more
//! windows.

use std::collections::VecDeque;
use std::time::Duration;

use hyperscale_metrics::{
    Delta, LoadCounts, OldBuildStats, SparseHistogram, Stats, Values, WindowStats,
};
use hyperscale_model::{AttemptId, DeltaSeq, Time};

use crate::resend::ResendTimer;

/// Metrics with more histogram buckets than this are split into several deltas, each far below the
/// frame size.
const BUCKETS_MAX: usize = 60_000;
/// Maximum number of unacknowledged deltas in flight.
const IN_FLIGHT_MAX: usize = 64;

// Sizes are estimated in histogram buckets. These are allowances for the fields besides histograms.
const BUCKETS_PER_STEP: usize = 32;
const BUCKETS_PER_SERIES: usize = 16;
const BUCKETS_PER_SERVER_TIMING: usize = 8;
const BUCKETS_PER_OTHER_WINDOW: usize = 32;
const BYTES_PER_BUCKET: usize = 8;
/// An encoded bucket is smaller than one in memory, whereas text keeps its size.
const TEXT_BYTES_PER_BUCKET: usize = 4;
const BYTES_PER_DELTA: usize = 256;
const BYTES_PER_ROW_BATCH: usize = 256;

/// The unacknowledged deltas of one attempt.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// Ordered by sequence number.
    waiting: VecDeque<Entry>,
    /// The highest sequence number so far.
    last: DeltaSeq,
    timer: ResendTimer,
}

#[derive(Debug)]
struct Entry {
    delta: Delta,
    /// Maximum number of windows that are merged into it.
    span_max: u32,
    /// Whether it is ready to be sent.
    is_sealed: bool,
    /// Whether it was sent on the current link to the current leader.
    is_sent: bool,
}

impl Outbox {
    /// Adds a window, and after it each piece of its screenshots as a separate delta. `span_max` is
    /// the number of windows that one delta may cover at the current backpressure.
    pub(crate) fn push(
        &mut self,
        attempt: AttemptId,
        window: u64,
        mut stats: WindowStats,
        span_max: u32,
    ) {
        let pieces = std::mem::take(&mut stats.screenshots);
        self.push_metrics(attempt, window, stats, span_max);

        for piece in pieces {
            self.seal();
            // The counts of load are explicit zeros, because missing counts mean unknown load.
            let stats = WindowStats {
                screenshots: vec![piece],
                load: Some(LoadCounts::default()),
                ..WindowStats::default()
            };
            let delta = self.next_delta(attempt, window, stats);
            self.waiting.push_back(Entry {
                delta,
                // No limit exceeds this one, so `has_room` never reopens the delta.
                span_max: u32::MAX,
                is_sealed: true,
                is_sent: false,
            });
        }
    }

    /// Merges metrics into the newest delta if that is unsent and has room, or adds new deltas.
    fn push_metrics(&mut self, attempt: AttemptId, window: u64, stats: WindowStats, span_max: u32) {
        if let Some(newest) = self.waiting.back_mut()
            && newest.has_room(window, span_max)
        {
            newest.delta.span = span_to(newest.delta.window, window);
            newest.delta.stats.join(stats, false);
            newest.span_max = span_max;
            newest.is_sealed = false;
            if newest.delta.span >= span_max {
                self.seal();
            }
            return;
        }

        for piece in split(stats) {
            // Only the newest delta is ever sealed later, so no other may stay open.
            self.seal();
            let delta = self.next_delta(attempt, window, piece);
            self.waiting.push_back(Entry {
                delta,
                span_max,
                is_sealed: span_max <= 1,
                is_sent: false,
            });
        }
    }

    /// Creates a delta for one window, with the next sequence number.
    fn next_delta(&mut self, attempt: AttemptId, window: u64, stats: WindowStats) -> Delta {
        self.last = self.last.next();
        Delta { attempt, seq: self.last, window, span: 1, stats }
    }

    /// Closes the newest delta for merging, so that it can be sent.
    ///
    /// If merging has made the delta too large, it is split, which adds sequence numbers. Splitting
    /// it earlier would defeat the merging that limits the memory of a full outbox.
    pub(crate) fn seal(&mut self) {
        let Some(newest) = self.waiting.back_mut().filter(|newest| !newest.is_sealed) else {
            return;
        };
        newest.is_sealed = true;

        let Delta { attempt, window, span, .. } = newest.delta;
        let span_max = newest.span_max;
        let mut pieces = split(std::mem::take(&mut newest.delta.stats));
        newest.delta.stats = pieces.remove(0);

        for piece in pieces {
            let delta = Delta { span, ..self.next_delta(attempt, window, piece) };
            self.waiting.push_back(Entry { delta, span_max, is_sealed: true, is_sent: false });
        }
    }

    /// Returns the deltas to send now, oldest first, and marks them as sent. These are the new ones,
    /// and the oldest ones if no acknowledgment has made progress for the time `resend`.
    pub(crate) fn due(&mut self, now: Time, resend: Duration) -> Vec<Delta> {
        let Some(oldest) = self.waiting.front().map(|entry| entry.delta.seq) else {
            return Vec::new();
        };
        let is_overdue = self.timer.deadline(resend).is_some_and(|deadline| now >= deadline);
        let repeat_below = if is_overdue { self.timer.expire(now, oldest) } else { oldest };

        let mut deltas = Vec::new();
        for entry in self.waiting.iter_mut().take(IN_FLIGHT_MAX) {
            if entry.is_sealed && (!entry.is_sent || entry.delta.seq < repeat_below) {
                entry.is_sent = true;
                // No backpressure may reopen the delta, even after `resend_all`.
                entry.span_max = u32::MAX;
                self.timer.on_sent(now);
                deltas.push(entry.delta.clone());
            }
        }
        deltas
    }

    /// The time at which a delta must next be sent. `Time::ZERO` means immediately.
    pub(crate) fn next_resend(&self, resend: Duration) -> Option<Time> {
        let mut sendable = self.waiting.iter().take(IN_FLIGHT_MAX);
        if sendable.any(|entry| entry.is_sealed && !entry.is_sent) {
            return Some(Time::ZERO);
        }
        self.timer.deadline(resend)
    }

    pub(crate) fn resend_all(&mut self) {
        self.timer = ResendTimer::default();
        for entry in &mut self.waiting {
            entry.is_sent = false;
        }
    }

    /// Drops the deltas that the gate has durably counted.
    pub(crate) fn acknowledge(&mut self, now: Time, through: DeltaSeq) {
        let counted = self.waiting.partition_point(|entry| entry.delta.seq <= through);
        if counted > 0 {
            self.waiting.drain(..counted);
            self.timer.on_progress(now, self.waiting.front().is_some_and(|entry| entry.is_sent));
        }
    }

    pub(crate) const fn last(&self) -> DeltaSeq {
        self.last
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Number of requests in the unacknowledged deltas.
    pub(crate) fn requests(&self) -> u64 {
        self.waiting.iter().map(|entry| entry.delta.stats.stats.requests()).sum()
    }

    /// Approximate size of all deltas.
    pub(crate) fn bytes(&self) -> usize {
        self.waiting
            .iter()
            .map(|entry| window_buckets(&entry.delta.stats) * BYTES_PER_BUCKET + BYTES_PER_DELTA)
            .sum()
    }
}

impl Entry {
    /// Whether `window` can be merged into this delta.
    fn has_room(&self, window: u64, span_max: u32) -> bool {
        // Higher backpressure reopens a delta that was sealed under a lower limit.
        let is_open = !self.is_sealed || span_max > self.span_max;
        is_open && !self.is_sent && span_to(self.delta.window, window) <= span_max
    }
}

/// Number of windows from `first` to `last`, including both.
fn span_to(first: u64, last: u64) -> u32 {
    u32::try_from(last.saturating_sub(first)).unwrap_or(u32::MAX).saturating_add(1)
}

/// Estimated size of a window, including the requests that were due in other windows.
fn window_buckets(window: &WindowStats) -> usize {
    let other_windows: usize = window
        .due_elsewhere
        .iter()
        .map(|(_, stats)| stats_buckets(stats) + BUCKETS_PER_OTHER_WINDOW)
        .sum();
    let errors = window.errors.estimated_bytes() / TEXT_BYTES_PER_BUCKET;
    let row_bytes: usize =
        window.saved_rows.iter().map(|batch| batch.lines.len() + BYTES_PER_ROW_BATCH).sum();
    stats_buckets(&window.stats) + other_windows + errors + row_bytes / TEXT_BYTES_PER_BUCKET
}

fn stats_buckets(stats: &Stats<SparseHistogram>) -> usize {
    let old_build = stats.old_build.as_ref().map_or(0, |old| stats_buckets(&old.stats));
    let mut total = stats.lag.buckets().len() + stats.checks.len() + old_build;

    let steps = stats.steps.iter().map(|(_, step)| step);
    let parts = stats.parts.iter().map(|(_, part)| part);
    for step in steps.chain(parts) {
        let timings =
            [&step.latency, &step.service_time, &step.first_byte, &step.connect, &step.tls];
        let interrupted = step.cut.iter().map(|(_, ages)| ages);
        for histogram in
            timings.into_iter().chain(interrupted).chain(step.failed_latency.as_deref())
        {
            total += histogram.buckets().len();
        }
        total += BUCKETS_PER_STEP + BUCKETS_PER_SERVER_TIMING * step.spent.server.len();
    }

    for (_, values) in &stats.series {
        total += match values {
            Values::Distribution(histogram) => histogram.buckets().len() + BUCKETS_PER_SERIES,
            Values::Counter(_) | Values::Gauge(_) | Values::Rate { .. } => BUCKETS_PER_SERIES,
        };
    }
    total
}

/// Removes the second half of a list and returns it. A single element stays.
fn split_off_half<T>(list: &mut Vec<T>) -> Vec<T> {
    list.split_off(list.len().div_ceil(2))
}

/// Removes half of the steps, parts, and series, and returns them.
fn split_off_stats(stats: &mut Stats<SparseHistogram>) -> Stats<SparseHistogram> {
    let old_half = stats.old_build.as_mut().map(|old| split_off_stats(&mut old.stats));
    let old_half = old_half.filter(|half| *half != Stats::default());
    Stats {
        old_build: old_half.map(|stats| Box::new(OldBuildStats { stats, abort: None })),
        steps: split_off_half(&mut stats.steps),
        parts: split_off_half(&mut stats.parts),
        series: split_off_half(&mut stats.series),
        ..Stats::default()
    }
}

/// Splits metrics that are too large for one frame. Totals that belong to no step or series stay in
/// the first piece.
fn split(mut stats: WindowStats) -> Vec<WindowStats> {
    if window_buckets(&stats) <= BUCKETS_MAX {
        return vec![stats];
    }

    // Requests that were due in other windows are divided by window, or by step if there is only
    // one such window.
    let mut due_elsewhere = match &mut stats.due_elsewhere[..] {
        [(window, only)] => vec![(*window, split_off_stats(only))],
        _ => split_off_half(&mut stats.due_elsewhere),
    };
    due_elsewhere.retain(|(_, part)| *part != Stats::default());

    let half = split_off_stats(&mut stats.stats);
    let errors = stats.errors.split_off_half();
    let saved_rows = split_off_half(&mut stats.saved_rows);
    if half == Stats::default()
        && due_elsewhere.is_empty()
        && errors.is_empty()
        && saved_rows.is_empty()
    {
        return vec![stats]; // A single step or series cannot be divided.
    }
    let rest = WindowStats {
        stats: half,
        errors,
        saved_rows,
        due_elsewhere,
        // The counts of planned and actual load stay in the first piece. The others carry zeros,
        // because `None` would mean that the worker does not report these counts.
        load: stats.load.as_ref().map(|_| LoadCounts::default()),
        ..WindowStats::default()
    };

    let mut pieces = split(stats);
    pieces.extend(split(rest));
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_pieces_of_a_large_window_are_sent_under_backpressure() {
        let mut window = WindowStats::default();
        let step_count = u16::try_from(3 * BUCKETS_MAX / BUCKETS_PER_STEP).unwrap();
        window.stats.steps = (0..step_count)
            .map(|index| (hyperscale_metrics::StepIndex(index), Default::default()))
            .collect();
        let mut outbox = Outbox::default();

        outbox.push(crate::tests::attempt(1), 0, window, 4);
        outbox.seal();

        let sent = outbox.due(Time::ZERO, Duration::from_secs(2));
        let sent_steps: usize = sent.iter().map(|delta| delta.stats.stats.steps.len()).sum();
        assert!(outbox.last() > DeltaSeq(1), "the window was split");
        assert_eq!(sent_steps, usize::from(step_count));
    }

    #[test]
    fn a_delta_that_waits_to_be_resent_does_not_change() {
        let attempt = crate::tests::attempt(1);
        let mut outbox = Outbox::default();
        outbox.push(attempt, 0, WindowStats::default(), 1);
        let first = outbox.due(Time::ZERO, Duration::from_secs(2));

        outbox.resend_all();
        outbox.push(attempt, 1, WindowStats::default(), 2);

        assert_eq!(outbox.due(Time::ZERO, Duration::from_secs(2)), first);
    }

    #[test]
    fn merged_windows_are_sent_in_deltas_that_fit_into_a_frame() {
        const STEPS_PER_WINDOW: u16 = 1_000;
        const WINDOWS: u16 = 20;

        // The delta is sealed by reaching its span, or else by the end of the attempt.
        for span_max in [u32::from(WINDOWS), u32::MAX] {
            let mut outbox = Outbox::default();
            for number in 0..WINDOWS {
                let mut window = WindowStats::default();
                window.stats.steps = (number * STEPS_PER_WINDOW..(number + 1) * STEPS_PER_WINDOW)
                    .map(|index| (hyperscale_metrics::StepIndex(index), Default::default()))
                    .collect();
                outbox.push(crate::tests::attempt(1), number.into(), window, span_max);
            }
            if span_max == u32::MAX {
                outbox.seal();
            }

            let sent = outbox.due(Time::ZERO, Duration::from_secs(2));

            let sent_steps: usize = sent.iter().map(|delta| delta.stats.stats.steps.len()).sum();
            assert_eq!(sent_steps, usize::from(WINDOWS * STEPS_PER_WINDOW));
            assert_eq!(sent.last().unwrap().seq, outbox.last());
            for (delta, seq) in sent.into_iter().zip(1..) {
                assert_eq!(
                    (delta.seq, delta.window, delta.span),
                    (DeltaSeq(seq), 0, WINDOWS.into())
                );
                let message = hyperscale_wire::Message::Delta(Box::new(delta));
                hyperscale_wire::encode_message(&message).unwrap();
            }
        }
    }

    #[test]
    fn many_saved_rows_are_split_into_frames_in_their_order() {
        use hyperscale_metrics::{RowBatch, RowDestination};

        let rows: Vec<String> = (0..3_000).map(|number| format!("{number:1000}\n")).collect();
        let mut window = WindowStats::default();
        for row in &rows {
            let batch = RowBatch { lines: row.clone(), ..RowBatch::new(RowDestination::Failures) };
            batch.add_to(&mut window.saved_rows);
        }

        let pieces = split(window);

        for piece in &pieces {
            assert!(hyperscale_wire::encode_value(piece).unwrap().len() < 256 << 10);
        }
        let batches = pieces.iter().flat_map(|piece| &piece.saved_rows);
        let sent: String = batches.map(|batch| batch.lines.as_str()).collect();
        assert_eq!(sent, rows.concat());
    }
}
