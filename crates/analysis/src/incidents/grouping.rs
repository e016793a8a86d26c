//! Joins the troubles of steps into events, and similar events into recurrences.

use std::ops::Range;

use hyperscale_metrics::Histogram;
use hyperscale_results::{Episode, SeriesPoint, Symptom};

use super::track::{Measure, Track};
use super::trouble::{MARGIN_MS, STALL_MIN_MS, Trouble, touch};
use crate::causes::IncidentTimes;
use crate::statistics::median;

/// Steps were in trouble together if their starts and their ends differ by at most this time, or by
/// this fraction of the longer trouble in total.
const TOGETHER_MS: u64 = 2_500;
const TOGETHER_FRACTION: f64 = 0.3;
/// Events are alike if their lengths, waits, and costs per request differ by at most this factor.
const ALIKE_FACTOR: f64 = 4.0;
/// Events are periodic if their distances differ from the median by at most this fraction.
const PERIOD_FRACTION: f64 = 0.15;
/// Fewer bad requests cost almost nothing, unless they were long waits.
const REQUESTS_MIN: u64 = 5;
/// So does a slowdown that amounts to a shorter time in which all requests were slow.
const IMPACT_MIN_MS: f64 = 1_250.0;
/// A slowdown must add this fraction to the time of its steps in the whole run, or else this time to
/// each slow request.
const ADDED_FRACTION_MIN: f64 = 0.05;
const ADDED_SECONDS_MIN: f64 = 0.25;

/// The steps that were in trouble at the same time, the worst first.
pub(super) struct Event<'a> {
    troubles: Vec<Trouble<'a>>,
}

impl<'a> Event<'a> {
    pub(super) fn leader(&self) -> &Trouble<'a> {
        &self.troubles[0]
    }

    fn time_ms(&self) -> Range<u64> {
        let times = self.troubles.iter().map(|trouble| trouble.time_ms.clone());
        times.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or_default()
    }

    fn length_ms(&self) -> f64 {
        let time_ms = self.time_ms();
        (time_ms.end - time_ms.start) as f64
    }

    fn bad(&self, measure: Measure) -> u64 {
        self.troubles.iter().map(|trouble| trouble.bad(measure)).sum()
    }

    fn cost(&self) -> f64 {
        self.troubles.iter().map(Trouble::cost).sum()
    }

    fn longest_wait_ms(&self) -> f64 {
        let periods = self.troubles.iter().flat_map(|trouble| &trouble.periods);
        periods.map(|period| period.longest_ms).max().unwrap_or(0) as f64
    }

    fn has_step(&self, track: &Track<'_>) -> bool {
        self.troubles.iter().any(|trouble| trouble.track.name == track.name)
    }

    fn is_simultaneous(&self, trouble: &Trouble<'_>) -> bool {
        let leader = self.leader();
        let own = &leader.time_ms;
        let other = &trouble.time_ms;
        let early_ms = own.start.abs_diff(other.start);
        let have_both_lasted = !leader.has_recovered && !trouble.has_recovered;
        let late_ms = if have_both_lasted { 0 } else { own.end.abs_diff(other.end) };
        let longer_ms = (own.end - own.start).max(other.end - other.start);

        let is_close = early_ms.max(late_ms) <= TOGETHER_MS
            || (early_ms + late_ms) as f64 <= TOGETHER_FRACTION * longer_ms as f64;
        // While VUs wait in one step, the later steps get no requests, and then meet the backlog.
        let is_within_wait = leader.symptom.is_interruption()
            && other.start + MARGIN_MS >= own.start
            && (have_both_lasted || other.end <= own.end + TOGETHER_MS);
        touch(own, other) && (is_close || is_within_wait)
    }

    /// Whether a step was slow only while the target worked off the backlog of this event.
    fn has_backlog(&self, trouble: &Trouble<'_>) -> bool {
        let end_ms = self.time_ms().end;
        trouble.has_recovered
            && trouble.bad(Measure::Failures) == 0
            && trouble.time_ms.start.abs_diff(end_ms) <= TOGETHER_MS
            && trouble.time_ms.end <= end_ms + 2 * TOGETHER_MS
    }

    fn resembles(&self, other: &Self) -> bool {
        let is_alike = |a: f64, b: f64| a <= b * ALIKE_FACTOR && b <= a * ALIKE_FACTOR;
        let cost_per_request = |event: &Self| {
            event.cost()
                / Measure::ALL.map(|measure| event.bad(measure)).iter().sum::<u64>().max(1) as f64
        };
        let has_failures = |event: &Self| event.bad(Measure::Failures) > 0;

        // Which steps an interruption hits depends on where the VUs are at that moment.
        let shares_steps =
            [self.has_step(other.leader().track), other.has_step(self.leader().track)];
        let is_interruption =
            [self, other].iter().any(|event| event.leader().symptom.is_interruption());

        (shares_steps == [true; 2] || (is_interruption && shares_steps.contains(&true)))
            && has_failures(self) == has_failures(other)
            && is_alike(self.length_ms(), other.length_ms())
            && is_alike(cost_per_request(self), cost_per_request(other))
            && (has_failures(self) || is_alike(self.longest_wait_ms(), other.longest_wait_ms()))
    }

    /// The time for which all requests would have to be bad to equal it, or else its longest wait.
    fn impact_ms(&self) -> f64 {
        let periods = self.troubles.iter().flat_map(|trouble| &trouble.periods);
        let impacts = periods.map(|period| {
            let length_ms = (period.time_ms.end - period.time_ms.start) as f64;
            let wait_ms =
                period.longest_ms as f64 - self.leader().normal.latency.max().as_secs_f64() * 1e3;
            (length_ms * period.tally.rate()).max(wait_ms)
        });
        impacts.fold(0.0, f64::max)
    }
}

