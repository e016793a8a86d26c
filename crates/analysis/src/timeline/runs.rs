//! When each workflow started and ended in each datacenter.
//!
//! A leader records the end of a workflow late if it was down, or had to wait for the lease of a lost
//! worker. The metrics then show the actual end.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{Aggregate, Filter, USERS_ENDED, series_values};
use hyperscale_model::{AttemptId, EndStatus, PartIndex, WorkflowIndex};
use hyperscale_plan::{LoadKind, Pauses, TimeBase, WorkflowTimes};
use hyperscale_record::DatacenterReport;
use hyperscale_wire::WorkflowState;

use super::facts::Facts;

/// Without a fault, every attempt learns within this time that its work is used up.
pub(super) const KNOWN_WITHIN: Duration = Duration::from_secs(2);
/// An end that is recorded within this time after the last window is on time. It is then more
/// precise than the windows.
const END_RECORDED_WITHIN: Duration = Duration::from_millis(500);
/// Time for which the last windows of a workflow are still expected after its recorded end.
const LAST_WINDOWS_WITHIN: Duration = Duration::from_secs(10);

/// The runs of a job, as far as datacenters have reported them.
#[derive(Debug, Clone)]
pub(super) struct Runs<'a> {
    /// For each workflow, its run in each datacenter that has reported.
    by_workflow: Vec<Vec<Run<'a>>>,
    /// The periods in which the job was paused and no datacenter sent load.
    pub(super) pauses: Pauses,
    /// A start that only metrics show so far.
    unreported_start: Option<(WorkflowIndex, Duration)>,
}

/// One workflow in one datacenter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) part: PartIndex,
    pub(super) pauses: &'a Pauses,
    pub(super) started: Option<Duration>,
    /// The end of its load, even if it never started.
    pub(super) ended: Option<Duration>,
    /// The end that its leader has recorded.
    recorded_end: Option<Duration>,
    /// The time until which it is known to have run, if it has no end.
    known_until: Duration,
}

impl<'a> Runs<'a> {
    pub(super) fn of(facts: &Facts<'a>) -> Self {
        let reports: Vec<&DatacenterReport> =
            facts.parts.iter().filter_map(|part| part.report.as_ref()).collect();

        let mut by_workflow = Vec::new();
        for (index, _) in facts.workflows() {
            let runs = reports.iter().filter_map(|report| Run::of(facts, report, index));
            by_workflow.push(runs.collect());
        }
        Self { by_workflow, pauses: job_pauses(&reports), unreported_start: None }
    }

    /// A copy in which a workflow has started by `started`, if no datacenter has said so yet.
    pub(super) fn with_start(&self, workflow: WorkflowIndex, started: Duration) -> Self {
        Self { unreported_start: Some((workflow, started)), ..self.clone() }
    }

    /// Whether no datacenter has reported.
    pub(super) fn is_empty(&self) -> bool {
        self.by_workflow.iter().all(Vec::is_empty)
    }

