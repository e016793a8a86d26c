//! Metrics that have not been acknowledged yet.
//!
//! Metrics that have been sent never change, because the receiver may have counted them. Later
//! windows are merged into the next unsent ones. During slow connections and long silences, a delta
//! therefore covers more time, but nothing is lost.

use std::collections::VecDeque;
use std::time::Duration;

use hyperscale_metrics::{Delta, Figures, LoadCounts, SparseHistogram, Values, WindowFigures};
use hyperscale_model::{AttemptId, DeltaSeq, Time};

/// Metrics with more histogram buckets than this are split into several deltas, each far below the
/// frame size.
const BUCKETS_MAX: usize = 60_000;
/// Maximum number of unacknowledged deltas in flight.
const BURST: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    waiting: VecDeque<Entry>,
    last: DeltaSeq,
}

#[derive(Debug)]
struct Entry {
    delta: Delta,
    /// Maximum number of windows that are merged into it.
    span_max: u32,
    is_sealed: bool,
    sent_at: Option<Time>,
}

impl Outbox {
    /// Adds a window, and after it each piece of its screenshots.
    pub(crate) fn push(
        &mut self,
        attempt: AttemptId,
        window: u64,
        mut figures: WindowFigures,
        span_max: u32,
    ) {
        let pieces = std::mem::take(&mut figures.screenshots);
        self.push_metrics(attempt, window, figures, span_max);
        for piece in pieces {
            self.seal();
            self.last = self.last.next();
            // Older nodes drop the piece. With counts, what is left changes no account.
            let (screenshots, load) = (vec![piece], Some(LoadCounts::default()));
            let figures = WindowFigures { screenshots, load, ..WindowFigures::default() };
            let delta = Delta { attempt, seq: self.last, window, span: 1, figures };
            self.waiting.push_back(Entry {
                delta,
                span_max: u32::MAX,
                is_sealed: true,
                sent_at: None,
            });
        }
    }

    /// Merges metrics into the newest delta if that is unsent and has room.
    fn push_metrics(
        &mut self,
        attempt: AttemptId,
        window: u64,
        figures: WindowFigures,
        span_max: u32,
    ) {
        if let Some(newest) = self.waiting.back_mut()
            && newest.has_room(window, span_max)
        {
            newest.delta.span = span_to(newest.delta.window, window);
            newest.delta.figures.join(figures, false);
            newest.span_max = span_max;
            newest.is_sealed = newest.delta.span >= span_max;
            return;
        }
        self.seal();
        for figures in split(figures) {
            self.last = self.last.next();
            let delta = Delta { attempt, seq: self.last, window, span: 1, figures };
            self.waiting.push_back(Entry {
                delta,
                span_max,
                is_sealed: span_max <= 1,
                sent_at: None,
            });
        }
    }

    /// Closes the newest delta for merging, so that it can be sent.
    pub(crate) fn seal(&mut self) {
        if let Some(newest) = self.waiting.back_mut() {
            newest.is_sealed = true;
        }
    }

    /// The deltas to send now, oldest first.
    pub(crate) fn due(&mut self, now: Time, resend: Duration) -> Vec<Delta> {
        self.waiting
            .iter_mut()
            .take(BURST)
            .filter(|entry| entry.is_sealed)
            .filter(|entry| entry.sent_at.is_none_or(|sent| now >= sent + resend))
            .map(|entry| {
                entry.sent_at = Some(now);
                entry.delta.clone()
            })
            .collect()
    }

    pub(crate) fn next_resend(&self, resend: Duration) -> Option<Time> {
        self.waiting
            .iter()
            .take(BURST)
            .filter(|entry| entry.is_sealed)
            .map(|entry| entry.sent_at.map_or(Time::ZERO, |sent| sent + resend))
            .min()
    }

    pub(crate) fn resend_all(&mut self) {
        self.waiting.iter_mut().for_each(|entry| entry.sent_at = None);
    }

    /// Drops the deltas that the gate has durably counted.
    pub(crate) fn acknowledge(&mut self, through: DeltaSeq) {
        while self.waiting.front().is_some_and(|entry| entry.delta.seq <= through) {
            self.waiting.pop_front();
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
        self.waiting.iter().map(|entry| entry.delta.figures.figures.requests()).sum()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.waiting.iter().map(|entry| size(&entry.delta.figures) * 8 + 256).sum()
    }
}

impl Entry {
    fn has_room(&self, window: u64, span_max: u32) -> bool {
        let is_open = !self.is_sealed || (self.sent_at.is_none() && span_max > self.span_max);
        is_open && self.sent_at.is_none() && span_to(self.delta.window, window) <= span_max
    }
}

fn span_to(first: u64, last: u64) -> u32 {
    u32::try_from(last.saturating_sub(first)).unwrap_or(u32::MAX).saturating_add(1)
}

fn size(window: &WindowFigures) -> usize {
    let elsewhere = window.due_elsewhere.iter().map(|(_, part)| buckets(part) + 32);
    buckets(&window.figures) + elsewhere.sum::<usize>()
}

fn buckets(figures: &Figures<SparseHistogram>) -> usize {
    let parts = figures.parts.iter().map(|(_, part)| part);
    let of_steps = figures.steps.iter().map(|(_, step)| step).chain(parts).map(|step| {
        let of = |histogram: &SparseHistogram| histogram.buckets().len();
        let (a, b) = (of(&step.latency) + of(&step.service_time), of(&step.first_byte));
        let cut: usize = step.cut.iter().map(|(_, ages)| of(ages)).sum();
        a + b + cut + of(&step.connect) + of(&step.tls) + 32 + 8 * step.spent.server.len()
    });
    let of_series = figures.series.iter().map(|(_, values)| match values {
        Values::Distribution(histogram) => histogram.buckets().len() + 16,
        Values::Counter(_) | Values::Gauge(_) | Values::Rate { .. } => 16,
    });
    of_steps.sum::<usize>()
        + of_series.sum::<usize>()
        + figures.lag.buckets().len()
        + figures.checks.len()
}

fn halve<T>(all: &mut Vec<T>) -> Vec<T> {
    all.split_off(all.len().div_ceil(2))
}

fn second_half(all: &mut Figures<SparseHistogram>) -> Figures<SparseHistogram> {
    let (steps, parts, series) =
        (halve(&mut all.steps), halve(&mut all.parts), halve(&mut all.series));
    Figures { steps, parts, series, ..Figures::default() }
}

/// Splits metrics that are too large for one frame. Totals that belong to no step or series stay in
/// the first piece.
fn split(mut figures: WindowFigures) -> Vec<WindowFigures> {
    if size(&figures) <= BUCKETS_MAX {
        return vec![figures];
    }
    let mut due_elsewhere = match &mut figures.due_elsewhere[..] {
        [(window, only)] => vec![(*window, second_half(only))],
        _ => halve(&mut figures.due_elsewhere),
    };
    due_elsewhere.retain(|(_, part)| *part != Figures::default());
    let half = second_half(&mut figures.figures);
    if half == Figures::default() && due_elsewhere.is_empty() {
        return vec![figures];
    }
    let rest = WindowFigures {
        figures: half,
        due_elsewhere,
        load: figures.load.as_ref().map(|_| LoadCounts::default()),
        ..WindowFigures::default()
    };
    let mut all = split(figures);
    all.extend(split(rest));
    all
}
