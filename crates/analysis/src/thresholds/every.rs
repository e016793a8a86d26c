//! Thresholds with `every`, which must pass in each period of a test.

use std::time::Duration;

use hyperscale_metrics::{Threshold, ThresholdResult};
use hyperscale_results::{FailedPeriod, millis};

use super::{Evaluator, Round};
use crate::timeline::Clock;
use crate::verdict::assessment::Assessment;

/// A remainder of up to this fraction of a period joins the last one.
const REMAINDER_MAX: f64 = 0.1;

/// The test times at which the periods of a threshold begin and end, up to the first in the future.
/// `from` is the start of the first one.
pub(super) fn borders(
    from: Duration,
    length: Duration,
    clock: &Clock,
) -> impl Iterator<Item = Duration> {
    let all = (0..=Threshold::PERIODS_MAX)
        .map(move |number| from.saturating_add(length.saturating_mul(number)));
    let last = clock.now.saturating_add(length);
    all.take_while(move |border| *border <= last)
}

/// Divides a time into periods of the same length. A short period would have too few samples, so the
/// last one overlaps the one before it instead.
fn periods(
    from: Duration,
    to: Duration,
    length: Duration,
    clock: &Clock,
) -> Vec<(Duration, Duration)> {
    let complete =
        borders(from, length, clock).take_while(|start| start.saturating_add(length) <= to);
    let mut periods: Vec<_> = complete.map(|start| (start, start + length)).collect();

    let covered_until = periods.last().map_or(from, |(_, end)| *end);
    if periods.is_empty() || to.saturating_sub(covered_until) > length.mul_f64(REMAINDER_MAX) {
        periods.push((to.saturating_sub(length).max(from), to));
    }
    periods
}

impl Evaluator<'_> {
    /// Returns the assessment of the worst period, and the periods that have failed. While the job runs,
    /// only the latest complete period is assessed.
    pub(super) fn assess_periods(
        &self,
        threshold: &Threshold,
        length: Duration,
        round: &Round<'_>,
    ) -> (Assessment, Vec<FailedPeriod>) {
        let clock = &round.clock;
        let (_, forever) = clock.after_warmup();
        let (from, to) = threshold.during.unwrap_or((Duration::ZERO, forever));
        let assess = |during| {
            let in_period = Threshold { during: Some(during), ..threshold.clone() };
            self.assess(&in_period, self.times(&in_period, round), round)
        };

        if round.end.is_none() {
            let end = clock.end_of_rates(from).min(to);
            let latest = borders(from, length, clock)
                .filter(|start| start.saturating_add(length) <= end)
                .last();
            let undecided = ThresholdResult { value: None, passes: true, is_tentative: true };
            return (
                latest.map_or(Assessment::new(undecided, None), |start| {
                    assess((start, start + length))
                }),
                Vec::new(),
            );
        }

        let periods = periods(from, clock.end_of_rates(from).min(to), length, clock);
        let mut assessments = Vec::new();
        let mut failed = Vec::new();
        for (index, &(start, end)) in periods.iter().enumerate() {
            // The last period also has the requests of the iterations that outlast the load.
            let assessment = assess((start, if index + 1 == periods.len() { to } else { end }));
            let ThresholdResult { value, passes, .. } = assessment.result;
            if !passes && assessment.doubt.is_none() {
                failed.push(FailedPeriod { from_ms: millis(start), to_ms: millis(end), value });
            }

            // A rare step need not run in each period.
            if !assessment.is_empty() {
                assessments.push(assessment);
            }
        }

        let worst = assessments.into_iter().max_by(|a, b| a.cmp_severity(b, threshold));
        (worst.unwrap_or_else(|| assess((from, to))), failed)
    }
}
