//! Finds the periods in which most VUs waited, and tells stalls from a steady long tail.
//!
//! Here, `-` is *free time*, in which a VU is in no overdue wait, and `=` is such a wait:
//!
//! ```text
//!         a long tail                     a stall
//! VU 1    --=====-----=====---=====--     ----------=========--------
//! VU 2    ----=====--=====-------====     ----------=========--------
//! VU 3    ------=====--=====--=====--     -----------========--------
//! ```
//!
//! In both, all VUs wait at some time. But with a long tail, each call has the same chance to be
//! slow, so the waits begin evenly over the free time. In a stall, they begin in a tiny part of it.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{IntervalWaits, LongWaits, WaitKind};

use crate::stalls::overdue::OverdueWaits;

/// A shorter collapse is a hiccup, which a busy generator can cause too.
const COLLAPSE_MIN: Duration = Duration::from_millis(1_500);
/// The throughput has collapsed if at most this fraction of it is left.
const FRACTION_LEFT: f64 = 0.25;
/// A healthy target never leaves calls unanswered, so for those, just over half of the VUs suffice.
const UNANSWERED_SHARE: f64 = 0.51;
/// Even this share suffices if they have waited for [`TRAPPED_MS`], as when one endpoint is dead.
const TRAPPED_SHARE: f64 = 0.24;
const TRAPPED_MS: u64 = 4_096;
/// Waits count as confined to the collapses if this share of them began there.
const CONFINED_SHARE: f64 = 0.9;
/// A cluster of waits is a stall if a long tail would cause it with less than this probability.
const CHANCE_MAX: f64 = 1e-4;
/// If a single VU waits long more often than this, that is taken for a long tail.
const LONE_WAITS_MAX: usize = 2;

/// A short range of test time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slice {
    pub(super) from: Duration,
    pub(super) to: Duration,
    /// The time for which all VUs together ran.
    pub(super) vu_seconds: f64,
}

impl Slice {
    fn seconds(self) -> f64 {
        self.to.saturating_sub(self.from).as_secs_f64()
    }
}

/// The run of a workflow, with one slice for each interval of its [`LongWaits`].
pub(super) struct Timeline {
    pub(super) slices: Vec<Slice>,
    pub(super) requests: u64,
}

impl Timeline {
    pub(super) fn peak_vus(&self) -> f64 {
        peak_vus(&self.slices)
    }

    /// The VU-seconds in each slice that belong to a stall.
    pub(super) fn stalled_time(&self, waits: &LongWaits, overdue: &OverdueWaits<'_>) -> Vec<f64> {
        let mut stalled = vec![0.0; self.slices.len()];

        for (share, min_ms) in [(UNANSWERED_SHARE, 0), (TRAPPED_SHARE, TRAPPED_MS)] {
            let curve =
                self.curve(waits, |kind| overdue.is_unanswered(kind) && kind.at_least_ms >= min_ms);
            for collapse in curve.collapses(share) {
                curve.copy_waiting_time(collapse, &mut stalled);
            }
        }

        // A tail of short waits could hide a long stall, so each length is examined without the
        // shorter ones.
        let from_length =
            |min_ms| self.curve(waits, |kind| overdue.contains(kind) && kind.at_least_ms >= min_ms);
        for length_ms in overdue.lengths_ms() {
            let curve = from_length(length_ms);
            let mut collapses = curve.collapses(1.0 - FRACTION_LEFT);
            collapses.retain(|collapse| curve.has_lost_throughput(collapse.clone()));

            // Every tail has its longest waits, which are unusual only if nothing comes close.
            let are_confined = from_length(length_ms / 2).is_confined_to(&collapses);
            for collapse in collapses {
                if are_confined || curve.is_unlikely_cluster(collapse.clone()) {
                    curve.copy_waiting_time(collapse, &mut stalled);
                }
            }
        }
        stalled
    }

    fn curve(&self, waits: &LongWaits, is_selected: impl Fn(&WaitKind) -> bool) -> Curve<'_> {
        let waits = waits.over_time(is_selected).zip(&self.slices).map(|(waits, slice)| {
            // VUs may wait beyond the end of their load, or while it is missing for another cause.
            IntervalWaits { vu_seconds: waits.vu_seconds.clamp(0.0, slice.vu_seconds), ..waits }
        });
        Curve { timeline: self, waits: waits.collect() }
    }
}

fn peak_vus(slices: &[Slice]) -> f64 {
    let running = slices.iter().filter(|slice| slice.from < slice.to);
    running.map(|slice| slice.vu_seconds / slice.seconds()).fold(0.0, f64::max)
}

/// A selection of waits in each slice of a timeline.
struct Curve<'a> {
    timeline: &'a Timeline,
    waits: Vec<IntervalWaits>,
}

