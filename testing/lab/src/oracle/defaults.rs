//! The limits that a test has without asking for them.
//!
//! A bad run must not pass, whatever its thresholds say. A run whose errors the test expects must pass.
//! Each limit has a margin, in which either verdict is right.

use std::collections::BTreeSet;

use super::outputs::Evidence;
use super::review::{Review, Rule};
use super::verdict::HEALTHY;
use crate::case::{Aggregate, Case, Load, Metric, Scope, Threshold, paths};
use crate::log::{Entry, Log};

const ERRORS: Rule =
    Rule::strict("defaults: over 1% of errors that no threshold covers do not pass");
const STEP: Rule = Rule::strict("defaults: a step that mostly fails does not pass");
const OUTAGE: Rule = Rule::strict("defaults: an outage that lasts to the end does not pass");
const SUCCESSES: Rule = Rule::strict("defaults: slow successes among quick errors do not pass");
const MISSING: Rule = Rule::strict("defaults: over 1% of missing load does not pass");

/// The default limit of errors and of missing load.
const LIMIT: f64 = 0.01;
/// The last failures are surely an outage if they are this many, last this long, and follow as many
/// successes. The result places a request only to about a quarter of a second.
const OUTAGE_REQUESTS: usize = 6;
const OUTAGE_SECONDS: f64 = 1.0;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, log, summary, .. } = evidence;
    let run = Run::new(case, log);

    let flaws = [
        (ERRORS, run.uncovered_error_rate() > 1.1 * LIMIT),
        (STEP, run.steps().any(|step| run.surely_fails_mostly(&step))),
        (
            OUTAGE,
            run.steps().chain([run.requests.clone()]).any(|step| run.surely_ends_in_outage(&step)),
        ),
        (SUCCESSES, run.slow_fraction_of_successes() > 0.06),
        (MISSING, run.missing_fraction() > 1.5 * LIMIT),
    ];
    for (rule, _) in flaws.iter().filter(|(_, is_present)| *is_present) {
        review.expect(*rule, !summary.has_passed(), || summary.describe_verdict());
    }

    let is_within_limits = run.slow_fraction_of_successes() == 0.0
        && run.missing_fraction() <= 0.0
        && run.error_limits().all(|limit| run.error_rate() < 0.9 * limit)
        && !run.requests.iter().any(|entry| entry.status == Some(302));
    if is_within_limits && meets_default_limits(case, log) {
        review.expect(HEALTHY, summary.has_passed(), || summary.describe_verdict());
    }
}

/// Whether the errors in a log are surely within the default limits.
pub(super) fn meets_default_limits(case: &Case, log: &Log) -> bool {
    let run = Run::new(case, log);
    let is_sound = |requests: Vec<&Entry>| {
        let failed = requests.iter().filter(|entry| run.is_unexpected(entry)).count();
        2 * failed <= requests.len() && run.last_failures(&requests).len() < 3
    };
    let has_failed_preparation =
        log.entries.iter().any(|entry| !entry.is_success() && !run.is_step(entry));

    run.uncovered_error_rate() < 0.9 * LIMIT
        && run.steps().chain([run.requests.clone()]).all(is_sound)
        && !has_failed_preparation
}

struct Run<'a> {
    case: &'a Case,
    /// The requests of all steps.
    requests: Vec<&'a Entry>,
    /// The first redirect of each VU, which could be the start of its login.
    first_redirects: BTreeSet<u64>,
}

impl<'a> Run<'a> {
    fn new(case: &'a Case, log: &'a Log) -> Self {
        let mut run = Self { case, requests: Vec::new(), first_redirects: BTreeSet::new() };
        run.requests = log.entries.iter().filter(|entry| run.is_step(entry)).collect();

        let mut redirected_vus = BTreeSet::new();
        let redirects = run.requests.iter().filter(|entry| entry.status == Some(302));
        run.first_redirects = redirects
            .filter(|entry| redirected_vus.insert(&entry.vu))
            .map(|entry| entry.id)
            .collect();
        run
    }

    fn is_step(&self, entry: &Entry) -> bool {
        entry.path != paths::SIGN_IN && self.case.test.steps().any(|step| step.name == entry.path)
    }

