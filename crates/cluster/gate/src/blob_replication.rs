//! Replication of plans, data, and results of jobs (blobs). A majority of gates stores them before
//! an entry refers to them, and each gate fetches missing ones.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyperscale_model::{BlobHash, JobId, NodeId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::BetweenPeers;

use crate::{Gate, Output};

impl Gate {
    /// Fetches the blobs that the state refers to and this gate lacks.
    pub(crate) fn fetch_missing_blobs(&mut self, now: Time) {
        let mut missing = self.referenced_blobs();
        missing.retain(|(hash, _)| self.blobs.get(*hash).is_none());

        for (hash, job) in missing {
            let Some(state) = self.state.jobs.get(&job) else { continue };
            let owner = Some(state.gate).filter(|owner| self.peers.is_linked(*owner));
            let mut sources: Vec<NodeId> = owner.into_iter().chain(self.peers.linked()).collect();
            // Managers have the plans and data of their parts, even if all gates have lost them.
            if state.ended.is_none() {
                let leaders = state
                    .parts
                    .iter()
                    .filter_map(|(target, _)| self.datacenters.leader_of(&target.datacenter));
                sources.extend(leaders.filter(|manager| self.datacenters.is_linked(*manager)));
            }
            self.peers.fetch(now, hash, &sources, &mut self.blobs);
        }
    }

    pub(crate) fn holds_all_blobs(&mut self) -> bool {
        self.referenced_blobs().into_iter().all(|(hash, _)| self.blobs.get(hash).is_some())
    }

    /// Handles a blob that has arrived completely.
    pub(crate) fn on_blob(&mut self, now: Time, from: NodeId, hash: BlobHash, bytes: Bytes) {
        if self.decode_full_replica(now, hash, &bytes) {
            return;
        }
        self.outputs.push(if self.is_small(bytes.len()) {
            Output::StoreBlob { hash, bytes }
        } else {
            Output::TryStoreBlob { hash, bytes }
        });
        if let Some(answer) = self.peers.on_stored(from, hash) {
            self.send(from, answer);
        }
        self.fetch_missing_blobs(now); // A plan refers to further blobs.
    }

    /// Forgets a blob that did not fit on the disk, so that this gate does not confirm it.
    pub(crate) fn on_blob_not_stored(&mut self, now: Time, hash: BlobHash, error: &str) {
        self.blobs.retain(|known| known != hash);
        self.on_result_not_stored(now, hash, error);
    }

    /// Handles another gate's confirmation that it has stored a blob.
    pub(crate) fn on_blob_kept(&mut self, now: Time, from: NodeId, hash: BlobHash) {
        for pending in self.pending.values_mut() {
            pending.replication.on_kept(from, hash);
        }
        for ending in self.owned_jobs.values_mut().filter_map(|owned| owned.ending.as_mut()) {
            ending.on_kept(from, hash);
        }
        self.review_pending(now);
    }

    /// Asks other gates to store blobs that an entry will refer to. True once a majority has them.
    pub(crate) fn replicate_blobs(&mut self, now: Time, replication: &mut BlobReplication) -> bool {
        // No committed entry refers to these blobs yet, so `drop_blobs` would delete them.
        for &hash in &replication.hashes {
            self.peers.keep_blob(now, hash);
        }

        // This gate has the blobs already, and counts toward the majority if it is a voter.
        let wanted = self.peers.others_needed();
        let has_enough = |hash: &BlobHash| {
            let holders = replication.holders.iter().filter(|(_, known)| known == hash);
            holders.filter(|(gate, _)| self.peers.votes(*gate)).count() >= wanted
        };
        if replication.hashes.iter().all(has_enough) {
            return true;
        }

        if replication.asked_at.is_none_or(|asked| now >= asked + self.config.resend) {
            replication.asked_at = Some(now);
            let peers: Vec<NodeId> = self.peers.linked_voters().collect();
            for &hash in &replication.hashes {
                for &peer in &peers {
                    if !replication.holders.contains(&(peer, hash)) {
                        self.send(peer, BetweenPeers::KeepBlob { hash });
                    }
                }
            }
        }
        false
    }

    /// Deletes the blobs that no job refers to, except those that are kept for a pending entry.
    pub(crate) fn drop_blobs(&mut self, now: Time) {
        if !self.is_current() {
            return; // Later entries may refer to any of them.
        }
        let mut needed: BTreeSet<BlobHash> =
            self.referenced_blobs().into_iter().map(|(hash, _)| hash).collect();
        self.plan_blobs.retain(|plan, _| needed.contains(plan));
        needed.extend(self.peers.kept_blobs(now));
        self.blobs.retain(|hash| needed.contains(&hash));
        self.peers.retain_missing(|hash| needed.contains(&hash));
        self.outputs.push(Output::DropBlobs { needed });
    }

    /// The plan, data, and attachments of each running job, and the result of each ended one.
    fn referenced_blobs(&mut self) -> Vec<(BlobHash, JobId)> {
        let mut referenced = Vec::new();
        for (&id, job) in &self.state.jobs {
            if let Some(end) = &job.ended {
                // The result answers all later requests.
                referenced.push((end.result, id));
                continue;
            }

            if !self.plan_blobs.contains_key(&job.plan)
                && let Some(bytes) = self.blobs.get(job.plan)
            {
                // An unreadable plan refers to nothing; the job's owner reports the error.
                let data_files =
                    Plan::from_bytes(bytes).map(|plan| plan.blobs()).unwrap_or_default();
                self.plan_blobs.insert(job.plan, data_files);
            }
            let data_files = self.plan_blobs.get(&job.plan).into_iter().flatten().copied();
            let hashes = std::iter::once(job.plan).chain(data_files);
            referenced.extend(hashes.map(|hash| (hash, id)));

            // The owner passes attachments on to other datacenters, and any gate can become the owner.
            let reports = (0..job.parts.len()).filter_map(|part| match self.owned_jobs.get(&id) {
                Some(owned) => owned.report(part),
                None => self.replicas.get(id)?.reports.get(part)?.as_ref(),
            });
            let published = reports.flat_map(|report| report.published.blobs());
            let inherited = job.parts.iter().flat_map(|(target, _)| target.inherited_attachments());
            referenced.extend(published.chain(inherited).map(|hash| (hash, id)));
        }
        referenced
    }
}

/// Progress of replicating blobs to a majority of gates.
#[derive(Debug)]
pub(crate) struct BlobReplication {
    hashes: BTreeSet<BlobHash>,
    holders: BTreeSet<(NodeId, BlobHash)>,
    asked_at: Option<Time>,
}

impl BlobReplication {
    pub(crate) const fn new(hashes: BTreeSet<BlobHash>) -> Self {
        Self { hashes, holders: BTreeSet::new(), asked_at: None }
    }

    pub(crate) fn on_kept(&mut self, from: NodeId, hash: BlobHash) {
        if self.hashes.contains(&hash) {
            self.holders.insert((from, hash));
        }
    }
}