/// The sums over some slices of a [`Curve`].
#[derive(Default)]
struct Sums {
    /// The time in which any VU ran.
    seconds: f64,
    free_vu_seconds: f64,
    waits_begun: f64,
}

impl Curve<'_> {
    /// The ranges of slices in which at least `share` of the VUs waited. Each includes the slices
    /// before it in which those VUs got stuck.
    fn collapses(&self, share: f64) -> Vec<Range<usize>> {
        let slices = &self.timeline.slices;
        let is_collapsed: Vec<bool> = std::iter::zip(&self.waits, slices)
            .map(|(waits, slice)| {
                waits.vu_seconds > 0.0 && waits.vu_seconds >= share * slice.vu_seconds
            })
            .collect();

        let mut collapses: Vec<Range<usize>> = Vec::new();
        let mut end = 0;
        for run in is_collapsed.chunk_by(bool::eq) {
            let start = end;
            end += run.len();

            let length = slices[end - 1].to.saturating_sub(slices[start].from);
            if is_collapsed[start] && length >= COLLAPSE_MIN {
                let earliest = collapses.last().map_or(0, |previous| previous.end);
                collapses.push(self.onset(start, earliest)..end);
            }
        }
        collapses
    }

    /// Goes back from a slice until as many waits have begun as continue in it.
    fn onset(&self, slice: usize, earliest: usize) -> usize {
        let continued = self.waits[slice].continued;
        let mut onset = slice;
        let mut begun = 0;
        while onset > earliest && (begun as f64) < continued {
            onset -= 1;
            begun += self.waits[onset].begun;
        }
        onset
    }

    /// Whether far fewer calls ended than at other times. If VUs merely queue up at a saturated
    /// target, they all wait long too, but it answers as many calls as before.
    fn has_lost_throughput(&self, collapse: Range<usize>) -> bool {
        let all = self.sums(0..self.waits.len());
        let inside = self.sums(collapse.clone());

        // The last wait of each VU lasts until the end of the collapse.
        let ended_inside =
            (inside.waits_begun - peak_vus(&self.timeline.slices[collapse])).max(0.0);
        let ended_outside = (self.timeline.requests as f64 - ended_inside).max(0.0);
        let seconds_outside = all.seconds - inside.seconds;
        ended_inside * seconds_outside <= FRACTION_LEFT * ended_outside * inside.seconds
    }

    /// Whether the waits occur only in these collapses, although VUs were mostly free elsewhere.
    fn is_confined_to(&self, collapses: &[Range<usize>]) -> bool {
        let all = self.sums(0..self.waits.len());
        let inside = self.sums(collapses.iter().cloned().flatten());

        let count = collapses.len();
        let are_lone_waits = inside.waits_begun < 2.0 * count as f64;
        let has_calm_periods = all.seconds - inside.seconds >= count as f64;
        inside.waits_begun >= CONFINED_SHARE * all.waits_begun
            && inside.free_vu_seconds <= FRACTION_LEFT * all.free_vu_seconds
            && has_calm_periods
            && !(are_lone_waits && count > LONE_WAITS_MAX)
    }

    /// Whether far more waits began in a collapse than its share of the free time explains.
    fn is_unlikely_cluster(&self, collapse: Range<usize>) -> bool {
        let all = self.sums(0..self.waits.len());
        let inside = self.sums(collapse);

        // Some wait has to be the first, so it is left out.
        let others = all.waits_begun - 1.0;
        let observed = (inside.waits_begun - 1.0) / others;
        let expected = inside.free_vu_seconds / all.free_vu_seconds;
        observed > 2.0 * expected && chance_of_share(observed, expected, others) < CHANCE_MAX
    }

    fn sums(&self, indices: impl Iterator<Item = usize>) -> Sums {
        let mut sums = Sums::default();
        for index in indices {
            let slice = self.timeline.slices[index];
            if slice.vu_seconds > 0.0 {
                sums.seconds += slice.seconds();
                sums.free_vu_seconds += slice.vu_seconds - self.waits[index].vu_seconds;
                sums.waits_begun += self.waits[index].begun as f64;
            }
        }
        sums
    }

    fn copy_waiting_time(&self, collapse: Range<usize>, stalled: &mut [f64]) {
        for index in collapse {
            stalled[index] = stalled[index].max(self.waits[index].vu_seconds);
        }
    }
}

/// An upper bound (Chernoff's) of the probability that at least the share `observed` of `trials`
/// succeed, if each does so with the lower probability `expected`.
fn chance_of_share(observed: f64, expected: f64, trials: f64) -> f64 {
    let successes = (expected / observed).powf(observed);
    let failures = ((1.0 - expected) / (1.0 - observed)).powf(1.0 - observed);
    (successes * failures).powf(trials)
}