    fn steps(&self) -> impl Iterator<Item = Vec<&'a Entry>> {
        let of_step =
            |name: &str| self.requests.iter().copied().filter(|entry| entry.path == name).collect();
        self.case.test.steps().map(move |step| of_step(&step.name))
    }

    fn has_failed(&self, entry: &Entry) -> bool {
        (!entry.is_success() || entry.flaw.is_some()) && !self.first_redirects.contains(&entry.id)
    }

    /// Whether a request has failed, unless a rate limiter has refused it or a threshold demands that.
    fn is_unexpected(&self, entry: &Entry) -> bool {
        let is_limited = entry.status == Some(429) && self.case.target.bottleneck.is_some();
        let is_demanded =
            self.on_status(entry).any(|threshold| threshold.aggregate == Aggregate::CountAtLeast);
        self.has_failed(entry) && !is_limited && !is_demanded
    }

    fn on_everything(&self) -> impl Iterator<Item = &'a Threshold> {
        self.case.test.thresholds.iter().filter(|threshold| threshold.scope == Scope::default())
    }

    fn on_status(&self, entry: &Entry) -> impl Iterator<Item = &'a Threshold> {
        let metric = entry.response().map(Metric::Status);
        self.on_everything().filter(move |threshold| Some(&threshold.metric) == metric.as_ref())
    }

    fn error_limits(&self) -> impl Iterator<Item = f64> {
        self.on_everything()
            .filter(|threshold| threshold.metric == Metric::Failed)
            .map(|threshold| threshold.limit)
    }

    fn fraction(&self, is_counted: impl Fn(&Entry) -> bool) -> f64 {
        self.requests.iter().filter(|entry| is_counted(entry)).count() as f64
            / self.requests.len().max(1) as f64
    }

    fn error_rate(&self) -> f64 {
        self.fraction(|entry| self.has_failed(entry))
    }

    fn uncovered_error_rate(&self) -> f64 {
        let is_covered = |entry: &Entry| {
            self.error_limits().next().is_some() || self.on_status(entry).next().is_some()
        };
        self.fraction(|entry| self.has_failed(entry) && !is_covered(entry))
    }

    /// Whether a step has mostly failed, beyond what the test allows and chance explains.
    fn surely_fails_mostly(&self, step: &[&Entry]) -> bool {
        let failed = step.iter().filter(|entry| self.is_unexpected(entry)).count();
        let all_failed = self.requests.iter().filter(|entry| self.has_failed(entry)).count();
        let others = self.requests.len() - step.len();

        let error_rate = failed as f64 / step.len().max(1) as f64;
        let others_needed = if failed == step.len() && failed > 1 { 40 } else { 150 };
        error_rate > 0.6
            && all_failed == failed
            && others >= others_needed
            && self.error_limits().all(|limit| limit < 0.6)
    }

    fn last_failures<'r>(&self, requests: &'r [&'a Entry]) -> &'r [&'a Entry] {
        let last_other = requests.iter().rposition(|entry| !self.is_unexpected(entry));
        &requests[last_other.map_or(0, |index| index + 1)..]
    }

    fn surely_ends_in_outage(&self, requests: &[&'a Entry]) -> bool {
        let failures = self.last_failures(requests);
        let earlier = &requests[..requests.len() - failures.len()];
        let Some(first) = failures.first() else { return false };

        let lasting =
            failures.iter().filter(|entry| entry.arrival > first.arrival + OUTAGE_SECONDS / 2.0);
        let earlier_failures = earlier.iter().filter(|entry| self.has_failed(entry)).count();
        lasting.count() >= OUTAGE_REQUESTS
            && failures.last().is_some_and(|last| last.arrival > first.arrival + OUTAGE_SECONDS)
            && earlier.len() >= OUTAGE_REQUESTS
            && earlier_failures * 10 <= earlier.len()
    }

    /// The fraction of the successful requests that exceed the limit of a threshold on the p95.
    fn slow_fraction_of_successes(&self) -> f64 {
        let Some(threshold) =
            self.on_everything().find(|threshold| threshold.metric == Metric::Latency)
        else {
            return 0.0;
        };
        let slow = self.fraction(|entry| entry.is_success() && entry.seconds() > threshold.limit);
        slow / self.fraction(Entry::is_success).max(f64::MIN_POSITIVE)
    }

    /// The fraction of the first workflow's arrivals that the target has not seen.
    fn missing_fraction(&self) -> f64 {
        let main = self.case.test.main();
        let Load::Rate { .. } = main.load else { return 0.0 };

        let arrived = self.requests.iter().filter(|entry| entry.path == main.steps[0].name).count();
        1.0 - (arrived + 1) as f64 / main.load.planned()
    }
}
