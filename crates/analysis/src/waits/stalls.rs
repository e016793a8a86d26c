//! Counts the time in which the target did not respond as missing load.
//!
//! A *silence* is a period in which nearly all VUs were in overdue waits, and none of them got a
//! response. It is a *stall* unless a long tail explains it. Requests that never get a response
//! also stall the load if they trap many VUs.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{
    IntervalWaits, LONG_WAIT, LoadCause, Shortfall, WaitEnd, WaitKind, WaitSource,
};
use hyperscale_plan::{LoadKind, Workflow};
use hyperscale_results::counts_as_missing;

use super::chance::{KindFilter, Selection};
use super::usual::Usual;
use super::{RunWaits, Slice, WaitEvidence};
use crate::verdict::load::SentLoad;

/// Some VUs are always in their think time, so a silence needs only this share of them.
const SILENT_SHARE: f64 = 0.75;
/// VUs are trapped if this share of them waits for this long without ever getting a response, as
/// when one endpoint is dead.
const TRAPPED_SHARE: f64 = 0.24;
const TRAPPED_MS: u64 = 4_096;
/// This few waits allow no statistics, but are not enough for a long tail either.
const LONE_WAITS_MAX: u64 = 2;
/// A fixed number of iterations with fewer requests per VU has no steady load that could stall.
/// And if each VU has one slow request, the p95 shows that.
const REQUESTS_PER_VU_MIN: u64 = 20;

impl WaitEvidence<'_> {
    pub(super) fn add_stalls(&self, workflow: &Workflow, run: &RunWaits, sent: &mut SentLoad) {
        let stalls = self.join_slices(&run.slices, &run.stalled_time());

        match workflow.load.kind() {
            LoadKind::Looping => {
                for stall in stalls {
                    let amount = sent.account.revoke(stall.cause, stall.amount);
                    sent.shortfalls.push(Shortfall { amount, ..stall });
                }
            }
            // The iterations run later, but the target had fewer VUs than planned.
            LoadKind::Iterations => {
                if let Some(interruptions) = &mut sent.stalls
                    && !run.is_smoke_test(interruptions.vus)
                {
                    interruptions.times.extend(stalls);
                }
            }
            // Arrivals go on during a stall, so it shows as latency, unanswered requests, or dropped
            // iterations. Only what those leave out has to be counted here.
            LoadKind::Arrivals => {
                if !counts_as_missing(self.plan, LoadCause::NoFreeVu) {
                    blame_stalls_for_drops(&stalls, sent);
                }
                self.add_hanging_arrivals(run, sent);
            }
        }
    }

    /// Counts the iterations that were blocked until the end, and the unanswered requests that a
    /// script's own metrics leave out.
    fn add_hanging_arrivals(&self, run: &RunWaits, sent: &mut SentLoad) {
        let longest_response_ms = run.longest_overdue_response_ms();
        let hanging = run.curve(|kind, usual| {
            let is_blocked = kind.source == WaitSource::default();
            let is_ignored = self.plan.policies.records_own_metrics
                && is_stalling(kind, usual)
                && kind.at_least_ms > longest_response_ms;
            kind.end == WaitEnd::Interrupted && (is_blocked || is_ignored)
        });

        for (&Slice { from, to, .. }, hung) in run.slices.iter().zip(hanging) {
            let amount = sent.account.revoke(LoadCause::Stalled, hung.begun.min(sent.account.cut));
            if amount > 0 {
                sent.shortfalls.push(Shortfall { from, to, cause: LoadCause::Stalled, amount });
            }
        }
    }

    /// Joins neighboring slices with stalled VU-seconds into periods.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a positive time")]
    fn join_slices(&self, slices: &[Slice], stalled: &[f64]) -> Vec<Shortfall> {
        let mut stalls: Vec<Shortfall> = Vec::new();
        for (&Slice { from, to, .. }, vu_seconds) in slices.iter().zip(stalled) {
            let amount = (vu_seconds * 1e6) as u64;
            if amount == 0 || to <= self.warmup_end {
                continue;
            }

            match stalls.last_mut() {
                Some(last) if last.to == from => {
                    last.to = to;
                    last.amount += amount;
                }
                _ => stalls.push(Shortfall { from, to, cause: LoadCause::Stalled, amount }),
            }
        }
        stalls
    }
}

