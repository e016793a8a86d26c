//! The test's clock across all datacenters, and the time that rates cover.
//!
//! Reports and metrics windows are in job time. A test states its stages and thresholds in test time,
//! which [`TestClock`] explains.

use std::time::Duration;

use hyperscale_metrics::{Period, Point};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{IdleCause, LoadKind, Phase, TestClock, TimeBase, longest_final_pause};

use super::Span;
use super::facts::Facts;
use super::lifecycle::Lifecycle;
use super::runs::Runs;

/// Longer than any test.
const FOREVER: Duration = Duration::from_secs(1 << 31);

/// The test's clock at one instant of its job.
#[derive(Debug, Clone)]
pub struct Clock {
    /// Converts between job time and test time.
    pub test: TestClock,
    /// The job time of the instant.
    pub elapsed: Duration,
    /// The test time of the instant.
    pub now: Duration,
    /// Start and end of the warm-up in test time, once it has begun.
    pub warmup: Option<Span>,
    /// The setup and the teardown, which rates leave out.
    pub lifecycle: Lifecycle,
    /// By workflow; `None` until it has started.
    workflows: Vec<Option<WorkflowSpan>>,
    window: Duration,
    time_base: TimeBase,
    /// Whether any workflow has started. Its metrics can arrive before its report.
    has_begun: bool,
    /// Whether only a teardown can still run.
    has_load_ended: bool,
}

/// The time in which a workflow ran in any datacenter. Start and ends are test times.
#[derive(Debug, Clone, Copy)]
struct WorkflowSpan {
    phase: Phase,
    start: Duration,
    /// The end without its final pause.
    sending_end: Duration,
    end: Duration,
    /// The time for which it sent requests. That of a setup is not test time.
    length: Duration,
}

impl Clock {
    /// The clock at the job time `elapsed`.
    pub(super) fn of(facts: &Facts<'_>, runs: &Runs<'_>, elapsed: Duration) -> Self {
        let plan = facts.plan;
        let phases = plan.phases();
        let times: Vec<_> = facts.workflows().map(|(index, _)| runs.times(index)).collect();

        // Without a report, no wait or pause is known, so test time equals job time.
        let test = if runs.is_empty() {
            TestClock::default()
        } else {
            TestClock::of(plan, &times, &runs.pauses)
        };
        let test = test.until(elapsed);

        let mut workflows = Vec::new();
        for (((index, _), times), &phase) in facts.workflows().zip(&times).zip(&phases) {
            workflows.push(times.started.map(|started| {
                let ended = times.ended.unwrap_or(elapsed);
                let [start, end] = [started, ended].map(|at| test.test_time(at));
                let sending_end = final_pause_start(facts, runs, index, end, &test).unwrap_or(end);
                let length = match phase {
                    Phase::Setup => runs.pauses.load_time(started, ended),
                    Phase::Load | Phase::Teardown => sending_end.saturating_sub(start),
                };
                WorkflowSpan { phase, start, sending_end, end, length }
            }));
        }

        let mut loads = times.iter().zip(&phases).filter(|(_, phase)| **phase == Phase::Load);
        let series = facts.measured.series();
        Self {
            elapsed,
            now: test.test_time(elapsed),
            warmup: plan.warmup(|index| workflows.get(index)?.map(|workflow| workflow.start)),
            window: series.window(),
            time_base: plan.policies.time_base,
            has_begun: workflows.iter().any(Option::is_some) || !series.newest().is_zero(),
            has_load_ended: loads.all(|(times, _)| times.ended.is_some()),
            lifecycle: Lifecycle::of(facts),
            workflows,
            test,
        }
    }

    /// Removes the time that workflows have run after the clock's instant.
    pub(super) fn without_later_runs(mut self) -> Self {
        for workflow in self.workflows.iter_mut().flatten() {
            workflow.end = workflow.end.min(self.now);
            workflow.sending_end = workflow.sending_end.min(self.now);
        }
        self
    }

    /// Whether any workflow has started, even a setup.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Whether any workflow has run after a test time.
    #[must_use]
    pub fn has_run_after(&self, time: Duration) -> bool {
        self.workflows.iter().flatten().any(|workflow| workflow.end > time)
    }

    /// The start and the end of a workflow in test time, once it has started.
    pub(super) fn running(&self, workflow: WorkflowIndex) -> Option<Span> {
        let workflow = (*self.workflows.get(usize::from(workflow.0))?)?;
        Some((workflow.start, workflow.end))
    }

    /// Converts a range of test time to metrics windows.
    #[must_use]
    pub fn in_job(&self, (from, to): Span) -> Period {
        [from, to].map(|time| self.test.job_time(time, self.window)).into()
    }

    /// The job time from which reports count: the start of the window in which test time starts.
    #[must_use]
    pub fn origin(&self) -> Duration {
        let mut start = Duration::ZERO;
        for idle in self.test.idle() {
            if idle.from <= start {
                start = idle.to;
            }
        }

        let windows = start.as_nanos() / self.window.as_nanos().max(1);
        self.window.saturating_mul(u32::try_from(windows).unwrap_or(u32::MAX))
    }

    /// The test time after the warm-up. Until that has begun, it lies in the far future.
    #[must_use]
    pub fn after_warmup(&self) -> Span {
        (self.warmup.map_or(FOREVER / 2, |(_, end)| end), FOREVER)
    }

    /// The test time plus that of the setup. k6 divides by this time, and delays an abort by it.
    #[must_use]
    pub fn run_time(&self) -> Duration {
        self.now + self.test.idle_time(IdleCause::Setup)
    }

