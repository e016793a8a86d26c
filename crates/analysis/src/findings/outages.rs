//! Finds the times in which the target served no request of a step.
//!
//! An outage has one of two shapes. Either consecutive requests fail, or requests *hang*: they all
//! wait until the same moment, after which the target is fast again. A target that refuses requests
//! on purpose, as a rate limiter does, is available.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Histogram, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::{JobResult, PeriodStats, SeriesPoint, millis};

use super::rises::{DEVIATIONS_MIN, Subject};
use super::samples::{Sample, merge_samples, samples_by_step, with_total_samples};
use crate::statistics::{median, share_rise};

/// An outage affects at least this many requests, unless it stalled a workflow.
const REQUESTS_MIN: u64 = 5;
/// A shorter burst of failures is only a spike of the error rate.
const FAILING_MIN_MS: u64 = 1_000;
/// If a queue exceeds the timeout for a shorter time, that is only the peak of a rise of latency.
const OVERLOAD_MIN_MS: u64 = 1_500;
/// A shorter hang is only a latency spike.
const HANG_MIN_MS: u64 = 3_000;
/// The error rate of this many samples on each side must give an outage less than this probability.
const NEARBY_SAMPLES: usize = 12;
const CHANCE_MAX: f64 = 1e-6;
/// The start and the end of an outage are uncertain by about this much.
const MARGIN_MS: u64 = 1_000;

/// A time in which no request of a subject was served. All times are job times.
pub(super) struct Outage {
    pub(super) subject: Subject,
    /// The time in which requests are known to have failed or waited.
    pub(super) time_ms: Range<u64>,
    /// When the last successful request before the outage was due, or 0 if there was none.
    last_success_ms: u64,
    /// When a request succeeded again, if one ever did.
    pub(super) recovered_ms: Option<u64>,
    pub(super) requests: StepStats<Histogram>,
    pub(super) kind: OutageKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutageKind {
    Errors,
    NoResponse,
    /// Latency grew until it reached the timeout. The target may still be working off its queue.
    Overload,
}

impl Outage {
    /// Whether the requests of a subject that were due in a point may be part of this outage.
    pub(super) fn affects(&self, subject: &Subject, point: &SeriesPoint) -> bool {
        (self.subject == Subject::All || self.subject == *subject)
            && point.end_ms() >= self.time_ms.start
            && self.recovered_ms.is_none_or(|recovered| point.at_ms < recovered + MARGIN_MS)
    }

    /// The times at which the affected requests were due.
    pub(super) fn affected_ms(&self) -> Range<u64> {
        let end_ms = self.recovered_ms.map_or(u64::MAX, |recovered| recovered + MARGIN_MS / 2);
        self.time_ms.start.saturating_sub(MARGIN_MS / 2)..end_ms
    }

    /// Whether the start and the recovery of this outage also describe that of another step.
    pub(super) fn includes(&self, other: &Self) -> bool {
        let has_same_end = match (self.recovered_ms, other.recovered_ms) {
            (Some(own), Some(others)) => {
                other.time_ms.end <= own + MARGIN_MS && own <= others + MARGIN_MS
            }
            (None, None) => true,
            _ => false,
        };

        has_same_end
            && self.kind == other.kind
            && self.subject != other.subject
            && other.last_success_ms <= self.time_ms.start + MARGIN_MS
            && self.time_ms.start <= other.time_ms.start + MARGIN_MS
    }
}

/// All outages of a job, the one with the most requests first. `series` counts each request at the
/// time at which it was due.
pub(super) fn find_outages(result: &JobResult, series: &[SeriesPoint]) -> Vec<Outage> {
    let mut outages = Vec::new();
    for (subject, samples) in samples_by_step(series) {
        outages.extend(History::new(result, subject, &samples).outages());
    }

    // Steps that are too rare to show an outage can do so together.
    if outages.is_empty() {
        outages = with_total_samples(series, |samples| {
            History::new(result, Subject::All, samples).outages()
        });
    }

    outages.sort_by_key(|outage| std::cmp::Reverse(outage.requests.outcomes.total()));
    outages
}

/// The samples of a subject that contain a success or a failure.
struct History<'a> {
    result: &'a JobResult,
    subject: Subject,
    samples: Vec<Sample<'a>>,
    successes: u64,
    failures: u64,
}

