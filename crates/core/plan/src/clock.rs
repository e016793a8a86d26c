//! Test time, which starts with the load. It stops while the job is paused, and while a workflow is
//! due but none runs.
//!
//! Managers start workflows and gates evaluate thresholds in test time, so neither a slow setup nor
//! a wait for cores changes the load or the verdict.
//!
//! *Job time* never stops. Test time is job time minus the idle intervals before it:
//!
//! ```text
//!             | waiting |  setup  |  running  | paused |  running  |
//! job time    0         2         5           10       13          17
//! test time   0         0         0           5        5           9
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use serde::{Deserialize, Serialize};

use crate::{Pauses, Phase, Plan};

/// The milestones of a workflow, in job time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkflowTimes {
    /// The start of its load.
    pub started: Option<Duration>,
    /// Its end, even if it never started.
    pub ended: Option<Duration>,
    /// Its end as dependent workflows see it, which is later if other datacenters take longer.
    pub settled: Option<Duration>,
}

/// The reason that test time is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum IdleCause {
    /// A workflow waits for cores, or is being prepared.
    Waiting,
    /// The job is paused.
    Paused,
    /// The setup runs, and the load has not started.
    Setup,
}

/// An interval of job time in which test time is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Idle {
    /// Start of the interval.
    pub from: Duration,
    /// End of the interval; `Duration::MAX` while it is open.
    pub to: Duration,
    /// The reason for the stop.
    pub cause: IdleCause,
}

/// Converts between job time and test time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TestClock {
    /// In order, without overlaps.
    idle: Vec<Idle>,
    /// One entry for each workflow; `None` while the workflow waits for its dependencies.
    starts: Vec<Option<PlannedStart>>,
}

/// The start of a workflow whose dependencies have ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PlannedStart {
    /// The job time at which the dependencies ended.
    unblocked_at: Duration,
    /// The test time at which the workflow should start.
    due: Duration,
}

impl TestClock {
    /// The clock of a job, with the times of its workflows in the plan's order.
    #[must_use]
    pub fn of(plan: &Plan, times: &[WorkflowTimes], pauses: &Pauses) -> Self {
        let indices = (0..).map(WorkflowIndex).take(times.len());
        let unblocked: Vec<_> = indices.map(|index| Unblocked::of(plan, times, index)).collect();
        let transitions = transition_times(times, pauses);
        let phases = plan.phases();

        // Planned starts and idle intervals depend on each other, so the job is replayed in order.
        // In each round, `clock` is complete up to `from`.
        let mut clock = Self { idle: Vec::new(), starts: vec![None; times.len()] };
        for (&from, &to) in transitions.iter().zip(transitions.iter().skip(1)) {
            for (index, workflow) in unblocked.iter().enumerate() {
                if let Some(workflow) = workflow
                    && workflow.at == from
                {
                    let due = clock.test_time(workflow.delay_from) + workflow.delay;
                    clock.starts[index] = Some(PlannedStart { unblocked_at: from, due });
                }
            }

            if pauses.is_paused(from) {
                clock.push_idle(Idle { from, to, cause: IdleCause::Paused });
            } else if is_setting_up(&phases, times, from) {
                clock.push_idle(Idle { from, to, cause: IdleCause::Setup });
            } else if let Some(due) = clock.awaited_start(times, from) {
                // A planned delay is part of the test, so the clock runs until the start is due.
                let due_at = from + due.saturating_sub(clock.test_time(from));
                clock.push_idle(Idle { from: due_at, to, cause: IdleCause::Waiting });
            }
        }
        clock
    }

    /// Returns the test time of the next planned start, if no workflow runs at the job time `now`.
    fn awaited_start(&self, times: &[WorkflowTimes], now: Duration) -> Option<Duration> {
        let is_past = |time: Option<Duration>| time.is_some_and(|time| time <= now);
        if times.iter().any(|workflow| is_past(workflow.started) && !is_past(workflow.ended)) {
            return None;
        }

        times
            .iter()
            .zip(&self.starts)
            .filter(|(workflow, _)| !is_past(workflow.ended))
            .filter_map(|(_, start)| start.map(|start| start.due))
            .min()
    }

    /// Appends an interval, or extends the last one if it is adjacent and has the same cause.
    fn push_idle(&mut self, idle: Idle) {
        if idle.from >= idle.to {
            return;
        }

        match self.idle.last_mut() {
            Some(last) if last.to == idle.from && last.cause == idle.cause => last.to = idle.to,
            Some(_) | None => self.idle.push(idle),
        }
    }

