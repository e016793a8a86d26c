//! Final evaluation of thresholds. A threshold passes only if the part of the test that it covers
//! got its load and has known outcomes.
//!
//! A `Doubt` is the reason why a threshold is inconclusive. `max_missing` is the fraction of the
//! load that may be missing without one; a value of 1 accepts whatever was measured. A `Profile` is
//! the planned and missing load of one workflow in one datacenter over time.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, Comparison, DatacenterFilter, DatacenterMetrics, LoadCause, Side, Source,
    SparseHistogram, Stats, StepName, StepStats, Threshold, ThresholdResult, Values, evaluate,
    matches_any,
};
use hyperscale_plan::Plan;
use hyperscale_results::{
    counts_as_missing, is_about_failures, is_lower_bound, is_response_time, is_standard_metric,
    metric_source,
};

use crate::verdict::assessment::{Assessment, Doubt};
use crate::verdict::estimate::{CoveredRun, Measured};
use crate::verdict::load::{
    Missing, Profile, SentLoad, TimeRange, lowered_peak, missing_at_peak, missing_in_scope,
    while_running,
};
use crate::verdict::successes_alone::value_of_successes;
use crate::verdict::worst_case::{LostRequests, MetricSamples, covered_steps};
use crate::verdict::{exceeds, max_missing};
use crate::waits::RunWaits;

/// The load of a datacenter that the test asked for.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DatacenterLoad {
    /// Name of the datacenter.
    pub datacenter: String,
    /// Set if the datacenter never reported the end of its part.
    pub is_lost: bool,
    /// Set if the datacenter could not run the job.
    pub is_left_out: bool,
    /// Set if this is only the cleanup that the datacenter has taken over, and no share of the load.
    pub is_cleanup: bool,
    /// The load of each workflow, in the plan's order.
    pub workflows: Vec<SentLoad>,
    /// For each workflow, the times for which the target kept its VUs waiting.
    pub waits: Vec<RunWaits>,
}

/// The data of a finished job that thresholds are evaluated against.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Evidence<'a> {
    /// The plan that the job ran.
    pub plan: &'a Plan,
    /// Metrics over the whole duration and all datacenters.
    pub totals: &'a Stats<SparseHistogram>,
    /// The load that each datacenter sent.
    pub sent: &'a [DatacenterLoad],
    /// The most that a busy generator may have added to a response time.
    pub generator_delay: Duration,
}

