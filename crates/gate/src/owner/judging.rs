//! When the thresholds of a job count, and over which time.

use std::time::Duration;

use hyperscale_model::{EndStatus, Outcome, WorkflowIndex};
use hyperscale_plan::{Aggregate, BuiltIn, Load, Threshold};
use hyperscale_results::{ThresholdView, threshold_label, workflows_without_requests};
use hyperscale_wire::{WorkflowReport, WorkflowState};

use super::OwnedJob;
use super::clock::{Clock, length_of};
use crate::state::Job;
use crate::statistics::{Times, threshold_view};

/// Within this time after a start or a pause, all workers have reported their VUs.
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
        let (knows_vus, load_end) = (self.knows_vus(elapsed), end.and_then(|_| self.load_end()));
        for (index, threshold) in self.plan.thresholds.iter().enumerate() {
            let times = Times { load_end, ..self.times(threshold, &clock, elapsed) };
            let judged = self.statistics.judge(threshold, &self.plan, &names, times, end.is_some());
            let is_of_vus = threshold.metric == BuiltIn::Vus.definition().name;
            let has_begun =
                clock.has_begun() && threshold.during.is_none_or(|(from, _)| from < clock.now);
            let counts = match end {
                Some(status) if is_cut(status) => {
                    has_begun && !self.lacks_load(threshold, judged.value)
                }
                Some(_) => true,
                None if is_of_vus && !knows_vus => false,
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
            let value = view
                .value
                .filter(|_| counts || judged.holds || (has_begun && end.is_none() && !is_of_vus));
            views.push(ThresholdView { passed: !is_broken, value, ..view });
        }
        self.thresholds = views;
        for text in news {
            self.note(elapsed, "threshold", text);
        }
        stops
    }

    /// For each workflow that does more than set up or clean up, its reports from the datacenters with a share of it.
    fn loads(&self) -> impl Iterator<Item = Vec<&WorkflowReport>> {
        let is_load = |load: &Load| !matches!(load, Load::Once { .. });
        let workflows = self.plan.workflows.iter().enumerate();
        workflows.filter(move |(_, it)| is_load(&it.load)).map(|(index, _)| {
            let all = self.reports().filter_map(|report| report.workflows.get(index));
            let done = WorkflowState::Ended(EndStatus::Completed);
            all.filter(|it| it.started.is_some() || it.state != done).collect()
        })
    }

    /// Whether the number of VUs is that of the test: not while a load starts, rests, or ends in only some places.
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

    /// Whether load that never began explains a value: there is none, or only what set up the test was counted.
    fn lacks_load(&self, threshold: &Threshold, value: Option<f64>) -> bool {
        let begun = || self.loads().flatten().map(|it| it.started.is_some());
        let is_amount = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
        let is_short = |value: f64| {
            is_amount
                && threshold.op.may_hold_above(value, threshold.value)
                && (value <= 0.0 || !begun().any(|it| it))
        };
        !begun().all(|it| it) && value.is_none_or(is_short)
    }

    fn times(&self, threshold: &Threshold, clock: &Clock, elapsed: Duration) -> Times {
        if let Some((from, to)) = threshold.during {
            let run = clock.now.min(to).saturating_sub(from);
            return Times { elapsed, load_end: None, run, during: Some(clock.in_job((from, to))) };
        }
        // k6 divides by the time of the whole test.
        let is_rate = threshold.aggregate == Aggregate::Rate && !threshold.as_counted;
        let steps = self.plan.steps.iter().filter(|step| is_rate && threshold.filter.chooses(step));
        let run =
            length_of(steps.filter_map(|step| *clock.running.get(usize::from(step.workflow.0))?));
        Times { elapsed, load_end: None, run: run.unwrap_or(clock.now), during: None }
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
            let times = Times { elapsed, load_end: None, run: elapsed, during: None };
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
