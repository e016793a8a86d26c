//! Computes the thresholds of a test from the target's log. It does not look at the result.

use std::collections::BTreeMap;

use super::requests::{Repeats, Request, requests_of, slack_of};
use super::samples::{Expectation, Sample, evaluate, has_data, hits};
use super::span::{Fact, Span};
use super::waits::Waits;
use crate::case::{Aggregate, Case, Language, Metric, Threshold, paths};
use crate::log::{Entry, Log};

pub(super) struct Thresholds<'a> {
    case: &'a Case,
    log: &'a Log,
    waits: &'a Waits<'a>,
    slack: f64,
}

impl<'a> Thresholds<'a> {
    pub(super) fn new(case: &'a Case, log: &'a Log, waits: &'a Waits<'a>) -> Self {
        Self { case, log, waits, slack: slack_of(log) }
    }

    pub(super) fn expectation(&self, threshold: &Threshold) -> Expectation {
        let samples = self.samples(threshold);
        match evaluate(&samples, threshold) {
            Expectation::Fails => Expectation::Fails,
            _ if !self.waits.is_log_complete() => Expectation::Unclear,
            // A threshold without data after the warm-up includes the warm-up.
            Expectation::Unclear if self.case.test.warmup > 0.0 => {
                let possible = samples.iter().filter(|sample| sample.is_hit != Fact::No).count();
                let passes_both_ways = match threshold.aggregate {
                    Aggregate::CountBelow => (possible as f64) < threshold.limit,
                    _ => possible == 0 && samples.iter().any(|sample| sample.is_whole),
                };
                if passes_both_ways { Expectation::Passes } else { Expectation::Unclear }
            }
            expectation => expectation,
        }
    }

    /// The possible number of samples that are beyond the limit, or that a count selects.
    pub(super) fn hits(&self, threshold: &Threshold) -> Span {
        let samples = self.samples(threshold);
        let mut hits = hits(&samples);
        // An unanswered request can decide a threshold, but is not a part of its value.
        hits.low = Span::count(samples.iter().filter(|it| it.is_whole).map(Sample::counts)).low;
        if self.case.test.warmup > 0.0 && !has_data(&samples) {
            hits.high = Span::count(samples.iter().map(|sample| sample.is_hit)).high;
        }

        // Requests that start just before the stop may never reach the target.
        if !matches!(threshold.metric, Metric::Status(_)) {
            for load in self.case.test.workflows.iter().map(|workflow| &workflow.load) {
                hits.high +=
                    (f64::from(load.peak()) * if load.is_rate() { self.slack } else { 1.0 }).ceil();
            }
        }
        if self.waits.is_log_complete() { hits } else { Span::new(hits.low, f64::INFINITY) }
    }

    fn samples(&self, threshold: &Threshold) -> Vec<Sample> {
        let is_error_rate = threshold.metric == Metric::Failed;
        let repeats = if is_error_rate { Repeats::Joined } else { Repeats::Separate };
        let mut requests = requests_of(self.case, self.log, repeats);
        requests.retain(|request| threshold.scope.selects(request.workflow, &request.step));
        // Only in a YAML test does Hyperscale know which requests prepare a VU.
        if self.case.language == Language::Yaml {
            let preparation = [paths::LOGIN, paths::CONNECT, paths::CLOSE];
            requests.retain(|request| !preparation.contains(&request.step.name.as_str()));
        }

        let of_requests = requests.iter().flat_map(|request| self.samples_of(request, threshold));
        match threshold.metric {
            Metric::IterationDuration => self.iterations(&requests, threshold),
            Metric::Delivery(_) => {
                self.log.of(paths::DELIVERY).map(|entry| self.delivery(entry, threshold)).collect()
            }
            Metric::Latency => of_requests.chain(self.blocked_iterations(threshold)).collect(),
            _ => of_requests.collect(),
        }
    }

