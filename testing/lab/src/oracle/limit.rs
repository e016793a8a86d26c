//! Compares the limit of a ramp with the true limit of the target, and with its log.

use super::outputs::{Evidence, Ramp};
use super::review::{Review, Rule};
use super::span::{Span, percentile};
use super::stages::THROUGHPUT_FRACTION;
use super::true_limit::{TotalLoad, true_limit};
use crate::case::{Case, Effect, Metric, Selection, Workflow};
use crate::languages::step_name;
use crate::log::{Entry, Log};

const NEEDS_THRESHOLDS: Rule = Rule::strict("limit: a test without thresholds has none");
const UNIT: Rule = Rule::strict("limit: it has the unit of the ramp");
const ABOVE_TRUTH: Rule = Rule::strict("limit: it is at most 5% above the truth");
const SUSTAINED: Rule = Rule::strict("limit: the target has sustained it");
const NO_OUTAGE: Rule = Rule::strict("limit: it is not an outage");
const FOLLOWS_LOAD: Rule = Rule::statistical("limit: a target without a bottleneck has none", 1);
const FOUND: Rule =
    Rule::statistical("limit: a bottleneck alone is not taken for other trouble", 1);
const FAILING: Rule = Rule::statistical("limit: the failing load and step have failed", 1);
const EQUIVALENTS: Rule = Rule::statistical("limit: its users and its requests per second", 1);

const LIMIT_FRACTION: f64 = 0.05;
/// A throughput counts as sustained if it has lasted this long.
const SUSTAINED_SECONDS: f64 = 2.0;
/// A time is found from intervals of about a second.
pub(super) const TIME_TOLERANCE: f64 = 2.0;
/// A number of users is a rate times a latency, and is as uncertain as the latency.
const USERS_FRACTION: f64 = 0.25;
/// The number of users has one decimal.
const USERS_ROUNDING: f64 = 0.1;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, log, summary, .. } = evidence;
    if case.test.thresholds.is_empty() {
        return review
            .expect(NEEDS_THRESHOLDS, summary.ramp.is_none(), || format!("{:?}", summary.ramp));
    }
    let Some(ramp) = &summary.ramp else { return };

    let unit = if case.test.main().load.is_rate() { "iterations_per_second" } else { "vus" };
    review.expect_equal(UNIT, "the unit", ramp.unit.as_str(), unit);

    let limit = Limit { case, log, ramp, total: TotalLoad(&case.test), truth: true_limit(case) };
    limit.check_failure(review);
    if let Some(holds) = ramp.holds.filter(|holds| *holds > 0.0) {
        limit.check_passing_load(holds, review);
        limit.check_equivalents(holds, review);
    }
}

struct Limit<'a> {
    case: &'a Case,
    log: &'a Log,
    ramp: &'a Ramp,
    total: TotalLoad<'a>,
    truth: f64,
}

