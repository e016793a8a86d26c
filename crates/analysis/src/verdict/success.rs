//! The second question of a verdict: did the work succeed?
//!
//! Requests, checks, and iterations have the same two default limits. Few of them may fail in the
//! whole test, and no single step, check, or workflow may mostly fail. The second limit exists because
//! the most valuable step of a realistic mix is often its rarest.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::collections::BTreeMap;

use hyperscale_metrics::{
    Aggregate, BuiltIn, Comparison, FlowMetric, SeriesKey, SparseHistogram, StepStats, Threshold,
    Values, matches_any,
};
use hyperscale_model::Outcome;
use hyperscale_plan::{EVALUATION_ERRORS, SCRIPT_ERRORS, Workflow};
use hyperscale_results::{FailureSubject, Failures, Objection, is_about_failures, is_lower_bound};

use super::allowance::{Allowance, AllowanceKind, refused_requests};
use super::{EndedRun, exceeds};
use crate::statistics::chance_of_at_least;

/// The fraction of the requests, the checks, and the iterations that may fail by default.
const FAILURES_MAX: f64 = 0.01;
/// A step mostly fails only if the error rate of the others makes that less likely than this.
const CHANCE_MAX: f64 = 0.01;

/// The results of one step, check, or workflow.
#[derive(Debug, Clone, Default)]
struct Tally {
    name: String,
    failed: u64,
    total: u64,
    /// The failures that the test expects, even if they are the majority.
    excused: u64,
}

impl Tally {
    fn error_rate(&self) -> f64 {
        self.failed as f64 / self.total.max(1) as f64
    }

    fn unexcused(&self) -> u64 {
        self.failed.saturating_sub(self.excused)
    }

    fn mostly_fails(&self) -> bool {
        self.unexcused() * 2 > self.total
    }

    fn sum(tallies: &[Self]) -> Self {
        let failed = tallies.iter().map(|tally| tally.failed).sum();
        Self { failed, total: tallies.iter().map(|tally| tally.total).sum(), ..Self::default() }
    }
}

/// The tally with the most failures among those that mostly fail, and not by chance. With errors
/// everywhere, one of many steps with a single request is bound to fail.
fn mostly_failing(tallies: &[Tally]) -> Option<&Tally> {
    let all = Tally::sum(tallies);
    let stands_out = |tally: &&Tally| {
        let usual_rate =
            (all.failed - tally.failed + 1) as f64 / (all.total - tally.total + 1) as f64;
        let as_small =
            tallies.iter().filter(|other| (1..=tally.total).contains(&other.total)).count();
        as_small as f64 * chance_of_at_least(tally.unexcused(), tally.total, usual_rate)
            < CHANCE_MAX
    };
    tallies
        .iter()
        .filter(|tally| tally.mostly_fails())
        .filter(stands_out)
        .max_by_key(|tally| tally.failed)
}

fn is_too_many(failed: u64, total: u64) -> bool {
    exceeds(failed as f64 / total.max(1) as f64, FAILURES_MAX)
}

