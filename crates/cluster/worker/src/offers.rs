//! From the offer of an attempt to its preparation: cores, and the blobs that it needs.
//!
//! The worker first reserves cores. It then fetches the plan, and the data files that the plan
//! names, from the manager that made the offer. Each step can end in a refusal. The offer counts as
//! accepted only when the engine has prepared the attempt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use hyperscale_model::{AttemptId, BlobHash, Fence, NodeId, Time, built_without};
use hyperscale_plan::{Capabilities, Load, LoadKind, Plan, RowLease};
use hyperscale_replication::blobs::{Blobs, TransferError};
use hyperscale_wire::{Assignment, BlobTransfer, DrawOrder, RefuseAttempt, WorkerToManager};

use super::{Worker, bad_plan};
use crate::attempt::{Attempt, Phase};
use crate::io::{EngineCommand, Event, Output, Preparation};

impl Worker {
    pub(super) fn on_blob_message(&mut self, now: Time, from: NodeId, message: BlobTransfer) {
        match message {
            BlobTransfer::BlobChunk { hash, offset, total, bytes } => {
                // Attempts that fetch other files wait for the same link.
                for attempt in self.attempts.values_mut() {
                    if attempt.phase == Phase::Fetching {
                        attempt.monitor.on_progress();
                    }
                }

                match self.blobs.on_chunk(now, hash, offset, total, &bytes) {
                    Ok(Some(_)) => self.prepare_fetched(now),
                    Ok(None) => {}
                    Err(error) => self.on_transfer_failed(from, hash, error),
                }
            }
            BlobTransfer::BlobMissing { hash } => self.on_blob_missing(from, hash),
            BlobTransfer::BlobRequest { hash, offset } => {
                let message = self.blobs.serve(hash, offset);
                self.outputs.push(Output::Send { to: from, message });
            }
        }
    }

    /// Reserves cores for an offered attempt and starts to prepare it, or refuses it.
    pub(super) fn on_offer(&mut self, now: Time, from: NodeId, assignment: Assignment) {
        let id = assignment.attempt;
        if self.attempts.contains_key(&id) {
            if self.is_standby(id) {
                self.promote_standby(&assignment);
            }
            return self.on_repeated_offer(now, from, assignment);
        }
        if self.finished.contains(&id) {
            return;
        }

        if self.cores_for(&assignment).is_empty() {
            self.drop_all_standbys();
        }
        let cores = self.cores_for(&assignment);
        if let Some(why) = self.reason_to_refuse(&assignment, &cores) {
            return self.refuse(from, id, assignment.fence, why);
        }

        self.attempts.insert(id, Attempt::new(assignment, cores, from));
        self.outputs.push(Output::Event(Event::AttemptReceived { attempt: id }));
        self.prepare_fetched(now);
    }

    /// Handles another offer of a known attempt, possibly from a new leader: applies what has
    /// changed since the first offer, and repeats the acceptance, which may have been lost.
    fn on_repeated_offer(&mut self, now: Time, from: NodeId, assignment: Assignment) {
        let Assignment { attempt: id, fence, steering, rows, .. } = assignment;
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        attempt.assignment.fence = fence;
        attempt.offered_by = from;

        self.steer(now, id, steering);
        let RowLease { until, batches, supply, .. } = rows;
        match batches {
            Some(batches) => {
                self.apply_draw_order(now, id, DrawOrder { batches, supply, recall: None })
            }
            None => self.lease_rows(now, id, until),
        }

        let Some(attempt) = self.attempts.get(&id) else { return };
        match attempt.phase {
            Phase::Prepared | Phase::Running { .. } => {
                self.send(from, WorkerToManager::AttemptAccepted { attempt: id, fence });
            }
            Phase::Fetching => self.prepare_fetched(now),
            Phase::Preparing | Phase::Ended { .. } => {}
        }
    }