impl Limit<'_> {
    fn check_passing_load(&self, holds: f64, review: &mut Review) {
        if self.truth.is_finite() {
            let highest = self.truth * (1.0 + LIMIT_FRACTION);
            review.expect_within(ABOVE_TRUTH, "the limit", holds, Span::new(0.0, highest));
        }

        let requests = Span::new(0.0, sustained(self.log.load()));
        review.expect_within(
            SUSTAINED,
            "requests/s",
            self.ramp.requests_per_second.unwrap_or(0.0),
            requests,
        );
        if self.case.test.main().load.is_rate() {
            // A workflow completes iterations no faster than the slowest of its steps succeeds.
            let of_workflow = |workflow: &Workflow| {
                Span::of(workflow.steps.iter().map(|step| sustained(self.log.of(&step.name)))).low
            };
            let iterations = self.total.workflows().map(of_workflow).sum();
            review.expect_within(SUSTAINED, "iterations/s", holds, Span::new(0.0, iterations));
        }
    }

    fn check_failure(&self, review: &mut Review) {
        let Self { case, ramp, total, truth, .. } = self;
        let failing = ramp.fails.unwrap_or(total.peak());
        let period = self.period_at(failing).widened(TIME_TOLERANCE);

        let has_outage = case
            .target
            .faults
            .iter()
            .any(|fault| fault.effect != Effect::Slow && fault.selection == Selection::All);
        if has_outage {
            let is_overloaded = failing.max(total.at(period.high)) >= *truth;
            let names_limit = ramp.ended.as_deref() == Some("limit");
            review.expect(NO_OUTAGE, is_overloaded || !names_limit, || {
                format!("{ramp:?}, but it is {truth}")
            });
        }

        let describe = || format!("{ramp:?} for {:?}", case.target);
        match (&case.target.bottleneck, ramp.ended.as_deref()) {
            (None, end) => review.expect(FOLLOWS_LOAD, end != Some("limit"), describe),
            (Some(_), end) if case.target.faults.is_empty() => {
                review.expect(FOUND, !matches!(end, Some("outage" | "degraded")), describe);
            }
            (Some(_), _) => {}
        }

        if ramp.fails.is_some() {
            let slow =
                case.test.thresholds.iter().find(|threshold| threshold.metric == Metric::Latency);
            let is_bad = |entry: &Entry| {
                !entry.is_success() || slow.is_some_and(|it| entry.seconds() >= it.limit)
            };
            let has_failed =
                self.log.load().filter(|entry| period.contains(entry.arrival)).any(is_bad);
            review.expect(FAILING, has_failed && ramp.fails >= ramp.holds, || {
                format!("{ramp:?} in {period}")
            });
        }

        if let Some(name) = &ramp.step {
            let faulty = case.target.faults.iter().flat_map(|fault| &fault.paths);
            let troubled: Vec<&String> =
                faulty.chain(case.target.bottleneck.iter().flat_map(|it| it.paths())).collect();
            let is_troubled = case.test.workflows.iter().any(|workflow| {
                let mut steps = workflow.steps.iter().filter(|step| troubled.contains(&&step.name));
                steps.any(|step| step_name(workflow, step, case.language) == *name)
            });
            review.expect(FAILING, is_troubled, || {
                format!("{name}, but the trouble is in {troubled:?}")
            });
        }
    }

    /// By Little's law, the iterations in progress are their rate times their duration.
    fn check_equivalents(&self, holds: f64, review: &mut Review) {
        let is_rate = self.case.test.main().load.is_rate();
        let mut request_rates = Vec::new();
        let mut user_counts = Vec::new();

        for period in self.periods_standing_for(holds) {
            let mut requests = 0.0;
            let mut users = 0.0;
            let mut users_of_other_unit = 0.0;
            for workflow in &self.case.test.workflows {
                let level = self.total.level_of(workflow, holds);
                let seconds = self.iteration_seconds(workflow, period);
                let iterations = if workflow.load.is_rate() { level } else { level / seconds };

                requests += iterations * workflow.steps.len() as f64;
                let count = if workflow.load.is_rate() == is_rate {
                    &mut users
                } else {
                    &mut users_of_other_unit
                };
                *count += iterations * seconds;
            }
            // The medians leave out the queue of a target that is at its limit.
            request_rates.extend([requests, requests.min(sustained(self.log.load()))]);
            user_counts.extend([users, users + users_of_other_unit]);
        }

        if let Some(reported) = self.ramp.requests_per_second {
            let logged = Span::of(request_rates).widened_by_fraction(THROUGHPUT_FRACTION);
            review.expect_within(EQUIVALENTS, "requests/s", reported, logged);
        }
        if let Some(reported) = self.ramp.users {
            let logged = Span::of(user_counts).widened_by_fraction(if is_rate {
                USERS_FRACTION
            } else {
                0.0
            });
            review.expect_within(EQUIVALENTS, "users", reported, logged.widened(USERS_ROUNDING));
        }
    }

    /// The time from reaching a load to exceeding it.
    fn period_at(&self, load: f64) -> Span {
        Span::new(self.total.time_reaching(load), self.total.time_reaching(load.next_up()))
    }

    /// The periods whose latencies may stand for a load. A staircase may never send that load itself.
    fn periods_standing_for(&self, load: f64) -> [Span; 3] {
        let period = self.period_at(load);
        let exceeded = period.high.max(SUSTAINED_SECONDS);
        [0.0, period.low - SUSTAINED_SECONDS, exceeded - SUSTAINED_SECONDS]
            .map(|start| Span::new(start, exceeded))
    }

    /// Medians leave out an outage or a spike, which says nothing about the load.
    fn iteration_seconds(&self, workflow: &Workflow, period: Span) -> f64 {
        let medians = workflow.steps.iter().map(|step| {
            let successes =
                self.log.of(&step.name).filter(|it| it.is_success() && period.contains(it.arrival));
            percentile(successes.map(Entry::seconds), 50.0)
                .unwrap_or(self.case.target.latency.usual.median())
        });
        workflow.pause + medians.sum::<f64>()
    }
}

/// The highest rate of successful responses. Each edge of the period may have just missed one.
fn sustained<'a>(entries: impl Iterator<Item = &'a Entry>) -> f64 {
    let mut ends: Vec<f64> =
        entries.filter(|entry| entry.is_success()).map(|entry| entry.end).collect();
    ends.sort_by(f64::total_cmp);

    let count_from = |position: usize| {
        ends[position..].partition_point(|end| *end < ends[position] + SUSTAINED_SECONDS)
    };
    let most = (0..ends.len()).map(count_from).max().unwrap_or(0);
    (most + 2) as f64 / SUSTAINED_SECONDS
}
