//! Tells trouble from a long tail.
//!
//! Here, `-` is an ordinary request, and `=` is a long wait:
//!
//! ```text
//!         a long tail                a freeze                  a dead backend
//! VU 1    --=====-------=====---     --------=======------     ---------------------
//! VU 2    -----=====------------     --------=======------     ------=====-=====-===
//! VU 3    ----------=====--=====     --------=======------     ---------------------
//! ```
//!
//! All three can cost the same time. But with a long tail, each request has the same chance to be
//! slow, so we know how many waits follow a similar one by chance. If far more do, the surplus
//! shows which fraction of the waits is due to trouble.

use std::collections::{BTreeMap, BTreeSet};
use std::f64::consts::TAU;
use std::ops::Range;

use hyperscale_metrics::{Neighbors, Severity, WaitKind};

use super::RunWaits;
use super::usual::Usual;

/// Neighbors count only if a long tail would cause as many with less than this probability. A lower
/// value would miss most freezes of two VUs, and a higher one would doubt over 1% of healthy tests.
const CHANCE_MAX: f64 = 0.03;
/// They must also be this many times as frequent as expected. No real tail is exactly independent,
/// which a long test would always detect.
const SURPLUS_FACTOR: f64 = 2.0;

/// The number of waits that had one kind of neighbor, and the number that chance would give.
#[derive(Debug, Clone, Copy, Default)]
struct Coincidences {
    observed: f64,
    expected: f64,
}

impl Coincidences {
    fn add(&mut self, observed: u64, waits: u64, chance: f64) {
        self.observed += observed as f64;
        self.expected += waits as f64 * chance.min(1.0);
    }

    /// The probability that chance gives as many, or 1 if they are not far more than expected.
    fn chance(self) -> f64 {
        let Self { observed, expected } = self;
        if observed <= SURPLUS_FACTOR * expected {
            return 1.0;
        }

        // This is the Poisson probability, with Stirling's formula for the factorial.
        let exponent = observed * (expected / observed).ln() + observed - expected;
        exponent.exp() / (TAU * observed).sqrt()
    }

    /// Whether they show trouble, given the fraction of all waits that they involve. The other waits
    /// prove that the target has a tail, so the more of those there are, the more evidence it takes.
    fn are_significant(self, fraction: f64) -> bool {
        self.chance() < CHANCE_MAX * fraction * fraction
    }

    /// The fraction of `waits` that chance does not explain.
    fn unexplained_fraction(self, waits: u64) -> f64 {
        // Each coincidence involves two waits, but only the later one has counted it.
        let fraction = (2.0 * (self.observed - self.expected) / waits as f64).clamp(0.0, 1.0);
        if self.are_significant(fraction) { fraction } else { 0.0 }
    }
}

pub(super) type KindFilter<'a> = &'a dyn Fn(&WaitKind, &Usual) -> bool;

/// The selected waits that began in some slices.
pub(super) struct Selection<'a> {
    pub(super) has_kind: KindFilter<'a>,
    pub(super) has_slice: &'a dyn Fn(usize) -> bool,
}

impl RunWaits {
    /// For each length of the selected waits, the fraction that is due to trouble.
    ///
    /// A tail of short waits could hide a long freeze, so each length is also examined without the
    /// much shorter ones. `further_evidence` can raise the fraction of the waits from a length on.
    pub(super) fn troubled_fractions(
        &self,
        selection: &Selection<'_>,
        further_evidence: impl Fn(u64) -> f64,
    ) -> BTreeMap<u64, f64> {
        let selected: Vec<_> =
            self.kinds().filter(|(kind, usual)| (selection.has_kind)(kind, usual)).collect();
        let lengths: BTreeSet<u64> = selected.iter().map(|(kind, _)| kind.at_least_ms).collect();
        let totals = self.totals();
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
        let nearby_requests = Neighbors::nearby_requests(self.peak_vus().round() as u32);

        // Most requests are sent while VUs are free, so this is the highest rate of responses.
        let free_seconds: f64 = self.free_vu_seconds(&|_, _| true).iter().sum();
        let rate = self.peak_vus() * self.requests as f64 / free_seconds.max(f64::MIN_POSITIVE);
        let responses_together = (rate * Neighbors::TOGETHER.as_secs_f64()).min(1.0);

        let mut fractions = BTreeMap::new();
        let mut highest: f64 = 0.0;
        for length_ms in lengths {
            // The lengths of one tail can lie on both sides of a power of two.
            let from_ms = length_ms / 2;
            let mut waits = 0;
            let [mut in_vu, mut nearby, mut together] = [Coincidences::default(); 3];
            for (kind, usual) in selected.iter().filter(|(kind, _)| kind.at_least_ms >= from_ms) {
                let (begun, neighbors) = self.waits.begun(kind, selection.has_slice);
                let chances = self.chances(&totals, kind, usual, nearby_requests);

                waits += begun;
                in_vu.add(neighbors.in_vu, begun, chances.in_vu);
                nearby.add(neighbors.nearby, begun, chances.nearby);
                together.add(neighbors.together, begun, chances.previous * responses_together);
            }

            let found = [in_vu, nearby, together].map(|found| found.unexplained_fraction(waits));
            highest = found.into_iter().fold(highest.max(further_evidence(from_ms)), f64::max);
            fractions.insert(length_ms, highest);
        }
        fractions
    }

