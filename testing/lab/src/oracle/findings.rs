//! Compares the claims about outages and rises with the log.

use super::latencies::with_tolerance;
use super::limit::TIME_TOLERANCE;
use super::outputs::{Claim, Evidence, Level, OutageEnd, Rise};
use super::review::{Review, Rule};
use super::span::{Span, percentile};
use crate::languages::step_name;
use crate::log::Entry;

const SILENT: Rule = Rule::statistical("findings: a healthy target has no incident", 1);
const REPORTED: Rule = Rule::statistical("findings: an incident in a steady load is reported", 1);
const OUTAGE: Rule = Rule::statistical("findings: nothing succeeds during an outage", 1);
const RISE: Rule = Rule::statistical("findings: a rise has the level of the log", 1);

/// A level is that of several seconds, and is compared with those of single seconds.
const LATENCY_FRACTION: f64 = 0.25;
const ERROR_RATE_POINTS: f64 = 0.05;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, summary, .. } = evidence;
    let mut starts = Vec::new();
    for claim in &summary.claims {
        match claim {
            Claim::Outage { steps, at_ms, end } => {
                starts.push(evidence.log_time(*at_ms));
                for step in steps {
                    check_outage(evidence, step.as_deref(), *at_ms, end, review);
                }
            }
            Claim::Rise { rise } | Claim::Blip { rise } => {
                starts.push(evidence.log_time(rise.at_ms));
                check_rise(evidence, rise, review);
            }
            Claim::SlowStart => starts.push(0.0),
            Claim::Other => {}
        }
    }

    let describe = || format!("{:?} for {:?}", summary.claims, case.target.faults);
    if case.is_healthy() {
        review.expect(SILENT, starts.is_empty(), describe);
    } else if case.test.main().load.profile().is_some_and(|profile| profile.is_constant()) {
        let planted = case.target.faults.iter().map(|fault| Span::at(fault.since));
        let mut periods = planted.map(|start| start.widened(TIME_TOLERANCE));
        review.expect(
            REPORTED,
            periods.any(|it| starts.iter().any(|at| it.contains(*at))),
            describe,
        );
    }
}

/// The attempts of the step that a claim names, or else of all steps.
fn attempts_of<'a>(evidence: &Evidence<'a>, subject: Option<&str>) -> Vec<&'a Entry> {
    let Evidence { case, log, .. } = evidence;
    let mut paths = Vec::new();
    for workflow in &case.test.workflows {
        let steps = workflow.steps.iter();
        let named = steps
            .filter(|step| subject.is_none_or(|it| it == step_name(workflow, step, case.language)));
        paths.extend(named.map(|step| &step.name));
    }
    log.load().filter(|entry| paths.contains(&&entry.path)).collect()
}

fn check_outage(
    evidence: &Evidence<'_>,
    step: Option<&str>,
    at_ms: f64,
    end: &OutageEnd,
    review: &mut Review,
) {
    let attempts = attempts_of(evidence, step);
    let has_success_in =
        |period: Span| attempts.iter().any(|it| it.is_success() && period.contains(it.end));
    let start = evidence.log_time(at_ms);
    let recovery = end.at_ms.map(|at_ms| evidence.log_time(at_ms));
    let outage = Span::new(start, recovery.unwrap_or(evidence.case.test.main().load.duration()));

    // An outage is dated by the starts of its requests, so an earlier one may still succeed in it.
    let core = outage.widened(-TIME_TOLERANCE);
    let is_true = !attempts
        .iter()
        .any(|it| it.is_success() && core.contains(it.arrival) && core.contains(it.end))
        && attempts.iter().any(|it| !it.is_success() || it.seconds() > outage.length() / 2.0)
        && recovery.is_none_or(|at| has_success_in(Span::at(at).widened(TIME_TOLERANCE)));
    review.expect(OUTAGE, is_true, || format!("{step:?} from {outage}"));
}

fn check_rise(evidence: &Evidence<'_>, rise: &Rise, review: &mut Review) {
    let attempts = attempts_of(evidence, rise.step.as_deref());
    let end =
        rise.until_ms.map_or(evidence.case.test.main().stop(), |at_ms| evidence.log_time(at_ms));
    let period = Span::new(evidence.log_time(rise.at_ms), end).widened(TIME_TOLERANCE);

    // Each half second of the period, with the attempts that have ended in it.
    let halves = (0..(2.0 * period.length()) as u32).map(|half| {
        let start = period.low + f64::from(half) / 2.0;
        attempts.iter().filter(move |entry| (start..start + 0.5).contains(&entry.end))
    });
    let (reported, logged) = match rise.level {
        Level::Latency { percentile: percent, high_us } => {
            let levels = halves.filter_map(|half| {
                percentile(half.filter(|it| it.is_success()).map(|it| it.seconds()), percent)
            });
            let logged = Span::of(levels).widened_by_fraction(LATENCY_FRACTION);
            (high_us / 1e6, with_tolerance(logged, evidence.log))
        }
        Level::Errors { high } => {
            let rates = halves.map(|half| {
                half.clone().filter(|it| !it.is_success()).count() as f64 / half.count() as f64
            });
            (high.failed / high.ended, Span::of(rates).widened(ERROR_RATE_POINTS))
        }
    };
    review.expect_within(RISE, format_args!("{rise:?}"), reported, logged);
}