    /// Whether the summary's rates leave out the setup and the teardown. They cannot if no load ran.
    #[must_use]
    pub fn separates_lifecycle(&self) -> bool {
        self.time_base != TimeBase::WholeTest && self.load_span(|_| true).is_some()
    }

    /// The duration by which a summary divides its counts.
    #[must_use]
    pub fn duration(&self) -> Duration {
        match self.time_base {
            TimeBase::WholeTest => self.run_time(),
            TimeBase::Workflow | TimeBase::UntilLastVu => self.rate_time(|_| true, Duration::ZERO),
        }
    }

    /// The test time after the end of the load, in which the teardown ran.
    #[must_use]
    pub fn teardown_time(&self) -> Duration {
        let load_end = self.loads().map(|workflow| workflow.end).max();
        let teardowns = self.workflows.iter().flatten().filter(|w| w.phase == Phase::Teardown);
        let end = teardowns.map(|workflow| workflow.end).max();
        end.zip(load_end).map_or(Duration::ZERO, |(end, load_end)| end.saturating_sub(load_end))
    }

    /// The time for which each workflow sent requests, if it has started.
    #[must_use]
    pub fn workflow_lengths(&self) -> Vec<Option<Duration>> {
        self.workflows.iter().map(|workflow| workflow.map(|workflow| workflow.length)).collect()
    }

    /// The time from the test time `from` on by which the count of these workflows is divided. A
    /// setup or teardown has a rate of its own only if no load is selected with it.
    #[must_use]
    pub fn rate_time(
        &self,
        is_selected: impl Fn(WorkflowIndex) -> bool,
        from: Duration,
    ) -> Duration {
        let length_after = |(start, end): Span| end.max(from).saturating_sub(start.max(from));
        let of_lifecycle = || {
            let selected = (0..)
                .map(WorkflowIndex)
                .zip(&self.workflows)
                .filter(|(index, _)| is_selected(*index));
            selected
                .filter_map(|(_, workflow)| Some((*workflow)?.length))
                .reduce(Duration::saturating_add)
        };

        (self.load_span(&is_selected).map(length_after))
            .or_else(of_lifecycle)
            .or_else(|| self.load_span(|_| true).map(length_after))
            .filter(|time| !time.is_zero())
            .unwrap_or(self.now.saturating_sub(from))
    }

    /// The test time until which a rate is computed that begins at `from`.
    #[must_use]
    pub fn end_of_rates(&self, from: Duration) -> Duration {
        let last_end = self.loads().map(|workflow| workflow.end).max();
        match self.load_span(|_| true) {
            Some((_, end)) if end > from && (self.has_load_ended || Some(end) < last_end) => end,
            Some(_) | None => self.now,
        }
    }

    fn loads(&self) -> impl Iterator<Item = &WorkflowSpan> {
        self.workflows.iter().flatten().filter(|workflow| workflow.phase == Phase::Load)
    }

    /// From the first start to the last request of these workflows, without setups and teardowns.
    fn load_span(&self, is_selected: impl Fn(WorkflowIndex) -> bool) -> Option<Span> {
        let workflows = (0..).map(WorkflowIndex).zip(&self.workflows);
        workflows
            .filter_map(|(index, workflow)| workflow.filter(|_| is_selected(index)))
            .filter(|workflow| workflow.phase == Phase::Load)
            .map(|workflow| (workflow.start, workflow.sending_end))
            .reduce(|(first, last), (start, end)| (first.min(start), last.max(end)))
    }
}

/// The test time from which a workflow that runs until `end` only pauses, if there is one.
///
/// A load of 10/s for 8 s whose iterations end with a pause of 3 s runs for 11 s. The target
/// receives 10 requests per second and then nothing, so rates must not include the last 3 s. They do
/// include the wait for slow responses.
fn final_pause_start(
    facts: &Facts<'_>,
    runs: &Runs<'_>,
    index: WorkflowIndex,
    end: Duration,
    clock: &TestClock,
) -> Option<Duration> {
    let workflow = facts.plan.workflow(index)?;
    // A fixed number of iterations has no planned end. Without their last pause, two requests that
    // are 10 s apart would have twice their real rate.
    if workflow.load.kind() == LoadKind::Iterations {
        return None;
    }

    let last_start = runs.of_workflow(index).iter().filter_map(|run| run.started).max()?;
    let planned_end = clock.test_time(last_start).saturating_add(workflow.load.duration());
    if end <= planned_end {
        return None;
    }
    let pause = longest_final_pause(&workflow.steps);
    if pause.is_zero() {
        return None;
    }

    // Each of these times is a lower bound. The length of the pause is exact only if it is constant
    // and was not cut short, and the metrics are only as precise as their windows.
    let last_request = clock.test_time(last_window_with_requests(facts, index)?);
    Some(end.saturating_sub(pause).max(last_request).clamp(planned_end, end))
}

/// The start of the last window in which a request of a workflow began or ended.
fn last_window_with_requests(facts: &Facts<'_>, index: WorkflowIndex) -> Option<Duration> {
    let has_requests = |point: &Point| {
        let steps = point.stats.steps.iter();
        let mut names = steps.filter_map(|(step, _)| facts.plan.steps.get(step.get()));
        names.any(|step| step.workflow == index)
    };
    let windows = facts.measured.series().iter();
    windows.filter(|(_, _, point)| has_requests(point)).map(|(start, ..)| start).max()
}
