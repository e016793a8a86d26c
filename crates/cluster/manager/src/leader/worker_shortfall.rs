//! Finds the workflows that have run on fewer workers than their test asks for.
//!
//! The number of workers applies to a whole part, so concurrent workflows count together. A
//! workflow falls short in two ways:
//!
//! - It *begins* on fewer workers than it and the workflows that begin with it could use.
//! - One of its shards *continues* on a worker that already has load, so that the running workflows
//!   have fewer workers than they began with.
//!
//! The regular end of a workflow is not a shortfall of the others. Neither is a shard that has no
//! worker at all, which is reported as a gap.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_model::{NodeId, ShardIndex, WorkflowIndex};
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::WorkerShortfall;

use crate::sizing::useful_cores;
use crate::state::{Attempt, Part, Shard, Workflow};

/// The worst shortfall of each workflow. Only committed state counts, so all leaders agree on it.
pub(super) fn worker_shortfalls(part: &Part, plan: &Plan) -> Vec<WorkerShortfall> {
    let Some(requested) = plan.run.workers else { return Vec::new() };
    let runs = workflow_runs(part, plan);
    let initial = HostCount::new(runs.iter().flat_map(WorkflowRun::initial_stays));
    let actual = HostCount::new(runs.iter().flat_map(WorkflowRun::actual_stays));

    let mut shortfalls = Vec::new();
    for run in runs.iter().filter(|run| !matches!(run.planned.load, Load::Once { .. })) {
        let Some(started) = run.workflow.started else { continue };
        let together = runs.iter().filter(|other| other.period.start == run.period.start);
        let wanted = workers_wanted(part, plan, together.map(|other| other.planned));

        let begins_short = (actual.at(run.period.start) < wanted).then_some(run.period.start);
        let continues_short = run
            .attempt_starts()
            .filter(|&at| at > started && actual.at(at) < initial.at(at).min(requested));

        // A workflow that is stopped before its start time has no load at these times.
        let times = continues_short.chain(begins_short).filter(|at| run.period.contains(at));
        if let Some((workers, at)) = times.map(|at| (actual.at(at), at)).min() {
            shortfalls.push(WorkerShortfall {
                workflow: run.index,
                workers,
                since: at.max(started),
            });
        }
    }
    shortfalls
}

/// The workers that a test asks for, as far as these workflows can give each a core and a VU.
pub(super) fn workers_wanted<'a>(
    part: &Part,
    plan: &Plan,
    workflows: impl Iterator<Item = &'a hyperscale_plan::Workflow>,
) -> u32 {
    let useful = workflows
        .map(|workflow| useful_cores(workflow, &part.slice).min(workflow.cores.unwrap_or(u32::MAX)))
        .fold(0, u32::saturating_add);
    plan.run.workers.unwrap_or(0).min(useful).min(plan.run.cores.unwrap_or(u32::MAX))
}

/// A placed workflow, with the job times between which its workers count.
struct WorkflowRun<'a> {
    index: WorkflowIndex,
    workflow: &'a Workflow,
    planned: &'a hyperscale_plan::Workflow,
    period: Range<Duration>,
}

/// A refusal can delay one of several workflows that were placed together. So a workflow's period
/// begins with the first start, of any workflow, at which it was due.
fn workflow_runs<'a>(part: &'a Part, plan: &'a Plan) -> Vec<WorkflowRun<'a>> {
    let clock = part.clock(plan);
    let placed = || part.indexed_workflows().filter(|(_, workflow)| workflow.is_placed());

    let mut runs = Vec::new();
    for (index, workflow) in placed() {
        let Some(planned) = plan.workflow(index) else { continue };
        let was_due = |at: &Duration| clock.due_in(index, *at) == Some(Duration::ZERO);

        let starts = placed().filter_map(|(_, other)| other.started).filter(was_due);
        if let Some(begins) = starts.chain(workflow.started).min() {
            let period = begins..workflow.ended_at().unwrap_or(Duration::MAX);
            runs.push(WorkflowRun { index, workflow, planned, period });
        }
    }
    runs
}

impl WorkflowRun<'_> {
    fn attempt_starts(&self) -> impl Iterator<Item = Duration> {
        self.workflow
            .shards
            .iter()
            .flat_map(|shard| &shard.attempts)
            .filter_map(|attempt| attempt.started)
    }

    /// The attempt with which a shard began, or is about to; `None` if the shard was added later.
    fn initial_attempt<'s>(&self, shard: &'s Shard) -> Option<&'s Attempt> {
        shard.attempts.iter().rfind(|attempt| attempt.started == self.workflow.started)
    }

    /// Where the shards would have run if none had moved.
    fn initial_stays(&self) -> impl Iterator<Item = Stay> {
        let attempts = self.workflow.shards.iter().filter_map(|shard| self.initial_attempt(shard));
        attempts
            .map(|attempt| Stay { host: Host::Worker(attempt.worker), period: self.period.clone() })
    }

    /// Where the shards have run.
    fn actual_stays(&self) -> Vec<Stay> {
        let Some(workflow_start) = self.workflow.started else {
            return self.initial_stays().collect();
        };

        let mut stays = Vec::new();
        for (index, shard) in self.workflow.shards() {
            let mut next_start = self.period.end;
            for attempt in shard.attempts.iter().rev() {
                let Some(started) = attempt.started else { continue };
                let from = if started == workflow_start { self.period.start } else { started };
                let early_end =
                    attempt.closed.as_ref().filter(|closed| closed.why.gap_cause().is_some());
                let until = early_end
                    .map_or(next_start, |closed| closed.until.max(started).min(next_start));

                stays.push(Stay { host: Host::Worker(attempt.worker), period: from..until });
                // After a split, other shards have this one's load.
                if shard.split_at.is_none() || next_start < self.period.end {
                    stays.push(Stay {
                        host: Host::Pending(self.index, index),
                        period: until..next_start,
                    });
                }
                next_start = from;
            }
        }
        stays
    }
}

/// A period of job time that a shard spends on one host.
struct Stay {
    host: Host,
    period: Range<Duration>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Host {
    Worker(NodeId),
    /// The shard is between two attempts, and may still get a worker of its own.
    Pending(WorkflowIndex, ShardIndex),
}

/// The number of different hosts over time.
struct HostCount {
    /// The sorted times at which a host gets its first shard.
    arrivals: Vec<Duration>,
    /// The sorted times at which a host loses its last shard.
    departures: Vec<Duration>,
}

impl HostCount {
    fn new(stays: impl Iterator<Item = Stay>) -> Self {
        let mut stays: Vec<Stay> = stays.filter(|stay| !stay.period.is_empty()).collect();
        stays.sort_by_key(|stay| stay.period.start);

        let mut merged: BTreeMap<Host, Vec<Range<Duration>>> = BTreeMap::new();
        for Stay { host, period } in stays {
            let periods = merged.entry(host).or_default();
            match periods.last_mut() {
                Some(last) if period.start <= last.end => last.end = last.end.max(period.end),
                Some(_) | None => periods.push(period),
            }
        }

        let (mut arrivals, mut departures): (Vec<_>, Vec<_>) =
            merged.into_values().flatten().map(|period| (period.start, period.end)).unzip();
        arrivals.sort_unstable();
        departures.sort_unstable();
        Self { arrivals, departures }
    }

    fn at(&self, time: Duration) -> u32 {
        let arrived = self.arrivals.partition_point(|at| *at <= time);
        let departed = self.departures.partition_point(|at| *at <= time);
        u32::try_from(arrived - departed).unwrap_or(u32::MAX)
    }
}
