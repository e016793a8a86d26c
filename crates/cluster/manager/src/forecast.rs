//! Estimates when waiting parts will get cores.
//!
//! The forecast simulates the planned durations of running and waiting load, with the same rule
//! that assigns cores ([`place`]). It is exact unless something unexpected happens: load can end
//! earlier, and workers can join or fail.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{JobId, NodeId, PartId};
use hyperscale_plan::{Plan, Slice};

use crate::placement::{Candidate, CoreRequest, has_work, place};

/// A part that has not ended, as the forecast simulates it.
#[derive(Debug, Clone)]
pub(crate) struct SimulatedPart<'a> {
    pub(crate) part: PartId,
    pub(crate) plan: &'a Plan,
    pub(crate) slice: &'a Slice,
    /// Current job time.
    pub(crate) elapsed: Duration,
    /// State of each workflow, in the plan's order.
    pub(crate) stages: Vec<Stage>,
    /// Cores per workflow; `None` uses the number in the plan.
    pub(crate) cores: Vec<Option<u32>>,
    /// Position among the waiting parts of the same priority.
    pub(crate) turn: usize,
    /// Set if the forecast should estimate the wait of this part.
    pub(crate) needs_estimate: bool,
}

/// Simulated state of a workflow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Waits for dependencies or for cores.
    Waits,
    /// Holds cores on these workers.
    Holds {
        cores: Vec<(NodeId, u32)>,
        /// Job time at which it releases them, if known. Shared cores are counted for their first
        /// holder, and may become free later than that.
        until: Option<Duration>,
    },
    /// Ended at this job time.
    Over(Duration),
}

/// Estimated time until a part gets cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) time: Duration,
    /// The job that releases cores at that time.
    pub(crate) behind: Option<JobId>,
}

/// Maximum number of simulation steps. Each advances to the next time that something changes.
const STEPS_MAX: usize = 64;

/// Estimates the time until each part with `needs_estimate` gets its first cores. Beyond
/// `STEPS_MAX` steps the estimate is a lower bound; parts without any estimate are omitted.
/// `margin` is the time from the placement of a workflow to the start of its load.
pub(crate) fn waits(
    candidates: &[Candidate],
    mut parts: Vec<SimulatedPart<'_>>,
    margin: Duration,
) -> BTreeMap<PartId, Wait> {
    // The order in which the leader assigns cores.
    parts.sort_by_key(|part| (Reverse(part.plan.run.priority), part.turn, part.part));
    let mut free = candidates.to_vec();
    free.sort_by_key(|candidate| candidate.worker);
    let mut waits = BTreeMap::new();
    let mut at = Duration::ZERO;
    for _ in 0..STEPS_MAX {
        let mut behind = None;
        for part in &mut parts {
            if part.release(at, &mut free) {
                behind = Some(part.part.job);
            }
            part.skip_idle(at);
        }
        for CoreAssignment { part, workflow, cores } in placed(&parts, at, &free) {
            for &(worker, taken) in &cores {
                if let Some(known) = find(&mut free, worker) {
                    known.free = known.free.saturating_sub(taken);
                }
            }
            let part = &mut parts[part];
            if part.needs_estimate {
                waits.entry(part.part).or_insert(Wait { time: at, behind });
            }
            part.hold(workflow, cores, at + margin);
        }
        for part in &mut parts {
            part.share(at, margin);
        }
        let is_answered =
            |part: &SimulatedPart<'_>| waits.contains_key(&part.part) || !part.waits(at);
        if parts.iter().filter(|part| part.needs_estimate).all(is_answered) {
            return waits;
        }
        match parts.iter().filter_map(|part| part.next_event(at)).min() {
            Some(next) => at = next,
            None => return waits,
        }
    }
    for part in parts.iter().filter(|part| part.needs_estimate && part.waits(at)) {
        waits.entry(part.part).or_insert(Wait { time: at, behind: None });
    }
    waits
}

/// `free` must be sorted by worker.
fn find(free: &mut [Candidate], worker: NodeId) -> Option<&mut Candidate> {
    let place = free.binary_search_by_key(&worker, |candidate| candidate.worker).ok()?;
    free.get_mut(place)
}

/// Cores assigned to a workflow in one step.
#[derive(Debug)]
struct CoreAssignment {
    /// Index into the simulated parts.
    part: usize,
    /// Index into the plan's workflows.
    workflow: usize,
    cores: Vec<(NodeId, u32)>,
}

