//! Accepts or refuses the parts that gates offer.
//!
//! The leader fetches the plan and data files of an offer from the gate, copies them to a majority
//! of managers, and only then proposes [`Entry::PartAccepted`]. Any later leader can therefore run
//! the part. Gates repeat their offers, also for running parts, so every step tolerates duplicates.
//!
//! A *blob* is a plan or a data file. A job's *owner* is the gate that coordinates it, and each new
//! owner has a higher fencing token (`fence`).

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{BlobHash, Fence, NodeId, PartId, PriorityClass, Time, WallTime};
use hyperscale_plan::Plan;
use hyperscale_replication::blobs::TransferError;
use hyperscale_wire::{BetweenPeers, ManagerToGate, PartOffer, RefusePart};

use crate::shedding::OFFER_AGAIN_AFTER;
use crate::state::Entry;
use crate::{Event, Leadership, Manager};

/// The shortest metrics window that an offer may ask for.
const WINDOW_MIN: Duration = Duration::from_millis(10);

/// An offer that cannot be accepted yet.
#[derive(Debug, Clone)]
pub(crate) struct PendingOffer {
    from: NodeId,
    offer: PartOffer,
    /// The start of the job's timer by this node's clock, if the part continues another one.
    started: Option<WallTime>,
    /// Last time that the other managers were asked to store its plan and data.
    asked_at: Option<Time>,
}

impl Manager {
    /// Handles the offer of a new part, or of a known part by the same or a new owner.
    pub(crate) fn on_offer(&mut self, now: Time, from: NodeId, offer: PartOffer) {
        let PartOffer { part, fence, .. } = offer;
        // Only a leader that a majority has recently confirmed accepts parts.
        if self.leading_at(now).is_none() {
            let why = match self.other_leader() {
                Some(leader) => RefusePart::NotLeader { leader: Some(leader) },
                None => RefusePart::NotReady { retry_after: self.config.resend_interval },
            };
            self.send(from, ManagerToGate::PartRefused { part, fence, why });
            return;
        }
        if self.state.is_forgotten(part) {
            return; // A late duplicate: the gate has recorded the end.
        }

        match self.state.parts.get(&part).map(|committed| committed.fence) {
            Some(held) if fence < held => {
                return self.reject_stale_fence(from, part.job, fence, held);
            }
            // The gate knows that the part may have started here, so the ledger that recorded it
            // was lost. Accepting it would repeat its load.
            None if offer.is_known => {
                return self.refuse_part(from, part, fence, RefusePart::Unknown);
            }
            Some(_) | None => {}
        }

        // An overloaded manager sheds new parts only. This refusal is temporary, and `sheds` emits
        // its own event for it.
        let is_new = !self.state.parts.contains_key(&part) && !self.offers.contains_key(&part);
        if is_new && self.sheds(PriorityClass::Dispatch) {
            let why = RefusePart::NotReady { retry_after: OFFER_AGAIN_AFTER };
            return self.send(from, ManagerToGate::PartRefused { part, fence, why });
        }

        // A repeated offer shows that the part has not moved, and gives a new leader its secrets.
        // It needs another entry only if the job's owner has changed.
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.offered.insert(part);
        }
        if let Some(committed) = self.state.parts.get(&part) {
            self.secrets.insert(part, offer.secrets.clone());
            if committed.fence == fence && committed.gate == offer.owner {
                self.send(from, ManagerToGate::PartAccepted { part, fence });
                return;
            }
        }

