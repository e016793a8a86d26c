//! Threshold evaluation: when a threshold counts, and over which period.

use std::time::Duration;

use hyperscale_metrics::{DatacenterMetrics, Figures, SparseHistogram, judge};
use hyperscale_model::{EndStatus, WorkflowIndex};
use hyperscale_plan::{Aggregate, BuiltIn, Load, Threshold};
use hyperscale_results::{
    Assessment, Evidence, ThresholdView, UnjudgedFailures, max_missing, threshold_label,
    workflows_without_requests,
};
use hyperscale_wire::{WorkflowReport, WorkflowState};

use crate::owner::OwnedJob;
use crate::owner::clock::{Clock, length_of};
use crate::owner::evidence::FinalMetrics;
use crate::state::Job;
use crate::statistics::{Times, threshold_view};

/// Within this time after a start or a pause, all workers have reported their VUs.
const VUS_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// Reason for not evaluating a threshold of an interrupted job.
const NEVER_BEGAN: &str = "the job ended before its load began";

/// Whether a job was cancelled or timed out. Load that never ran says nothing about the target.
pub(super) const fn is_interrupted(status: &EndStatus) -> bool {
    matches!(status, EndStatus::Cancelled { .. } | EndStatus::TimedOut)
}

impl OwnedJob {
    /// Evaluates all thresholds, finally if the job has an `end`. Returns one that must abort the
    /// job.
    pub(super) fn judge(
        &mut self,
        state: &Job,
        names: &[String],
        elapsed: Duration,
        end: Option<(&EndStatus, &FinalMetrics)>,
    ) -> Option<String> {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let (mut stops, mut views, mut events) = (None, Vec::new(), Vec::new());
        let clock = self.clock(elapsed);
        let (knows_vus, load_end) = (self.knows_vus(elapsed), end.and_then(|_| self.load_end()));
        for (index, written) in self.plan.thresholds.iter().enumerate() {
            let warm = self.without_warmup(written, &names, (&clock, elapsed), end.map(|it| it.1));
            let threshold = warm.as_ref().unwrap_or(written);
            let mut times = Times { load_end, ..self.times(threshold, &clock, elapsed) };
            if warm.is_some() {
                times.run = self.time_after(written, &clock, clock.after_warmup().0);
            }
            let Assessment { judged, doubt, warning } = match end {
                Some((_, all)) => self.with_scopes(threshold, &names, times, all, |scopes| {
                    let evidence =
                        Evidence { plan: &self.plan, totals: &all.totals, sent: &all.sent };
                    evidence.assess(threshold, scopes, times.run)
                }),
                None => {
                    let failure =
                        self.statistics.failure_with_pending(threshold, &self.plan, &names, times);
                    let judged = failure.unwrap_or_else(|| {
                        self.statistics.judge(threshold, &self.plan, &names, times)
                    });
                    Assessment { judged, doubt: None, warning: None }
                }
            };
            let is_of_vus = threshold.metric == BuiltIn::Vus.definition().name;
            let has_begun =
                clock.has_begun() && threshold.during.is_none_or(|(from, _)| from < clock.now);
            let counts = match end {
                Some((status, _)) if is_interrupted(status) => {
                    has_begun && !self.lacks_load(threshold, judged.value)
                }
                Some(_) => true,
                None if is_of_vus && !knows_vus => false,
                None => has_begun && clock.now >= threshold.after && !judged.is_tentative,
            };
            let not_judged = match end {
                Some(_) if !counts && !self.plan.policies().passes_without_data => {
                    Some(NEVER_BEGAN.to_owned())
                }
                Some(_) | None => doubt.map(|doubt| doubt.to_string()),
            };
            let is_broken = !judged.holds && counts && not_judged.is_none();
            let has_stopped = threshold.abort
                && state.broken.as_ref().is_some_and(|it| *it == threshold_label(written));
            if has_stopped && !is_broken {
                // It keeps the value at which it last failed.
                let last = self.thresholds.get(index).cloned();
                let last = last.unwrap_or_else(|| threshold_view(written, &judged, None));
                views.push(ThresholdView { passed: false, ..last });
                continue;
            }
            let since = &mut self.failing_since[index];
            if is_broken && since.is_none() {
                events.push(format!("threshold `{}` failed", threshold_label(written)));
            }
            *since = is_broken.then(|| since.unwrap_or(elapsed));
            let lasts = since.map(|since| clock.now.saturating_sub(clock.test.at(since)));
            if threshold.abort && lasts >= Some(threshold.for_at_least) {
                stops.get_or_insert_with(|| threshold_label(written));
            }
            let view = threshold_view(written, &judged, *since);
            let value = view
                .value
                .filter(|_| counts || judged.holds || (has_begun && end.is_none() && !is_of_vus));
            let passed = !is_broken && not_judged.is_none();
            views.push(ThresholdView { passed, not_judged, warning, value, ..view });
        }
        self.thresholds = views;
        for text in events {
            self.add_job_event(elapsed, "threshold", text);
        }
        stops
    }