impl Evidence<'_> {
    /// Evaluates a threshold for the final verdict. `scopes` are the final metrics of each
    /// datacenter in the threshold's time range, whose length is `over`.
    #[must_use]
    pub(crate) fn assess(
        &self,
        threshold: &Threshold,
        scopes: &[DatacenterMetrics<'_, SparseHistogram>],
        over: Duration,
    ) -> Assessment {
        let assess_datacenters = |is_selected: &dyn Fn(&str) -> bool| {
            let evaluation = Evaluation {
                job: *self,
                threshold,
                workflows: self.covered_workflows(threshold),
                scopes: scopes
                    .iter()
                    .filter(|scope| is_selected(scope.datacenter))
                    .copied()
                    .collect(),
                sent: self.sent.iter().filter(|load| is_selected(&load.datacenter)).collect(),
                over,
            };
            evaluation.assess()
        };

        match &threshold.filter.datacenter {
            DatacenterFilter::All => assess_datacenters(&|_| true),
            DatacenterFilter::Named(names) => assess_datacenters(&|name| matches_any(names, name)),
            DatacenterFilter::Each => {
                let assessments = self.sent.iter().filter_map(|load| {
                    let assessment = assess_datacenters(&|name| name == load.datacenter);
                    (!self.is_excused(load, &assessment)).then_some(assessment)
                });
                // A failure is worse than a doubt, and a doubt is worse than a pass. Among equals,
                // the worse value decides.
                let worst = assessments.max_by(|a, b| a.cmp_severity(b, threshold));
                // If all datacenters are excused, the threshold is evaluated without any data.
                worst.unwrap_or_else(|| assess_datacenters(&|_| false))
            }
        }
    }

    /// Whether a threshold that applies to each datacenter may ignore this one.
    fn is_excused(&self, datacenter: &DatacenterLoad, assessment: &Assessment) -> bool {
        let is_best_effort = self.plan.run.best_effort.is_some();
        if datacenter.is_cleanup {
            return true;
        }
        if datacenter.is_left_out {
            return is_best_effort || max_missing(self.plan) >= 1.0;
        }

        // `best_effort` tolerates a lost datacenter, but not a failure that was measured there.
        is_best_effort && datacenter.is_lost && !is_measured_failure(assessment.result)
    }

    /// The indices of the workflows whose load a threshold is about: those that produce its metric,
    /// or, if none is known to, all that its filter allows.
    fn covered_workflows(&self, threshold: &Threshold) -> BTreeSet<usize> {
        let plan = self.plan;
        let filter = &threshold.filter;
        let workflow_if_selected =
            |step: &StepName| filter.matches_step(step).then_some(usize::from(step.workflow.0));

        let producers: BTreeSet<usize> = match metric_source(threshold) {
            Some(Source::Request) => plan.steps.iter().filter_map(workflow_if_selected).collect(),
            // Scripts define their checks at run time, so those appear only as series.
            Some(Source::Check) => plan
                .checks
                .iter()
                .filter(|check| matches_any(&filter.check, &check.name))
                .filter_map(|check| workflow_if_selected(plan.steps.get(check.step.get())?))
                .chain(self.workflows_with_series(threshold))
                .collect(),
            // Metrics of the load as a whole, and custom metrics (`None`), have no steps in the
            // plan.
            Some(Source::Load) | None => self.workflows_with_series(threshold).collect(),
        };
        if !producers.is_empty() {
            return producers;
        }

        plan.workflows
            .iter()
            .enumerate()
            .filter(|(_, workflow)| matches_any(&filter.workflow, &workflow.name))
            .map(|(index, _)| index)
            .collect()
    }

    /// The indices of the workflows that recorded a series that a threshold selects.
    fn workflows_with_series(&self, threshold: &Threshold) -> impl Iterator<Item = usize> {
        let keys = self.totals.series.iter().map(|(key, _)| key);
        keys.filter(|key| key.metric == threshold.metric && threshold.filter.matches_series(key))
            .filter_map(|key| key.tags.get("workflow"))
            .filter_map(|name| {
                self.plan.workflows.iter().position(|workflow| workflow.name == name)
            })
    }

    /// For each of these workflows, its load in each of these datacenters.
    fn profiles<'s>(
        &self,
        workflows: impl Iterator<Item = usize>,
        datacenters: &[&'s DatacenterLoad],
    ) -> Vec<Vec<Profile<'s>>> {
        let mut profiles = Vec::new();
        for index in workflows {
            let Some(workflow) = self.plan.workflows.get(index) else { continue };
            let loads = datacenters.iter().filter_map(|datacenter| datacenter.workflows.get(index));
            profiles.push(loads.map(|sent| Profile::new(&workflow.load, sent)).collect());
        }
        profiles
    }
}

/// The evaluation of one threshold over a selection of datacenters, whose metrics are merged.
struct Evaluation<'a> {
    job: Evidence<'a>,
    threshold: &'a Threshold,
    /// The indices of the workflows that the threshold covers.
    workflows: BTreeSet<usize>,
    /// The metrics of the selected datacenters in the threshold's time range.
    scopes: Vec<DatacenterMetrics<'a, SparseHistogram>>,
    /// The load of the selected datacenters.
    sent: Vec<&'a DatacenterLoad>,
    /// The length of the threshold's time range.
    over: Duration,
}

