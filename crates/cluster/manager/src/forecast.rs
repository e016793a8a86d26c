//! Estimates when waiting parts will get cores.
//!
//! The forecast simulates the planned durations of running and waiting load, with the same rule
//! that assigns cores ([`place`]). It is exact unless something unexpected happens: load can end
//! earlier, and workers can join or fail.
//!
//! ```text
//! Waiting ── ready, and gets cores ──► Running ── duration or deadline ends ──► Ended
//!    └────── ready, and has no load in this datacenter ───────────────────────────┘
//! ```
//!
//! The simulated time `at` counts from now. Adding a part's `elapsed` gives its job time.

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
    Waiting,
    /// Holds cores on these workers.
    Running {
        cores: Vec<(NodeId, u32)>,
        /// Job time at which it releases them, if known. Shared cores may become entirely free
        /// later than that.
        until: Option<Duration>,
    },
    /// Ended at this job time.
    Ended(Duration),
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
        let behind = end_workflows(&mut parts, at, &mut free);

        for CoreAssignment { part, workflow, cores } in assign_cores(&parts, at, &mut free) {
            let part = &mut parts[part];
            if part.needs_estimate {
                waits.entry(part.part).or_insert(Wait { time: at, behind });
            }
            part.start_workflow(workflow, cores, at + margin);
        }
        for part in &mut parts {
            part.start_on_held_cores(at, margin);
        }

        let is_any_waiting = parts.iter().any(|part| {
            part.needs_estimate && !waits.contains_key(&part.part) && part.is_before_deadline(at)
        });
        if !is_any_waiting {
            return waits;
        }
        match parts.iter().filter_map(|part| part.next_event(at)).min() {
            Some(next) => at = next,
            None => return waits,
        }
    }

    // The steps have run out. The remaining parts wait for at least the simulated time.
    for part in parts.iter().filter(|part| part.needs_estimate && part.is_before_deadline(at)) {
        waits.entry(part.part).or_insert(Wait { time: at, behind: None });
    }
    waits
}