    /// The same clock without idle time after the job time `at`.
    #[must_use]
    pub fn until(mut self, at: Duration) -> Self {
        self.idle.retain(|idle| idle.from < at);
        self.idle.iter_mut().for_each(|idle| idle.to = idle.to.min(at));
        self
    }

    /// The idle intervals, in order.
    #[must_use]
    pub fn idle(&self) -> &[Idle] {
        &self.idle
    }

    /// The total idle time for one cause.
    #[must_use]
    pub fn idle_time(&self, cause: IdleCause) -> Duration {
        let idle = self.idle.iter().filter(|idle| idle.cause == cause);
        idle.map(|idle| idle.to.saturating_sub(idle.from)).sum()
    }

    /// Whether the clock is stopped at a job time.
    #[must_use]
    pub fn is_stopped(&self, at: Duration) -> bool {
        self.idle.iter().any(|idle| (idle.from..idle.to).contains(&at))
    }

    /// Converts job time to test time.
    #[must_use]
    pub fn test_time(&self, at: Duration) -> Duration {
        let idle_time =
            self.idle.iter().map(|idle| idle.to.min(at).saturating_sub(idle.from)).sum();
        at.saturating_sub(idle_time)
    }

    /// Converts test time to job time. The offset is rounded to whole metric windows.
    #[must_use]
    pub fn job_time(&self, time: Duration, window: Duration) -> Duration {
        let mut shift = Duration::ZERO;
        for idle in &self.idle {
            if idle.from <= time.saturating_add(shift) {
                shift += idle.to.saturating_sub(idle.from);
            }
        }

        // Adding half a window before truncating rounds to the nearest window.
        let shift = shift.saturating_add(window / 2);
        time.saturating_add(shift.saturating_sub(remainder(shift, window)))
    }

    /// The first job time, from `at` on, at which a stopped clock is behind by whole windows.
    /// If the clock resumes then, the metric windows of job time and test time line up.
    #[must_use]
    pub fn next_aligned_time(&self, at: Duration, window: Duration) -> Duration {
        let over = remainder(at.saturating_sub(self.test_time(at)), window);
        at + remainder(window.saturating_sub(over), window)
    }

    /// The test time at which a workflow should start; `None` while it waits for other workflows.
    #[must_use]
    pub fn due(&self, workflow: WorkflowIndex) -> Option<Duration> {
        self.planned_start(workflow).map(|start| start.due)
    }

    /// The remaining delay of a workflow at a job time; `None` while it waits for other workflows.
    #[must_use]
    pub fn due_in(&self, workflow: WorkflowIndex, at: Duration) -> Option<Duration> {
        let start = self.planned_start(workflow)?;
        (start.unblocked_at <= at).then(|| start.due.saturating_sub(self.test_time(at)))
    }

    fn planned_start(&self, workflow: WorkflowIndex) -> Option<PlannedStart> {
        *self.starts.get(usize::from(workflow.0))?
    }
}

impl FromIterator<Idle> for TestClock {
    fn from_iter<T: IntoIterator<Item = Idle>>(idle: T) -> Self {
        Self { idle: idle.into_iter().collect(), starts: Vec::new() }
    }
}

/// Whether a setup runs at a job time. The start of a later workflow ends the setup, even if the
/// end itself is not reported yet.
fn is_setting_up(phases: &[Phase], times: &[WorkflowTimes], now: Duration) -> bool {
    let is_past = |time: Option<Duration>| time.is_some_and(|time| time <= now);
    let mut started = phases.iter().zip(times).filter(|(_, workflow)| is_past(workflow.started));

    started.clone().all(|(phase, _)| *phase == Phase::Setup)
        && started.any(|(_, workflow)| !is_past(workflow.ended))
}

/// Returns the job times at which a workflow or a pause starts or ends, and both ends of time.
fn transition_times(times: &[WorkflowTimes], pauses: &Pauses) -> BTreeSet<Duration> {
    let of_workflows =
        times.iter().flat_map(|workflow| [workflow.started, workflow.ended, workflow.settled]);
    let of_pauses = pauses.iter().flat_map(|(from, to)| [Some(from), to]);
    of_workflows.chain(of_pauses).flatten().chain([Duration::ZERO, Duration::MAX]).collect()
}

fn remainder(time: Duration, window: Duration) -> Duration {
    Duration::from_nanos(u64::try_from(time.as_nanos() % window.as_nanos().max(1)).unwrap_or(0))
}