impl Evaluation<'_> {
    /// Compares the measured value with the limit, and looks for a reason to doubt the result.
    fn assess(&self) -> Assessment {
        let Self { threshold, over, .. } = *self;
        let plan = self.job.plan;
        // `true` marks the evaluation as final: no more data will arrive.
        let result = evaluate(threshold, plan.names(), &self.scopes, over, true);

        let steps =
            covered_steps(threshold, plan, &self.scopes, |index| self.workflows.contains(&index));
        // `samples` has the known values of the metric, and the number of unknown ones.
        let samples = MetricSamples::new(threshold, plan, &self.scopes, &steps);
        let profiles = self.job.profiles(self.workflows.iter().copied(), &self.sent);
        let accepts_anything = max_missing(plan) >= 1.0;

        // If all selected datacenters were left out, a value such as a count of zero was not really
        // measured.
        let is_left_out = !self.sent.is_empty() && self.sent.iter().all(|load| load.is_left_out);
        let failure = if is_measured_failure(result) && !is_left_out {
            Some(Assessment::new(result, None))
        } else {
            self.failure_of_successes(result, &samples, &steps)
        };
        if let Some(failure) = failure {
            let doubt = self.own_fault(failure.result, &profiles).filter(|_| !accepts_anything);
            return Assessment { doubt, ..failure };
        }

        if accepts_anything {
            return Assessment::new(result, result.value.is_none().then_some(Doubt::NoData));
        }
        let doubt = self
            .missing_load(&profiles)
            .or_else(|| self.unsent_requests(&steps))
            .or_else(|| self.unanswered_requests(&samples, result))
            .or_else(|| self.unreported_requests(&samples, &profiles))
            .or_else(|| self.underrepresented_waits(&samples))
            .or_else(|| self.pass_without_requests(&profiles, result))
            .or_else(|| self.lack_of_data(&samples, result));
        Assessment::new(result, doubt)
    }

    /// A failure, if a threshold on response times passes only with the help of failed requests.
    fn failure_of_successes(
        &self,
        result: ThresholdResult,
        samples: &MetricSamples<'_>,
        steps: &[&StepStats<SparseHistogram>],
    ) -> Option<Assessment> {
        let Self { threshold, job, .. } = *self;
        let Some(Values::Distribution(times)) = samples.values() else { return None };
        if job.plan.policies.fails_only_by_thresholds {
            return None;
        }

        let value = value_of_successes(threshold, job.plan, &self.scopes, steps, times)?;
        (!threshold.op.passes(value, threshold.value)).then_some(Assessment {
            result: ThresholdResult { value: Some(value), passes: false, ..result },
            doubt: None,
            value_with_failures: result.value,
        })
    }

    /// A doubt about a failure that Hyperscale itself may have caused. Load that is missing because of
    /// the target excuses nothing.
    fn own_fault(&self, result: ThresholdResult, profiles: &[Vec<Profile<'_>>]) -> Option<Doubt> {
        let Self { threshold, job, .. } = *self;
        let value = result.value?;

        if threshold.time_limit().is_some() && is_response_time(threshold) {
            let without_delay = (value - job.generator_delay.as_secs_f64()).max(0.0);
            return threshold
                .op
                .passes(without_delay, threshold.value)
                .then_some(Doubt::BusyGenerator);
        }

        let is_amount = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
        if !is_amount || !threshold.op.may_pass_if_higher(value, threshold.value) {
            return None;
        }
        self.delayed_datacenter().or_else(|| {
            let is_own = |cause: LoadCause| {
                matches!(cause.description().side, Side::Generator | Side::Cluster)
            };
            let missing = missing_in_scope(profiles, self.time_range(), &is_own)?;
            let could_pass = !exceeds(threshold.value * (1.0 - missing.share), value);
            could_pass.then_some(Doubt::Missing(missing.share, missing.cause))
        })
    }

    /// A doubt if the metric has no samples, although k6's rules may have given it the value 0.
    fn lack_of_data(&self, samples: &MetricSamples<'_>, result: ThresholdResult) -> Option<Doubt> {
        let Threshold { metric, aggregate, op, value, starts_at_zero, .. } = self.threshold;

        let is_counted = matches!(aggregate, Aggregate::Count | Aggregate::Rate) || *starts_at_zero;
        // Scripts write `max>=0` only to list a submetric in their summary.
        let cannot_fail = *op == Comparison::GreaterEqual && *value <= 0.0;
        // Many scripts add to their own error rate only when something has failed.
        let counts_errors = *aggregate == Aggregate::Share
            && !is_lower_bound(self.threshold)
            && op.passes(0.0, *value)
            && !metric.contains('{')
            && !is_standard_metric(self.job.plan, metric);

        let is_zero_assumed = !samples.has_data() && !is_counted && !cannot_fail && !counts_errors;
        (result.value.is_none() || is_zero_assumed).then_some(Doubt::NoData)
    }

    /// A doubt if the generator could not send too many of the covered requests.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn unsent_requests(&self, steps: &[&StepStats<SparseHistogram>]) -> Option<Doubt> {
        let unsent: u64 = steps.iter().map(|step| step.unsent).sum();
        let sent: u64 = steps.iter().map(|step| step.outcomes.total()).sum();
        let fraction = unsent as f64 / (unsent + sent).max(1) as f64;
        exceeds(fraction, max_missing(self.job.plan)).then_some(Doubt::Unsent(fraction))
    }

    /// A doubt if requests or iterations that never ended could make the threshold fail.
    fn unanswered_requests(
        &self,
        samples: &MetricSamples<'_>,
        result: ThresholdResult,
    ) -> Option<Doubt> {
        let unknown = samples.unknown_count();
        let has_only_unknown = result.value.is_none() && unknown > 0;
        if !has_only_unknown && !samples.could_fail_by_unanswered(self.over) {
            return None;
        }

        if let Some(count) = samples.undelivered_count() {
            return Some(Doubt::Undelivered(count));
        }

        Some(match metric_source(self.threshold) {
            Some(_built_in) => Doubt::Unanswered(unknown),
            None if is_response_time(self.threshold) || is_about_failures(self.threshold) => {
                Doubt::Unanswered(unknown)
            }
            None if samples.is_of_protocol => Doubt::Unmeasured(unknown),
            None => Doubt::Unfinished(unknown),
        })
    }

    /// A doubt if requests whose metrics were lost could make the threshold fail.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
    fn unreported_requests(
        &self,
        samples: &MetricSamples<'_>,
        profiles: &[Vec<Profile<'_>>],
    ) -> Option<Doubt> {
        if metric_source(self.threshold) == Some(Source::Load) {
            return None;
        }

        let range = self.time_range().unwrap_or(TimeRange::WHOLE_TEST);
        let counts = |cause| self.counts_as_missing(cause);
        let unreported: f64 =
            profiles.iter().flatten().map(|profile| profile.unreported(range, &counts)).sum();
        let lost = LostRequests { unreported, reported: self.reported_requests() };

        samples.could_fail(lost, self.over).then_some(Doubt::Unreported(unreported.ceil() as u64))
    }

    /// A doubt if the threshold passes only because VUs sent few requests while they waited.
    fn underrepresented_waits(&self, samples: &MetricSamples<'_>) -> Option<Doubt> {
        let values = samples.values()?;
        let during = self.time_range().unwrap_or(TimeRange::WHOLE_TEST);
        let plan = self.job.plan;

        let mut runs = Vec::new();
        for datacenter in &self.sent {
            runs.extend(self.workflows.iter().filter_map(|&index| {
                let load = &plan.workflows.get(index)?.load;
                let profile = Profile::new(load, datacenter.workflows.get(index)?);
                Some(CoveredRun { profile, waits: datacenter.waits.get(index)? })
            }));
        }

        let measured = Measured { threshold: self.threshold, plan, values, during };
        measured.failing_estimate(&runs).map(Doubt::Underrepresented)
    }

    /// A doubt if the threshold passes in a time range in which its workflows ran without a
    /// request. A count of zero would pass, but it may only mean that all VUs hang.
    fn pass_without_requests(
        &self,
        profiles: &[Vec<Profile<'_>>],
        result: ThresholdResult,
    ) -> Option<Doubt> {
        let was_running = while_running(profiles, self.time_range()?).is_some();
        let needs_requests =
            matches!(metric_source(self.threshold), Some(Source::Request | Source::Check));
        let is_silent = was_running && needs_requests && self.reported_requests() == 0;
        (is_silent && result.passes).then_some(Doubt::NoRequests)
    }

    /// A doubt about a failure, if a lower bound on a rate or a count might have passed without the
    /// delay of the datacenter that was furthest behind.
    fn delayed_datacenter(&self) -> Option<Doubt> {
        let Self { threshold, job, .. } = *self;
        let loads = self.sent.iter().flat_map(|datacenter| {
            let covered =
                self.workflows.iter().filter_map(|index| datacenter.workflows.get(*index));
            covered.map(move |load| (&datacenter.datacenter, load))
        });
        // `behind` is the time by which a datacenter started a workflow later than the first one.
        let (datacenter, load) = loads.max_by_key(|(_, load)| load.behind)?;

        if !is_lower_bound(threshold) || load.behind.is_zero() {
            return None;
        }

        let could_pass = match (threshold.aggregate, threshold.during) {
            // The delay made the job longer, and so lowered its mean rate.
            (Aggregate::Rate, None) => {
                let without_delay = self.over.saturating_sub(load.behind);
                evaluate(threshold, job.plan.names(), &self.scopes, without_delay, true).passes
            }
            // The time range may have begun before the datacenter did.
            (Aggregate::Rate | Aggregate::Count, Some((from, _))) => {
                let (first_start, _) = load.running;
                from < first_start + load.behind
            }
            _ => false,
        };
        could_pass.then(|| Doubt::Delayed(datacenter.clone()))
    }

    /// A doubt if the threshold did not get the load that it needs. `own` has the profiles of its
    /// workflows in its datacenters.
    fn missing_load(&self, own: &[Vec<Profile<'_>>]) -> Option<Doubt> {
        if let Some(left_out) = self.sent.iter().find(|load| load.is_left_out)
            && self.threshold.filter.datacenter != DatacenterFilter::All
        {
            return Some(Doubt::LeftOut(left_out.datacenter.clone()));
        }

        // All workflows and datacenters share the target: one may measure the effect of another's
        // spike.
        let all_datacenters: Vec<_> = self.job.sent.iter().collect();
        let all = self.job.profiles(0..self.job.plan.workflows.len(), &all_datacenters);
        self.missing_in_scope_or_peak(own, &all).or_else(|| self.missing_by_late_start(own, &all))
    }

    /// Looks for too much missing load in the threshold's scope, then at the peak of that scope,
    /// and then at the peak of `all` load in the same time.
    fn missing_in_scope_or_peak(
        &self,
        own: &[Vec<Profile<'_>>],
        all: &[Vec<Profile<'_>>],
    ) -> Option<Doubt> {
        let is_too_much = |missing: &Missing| self.is_too_much(missing);
        let counts_for_threshold = |cause| self.counts_as_missing(cause);
        let counts_for_job = |cause| counts_as_missing(self.job.plan, cause);

        let in_scope = missing_in_scope(own, self.time_range(), &counts_for_threshold);
        if let Some(missing) = in_scope.filter(is_too_much) {
            return Some(Doubt::Missing(missing.share, missing.cause));
        }

        let range = while_running(own, self.time_range().unwrap_or(TimeRange::WHOLE_TEST))?;
        let missing = missing_at_peak(own, range, &counts_for_threshold)
            .filter(is_too_much)
            .or_else(|| missing_at_peak(all, range, &counts_for_job).filter(is_too_much))?;
        Some(Doubt::MissingPeak(missing.share, missing.cause))
    }

    /// Looks for load that was sent, but too late to fall into the threshold's time range, or to
    /// coincide with other load as planned.
    fn missing_by_late_start(
        &self,
        own: &[Vec<Profile<'_>>],
        all: &[Vec<Profile<'_>>],
    ) -> Option<Doubt> {
        let own_on_time = on_time(own);
        if self.threshold.during.is_some() {
            return self.missing_in_scope_or_peak(&own_on_time, &on_time(all));
        }

        // Without a `during`, the threshold also covers a peak that came late, so only the height
        // of the peak matters.
        let planned = while_running(&own_on_time, TimeRange::WHOLE_TEST)?;
        let actual = while_running(own, TimeRange::WHOLE_TEST)?;
        let missing = lowered_peak(all, planned, actual)?;
        self.is_too_much(&missing).then_some(Doubt::MissingPeak(missing.share, missing.cause))
    }

    fn is_too_much(&self, missing: &Missing) -> bool {
        exceeds(missing.share, max_missing(self.job.plan))
    }

    /// Whether a cause of missing load counts for the threshold. A threshold that names a
    /// datacenter needs that datacenter, even with `best_effort`.
    fn counts_as_missing(&self, cause: LoadCause) -> bool {
        let is_named = matches!(self.threshold.filter.datacenter, DatacenterFilter::Named(_));
        counts_as_missing(self.job.plan, cause) || (is_named && cause == LoadCause::BestEffort)
    }

    /// The number of requests of all steps in the covered workflows.
    fn reported_requests(&self) -> u64 {
        let mut requests = 0;
        for (index, stats) in self.scopes.iter().flat_map(|scope| &scope.stats.steps) {
            if let Some(step) = self.job.plan.steps.get(index.get())
                && self.workflows.contains(&usize::from(step.workflow.0))
            {
                requests += stats.outcomes.total();
            }
        }
        requests
    }

    /// The threshold's `during`, or `None` if it applies to the whole test.
    fn time_range(&self) -> Option<TimeRange> {
        self.threshold.during.map(|(from, to)| TimeRange::between(from, to))
    }
}

/// Whether a threshold fails because of its value, and not for lack of data.
const fn is_measured_failure(result: ThresholdResult) -> bool {
    !result.passes && result.value.is_some()
}

/// Moves all profiles to the times for which they were planned.
fn on_time<'a>(workflows: &[Vec<Profile<'a>>]) -> Vec<Vec<Profile<'a>>> {
    workflows.iter().map(|profiles| profiles.iter().map(Profile::on_time).collect()).collect()
}

/// Whether the unanswered requests in these metrics could make a threshold fail.
pub(crate) fn is_undecided(
    threshold: &Threshold,
    plan: &Plan,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
    over: Duration,
) -> bool {
    let steps = covered_steps(threshold, plan, scopes, |_| true);
    MetricSamples::new(threshold, plan, scopes, &steps).could_fail_by_unanswered(over)
}