    /// A threshold with the time after the warm-up as its own. At the end, one without data in that
    /// time, such as one on a login, is judged on the whole job.
    fn without_warmup(
        &self,
        threshold: &Threshold,
        names: &[&str],
        (clock, elapsed): (&Clock, Duration),
        end: Option<&FinalMetrics>,
    ) -> Option<Threshold> {
        let during = self.plan.skips_warmup(threshold).then(|| clock.after_warmup())?;
        let warm = Threshold { during: Some(during), ..threshold.clone() };
        let Some(all) = end else { return Some(warm) };
        let probe = Threshold { as_counted: false, ..warm.clone() };
        let times = self.times(&probe, clock, elapsed);
        let has_data = self.with_scopes(&probe, names, times, all, |scopes| {
            judge(&probe, self.plan.names(), scopes, times.run, true).value.is_some()
        });
        let is_over = clock.running.iter().flatten().any(|(_, end)| *end > during.0);
        (has_data && is_over).then_some(warm)
    }

    /// Calls `judge` with the final metrics of a threshold's period.
    fn with_scopes<T>(
        &self,
        threshold: &Threshold,
        names: &[&str],
        times: Times,
        all: &FinalMetrics,
        judge: impl FnOnce(&[DatacenterMetrics<'_, SparseHistogram>]) -> T,
    ) -> T {
        let Some(period) = times.during else {
            let figures = names.iter().copied().zip(&all.parts);
            return judge(&self.statistics.scopes(threshold, figures, times, true));
        };
        let due = self.statistics.due_in(period, names).into_iter();
        let due: Vec<_> =
            due.map(|(name, figures)| (name, all.missing_workflow_results(figures))).collect();
        let figures = due.iter().map(|(name, figures)| (*name, figures));
        judge(&self.statistics.scopes(threshold, figures, times, true))
    }

    /// The failed requests of a job that no threshold selects.
    pub(super) fn unjudged_failures(
        &self,
        names: &[String],
        clock: &Clock,
        all: &FinalMetrics,
    ) -> UnjudgedFailures {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut failures = UnjudgedFailures::of(&all.totals);
        for threshold in &self.plan.thresholds {
            let times = self.times(threshold, clock, Duration::ZERO);
            self.with_scopes(threshold, &names, times, all, |scopes| {
                failures.judge(threshold, &self.plan, scopes);
            });
        }
        failures
    }

    /// The reports of each workflow other than setup and cleanup, from the datacenters with a share
    /// of it.
    fn loads(&self) -> impl Iterator<Item = Vec<&WorkflowReport>> {
        let is_load = |load: &Load| !matches!(load, Load::Once { .. });
        let workflows = self.plan.workflows.iter().enumerate();
        workflows.filter(move |(_, it)| is_load(&it.load)).map(|(index, _)| {
            let all = self.reports().filter_map(|report| report.workflows.get(index));
            let done = WorkflowState::Ended(EndStatus::Completed);
            all.filter(|it| it.started.is_some() || it.state != done).collect()
        })
    }

    /// Whether the number of VUs is representative: not while a load starts, pauses, or ends in
    /// only some datacenters.
    fn knows_vus(&self, elapsed: Duration) -> bool {
        let since = elapsed.saturating_sub(VUS_KNOWN_AFTER);
        let runs =
            |it: &WorkflowReport, at| it.ended.is_none() && it.started.is_some_and(|it| it < at);
        let running = || self.loads().filter(|all| all.iter().any(|it| runs(it, Duration::MAX)));
        running().next().is_some()
            && running().flatten().all(|it| runs(it, since))
            && self.reports().all(|report| report.pauses.between(since, elapsed).is_zero())
            && !self.statistics.has_end_after(since)
    }

    /// When the last load ended in its first datacenter.
    fn load_end(&self) -> Option<Duration> {
        let first =
            |all: Vec<&WorkflowReport>| all.iter().filter_map(|it| it.started.and(it.ended)).min();
        self.loads().filter_map(first).max()
    }

    /// Whether load that never began explains a value: it is absent, or only the setup was counted.
    fn lacks_load(&self, threshold: &Threshold, value: Option<f64>) -> bool {
        let begun = || self.loads().flatten().map(|it| it.started.is_some());
        let is_amount = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
        let is_short = |value: f64| {
            is_amount
                && threshold.op.may_pass_if_higher(value, threshold.value)
                && (value <= 0.0 || !begun().any(|it| it))
        };
        !begun().all(|it| it) && value.is_none_or(is_short)
    }

    fn times(&self, threshold: &Threshold, clock: &Clock, elapsed: Duration) -> Times {
        if let Some((from, to)) = threshold.during {
            let run = clock.now.min(to).saturating_sub(from);
            return Times { elapsed, load_end: None, run, during: Some(clock.in_job((from, to))) };
        }
        let run = self.time_after(threshold, clock, Duration::ZERO);
        Times { elapsed, load_end: None, run, during: None }
    }

    /// The time from `from` on by which a threshold divides a count.
    fn time_after(&self, threshold: &Threshold, clock: &Clock, from: Duration) -> Duration {
        // k6 divides by the time of the whole test.
        let is_rate = threshold.aggregate == Aggregate::Rate && !threshold.as_counted;
        let steps = self.plan.steps.iter().filter(|step| is_rate && threshold.filter.chooses(step));
        let running = steps.filter_map(|step| *clock.running.get(usize::from(step.workflow.0))?);
        let run = length_of(running.map(|(start, end)| (start.max(from), end.max(from))));
        run.unwrap_or(clock.now.saturating_sub(from))
    }

    /// Adds a failure if a test with requests has sent none, if all of them have failed and no
    /// threshold selects some of these, or if a workflow has sent none although its load ran to its
    /// end.
    pub(super) fn add_load_failures(
        &mut self,
        figures: &Figures<SparseHistogram>,
        unjudged: &UnjudgedFailures,
    ) {
        if self.plan.steps.is_empty() || self.plan.policies().fails_only_by_thresholds {
            return;
        }
        let (mut failures, outcomes) = (Vec::new(), figures.outcomes());
        if figures.requests() == 0 {
            // What the generator could not send is missing load, unless the test allows all of
            // that.
            let is_missing = figures.steps.iter().any(|(_, step)| step.unsent > 0);
            if !is_missing || max_missing(&self.plan) >= 1.0 {
                failures.push("no request was sent".to_owned());
            }
        } else if outcomes.ended() == 0 {
            failures.push("no request was answered before the load ended".to_owned());
        } else {
            let has_sent = figures.steps.iter().any(|(_, step)| step.bytes_out > 0);
            if outcomes.failed() == outcomes.ended() && (unjudged.count() > 0 || !has_sent) {
                failures.push("all requests failed".to_owned());
            }
            let idle = workflows_without_requests(&self.plan, figures);
            let idle = idle.filter(|&workflow| self.has_completed(workflow));
            let names = idle.filter_map(|workflow| Some(&self.plan.workflow(workflow)?.name));
            failures.extend(names.map(|name| format!("workflow {name} sent no requests")));
        }
        self.thresholds.extend(failures.into_iter().map(ThresholdView::of_load));
    }

    /// Whether a workflow has run to its end wherever it has started.
    fn has_completed(&self, workflow: WorkflowIndex) -> bool {
        let reports = self.parts.iter().filter_map(|part| part.report.as_ref());
        let mut known = reports.filter_map(|report| report.workflows.get(usize::from(workflow.0)));
        known.all(|known| known.state == WorkflowState::Ended(EndStatus::Completed))
    }
}
