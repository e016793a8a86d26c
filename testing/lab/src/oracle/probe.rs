//! Compares the verdict with what a client at a fixed rate would have seen.
//!
//! The log shows only the requests that the VUs got to send, and a VU that waits sends none.

use super::outputs::Evidence;
use super::review::{Review, Rule};
use super::verdict::HEALTHY;
use crate::case::{Aggregate, Threshold};
use crate::log::Probe;

const WRONG_PASS: Rule = Rule::strict("verdict: a test that the probe fails does not pass");
const WRONG_FAILURE: Rule = Rule::statistical("verdict: a test that the probe passes does pass", 1);

/// A fraction misses or meets its limit by a wide margin if it is this many times as large, or as
/// small.
const WIDE_MARGIN: f64 = 3.0;
/// The load was sent if faults have held the VUs for less than this fraction of their time.
const HELD_MAX: f64 = 0.05;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, log, summary, .. } = evidence;
    let Some(probe) = &log.probe else {
        return review.expect(WRONG_PASS, false, || "the log has no probe".to_owned());
    };

    let ratios = case.test.thresholds.iter().map(|threshold| bad_to_allowed(probe, threshold));
    let ratio = ratios.fold(0.0, f64::max);
    let describe =
        || format!("the probe saw {ratio:.1} times the allowed; {}", summary.describe_verdict());

    if ratio >= WIDE_MARGIN {
        review.expect(WRONG_PASS, !summary.has_passed(), describe);
    } else if ratio <= 1.0 / WIDE_MARGIN && probe.held < HELD_MAX * case.test.main().load.planned()
    {
        review.expect(WRONG_FAILURE, summary.has_passed(), describe);
    }
    if case.is_healthy() {
        review.expect(HEALTHY, summary.has_passed(), describe);
    }
}

/// The ratio of the probe's bad requests to those that a threshold allows.
fn bad_to_allowed(probe: &Probe, threshold: &Threshold) -> f64 {
    let total = probe.latencies.len() as f64;
    match threshold.aggregate {
        Aggregate::Fraction => probe.failures as f64 / total / threshold.limit,
        Aggregate::Percentile(percent) => {
            let slow = probe.latencies.iter().filter(|latency| **latency > threshold.limit).count();
            slow as f64 / total / (1.0 - f64::from(percent) / 100.0)
        }
        // The probe does not request the step that has a threshold of its own.
        _ => 0.0,
    }
}
