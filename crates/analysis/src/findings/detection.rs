//! Finds the times in which the latency or the error rate of a step was above its normal level.
//!
//! The requests of a step are divided into intervals, and a statistic is computed for each. A run
//! of intervals that are high compared with the earlier ones is a [`Rise`], unless chance explains
//! it.
//!
//! ```text
//! high                  * * * * *
//!                     *
//! normal  * * * * * *             * * *
//!                     ^ onset     ^ recovered
//! ```

use std::ops::Range;

use hyperscale_metrics::{Histogram, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::SeriesPoint;

use super::outages::Outage;
use super::rises::{DEVIATIONS_MIN, ERROR_RATE_MIN, Rise, RiseKind, Statistic, Subject};
use super::samples::{Sample, merge_samples, samples_by_step, with_total_samples};
use crate::statistics::median;

/// The requests of a step are divided into at most this many intervals, each of at least a second.
const INTERVALS_MAX: u64 = 60;
/// An interval needs this many requests for its p95, so that three of them lie beyond it.
const TAIL_REQUESTS_MIN: u64 = 60;
/// The normal level is the lowest median of this many intervals in a row.
const NORMAL_INTERVALS: usize = 3;
/// A gradual rise begins where latency is this factor above normal.
const ONSET_FACTOR: f64 = 1.2;
/// On the slope of a gradual rise, each interval is this factor above the one before.
const SLOPE_FACTOR: f64 = 1.03;
/// A rise that ends is a blip unless it is longer than this, and than a tenth of the run.
const BLIP_MS: u64 = 10_000;
/// The edges of a blip have too few slow requests for the median, but enough for the p95.
const BLIP_MARGIN_MS: u64 = 1_000;
/// A rise that does not end needs this time to count as lasting.
const LASTING_MS: u64 = 3_000;
/// A cold start is this many times as slow as the normal level, which then lasts at least this long.
const COLD_FACTOR: f64 = 2.5;
const WARM_MS: u64 = 4_000;
/// The normal level is at most this factor below the median of all earlier intervals.
const LUCK_FACTOR: f64 = 1.25;
/// A rise on top of another must follow this many intervals within this factor of one level.
const PLATEAU_INTERVALS: usize = 5;
const PLATEAU_FACTOR: f64 = 1.25;

pub(super) fn rises_of_steps(series: &[SeriesPoint], outages: &[Outage]) -> Vec<Rise> {
    let mut rises = Vec::new();
    for (subject, samples) in samples_by_step(series) {
        let remaining = samples_without(&samples, |point| {
            outages.iter().any(|outage| outage.affects(&subject, point))
        });
        rises.extend(rises_of_subject(&subject, &remaining));
    }
    rises
}

/// Leaves out the times of the blips among `known`, which would otherwise be found again.
pub(super) fn rises_of_all_requests(series: &[SeriesPoint], known: &[Rise]) -> Vec<Rise> {
    with_total_samples(series, |samples| {
        rises_of_subject(&Subject::All, &samples_without_blips(samples, known))
    })
}

fn samples_without<'a>(
    samples: &[Sample<'a>],
    is_excluded: impl Fn(&SeriesPoint) -> bool,
) -> Vec<Sample<'a>> {
    let mut remaining = Vec::new();
    let mut follows_gap = false;
    for sample in samples {
        let is_gap = is_excluded(sample.point);
        if !is_gap {
            remaining.push(Sample { follows_gap: follows_gap || sample.follows_gap, ..*sample });
        }
        follows_gap = is_gap;
    }
    remaining
}

fn samples_without_blips<'a>(samples: &[Sample<'a>], rises: &[Rise]) -> Vec<Sample<'a>> {
    samples_without(samples, |point| {
        rises.iter().filter(|rise| !rise.is_lasting()).any(|blip| {
            point.end_ms() + BLIP_MARGIN_MS > blip.onset_ms.start
                && point.at_ms < blip.end_ms() + BLIP_MARGIN_MS
        })
    })
}

/// The number of requests in a sample from which a statistic is computed.
fn request_count(sample: &Sample<'_>, statistic: Statistic) -> u64 {
    match statistic {
        Statistic::Median | Statistic::Tail => sample.successes().min(sample.stats.latency.len()),
        Statistic::ErrorRate => sample.stats.outcomes.ended(),
    }
}

