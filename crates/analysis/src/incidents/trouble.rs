//! Finds the times in which one step was in trouble, and the symptom with which each began.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::{Histogram, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::{JobResult, PeriodStats, Symptom, millis};

use super::main_failure;
use super::segments::{Observation, Tally, degraded_ranges, tally_of};
use super::track::{Measure, Sample, Track, latency_percentile, merge_samples};

/// Times are uncertain by about this much, so periods that are closer together touch each other.
pub(super) const MARGIN_MS: u64 = 1_000;
/// Responses that stop for a shorter time are only slow.
pub(super) const STALL_MIN_MS: u64 = 2_000;
/// At the start of a slowdown, requests that took less than this part of its longest wait are noise.
const MILD_ONE_IN: u64 = 8;
/// That applies only up to this multiple of the normal p95, so that a growing queue keeps its start.
const MILD_FACTOR: u32 = 4;
/// For ranking, a failure costs as much as this many seconds of latency.
const FAILURE_SECONDS: f64 = 10.0;
/// A generator that waits for a core for more than this part of the time measures noisy latencies.
const NOISY_WAITING_PERMILLE: usize = 20;
/// That noise amounts to a few time slices of the operating system's scheduler, or to its worst lag.
const NOISE_MIN: Duration = Duration::from_millis(50);

/// A time in which one measure of a step was high.
#[derive(Debug, Clone)]
pub(super) struct Period {
    pub(super) measure: Measure,
    /// From the first bad request to the recovery, or else to the end of the last request.
    pub(super) time_ms: Range<u64>,
    has_recovered: bool,
    pub(super) tally: Tally,
    pub(super) longest_ms: u64,
}

impl Period {
    /// The period of a range of observations, without any good ones at its edges.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is a part of a point"
    )]
    fn of(
        track: &Track<'_>,
        measure: Measure,
        all: &[Observation],
        range: Range<usize>,
    ) -> Option<Self> {
        let has_recovered = range.end < all.len();
        let mut with_bad = range.filter(|index| all[*index].tally.bad > 0);
        let first = with_bad.next()?;
        let last = with_bad.next_back().unwrap_or(first);
        let tally = tally_of(&all[first..=last]);

        // The first and the last point are only partly affected, and their requests are spread evenly.
        let affected_ms = |Observation { time_ms, tally: own }: &Observation| {
            ((time_ms.end - time_ms.start) as f64 * (own.rate() / tally.rate()).min(1.0)) as u64
        };
        let longest_ms = |time_ms: Range<u64>| {
            let samples = track.samples_during(time_ms).iter();
            samples.map(|sample| sample.longest_ms(measure)).max().unwrap_or(0)
        };
        let first_ms = affected_ms(&all[first]);
        let from_ms = all[first].time_ms.end - first_ms + first_ms / (all[first].tally.bad + 1);
        let due_end_ms = all[last].time_ms.start + affected_ms(&all[last]);

        // Looping VUs send nothing while they wait, so the period lasts until they get their responses.
        let answered_ms = due_end_ms + longest_ms(all[last].time_ms.clone());
        let next = all.get(last + 1).filter(|_| has_recovered);
        let to_ms = next.map_or(answered_ms, |next| answered_ms.min(next.time_ms.start));

        let time_ms = from_ms..to_ms.max(from_ms + 1);
        Some(Self {
            measure,
            longest_ms: longest_ms(time_ms.clone()),
            time_ms,
            has_recovered,
            tally,
        })
    }

    /// The period without a mild slowness before it, which would date a severe one too early.
    fn without_mild_start(self, track: &Track<'_>, normal: &StepStats<Histogram>) -> Self {
        let samples = track.samples_during(self.time_ms.clone());
        let mild_ms = (self.longest_ms / MILD_ONE_IN)
            .min(millis(normal.latency.percentile(95.0) * MILD_FACTOR));
        let severe = sudden_wait(samples).or_else(|| {
            samples.iter().position(|sample| sample.longest_ms(Measure::Slowness) >= mild_ms)
        });

        match severe.filter(|position| *position > 0 && self.measure == Measure::Slowness) {
            Some(position) => {
                let start_ms = samples[position].point.middle_ms().min(self.time_ms.end - 1);
                Self { time_ms: start_ms..self.time_ms.end, ..self }
            }
            None => self,
        }
    }

    /// The period of the bad requests within a time.
    fn within(track: &Track<'_>, measure: Measure, time_ms: &Range<u64>) -> Option<Self> {
        let all = track.observations(measure);
        let start = all.partition_point(|observation| observation.time_ms.end <= time_ms.start);
        let end = all.partition_point(|observation| observation.time_ms.start < time_ms.end);

        let others: Tally = [tally_of(&all[..start]), tally_of(&all[end..])].into_iter().sum();
        Self::of(track, measure, &all, start..end)
            .filter(|period| period.tally.is_above(others.rate()))
    }
}