    /// Runs the checks that need no plan. `cores` are the cores that the attempt would get.
    pub(super) fn reason_to_refuse(
        &self,
        assignment: &Assignment,
        cores: &[u32],
    ) -> Option<RefuseAttempt> {
        if self.is_draining() {
            Some(RefuseAttempt::Draining)
        } else if self.memory.is_short() {
            Some(RefuseAttempt::NoMemory { message: self.memory.describe() })
        } else if cores.is_empty() {
            Some(RefuseAttempt::NoCores { free: self.free_cores() })
        } else if !assignment.slice.is_valid() || !assignment.rows.slice.is_valid() {
            Some(RefuseAttempt::BadPlan { message: "invalid slice".to_owned() })
        } else {
            None
        }
    }

    fn refuse(&mut self, to: NodeId, attempt: AttemptId, fence: Fence, why: RefuseAttempt) {
        self.outputs.push(Output::Event(Event::AttemptRefused { attempt, why: why.clone() }));
        self.send(to, WorkerToManager::AttemptRefused { attempt, fence, why });
    }

    pub(super) fn held_cores(&self) -> impl Iterator<Item = u32> + '_ {
        let holders = self.attempts.values().filter(|attempt| attempt.held_cores() > 0);
        holders.flat_map(|attempt| attempt.cores.iter().copied())
    }

    /// `count` free cores, or none if there are fewer.
    fn choose_cores(&self, count: u32) -> Vec<u32> {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let chosen: Vec<u32> = self.free_core_indexes().take(count).collect();
        if chosen.len() == count { chosen } else { Vec::new() }
    }

    /// The cores for a new attempt. Attempts of the same allocation share their cores, so only the
    /// first of them takes free ones.
    pub(super) fn cores_for(&self, assignment: &Assignment) -> Vec<u32> {
        let mut holders = self.attempts.values().filter(|other| {
            other.assignment.allocation == assignment.allocation
                && other.held_cores() == assignment.cores
        });
        match holders.next() {
            Some(holder) => holder.cores.clone(),
            None => self.choose_cores(assignment.cores),
        }
    }

    /// Prepares the attempts whose plan and data have arrived, and fetches what the others lack.
    pub(super) fn prepare_fetched(&mut self, now: Time) {
        for id in self.attempts_where(|attempt| attempt.phase == Phase::Fetching) {
            if let Err(why) = self.prepare(now, id) {
                self.remove_and_refuse(id, why);
            }
        }
    }

    /// Passes an attempt to the engine if its plan and all data files are here. Otherwise it
    /// requests what is missing, and is called again when a blob has arrived.
    fn prepare(&mut self, now: Time, id: AttemptId) -> Result<(), RefuseAttempt> {
        let Some(attempt) = self.attempts.get_mut(&id) else { return Ok(()) };
        let manager = attempt.offered_by;

        let Some(bytes) = self.blobs.get(attempt.assignment.plan) else {
            self.blobs.fetch(now, attempt.assignment.plan, manager);
            return Ok(());
        };
        let plan = Arc::new(Plan::from_bytes(bytes).map_err(bad_plan)?);
        let Some(workflow) = plan.workflow(id.shard.workflow) else {
            return Err(bad_plan("the plan does not contain the workflow"));
        };
        check_capabilities(&plan, &self.config.capabilities)?;

        let files = files_of(&plan, &attempt.assignment);
        let Some(blobs) = get_or_fetch_files(&mut self.blobs, now, files, manager) else {
            return Ok(());
        };

        // An arrival rate allocates VUs on demand, and may need far fewer than its maximum.
        let has_arrivals = workflow.load.kind() == LoadKind::Arrivals;
        let directed = attempt.assignment.steering.amount.and_then(|level| level.directed_vus());
        let vus = directed.unwrap_or_else(|| workflow.load.vus_max());
        attempt.vus = attempt.assignment.slice.count(vus.into());
        if !has_arrivals && let Some(message) = self.memory.refusal_for(attempt.vus) {
            return Err(RefuseAttempt::TooLarge { message });
        }

        attempt.phase = Phase::Preparing;
        // Restart the stall timer for the new phase.
        attempt.monitor.on_progress();
        attempt.runs_once = matches!(workflow.load, Load::Once { .. });
        attempt.has_arrivals = has_arrivals;
        attempt.is_directed = workflow.is_directed;
        // Set how many unique data rows or iterations the attempt may request from the leader.
        attempt.plan_draws(&plan, &workflow.load);

        let preparation = Preparation {
            assignment: attempt.assignment.clone(),
            plan,
            blobs,
            cores: attempt.cores.clone(),
        };
        self.outputs.push(Output::Engine(EngineCommand::Prepare(Box::new(preparation))));
        Ok(())
    }

    /// Refuses an attempt that cannot be prepared, and frees its cores.
    pub(super) fn remove_and_refuse(&mut self, id: AttemptId, why: RefuseAttempt) {
        if self.is_standby(id) {
            self.outputs.push(Output::Event(Event::AttemptRefused { attempt: id, why }));
            self.drop_standby(id);
        } else if let Some(attempt) = self.attempts.remove(&id) {
            self.refuse(attempt.offered_by, id, attempt.assignment.fence, why);
        }
    }

    /// Refuses the attempts that wait for the blob, so that the manager learns the reason.
    fn on_transfer_failed(&mut self, from: NodeId, hash: BlobHash, error: TransferError) {
        let waiting = self.attempts_where(|attempt| {
            attempt.phase == Phase::Fetching
                && attempt.offered_by == from
                && self.needs_blob(attempt, hash)
        });
        for id in waiting {
            self.remove_and_refuse(id, bad_plan(error));
        }
    }

    /// Whether a blob is the attempt's plan, or is known to be one of its data files.
    fn needs_blob(&self, attempt: &Attempt, hash: BlobHash) -> bool {
        if attempt.assignment.plan == hash {
            return true;
        }
        let Some(bytes) = self.blobs.get(attempt.assignment.plan) else { return false };
        Plan::from_bytes(bytes)
            .is_ok_and(|plan| files_of(&plan, &attempt.assignment).contains(&hash))
    }

    /// Refuses the attempts whose plan their manager lacks. Only the manager that made the last
    /// offer counts, because a previous leader may have dropped the plan.
    fn on_blob_missing(&mut self, from: NodeId, hash: BlobHash) {
        let waiting = self.attempts_where(|attempt| {
            attempt.phase == Phase::Fetching
                && attempt.assignment.plan == hash
                && attempt.offered_by == from
        });
        for id in waiting {
            let why = format!("the manager does not have the plan {hash}");
            self.remove_and_refuse(id, bad_plan(why));
        }
    }

    pub(super) fn send_blob_requests(&mut self) {
        let requests = self.blobs.drain();
        self.outputs.extend(requests.map(|(to, message)| Output::Send { to, message }));
    }
}

/// Refuses a plan that needs another build. What depends on the setup of this machine, such as
/// Python, is checked when the attempt is prepared.
fn check_capabilities(plan: &Plan, supported: &Capabilities) -> Result<(), RefuseAttempt> {
    let Some(feature) = supported.missing_feature(&plan.needs) else { return Ok(()) };
    Err(bad_plan(format!("the worker cannot run the test, because {}", built_without(feature))))
}

/// The data files of the plan, and the large values that earlier workflows have published.
fn files_of(plan: &Plan, assignment: &Assignment) -> BTreeSet<BlobHash> {
    plan.blobs().into_iter().chain(assignment.context.blobs()).collect()
}

/// Returns the files if all are here. Otherwise it requests the missing ones.
fn get_or_fetch_files(
    blobs: &mut Blobs,
    now: Time,
    hashes: BTreeSet<BlobHash>,
    manager: NodeId,
) -> Option<BTreeMap<BlobHash, Bytes>> {
    for &hash in &hashes {
        if blobs.get(hash).is_none() {
            blobs.fetch(now, hash, manager);
        }
    }
    hashes.into_iter().map(|hash| Some((hash, blobs.get(hash)?.clone()))).collect()
}
