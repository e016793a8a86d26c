//! The load that a threshold did not get to see, because its VUs were in waits that break its limit.

use std::ops::AddAssign;
use std::time::Duration;

use hyperscale_metrics::{StepIndex, WaitEnd, WaitKind, WaitLadder};

use super::RunWaits;
use super::chance::Selection;
use super::usual::{USUAL_QUANTILE, Usual};
use crate::verdict::load::TimeRange;

/// The waits that break the limit of a threshold.
pub(crate) struct BadWaits<'a> {
    /// The threshold's limit on a time; `None` if it is about failures.
    pub(crate) limit: Option<Duration>,
    /// The fraction of the samples that must meet the limit.
    pub(crate) quantile: f64,
    /// Set if it is about certain steps, so that no other threshold can allow their waits.
    pub(crate) is_specific: bool,
    pub(crate) covers_step: &'a dyn Fn(StepIndex) -> bool,
    pub(crate) during: TimeRange,
}

/// A fraction of the load that was not sent.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct LostLoad {
    pub(crate) fraction: f64,
    /// The fraction times the mean seconds that its requests would have taken.
    pub(crate) weighted_seconds: f64,
}

impl LostLoad {
    pub(crate) fn scaled(self, factor: f64) -> Self {
        Self { fraction: self.fraction * factor, weighted_seconds: self.weighted_seconds * factor }
    }
}

impl AddAssign for LostLoad {
    fn add_assign(&mut self, other: Self) {
        self.fraction += other.fraction;
        self.weighted_seconds += other.weighted_seconds;
    }
}

impl BadWaits<'_> {
    fn includes(&self, kind: &WaitKind, usual: &Usual) -> bool {
        if !kind.source.step.is_some_and(self.covers_step) || usual.is_long_poll {
            return false;
        }

        let Some(limit) = self.limit else { return kind.end.is_failure() };

        // A step that usually breaks the limit has its full weight among the samples.
        let is_usual = self.usual_time(usual) >= limit;
        kind.end != WaitEnd::FailedAtOnce
            && kind.at_least_ms >= WaitLadder::rung_ms(limit)
            && !is_usual
            && (self.is_specific || !usual.is_allowed)
    }

    fn usual_time(&self, usual: &Usual) -> Duration {
        usual.times.map_or(Duration::ZERO, |times| {
            if self.quantile >= USUAL_QUANTILE { times.longest } else { times.median }
        })
    }
}

impl RunWaits {
    /// The number of bad waits that have ended, and have therefore left a sample.
    pub(crate) fn count_ended(&self, bad: &BadWaits<'_>) -> u64 {
        let ended = self
            .kinds()
            .filter(|(kind, usual)| kind.end != WaitEnd::Interrupted && bad.includes(kind, usual));
        ended.map(|(kind, _)| self.waits.begun(kind, |index| self.is_in(index, bad.during)).0).sum()
    }

    /// The load that was lost in bad waits. `weight` gives the fraction of the waits with each end
    /// that belongs to the threshold.
    pub(crate) fn lost_load(
        &self,
        bad: &BadWaits<'_>,
        weight: impl Fn(WaitEnd) -> f64,
    ) -> LostLoad {
        let has_slice = |index| self.is_in(index, bad.during);
        let selection =
            Selection { has_kind: &|kind, usual| bad.includes(kind, usual), has_slice: &has_slice };
        let fractions = self.troubled_fractions(&selection, |length_ms| {
            let has_kind = &|kind: &WaitKind, usual: &Usual| {
                kind.at_least_ms >= length_ms && bad.includes(kind, usual)
            };
            let selection = Selection { has_kind, ..selection };
            self.fraction_in_bursts(&selection).max(self.fraction_begun_together(&selection))
        });

        let mut lost = LostLoad::default();
        for (kind, usual) in self.kinds().filter(|(kind, usual)| bad.includes(kind, usual)) {
            let troubled = fractions.get(&kind.at_least_ms).copied().unwrap_or(0.0);
            if troubled > 0.0 {
                lost += self.lost_in(kind, usual, bad).scaled(troubled * weight(kind.end));
            }
        }
        lost
    }

    /// The load that would have been lost if all waits of a kind were due to trouble.
    fn lost_in(&self, kind: &WaitKind, usual: &Usual, bad: &BadWaits<'_>) -> LostLoad {
        let mut due = 0.0;
        let mut prevented = 0.0;
        let mut waited = 0.0;
        let curve = self.curve(|other, _| other == kind);
        for (index, (slice, waits)) in self.slices.iter().zip(curve).enumerate() {
            if self.is_in(index, bad.during) && slice.vu_seconds > 0.0 {
                due += slice.due;
                prevented += slice.at_risk * waits.vu_seconds / slice.vu_seconds;
                waited += waits.vu_seconds;
            }
        }

        let (count, neighbors) = self.waits.begun(kind, |index| self.is_in(index, bad.during));
        if count == 0 || prevented <= 0.0 {
            return LostLoad::default();
        }
        // Part of a wait may lie beyond the range, but it has at least the length of its kind.
        let length = (waited / count as f64).max(kind.at_least_ms as f64 / 1e3);

        // A VU that waits only once has met a freeze. Users who arrive late in a freeze wait less,
        // and those who arrive within the limit of its end notice nothing.
        let in_freeze = 1.0 - neighbors.in_vu as f64 / count as f64;
        let usual_seconds = usual.times.map_or(0.0, |times| times.median.as_secs_f64());
        let limit = bad.limit.map_or(0.0, |limit| limit.as_secs_f64());
        let harmless = usual_seconds + in_freeze * (limit - usual_seconds).max(0.0);

        let fraction = prevented / due * (1.0 - harmless / length).max(0.0);
        LostLoad { fraction, weighted_seconds: fraction * length * (1.0 - in_freeze / 2.0) }
    }

    fn is_in(&self, index: usize, range: TimeRange) -> bool {
        let middle = self.slices.get(index).map(|slice| (slice.from + slice.to) / 2);
        middle.is_some_and(|middle| range.contains(middle))
    }
}