/// Looks for rises in each statistic, and reports an event that shows in several of them only once.
fn rises_of_subject(subject: &Subject, samples: &[Sample<'_>]) -> Vec<Rise> {
    let has_latencies = !merge_samples(samples).latency.is_empty();

    let mut rises = Vec::new();
    for statistic in [Statistic::Median, Statistic::Tail, Statistic::ErrorRate] {
        if statistic != Statistic::ErrorRate && !has_latencies {
            continue;
        }

        // The intervals of the tail are longer, and would join several blips into one rise.
        let samples = match statistic {
            Statistic::Tail => &samples_without_blips(samples, &rises),
            Statistic::Median | Statistic::ErrorRate => samples,
        };

        let requests: u64 = samples.iter().map(|sample| request_count(sample, statistic)).sum();
        let requests_min = match statistic {
            Statistic::Tail => TAIL_REQUESTS_MIN,
            // A rare step gets by with fewer requests, so that it still has up to 30 intervals.
            Statistic::Median | Statistic::ErrorRate => (requests / 30).clamp(3, 20),
        };
        let mut found = Curve::of(subject, samples, statistic, requests_min).rises();
        found.retain(|rise| is_new_event(rise, &rises));
        rises.extend(found);
    }
    rises
}

/// Whether a rise says something that the known rises of its subject do not.
fn is_new_event(rise: &Rise, known: &[Rise]) -> bool {
    // Failures are an event of their own, except for timeouts: those are slow first, and the rise
    // of latency mentions them.
    let outcomes = &rise.high.outcomes;
    let is_mostly_timeouts = outcomes[Outcome::Timeout] * 2 > outcomes.failed();
    if rise.is_of_failures() && !is_mostly_timeouts {
        return true;
    }

    let mut overlapping = known.iter().filter(|other| other.overlaps(rise));
    overlapping.all(|other| rise.is_lasting() && !other.is_lasting())
}

/// Consecutive samples, with the value of a statistic over all of them.
struct Interval<'a> {
    samples: &'a [Sample<'a>],
    time_ms: Range<u64>,
    value: f64,
}

impl Interval<'_> {
    /// Whether chance explains the interval's error rate, if the normal rate is about `level`.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn has_errors_by_chance(&self, level: f64) -> bool {
        let requests: u64 =
            self.samples.iter().map(|sample| request_count(sample, Statistic::ErrorRate)).sum();

        // The level is that of the luckiest intervals, so it is often 0 although errors are usual.
        let rate = level.max(ERROR_RATE_MIN);
        let deviation = (rate * (1.0 - rate) / requests as f64).sqrt();
        self.value < rate + DEVIATIONS_MIN * deviation
    }
}

/// A statistic of a subject over time. Indices and their ranges refer to `intervals`.
struct Curve<'a> {
    subject: &'a Subject,
    statistic: Statistic,
    intervals: Vec<Interval<'a>>,
}

/// Where rises are looked for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    WholeRun,
    WithinRise,
}