/// Changes the cause of the iterations that found no free VU during a stall.
fn blame_stalls_for_drops(stalls: &[Shortfall], sent: &mut SentLoad) {
    for dropped in &mut sent.shortfalls {
        let is_in_stall =
            stalls.iter().any(|stall| stall.from < dropped.to && dropped.from < stall.to);
        if dropped.cause == LoadCause::NoFreeVu && is_in_stall {
            sent.account.reassign(dropped.cause, LoadCause::Stalled, dropped.amount);
            dropped.cause = LoadCause::Stalled;
        }
    }
}

/// Whether waits of this kind can be part of a stall. A short timeout divides a hang into many
/// short waits.
fn is_stalling(kind: &WaitKind, usual: &Usual) -> bool {
    let is_long = Duration::from_millis(kind.at_least_ms) >= LONG_WAIT;
    usual.is_overdue(kind) && (is_long || kind.end == WaitEnd::Unanswered)
}

const fn has_response(kind: &WaitKind) -> bool {
    matches!(kind.end, WaitEnd::Answered | WaitEnd::Failed)
}

impl RunWaits {
    /// Whether the VUs have sent only a few requests each, and none of them was trapped. Such a
    /// test may well try out a short timeout.
    fn is_smoke_test(&self, vus: u64) -> bool {
        let is_trap = |kind: &WaitKind, usual: &Usual| {
            !has_response(kind) && is_stalling(kind, usual) && kind.at_least_ms >= TRAPPED_MS
        };
        self.requests < vus.saturating_mul(REQUESTS_PER_VU_MIN)
            && !self.kinds().any(|(kind, usual)| is_trap(kind, usual))
    }

    fn longest_overdue_response_ms(&self) -> u64 {
        let answered =
            self.kinds().filter(|(kind, usual)| has_response(kind) && usual.is_overdue(kind));
        answered.map(|(kind, _)| kind.at_least_ms).max().unwrap_or(0)
    }

    /// The VU-seconds in each slice that belong to a stall.
    fn stalled_time(&self) -> Vec<f64> {
        let silences = self.silences();
        let longest_response_ms = self.longest_overdue_response_ms();

        // A long tail ends with a response, and does not block a VU outside of any call.
        let is_unanswered = |kind: &WaitKind| match kind.end {
            WaitEnd::Unanswered => true,
            WaitEnd::Interrupted => kind.at_least_ms > longest_response_ms,
            WaitEnd::Answered | WaitEnd::Failed | WaitEnd::FailedAtOnce => false,
        };
        let is_certain =
            |kind: &WaitKind| is_unanswered(kind) || kind.source == WaitSource::default();

        let mut stalled = self
            .troubled_time(&silences, &|kind, usual| is_stalling(kind, usual) && !is_certain(kind));
        let certain = self.curve(|kind, usual| is_stalling(kind, usual) && is_certain(kind));
        for index in silences.into_iter().flatten().collect::<BTreeSet<_>>() {
            stalled[index] += certain[index].vu_seconds;
        }

        let trapped = self.curve(|kind, usual| {
            is_stalling(kind, usual) && is_unanswered(kind) && kind.at_least_ms >= TRAPPED_MS
        });
        for ((stalled, trapped), slice) in stalled.iter_mut().zip(trapped).zip(&self.slices) {
            if trapped.vu_seconds >= TRAPPED_SHARE * slice.vu_seconds {
                *stalled = stalled.max(trapped.vu_seconds);
            }
            *stalled = stalled.min(slice.vu_seconds);
        }
        stalled
    }