/// Events that look alike, in order. Usually, there is only one.
pub(super) struct Recurrence<'a> {
    events: Vec<Event<'a>>,
}

impl<'a> Recurrence<'a> {
    fn troubles(&self) -> impl Iterator<Item = &Trouble<'a>> {
        self.events.iter().flat_map(|event| &event.troubles)
    }

    fn cost(&self) -> f64 {
        self.events.iter().map(Event::cost).sum()
    }

    pub(super) fn worst(&self) -> &Event<'a> {
        let worst = self.events.iter().max_by(|a, b| a.cost().total_cmp(&b.cost()));
        worst.unwrap_or(&self.events[0])
    }

    /// One trouble of each step, beginning with those of the worst event.
    fn one_of_each_step(&self) -> Vec<&Trouble<'a>> {
        let mut distinct: Vec<&Trouble<'a>> = Vec::new();
        for trouble in self.worst().troubles.iter().chain(self.troubles()) {
            if distinct.iter().all(|known| known.track.name != trouble.track.name) {
                distinct.push(trouble);
            }
        }
        distinct
    }

    pub(super) fn tracks(&self) -> Vec<&'a Track<'a>> {
        self.one_of_each_step().into_iter().map(|trouble| trouble.track).collect()
    }

    pub(super) fn normal_latency(&self) -> Histogram {
        let mut latency = Histogram::new();
        self.one_of_each_step()
            .iter()
            .for_each(|trouble| latency.merge_dense(&trouble.normal.latency));
        latency
    }

    pub(super) fn episodes(&self) -> Vec<Episode> {
        let times = self.events.iter().map(Event::time_ms);
        times.map(|time_ms| Episode { from_ms: time_ms.start, to_ms: time_ms.end }).collect()
    }

    pub(super) fn has(&self, measure: Measure) -> bool {
        self.events.iter().any(|event| event.bad(measure) > 0)
    }

    pub(super) fn has_recovered(&self) -> bool {
        self.events.last().is_some_and(|event| event.leader().has_recovered)
    }

    pub(super) fn is_at_start(&self) -> bool {
        let first = self.events[0].leader();
        first
            .track
            .samples
            .first()
            .is_some_and(|sample| first.time_ms.start < sample.point.end_ms())
    }

    /// The symptom of the worst trouble. It is an outage only if all steps were interrupted, and a stall
    /// only if most events were.
    pub(super) fn symptom(&self) -> Symptom {
        let is_interrupted = |trouble: &Trouble<'_>| trouble.symptom.is_interruption();
        let interruptions =
            self.events.iter().filter(|event| is_interrupted(event.leader())).count();

        match self.worst().leader().symptom {
            Symptom::Outage if self.troubles().all(is_interrupted) => Symptom::Outage,
            Symptom::Stall if 2 * interruptions > self.events.len() => Symptom::Stall,
            Symptom::Outage | Symptom::Errors => Symptom::Errors,
            Symptom::Stall | Symptom::Slowdown => Symptom::Slowdown,
        }
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a time")]
    pub(super) fn period_ms(&self) -> Option<u64> {
        let starts: Vec<u64> = self.events.iter().map(|event| event.time_ms().start).collect();
        let mut distances: Vec<f64> = starts.array_windows().map(|[a, b]| (b - a) as f64).collect();
        // The first event may have begun before the test did.
        if self.is_at_start() && distances.len() > 2 {
            distances.remove(0);
        }

        let usual = median(distances.iter().copied()).filter(|_| distances.len() >= 2)?;
        let tolerance = (PERIOD_FRACTION * usual).max(MARGIN_MS as f64 / 2.0);
        let is_regular = distances.iter().all(|distance| (distance - usual).abs() <= tolerance);
        is_regular.then(|| (distances.iter().sum::<f64>() / distances.len() as f64) as u64)
    }

    /// The time of the worst event, and the normal time before it, in which `all` had no event.
    pub(super) fn times(&self, all: &[Self], series: &[SeriesPoint]) -> IncidentTimes {
        let high_ms = self.worst().time_ms();
        let ends = all.iter().flat_map(|other| &other.events).map(|event| event.time_ms().end);
        let previous_end_ms = ends.filter(|end_ms| *end_ms < high_ms.start).max();

        let first_request = series.iter().find(|point| point.stats.requests() > 0);
        let start_ms = previous_end_ms.or(first_request.map(|point| point.at_ms)).unwrap_or(0);
        IncidentTimes { normal_ms: start_ms.min(high_ms.start)..high_ms.start, high_ms }
    }

    fn is_negligible(&self) -> bool {
        let impacts = self.events.iter().map(Event::impact_ms);
        let impact_ms =
            if self.period_ms().is_some() { impacts.sum() } else { impacts.fold(0.0, f64::max) };
        let failures: u64 = self.events.iter().map(|event| event.bad(Measure::Failures)).sum();

        let added: f64 = self.troubles().map(Trouble::added_seconds).sum();
        let slow: u64 = self.events.iter().map(|event| event.bad(Measure::Slowness)).sum();
        let normal = self.normal_latency();
        let is_small = failures == 0
            && added < ADDED_FRACTION_MIN * normal.mean().as_secs_f64() * normal.len() as f64
            && added < ADDED_SECONDS_MIN * slow as f64;
        let mut periods = self.troubles().flat_map(|trouble| &trouble.periods);
        let is_rare = slow + failures < REQUESTS_MIN
            && periods.all(|period| period.longest_ms < STALL_MIN_MS);
        failures < REQUESTS_MIN && (impact_ms < IMPACT_MIN_MS || is_small || is_rare)
    }
}

