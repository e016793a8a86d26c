//! Transfers of a job's whole state, for a gate whose replica cannot be updated with changes.
//!
//! The sender encodes the state as a blob and offers it. The receiver fetches and decodes that blob.
//! Each step can take seconds, during which the owner's state moves on. So the owner repeats the same
//! offer for as long as it has the changes that followed it.

use bytes::Bytes;
use hyperscale_model::{BlobHash, JobId, NodeId, Time};
use hyperscale_wire::{
    DecodeError, EncodeError, GateToGate, Message, ReplicaPosition, decode_value,
};

use super::{BATCHES_KEPT, Checkpoint};
use crate::Gate;
use crate::task::Blob;

/// A full replica that this gate offers.
#[derive(Debug, Clone, Copy)]
pub(super) struct OwnOffer {
    mark: ReplicaPosition,
    /// `None` while it is being encoded.
    hash: Option<BlobHash>,
}

/// A full replica that another gate has offered as a blob.
#[derive(Debug, Clone, Copy)]
pub(super) struct OfferedReplica {
    from: NodeId,
    mark: ReplicaPosition,
    hash: BlobHash,
    is_decoding: bool,
}

impl Gate {
    /// A copy of this gate's state of a job, as its owner or as a replica.
    pub(super) fn copy_of_metrics(&self, job: JobId) -> Option<Checkpoint<'static>> {
        match self.owned_jobs.get(&job) {
            Some(owned) => Some(owned.checkpoint().detached()),
            None => self.replicas.held.get(&job).map(Checkpoint::detached),
        }
    }

    /// The message that offers a job's whole state; `None` until that is encoded.
    pub(super) fn offer_full_replica(&mut self, now: Time, job: JobId) -> Option<Message> {
        if !self.replicas.offers.get(&job).is_some_and(|offer| self.is_usable(job, *offer)) {
            let mut checkpoint = self.copy_of_metrics(job)?;
            let mark = checkpoint.mark;
            self.replicas.offers.insert(job, OwnOffer { mark, hash: None });

            let bytes = checkpoint.statistics.to_mut().estimated_bytes();
            let encode = move || Blob::of(&checkpoint);
            self.compute(now, bytes, encode, move |gate, now, blob| {
                gate.on_replica_encoded(now, job, mark, blob)
            });
        }

        let OwnOffer { mark, hash } = *self.replicas.offers.get(&job)?;
        let hash = hash?;
        self.peers.keep_blob(now, hash);
        Some(GateToGate::ReplicaSnapshot { job, mark, hash }.into())
    }

    /// Whether the receiver of an offer can still reach this gate's present state from it.
    fn is_usable(&self, job: JobId, OwnOffer { mark, hash }: OwnOffer) -> bool {
        let is_recent = match self.owned_jobs.get(&job) {
            Some(owned) => {
                let behind = owned.replication.position().saturating_sub(mark.position);
                mark.fence == owned.fence() && behind < BATCHES_KEPT as u64
            }
            None => mark == self.replicas.position_of(job),
        };
        is_recent && hash.is_none_or(|hash| self.blobs.get(hash).is_some())
    }

    fn on_replica_encoded(
        &mut self,
        now: Time,
        job: JobId,
        mark: ReplicaPosition,
        blob: Result<Blob, EncodeError>,
    ) {
        let Some(offer) = self.replicas.offers.get_mut(&job).filter(|offer| offer.mark == mark)
        else {
            return;
        };
        match blob {
            Ok(Blob { hash, bytes }) => {
                offer.hash = Some(hash);
                self.blobs.insert_hashed(hash, bytes);
                self.peers.keep_blob(now, hash);
            }
            Err(error) => self.log_malformed("checkpoint", &error),
        }
    }

    pub(crate) fn on_replica_request(&mut self, now: Time, from: NodeId, job: JobId) {
        if let Some(whole) = self.offer_full_replica(now, job) {
            self.send(from, whole);
        }
    }

    /// Fetches a full replica that another gate offers, if it is newer than the local one.
    pub(crate) fn on_full_replica(
        &mut self,
        now: Time,
        from: NodeId,
        job: JobId,
        mark: ReplicaPosition,
        hash: BlobHash,
    ) {
        let held = self.replicas.position_of(job);
        // During a takeover, any gate's replica is accepted; otherwise only the owner's.
        if !self.replicas.takeovers.contains_key(&job) && !self.check_fence(from, job, mark.fence) {
            return;
        }
        if mark <= held {
            return self.send_position(from, job, mark.fence);
        }
        if self.replicas.fetching.get(&job).is_some_and(|offer| offer.is_decoding) {
            return;
        }

        self.replicas.fetching.insert(job, OfferedReplica { from, mark, hash, is_decoding: false });
        match self.blobs.get(hash).cloned() {
            Some(bytes) => {
                self.decode_full_replica(now, hash, &bytes);
            }
            None => self.blobs.fetch(now, hash, from),
        }
    }

    /// Decodes a blob as the replica that it was announced as. False if it is not a replica.
    pub(crate) fn decode_full_replica(&mut self, now: Time, hash: BlobHash, bytes: &Bytes) -> bool {
        let mut jobs = Vec::new();
        for (&job, offer) in
            self.replicas.fetching.iter_mut().filter(|(_, offer)| offer.hash == hash)
        {
            offer.is_decoding = true;
            jobs.push(job);
        }

        for &job in &jobs {
            let encoded = bytes.clone();
            let decode = move || decode_value(&encoded);
            self.compute(now, bytes.len(), decode, move |gate, _, replica| {
                gate.on_replica_decoded(job, replica)
            });
        }
        !jobs.is_empty()
    }

    fn on_replica_decoded(
        &mut self,
        job: JobId,
        replica: Result<Checkpoint<'static>, DecodeError>,
    ) {
        let Some(OfferedReplica { from, mark, .. }) = self.replicas.fetching.remove(&job) else {
            return;
        };

        // The owner or this gate's replica may have changed during the transfer.
        let is_recovering = self.replicas.takeovers.contains_key(&job);
        let is_from_owner = self.highest_fence(job).is_some_and(|held| mark.fence >= held);
        if mark <= self.replicas.position_of(job) || !(is_recovering || is_from_owner) {
            return;
        }

        match replica {
            Ok(replica) if replica.mark == mark => {
                self.replicas.held.insert(job, replica);
                self.store_whole(job);
                self.send_position(from, job, mark.fence);
            }
            Ok(_) => {}
            Err(error) => self.log_malformed("copy", &error),
        }
    }
}