    /// A request belongs to the time of its first arrival.
    fn samples_of(&self, request: &Request<'_>, threshold: &Threshold) -> Vec<Sample> {
        let is_whole = request.is_whole();
        let due = self.waits.earliest_due(request.first.arrival, self.slack);
        // A retry may belong to the time of its request, or to its own.
        let of_attempt = |attempt: &Entry, is_hit| Sample {
            is_in_range: self.is_in_range(threshold, Span::new(due, attempt.arrival)),
            is_whole,
            is_hit,
            time: Span::at(0.0),
        };
        let latest = if request.workflow.retry.is_some() { request.last } else { request.first };
        let timed =
            |time: Span| Sample { time, ..of_attempt(latest, time.is_above(threshold.limit)) };

        match &threshold.metric {
            Metric::Latency => vec![timed(request.latency())],
            Metric::ServiceTime => vec![timed(request.service_time())],
            Metric::FirstByte => {
                let is_whole = is_whole && request.lacks_response() == Fact::No;
                vec![Sample { is_whole, ..timed(request.first_byte()) }]
            }
            Metric::Failed => vec![of_attempt(latest, request.has_failed())],
            Metric::Requests => vec![of_attempt(latest, request.is_counted())],
            Metric::Checks(only) => (request.step.checks.iter())
                .filter(|check| only.as_ref().is_none_or(|only| only == *check))
                .map(|check| of_attempt(latest, request.fails_check(check)))
                .collect(),
            Metric::Status(status) => (request.attempts.iter())
                .map(|attempt| {
                    let has_status =
                        Fact::new(attempt.response().is_some(), attempt.status == Some(*status));
                    of_attempt(attempt, has_status.and(request.has_seen(attempt)))
                })
                .collect(),
            Metric::Retries => (request.attempts.iter().enumerate())
                .map(|(number, attempt)| {
                    of_attempt(
                        attempt,
                        if number == 0 { Fact::No } else { request.has_seen(attempt) },
                    )
                })
                .collect(),
            Metric::IterationDuration | Metric::Delivery(_) => Vec::new(),
        }
    }

    /// Whether something that was due within `due` is after the warm-up, and within `during`.
    fn is_in_range(&self, threshold: &Threshold, due: Span) -> Fact {
        let due = due.widened(self.slack);
        let is_from = |start: f64| if start > 0.0 { due.is_above(start) } else { Fact::Yes };

        let Some(range) = &threshold.scope.during else { return is_from(self.case.test.warmup) };
        is_from(range.start).and(Fact::new(due.high < range.end, due.low < range.end))
    }

    fn iterations(&self, requests: &[Request<'_>], threshold: &Threshold) -> Vec<Sample> {
        let mut iterations: BTreeMap<_, (&Request<'_>, &Request<'_>)> = BTreeMap::new();
        for request in requests {
            let key = (&request.workflow.name, &request.first.vu, request.first.iteration);
            iterations.entry(key).or_insert((request, request)).1 = request;
        }

        let sample = |(first, last): (&Request<'_>, &Request<'_>)| {
            let workflow = first.workflow;
            let start = first.first.arrival;
            let pauses = last.step.pause_after + workflow.pause;
            let end = if last.may_wait() { f64::INFINITY } else { last.last.end + pauses };
            let time = Span::new(
                last.first.arrival - start + last.latency().low,
                end - start + self.slack,
            );
            Sample {
                // The manual leaves open whether `during` takes an iteration by its start or its end.
                is_in_range: self.is_in_range(threshold, Span::new(start, end)),
                is_whole: last.is_whole()
                    && workflow.steps.last() == Some(&last.step)
                    && last.last.end + pauses < workflow.stop() - self.slack,
                is_hit: time.is_above(threshold.limit),
                time,
            }
        };
        iterations.into_values().map(sample).collect()
    }

    /// The iterations that an arrival rate has started while a shared token was overdue.
    fn blocked_iterations(&self, threshold: &Threshold) -> Vec<Sample> {
        let load = &self.case.test.main().load;
        let rate = if load.is_rate() { f64::from(load.peak()) } else { 0.0 };

        let mut samples = Vec::new();
        for wait in self.waits.shared_token_waits() {
            for number in 1..((wait.high.min(load.duration()) - wait.low) * rate) as u32 {
                let due = wait.low + f64::from(number) / rate;
                let time = Span::new(wait.high - due - self.slack, f64::INFINITY);
                let is_in_range = self.is_in_range(threshold, Span::at(due));
                let is_hit = time.is_above(threshold.limit);
                samples.push(Sample { is_in_range, is_whole: false, is_hit, time });
            }
        }
        samples
    }

    fn delivery(&self, entry: &Entry, threshold: &Threshold) -> Sample {
        let time = if entry.is_success() {
            Span::new(entry.seconds(), entry.seconds() + self.slack)
        } else {
            // A message that never arrived has taken as long as a receiver has stayed connected.
            let departures = self.log.of(paths::CLOSE).filter(|other| other.vu != entry.vu);
            let last_departure = departures.map(|other| other.arrival).fold(0.0, f64::max);
            Span::at(last_departure - entry.arrival).widened(self.slack)
        };
        Sample {
            is_in_range: self.is_in_range(threshold, Span::new(entry.arrival, entry.end)),
            is_whole: entry.is_success()
                && entry.end < self.case.test.main().load.duration() - self.slack,
            is_hit: time.is_above(threshold.limit),
            time,
        }
    }
}
