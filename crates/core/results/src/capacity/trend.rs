//! The course of latency within a trial.

use hyperscale_metrics::{Histogram, StepIndex};

use crate::period::Stretch;
use crate::result::SeriesPoint;

/// A median must change by this share, by these seconds, and by these standard deviations.
const SHARE_MIN: f64 = 0.05;
const SECONDS_MIN: f64 = 0.002;
const CHANCE: f64 = 3.0;
/// Each third of the trial must have this part of a climb, unlike after a stall.
const EVEN: f64 = 0.15;
/// A queue near its limit swings. A climb must be this many times the swings around its line.
const SWINGS: f64 = 2.5;
/// A step needs this many requests in each third.
const REQUESTS_MIN: u64 = 5;

/// The measured time of a trial, in three equal parts.
pub(super) struct Thirds<'a>(pub(super) [Stretch<'a>; 3]);

/// A step whose median latency changed from the first third to the last.
#[derive(Debug, Clone, Copy)]
pub(super) struct Drift<'a> {
    pub(super) step: (StepIndex, Option<&'a str>),
    /// In seconds.
    pub(super) medians: [f64; 3],
}

impl Drift<'_> {
    pub(super) fn factor(&self) -> f64 {
        self.medians[2] / self.medians[0].max(1e-9)
    }

    fn climbs(&self) -> bool {
        let [first, second, last] = self.medians;
        last > first && (second - first).min(last - second) >= EVEN * (last - first)
    }
}

/// A median in seconds, with its standard error.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn median(latency: &Histogram) -> (f64, f64) {
    let at = |percent| latency.percentile(percent).as_secs_f64();
    // For a normal distribution, this is 1.25 standard deviations by the root of the count.
    (at(50.0), 0.93 * (at(75.0) - at(25.0)) / (latency.len() as f64).sqrt())
}

impl<'a> Thirds<'a> {
    pub(super) fn of(series: &'a [SeriesPoint], from: u64, to: u64) -> Self {
        let third = to.saturating_sub(from) / 3;
        let at = |number: u64| from.saturating_add(third * number);
        Self([0, 1, 2].map(|it| Stretch::of(Stretch::between(series, at(it), at(it + 1)))))
    }

    fn drifts(&self) -> impl Iterator<Item = Drift<'_>> {
        self.0[2].figures.steps_and_parts().filter_map(|(index, part, _)| {
            let of = |third: &Stretch<'_>| {
                let mut steps = third.figures.steps_and_parts();
                let (.., step) = steps.find(|it| (it.0, it.1) == (index, part))?;
                (step.latency.len() >= REQUESTS_MIN).then(|| median(&step.latency))
            };
            let [first, second, last] = [of(&self.0[0])?, of(&self.0[1])?, of(&self.0[2])?];
            let least = (SHARE_MIN * first.0.min(last.0)).max(SECONDS_MIN);
            ((last.0 - first.0).abs() > least.max(CHANCE * first.1.hypot(last.1)))
                .then_some(Drift { step: (index, part), medians: [first.0, second.0, last.0] })
        })
    }

    /// The step whose latency climbs the most throughout.
    pub(super) fn climb(&self) -> Option<Drift<'_>> {
        let is_steady = |it: &Drift<'_>| it.medians[2] - it.medians[0] > SWINGS * self.swings(it);
        let climbs = self.drifts().filter(Drift::climbs).filter(is_steady);
        climbs.max_by(|a, b| a.factor().total_cmp(&b.factor()))
    }

    /// The typical distance of a step's median from the line of its climb, in twelve periods.
    #[expect(clippy::cast_precision_loss, reason = "times stay below 2^53")]
    fn swings(&self, drift: &Drift<'_>) -> f64 {
        let middle = |it: &Stretch<'_>| (it.start_ms() + it.end_ms()) as f64 / 2.0;
        let [first, second, last] = self.0.each_ref().map(middle);
        let slope = (drift.medians[2] - drift.medians[0]) / (last - first).max(1.0);
        let center = drift.medians.iter().sum::<f64>() / 3.0;
        let periods = self.0.iter().flat_map(|it| Stretch::cut(it.points, 4, 1));
        let distances = periods.filter_map(|period| {
            let mut steps = period.figures.steps_and_parts();
            let (.., step) =
                steps.find(|it| (it.0, it.1) == drift.step && !it.2.latency.is_empty())?;
            Some((median(&step.latency).0 - center - slope * (middle(&period) - second)).abs())
        });
        1.48 * crate::statistics::median(distances).unwrap_or(0.0)
    }

    /// Whether a step is faster at the end than before, as when a backlog is worked off.
    pub(super) fn falls(&self) -> bool {
        self.drifts().any(|it| it.medians[2] < it.medians[0].min(it.medians[1]))
    }
}