/// The position of the first long wait, if the samples before it were much faster, and span little time.
fn sudden_wait(samples: &[Sample<'_>]) -> Option<usize> {
    let wait_ms = |sample: &Sample<'_>| sample.longest_ms(Measure::Slowness);
    let position = samples.iter().position(|sample| wait_ms(sample) >= STALL_MIN_MS)?;
    let first = &samples[position];

    let is_sudden = samples[..position]
        .iter()
        .all(|sample| wait_ms(sample) * u64::from(MILD_FACTOR) <= wait_ms(first));
    (is_sudden && first.point.at_ms - samples[0].point.at_ms <= 2 * wait_ms(first))
        .then_some(position)
}

pub(super) const fn touch(a: &Range<u64>, b: &Range<u64>) -> bool {
    a.start <= b.end + MARGIN_MS && b.start <= a.end + MARGIN_MS
}

/// The periods of one step that touch each other.
pub(super) struct Trouble<'a> {
    pub(super) track: &'a Track<'a>,
    pub(super) periods: Vec<Period>,
    pub(super) time_ms: Range<u64>,
    pub(super) has_recovered: bool,
    pub(super) symptom: Symptom,
    /// The requests of the step outside of all its periods.
    pub(super) normal: Rc<StepStats<Histogram>>,
    /// Its requests during the trouble.
    pub(super) high: StepStats<Histogram>,
}

impl<'a> Trouble<'a> {
    fn new(
        result: &JobResult,
        track: &'a Track<'a>,
        periods: Vec<Period>,
        normal: Rc<StepStats<Histogram>>,
    ) -> Option<Self> {
        let first = leading_period(&periods)?;
        let last = periods.iter().max_by_key(|period| period.time_ms.end)?;
        let start_ms = periods.iter().map(|period| period.time_ms.start).min()?;
        let time_ms = start_ms..last.time_ms.end;

        let has_recovered = last.has_recovered;
        let symptom = match first.measure {
            Measure::Failures if is_outage(track, first) => Symptom::Outage,
            Measure::Failures => Symptom::Errors,
            Measure::Slowness if has_recovered && is_stall(result, track, &time_ms) => {
                Symptom::Stall
            }
            Measure::Slowness => Symptom::Slowdown,
        };
        let high = merge_samples(track.samples_during(time_ms.clone()));
        Some(Self { track, periods, time_ms, has_recovered, symptom, normal, high })
    }

    /// The number of bad requests by one measure.
    pub(super) fn bad(&self, measure: Measure) -> u64 {
        let periods = self.periods.iter().filter(|period| period.measure == measure);
        periods.map(|period| period.tally.bad).sum()
    }

    /// The time that its successful requests have lost together.
    pub(super) fn added_seconds(&self) -> f64 {
        let added = self.high.latency.mean().saturating_sub(self.normal.latency.mean());
        added.as_secs_f64() * self.high.latency.len() as f64
    }

    pub(super) fn cost(&self) -> f64 {
        self.added_seconds() + FAILURE_SECONDS * self.bad(Measure::Failures) as f64
    }
}

