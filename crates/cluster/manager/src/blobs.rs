//! Fetches, stores, and drops blobs: the plans of parts, the data files that those name, and the
//! large values that workflows publish.
//!
//! Ledger entries contain only the hashes of blobs. Every manager fetches the contents itself, so
//! that it can run the parts if it becomes the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use hyperscale_model::{AttemptId, BlobHash, NodeId, Time};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Attachment, Plan};
use hyperscale_wire::{BetweenPeers, BlobTransfer};

use crate::state::Part;
use crate::{Event, Leadership, Manager, Output};

impl Manager {
    /// Parses and caches a plan; `None` if the blob is missing or invalid.
    pub(crate) fn plan(&mut self, hash: BlobHash) -> Option<Arc<Plan>> {
        if let Some(plan) = self.plans.get(&hash) {
            return Some(Arc::clone(plan));
        }
        let plan = Arc::new(Plan::from_bytes(self.blobs.get(hash)?).ok()?);
        self.plans.insert(hash, Arc::clone(&plan));
        Some(plan)
    }

    /// The workflow that an attempt runs, if its plan has been parsed.
    pub(crate) fn planned_workflow(
        &self,
        attempt: AttemptId,
    ) -> Option<&hyperscale_plan::Workflow> {
        let part = self.state.part_of(attempt)?;
        self.plans.get(&part.plan)?.workflow(attempt.shard.workflow)
    }

    /// The blobs that a plan names; empty if the plan is missing or invalid.
    pub(crate) fn data_files_of(&mut self, plan: BlobHash) -> BTreeSet<BlobHash> {
        self.plan(plan).map(|plan| plan.blobs()).unwrap_or_default()
    }

    pub(crate) fn on_blob_message(&mut self, now: Time, from: NodeId, message: BlobTransfer) {
        match message {
            BlobTransfer::BlobRequest { hash, offset } => {
                let response = self.blobs.serve(hash, offset);
                self.send(from, response);
            }
            BlobTransfer::BlobChunk { hash, offset, total, bytes } => {
                match self.blobs.on_chunk(now, hash, offset, total, &bytes) {
                    Ok(Some(bytes)) => self.on_blob(now, from, hash, bytes),
                    Ok(None) => {}
                    Err(error) => self.on_transfer_failed(from, hash, error),
                }
            }
            BlobTransfer::BlobMissing { hash } => {
                self.emit(Event::Malformed {
                    what: "blob",
                    error: format!("the data file {hash} is missing"),
                });
                self.on_blob_missing(now, from, hash);
            }
        }
    }

    /// Stores a blob that has arrived completely, and continues the work that waited for it.
    pub(crate) fn on_blob(&mut self, now: Time, from: NodeId, hash: BlobHash, bytes: Bytes) {
        self.outputs.push(Output::StoreBlob { hash, bytes });
        self.on_blob_stored(now, from, hash);
        self.accept_fetched_offers(now);
    }

    /// Handles another manager's request to store a copy of a blob.
    pub(crate) fn on_keep_blob(&mut self, now: Time, from: NodeId, hash: BlobHash) {
        if let Some(response) = self.peers.on_keep(now, from, hash, &mut self.blobs) {
            self.send(from, response);
        }
    }

    pub(crate) fn on_blob_stored(&mut self, now: Time, from: NodeId, hash: BlobHash) {
        if let Some(response) = self.peers.on_stored(from, hash) {
            self.send(from, response);
        }
        self.fetch_missing_blobs(now); // A plan refers to further blobs.
    }