/// Ends the workflows that are over at `at`. Returns one of the jobs that have released cores.
fn end_workflows(
    parts: &mut [SimulatedPart<'_>],
    at: Duration,
    free: &mut [Candidate],
) -> Option<JobId> {
    let mut released_by = None;
    for part in parts {
        if part.release_cores(at, free) {
            released_by = Some(part.part.job);
        }
        part.skip_empty_workflows(at);
    }
    released_by
}

/// `free` must be sorted by worker.
fn find_worker(free: &mut [Candidate], worker: NodeId) -> Option<&mut Candidate> {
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

/// Places the workflows that are ready at `at`, and takes their cores from `free`.
fn assign_cores(
    parts: &[SimulatedPart<'_>],
    at: Duration,
    free: &mut [Candidate],
) -> Vec<CoreAssignment> {
    if free.iter().all(|candidate| candidate.free == 0) {
        return Vec::new();
    }

    let mut ready = Vec::new();
    let mut requests = Vec::new();
    for (index, part) in parts.iter().enumerate().filter(|(_, part)| part.is_before_deadline(at)) {
        for workflow in (0..part.stages.len()).filter(|&workflow| part.is_ready(workflow, at)) {
            ready.push((index, workflow));
            requests.push(part.core_request(workflow));
        }
    }

    // `place` returns one result per request, with `None` for a workflow that must wait. It does
    // not change `free`.
    let mut assignments = Vec::new();
    for ((part, workflow), shards) in ready.into_iter().zip(place(&requests, free)) {
        let Some(shards) = shards else { continue };
        for shard in &shards {
            if let Some(candidate) = find_worker(free, shard.worker) {
                candidate.free = candidate.free.saturating_sub(shard.cores);
            }
        }
        let cores = shards.iter().map(|shard| (shard.worker, shard.cores)).collect();
        assignments.push(CoreAssignment { part, workflow, cores });
    }
    assignments
}

impl SimulatedPart<'_> {
    /// Whether the part is still before its deadline at `at` from now.
    fn is_before_deadline(&self, at: Duration) -> bool {
        self.elapsed + at < self.plan.run.deadline
    }

    /// Whether a waiting workflow lacks only cores at `at` from now.
    fn is_ready(&self, workflow: usize, at: Duration) -> bool {
        self.ready_at(workflow).is_some_and(|ready_at| ready_at <= at)
    }

    fn core_request(&self, workflow: usize) -> CoreRequest<'_> {
        let planned = &self.plan.workflows[workflow];
        let cores = self.cores.get(workflow).copied().flatten().or(planned.cores);
        CoreRequest { workflow: planned, cores, slice: self.slice }
    }

    /// Frees the cores of workflows that have ended by `at`. Returns whether there were any.
    fn release_cores(&mut self, at: Duration, free: &mut [Candidate]) -> bool {
        let mut has_freed = false;
        let time = self.elapsed + at;
        let deadline = self.plan.run.deadline;

        for stage in &mut self.stages {
            let Stage::Running { cores, until } = stage else { continue };
            let until = until.unwrap_or(deadline).min(deadline);
            if until > time {
                continue;
            }

            for (worker, cores) in std::mem::take(cores) {
                if let Some(candidate) = find_worker(free, worker) {
                    candidate.free += cores;
                    has_freed = true;
                }
            }
            *stage = Stage::Ended(time);
        }
        has_freed
    }

    /// Starts a workflow on `cores` at `start` from now.
    fn start_workflow(&mut self, workflow: usize, cores: Vec<(NodeId, u32)>, start: Duration) {
        let until = Some(self.elapsed + start + self.plan.workflows[workflow].load.duration());
        self.stages[workflow] = Stage::Running { cores, until };
    }

    /// Starts ready workflows that found no free core on the cores that the part already holds.
    fn start_on_held_cores(&mut self, at: Duration, margin: Duration) {
        if !self.stages.iter().any(|stage| matches!(stage, Stage::Running { .. })) {
            return;
        }
        for workflow in 0..self.stages.len() {
            if self.is_ready(workflow, at) {
                self.start_workflow(workflow, Vec::new(), at + margin);
            }
        }
    }

    /// Ends ready workflows that have no load in this datacenter.
    fn skip_empty_workflows(&mut self, at: Duration) {
        for workflow in 0..self.stages.len() {
            let is_empty = !has_work(&self.plan.workflows[workflow], self.slice);
            if is_empty && self.is_ready(workflow, at) {
                self.stages[workflow] = Stage::Ended(self.elapsed + at);
            }
        }
    }

    /// Time from now at which a waiting workflow lacks only cores; `None` if it is not waiting, or
    /// if a dependency has not ended.
    fn ready_at(&self, workflow: usize) -> Option<Duration> {
        if self.stages.get(workflow) != Some(&Stage::Waiting) {
            return None;
        }
        let planned = self.plan.workflows.get(workflow)?;
        let mut ready = Duration::ZERO;
        for dependency in &planned.after.workflows {
            match self.stages.get(usize::from(dependency.0))? {
                Stage::Ended(at) => ready = ready.max(*at),
                Stage::Waiting | Stage::Running { .. } => return None,
            }
        }
        Some((ready + planned.start_after).saturating_sub(self.elapsed))
    }

    /// The next time after `at` at which a workflow ends or becomes ready.
    fn next_event(&self, at: Duration) -> Option<Duration> {
        let deadline = self.plan.run.deadline.saturating_sub(self.elapsed);
        let of_stage = |(workflow, stage): (usize, &Stage)| match stage {
            Stage::Running { until, .. } => {
                let until = until.map(|until| until.saturating_sub(self.elapsed));
                Some(until.unwrap_or(deadline).min(deadline))
            }
            Stage::Waiting => self.ready_at(workflow),
            Stage::Ended(_) => None,
        };
        let events = self.stages.iter().enumerate().filter_map(of_stage);
        events.filter(|&event| event > at).min()
    }
}

#[cfg(test)]
mod tests;
