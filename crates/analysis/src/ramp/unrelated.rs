//! Tells a limit from trouble that only happened during a ramp.
//!
//! Beyond a limit, more load gives no more successes, or a longer wait. And trouble that the load
//! causes begins while the load rises. An outage proves neither, whatever its cause.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use hyperscale_metrics::{Histogram, Stats};
use hyperscale_results::{Incident, IncidentEnd, PeriodStats, RampUnit, Symptom};
use hyperscale_wording::{RampStory, RampTrouble};

use super::{EvaluatedRamp, Level};
use crate::period::known_success_latency;

/// The trouble that a load causes shows within this time after that load has reached all steps.
const REACTION_MS: u64 = 8_000;
/// Two loads must differ by this factor to show what more load does.
const LOAD_GROWTH_MIN: f64 = 1.15;
/// The target has absorbed more load if its successes grew by this fraction of the load's growth.
const ABSORBED_MIN: f64 = 0.7;
/// The latency has grown if it is higher by this factor.
const LATENCY_GROWTH_MIN: f64 = 1.1;
/// A queue needs more than one period to make the latency this many times as long.
const JUMP_FACTOR: f64 = 3.0;
/// A target keeps up with a rate if it answers this fraction of the requests meanwhile.
const ANSWERED_MIN: f64 = 0.93;

/// The successful requests of the failing step in some levels.
struct Served {
    load: f64,
    /// The load of the step's own workflow, or 0 if that has another unit.
    own_load: f64,
    per_second: f64,
    mean_seconds: f64,
}