impl<'a> History<'a> {
    fn new(result: &'a JobResult, subject: Subject, samples: &[Sample<'a>]) -> Self {
        let mut samples = samples.to_vec();
        samples.retain(|sample| sample.successes() + sample.failures() > 0);

        let successes = samples.iter().map(Sample::successes).sum();
        let failures = samples.iter().map(Sample::failures).sum();
        Self { result, subject, samples, successes, failures }
    }

    fn outages(&self) -> Vec<Outage> {
        let mut outages: Vec<Outage> = Vec::new();
        let mut start = 0;
        for run in self.samples.chunk_by(|a, b| a.successes() == 0 && b.successes() == 0) {
            if run[0].successes() == 0 {
                outages.extend(self.failing_outage(start..start + run.len()));
            }
            start += run.len();
        }

        for time_ms in self.sudden_waits().into_iter().chain(self.stalls()) {
            let is_known = outages.iter().any(|known| {
                known.time_ms.start < time_ms.end
                    && known.recovered_ms.is_none_or(|recovered| time_ms.start < recovered)
            });
            if !is_known {
                outages.extend(self.hang(time_ms));
            }
        }
        outages
    }

    /// The outage in a range of samples without any success, unless chance explains them.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn failing_outage(&self, range: Range<usize>) -> Option<Outage> {
        let previous = self.samples[..range.start].last();
        let recovered_ms = first_success_ms(&self.samples[range.end..]);
        let nearby_error_rate = self.error_rate_around(&range);
        let run = &self.samples[range];
        let first = run.first()?;
        let last = run.last()?;

        let failures: u64 = run.iter().map(Sample::failures).sum();
        let other_failures = self.failures - failures;
        let elsewhere = (other_failures, other_failures + self.successes);
        let end_ms = last.point.end_ms() + millis(last.slowest());
        let end_ms = end_ms.min(recovered_ms.unwrap_or(u64::MAX));
        if failures < REQUESTS_MIN
            || end_ms < first.point.at_ms + FAILING_MIN_MS
            || share_rise(elsewhere, (failures, failures)) < DEVIATIONS_MIN
        {
            return None;
        }

        // Among many other failures, a short run without a success is likely to be chance.
        if nearby_error_rate.powf(failures as f64) > CHANCE_MAX {
            return None;
        }

        let requests = merge_samples(run);
        let without_response = requests.outcomes[Outcome::Timeout] + requests.unanswered();
        let kind = if without_response * 2 > failures {
            let is_overload =
                previous.is_some_and(|sample| self.has_climbed(sample, first.slowest()));
            let is_brief =
                recovered_ms.is_some() && last.point.end_ms() < first.point.at_ms + OVERLOAD_MIN_MS;
            let is_outage = if is_overload {
                !is_brief
            } else {
                self.was_silent(&(first.point.at_ms..end_ms), run)
            };
            if !is_outage {
                return None;
            }
            if is_overload { OutageKind::Overload } else { OutageKind::NoResponse }
        } else if (self.unavailable_count(&requests) + without_response) * 2 > failures {
            OutageKind::Errors
        } else {
            return None;
        };

        // The first failures usually share a sample with the last successes.
        let start_ms = match previous {
            Some(sample) if sample.failures() > 0 => sample.point.middle_ms(),
            Some(_) | None => first.point.at_ms,
        };
        Some(Outage {
            subject: self.subject.clone(),
            time_ms: start_ms..end_ms,
            last_success_ms: previous.map_or(0, |sample| sample.point.at_ms),
            recovered_ms,
            requests,
            kind,
        })
    }

    /// The mean error rate of the samples on both sides of a range. The direct neighbors are left
    /// out, because the outage may begin and end within them.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn error_rate_around(&self, range: &Range<usize>) -> f64 {
        let before = self.samples[..range.start].iter().rev().skip(1).take(NEARBY_SAMPLES);
        let after = self.samples[range.end..].iter().skip(1).take(NEARBY_SAMPLES);

        let rates: Vec<f64> = before
            .chain(after)
            .map(|sample| {
                sample.failures() as f64 / (sample.failures() + sample.successes()) as f64
            })
            .collect();
        rates.iter().sum::<f64>() / rates.len().max(1) as f64
    }

    /// Whether even the fastest request of a sample was far above normal, and near the timeout.
    fn has_climbed(&self, sample: &Sample<'_>, timeout: Duration) -> bool {
        let earlier =
            self.samples.iter().take_while(|early| early.point.at_ms < sample.point.at_ms);
        let initial = median(earlier.take(9).map(|early| early.fastest().as_secs_f64()));

        sample.fastest() >= timeout / 4
            && initial.is_some_and(|initial| sample.fastest().as_secs_f64() >= 2.0 * initial)
    }

    /// The number of errors that show an unavailable target, as opposed to a refused request.
    fn unavailable_count(&self, requests: &StepStats<Histogram>) -> u64 {
        let outcomes = &requests.outcomes;
        let disconnected = outcomes[Outcome::Connect]
            + outcomes[Outcome::Reset]
            + outcomes[Outcome::Dns]
            + outcomes[Outcome::Tls];

        // A database rejects requests while it shuts down or starts, but so does a quota.
        let is_down = disconnected > 0 || self.is_rejected_as_unavailable();
        let rejected = if is_down { outcomes[Outcome::Rejected] } else { 0 };
        disconnected + rejected + outcomes[Outcome::Http5xx]
    }

    /// Whether the most frequent rejection of the step is a status such as gRPC's `UNAVAILABLE`.
    fn is_rejected_as_unavailable(&self) -> bool {
        let Subject::Step(index, part) = &self.subject else { return false };
        let name = self.result.plan.names().step_or_part(*index, part.as_deref());

        let errors = self.result.summary.errors.iter();
        errors
            .filter(|error| error.step == name && error.outcome == Outcome::Rejected.as_str())
            .max_by_key(|error| error.count)
            .is_some_and(|error| error.cause.to_lowercase().contains("unavailable"))
    }

    /// The times for which all requests of a sample waited, right after a much faster sample. This
    /// is how a hang begins under an arrival rate.
    fn sudden_waits(&self) -> Vec<Range<u64>> {
        let mut waits = Vec::new();
        for pair in self.samples.windows(2) {
            let wait_ms = millis(pair[1].fastest());
            if wait_ms < HANG_MIN_MS || wait_ms < 10 * millis(pair[0].fastest()) {
                continue;
            }

            let time_ms = pair[1].point.at_ms..pair[1].point.middle_ms() + wait_ms;
            let waiting = self.due_between(time_ms.start, time_ms.end);
            if waiting.iter().map(Sample::successes).sum::<u64>() >= REQUESTS_MIN {
                waits.push(time_ms);
            }
        }
        waits
    }

    /// The stalls of the subject's workflow. Looping VUs send nothing while they hang, so their
    /// samples alone do not show the outage.
    fn stalls(&self) -> Vec<Range<u64>> {
        let plan = &self.result.plan;
        let Some(workflow) = self.subject.workflow(plan).and_then(|at| plan.workflows.get(at))
        else {
            return Vec::new();
        };

        let accounts = self.result.summary.account.iter();
        accounts
            .filter(|account| account.workflow == workflow.name)
            .flat_map(|account| &account.stalls)
            .map(|stall| stall.from_ms..stall.to_ms)
            .collect()
    }

    /// The outage in a time, if the requests of the subject confirm that the target hung in it.
    fn hang(&self, time_ms: Range<u64>) -> Option<Outage> {
        let length_ms = time_ms.end.checked_sub(time_ms.start)?;
        if length_ms < HANG_MIN_MS {
            return None;
        }

        let half = Duration::from_millis(length_ms / 2);
        let affected = self.due_between(time_ms.start.saturating_sub(2 * MARGIN_MS), time_ms.end);
        let first_hung = affected.iter().find(|sample| {
            // In a queue that still moves, no request waits for nearly the whole time.
            sample.slowest() >= half + half / 2 || sample.stats.outcomes[Outcome::Timeout] > 0
        })?;

        // A frozen generator and the backoff between retries look like a hang too.
        let has_own_delay = affected.iter().any(|sample| {
            sample.stats.retries > 0 || !sample.point.stats.lag.above(half.into()).is_empty()
        });
        let has_response = !self.was_silent(&time_ms, affected);

        // A target that remains slow afterwards has slowed down, and did not hang.
        let later = self.due_between(time_ms.end, u64::MAX);
        let next_success = later.iter().find(|sample| sample.successes() > 0);
        let remains_slow = next_success.is_some_and(|sample| sample.fastest() >= half);
        let is_end_unknown = next_success.is_none() && first_hung.failures() == 0;
        if has_own_delay || has_response || remains_slow || is_end_unknown {
            return None;
        }

        // VUs that reach a slow step together also wait together, between two faster steps.
        if self.subject == Subject::All && !self.has_unusual_wait(affected, half) {
            return None;
        }

        let mut earlier = self.due_between(0, first_hung.point.end_ms()).iter();
        let last_served = earlier.rfind(|sample| sample.successes() > 0 && sample.fastest() < half);
        Some(Outage {
            subject: self.subject.clone(),
            time_ms: first_hung.point.middle_ms().min(time_ms.end)..time_ms.end,
            last_success_ms: last_served.map_or(0, |sample| sample.point.at_ms),
            recovered_ms: next_success.map(|_| time_ms.end),
            requests: merge_samples(affected),
            kind: OutageKind::NoResponse,
        })
    }

    /// Whether no response arrived in a time, and the `waiting` requests were not receiving one.
    fn was_silent(&self, time_ms: &Range<u64>, waiting: &[Sample<'_>]) -> bool {
        // The result's own series counts each request when it has ended.
        let inner_ms = time_ms.start + MARGIN_MS..time_ms.end.saturating_sub(MARGIN_MS);
        let points = PeriodStats::between(&self.result.series, inner_ms.start, inner_ms.end);
        let inner = points.iter().filter(|point| point.end_ms() <= inner_ms.end);
        let mut steps = inner.flat_map(|point| point.stats.steps_and_parts());
        let has_response = steps.any(|(index, part, step)| {
            let is_own = self.subject == Subject::All
                || self.subject == Subject::Step(index, part.map(str::to_owned));
            let outcomes = &step.outcomes;
            is_own && outcomes.ended() > outcomes[Outcome::Timeout] + outcomes[Outcome::Connect]
        });

        // If the first byte came early, the request may have spent its time on a long transfer.
        let was_receiving = |sample: &Sample<'_>| {
            let (.., first_byte) = sample.stats.first_byte.sum_min_max();
            !sample.stats.first_byte.is_empty()
                && sample.stats.unanswered() == 0
                && first_byte.duration() < sample.slowest() / 2
        };
        !has_response
            && !waiting.iter().max_by_key(|sample| sample.slowest()).is_some_and(was_receiving)
    }

    /// Whether a step timed out in the `affected` samples, or took at least `wait` although it is
    /// usually faster. A step that succeeded at no other time may always be that slow.
    fn has_unusual_wait(&self, affected: &[Sample<'_>], wait: Duration) -> bool {
        let (Some(first), Some(last)) = (affected.first(), affected.last()) else { return false };
        if affected.iter().any(|sample| sample.stats.outcomes[Outcome::Timeout] > 0) {
            return true;
        }

        let affected_ms = first.point.at_ms..=last.point.at_ms;
        let has_waited = |sample: &Sample<'_>| {
            affected_ms.contains(&sample.point.at_ms) && sample.slowest() >= wait
        };

        let steps = samples_by_step(self.samples.iter().map(|sample| sample.point));
        steps.values().filter(|samples| samples.iter().any(has_waited)).any(|samples| {
            let others =
                samples.iter().filter(|sample| sample.successes() > 0 && !has_waited(sample));
            let usual = median(others.map(|sample| sample.fastest().as_secs_f64()));
            usual.is_some_and(|usual| usual < wait.as_secs_f64())
        })
    }

    fn due_between(&self, from_ms: u64, to_ms: u64) -> &[Sample<'a>] {
        let index = |ms: u64| self.samples.partition_point(|sample| sample.point.at_ms < ms);
        &self.samples[index(from_ms)..index(to_ms.max(from_ms))]
    }
}

/// When the first successful response arrived. After a hang, that is long after it was due.
fn first_success_ms(samples: &[Sample<'_>]) -> Option<u64> {
    let mut earliest: Option<u64> = None;
    for sample in samples.iter().filter(|sample| sample.successes() > 0) {
        if earliest.is_some_and(|earliest| earliest <= sample.point.at_ms) {
            break;
        }

        let latency = merge_samples([sample]).latency;
        let wait = if latency.is_empty() { sample.fastest() } else { latency.percentile(50.0) };
        let end_ms = sample.point.middle_ms() + millis(wait);
        earliest = Some(end_ms.min(earliest.unwrap_or(u64::MAX)));
    }
    earliest
}