/// Groups troubles, and returns the groups that cost something, the most costly first.
pub(super) fn find_recurrences(mut troubles: Vec<Trouble<'_>>) -> Vec<Recurrence<'_>> {
    troubles.sort_by(|a, b| b.cost().total_cmp(&a.cost()));
    let mut events: Vec<Event<'_>> = Vec::new();
    for trouble in troubles {
        if let Some(event) = events.iter_mut().find(|event| event.is_simultaneous(&trouble)) {
            event.troubles.push(trouble);
        } else if !events.iter().any(|event| event.has_backlog(&trouble)) {
            events.push(Event { troubles: vec![trouble] });
        }
    }

    let mut recurrences: Vec<Recurrence<'_>> = Vec::new();
    for event in events {
        let is_repeated = |known: &&mut Recurrence<'_>| {
            let is_apart = |other: &Event<'_>| !touch(&other.time_ms(), &event.time_ms());
            known.events[0].resembles(&event) && known.events.iter().all(is_apart)
        };
        match recurrences.iter_mut().find(is_repeated) {
            Some(known) => known.events.push(event),
            None => recurrences.push(Recurrence { events: vec![event] }),
        }
    }

    for recurrence in &mut recurrences {
        recurrence.events.sort_by_key(|event| event.time_ms().start);
    }
    recurrences.retain(|recurrence| !recurrence.is_negligible());
    recurrences.sort_by(|a, b| b.cost().total_cmp(&a.cost()));
    recurrences
}