    /// Records that another manager has stored a blob, which may complete an offer's majority.
    pub(crate) fn on_blob_kept(&mut self, now: Time, from: NodeId, hash: BlobHash) {
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.blob_holders.entry(hash).or_default().insert(from);
            self.accept_fetched_offers(now);
        }
    }

    pub(crate) fn on_blob_missing(&mut self, now: Time, from: NodeId, hash: BlobHash) {
        self.peers.on_missing(from, hash);
        self.fetch_missing_blobs(now);
    }

    /// Whether this leader knows of enough copies of a blob for a majority, if it has one itself.
    /// Spare managers have no vote in the ledger, so their copies do not count.
    pub(crate) fn has_majority_stored(&self, hash: BlobHash) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        let holders = leading.blob_holders.get(&hash).into_iter().flatten();
        holders.filter(|manager| self.peers.votes(**manager)).count() >= self.peers.others_needed()
    }

    /// Fetches the attachments that a worker has published, and asks the other voters to store them.
    /// Returns true once a majority has them, so that an entry may refer to them.
    pub(crate) fn store_attachments(
        &mut self,
        now: Time,
        worker: NodeId,
        published: &BTreeMap<String, Value>,
    ) -> bool {
        let mut are_stored = true;
        for hash in Attachment::blobs_in(published) {
            self.peers.keep_blob(now, hash);
            if self.blobs.get(hash).is_none() {
                self.blobs.fetch(now, hash, worker);
                are_stored = false;
            } else if !self.has_majority_stored(hash) {
                let voters: Vec<NodeId> = self.peers.linked_voters().collect();
                for voter in voters {
                    self.send(voter, BetweenPeers::KeepBlob { hash });
                }
                are_stored = false;
            }
        }
        are_stored
    }

    /// The blobs that the parts need and this manager lacks, each with the gate of its part. The data
    /// files of a missing plan are not known yet.
    fn missing_blobs(&mut self) -> Vec<(BlobHash, NodeId)> {
        let mut plans = Vec::new();
        let mut needed = Vec::new();
        for part in self.state.parts.values() {
            plans.push((part.plan, part.gate));
            needed.extend(part.attachments().map(|hash| (hash, part.gate)));
        }
        for (plan, gate) in plans {
            needed.push((plan, gate));
            needed.extend(self.data_files_of(plan).into_iter().map(|hash| (hash, gate)));
        }

        needed.retain(|(hash, _)| self.blobs.get(*hash).is_none());
        needed
    }

    /// Whether this manager holds the blobs of all parts.
    pub(crate) fn holds_all_blobs(&mut self) -> bool {
        self.missing_blobs().is_empty()
    }

    /// Fetches missing blobs that the state refers to, from the leader, a peer, or the gate.
    pub(crate) fn fetch_missing_blobs(&mut self, now: Time) {
        for (hash, gate) in self.missing_blobs() {
            self.fetch_from_any(now, hash, gate);
        }
    }

    fn fetch_from_any(&mut self, now: Time, hash: BlobHash, gate: NodeId) {
        let leader = self.other_leader().filter(|leader| self.peers.is_linked(*leader));
        let gate = Some(gate).filter(|gate| self.gates.contains_key(gate));
        let sources: Vec<NodeId> =
            leader.into_iter().chain(self.peers.linked()).chain(gate).collect();
        self.peers.fetch(now, hash, &sources, &mut self.blobs);
    }

    /// Drops plans and data that no part needs and no other manager relies on.
    pub(crate) fn drop_blobs(&mut self, now: Time) {
        let mut needed: BTreeSet<_> = self.state.parts.values().map(|part| part.plan).collect();
        self.plans.retain(|hash, _| needed.contains(hash));

        let has_all_plans = needed.iter().all(|&plan| self.plan(plan).is_some());
        needed.extend(self.plans.values().flat_map(|plan| plan.blobs()));
        needed.extend(self.state.parts.values().flat_map(Part::attachments));
        needed.extend(self.peers.kept_blobs(now));

        // A pending offer, or a plan that has not arrived yet, may need any blob.
        if !self.offers.is_empty() || !has_all_plans {
            return;
        }

        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.blob_holders.retain(|hash, _| needed.contains(hash));
        }
        self.blobs.retain(|hash| needed.contains(&hash));
        self.peers.retain_missing(|hash| needed.contains(&hash));
        self.outputs.push(Output::DropBlobs { needed });
    }
}