    /// The VU-seconds in each slice of the silences that a long tail does not explain.
    fn troubled_time(&self, silences: &[Range<usize>], has_kind: KindFilter<'_>) -> Vec<f64> {
        let silent: BTreeSet<usize> = silences.iter().cloned().flatten().collect();
        // Silences are where waits coincide, so chance must be judged over the whole run.
        let has_slice = &|_| true;
        let from_length = |min_ms: u64| {
            move |kind: &WaitKind, usual: &Usual| {
                has_kind(kind, usual) && kind.at_least_ms >= min_ms
            }
        };

        let fractions = self.troubled_fractions(&Selection { has_kind, has_slice }, |length_ms| {
            let has_kind = &from_length(length_ms);
            if self.is_lone_freeze(has_kind) {
                return 1.0;
            }
            self.fraction_begun_together(&Selection { has_kind, has_slice })
        });

        let mut troubled = vec![0.0; self.slices.len()];
        let mut sudden = BTreeSet::new();
        for (length_ms, fraction) in fractions {
            // A single silence can stand out even if all together look like a tail.
            let found = self.sudden_among(silences, &from_length(length_ms / 2));
            sudden.extend(found.into_iter().flatten());

            let curve =
                self.curve(|kind, usual| has_kind(kind, usual) && kind.at_least_ms == length_ms);
            for &index in &silent {
                let fraction = if sudden.contains(&index) { 1.0 } else { fraction };
                troubled[index] += fraction * curve[index].vu_seconds;
            }
        }
        troubled
    }

    /// Whether the selected waits are too few to be called a tail, and no other VU speaks against a
    /// freeze: either there is none, or they have all ended at once.
    fn is_lone_freeze(&self, has_kind: KindFilter<'_>) -> bool {
        let curve = self.curve(has_kind);
        let count: u64 = curve.iter().map(|waits| waits.begun).sum();
        let ends = || (0..curve.len()).filter(|index| curve[*index].ended > 0);
        let spread = ends().next_back().zip(ends().next()).map_or(0, |(last, first)| last - first);
        count <= LONE_WAITS_MAX && (self.peak_vus() < 1.5 || (count > 1 && spread <= 1))
    }

    /// The slices of each silence, with the time in which VUs got stuck in it.
    fn silences(&self) -> Vec<Range<usize>> {
        let waiting = self.curve(is_stalling);
        let answered = self.curve(|kind, _| has_response(kind));
        let do_most_wait = |index: usize| {
            waiting.get(index).is_some_and(|IntervalWaits { vu_seconds, .. }| {
                *vu_seconds > 0.0 && *vu_seconds >= SILENT_SHARE * self.slices[index].vu_seconds
            })
        };
        let is_quiet: Vec<bool> = (0..self.slices.len())
            .map(|index| do_most_wait(index) && answered[index].ended == 0)
            .collect();

        let mut silences = Vec::new();
        let mut end = 0;
        for run in is_quiet.chunk_by(bool::eq) {
            let start = end;
            end += run.len();
            let length = self.slices[end - 1].to.saturating_sub(self.slices[start].from);

            // A queue that builds up looks silent until its waits are long enough to be reported.
            let may_be_queue = do_most_wait(end + 1) && length < 2 * LONG_WAIT;
            if is_quiet[start] && length >= LONG_WAIT && !may_be_queue {
                silences.push(with_edges(&waiting, start..end));
            }
        }
        silences
    }
}

/// Extends a silence back to where its waits began, and into the slice in which they ended.
fn with_edges(waiting: &[IntervalWaits], silence: Range<usize>) -> Range<usize> {
    let continued = waiting[silence.start].continued;
    let mut onset = silence.start;
    let mut begun = 0;
    while onset > 0 && (begun as f64) < continued {
        onset -= 1;
        begun += waiting[onset].begun;
    }
    onset..(silence.end + 1).min(waiting.len())
}