/// The troubles of all steps.
pub(super) fn find_troubles<'a>(result: &JobResult, tracks: &'a [Track<'a>]) -> Vec<Trouble<'a>> {
    let mut periods: Vec<Vec<Period>> = tracks.iter().map(own_periods).collect();
    add_shared_periods(tracks, &mut periods);
    add_stalls(result, tracks, &mut periods);

    let mut troubles = Vec::new();
    for (track, mut periods) in
        tracks.iter().zip(periods).filter(|(_, periods)| !periods.is_empty())
    {
        let normal = Rc::new(merge_samples(normal_samples(track, &periods)));
        periods.retain(|period| {
            period.measure == Measure::Failures || is_slow_target(track, period, &normal)
        });
        let mut periods: Vec<Period> =
            periods.into_iter().map(|period| period.without_mild_start(track, &normal)).collect();
        periods.sort_by_key(|period| period.time_ms.start);

        let mut groups: Vec<Vec<Period>> = Vec::new();
        for period in periods {
            match groups.last_mut() {
                Some(group) if group.iter().any(|known| touch(&known.time_ms, &period.time_ms)) => {
                    group.push(period)
                }
                Some(_) | None => groups.push(vec![period]),
            }
        }
        troubles.extend(
            groups
                .into_iter()
                .filter_map(|group| Trouble::new(result, track, group, Rc::clone(&normal))),
        );
    }
    troubles
}

fn own_periods(track: &Track<'_>) -> Vec<Period> {
    let mut periods = Vec::new();
    for measure in Measure::ALL {
        let all = track.observations(measure);
        let ranges = degraded_ranges(&all).into_iter();
        periods.extend(ranges.filter_map(|range| Period::of(track, measure, &all, range)));
    }
    periods
}

fn has_period(periods: &[Period], measure: Measure, time_ms: &Range<u64>) -> bool {
    periods.iter().any(|period| period.measure == measure && touch(&period.time_ms, time_ms))
}

/// Steps that are too rare to show a period can do so together, or beside a frequent step.
fn add_shared_periods(tracks: &[Track<'_>], periods: &mut [Vec<Period>]) {
    for measure in Measure::ALL {
        let mut by_start = BTreeMap::<u64, Observation>::new();
        for own in tracks.iter().flat_map(|track| track.observations(measure)) {
            let add = |sum: &mut Observation| sum.tally = [sum.tally, own.tally].into_iter().sum();
            by_start.entry(own.time_ms.start).and_modify(add).or_insert_with(|| own.clone());
        }
        let all: Vec<Observation> = by_start.into_values().collect();

        for range in degraded_ranges(&all) {
            let time_ms = all[range.start].time_ms.start..all[range.end - 1].time_ms.end;
            let is_explained = periods.iter().any(|known| has_period(known, measure, &time_ms));

            for (track, known) in tracks.iter().zip(&mut *periods) {
                let own: Tally = track
                    .samples_during(time_ms.clone())
                    .iter()
                    .map(|sample| sample.tally(measure))
                    .sum();
                // Beside a step that explains the sum, a few bad requests of another one are chance.
                if !has_period(known, measure, &time_ms)
                    && own.bad > 0
                    && (!is_explained || own.rate() > 0.5)
                {
                    known.extend(Period::within(track, measure, &time_ms));
                }
            }
        }
    }
}

/// A few looping VUs have too few requests to show a stall, but the account of their workflow has it.
fn add_stalls(result: &JobResult, tracks: &[Track<'_>], periods: &mut [Vec<Period>]) {
    let plan = &result.plan;
    for (track, known) in tracks.iter().zip(periods) {
        let workflow =
            plan.steps.get(track.step.get()).and_then(|step| plan.workflow(step.workflow));
        let mut accounts = result.summary.account.iter();
        let account =
            accounts.find(|account| workflow.is_some_and(|own| own.name == account.workflow));

        for stall in account.into_iter().flat_map(|account| &account.stalls) {
            let time_ms = stall.from_ms.saturating_sub(MARGIN_MS)..stall.to_ms;
            let has_waited = |period: &Period| {
                period.longest_ms >= stall.to_ms.saturating_sub(stall.from_ms) / 2
            };
            for measure in Measure::ALL {
                if !has_period(known, measure, &time_ms) {
                    known.extend(Period::within(track, measure, &time_ms).filter(has_waited));
                }
            }
        }
    }
}

/// The samples outside of all periods. Those next to a period are left out if others remain.
fn normal_samples<'a>(track: &'a Track<'a>, periods: &[Period]) -> Vec<&'a Sample<'a>> {
    let outside = |margin_ms: u64| {
        let samples = track.samples.iter().filter(|sample| {
            periods.iter().all(|Period { time_ms, .. }| {
                sample.point.end_ms() + margin_ms <= time_ms.start
                    || sample.point.at_ms >= time_ms.end + margin_ms
            })
        });
        samples.collect::<Vec<_>>()
    };
    Some(outside(MARGIN_MS)).filter(|samples| !samples.is_empty()).unwrap_or_else(|| outside(0))
}

/// Whether the latency has risen clearly in a period, and not because of the load generator.
fn is_slow_target(track: &Track<'_>, period: &Period, normal: &StepStats<Histogram>) -> bool {
    let samples = track.samples_during(period.time_ms.clone());
    let high = merge_samples(samples);
    let is_long_wait = period.longest_ms >= STALL_MIN_MS
        && high.latency.max() > 5 * normal.latency.percentile(99.0);
    let has_risen = is_long_wait || latency_percentile(&normal.latency, &high.latency).is_some();

    let added = high.latency.mean().saturating_sub(normal.latency.mean());
    let mut lag = Histogram::new();
    samples.iter().for_each(|sample| lag.merge(&sample.point.stats.lag));

    let waiting: usize =
        samples.iter().map(|sample| usize::from(sample.point.strain.waiting)).sum();
    let is_noise =
        added <= NOISE_MIN.max(lag.max()) && waiting > samples.len() * NOISY_WAITING_PERMILLE;
    has_risen && !is_noise && !normal.latency.is_empty()
}

/// The period with which a trouble began. Of two that began together, it is the larger one.
fn leading_period(periods: &[Period]) -> Option<&Period> {
    let start_ms = periods.iter().map(|period| period.time_ms.start).min()?;
    let early = periods.iter().filter(|period| period.time_ms.start <= start_ms + MARGIN_MS / 4);
    early.max_by_key(|period| period.tally.bad)
}

/// Whether no request succeeded in a period, and the target did not refuse them as a rate limiter does.
fn is_outage(track: &Track<'_>, period: &Period) -> bool {
    let samples = track.samples_during(period.time_ms.clone());
    let edge_ms = samples.first().map_or(0, |sample| sample.point.length_ms).max(MARGIN_MS / 2);
    let core_ms = period.time_ms.start + edge_ms..period.time_ms.end.saturating_sub(edge_ms);
    let mut core = track.samples_during(core_ms.clone()).iter();

    let requests = merge_samples(samples);
    let is_refused = matches!(
        main_failure(&requests).outcome,
        Outcome::Http4xx | Outcome::HttpOther | Outcome::CheckFailed
    ) && requests.outcomes.failed() > requests.unanswered();
    !core_ms.is_empty() && !is_refused && core.all(|sample| sample.stats.outcomes[Outcome::Ok] == 0)
}

/// Whether the first slow requests have waited for a long time, in which no response arrived.
fn is_stall(result: &JobResult, track: &Track<'_>, time_ms: &Range<u64>) -> bool {
    let Some(first) = track.samples_during(time_ms.clone()).first() else { return false };
    let wait_ms = first.longest_ms(Measure::Slowness);

    // The result's own series counts each request when it has ended.
    let silent_until_ms = (first.point.at_ms + wait_ms).saturating_sub(MARGIN_MS);
    let meanwhile = PeriodStats::in_range(
        &result.series,
        first.point.end_ms() + MARGIN_MS / 2,
        silent_until_ms,
    );
    wait_ms >= STALL_MIN_MS.max(2 * first.point.length_ms).max((time_ms.end - time_ms.start) / 3)
        && meanwhile.measured_step(track.step, track.part).is_none()
}