impl EndedRun<'_> {
    /// Objects to the first kind of failure that exceeds a default limit.
    pub(super) fn failures(&self) -> Option<Objection> {
        let (load, preparation) = self.request_tallies();
        let failures = self
            .failed_requests(&load, &preparation)
            .or_else(|| self.failed_iterations())
            .or_else(|| self.failed_checks(&load))?;
        Some(Objection::Failures(failures))
    }

    /// Objects if the error rate would exceed its default limit had all unanswered requests failed. A
    /// threshold on the error rate has its own doubts.
    pub(super) fn unanswered_requests(&self) -> Option<Objection> {
        if self.plan.thresholds.iter().any(is_about_failures) {
            return None;
        }

        let of_load = self.measured.steps.iter().filter(|(index, _)| self.is_load(*index));
        let unanswered: u64 = of_load.map(|(_, step)| step.unanswered()).sum();
        let ended = Tally::sum(&self.request_tallies().0);

        let requests = ended.total + unanswered;
        let failed = ended.failed.saturating_sub(self.covered_requests());
        (unanswered > 0 && is_too_many(failed + unanswered, requests))
            .then_some(Objection::Unanswered { unanswered, requests })
    }

    /// The steps of the load, and those around it. A failed top-level setup ends the test anyway.
    fn request_tallies(&self) -> (Vec<Tally>, Vec<Tally>) {
        let mut load = Vec::new();
        let mut preparation = Vec::new();
        let has_limiter = self.tests_rate_limiter();
        for (index, part, step) in self.measured.steps_and_parts() {
            let failed = step.outcomes.failed() - self.expected.count_in(step);
            let total = step.outcomes.ended().saturating_sub(step.superseded).max(failed);
            let mut tally = Tally {
                name: self.plan.names().step_or_part(index, part),
                failed,
                total,
                excused: 0,
            };

            if tally.mostly_fails() {
                let accepting = self
                    .allowances
                    .iter()
                    .filter(|allowance| allowance.accepts(tally.error_rate()));
                let accepted = accepting.map(|allowance| allowance.selected_in(index, part)).max();
                tally.excused =
                    accepted.unwrap_or(0).max(if has_limiter { refused_requests(step) } else { 0 });
            }

            if self.is_load(index) {
                load.push(tally);
            } else if !self.workflow_of(index).is_some_and(Workflow::is_setup) {
                preparation.push(tally);
            }
        }
        (load, preparation)
    }

    /// Whether a rate limiter has let some requests through, and a threshold expects it to refuse many.
    /// Steps may share a limiter, so that one of them gets only refusals.
    fn tests_rate_limiter(&self) -> bool {
        let expects_refusals = |allowance: &Allowance<'_>| {
            allowance.selected > 0
                && (allowance.kind == AllowanceKind::Statuses || allowance.accepts(0.5))
        };
        self.allowances.iter().any(expects_refusals)
            && self.measured.steps_and_parts().any(|(.., step)| is_limited(step))
    }

    fn failed_requests(&self, load: &[Tally], preparation: &[Tally]) -> Option<Failures> {
        // A script's own metric lacks other protocols, and login pages.
        let is_script = self.plan.policies.records_own_metrics;
        let has_threshold = self.plan.thresholds.iter().any(is_about_failures);
        let metric = if is_script && !has_threshold { "http_req_failed" } else { "failed" };
        let failures = |name, Tally { failed, total, .. }, cause| Failures {
            subject: FailureSubject::Requests,
            name,
            failed,
            total,
            cause,
            metric: metric.to_owned(),
        };
        let of_step = |step: &Tally| {
            failures(Some(step.name.clone()), step.clone(), self.main_cause(Some(&step.name)))
        };

        if let Some(step) = mostly_failing(load) {
            return Some(of_step(step));
        }

        let all = Tally::sum(load);
        let covered = self.covered_requests();
        let failed = all.failed.saturating_sub(covered);
        if is_too_many(failed, all.total) {
            // The most frequent cause may be the one that a threshold covers.
            let cause = if covered == 0 { self.main_cause(None) } else { None };
            return Some(failures(None, Tally { failed, ..all }, cause));
        }

        // A teardown often verifies what the load has done, with a single request.
        preparation.iter().find(|step| step.mostly_fails()).map(of_step)
    }

    /// The failed requests that thresholds select. Those of different kinds often count the same ones.
    fn covered_requests(&self) -> u64 {
        AllowanceKind::ALL.map(|kind| self.covered_by(kind)).into_iter().max().unwrap_or(0)
    }

    fn covered_by(&self, kind: AllowanceKind) -> u64 {
        let mut distinct: Vec<&Allowance<'_>> = Vec::new();
        for allowance in self.allowances.iter().filter(|allowance| allowance.kind == kind) {
            if !distinct.iter().any(|known| known.has_scope_of(allowance)) {
                distinct.push(allowance);
            }
        }
        distinct.iter().map(|allowance| allowance.selected).sum()
    }

    /// Limits the checks of scripts, apart from those that a failed request can explain.
    fn failed_checks(&self, steps: &[Tally]) -> Option<Failures> {
        let metric = BuiltIn::Checks.definition().name;
        let of_failing_steps =
            steps.iter().filter(|step| step.error_rate() > 0.5).map(|step| step.failed).sum();

        let mut checks = Vec::new();
        for (key, values) in self.measured.series.iter().filter(|(key, _)| key.metric == metric) {
            let Values::Rate { hits, total } = *values else { continue };
            let name = key.tags.get("check").unwrap_or_default().to_owned();
            let mut check = Tally { name, failed: total - hits, total, excused: 0 };

            let accepting = self.allowances.iter().filter(|allowance| {
                allowance.kind == AllowanceKind::Checks && allowance.accepts(check.error_rate())
            });
            check.excused =
                accepting.map(|allowance| allowance.selected).fold(of_failing_steps, u64::max);
            checks.push(check);
        }

        let failures = |name, failed, total| Failures {
            subject: FailureSubject::Checks,
            name,
            failed,
            total,
            cause: None,
            metric: metric.to_owned(),
        };
        if let Some(check) = mostly_failing(&checks) {
            return Some(failures(Some(check.name.clone()), check.failed, check.total));
        }

        let failed_requests = Tally::sum(steps).failed;
        let unexplained: u64 =
            checks.iter().map(|check| check.failed.saturating_sub(failed_requests)).sum();
        let all = Tally::sum(&checks);
        let cause = checks.iter().max_by_key(|check| check.failed).map(|check| check.name.clone());
        is_too_many(unexplained.saturating_sub(self.covered_by(AllowanceKind::Checks)), all.total)
            .then(|| Failures { cause, ..failures(None, all.failed, all.total) })
    }

    /// Limits the iterations that something other than a failed request has ended.
    fn failed_iterations(&self) -> Option<Failures> {
        let mut workflows = Vec::new();
        for workflow in &self.plan.workflows {
            let account = self.account_of(&workflow.name);
            // An iteration that has reached a limit of Hyperscale counts as missing instead.
            let limits = account.iter().flat_map(|account| &account.limits);
            let limited = limits.map(|limit| limit.iterations).sum();
            let failed = self.failed_iterations_of(&workflow.name).saturating_sub(limited);
            let total = account.map_or(0, |account| account.iterations).max(failed);
            let mut tally = Tally { name: workflow.name.clone(), failed, total, excused: 0 };
            if self.limits_on_all_errors().next().is_some() && self.allows_iterations(&tally) {
                tally.excused = failed;
            }
            workflows.push(tally);
        }

        // Failures in the setup of a VU are not among the iterations.
        let failed = Tally::sum(&workflows).failed;
        let all = Tally { failed, total: self.measured.iterations.max(failed), ..Tally::default() };
        let (name, tally) = match mostly_failing(&workflows) {
            Some(workflow) => (Some(workflow.name.clone()), workflow),
            None if failed == 0 || self.allows_iterations(&all) => return None,
            None => (None, &all),
        };

        let is_script = self.plan.policies.records_own_metrics;
        Some(Failures {
            subject: FailureSubject::Iterations,
            failed: tally.failed,
            total: tally.total,
            cause: self.main_reason(name.as_deref()),
            metric: if is_script { SCRIPT_ERRORS } else { FlowMetric::FailedIterations.name() }
                .to_owned(),
            name,
        })
    }

    /// A limit on all failed requests applies to iterations too. Without one, an assertion must
    /// always hold.
    fn allows_iterations(&self, iterations: &Tally) -> bool {
        let mut limits = self.limits_on_all_errors().peekable();
        if limits.peek().is_some() {
            return limits.all(|limit| {
                let is_count = limit.aggregate == Aggregate::Count;
                limit.op.passes(
                    if is_count { iterations.failed as f64 } else { iterations.error_rate() },
                    limit.value,
                )
            });
        }

        let has_assertions =
            self.plan.can_fail_iterations() && !self.plan.policies.iterations_are_tasks;
        !has_assertions && !is_too_many(iterations.failed, iterations.total)
    }

    fn limits_on_all_errors(&self) -> impl Iterator<Item = &Threshold> {
        self.plan.thresholds.iter().filter(|threshold| {
            let Threshold { metric, filter, op, value, during, .. } = threshold;
            let is_upper =
                !is_lower_bound(threshold) && *op != Comparison::NotEqual && op.passes(0.0, *value);
            is_upper
                && is_about_failures(threshold)
                && !metric.contains('{')
                && filter.is_everything()
                && during.is_none()
        })
    }

    /// The failed iterations of a workflow that no threshold selects.
    fn failed_iterations_of(&self, workflow: &str) -> u64 {
        let (by_request, _) = FlowMetric::ENDED_BY_REQUEST;
        let sum = |metric: &str| -> u64 {
            let series = self.measured.series.iter().filter(|(key, _)| {
                key.metric == metric
                    && key.tags.get("workflow") == Some(workflow)
                    && key.tags.get(by_request).is_none()
            });
            series
                .filter(|(key, _)| !self.has_threshold_on_iterations(key))
                .map(|(_, values)| count_of(values))
                .sum()
        };

        if self.plan.policies.records_own_metrics {
            sum(SCRIPT_ERRORS)
        } else if self.plan.can_fail_iterations() && self.plan.records(FlowMetric::FailedIterations)
        {
            sum(FlowMetric::FailedIterations.name())
        } else {
            sum(EVALUATION_ERRORS)
        }
    }

    fn has_threshold_on_iterations(&self, failures: &SeriesKey) -> bool {
        self.plan.thresholds.iter().any(|Threshold { metric, filter, during, .. }| {
            let flow = FlowMetric::named(metric).filter(|metric| self.plan.records(*metric));
            let is_of_iterations = metric == SCRIPT_ERRORS
                || matches!(
                    flow,
                    Some(FlowMetric::FailedIterations | FlowMetric::IterationFailures)
                );

            // The series of `failed_iterations` have no reason.
            let is_selected = match failures.tags.get("reason") {
                Some(_) => filter.matches_series(failures) && during.is_none(),
                None => {
                    matches_any(&filter.workflow, failures.tags.get("workflow").unwrap_or_default())
                }
            };
            is_of_iterations && is_selected
        })
    }

    /// The most frequent reason for which the iterations of a workflow, or all, have failed.
    fn main_reason(&self, workflow: Option<&str>) -> Option<String> {
        let mut counts = BTreeMap::<&str, u64>::new();
        for (key, values) in &self.measured.series {
            let reason = match key.metric.as_str() {
                SCRIPT_ERRORS => key.tags.get("error"),
                metric if metric == FlowMetric::IterationFailures.name() => key.tags.get("reason"),
                _ => None,
            };
            if let Some(reason) =
                reason.filter(|_| workflow.is_none() || key.tags.get("workflow") == workflow)
            {
                *counts.entry(reason).or_default() += count_of(values);
            }
        }
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(reason, _)| reason.to_owned())
    }
}

/// Whether a rate limiter has refused some requests of a step, and has let others through.
fn is_limited(step: &StepStats<SparseHistogram>) -> bool {
    step.outcomes[Outcome::Ok] > 0 && refused_requests(step) > 0
}

/// The sum of a counter, or the true values of a rate.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
fn count_of(values: &Values<SparseHistogram>) -> u64 {
    match values {
        Values::Counter(count) => count.get() as u64,
        Values::Rate { hits, .. } => *hits,
        Values::Gauge(_) | Values::Distribution(_) => 0,
    }
}