    /// The fraction of the selected waits that began right after another one, more often than chance
    /// explains. Unlike [`Neighbors`], this also sees waits on different cores.
    pub(super) fn fraction_begun_together(&self, selection: &Selection<'_>) -> f64 {
        let curve = self.curve(selection.has_kind);
        let others = curve.iter().map(|waits| waits.begun).sum::<u64>().saturating_sub(1);
        let free = self.free_vu_seconds(selection.has_kind);
        let all_free: f64 = free.iter().sum();

        // By chance, waits begin evenly over the free time. So the expected number follows from the
        // free time that lies right after a beginning.
        let mut waits = 0;
        let mut coincidences = Coincidences::default();
        for index in (0..curve.len()).filter(|index| (selection.has_slice)(*index)) {
            let begun = curve[index].begun;
            let just_before = index.checked_sub(1).map_or(0, |previous| curve[previous].begun);
            if begun + just_before > 0 {
                let followers = begun.min(begun + just_before - 1);
                coincidences.add(followers, others, free[index] / all_free);
            }
            waits += begun;
        }
        coincidences.unexplained_fraction(waits)
    }

    /// The fraction of the selected waits that began in sudden bursts, each of which has struck a VU
    /// at most once. Such waits need not end in a row, so they may have no neighbors.
    pub(super) fn fraction_in_bursts(&self, selection: &Selection<'_>) -> f64 {
        let curve = self.curve(selection.has_kind);
        let begun_in = |slices: Range<usize>| -> f64 {
            let selected = slices.filter(|index| (selection.has_slice)(*index));
            selected.map(|index| curve[index].begun as f64).sum()
        };

        let mut bursts = Vec::new();
        let mut start = 0;
        for overlapping in curve.chunk_by(|_, next| next.continued > 0.0) {
            bursts.push(start..start + overlapping.len());
            start += overlapping.len();
        }
        let vus = self.peak_vus().round();
        bursts.retain(|burst| (2.0..=vus).contains(&begun_in(burst.clone())));

        let sudden = self.sudden_among(&bursts, selection.has_kind);
        sudden.into_iter().map(begun_in).sum::<f64>() / begun_in(0..curve.len()).max(1.0)
    }

    /// The periods in which far more of the selected waits began than their requests explain.
    pub(super) fn sudden_among(
        &self,
        periods: &[Range<usize>],
        has_kind: KindFilter<'_>,
    ) -> Vec<Range<usize>> {
        let curve = self.curve(has_kind);
        let all_waits = curve.iter().map(|waits| waits.begun).sum::<u64>() as f64;
        let free = self.free_vu_seconds(&|kind, usual| usual.is_overdue(kind));
        let all_free: f64 = free.iter().sum();

        let is_sudden = |period: &Range<usize>| {
            let beginnings = || period.clone().filter(|index| curve[*index].begun > 0);
            let Some((first, last)) = beginnings().next().zip(beginnings().next_back()) else {
                return false;
            };
            let waits = beginnings().map(|index| curve[index].begun).sum::<u64>() as f64;
            let share_of_requests = free[first..=last].iter().sum::<f64>() / all_free;

            // Some wait has to be the first, so it is left out.
            let found = Coincidences {
                observed: waits - 1.0,
                expected: (all_waits - 1.0) * share_of_requests,
            };
            found.are_significant(waits / all_waits)
        };
        periods.iter().filter(|period| is_sudden(period)).cloned().collect()
    }

    /// The time in each slice that VUs spent outside of the selected waits.
    fn free_vu_seconds(&self, has_kind: KindFilter<'_>) -> Vec<f64> {
        let curve = self.curve(has_kind);
        std::iter::zip(&self.slices, curve)
            .map(|(slice, waits)| slice.vu_seconds - waits.vu_seconds)
            .collect()
    }

    /// The number of waits of each kind.
    fn totals(&self) -> Vec<KindTotal<'_>> {
        let of_requests = self.waits.kinds().filter(|kind| kind.source.step.is_some());
        let total = |kind| {
            let (count, _) = self.waits.begun(kind, |_| true);
            KindTotal { kind, severity: self.severity(kind), count }
        };
        of_requests.map(total).collect()
    }

    fn severity(&self, kind: &WaitKind) -> Severity {
        Severity::new(kind.end, self.ladder.height(kind.at_least_ms))
    }

    /// The probabilities that a wait has each kind of neighbor, if all requests are independent.
    fn chances(
        &self,
        totals: &[KindTotal<'_>],
        kind: &WaitKind,
        usual: &Usual,
        nearby_requests: u32,
    ) -> Chances {
        let severity = self.severity(kind);
        let similar = || totals.iter().filter(|total| severity.resembles(total.severity));
        let with_same_name = similar().filter(|total| total.kind.source == kind.source);

        // A wait cannot be its own neighbor.
        let share = |waits: u64, calls: u64| waits.saturating_sub(1) as f64 / calls.max(1) as f64;
        let previous = share(similar().map(|total| total.count).sum(), self.requests);
        let same_name = share(with_same_name.map(|total| total.count).sum(), usual.calls);
        let has_other_name = 1.0 - usual.calls as f64 / self.requests.max(1) as f64;

        Chances {
            previous,
            in_vu: same_name + previous * has_other_name.max(0.0),
            nearby: 1.0 - (1.0 - previous.min(1.0)).powf(nearby_requests.into()),
        }
    }
}

struct KindTotal<'a> {
    kind: &'a WaitKind,
    severity: Severity,
    count: u64,
}

struct Chances {
    /// That the core's previous request was a similar wait.
    previous: f64,
    in_vu: f64,
    nearby: f64,
}