impl EvaluatedRamp<'_> {
    /// The story of a ramp whose `trouble` did not follow its load. `step` is the one that failed first.
    pub(super) fn unrelated_failure(
        &self,
        incidents: &[Incident],
        trouble: Option<&RampTrouble>,
        step: Option<&str>,
    ) -> Option<RampStory> {
        let Some(first) = self.above.first() else {
            // The target may also die while the load falls.
            let is_fatal = |incident: &&Incident| {
                incident.symptom == Symptom::Outage
                    && incident.end == IncidentEnd::Lasted
                    && incident.period_ms.is_none()
            };
            let death = incidents.iter().find(is_fatal).filter(|_| trouble.is_none())?;
            return Some(self.failure_at(death.episodes.last()?.from_ms, RampTrouble::Outage));
        };

        let episodes = incidents.iter().flat_map(|incident| &incident.episodes);
        let begun = episodes.filter(|episode| {
            episode.from_ms < first.period.end_ms() + 1_000
                && episode.to_ms > first.period.start_ms()
        });
        let onset_ms =
            begun.map(|episode| episode.from_ms).min().unwrap_or(first.period.start_ms());

        let is_unrelated = first.is_outage()
            || (first.is_overloaded()
                && self.passed().next().is_some()
                && !self.follows_load(onset_ms, step));
        trouble.filter(|_| is_unrelated).map(|trouble| self.failure_at(onset_ms, trouble.clone()))
    }

    fn failure_at(&self, at_ms: u64, trouble: RampTrouble) -> RampStory {
        let steady_ms = Some(self.steady_ms(at_ms)).filter(|ms| *ms >= 2_000).unwrap_or(0);
        RampStory::Unrelated { at_ms, load: self.curve.at(at_ms), steady_ms, trouble }
    }

    /// The time for which the planned load had not changed at a job time.
    fn steady_ms(&self, at_ms: u64) -> u64 {
        let load = self.curve.at(at_ms);
        let elapsed_ms = at_ms.saturating_sub(self.result.summary.load_started_ms);
        let step_ms = (elapsed_ms / 1_000).max(100);
        let ages = (0..=elapsed_ms / step_ms).map(|steps| steps * step_ms);
        ages.take_while(|age_ms| (self.curve.at(at_ms - age_ms) - load).abs() <= 1e-3 * load)
            .last()
            .unwrap_or(0)
    }

    fn follows_load(&self, onset_ms: u64, step: Option<&str>) -> bool {
        // The trouble covers only a part of the first level.
        let failing = &self.above[1..];
        if self.worsens_at_peak(failing, step) {
            return false;
        }

        let began_with_load = self.steady_ms(onset_ms) <= REACTION_MS + self.curve.propagation_ms();
        let Some([early, late]) = self.halves(failing, step) else { return began_with_load };
        let has_latency_grown = late.mean_seconds > early.mean_seconds * LATENCY_GROWTH_MIN;

        if late.load >= early.load * LOAD_GROWTH_MIN {
            let own_growth =
                if early.own_load > 0.0 { late.own_load / early.own_load - 1.0 } else { 0.0 };
            let expected = early.per_second * (1.0 + ABSORBED_MIN * own_growth);
            let tolerance = if own_growth > 0.0 { 1.0 } else { ANSWERED_MIN };
            has_latency_grown || late.per_second < expected * tolerance
        } else {
            began_with_load && (has_latency_grown || !self.is_sudden_plateau(&early, step))
        }
    }

    /// Whether the latency has jumped at nearly the same load, while all work was still done.
    fn is_sudden_plateau(&self, after: &Served, step: Option<&str>) -> bool {
        let last_levels = &self.below[self.below.len().saturating_sub(2)..];
        let before = self.served(last_levels, step);

        let stats = || self.above.iter().map(|level| &level.period.stats);
        let lost: u64 = stats().map(|stats| stats.outcomes().failed() + stats.dropped).sum();
        after.mean_seconds >= JUMP_FACTOR * before.mean_seconds
            && after.load <= before.load * LOAD_GROWTH_MIN.powi(2)
            && lost * 100 <= stats().map(Stats::requests).sum()
    }

    /// Whether the latency keeps growing at a constant peak, although the target completes all work. That
    /// is a leak, and no queue.
    fn worsens_at_peak(&self, failing: &[Level<'_>], step: Option<&str>) -> bool {
        let Some(peak) = failing.last().map(|level| level.load) else { return false };
        let hold = &failing[failing.partition_point(|level| level.load < peak)..];
        let [_, settled @ ..] = hold else { return false };
        let (Some([early, late]), Some(first), Some(last)) =
            (self.halves(settled, step), settled.first(), settled.last())
        else {
            return false;
        };

        let due: u64 = settled
            .iter()
            .map(|level| level.period.stats.requests() + level.period.stats.dropped)
            .sum();
        let ended = PeriodStats::in_range(
            &self.result.series,
            first.period.start_ms(),
            last.period.end_ms(),
        )
        .stats
        .outcomes();
        // Just beyond its limit, a target completes nearly all work too.
        let is_far_beyond =
            self.curve.unit == RampUnit::Vus || peak >= self.above[0].load * LOAD_GROWTH_MIN;
        is_far_beyond
            && (ended.ended() - ended.failed()) as f64 >= ANSWERED_MIN * due as f64
            && late.mean_seconds > early.mean_seconds * LATENCY_GROWTH_MIN
    }

    /// The earlier and the later half of some levels; `None` unless the first one has successes.
    fn halves(&self, levels: &[Level<'_>], step: Option<&str>) -> Option<[Served; 2]> {
        let (early, late) = levels.split_at(levels.len() / 2);
        let early = Some(self.served(early, step)).filter(|early| early.per_second > 0.0)?;
        Some([early, self.served(late, step)])
    }

    fn served(&self, levels: &[Level<'_>], step: Option<&str>) -> Served {
        let plan = &self.result.plan;
        let mut successes = Histogram::new();
        let mut workflow = None;
        for (index, part, stats) in
            levels.iter().flat_map(|level| level.period.stats.steps_and_parts())
        {
            if step.is_none_or(|step| plan.names().step_or_part(index, part) == step) {
                successes.merge_dense(&known_success_latency(stats));
                workflow = plan
                    .steps
                    .get(index.get())
                    .filter(|_| step.is_some())
                    .map(|step| step.workflow);
            }
        }

        let seconds = |level: &Level<'_>| level.period.length().as_secs_f64();
        let total_seconds = levels.iter().map(seconds).sum::<f64>().max(1e-9);
        let own_load = |level: &Level<'_>| {
            workflow.map_or(level.load, |own| self.curve.workflow_load(own, &level.period, 0))
        };
        Served {
            load: levels.iter().map(|level| level.load * seconds(level)).sum::<f64>()
                / total_seconds,
            own_load: levels.iter().map(|level| own_load(level) * seconds(level)).sum::<f64>()
                / total_seconds,
            per_second: successes.len() as f64 / total_seconds,
            mean_seconds: successes.mean().as_secs_f64(),
        }
    }
}
