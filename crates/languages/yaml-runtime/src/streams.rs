//! Metrics of streams that end abnormally: the last silence, and ends that no step notices.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::Run;
use hyperscale_metrics::{MetricKind, SeriesIndex};
use hyperscale_net::{Failure, FailureKind, clock};
use hyperscale_plan::StepIndex;
use hyperscale_protocol::Watch;
use hyperscale_protocol::spec::MetricSpec;

/// Allowance for jitter, in seconds.
const SLACK: f64 = 0.25;

/// A metric that the protocol of a step records, with a summary of its values on this core.
#[derive(Debug)]
pub(crate) struct StepSeries {
    pub(crate) index: SeriesIndex,
    /// Whether each call measures it, so that a call that breaks off leaves a value unknown.
    is_measured_by_call: bool,
    stats: Cell<ValueStats>,
}

#[derive(Debug, Clone, Copy, Default)]
struct ValueStats {
    count: f64,
    sum: f64,
    max: f64,
}

impl ValueStats {
    const fn with(self, value: f64) -> Self {
        Self { count: self.count + 1.0, sum: self.sum + value, max: self.max.max(value) }
    }

    /// Returns whether an unfinished wait is already an outlier among the finished ones.
    fn is_exceeded_by(self, wait: f64) -> bool {
        if self.count > 0.0 {
            let twice_the_mean = 2.0 * self.sum / self.count;
            wait > self.max.min(twice_the_mean + SLACK)
        } else {
            wait > SLACK
        }
    }
}

impl StepSeries {
    pub(crate) fn new(index: SeriesIndex, metric: &MetricSpec) -> Self {
        let is_measured_by_call =
            metric.kind == MetricKind::Distribution && !metric.depends_on_delivery;
        Self { index, is_measured_by_call, stats: Cell::default() }
    }

    /// Records a sample, which can be [`UNKNOWN_VALUE`](hyperscale_protocol::spec::UNKNOWN_VALUE).
    pub(crate) fn record(&self, run: &Run, value: f64) {
        if value.is_nan() {
            return run.recorder.borrow_mut().unrecorded(self.index);
        }

        self.stats.set(self.stats.get().with(value));
        run.record_now(self.index, value);
    }

    /// Records a wait that never ended. It is only a lower bound, so a short one would improve the
    /// percentiles, and is left out.
    pub(crate) fn record_silence(&self, run: &Run, silence: Duration) {
        if self.stats.get().is_exceeded_by(silence.as_secs_f64()) {
            run.record_now(self.index, silence.as_secs_f64());
        }
    }
}

/// Counts the measurements that a call had not finished when it timed out or lost its connection.
/// `values` and `silence` are what it has measured, each with an index into `all_series`.
pub(crate) fn count_unfinished(
    run: &Run,
    all_series: &[StepSeries],
    values: &[(usize, f64)],
    silence: Option<(usize, Duration)>,
) {
    for (metric, series) in all_series.iter().enumerate() {
        let has_value = match silence {
            Some((awaited, wait)) if awaited == metric => {
                series.stats.get().is_exceeded_by(wait.as_secs_f64())
            }
            _ => values.iter().any(|(measured, _)| *measured == metric),
        };
        if series.is_measured_by_call && !has_value {
            run.recorder.borrow_mut().unrecorded(series.index);
        }
    }
}

/// Counts an abnormal end that no step notices as a failed request of the step that opened the
/// stream.
pub(crate) fn watch(watch: &Watch, run: &Rc<Run>, step: StepIndex) {
    let run = Rc::clone(run);
    watch.report_to(move |Failure { outcome, message, kind, .. }| {
        // A consumer that could not connect in the background says nothing about the target.
        if matches!(kind, FailureKind::Unsent(_)) {
            return;
        }
        let error = format!("the stream ended between steps: {message}");
        run.count_untimed(step, None, outcome, &error, clock::now());
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_silence_that_stands_out_counts() {
        let stats =
            |values: &[f64]| values.iter().copied().fold(ValueStats::default(), ValueStats::with);
        let with_outlier = [[0.1; 99].as_slice(), &[10.0]].concat();
        for (values, short, long) in [
            (&[][..], 0.2, 0.3),
            (&[1.0, 1.1], 1.05, 1.2),
            (&[0.01, 0.02], 0.015, 0.03),
            (&with_outlier, 0.6, 0.7),
        ] {
            assert_eq!([short, long].map(|wait| stats(values).is_exceeded_by(wait)), [false, true]);
        }
    }
}
