//! From the offer of an attempt to its preparation: cores, and the blobs that it needs.

use std::sync::Arc;

use hyperscale_model::{AttemptId, BlobHash, Fence, NodeId, Time};
use hyperscale_plan::{Load, LoadKind, Plan, RowLease};
use hyperscale_replication::blobs::TransferError;
use hyperscale_wire::{Assignment, BlobTransfer, DrawOrder, RefuseAttempt, WorkerToManager};

use super::{Worker, bad_plan};
use crate::attempt::{Attempt, Phase};
use crate::io::{EngineCommand, Event, Output, Preparation};

impl Worker {
    pub(super) fn on_blob_message(&mut self, now: Time, from: NodeId, message: BlobTransfer) {
        match message {
            BlobTransfer::BlobChunk { hash, offset, total, bytes } => {
                // Attempts that fetch other files wait for the same link.
                let fetching = self.attempts.values_mut().filter(|it| it.phase == Phase::Fetching);
                fetching.for_each(|attempt| attempt.monitor.on_progress());
                match self.blobs.on_chunk(now, hash, offset, total, &bytes) {
                    Ok(Some(_)) => self.prepare_fetched(now),
                    Ok(None) => {}
                    Err(error) => self.on_transfer_failed(from, hash, error),
                }
            }
            BlobTransfer::BlobMissing { hash } => self.on_blob_missing(from, hash),
            BlobTransfer::BlobRequest { .. } => {} // Workers do not serve blobs.
        }
    }

    pub(super) fn on_offer(&mut self, now: Time, from: NodeId, assignment: Assignment) {
        let (attempt, fence) = (assignment.attempt, assignment.fence);
        if let Some(known) = self.attempts.get_mut(&attempt) {
            known.assignment.fence = fence; // A repeated offer, possibly from a new leader.
            known.offered_by = from;
            self.steer(now, attempt, assignment.steering);
            let RowLease { until, batches, supply, .. } = assignment.rows;
            match batches {
                Some(batches) => {
                    self.supply(now, attempt, DrawOrder { batches, supply, recall: None })
                }
                None => self.lease_rows(attempt, until),
            }
            let Some(known) = self.attempts.get(&attempt) else { return };
            match known.phase {
                Phase::Prepared | Phase::Running { .. } => {
                    self.send(from, WorkerToManager::AttemptAccepted { attempt, fence });
                }
                Phase::Fetching => self.prepare_fetched(now),
                Phase::Preparing | Phase::Ended { .. } => {}
            }
            return;
        }
        if self.finished.contains(&attempt) {
            return;
        }
        let free = self.free_cores();
        let cores = self.cores_for(&assignment);
        let refusal = if self.drain.is_some() {
            Some(RefuseAttempt::Draining)
        } else if self.memory.is_short() {
            Some(RefuseAttempt::NoMemory { message: self.memory.describe() })
        } else if cores.is_empty() {
            Some(RefuseAttempt::NoCores { free })
        } else if !assignment.slice.is_valid() || !assignment.rows.slice.is_valid() {
            Some(RefuseAttempt::BadPlan { message: "invalid slice".to_owned() })
        } else {
            None
        };
        if let Some(why) = refusal {
            self.refuse(from, attempt, fence, why);
            return;
        }
        self.attempts.insert(attempt, Attempt::new(assignment, cores, from));
        self.outputs.push(Output::Event(Event::AttemptReceived { attempt }));
        self.prepare_fetched(now);
    }

    pub(super) fn refuse(
        &mut self,
        to: NodeId,
        attempt: AttemptId,
        fence: Fence,
        why: RefuseAttempt,
    ) {
        self.outputs.push(Output::Event(Event::AttemptRefused { attempt, why: why.clone() }));
        self.send(to, WorkerToManager::AttemptRefused { attempt, fence, why });
    }

