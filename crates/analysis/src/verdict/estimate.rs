//! Estimates the value that a threshold would have had if waiting VUs had kept sending.
//!
//! Suppose that trouble costs the fraction `f` of the load. All requests of that time would have
//! been bad, and the others as good as the measured ones. So the share of bad requests is
//! `f + (1 - f) × measured`. [`crate::waits`] gives `f`.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::fmt;
use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, BuiltIn, Comparison, Histogram, LoadCause, StepIndex, Threshold, Unit, Values,
    WaitEnd,
};
use hyperscale_plan::Plan;
use hyperscale_results::{amount, is_response_time, percent, selects_some_requests};

use crate::verdict::load::{Profile, TimeRange};
use crate::waits::{BadWaits, LostLoad, RunWaits};

/// A measured value, and the value that users would have seen instead.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Estimate {
    /// The share of the samples above the limit of a percentile.
    Slow {
        /// The limit.
        limit: Duration,
        /// The share among the samples.
        measured: f64,
        /// The share that users would have seen.
        estimated: f64,
    },
    /// A mean time, in seconds.
    Mean {
        /// The mean of the samples.
        measured: f64,
        /// The mean that users would have seen.
        estimated: f64,
    },
    /// A share, such as the error rate.
    Share {
        /// The share among the samples.
        measured: f64,
        /// The share that users would have seen.
        estimated: f64,
    },
}

impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let share = |share| percent(share, 1.0);
        let time = |seconds| amount(seconds, &Unit::SECONDS);

        let (estimated, measured) = match *self {
            Self::Slow { limit, measured, estimated } => {
                let limit = time(limit.as_secs_f64());
                (format!("{} of their requests exceed {limit}", share(estimated)), share(measured))
            }
            Self::Mean { measured, estimated } => (time(estimated), time(measured)),
            Self::Share { measured, estimated } => (share(estimated), share(measured)),
        };
        write!(
            f,
            "users would have seen about {estimated}, not {measured}, because VUs send little \
             while they wait"
        )
    }
}

/// A workflow that a threshold covers, in one datacenter.
pub(super) struct CoveredRun<'a> {
    pub(super) profile: Profile<'a>,
    pub(super) waits: &'a RunWaits,
}

/// A threshold that has passed, with what it has measured.
pub(super) struct Measured<'a> {
    pub(super) threshold: &'a Threshold,
    pub(super) plan: &'a Plan,
    pub(super) values: &'a Values<Histogram>,
    pub(super) during: TimeRange,
}

