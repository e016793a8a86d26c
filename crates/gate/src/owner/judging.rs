//! When the thresholds of a job count, and over which time.

use std::time::Duration;

use hyperscale_model::{EndStatus, Outcome, WorkflowIndex};
use hyperscale_plan::{Aggregate, BuiltIn, Threshold};
use hyperscale_report::{ThresholdView, threshold_label, workflows_without_requests};
use hyperscale_wire::WorkflowState;

use super::OwnedJob;
use super::clock::{Clock, length_of};
use crate::state::Job;
use crate::statistics::{Times, threshold_view};

/// Within this time after a wait or a pause, all workers have reported their VUs.
const VUS_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// Whether a job was ended from outside. Load that it never came to says nothing about the target.
pub(super) const fn is_cut(status: &EndStatus) -> bool {
    matches!(status, EndStatus::Cancelled { .. } | EndStatus::TimedOut)
}

impl OwnedJob {
    /// Judges all thresholds, for good if the job has an `end`. Returns one that must stop the job.
    pub(super) fn judge(
        &mut self,
        state: &Job,
        names: &[String],
        elapsed: Duration,
        end: Option<&EndStatus>,
    ) -> Option<String> {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let (mut stops, mut views, mut news) = (None, Vec::new(), Vec::new());
        let clock = self.clock(elapsed);
        let knows_vus = self.statistics.unfinished().next().is_some()
            && clock.test.idle().last().is_none_or(|idle| idle.to + VUS_KNOWN_AFTER <= elapsed);
        for (index, threshold) in self.plan.thresholds.iter().enumerate() {
            let times = self.times(threshold, &clock, elapsed);
            let judged = self.statistics.judge(threshold, &self.plan, &names, times, end.is_some());
            let has_begun =
                clock.has_begun() && threshold.during.is_none_or(|(from, _)| from < clock.now);
            let counts = match end {
                Some(status) => has_begun || !is_cut(status),
                None if threshold.metric == BuiltIn::Vus.definition().name && !knows_vus => false,
                None => has_begun && clock.now >= threshold.after && !judged.is_tentative,
            };
            let is_broken = !judged.holds && counts;
            let has_stopped = threshold.abort
                && state.broken.as_ref().is_some_and(|it| *it == threshold_label(threshold));
            if has_stopped && !is_broken {
                // It keeps the value at which it last failed.
                let last = self.thresholds.get(index).cloned();
                let last = last.unwrap_or_else(|| threshold_view(threshold, &judged, None));
                views.push(ThresholdView { passed: false, ..last });
                continue;
            }
            let since = &mut self.broken_since[index];
            if is_broken && since.is_none() {
                news.push(format!("threshold `{}` failed", threshold_label(threshold)));
            }
            *since = is_broken.then(|| since.unwrap_or(elapsed));
            let lasts = since.map(|since| clock.now.saturating_sub(clock.test.at(since)));
            if threshold.abort && lasts >= Some(threshold.for_at_least) {
                stops.get_or_insert_with(|| threshold_label(threshold));
            }
            let view = threshold_view(threshold, &judged, *since);
            let value = view.value.filter(|_| counts || has_begun);
            views.push(ThresholdView { passed: !is_broken, value, ..view });
        }
        self.thresholds = views;
        for text in news {
            self.note(elapsed, "threshold", text);
        }
        stops
    }

    fn times(&self, threshold: &Threshold, clock: &Clock, elapsed: Duration) -> Times {
        if let Some((from, to)) = threshold.during {
            let run = clock.now.min(to).saturating_sub(from);
            return Times { elapsed, run, during: Some(clock.in_job((from, to))) };
        }
        // k6 divides by the time of the whole test.
        let is_rate = threshold.aggregate == Aggregate::Rate && !threshold.as_counted;
        let steps = self.plan.steps.iter().filter(|step| is_rate && threshold.filter.chooses(step));
        let run =
            length_of(steps.filter_map(|step| *clock.running.get(usize::from(step.workflow.0))?));
        Times { elapsed, run: run.unwrap_or(clock.now), during: None }
    }

    /// Adds a failure if a test with requests has sent none, if all of them have failed, or if a workflow
    /// has sent none although its load ran to its end.
    pub(super) fn judge_load(&mut self, names: &[String], elapsed: Duration) {
        // Whoever writes a script says alone what must hold.
        if self.plan.steps.is_empty() || self.plan.is_script() {
            return;
        }
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let failed = BuiltIn::Failed.definition().name;
        let judges_failures = self.plan.thresholds.iter().any(|known| known.metric == failed);
        let holds = |threshold: Threshold| {
            let times = Times { elapsed, run: elapsed, during: None };
            self.statistics.judge(&threshold, &self.plan, &names, times, true).holds
        };
        let figures = self.statistics.merged();
        let mut failures = Vec::new();
        let outcomes = figures.outcomes();
        if figures.requests() == 0 {
            failures.push("no request was sent".to_owned());
        } else if outcomes.total() == outcomes[Outcome::Cancelled] {
            failures.push("no request was answered before the load ended".to_owned());
        } else {
            let is_judged = judges_failures && holds(Threshold::sends_load());
            if !is_judged && !holds(Threshold::has_successes()) {
                failures.push("all requests failed".to_owned());
            }
            let idle = workflows_without_requests(&self.plan, &figures);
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