impl<'a> Curve<'a> {
    fn of(
        subject: &'a Subject,
        samples: &'a [Sample<'a>],
        statistic: Statistic,
        requests_min: u64,
    ) -> Self {
        let ranges = interval_ranges(samples, statistic, requests_min);
        let intervals = ranges.into_iter().filter_map(|range| {
            let samples = &samples[range];
            let stats = merge_samples(samples);
            let has_value = statistic == Statistic::ErrorRate || !stats.latency.is_empty();
            has_value.then(|| Interval {
                samples,
                time_ms: time_spanned(samples),
                value: statistic.of(&stats),
            })
        });
        Self { subject, statistic, intervals: intervals.collect() }
    }

    fn rises(&self) -> Vec<Rise> {
        let mut rises = self.rises_in(0..self.intervals.len(), Scope::WholeRun);
        if self.statistic == Statistic::Median {
            rises.extend(self.cold_start());
        }
        rises
    }

    /// Walks through a range, and compares each interval with the normal level of the earlier ones.
    fn rises_in(&self, range: Range<usize>, scope: Scope) -> Vec<Rise> {
        let mut rises = Vec::new();
        let mut index = range.start + NORMAL_INTERVALS;

        while index < range.end {
            let earlier = range.start..index;
            let Some(level) = self.normal_level(earlier.clone()) else { break };

            // Within another rise, only a lasting step up from a plateau counts. Otherwise, one
            // gradual rise would be reported many times.
            if let Some(high) = self.leading_high_run(index..range.end, level)
                && let Some(rise) = self.significant_rise(range.start, high.clone(), level)
                && (scope == Scope::WholeRun
                    || (rise.is_lasting() && self.ends_in_plateau(earlier, level)))
            {
                index = high.end;
                rises.extend(self.with_further_rises(rise, high));
            } else {
                index += 1;
            }
        }
        rises
    }

    /// Returns a rise, followed by those that came on top of it within its `high` intervals.
    fn with_further_rises(&self, mut rise: Rise, high: Range<usize>) -> Vec<Rise> {
        if !rise.is_lasting() || self.statistic != Statistic::Median {
            return vec![rise];
        }

        // The requests of the first rise end one interval before the next rise, because that
        // interval can already have its slowest requests.
        let further = self.rises_in(high.clone(), Scope::WithinRise);
        if let Some(next_ms) = further.iter().map(|next| next.onset_ms.start).min() {
            let intervals = &self.intervals[high];
            let own = intervals.partition_point(|interval| interval.time_ms.start < next_ms);
            let own = &intervals[..own.max(2) - 1];
            rise.high = merge_intervals(own);
            rise.high_ms.end = own[own.len() - 1].time_ms.end;
        }
        std::iter::once(rise).chain(further).collect()
    }

    /// The lowest level that lasted in a range; `None` if the range is too short.
    fn normal_level(&self, range: Range<usize>) -> Option<f64> {
        let median_of = |part: &[Interval<'_>]| median(part.iter().map(|interval| interval.value));
        let intervals = &self.intervals[range];
        let lowest = intervals.windows(NORMAL_INTERVALS).filter_map(median_of).reduce(f64::min)?;

        // If latency scatters widely, a few intervals are far below the usual level by luck.
        let is_scattered = self.statistic != Statistic::ErrorRate
            && intervals
                .windows(2)
                .filter(|pair| pair[1].value * LUCK_FACTOR < pair[0].value)
                .count()
                * 5
                > intervals.len();
        Some(if is_scattered { lowest.max(median_of(intervals)? / LUCK_FACTOR) } else { lowest })
    }

    fn is_high(&self, interval: &Interval<'_>, level: f64) -> bool {
        self.statistic.is_high(level, interval.value)
    }

    /// The high intervals with which a range begins, if there are any.
    fn leading_high_run(&self, range: Range<usize>, level: f64) -> Option<Range<usize>> {
        let is_high =
            |index: usize| index < range.end && self.is_high(&self.intervals[index], level);
        if !is_high(range.start) {
            return None;
        }

        // A single lower interval does not end the run if two high ones follow.
        let mut end = range.start;
        while is_high(end)
            || (is_high(end + 1) && is_high(end + 2))
            || self.has_errors_after(end..range.end, level)
        {
            end += 1;
        }
        Some(range.start..end)
    }

    /// Whether the next intervals together still have a high error rate. Each has too few requests to
    /// show a recovery.
    fn has_errors_after(&self, range: Range<usize>, level: f64) -> bool {
        let next = self.intervals[range].iter().take(NORMAL_INTERVALS);
        self.statistic == Statistic::ErrorRate
            && self.statistic.is_high(level, self.statistic.of(&merge_intervals(next)))
    }

    fn ends_in_plateau(&self, range: Range<usize>, level: f64) -> bool {
        let Some(last) = self.intervals[range].last_chunk::<PLATEAU_INTERVALS>() else {
            return false;
        };
        last.iter().all(|interval| {
            interval.value < level * PLATEAU_FACTOR && interval.value > level / PLATEAU_FACTOR
        })
    }

    /// The rise in the intervals `high`, unless chance explains it. It is compared with the earlier
    /// intervals from `first` on, whose normal level is `level`.
    fn significant_rise(&self, first: usize, high: Range<usize>, level: f64) -> Option<Rise> {
        let intervals = &self.intervals;
        let onset = self.onset(first, high.start, level);
        let normal_stats = self.normal_stats(first..onset, level);
        let high_stats = merge_intervals(&intervals[high.clone()]);
        // `has_risen` includes the significance test, over the merged requests of both sides.
        if !self.statistic.has_risen(&normal_stats, &high_stats) {
            return None;
        }

        let start_ms = self.start_of_rise(&intervals[onset], level);
        let end_ms = intervals[high.end - 1].time_ms.end;
        let length_ms = end_ms - start_ms;
        let has_recovered = high.end < intervals.len();
        // A rise that was still going on at the end of the run has an unknown length, so a shorter
        // time is enough for it.
        let is_lasting = if has_recovered {
            let run_ms = intervals[intervals.len() - 1].time_ms.end - intervals[0].time_ms.start;
            length_ms > BLIP_MS.max(run_ms / 10)
        } else {
            length_ms >= LASTING_MS && high.len() > 1
        };

        // These include the neighbors of high intervals, which `normal_stats` may leave out.
        let normal_intervals = self.normal_intervals(first..onset, level);
        Some(Rise {
            subject: self.subject.clone(),
            kind: if is_lasting { RiseKind::Lasting } else { RiseKind::Blip },
            statistic: self.statistic,
            normal: normal_stats,
            high: high_stats,
            high_ms: intervals[high.start].time_ms.start..end_ms,
            normal_times_ms: normal_intervals.map(|interval| interval.time_ms.clone()).collect(),
            onset_ms: start_ms..intervals[high.start].time_ms.end,
            length_ms,
            recovered_ms: has_recovered.then_some(end_ms),
        })
    }

    /// The interval in which a rise began. Latency can climb for a while before it counts as high,
    /// so this walks back down the slope, but leaves enough normal intervals after `first`.
    fn onset(&self, first: usize, first_high: usize, level: f64) -> usize {
        if self.statistic == Statistic::ErrorRate {
            // Errors that begin early in a test are already part of `level`.
            let has_new_errors = |&index: &usize| {
                let earlier = self.statistic.of(&merge_intervals(&self.intervals[first..index]));
                self.is_high(&self.intervals[index], earlier)
            };
            let backwards = (first + 1..first_high).rev();
            return backwards.take_while(has_new_errors).last().unwrap_or(first_high);
        }

        let is_on_slope = |&index: &usize| {
            let value = self.intervals[index].value;
            value >= level * ONSET_FACTOR && value * SLOPE_FACTOR < self.intervals[index + 1].value
        };
        let backwards = (first + NORMAL_INTERVALS..first_high).rev();
        backwards.take_while(is_on_slope).last().unwrap_or(first_high)
    }

    /// When a rise began within its first interval. That can span a long time without any request.
    fn start_of_rise(&self, first: &Interval<'_>, level: f64) -> u64 {
        if self.statistic == Statistic::ErrorRate || !self.is_high(first, level) {
            return first.time_ms.start;
        }

        let is_slow =
            |sample: &&Sample<'_>| self.statistic.is_high(level, sample.slowest().as_secs_f64());
        first.samples.iter().find(is_slow).map_or(first.time_ms.start, |sample| sample.point.at_ms)
    }

    /// The intervals of a range that are not high, or only by chance. Without the latter, scattered
    /// errors would seem to be a rise from an error rate of 0.
    fn normal_intervals(
        &self,
        range: Range<usize>,
        level: f64,
    ) -> impl Iterator<Item = &Interval<'a>> {
        self.intervals[range].iter().filter(move |interval| {
            !self.is_high(interval, level)
                || (self.statistic == Statistic::ErrorRate && interval.has_errors_by_chance(level))
        })
    }

    /// The requests that represent the normal level in a range, which a rise must follow.
    fn normal_stats(&self, range: Range<usize>, level: f64) -> StepStats<Histogram> {
        // An interval next to a high one can have slow requests that its median does not show, so
        // it is left out if enough others remain.
        let has_normal_neighbors = |&index: &usize| {
            let around = &self.intervals[index.saturating_sub(1).max(range.start)..=index + 1];
            around.iter().all(|interval| !self.is_high(interval, level))
        };
        let undisturbed: Vec<_> = range
            .clone()
            .filter(has_normal_neighbors)
            .map(|index| &self.intervals[index])
            .collect();

        if self.statistic == Statistic::Median && undisturbed.len() > NORMAL_INTERVALS {
            merge_intervals(without_slow_start(undisturbed))
        } else {
            merge_intervals(self.normal_intervals(range, level))
        }
    }

    /// The first intervals, if they are high compared with the level in the first half of the run.
    fn cold_start(&self) -> Option<Rise> {
        let level = self.normal_level(0..self.intervals.len() / 2)?;
        let is_high = |interval: &&Interval<'_>| self.is_high(interval, level);
        let cold_count = self.intervals.iter().take_while(is_high).count();
        let (cold, rest) = self.intervals.split_at(cold_count);
        let start_ms = cold.first()?.time_ms.start;
        let normal = merge_intervals(rest.iter().take_while(|interval| !is_high(interval)));
        let high = merge_intervals(cold);

        let warm = rest.iter().take_while(|interval| !is_high(interval)).last()?;

        // The start can end within an interval, whose median does not show that.
        let slow_from = (level * self.statistic.of(&high)).sqrt();
        let samples = cold.iter().chain(rest.first()).flat_map(|interval| interval.samples);
        let mut slow =
            samples.filter(|sample| self.statistic.of(&merge_samples([*sample])) > slow_from);
        let end_ms = slow.next_back()?.point.end_ms();

        // VUs that start together also queue together at first, and again whenever more are added.
        let is_mild = self.statistic.of(&high) < COLD_FACTOR * self.statistic.of(&normal);
        if is_mild || warm.time_ms.end < end_ms + WARM_MS {
            return None;
        }

        self.statistic.has_risen(&normal, &high).then(|| Rise {
            subject: self.subject.clone(),
            kind: RiseKind::ColdStart,
            statistic: self.statistic,
            normal,
            high,
            high_ms: start_ms..end_ms,
            normal_times_ms: Vec::new(),
            onset_ms: start_ms..end_ms,
            length_ms: end_ms - start_ms,
            recovered_ms: Some(end_ms),
        })
    }
}

