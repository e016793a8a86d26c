//! Changes of running load, applied by the leader.
//!
//! A change is a ledger entry with the job time at which load stops or continues. Every attempt
//! computes its schedule from the same entries, even if it starts after a takeover. Workers receive
//! a change immediately, and again with each lease renewal until their reports confirm its version.

use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_plan::{LoadSteering, Plan, Steering};
use hyperscale_wire::{AttemptEnd, ManagerToWorker, WorkerReport};

use crate::leader::AttemptState;
use crate::state::Entry;
use crate::{Leadership, Manager};

impl Manager {
    pub(crate) fn on_steer_part(&mut self, now: Time, id: PartId, steering: Steering) {
        let Some(part) = self.state.parts.get(&id) else { return };
        if steering.version <= part.steering.version {
            return self.report_soon(now); // The owner has missed that it is decided.
        }
        if part.stop.is_some() {
            return; // Nothing of it is steered any more.
        }
        let goes_on = part.steering.is_paused && !steering.is_paused;
        let at = self.elapsed(now, id).unwrap_or_default();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if leading.resuming.get(&id).is_some_and(|known| known.version > steering.version) {
            return;
        }
        if goes_on {
            leading.resuming.insert(id, steering);
        } else {
            // Loads stop as soon as each hears of it.
            leading.resuming.remove(&id);
            self.propose(Entry::PartSteered { part: id, steering, at });
        }
    }

    /// Lets a paused part go on once all its load has cores: its time would run without it.
    pub(crate) fn review_resumption(&mut self, now: Time, id: PartId, plan: &Plan) {
        let Some(part) = self.state.parts.get(&id) else { return };
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let Some(steering) = leading.resuming.get(&id).cloned() else { return };
        if steering.version <= part.steering.version || part.stop.is_some() {
            leading.resuming.remove(&id);
        } else if !self.lacks_cores_to_resume(id, plan) {
            // Loads go on together, and so a little later.
            let at = self.elapsed(now, id).unwrap_or_default() + self.config.start_margin;
            let at = part.goes_on_at(plan, at);
            self.propose(Entry::PartSteered { part: id, steering, at });
        }
    }

    /// Tells the workers of a part how it is steered.
    pub(crate) fn steer_attempts(&mut self, part: PartId) {
        let Some(fence) = self.leading() else { return };
        let told: Vec<(AttemptId, NodeId)> = (self.state.open_attempts_of(part))
            .filter(|(_, known)| {
                let view = self.workers.get(&known.worker);
                view.is_some_and(|v| v.is_connected && v.incarnation == known.incarnation)
            })
            .map(|(attempt, known)| (attempt, known.worker))
            .collect();
        for (attempt, worker) in told {
            if let Some((_, steering)) = self.steering_beyond(attempt, 0) {
                self.send(worker, ManagerToWorker::SteerAttempt { attempt, fence, steering });
            }
        }
    }

    /// How an attempt is steered, if that is newer than what its worker has heard of.
    pub(crate) fn steering_beyond(
        &self,
        attempt: AttemptId,
        heard: u64,
    ) -> Option<(AttemptId, LoadSteering)> {
        let part = self.state.parts.get(&attempt.shard.part_id())?;
        (part.turn > heard).then(|| (attempt, part.load_steering(attempt.shard.workflow)))
    }

    /// Takes from a worker's report what it has heard of.
    pub(crate) fn note_steered(&mut self, now: Time, report: &WorkerReport) {
        for reported in &report.attempts {
            let elapsed = self.elapsed(now, reported.attempt.shard.part_id());
            let Leadership::Leading(leading) = &mut self.leadership else { return };
            let (Some(elapsed), Some(live)) = (elapsed, leading.live.get_mut(&reported.attempt))
            else {
                continue;
            };
            if reported.steered > live.steered.0 {
                live.steered = (reported.steered, elapsed);
            }
        }
    }

    /// The load's time up to which an attempt that is over may have sent starts, if that may be
    /// ahead of the load: from the beginning of a pause until its worker has certainly heard of it.
    pub(crate) fn load_sent(&self, now: Time, attempt: AttemptId, live: &AttemptState) -> Duration {
        let id = attempt.shard;
        // An arrival rate that was moved has reported each start that it came to.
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
            let (heard, at) = live.steered;
            let heard_at = if heard >= part.turn { at.min(elapsed) } else { elapsed };
            // It has no lease for longer; entries may be decided a while after they were made.
            let longest = self.config.execution_lease * 2;
            let (pauses, last) = (&part.pauses, part.pauses.iter().last());
            let ahead = |(from, to): (Duration, Option<Duration>)| {
                // Of the last pause it is known when the worker had heard of it.
                let until = if Some((from, to)) == last { heard_at } else { elapsed };
                // One that has not heard of it goes on as if it had never been, beyond its end too.
                let to = to.filter(|_| heard >= part.turn);
                let from = from.max(started);
                let over = to.map_or(until, |to| to.min(until)).saturating_sub(from).min(longest);
                pauses.load_time(started, from) + over
            };
            let concerned = pauses.iter().filter(|(from, to)| {
                *from < elapsed && to.is_none_or(|to| to > started) // It was running.
            });
            concerned.map(ahead).max()
        };
        let ahead = ahead().unwrap_or_default();
        next_start().map_or(ahead, |next| next.min(ahead))
    }
}