    pub(super) fn of_workflow(&self, workflow: WorkflowIndex) -> &[Run<'a>] {
        self.by_workflow.get(usize::from(workflow.0)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn first_start(&self, workflow: WorkflowIndex) -> Option<Duration> {
        self.of_workflow(workflow).iter().filter_map(|run| run.started).min()
    }

    /// The first end among the datacenters in which a workflow has started.
    pub(super) fn first_end(&self, workflow: WorkflowIndex) -> Option<Duration> {
        self.of_workflow(workflow).iter().filter_map(|run| run.started.and(run.ended)).min()
    }

    /// The time at which the last workflow ended or fell silent; `None` if none has ended. A lost
    /// datacenter never reports its ends, but its metrics count.
    pub(super) fn last_end(&self) -> Option<Duration> {
        let runs = self.by_workflow.iter().flatten();
        let last_end = runs.clone().filter_map(|run| run.ended).max()?;
        let silent = runs.filter(|run| run.ended.is_none()).map(|run| run.known_until);
        Some(silent.fold(last_end, Duration::max))
    }

    /// The first start of a workflow, and its last end once it has ended wherever it started.
    pub(super) fn times(&self, workflow: WorkflowIndex) -> WorkflowTimes {
        let started = self.first_start(workflow);
        if let Some((unreported, at)) = self.unreported_start
            && unreported == workflow
            && started.is_none()
        {
            return WorkflowTimes { started: Some(at), ended: None, settled: None };
        }

        // A datacenter that is lost before the start never reports an end.
        let ended = (self.of_workflow(workflow).iter())
            .filter(|run| run.started.is_some() == started.is_some())
            .try_fold(Duration::ZERO, |last, run| Some(last.max(run.ended?)));
        WorkflowTimes { started, ended, settled: ended }
    }

    /// Ends a workflow with its last iteration, if its VUs then only waited to hear that no work is
    /// left, as they do while a datacenter is cut off.
    pub(super) fn drop_last_waits(
        &mut self,
        facts: &Facts<'_>,
        lacks_only_rows: impl Fn(WorkflowIndex) -> bool,
    ) {
        let pools = || facts.parts.iter().flat_map(|part| &part.work_pools);

        for ((index, workflow), runs) in facts.workflows().zip(&mut self.by_workflow) {
            let has_used_up_work = workflow.load.kind() == LoadKind::Iterations
                && pools().any(|pool| pool.readers.contains(&index))
                && lacks_only_rows(index);
            if !has_used_up_work {
                continue;
            }

            let attempts =
                facts.parts.iter().flat_map(|part| facts.attempts_of((part.index, index)));
            let last_iteration = attempts.map(|(_, progress)| progress.active_until).max();
            let Some(last_iteration) = last_iteration.filter(|at| !at.is_zero()) else { continue };

            for run in
                runs.iter_mut().filter(|run| run.recorded_end > Some(last_iteration + KNOWN_WITHIN))
            {
                run.end_by(last_iteration);
            }
        }
    }

    /// Moves the end of each workflow back to the end of the last VU, if the plan measures time
    /// that way. Rates of a locustfile then exclude the time that its stop listeners take. The end
    /// of the last VU is unknown if the last metrics of an attempt are lost.
    pub(super) fn drop_stop_listeners(&mut self, facts: &Facts<'_>) {
        if facts.plan.policies.time_base != TimeBase::UntilLastVu
            || facts.measured.unfinished().next().is_some()
        {
            return;
        }

        let series = facts.measured.totals.values().map(|stats| &stats.series);
        let ends = series_values(USERS_ENDED, &Filter::default(), series);
        let last_vu_end = ends.and_then(|values| values.aggregate(Aggregate::Max, Duration::ZERO));
        let Some(Ok(last_vu_end)) = last_vu_end.map(Duration::try_from_secs_f64) else { return };

        self.by_workflow.iter_mut().flatten().for_each(|run| run.end_by(last_vu_end));
    }

    /// The earliest time from which metrics are still expected. `running` is sorted, and lacks the
    /// attempts that their leaders have reported as lost.
    pub(super) fn metrics_awaited_from(
        &self,
        facts: &Facts<'_>,
        running: &[AttemptId],
    ) -> Option<Duration> {
        let window = facts.measured.series().window();

        let mut awaited = Vec::new();
        for ((index, _), runs) in facts.workflows().zip(&self.by_workflow) {
            for run in runs {
                let Some(started) = run.started else { continue };
                let attempts = facts.attempts_of((run.part, index));
                let is_open = facts.part(run.part).is_some_and(|part| part.outcome.is_none());

                match run.ended {
                    None if is_open => {
                        // An attempt is unknown until it reports, so a first window may lack some.
                        let newest = run.known_until;
                        awaited.push(if newest > started + window { newest } else { started });

                        let live = attempts.filter(|(id, _)| running.binary_search(id).is_ok());
                        awaited.extend(live.map(|(_, progress)| progress.until));
                    }
                    Some(ended) if facts.now < ended + LAST_WINDOWS_WITHIN => {
                        let unfinished = attempts.filter(|(_, progress)| !progress.has_ended);
                        awaited.extend(unfinished.map(|(_, progress)| progress.until));
                    }
                    Some(_) | None => {}
                }
            }
        }
        awaited.into_iter().min()
    }
}

impl<'a> Run<'a> {
    fn of(facts: &Facts<'_>, report: &'a DatacenterReport, index: WorkflowIndex) -> Option<Self> {
        let workflow = report.workflows.get(usize::from(index.0))?;
        let part = report.part;
        let known_until = facts.reported_until((part, index)).or(workflow.started);

        let mut run = Self {
            part,
            pauses: &report.pauses,
            started: workflow.started,
            ended: workflow.ended,
            recorded_end: workflow.ended,
            known_until: known_until.unwrap_or_default(),
        };
        if let Some(end) = run.measured_end(facts, index, &workflow.state) {
            run.end_by(end);
        }
        Some(run)
    }

    /// Moves the end back to a time, but not before the start.
    fn end_by(&mut self, at: Duration) {
        self.ended = self.ended.map(|ended| ended.min(at).max(self.started.unwrap_or(ended)));
    }

    /// The end according to the metrics, if they prove that the recorded one is late.
    fn measured_end(
        &self,
        facts: &Facts<'_>,
        index: WorkflowIndex,
        state: &WorkflowState,
    ) -> Option<Duration> {
        let (started, recorded) = self.started.zip(self.ended)?;
        let attempts = || facts.attempts_of((self.part, index)).map(|(_, progress)| progress);
        let last = attempts().max_by_key(|progress| (progress.until, progress.has_ended))?;

        // An attempt keeps reporting while it waits for the last samples of the target's servers.
        let last_iteration = attempts().map(|progress| progress.active_until).max();
        let may_have_waited = !facts.plan.run.observe.scrape.is_empty();
        let until =
            last_iteration.filter(|at| may_have_waited && !at.is_zero()).unwrap_or(last.until);
        if !last.has_ended || recorded <= until + END_RECORDED_WITHIN {
            return None;
        }

        let load = &facts.plan.workflow(index)?.load;
        let has_completed = *state == WorkflowState::Ended(EndStatus::Completed);
        if !has_completed || load.kind() == LoadKind::Iterations {
            return Some(until);
        }

        // Load that is missing before the planned end must lower the rates. Within the last window,
        // the planned end is also the best estimate.
        let planned_end = self.pauses.job_time(started, load.duration())?;
        let has_overrun = until > planned_end + facts.measured.series().window();
        Some(if has_overrun { until } else { planned_end })
    }
}

/// The periods in which the job was paused and no datacenter sent load. A datacenter that lacks
/// cores resumes later than the others.
fn job_pauses(reports: &[&DatacenterReport]) -> Pauses {
    // A datacenter that has ended or is lost has missed later load changes, so its report only
    // counts up to the time at which it was written. The steering version identifies the last
    // pause, resume, or scaling that a datacenter has applied.
    let latest_version = reports.iter().map(|report| report.steering_version).max();
    let is_up_to_date = |report: &DatacenterReport| Some(report.steering_version) == latest_version;

    // A pause of the whole job can only begin or end at one of these times.
    let mut boundaries = BTreeSet::new();
    for report in reports {
        boundaries.extend(report.pauses.iter().flat_map(|(from, to)| [Some(from), to]).flatten());
        for workflow in &report.workflows {
            boundaries.extend(workflow.started);
            boundaries.extend(workflow.ended);
        }
        if !is_up_to_date(report) {
            boundaries.extend(report.job_time);
        }
    }

    let mut pauses = Pauses::default();
    for at in boundaries {
        // An outdated report without a `job_time` never counts, as `None` is less than any time.
        let mut valid =
            reports.iter().filter(|report| is_up_to_date(report) || report.job_time > Some(at));
        let is_any_paused = valid.clone().any(|report| report.pauses.is_paused(at));
        if is_any_paused && !valid.any(|report| sends_load(report, at)) {
            pauses.pause(at);
        } else {
            pauses.resume(at);
        }
    }
    pauses
}

/// Whether a datacenter was sending load at a job time.
fn sends_load(report: &DatacenterReport, at: Duration) -> bool {
    let is_past = |time: Option<Duration>| time.is_some_and(|time| time <= at);
    !report.pauses.is_paused(at)
        && report
            .workflows
            .iter()
            .any(|workflow| is_past(workflow.started) && !is_past(workflow.ended))
}
