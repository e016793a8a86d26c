//! The signs that the target did not sustain the rate of a trial.

use hyperscale_plan::Threshold;
use hyperscale_results::{
    JobResult, PeriodStats, ThresholdView, is_about_failures, metric_label, needs_whole_run,
};

use crate::capacity::backlog::Backlog;
use crate::capacity::trend::Thirds;
use crate::period::PeriodRules;
use crate::statistics::share_rise;

/// The error rate has changed during a trial if it did so by this many standard deviations.
const ERROR_RATE_DEVIATIONS: f64 = 3.0;
/// Chance does not make a latency climb by this factor.
const CLEAR_CLIMB: f64 = 1.5;

/// What was observed of the target in a trial.
pub(super) struct Symptoms<'a> {
    pub(super) result: &'a JobResult,
    /// All requests that ended after the warm-up.
    pub(super) measured: &'a PeriodStats<'a>,
    pub(super) thirds: Thirds<'a>,
    pub(super) backlog: Backlog,
    /// The first threshold whose measured value fails.
    pub(super) failed_threshold: Option<&'a Threshold>,
    /// A pseudo-threshold that reports a problem with the load itself.
    pub(super) load_failure: Option<&'a ThresholdView>,
    /// Set for the long trial that confirms a rate.
    pub(super) is_confirmation: bool,
}

/// Why the target did not sustain a rate.
pub(super) struct Failure<'a> {
    pub(super) reason: String,
    /// The threshold that failed, if that is the reason.
    pub(super) threshold: Option<&'a Threshold>,
}

impl Failure<'_> {
    pub(super) fn because(reason: &str) -> Self {
        Self { reason: reason.to_owned(), threshold: None }
    }
}

impl<'a> Symptoms<'a> {
    /// The most direct sign of overload, if there is any.
    pub(super) fn failure(&self) -> Option<Failure<'a>> {
        let is_undecided = |threshold| self.measured.is_undecided(self.result, threshold);

        if let Some(threshold) = self.failed_threshold {
            let reason = format!("{} fails", metric_label(threshold));
            Some(Failure { reason, threshold: Some(threshold) })
        } else if let Some(failure) = self.load_failure {
            Some(Failure::because(&failure.expression))
        } else if self.result.plan.thresholds.iter().any(is_undecided) {
            Some(Failure::because("requests go unanswered"))
        } else if self.backlog == Backlog::Grows {
            Some(Failure::because("requests pile up"))
        } else if self.thirds.climb().is_some() {
            Some(Failure::because("latency keeps climbing"))
        } else if self.is_confirmation {
            self.late_failure()
        } else {
            None
        }
    }

    /// A threshold that passes overall, but fails in the last third. For example, a rate limiter
    /// may first spend its burst.
    fn late_failure(&self) -> Option<Failure<'a>> {
        let threshold = self.failed_threshold_in(&self.thirds.last)?;

        // A steady error rate near its limit can exceed it in one third by chance.
        let is_significant =
            !is_about_failures(threshold) || self.error_rate_rise() > ERROR_RATE_DEVIATIONS;
        is_significant.then(|| Failure {
            reason: format!("{} fails toward the end", metric_label(threshold)),
            threshold: Some(threshold),
        })
    }

    /// Whether a threshold failed, but the target got better during the trial.
    pub(super) fn is_improving(&self) -> bool {
        let Some(threshold) = self.failed_threshold else { return false };

        // A backlog does not explain failures that go on, whatever the latency does.
        let may_be_backlog =
            !is_about_failures(threshold) || self.error_rate_rise() < -ERROR_RATE_DEVIATIONS;
        may_be_backlog
            && self.thirds.climb().is_none()
            && (self.backlog == Backlog::Shrinks || self.thirds.latency_falls())
    }

    /// Whether a failure is too persistent for chance, or a single stall, to explain it.
    pub(super) fn are_conclusive(&self) -> bool {
        let climbs_by = |factor| self.thirds.climb().is_some_and(|climb| climb.factor() > factor);
        let fails_in = |third: &PeriodStats<'_>| self.failed_threshold_in(third).is_some();

        // A short trial has less data, and so needs stronger signs.
        if !self.is_confirmation {
            return (climbs_by(CLEAR_CLIMB) && self.backlog == Backlog::Grows)
                || self.thirds.all().into_iter().all(fails_in);
        }

        // High latency in only the last third could be a stall.
        let is_persistent =
            |threshold: &Threshold| is_about_failures(threshold) || fails_in(&self.thirds.middle);
        climbs_by(1.0) || self.failed_threshold_in(&self.thirds.last).is_some_and(is_persistent)
    }

    fn failed_threshold_in(&self, third: &PeriodStats<'_>) -> Option<&'a Threshold> {
        let mut thresholds = self.result.plan.thresholds.iter();
        thresholds
            .find(|threshold| !needs_whole_run(threshold) && third.fails(self.result, threshold))
    }

    /// The standard deviations by which the error rate of the last third is above that of the
    /// first.
    fn error_rate_rise(&self) -> f64 {
        let first = self.thirds.first.stats.outcomes();
        let last = self.thirds.last.stats.outcomes();
        share_rise((first.failed(), first.ended()), (last.failed(), last.ended()))
    }
}