    pub(super) fn held_cores(&self) -> impl Iterator<Item = u32> + '_ {
        let holders = self.attempts.values().filter(|attempt| attempt.held_cores() > 0);
        holders.flat_map(|attempt| attempt.cores.iter().copied())
    }

    /// `count` free cores, or none if there are fewer.
    pub(super) fn choose_cores(&self, count: u32) -> Vec<u32> {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let chosen: Vec<u32> = self.free().take(count).collect();
        if chosen.len() == count { chosen } else { Vec::new() }
    }

    /// The cores of the attempts with the same `seat`, or free cores if there is no such attempt.
    pub(super) fn cores_for(&self, assignment: &Assignment) -> Vec<u32> {
        let mut holders = self.attempts.values().filter(|other| {
            other.assignment.seat == assignment.seat && other.held_cores() == assignment.cores
        });
        match holders.next() {
            Some(holder) => holder.cores.clone(),
            None => self.choose_cores(assignment.cores),
        }
    }

    /// Prepares the attempts whose plan and data have arrived, and fetches what the others lack.
    pub(super) fn prepare_fetched(&mut self, now: Time) {
        let fetching: Vec<AttemptId> = self
            .attempts
            .iter()
            .filter(|(_, attempt)| attempt.phase == Phase::Fetching)
            .map(|(&id, _)| id)
            .collect();
        for id in fetching {
            self.prepare(now, id);
        }
    }

    pub(super) fn prepare(&mut self, now: Time, id: AttemptId) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let from = attempt.offered_by;
        let Some(bytes) = self.blobs.get(attempt.assignment.plan) else {
            self.blobs.fetch(now, attempt.assignment.plan, from);
            return;
        };
        let plan = match Plan::from_bytes(bytes) {
            Ok(plan) => Arc::new(plan),
            Err(error) => return self.give_up(id, bad_plan(error)),
        };
        let Some(workflow) = plan.workflow(id.shard.workflow) else {
            return self.give_up(id, bad_plan("the plan does not contain the workflow"));
        };
        let supported = &self.config.capabilities;
        if let Some(unknown) =
            plan.needs.newer_than_baseline().find(|name| !supported.contains(name))
        {
            let message =
                format!("the test uses `{unknown}`, which the worker does not support; upgrade it");
            return self.give_up(id, bad_plan(message));
        }

        let needed = plan.blobs();
        let missing: Vec<BlobHash> =
            needed.iter().copied().filter(|&hash| self.blobs.get(hash).is_none()).collect();
        if !missing.is_empty() {
            missing.into_iter().for_each(|hash| self.blobs.fetch(now, hash, from));
            return;
        }
        let blobs = needed
            .into_iter()
            .filter_map(|hash| Some((hash, self.blobs.get(hash)?.clone())))
            .collect();
        let vus = attempt.assignment.slice.count(u64::from(workflow.load.vus_max()));
        attempt.vus = vus;
        // An arrival rate allocates VUs on demand, and may need far fewer than its maximum.
        if workflow.load.kind() != LoadKind::Arrivals
            && let Some(message) = self.memory.refuses(vus)
        {
            return self.give_up(id, RefuseAttempt::TooLarge { message });
        }
        attempt.phase = Phase::Preparing;
        attempt.monitor.on_progress();
        attempt.runs_once = matches!(workflow.load, Load::Once { .. });
        attempt.has_arrivals = workflow.load.kind() == LoadKind::Arrivals;
        attempt.plan_draws(&plan, &workflow.load);
        let (assignment, cores) = (attempt.assignment.clone(), attempt.cores.clone());
        let preparation = Preparation { assignment, plan, blobs, cores };
        self.outputs.push(Output::Engine(EngineCommand::Prepare(Box::new(preparation))));
    }

    pub(super) fn give_up(&mut self, id: AttemptId, why: RefuseAttempt) {
        if let Some(attempt) = self.attempts.remove(&id) {
            self.refuse(attempt.offered_by, id, attempt.assignment.fence, why);
        }
    }

    /// Refuses the attempts that wait for the blob, so that the manager learns the reason.
    pub(super) fn on_transfer_failed(
        &mut self,
        from: NodeId,
        hash: BlobHash,
        error: TransferError,
    ) {
        let needs_it = |plan: BlobHash| {
            let read = || Plan::from_bytes(self.blobs.get(plan)?).ok();
            plan == hash || read().is_some_and(|plan| plan.blobs().contains(&hash))
        };
        let stranded = self.attempts.iter().filter(|(_, attempt)| {
            attempt.phase == Phase::Fetching
                && attempt.offered_by == from
                && needs_it(attempt.assignment.plan)
        });
        for id in stranded.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.give_up(id, bad_plan(error));
        }
    }

    pub(super) fn on_blob_missing(&mut self, from: NodeId, hash: BlobHash) {
        let stranded: Vec<AttemptId> = self
            .attempts
            .iter()
            .filter(|(_, a)| a.phase == Phase::Fetching && a.assignment.plan == hash)
            .filter(|(_, a)| a.offered_by == from) // A previous leader may have dropped it.
            .map(|(&id, _)| id)
            .collect();
        for id in stranded {
            let why = format!("the manager does not have the plan {hash}");
            self.give_up(id, bad_plan(why));
        }
    }

    pub(super) fn send_blob_requests(&mut self) {
        let requests = self.blobs.drain();
        self.outputs.extend(requests.map(|(to, message)| Output::Send { to, message }));
    }
}
