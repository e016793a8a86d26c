//! Thresholds that replace the default limits on failures.
//!
//! Any threshold that selects a failure takes it out of the limit for the whole test, because the
//! user has then chosen a limit. A step that mostly fails, or an outage, needs more: a threshold that
//! would pass at that error rate.

use std::borrow::Cow;
use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, BuiltIn, Comparison, DatacenterMetrics, SparseHistogram, Stats, StepIndex,
    StepStats, Threshold, Values, matches_any, read_metric,
};
use hyperscale_plan::Plan;
use hyperscale_results::{is_about_failures, is_lower_bound, selects_some_requests, without_tags};

/// The status with which a rate limiter refuses a request.
const TOO_MANY_REQUESTS: u16 = 429;

/// What a threshold limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AllowanceKind {
    /// The error rate, or the number of errors.
    Errors,
    /// The number of responses with some statuses.
    Statuses,
    /// The checks that pass.
    Checks,
}

impl AllowanceKind {
    pub(super) const ALL: [Self; 3] = [Self::Errors, Self::Statuses, Self::Checks];

    /// Returns `None` if a threshold is not about failures.
    pub(crate) fn of(threshold: &Threshold) -> Option<Self> {
        let Threshold { metric, filter, .. } = threshold;
        if is_about_failures(threshold) {
            Some(Self::Errors)
        } else if without_tags(metric) == BuiltIn::Checks.definition().name {
            Some(Self::Checks)
        } else {
            (!filter.status.is_empty() || counts_error_status(metric)).then_some(Self::Statuses)
        }
    }
}

/// Whether a script's metric counts the responses with an error status, as `http_reqs{status:429}` does.
fn counts_error_status(metric: &str) -> bool {
    let Some(tags) = metric.strip_prefix("http_reqs{").and_then(|tags| tags.strip_suffix('}'))
    else {
        return false;
    };
    let mut tags = tags.split(',').filter_map(|tag| tag.split_once(':'));
    tags.any(|(name, value)| {
        name.trim() == "status" && value.trim().parse::<u16>().is_ok_and(is_error_status)
    })
}

const fn is_error_status(status: u16) -> bool {
    status >= 400
}

/// The requests of a step that a rate limiter has refused. Its target is there, and works.
pub(super) fn refused_requests(step: &StepStats<SparseHistogram>) -> u64 {
    let refused = step.statuses.iter().find(|(status, _)| *status == TOO_MANY_REQUESTS);
    refused.map_or(0, |(_, count)| *count).min(step.outcomes.failed())
}

/// A threshold on failures, with what it has measured.
#[derive(Debug)]
pub(crate) struct Allowance<'a> {
    pub(super) threshold: &'a Threshold,
    pub(super) kind: AllowanceKind,
    /// The number of failed requests or checks that it selects.
    pub(super) selected: u64,
    plan: &'a Plan,
    /// The metrics of its time range and its datacenters.
    stats: Cow<'a, Stats<SparseHistogram>>,
}

impl<'a> Allowance<'a> {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
    pub(crate) fn new(
        plan: &'a Plan,
        threshold: &'a Threshold,
        kind: AllowanceKind,
        stats: Cow<'a, Stats<SparseHistogram>>,
    ) -> Self {
        let scopes = [DatacenterMetrics { datacenter: "", stats: &*stats, vus: 0 }];
        let selected =
            match read_metric(&threshold.metric, &threshold.filter, plan.names(), &scopes) {
                _ if !threshold.filter.status.is_empty() => {
                    let steps =
                        stats.steps.iter().filter(|(index, _)| may_select(threshold, plan, *index));
                    steps.map(|(_, step)| error_responses(threshold, step)).sum()
                }
                Some(Values::Rate { hits, total }) if kind == AllowanceKind::Checks => total - hits,
                Some(Values::Rate { hits, .. }) => hits,
                Some(Values::Counter(count)) => count.get() as u64,
                Some(Values::Gauge(_) | Values::Distribution(_)) | None => 0,
            };
        Self { threshold, kind, selected, plan, stats }
    }

    /// The most failed requests of a step, or of a part of one, that the threshold can select.
    pub(super) fn selected_in(&self, index: StepIndex, part: Option<&str>) -> u64 {
        let own =
            self.stats.steps_and_parts().find(|(step, name, _)| (*step, *name) == (index, part));
        let Some((.., step)) = own.filter(|_| may_select(self.threshold, self.plan, index)) else {
            return 0;
        };

        let has_statuses = !self.threshold.filter.status.is_empty();
        let failed = if has_statuses {
            error_responses(self.threshold, step)
        } else {
            step.outcomes.failed()
        };
        failed.min(self.selected)
    }

    /// Whether the threshold shows that its author expects this error rate.
    pub(super) fn accepts(&self, error_rate: f64) -> bool {
        let Threshold { aggregate, op, value, .. } = *self.threshold;
        match (self.kind, aggregate) {
            (AllowanceKind::Errors, Aggregate::Share) => op.passes(error_rate, value),
            (AllowanceKind::Checks, Aggregate::Share) => op.passes(1.0 - error_rate, value),
            (AllowanceKind::Errors, _) => {
                selects_some_requests(self.threshold) || self.demands_some()
            }
            (AllowanceKind::Statuses, _) => self.demands_some(),
            (AllowanceKind::Checks, _) => false,
        }
    }

    /// Whether the threshold would fail without any of the failures that it counts.
    fn demands_some(&self) -> bool {
        let Threshold { op, value, .. } = *self.threshold;
        (is_lower_bound(self.threshold) || op == Comparison::Equal) && !op.passes(0.0, value)
    }

    /// Whether its time range reaches a test time.
    pub(super) fn lasts_until(&self, time: Duration) -> bool {
        self.threshold.during.is_none_or(|(_, to)| to > time)
    }

    /// Whether another threshold selects the same failures.
    pub(super) fn has_scope_of(&self, other: &Self) -> bool {
        let scope =
            |Threshold { metric, filter, during, .. }: &'a Threshold| (metric, filter, during);
        scope(self.threshold) == scope(other.threshold)
    }
}

/// The metrics of a script do not say which steps they cover.
fn may_select(threshold: &Threshold, plan: &Plan, step: StepIndex) -> bool {
    BuiltIn::named(&threshold.metric).is_none()
        || plan.steps.get(step.get()).is_some_and(|step| threshold.filter.matches_step(step))
}

/// The responses of a step with an error status that a threshold names.
fn error_responses(threshold: &Threshold, step: &StepStats<SparseHistogram>) -> u64 {
    let is_named = |status: u16| {
        is_error_status(status) && matches_any(&threshold.filter.status, &status.to_string())
    };
    step.statuses.iter().filter(|(status, _)| is_named(*status)).map(|(_, count)| count).sum()
}
