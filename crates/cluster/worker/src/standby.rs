//! Standbys: attempts that are prepared while their predecessor on a draining worker still runs.
//!
//! Preparing can take many seconds, for example to start Python. A standby is not in the ledger and
//! not in the worker's reports, and it never starts. The leader's offer of the same attempt
//! *promotes* it, and tells it where its predecessor has stopped.
//!
//! A standby only saves time, so the worker may always drop it: when the leader stops asking for
//! it, or when an offer needs its cores.

use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::{Assignment, WorkerToManager};

use crate::Worker;
use crate::attempt::{Attempt, Phase};
use crate::draws::Draws;
use crate::io::{EngineCommand, Event, Output};

/// A standby is dropped if the leader has not asked for it for this long.
const STANDBY_KEPT_FOR: Duration = Duration::from_secs(5);

impl Worker {
    /// Starts to prepare a standby, or keeps it for longer.
    pub(super) fn on_standby_request(&mut self, now: Time, from: NodeId, assignment: Assignment) {
        let id = assignment.attempt;
        let is_known = self.attempts.contains_key(&id);
        if self.finished.contains(&id) || (is_known && !self.is_standby(id)) {
            return; // The request has arrived after the offer.
        }

        if !is_known {
            let cores = self.cores_for(&assignment);
            if self.reason_to_refuse(&assignment, &cores).is_some() {
                return self.send(from, WorkerToManager::StandbyDropped { attempt: id });
            }
            self.attempts.insert(id, Attempt::new(assignment, cores, from));
        }

        let Some(standby) = self.attempts.get_mut(&id) else { return };
        standby.standby_until = Some(now + STANDBY_KEPT_FOR);
        standby.offered_by = from;
        if standby.phase == Phase::Prepared {
            self.send(from, WorkerToManager::StandbyPrepared { attempt: id });
        }
        self.prepare_fetched(now);
    }

    pub(super) fn is_standby(&self, id: AttemptId) -> bool {
        self.attempts.get(&id).is_some_and(Attempt::is_standby)
    }

    /// Turns a standby into the offered attempt. A standby on the wrong cores is dropped instead,
    /// and the attempt is prepared again when the leader repeats its offer.
    pub(super) fn promote_standby(&mut self, offer: &Assignment) {
        let id = offer.attempt;
        if !self.has_cores_of_offer(offer) {
            return self.drop_standby(id);
        }
        let Some(attempt) = self.attempts.get_mut(&id) else { return };

        // The caller applies the offer's steering, which the engine may not have yet.
        let steering = attempt.assignment.steering.clone();
        attempt.assignment = Assignment { steering, ..offer.clone() };
        attempt.standby_until = None;
        attempt.draws = Draws::new(offer);
        self.outputs.push(Output::Event(Event::AttemptReceived { attempt: id }));
        if !attempt.is_known_to_engine() {
            return; // It still fetches its files, and will be prepared with the new assignment.
        }

        // The plan was read successfully before the engine got the standby.
        if let Some(Ok(plan)) = self.blobs.get(offer.plan).map(|bytes| Plan::from_bytes(bytes))
            && let Some(workflow) = plan.workflow(id.shard.workflow)
        {
            attempt.plan_draws(&plan, &workflow.load);
        }
        self.outputs.push(Output::Engine(EngineCommand::Promote(Box::new(offer.clone()))));
    }

    /// Whether a standby has as many cores as an offer names, and shares them with exactly the
    /// attempts of the offer's allocation.
    fn has_cores_of_offer(&self, offer: &Assignment) -> bool {
        let Some(standby) = self.attempts.get(&offer.attempt) else { return false };
        let mut others =
            self.attempts.values().filter(|other| !other.is_standby() && other.held_cores() > 0);

        standby.assignment.cores == offer.cores
            && others.all(|other| {
                if other.assignment.allocation == offer.allocation {
                    other.cores == standby.cores
                } else {
                    other.cores.iter().all(|core| !standby.cores.contains(core))
                }
            })
    }

    pub(super) fn drop_expired_standbys(&mut self, now: Time) {
        let is_expired = |attempt: &Attempt| attempt.standby_until.is_some_and(|end| now >= end);
        for id in self.attempts_where(is_expired) {
            self.drop_standby(id);
        }
    }

    pub(super) fn drop_all_standbys(&mut self) {
        for id in self.attempts_where(Attempt::is_standby) {
            self.drop_standby(id);
        }
    }

    /// Discards a standby. Its ID does not count as finished, because it may still be offered.
    pub(super) fn drop_standby(&mut self, id: AttemptId) {
        let Some(standby) = self.attempts.remove(&id) else { return };
        if standby.is_known_to_engine() {
            self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
        }
        self.send(standby.offered_by, WorkerToManager::StandbyDropped { attempt: id });

        // This also frees the standby's files if the worker is idle now.
        self.remove_acknowledged();
    }
}