        self.remember_offer(now, from, offer);
        self.accept_fetched_offers(now);
    }

    /// Keeps an offer until its blobs are stored. It replaces any earlier offer of the same part.
    fn remember_offer(&mut self, now: Time, from: NodeId, offer: PartOffer) {
        let asked_at = self.offers.get(&offer.part).and_then(|earlier| earlier.asked_at);
        let started = offer.resumes.as_ref().map(|resumption| {
            let elapsed_ms = u64::try_from(resumption.job_time.as_millis()).unwrap_or(u64::MAX);
            WallTime(self.wall_time(now).0.saturating_sub(elapsed_ms))
        });
        self.offers.insert(offer.part, PendingOffer { from, offer, started, asked_at });
    }

    /// Accepts the offers whose plan and data have arrived, and fetches what the others lack.
    pub(crate) fn accept_fetched_offers(&mut self, now: Time) {
        let offers: Vec<PendingOffer> = self.offers.values().cloned().collect();
        for pending in offers {
            self.advance_offer(now, pending);
        }
    }

    /// Takes the next step for an offer: fetch its plan, validate it, fetch its data files, copy
    /// everything to a majority, and accept it.
    fn advance_offer(&mut self, now: Time, pending: PendingOffer) {
        let PendingOffer { from, offer, started, .. } = pending;
        // This function runs again whenever a blob arrives, or another manager has stored one.
        if self.blobs.get(offer.plan).is_none() {
            self.blobs.fetch(now, offer.plan, from);
            return;
        }

        let Some(plan) = self.plan(offer.plan) else {
            let why = RefusePart::BadPlan { message: "cannot read the plan".to_owned() };
            return self.refuse_part(from, offer.part, offer.fence, why);
        };
        // `slice` and `rows` are this datacenter's shares of the load and of the unique data rows.
        if !offer.slice.is_valid() || !offer.rows.is_valid() || offer.window < WINDOW_MIN {
            let why = RefusePart::BadPlan { message: "invalid slice or window".to_owned() };
            return self.refuse_part(from, offer.part, offer.fence, why);
        }

        let missing_files: Vec<BlobHash> =
            plan.blobs().into_iter().filter(|&hash| self.blobs.get(hash).is_none()).collect();
        if !missing_files.is_empty() {
            for hash in missing_files {
                self.blobs.fetch(now, hash, from);
            }
            return;
        }

        let mut all_blobs = plan.blobs();
        all_blobs.insert(offer.plan);
        if self.replicate_blobs(now, offer.part, &all_blobs) {
            self.accept_offer(offer, &plan, started);
        }
    }

    fn accept_offer(&mut self, offer: PartOffer, plan: &Plan, started: Option<WallTime>) {
        self.offers.remove(&offer.part);
        self.secrets.insert(offer.part, offer.secrets);
        self.propose(Entry::PartAccepted {
            part: offer.part,
            fence: offer.fence,
            gate: offer.owner,
            plan: offer.plan,
            workflows: u16::try_from(plan.workflows.len()).unwrap_or(u16::MAX),
            slice: offer.slice,
            rows: offer.rows,
            is_shared: offer.is_shared,
            window: offer.window,
            tenant: offer.tenant,
            terms: offer.terms,
            resumes: started.zip(offer.resumes.map(|resumption| resumption.workflows)),
        });
    }

    /// Asks the other voters to store the blobs of an offer. Returns true once a majority of
    /// managers, including this one, has all of them.
    fn replicate_blobs(&mut self, now: Time, part: PartId, hashes: &BTreeSet<BlobHash>) -> bool {
        // The blobs must not be dropped while the entry is pending.
        for &hash in hashes {
            self.peers.keep_blob(now, hash);
        }

        if hashes.iter().all(|&hash| self.has_majority_stored(hash)) {
            return true;
        }

        let Some(pending) = self.offers.get_mut(&part) else { return false };
        if pending.asked_at.is_none_or(|asked_at| now >= asked_at + self.config.resend_interval) {
            pending.asked_at = Some(now);
            let voters: Vec<NodeId> = self.peers.linked_voters().collect();
            for &hash in hashes {
                for &voter in &voters {
                    self.send(voter, BetweenPeers::KeepBlob { hash });
                }
            }
        }
        false
    }

    /// Refuses the parts that wait for the blob, so that their jobs fail with the reason.
    pub(crate) fn on_transfer_failed(
        &mut self,
        from: NodeId,
        hash: BlobHash,
        error: TransferError,
    ) {
        self.emit(Event::Malformed { what: "blob", error: error.to_string() });

        let offers_of_sender: Vec<(PartId, Fence, BlobHash)> = self
            .offers
            .values()
            .filter(|pending| pending.from == from)
            .map(|PendingOffer { offer, .. }| (offer.part, offer.fence, offer.plan))
            .collect();
        for (part, fence, plan) in offers_of_sender {
            let needs_blob = plan == hash || self.data_files_of(plan).contains(&hash);
            if needs_blob {
                let message = error.to_string();
                self.refuse_part(from, part, fence, RefusePart::BadPlan { message });
            }
        }
    }

    fn refuse_part(&mut self, to: NodeId, part: PartId, fence: Fence, why: RefusePart) {
        self.offers.remove(&part);
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.offered.remove(&part);
        }
        self.emit(Event::PartRefused { part, why: why.clone() });
        self.send(to, ManagerToGate::PartRefused { part, fence, why });
    }
}
