//! Checks each row of the table of stages.

use std::iter::successors;

use super::latencies::with_tolerance;
use super::outputs::{Evidence, StageLoad, StageRow};
use super::review::{Review, Rule};
use super::span::{Span, percentile};
use crate::case::{Case, Effect, Workflow};
use crate::log::{Entry, Log};

const LOAD: Rule = Rule::statistical("stages: the planned and the actual load", 1);
const THROUGHPUT: Rule = Rule::statistical("stages: the throughput", 1);
const COUNTS: Rule = Rule::statistical("stages: the requests and the failures", 1);
const PERCENTILES: Rule = Rule::statistical("stages: the percentiles", 1);

/// A row is accurate to a point of the time series, and the log counts from its first request,
/// which can be this late.
const START_TOLERANCE: f64 = 0.05;
/// If half of the requests are slow, one request at an edge of the row decides the median. So a
/// percentile needs more positions of each edge than a count, which only grows with the period.
const PERCENTILE_EDGE_STEPS: i32 = 6;
/// A few seconds have only about a hundred requests, so a measured rate varies by this fraction.
pub(super) const THROUGHPUT_FRACTION: f64 = 0.1;
/// A client that leaves this close to its timeout may have reached it.
const TIMEOUT_MARGIN: f64 = 0.1;
/// A response that leaves the target this close to the timeout may arrive too late.
const TRANSIT: f64 = 0.005;

pub(super) fn may_have_failed(case: &Case, entry: &Entry) -> bool {
    let mut steps = case.test.steps();
    !entry.is_success()
        || steps.any(|step| step.name == entry.path && entry.seconds() >= step.timeout - TRANSIT)
}

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let rows = &evidence.summary.stages;
    let longest_point_ms = Span::of(evidence.series.iter().map(|point| point.length_ms)).high;
    let edge = longest_point_ms / 1_000.0 + START_TOLERANCE;

    for (position, row) in rows.iter().enumerate() {
        let period = Span::new(row.from_ms / 1_000.0, row.to_ms / 1_000.0);
        let is_last = position + 1 == rows.len();
        let stage = Stage { case: evidence.case, log: evidence.log, row, period, edge, is_last };

        stage.check_load(&row.rate, true, review);
        stage.check_load(&row.vus, false, review);
        stage.check_counts(review);
        if row.latency_us.count > 0 {
            stage.check_percentiles(review);
        }
    }
}

struct Stage<'a> {
    case: &'a Case,
    log: &'a Log,
    row: &'a StageRow,
    period: Span,
    /// The seconds by which each edge of the period may be off.
    edge: f64,
    is_last: bool,
}