/// Leaves out the first intervals if their p95 is far above the usual one. VUs that start together
/// queue together at first, which a median does not show.
fn without_slow_start<'a>(
    intervals: Vec<&'a Interval<'a>>,
) -> impl Iterator<Item = &'a Interval<'a>> {
    let tail = |interval: &Interval<'_>| Statistic::Tail.of(&merge_samples(interval.samples));
    let usual = median(intervals.iter().map(|interval| tail(interval))).unwrap_or(f64::INFINITY);
    intervals.into_iter().skip_while(move |interval| Statistic::Tail.is_high(usual, tail(interval)))
}

/// Divides samples into ranges with at least `requests_min` requests each. A smaller remainder
/// joins the last range.
fn interval_ranges(
    samples: &[Sample<'_>],
    statistic: Statistic,
    requests_min: u64,
) -> Vec<Range<usize>> {
    let time = time_spanned(samples);
    let length_min_ms = ((time.end - time.start) / INTERVALS_MAX).max(1_000);

    let mut ranges = Vec::new();
    let mut start = 0;
    let mut requests = 0;
    for (index, sample) in samples.iter().enumerate() {
        // An interval that spanned a gap would date a later change before that gap.
        if sample.follows_gap {
            start = index;
            requests = 0;
        }

        requests += request_count(sample, statistic);
        if requests >= requests_min
            && sample.point.end_ms() - samples[start].point.at_ms >= length_min_ms
        {
            ranges.push(start..index + 1);
            start = index + 1;
            requests = 0;
        }
    }

    if let Some(last) = ranges.last_mut() {
        last.end = samples.len();
    }
    ranges
}

/// The job time that some samples span, in milliseconds.
fn time_spanned(samples: &[Sample<'_>]) -> Range<u64> {
    match (samples.first(), samples.last()) {
        (Some(first), Some(last)) => first.point.at_ms..last.point.end_ms(),
        _ => 0..0,
    }
}

fn merge_intervals<'a>(
    intervals: impl IntoIterator<Item = &'a Interval<'a>>,
) -> StepStats<Histogram> {
    merge_samples(intervals.into_iter().flat_map(|interval| interval.samples))
}
