//! Test time, which stops while the job is paused, and while a workflow is due but none runs.
//!
//! Managers start workflows and gates evaluate thresholds in test time, so waiting for cores
//! changes neither the load nor the verdict.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use serde::{Deserialize, Serialize};

use crate::{Pauses, Plan};

/// The milestones of a workflow, in job time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkflowTimes {
    /// The start of its load.
    pub started: Option<Duration>,
    /// Its end, even if it never started.
    pub ended: Option<Duration>,
    /// Its end as history by dependent workflows. It is later if other datacenters take longer.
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
    /// Per workflow: the job time when its dependencies ended, and the test time of its start.
    due: Vec<Option<(Duration, Duration)>>,
}

impl TestClock {
    /// The clock of a job, with the times of its workflows in the plan's order.
    #[must_use]
    pub fn of(plan: &Plan, times: &[WorkflowTimes], pauses: &Pauses) -> Self {
        let indices = (0..).map(WorkflowIndex).take(times.len());
        let releases: Vec<_> = indices.map(|index| Release::of(plan, times, index)).collect();
        let transitions = times.iter().flat_map(|it| [it.started, it.ended, it.settled]);
        let transitions = transitions.chain(pauses.iter().flat_map(|(from, to)| [Some(from), to]));
        let transitions: BTreeSet<_> =
            transitions.flatten().chain([Duration::ZERO, Duration::MAX]).collect();
        let mut clock = Self { idle: Vec::new(), due: vec![None; times.len()] };
        for (&from, &to) in transitions.iter().zip(transitions.iter().skip(1)) {
            for (index, release) in releases.iter().enumerate() {
                if let Some(release) = release.as_ref().filter(|it| it.at == from) {
                    clock.due[index] = Some((from, clock.at(release.delay_from) + release.delay));
                }
            }
            let is_past = |at: Option<Duration>| at.is_some_and(|at| at <= from);
            let open = || times.iter().zip(&clock.due).filter(|(it, _)| !is_past(it.ended));
            if pauses.is_paused(from) {
                clock.push_idle(Idle { from, to, cause: IdleCause::Paused });
            } else if !open().any(|(it, _)| is_past(it.started))
                && let Some(due) = open().filter_map(|(_, due)| Some((*due)?.1)).min()
            {
                let from = from + due.saturating_sub(clock.at(from));
                clock.push_idle(Idle { from, to, cause: IdleCause::Waiting });
            }
        }
        clock
    }

    fn push_idle(&mut self, idle: Idle) {
        match self.idle.last_mut() {
            _ if idle.from >= idle.to => {}
            Some(last) if (last.to, last.cause) == (idle.from, idle.cause) => last.to = idle.to,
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

    /// Whether the clock is stopped at a job time.
    #[must_use]
    pub fn stands(&self, at: Duration) -> bool {
        self.idle.iter().any(|idle| (idle.from..idle.to).contains(&at))
    }

    /// Converts job time to test time.
    #[must_use]
    pub fn at(&self, at: Duration) -> Duration {
        at.saturating_sub(self.idle.iter().map(|it| it.to.min(at).saturating_sub(it.from)).sum())
    }

    /// Converts test time to job time. The offset is rounded to whole metric windows.
    #[must_use]
    pub fn in_job(&self, time: Duration, window: Duration) -> Duration {
        let shift = self.idle.iter().fold(Duration::ZERO, |shift, idle| {
            let is_before = idle.from <= time.saturating_add(shift);
            if is_before { shift + idle.to.saturating_sub(idle.from) } else { shift }
        });
        let shift = shift.saturating_add(window / 2);
        time.saturating_add(shift.saturating_sub(remainder(shift, window)))
    }

    /// The first job time, from `at` on, at which a stopped clock is behind by whole windows.
    #[must_use]
    pub fn next_in_step(&self, at: Duration, window: Duration) -> Duration {
        let over = remainder(at.saturating_sub(self.at(at)), window);
        at + remainder(window.saturating_sub(over), window)
    }

    /// The test time at which a workflow should start; `None` while it waits for other workflows.
    #[must_use]
    pub fn due(&self, workflow: WorkflowIndex) -> Option<Duration> {
        Some((*self.due.get(usize::from(workflow.0))?)?.1)
    }

    /// The remaining delay of a workflow at a job time; `None` while it waits for other workflows.
    #[must_use]
    pub fn due_in(&self, workflow: WorkflowIndex, at: Duration) -> Option<Duration> {
        let (released, due) = (*self.due.get(usize::from(workflow.0))?)?;
        (released <= at).then(|| due.saturating_sub(self.at(at)))
    }
}

impl FromIterator<Idle> for TestClock {
    fn from_iter<T: IntoIterator<Item = Idle>>(idle: T) -> Self {
        Self { idle: idle.into_iter().collect(), due: Vec::new() }
    }
}

fn remainder(time: Duration, window: Duration) -> Duration {
    Duration::from_nanos(u64::try_from(time.as_nanos() % window.as_nanos().max(1)).unwrap_or(0))
}

/// The end of a workflow's wait for its dependencies.
struct Release {
    at: Duration,
    delay_from: Duration,
    delay: Duration,
}

impl Release {
    fn of(plan: &Plan, times: &[WorkflowTimes], index: WorkflowIndex) -> Option<Self> {
        let workflow = plan.workflow(index)?;
        let latest = |at: Duration, other: &WorkflowIndex| {
            Some(at.max(times.get(usize::from(other.0))?.settled?))
        };
        let delay_from = workflow.after.workflows.iter().try_fold(Duration::ZERO, latest)?;
        // A skipped or cancelled workflow ends before its dependencies, whose values we read.
        let mut sources = if workflow.after.any_end { plan.before(index) } else { BTreeSet::new() };
        sources.retain(|other| plan.workflow(*other).is_some_and(|it| !it.publish.is_empty()));
        let at = sources.iter().try_fold(delay_from, latest)?;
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
        let second = |time| usize::try_from(clock.in_job(SECOND * time, SECOND).as_secs()).unwrap();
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
