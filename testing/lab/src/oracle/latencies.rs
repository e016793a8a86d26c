//! Compares the latencies of each step with the times that the target has taken.

use super::outputs::Evidence;
use super::review::{Review, Rule};
use super::span::{Span, percentile};
use crate::languages::step_name;
use crate::log::{Entry, Log};

const COUNT: Rule = Rule::strict("latencies: each response has one");
const PERCENTILES: Rule = Rule::statistical("latencies: the percentiles are those of the log", 1);

/// The precision of histograms, and the resolution of the paused clock.
const VIRTUAL_FRACTION: f64 = 0.01;
const VIRTUAL_SECONDS: f64 = 0.002;
/// In a real run, a client also measures its own wait for a core.
const REAL_FRACTION: f64 = 0.25;
const REAL_SECONDS: f64 = 0.01;

/// The latencies that a client may report for these in the log.
pub(super) fn with_tolerance(logged: Span, log: &Log) -> Span {
    match log.stall {
        None => logged.widened_by_fraction(VIRTUAL_FRACTION).widened(VIRTUAL_SECONDS),
        Some(stall) => logged.widened_by_fraction(REAL_FRACTION).widened(REAL_SECONDS + stall),
    }
}

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, log, summary, .. } = evidence;
    for workflow in &case.test.workflows {
        // The log does not show whether an unanswered request has got a latency.
        for step in
            workflow.steps.iter().filter(|step| !log.of(&step.name).any(Entry::is_unanswered))
        {
            let name = step_name(workflow, step, case.language);
            let times: Vec<f64> = log.of(&step.name).map(Entry::seconds).collect();
            let row = summary.tables.steps.iter().find(|row| row.name == name);
            let count = row.map_or(0, |row| row.latency_us.count);
            review.expect_equal(COUNT, &name, count, times.len() as u64);

            let reported = row.into_iter().flat_map(|row| [&row.latency_us, &row.service_time_us]);
            for (percent, seconds) in reported.flat_map(|latency| latency.percentiles()) {
                let logged = with_tolerance(Span::of(percentile(times.clone(), percent)), log);
                review.expect_within(PERCENTILES, format!("p{percent} of {name}"), seconds, logged);
            }
        }
    }
}
