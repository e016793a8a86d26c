//! Steering: the leader pauses, resumes, and scales running load.
//!
//! A change is a ledger entry with the job time at which load stops or continues. Every attempt
//! computes its schedule from the same entries, even if it starts after a takeover. Workers receive
//! a change immediately, and again with each lease renewal until their reports confirm its version.
//!
//! *Job time* counts from the start of the job. *Load time* counts from the start of a workflow,
//! and does not advance during pauses.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_plan::{LoadSteering, Plan, Steering};
use hyperscale_wire::{AttemptEnd, ManagerToWorker, WorkerReport};

use crate::leader::LiveAttempt;
use crate::state::{Entry, PauseReceipt};
use crate::{Leadership, Manager};

/// Allowance for the time in which a pause gets from a worker to the cores of its engine.
const ENGINE_DELAY: Duration = Duration::from_millis(200);

impl Manager {
    /// Handles a change from the job's owner. A resumption waits for [`Self::review_resumption`];
    /// any other change is proposed at once.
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
        if leading.resuming.get(&id).is_some_and(|pending| pending.version > steering.version) {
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

        let targets: Vec<(AttemptId, NodeId)> = self
            .state
            .open_attempts_of(part)
            .filter(|(_, attempt)| self.can_reach(attempt))
            .map(|(id, attempt)| (id, attempt.worker))
            .collect();

        for (attempt, worker) in targets {
            if let Some(steering) = self.steering_after(attempt, 0) {
                self.send(worker, ManagerToWorker::SteerAttempt { attempt, fence, steering });
            }
        }
    }

    /// The steering of an attempt, if it is newer than the version that its worker has confirmed.
    pub(crate) fn steering_after(
        &self,
        attempt: AttemptId,
        confirmed_version: u64,
    ) -> Option<LoadSteering> {
        let part = self.state.part_of(attempt)?;
        (part.load_version > confirmed_version).then(|| part.load_steering(attempt.shard.workflow))
    }

    /// Records the steering versions that a worker's report confirms.
    pub(crate) fn note_steered(&mut self, report: &WorkerReport) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };

        for reported in &report.attempts {
            if let Some(live) = leading.live_attempts.get_mut(&reported.attempt)
                && reported.steering_version >= live.steering_version
            {
                live.steering_version = reported.steering_version;
                live.steered_at = reported.steered_at;
            }
        }
    }

    /// Commits that all workers have received the last pause. Without that fact, the next leader
    /// would have to assume that a lost worker has kept sending.
    pub(crate) fn review_pause_receipt(&mut self, id: PartId) {
        let Some(part) = self.state.parts.get(&id) else { return };
        let Leadership::Leading(leading) = &self.leadership else { return };
        let Some(last_pause) = part.pauses.iter().count().checked_sub(1) else { return };
        let version = part.pause_version(last_pause);
        if part.pause_receipt.version >= version {
            return;
        }

        let mut receipt = PauseReceipt { version, reached: BTreeMap::new() };
        for (attempt, _) in self.state.open_attempts_of(id) {
            let live = leading.live_attempts.get(&attempt);
            let Some(live) = live.filter(|live| live.steering_version >= version) else { return };

            let reached = receipt.reached.entry(attempt.shard.workflow).or_default();
            *reached = live.steered_at.unwrap_or_default().max(*reached);
        }
        self.propose(Entry::PauseReceived { part: id, receipt });
    }

    /// The load time up to which a closing attempt may have run ahead of the plan; zero if its
    /// workflow was never paused.
    ///
    /// A worker keeps sending from the start of a pause until it learns of the pause. The next
    /// attempt skips that load, so that it is not sent twice.
    pub(crate) fn load_sent(&self, now: Time, attempt: AttemptId, live: &LiveAttempt) -> Duration {
        let upper_bound =
            self.load_time_after_missed_pauses(now, attempt, live).unwrap_or_default();
        match self.first_unsent_arrival(attempt, live) {
            Some(exact) => exact.min(upper_bound),
            None => upper_bound,
        }
    }

    /// The load time of the next iteration of an arrival rate that was moved. Such an attempt has
    /// reported every iteration that was due, so no estimate is needed.
    fn first_unsent_arrival(&self, attempt: AttemptId, live: &LiveAttempt) -> Option<Duration> {
        if live.ended.as_ref()?.end != AttemptEnd::Moved {
            return None;
        }

        let load = &self.planned_workflow(attempt)?.load;
        let iteration = self.state.shard(attempt.shard)?.slice.global(live.relay.reached?)?;
        Some(load.arrivals()?.time_of(iteration).unwrap_or(load.duration()))
    }

    /// The highest load time that an attempt can have reached by running on into a pause. Returns
    /// `None` if its workflow has not started, or was never paused.
    fn load_time_after_missed_pauses(
        &self,
        now: Time,
        attempt: AttemptId,
        live: &LiveAttempt,
    ) -> Option<Duration> {
        let part = self.state.part_of(attempt)?;
        let started = part.workflow(attempt.shard.workflow)?.started?;
        let elapsed = self.elapsed(now, attempt.shard.part_id())?;
        // A worker that hears nothing loses its lease before this, even allowing for slow commits.
        let overrun_max = self.config.execution_lease * 2;

        // What this leader has heard itself, or else what an earlier one has committed.
        let receipt = &part.pause_receipt;
        let (known_version, steered_at) = if live.steering_version >= receipt.version {
            (live.steering_version, live.steered_at)
        } else {
            (receipt.version, receipt.reached.get(&attempt.shard.workflow).copied())
        };

        let mut highest = None;
        for (index, (paused_at, resumed_at)) in part.pauses.iter().enumerate() {
            let overlaps_workflow = paused_at < elapsed && resumed_at.is_none_or(|at| at > started);
            if !overlaps_workflow {
                continue;
            }

            let overrun_start = paused_at.max(started);
            let planned_stop = part.pauses.load_time(started, overrun_start);
            let reached = if known_version >= part.pause_version(index) {
                steered_at
                    .map_or(planned_stop, |at| planned_stop.max(at.saturating_add(ENGINE_DELAY)))
            } else {
                // A worker that has missed a pause keeps sending, even past the end of the pause.
                planned_stop + elapsed.saturating_sub(overrun_start).min(overrun_max)
            };
            highest = highest.max(Some(reached));
        }
        highest
    }
}