impl Stage<'_> {
    /// The periods that the row may cover in the log. Each edge moves in `steps` to either side.
    fn windows(&self, steps: i32) -> impl Iterator<Item = Span> {
        let shifts = move || {
            (-steps..=steps).map(move |step| self.edge * f64::from(step) / f64::from(steps))
        };
        let Span { low, high } = self.period;
        let starts = shifts().map(move |shift| (low + shift).max(0.0));
        let windows =
            starts.flat_map(move |start| shifts().map(move |shift| Span::new(start, high + shift)));
        windows.filter(|window| window.length() > 0.0)
    }

    fn arrivals(&self, window: Span) -> impl Iterator<Item = &Entry> + Clone {
        let entries = &self.log.entries;
        let position = |time| entries.partition_point(|entry| entry.arrival < time);
        entries[position(window.low)..position(window.high)].iter()
    }

    /// The requests that the row may count. The last row also has those of the graceful stop.
    fn requests(&self, window: Span) -> impl Iterator<Item = &Entry> + Clone {
        self.arrivals(if self.is_last { Span::new(window.low, f64::INFINITY) } else { window })
    }

    /// Whether the end of the test, and not a timeout, has cut a request. `margin` decides doubts.
    fn is_interrupted(&self, entry: &Entry, margin: f64) -> bool {
        let is_early = || {
            let mut steps = self.case.test.steps();
            steps.any(|step| step.name == entry.path && entry.seconds() < step.timeout - margin)
        };
        entry.is_unanswered() && is_early()
    }

    fn check_load(&self, reported: &StageLoad, is_rate: bool, review: &mut Review) {
        let workflows =
            self.case.test.workflows.iter().filter(|flow| flow.load.is_rate() == is_rate);
        let mut planned = Vec::new();
        let mut actual = Vec::new();
        for window in self.windows(1) {
            let due: f64 = workflows.clone().map(|flow| planned_in(flow, window)).sum();
            let sent = workflows.clone().map(|flow| self.sent_in(flow, window));
            let (low, high) =
                sent.fold((0.0, 0.0), |(low, high), sent| (low + sent.low, high + sent.high));

            // VUs that finish an iteration after a fall of the load are no longer a part of it.
            let most = if is_rate { f64::INFINITY } else { due };
            planned.push(due / window.length());
            actual.extend([low, high].map(|amount: f64| amount.min(most) / window.length()));
        }

        let actual = Span::of(actual).widened_by_fraction(THROUGHPUT_FRACTION).widened(1.0);
        let period = self.period;
        review.expect_within(
            LOAD,
            format_args!("planned in {period}"),
            reported.planned,
            Span::of(planned).widened(1.0),
        );
        review.expect_within(LOAD, format_args!("actual in {period}"), reported.actual, actual);
    }

    /// The iterations or VU-seconds of a workflow. A result may count those in a hang as missing.
    fn sent_in(&self, workflow: &Workflow, window: Span) -> Span {
        if workflow.load.is_rate() {
            let own = self.arrivals(window).filter(|entry| workflow.has_step(&entry.path));
            let started = own.clone().filter(|entry| entry.path == workflow.steps[0].name).count();
            let interrupted =
                own.filter(|entry| self.is_interrupted(entry, TIMEOUT_MARGIN)).count();
            return Span::new(started as f64 - interrupted as f64, started as f64);
        }

        // A looping VU is always either waiting for a response, or thinking after its last step.
        let mut busy = 0.0;
        for entry in
            self.arrivals(Span::new(0.0, window.high)).filter(|it| workflow.has_step(&it.path))
        {
            let is_last_step = workflow.steps.last().is_some_and(|step| step.name == entry.path);
            let end = entry.end + if is_last_step { workflow.pause } else { 0.0 };
            busy += Span::new(entry.arrival.max(window.low), end.min(window.high)).length();
        }

        let hangs = self.case.target.faults.iter().filter(|fault| {
            matches!(fault.effect, Effect::Freeze(_))
                && fault.paths.iter().any(|it| workflow.has_step(it))
        });
        let overlaps = hangs.flat_map(|hang| {
            let length = hang.until.unwrap_or(f64::INFINITY) - hang.since;
            let starts = successors(Some(hang.since), |start| Some(start + hang.period?));
            (starts.take_while(|start| *start < window.high)).map(move |start| {
                Span::new(start.max(window.low), (start + length).min(window.high))
            })
        });
        let stalled: f64 = overlaps.map(|overlap| planned_in(workflow, overlap)).sum();
        Span::new(busy.min(planned_in(workflow, window) - stalled), busy)
    }

    fn check_counts(&self, review: &mut Review) {
        let Self { row, period, .. } = self;
        let mut throughputs = Vec::new();
        let mut requests = Vec::new();
        let mut failures = Vec::new();
        for window in self.windows(1) {
            let is_finished = |entry: &&Entry| !self.is_interrupted(entry, TIMEOUT_MARGIN);
            let ended = self.log.entries.iter().filter(|entry| window.contains(entry.end));
            throughputs.push(ended.filter(is_finished).count() as f64 / window.length());

            let all = self.requests(window);
            let failed = all.clone().filter(|entry| may_have_failed(self.case, entry));
            let surely_failed = (failed.clone()).filter(|entry| {
                !entry.is_success() && !self.is_interrupted(entry, -TIMEOUT_MARGIN)
            });
            requests
                .extend([all.clone().filter(is_finished).count(), all.count()].map(|n| n as f64));
            failures.extend([surely_failed.count(), failed.count()].map(|count| count as f64));
        }

        let margin = self.case.test.steps().count() as f64 / period.length();
        let throughput =
            Span::of(throughputs).widened_by_fraction(THROUGHPUT_FRACTION / 2.0).widened(margin);
        review.expect_within(THROUGHPUT, period, row.requests_per_second, throughput);
        review.expect_within(
            COUNTS,
            format_args!("requests in {period}"),
            row.requests,
            Span::of(requests),
        );
        review.expect_within(
            COUNTS,
            format_args!("failures in {period}"),
            row.failed,
            Span::of(failures),
        );
    }

    fn check_percentiles(&self, review: &mut Review) {
        for (percent, reported) in self.row.latency_us.percentiles() {
            let allowed = |steps| {
                let percentiles = self.windows(steps).flat_map(|window| {
                    let all = self.requests(window);
                    let finished =
                        all.clone().filter(|entry| !self.is_interrupted(entry, TIMEOUT_MARGIN));
                    [
                        percentile(all.map(Entry::seconds), percent),
                        percentile(finished.map(Entry::seconds), percent),
                    ]
                });
                with_tolerance(Span::of(percentiles.flatten()), self.log)
            };

            // The finer positions include the coarse ones, but take much longer.
            let coarse = Some(allowed(1)).filter(|span| span.contains(reported));
            let logged = coarse.unwrap_or_else(|| allowed(PERCENTILE_EDGE_STEPS));
            review.expect_within(
                PERCENTILES,
                format_args!("p{percent} in {}", self.period),
                reported,
                logged,
            );
        }
    }
}

/// The iterations or VU-seconds that are due in a period.
fn planned_in(workflow: &Workflow, period: Span) -> f64 {
    let Some(profile) = workflow.load.profile() else { return 0.0 };
    let after_end = Span::new(period.low.max(profile.duration()), period.high).length();
    let within = (profile.area_until(period.high) - profile.area_until(period.low)).max(0.0);
    within + after_end * profile.level_at(f64::INFINITY)
}
