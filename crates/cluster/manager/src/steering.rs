//! Changes of running load, applied by the leader.
//!
//! A change is a ledger entry with the job time at which load stops or continues. Every attempt
//! computes its schedule from the same entries, even if it starts after a takeover. Workers receive
//! a change immediately, and again with each lease renewal until their reports confirm its version.

use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_plan::{LoadSteering, Plan, Steering};
use hyperscale_wire::{AttemptEnd, ManagerToWorker, WorkerReport};

use crate::leader::LiveAttempt;
use crate::state::Entry;
use crate::{Leadership, Manager};

impl Manager {
    pub(crate) fn on_steer_part(&mut self, now: Time, id: PartId, steering: Steering) {
        let Some(part) = self.state.parts.get(&id) else { return };
        if steering.version <= part.steering.version {
            return self.report_soon(now); // The owner missed the report of the commit.
        }
        if part.stop.is_some() {
            return; // A stopping part ignores changes.
        }
        let resumes = part.steering.is_paused && !steering.is_paused;
        let at = self.elapsed(now, id).unwrap_or_default();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if leading.resuming.get(&id).is_some_and(|known| known.version > steering.version) {
            return;
        }
        if resumes {
            leading.resuming.insert(id, steering);
        } else {
            // No start margin: each worker applies it on receipt.
            leading.resuming.remove(&id);
            self.propose(Entry::PartSteered { part: id, steering, at });
        }
    }

    /// Resumes a paused part once all its load has cores. Any earlier, its clock would run without
    /// load.
    pub(crate) fn review_resumption(&mut self, now: Time, id: PartId, plan: &Plan) {
        let Some(part) = self.state.parts.get(&id) else { return };
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let Some(steering) = leading.resuming.get(&id).cloned() else { return };
        if steering.version <= part.steering.version || part.stop.is_some() {
            leading.resuming.remove(&id);
        } else if !self.lacks_cores_to_resume(id, plan) {
            // The margin lets all workers resume together.
            let at = self.elapsed(now, id).unwrap_or_default() + self.config.start_margin;
            let at = part.aligned_start(plan, at);
            self.propose(Entry::PartSteered { part: id, steering, at });
        }
    }

    /// Sends the current steering to the workers of a part.
    pub(crate) fn steer_attempts(&mut self, part: PartId) {
        let Some(fence) = self.leading() else { return };
        let targets: Vec<(AttemptId, NodeId)> = (self.state.open_attempts_of(part))
            .filter(|(_, known)| {
                let view = self.workers.get(&known.worker);
                view.is_some_and(|v| v.is_connected && v.incarnation == known.incarnation)
            })
            .map(|(attempt, known)| (attempt, known.worker))
            .collect();
        for (attempt, worker) in targets {
            if let Some((_, steering)) = self.steering_after(attempt, 0) {
                self.send(worker, ManagerToWorker::SteerAttempt { attempt, fence, steering });
            }
        }
    }

    /// The steering of an attempt, if it is newer than the version that its worker has confirmed.
    pub(crate) fn steering_after(
        &self,
        attempt: AttemptId,
        confirmed: u64,
    ) -> Option<(AttemptId, LoadSteering)> {
        let part = self.state.parts.get(&attempt.shard.part_id())?;
        (part.turn > confirmed).then(|| (attempt, part.load_steering(attempt.shard.workflow)))
    }

    /// Records the steering versions that a worker's report confirms.
    pub(crate) fn note_steered(&mut self, now: Time, report: &WorkerReport) {
        for reported in &report.attempts {
            let elapsed = self.elapsed(now, reported.attempt.shard.part_id());
            let Leadership::Leading(leading) = &mut self.leadership else { return };
            let (Some(elapsed), Some(live)) =
                (elapsed, leading.live_attempts.get_mut(&reported.attempt))
            else {
                continue;
            };
            if reported.steered > live.steered.0 {
                live.steered = (reported.steered, elapsed);
            }
        }
    }

    /// Load time up to which an ended attempt may have started iterations, if it may have run
    /// ahead: it can keep sending from the start of a pause until its worker confirms the pause.
    pub(crate) fn load_sent(&self, now: Time, attempt: AttemptId, live: &LiveAttempt) -> Duration {
        let id = attempt.shard;
        // A moved arrival rate has reported every iteration that was due.
        let next_start = || {
            live.ended.as_ref().filter(|ended| ended.end == AttemptEnd::Moved)?;
            let plan = self.plans.get(&self.state.parts.get(&id.part_id())?.plan)?;
            let load = &plan.workflow(id.workflow)?.load;
            let number = self.state.shard(id)?.slice.global(live.relay.reached?)?;
            Some(load.arrivals()?.time_of(number).unwrap_or(load.duration()))
        };
        let ahead = || {
            let part = self.state.parts.get(&id.part_id())?;
            let started = part.workflows.get(usize::from(id.workflow.0))?.started?;
            let elapsed = self.elapsed(now, id.part_id())?;
            let (confirmed, at) = live.steered;
            let confirmed_at = if confirmed >= part.turn { at.min(elapsed) } else { elapsed };
            // Its lease ends before this, even allowing for the delay of commits.
            let longest = self.config.execution_lease * 2;
            let (pauses, last) = (&part.pauses, part.pauses.iter().last());
            let ahead = |(from, to): (Duration, Option<Duration>)| {
                // The time of the worker's confirmation is known only for the last pause.
                let until = if Some((from, to)) == last { confirmed_at } else { elapsed };
                // A worker that missed a pause keeps sending, even past the end of the pause.
                let to = to.filter(|_| confirmed >= part.turn);
                let from = from.max(started);
                let over = to.map_or(until, |to| to.min(until)).saturating_sub(from).min(longest);
                pauses.load_time(started, from) + over
            };
            let concerned = pauses.iter().filter(|(from, to)| {
                *from < elapsed && to.is_none_or(|to| to > started) // It overlaps the workflow.
            });
            concerned.map(ahead).max()
        };
        let ahead = ahead().unwrap_or_default();
        next_start().map_or(ahead, |next| next.min(ahead))
    }
}
