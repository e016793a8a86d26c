//! Estimates how long a request ordinarily takes. When a test stops, this tells the requests that
//! hang from those that just happened to be in flight.

use std::time::Duration;

use crate::{Histogram, SparseHistogram};

/// The percentile of the successful requests from which the ordinary duration is derived.
const ORDINARY_PERCENTILE: f64 = 99.0;
/// Lower percentiles that apply instead if the target appears to hang.
const TYPICAL_PERCENTILES: [f64; 2] = [50.0, 90.0];
/// A busy machine occasionally delays any request by this much.
const SLACK: Duration = Duration::from_millis(250);
/// One or two requests below this age are ignored as stragglers, however fast the others were.
const STRAGGLER: Duration = Duration::from_millis(750);

/// Within this margin, old interrupted requests are stragglers.
const STRAGGLER_MARGIN: Margin = Margin { factor: 2.0, extra: 2.0 };
/// Beyond this margin, the target hangs. It is wide because the load may have peaked at its end.
const HANG_MARGIN: Margin = Margin { factor: 10.0, extra: 5.0 };

/// Tolerates a count of up to `factor` times the expected count, plus `extra`.
#[derive(Debug, Clone, Copy)]
struct Margin {
    factor: f64,
    extra: f64,
}

/// The age above which an interrupted request is overdue; `None` without a success.
///
/// `times` has the durations of the requests that ended, and `interrupted` the ages of the others.
/// The more old requests were interrupted, the less likely that is chance, and the lower the
/// percentile of the successes that they are compared with.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(crate) fn ordinary_duration(
    times: &SparseHistogram,
    succeeded: u64,
    interrupted: &SparseHistogram,
    load_duration: Duration,
) -> Option<Duration> {
    if succeeded == 0 || times.is_empty() {
        return None;
    }
    let successes = SuccessTimes::new(times, succeeded);
    let failed = times.len().saturating_sub(succeeded);

    // Even a healthy target has slow requests in flight at a stop. The chance for each is the
    // fraction of the test that it lasts, which is at most that of the slowest success.
    let chance_in_flight = successes.percentile(100.0).div_duration_f64(load_duration.max(SLACK));
    let too_many_older_than = |age: Duration, margin: Margin| {
        // `times` does not say which requests failed, so assume that they were the slowest.
        let slow_successes = times.above(age.into()).len().saturating_sub(failed);
        let expected = slow_successes as f64 * chance_in_flight;
        interrupted.above(age.into()).len() as f64 > margin.extra + margin.factor * expected
    };

    // A few stragglers are overdue only if they far outlast even the slowest success.
    let mut ordinary = successes.padded_percentile(ORDINARY_PERCENTILE);
    if !too_many_older_than(ordinary, STRAGGLER_MARGIN) {
        ordinary = successes.padded_percentile(100.0).max(STRAGGLER);
    }

    // Among few requests, one cold start is the p99, and must not make a hang look ordinary.
    for percent in TYPICAL_PERCENTILES {
        let typical = successes.padded_percentile(percent).max(STRAGGLER);
        if too_many_older_than(typical, HANG_MARGIN) {
            return Some(ordinary.min(typical));
        }
    }
    Some(ordinary)
}

/// The durations of successful requests, estimated from a histogram that includes failures.
/// Failures are assumed to be the slowest, so that timeouts do not make a hang look ordinary.
pub(crate) struct SuccessTimes {
    all_times: Histogram,
    success_rate: f64,
}

impl SuccessTimes {
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(crate) fn new(times: &SparseHistogram, succeeded: u64) -> Self {
        let success_rate = succeeded as f64 / times.len().max(1) as f64;
        Self { all_times: times.to_dense(), success_rate }
    }

    pub(crate) fn percentile(&self, percent: f64) -> Duration {
        self.all_times.percentile(percent * self.success_rate)
    }

    /// Twice the percentile plus [`SLACK`], which leaves room for normal variation.
    pub(crate) fn padded_percentile(&self, percent: f64) -> Duration {
        self.percentile(percent).saturating_mul(2) + SLACK
    }
}