impl Measured<'_> {
    /// Returns the estimate if it fails the threshold.
    pub(super) fn failing_estimate(&self, runs: &[CoveredRun<'_>]) -> Option<Estimate> {
        let threshold = self.threshold;
        let samples = self.values.samples().filter(|samples| *samples > 0)? as f64;
        let is_upper_limit = matches!(threshold.op, Comparison::Less | Comparison::LessEqual);
        let is_lower_limit = matches!(threshold.op, Comparison::Greater | Comparison::GreaterEqual);

        match (self.values, threshold.aggregate) {
            (Values::Distribution(times), Aggregate::Percentile(percent)) if percent < 100.0 => {
                let limit = threshold.time_limit()?;
                let slow = times.to_sparse().above(limit.into()).len();
                let lost = self.lost_load(runs, Some(limit), percent / 100.0, slow)?;

                let measured = slow as f64 / samples;
                let estimated = lost.fraction + (1.0 - lost.fraction) * measured;
                let fails = estimated > 1.0 - percent / 100.0;
                fails.then_some(Estimate::Slow { limit, measured, estimated })
            }
            (Values::Distribution(times), Aggregate::Mean) => {
                let limit = threshold.time_limit()?;
                let slow = times.to_sparse().above(limit.into()).len();
                let lost = self.lost_load(runs, Some(limit), 0.5, slow)?;

                let measured = times.mean().as_secs_f64();
                let estimated = lost.weighted_seconds + (1.0 - lost.fraction) * measured;
                (estimated > threshold.value).then_some(Estimate::Mean { measured, estimated })
            }
            (&Values::Rate { hits, total }, Aggregate::Share)
                if is_upper_limit || is_lower_limit =>
            {
                let bad = if is_upper_limit { hits } else { total - hits };
                let lost = self.lost_load(runs, None, 0.5, bad)?;

                let measured = hits as f64 / samples;
                let bad_value = if is_upper_limit { 1.0 } else { 0.0 };
                let estimated = lost.fraction * bad_value + (1.0 - lost.fraction) * measured;
                let fails = !threshold.op.passes(estimated, threshold.value);
                fails.then_some(Estimate::Share { measured, estimated })
            }
            _ => None,
        }
    }

    /// The load that all runs together have lost, if any. `bad_samples` is the number of the
    /// threshold's samples that break its limit.
    fn lost_load(
        &self,
        runs: &[CoveredRun<'_>],
        limit: Option<Duration>,
        quantile: f64,
        bad_samples: u64,
    ) -> Option<LostLoad> {
        let Self { threshold, during, .. } = *self;
        let bad = BadWaits {
            limit,
            quantile,
            is_specific: selects_some_requests(threshold),
            covers_step: &|step| self.may_cover(step),
            during,
        };

        // A wait does not say which metrics it has affected. But no more waits can belong to the
        // threshold than it has bad samples. An interrupted request may have left no sample.
        let bad_waits: u64 = runs.iter().map(|run| run.waits.count_ended(&bad)).sum();
        let own_share = (bad_samples as f64 / bad_waits.max(1) as f64).min(1.0);
        let weight = |end| match end {
            WaitEnd::Interrupted => f64::from(u8::from(is_response_time(threshold))),
            _ => own_share,
        };

        let mut sum = LostLoad::default();
        let mut all_requests = 0.0;
        for CoveredRun { profile, waits } in runs {
            let mut lost = waits.lost_load(&bad, weight);
            if let Some(stalled) = limit.and_then(|limit| self.stalled_load(profile, limit))
                && stalled.fraction > lost.fraction
            {
                lost = stalled;
            }
            let lost = lost.scaled(1.0 / lost.fraction.max(1.0));

            // Each load weighs as much as the requests that it would have sent.
            let sent = waits.requests as f64;
            let requests = sent / (1.0 - lost.fraction).max(1.0 / (sent + 1.0));
            sum += lost.scaled(requests);
            all_requests += requests;
        }
        (sum.fraction > 0.0).then(|| sum.scaled(1.0 / all_requests))
    }

    /// The load that is missing because the target did not respond for longer than a limit. Such a
    /// target would not have answered the threshold's steps either, wherever the VUs were stuck.
    fn stalled_load(&self, profile: &Profile<'_>, limit: Duration) -> Option<LostLoad> {
        let profile = profile.at_target();
        let planned = profile.planned(self.during);
        if !is_response_time(self.threshold) || planned <= 0.0 {
            return None;
        }

        let mut lost = LostLoad::default();
        for (stall, amount) in profile.shortfalls_within(self.during) {
            let seconds = stall.to.saturating_sub(stall.from).as_secs_f64();
            let is_hang = matches!(stall.cause, LoadCause::Stalled | LoadCause::TaskStuck);
            if is_hang && seconds > limit.as_secs_f64() {
                let fraction = amount / planned * (1.0 - limit.as_secs_f64() / seconds);
                lost += LostLoad { fraction, weighted_seconds: fraction * seconds / 2.0 };
            }
        }
        Some(lost)
    }

    /// Only built-in metrics select their samples by the steps of the plan.
    fn may_cover(&self, step: StepIndex) -> bool {
        let Self { threshold, plan, .. } = self;
        BuiltIn::named(&threshold.metric).is_none()
            || plan.steps.get(step.get()).is_some_and(|step| threshold.filter.matches_step(step))
    }
}
