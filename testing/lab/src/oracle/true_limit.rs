//! The highest load that the target of a case can take permanently within the thresholds.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::case::{Aggregate, Bottleneck, Case, Target, Test, Workflow};
use crate::target::{Behavior, Request};

/// A simulation leaves out its first seconds, in which a queue fills and a limiter spends its burst.
const SETTLING: f64 = 60.0;
const SIMULATED: f64 = 180.0;
/// The time that a real VU needs between a response and its next request.
const TURNAROUND: f64 = 0.002;

/// The total load of the workflows that have the unit of the first one.
#[derive(Clone, Copy)]
pub(super) struct TotalLoad<'a>(pub(super) &'a Test);

impl<'a> TotalLoad<'a> {
    /// The interval at which the load is sampled.
    const TICK: f64 = 0.05;

    pub(super) fn workflows(self) -> impl Iterator<Item = &'a Workflow> {
        self.0.workflows.iter().filter(|flow| flow.load.is_rate() == self.0.main().load.is_rate())
    }

    pub(super) fn at(self, time: f64) -> f64 {
        self.workflows().filter_map(|flow| flow.load.profile()).map(|it| it.level_at(time)).sum()
    }

    pub(super) fn peak(self) -> f64 {
        self.workflows().map(|workflow| f64::from(workflow.load.peak())).sum()
    }

    /// The first time with at least this load, or else the last time at the peak.
    pub(super) fn time_reaching(self, load: f64) -> f64 {
        let ticks = (self.0.main().load.duration() / Self::TICK).round() as u32;
        let times = || (0..=ticks).map(|tick| f64::from(tick) * Self::TICK);
        let reached = times().find(|time| self.at(*time) >= load);
        reached.or_else(|| times().rfind(|time| self.at(*time) >= self.peak())).unwrap_or(0.0)
    }

    /// The level of any workflow when the total is `load`. The ramp is extended if necessary.
    pub(super) fn level_of(self, workflow: &Workflow, load: f64) -> f64 {
        let progress = (load - self.at(0.0)) / (self.peak() - self.at(0.0));
        let start = workflow.load.profile().map_or(0.0, |profile| profile.level_at(0.0));
        start + progress * (f64::from(workflow.load.peak()) - start)
    }
}

/// Returns infinity if no load is too high.
pub(super) fn true_limit(case: &Case) -> f64 {
    match &case.target.bottleneck {
        None => f64::INFINITY,
        Some(bottleneck) if case.test.main().load.is_rate() => rate_limit(&case.test, bottleneck),
        Some(_) => vus_limit(case),
    }
}

/// The total arrival rate at which the requests reach the capacity.
fn rate_limit(test: &Test, bottleneck: &Bottleneck) -> f64 {
    let total = TotalLoad(test);
    let demand = |load: f64| -> f64 {
        let users = bottleneck.paths().iter().filter_map(|path| test.workflow_of(path));
        users.map(|workflow| total.level_of(workflow, load)).sum()
    };

    let start = total.at(0.0);
    let progress = (bottleneck.capacity() - demand(start)) / (demand(total.peak()) - demand(start));
    start + progress * (total.peak() - start)
}

/// Looping VUs slow down with the target, so only the thresholds limit their number.
fn vus_limit(case: &Case) -> f64 {
    let total = TotalLoad(&case.test);
    let others = total.peak() as u32 - case.test.main().load.peak();
    let counts: Vec<f64> = (others + 1..2 * total.peak() as u32).map(f64::from).collect();

    let passing = counts.partition_point(|vus| passes_at(case, *vus));
    if passing == counts.len() { f64::INFINITY } else { f64::from(others) + passing as f64 }
}

/// Simulates a constant load, without the faults of the case.
fn passes_at(case: &Case, load: f64) -> bool {
    let test = &case.test;
    let mut behavior =
        Behavior::new(Target { faults: Vec::new(), ..case.target.clone() }, case.seed);

    // Each entry is the time of a request in microseconds, its workflow, and its step.
    let entry =
        |time: f64, workflow: usize, step: usize| Reverse(((time * 1e6) as u64, workflow, step));
    let mut due = BinaryHeap::new();
    for (index, workflow) in test.workflows.iter().enumerate() {
        let level = TotalLoad(test).level_of(workflow, load).round();
        due.extend(first_requests(case, workflow, level).map(|time| entry(time, index, 0)));
    }

    let mut latencies = Vec::new();
    let mut failures = 0;
    while let Some(Reverse((micros, index, position))) = due.pop()
        && let now = micros as f64 / 1e6
        && now < SIMULATED
    {
        let workflow = &test.workflows[index];
        let step = &workflow.steps[position];
        let reply = behavior.reply(&Request { path: step.name.clone(), ..Request::default() }, now);
        let latency = reply.delay.min(step.timeout);
        if now >= SETTLING {
            latencies.push(latency);
            failures += usize::from(reply.status != 200 || reply.delay >= step.timeout);
        }

        let next = now + latency + TURNAROUND;
        if position + 1 < workflow.steps.len() {
            due.push(entry(next, index, position + 1));
        } else if workflow.load.is_looping() {
            due.push(entry(next + workflow.pause, index, 0));
        }
    }

    let total = latencies.len() as f64;
    test.thresholds.iter().all(|threshold| match threshold.aggregate {
        Aggregate::Percentile(percent) => {
            let fast = latencies.iter().filter(|latency| **latency < threshold.limit).count();
            fast as f64 >= total * f64::from(percent) / 100.0
        }
        _ => (failures as f64) < total * threshold.limit,
    })
}

/// The start of each VU, or of each iteration of an arrival rate.
fn first_requests(case: &Case, workflow: &Workflow, level: f64) -> impl Iterator<Item = f64> {
    let cycle = workflow.pause + case.target.latency.usual.median() * workflow.steps.len() as f64;
    let (count, spacing) = if workflow.load.is_rate() {
        (level * SIMULATED, 1.0 / level)
    } else {
        (level, cycle / level)
    };
    (0..count as u32).map(move |number| f64::from(number) * spacing)
}