/// The end of a workflow's wait for its dependencies.
struct Unblocked {
    /// The job time at which the wait ended.
    at: Duration,
    /// The job time at which the last direct dependency ended.
    delay_from: Duration,
    /// The workflow's `start_after`.
    delay: Duration,
}

impl Unblocked {
    /// Returns `None` while the workflow still waits.
    fn of(plan: &Plan, times: &[WorkflowTimes], index: WorkflowIndex) -> Option<Self> {
        let workflow = plan.workflow(index)?;
        let latest = |at: Duration, other: &WorkflowIndex| {
            Some(at.max(times.get(usize::from(other.0))?.settled?))
        };
        let delay_from = workflow.after.workflows.iter().try_fold(Duration::ZERO, latest)?;

        // A skipped or cancelled dependency can end before its own dependencies. This workflow may
        // read the values that those publish, so it must wait for them too.
        let mut publishers =
            if workflow.after.any_end { plan.dependencies_of(index) } else { BTreeSet::new() };
        publishers.retain(|index| {
            plan.workflow(*index).is_some_and(|dependency| !dependency.publish.is_empty())
        });
        let at = publishers.iter().try_fold(delay_from, latest)?;

        Some(Self { at, delay_from, delay: workflow.start_after })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// For each workflow: the earlier one that it follows, its delay, and its length.
    type Shape = [(Option<u16>, u32, u32)];

    /// Runs a plan second by second, as a manager does. An idle job gets no cores while `is_full`.
    /// Returns the workflows that ran in each second of test time.
    fn run(shape: &Shape, is_full: &[bool], is_paused: &[bool]) -> Vec<Vec<usize>> {
        let mut plan = Plan::lost("test", shape.len());
        for ((workflow, (after, delay, _)), index) in plan.workflows.iter_mut().zip(shape).zip(0..)
        {
            workflow.start_after = SECOND * *delay;
            workflow.after.workflows.extend(after.filter(|it| *it < index).map(WorkflowIndex));
        }
        let (mut times, mut pauses) =
            (vec![WorkflowTimes::default(); shape.len()], Pauses::default());
        let runs = |it: &WorkflowTimes| it.started.is_some() && it.ended.is_none();
        let mut history = Vec::new();
        for (second, now) in (0..150).map(|second| SECOND * second).enumerate() {
            let is = |seconds: &[bool]| seconds.get(second) == Some(&true);
            if is(is_paused) {
                pauses.pause(now)
            } else {
                pauses.resume(now)
            }
            let clock = TestClock::of(&plan, &times, &pauses);
            let has_cores = !is(is_full) || times.iter().any(runs);
            for (it, index) in times.iter_mut().zip(0..).filter(|_| has_cores) {
                let is_due = clock.due_in(WorkflowIndex(index), now) == Some(Duration::ZERO);
                it.started = it.started.or(is_due.then_some(now));
            }
            let running = (0..shape.len()).filter(|index| runs(&times[*index])).collect::<Vec<_>>();
            for &index in &running {
                let (it, next) = (&mut times[index], now + SECOND);
                if pauses.load_time(it.started.unwrap(), next) == SECOND * shape[index].2 {
                    (it.ended, it.settled) = (Some(next), Some(next));
                }
            }
            history.push(running);
        }
        assert!(times.iter().all(|it| it.ended.is_some()));
        let clock = TestClock::of(&plan, &times, &pauses);
        let second =
            |time| usize::try_from(clock.job_time(SECOND * time, SECOND).as_secs()).unwrap();
        (0..60).map(|time| history[second(time)].clone()).collect()
    }

    proptest! {
        #[test]
        fn waits_and_pauses_leave_each_second_of_a_test_as_it_is(
            shape in proptest::collection::vec((proptest::option::of(0u16..4), 0u32..8, 1u32..5), 1..6),
            is_full in proptest::collection::vec(proptest::bool::weighted(0.8), 80),
            is_paused in proptest::collection::vec(proptest::bool::weighted(0.2), 80),
        ) {
            let (mut planned, mut ends) = (vec![Vec::new(); 60], Vec::new());
            for (index, (after, delay, length)) in shape.iter().enumerate() {
                let start = after.and_then(|it| ends.get(usize::from(it))).unwrap_or(&0) + delay;
                (start..start + length).for_each(|second| planned[second as usize].push(index));
                ends.push(start + length);
            }

            prop_assert_eq!(run(&shape, &is_full, &is_paused), planned);
        }
    }
}