/// Places the workflows that are ready at `at`.
fn placed(parts: &[SimulatedPart<'_>], at: Duration, free: &[Candidate]) -> Vec<CoreAssignment> {
    if free.iter().all(|candidate| candidate.free == 0) {
        return Vec::new();
    }
    let of_part = |(index, part): (usize, &SimulatedPart<'_>)| {
        (0..part.stages.len())
            .filter(|&workflow| part.ready_at(workflow).is_some_and(|ready| ready <= at))
            .map(|workflow| (index, workflow))
            .collect::<Vec<_>>()
    };
    let open = parts.iter().enumerate().filter(|(_, part)| part.waits(at));
    let ready: Vec<(usize, usize)> = open.flat_map(of_part).collect();
    let requests: Vec<CoreRequest<'_>> = (ready.iter())
        .map(|&(part, workflow)| {
            let planned = &parts[part].plan.workflows[workflow];
            let cores = parts[part].cores.get(workflow).copied().flatten().or(planned.cores);
            CoreRequest { load: &planned.load, cores, slice: parts[part].slice }
        })
        .collect();
    (ready.into_iter().zip(place(&requests, free)))
        .filter_map(|((part, workflow), placed)| {
            let cores = placed?.iter().map(|shard| (shard.worker, shard.cores)).collect();
            Some(CoreAssignment { part, workflow, cores })
        })
        .collect()
}

impl SimulatedPart<'_> {
    /// Whether the part is still before its deadline at `at` from now.
    fn waits(&self, at: Duration) -> bool {
        self.elapsed + at < self.plan.run.deadline
    }

    /// Frees the cores of workflows that have ended by `at`. Returns whether there were any.
    fn release(&mut self, at: Duration, free: &mut [Candidate]) -> bool {
        let mut has_freed = false;
        let time = self.elapsed + at;
        let deadline = self.plan.run.deadline;
        for stage in &mut self.stages {
            let Stage::Holds { cores, until } = stage else { continue };
            let until = until.unwrap_or(deadline).min(deadline);
            if until > time {
                continue;
            }
            for (worker, cores) in std::mem::take(cores) {
                if let Some(known) = find(free, worker) {
                    known.free += cores;
                    has_freed = true;
                }
            }
            *stage = Stage::Over(time);
        }
        has_freed
    }

    /// Starts a workflow on `cores` at `start` from now.
    fn hold(&mut self, workflow: usize, cores: Vec<(NodeId, u32)>, start: Duration) {
        let until = Some(self.elapsed + start + self.plan.workflows[workflow].load.duration());
        self.stages[workflow] = Stage::Holds { cores, until };
    }

    /// Starts ready workflows that found no free core on the cores that the part already holds.
    fn share(&mut self, at: Duration, margin: Duration) {
        if !self.stages.iter().any(|stage| matches!(stage, Stage::Holds { .. })) {
            return;
        }
        for workflow in 0..self.stages.len() {
            if self.ready_at(workflow).is_some_and(|ready| ready <= at) {
                self.hold(workflow, Vec::new(), at + margin);
            }
        }
    }

    /// Ends ready workflows that have no load in this datacenter.
    fn skip_idle(&mut self, at: Duration) {
        for workflow in 0..self.stages.len() {
            let is_idle = !has_work(&self.plan.workflows[workflow].load, self.slice);
            if is_idle && self.ready_at(workflow).is_some_and(|ready| ready <= at) {
                self.stages[workflow] = Stage::Over(self.elapsed + at);
            }
        }
    }

    /// Time from now at which a waiting workflow lacks only cores; `None` if it is not waiting, or
    /// if a dependency has not ended.
    fn ready_at(&self, workflow: usize) -> Option<Duration> {
        if self.stages.get(workflow) != Some(&Stage::Waits) {
            return None;
        }
        let planned = self.plan.workflows.get(workflow)?;
        let mut ready = Duration::ZERO;
        for needed in &planned.after.workflows {
            match self.stages.get(usize::from(needed.0))? {
                Stage::Over(at) => ready = ready.max(*at),
                Stage::Waits | Stage::Holds { .. } => return None,
            }
        }
        Some((ready + planned.start_after).saturating_sub(self.elapsed))
    }

    /// The next time after `at` at which a workflow ends or becomes ready.
    fn next_event(&self, at: Duration) -> Option<Duration> {
        let deadline = self.plan.run.deadline.saturating_sub(self.elapsed);
        let of_stage = |(workflow, stage): (usize, &Stage)| match stage {
            Stage::Holds { until, .. } => {
                let until = until.map(|until| until.saturating_sub(self.elapsed));
                Some(until.unwrap_or(deadline).min(deadline))
            }
            Stage::Waits => self.ready_at(workflow),
            Stage::Over(_) => None,
        };
        let events = self.stages.iter().enumerate().filter_map(of_stage);
        events.filter(|&event| event > at).min()
    }
}

#[cfg(test)]
mod tests;
