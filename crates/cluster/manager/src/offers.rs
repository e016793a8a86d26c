//! Accepts or refuses the parts that gates offer.
//!
//! The leader fetches the plan and data files of an offer from the gate, copies them to a majority
//! of managers, and only then proposes [`Entry::PartAccepted`]. Any later leader can therefore run
//! the part. Gates repeat their offers, also for running parts, so every step tolerates duplicates.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{BlobHash, Class, Fence, NodeId, PartId, Time, WallTime};
use hyperscale_replication::blobs::TransferError;
use hyperscale_wire::{BetweenPeers, ManagerToGate, Message, PartOffer, RefusePart, Subject};

use crate::shedding::OFFER_AGAIN_AFTER;
use crate::state::Entry;
use crate::{Event, Leadership, Manager};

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
    pub(crate) fn on_offer(&mut self, now: Time, from: NodeId, offer: PartOffer) {
        let (part, fence) = (offer.part, offer.fence);
        if self.leading_at(now).is_none() {
            let leader = self.other_leader();
            let why = match leader {
                Some(_) => RefusePart::NotLeader { leader },
                None => RefusePart::NotReady { retry_after: self.config.resend },
            };
            self.send(from, ManagerToGate::PartRefused { part, fence, why });
            return;
        }
        if self.state.is_forgotten(part) {
            return; // A late duplicate: the gate has recorded the end.
        }
        let held = self.state.parts.get(&part).map(|known| known.fence);
        if let Some(held) = held.filter(|held| fence < *held) {
            self.emit(Event::StaleFence { from, fence, held });
            return self.send(from, Message::StaleFence { subject: Subject::Job(part.job), held });
        }
        if held.is_none() && offer.is_known {
            return self.refuse_part(from, part, fence, RefusePart::Unknown);
        }
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.offered.insert(part);
        }
        if let Some(known) = self.state.parts.get(&part) {
            let held = known.fence;
            self.secrets.insert(part, offer.secrets.clone());
            if fence == held && known.gate == offer.owner {
                self.send(from, ManagerToGate::PartAccepted { part, fence });
                return;
            }
        }
        let is_new = !self.state.parts.contains_key(&part) && !self.offers.contains_key(&part);
        if is_new && self.sheds(Class::Dispatch) {
            let why = RefusePart::NotReady { retry_after: OFFER_AGAIN_AFTER };
            return self.send(from, ManagerToGate::PartRefused { part, fence, why });
        }
        let asked_at = self.offers.get(&part).and_then(|known| known.asked_at);
        let started = offer.resumes.as_ref().map(|it| {
            let elapsed = u64::try_from(it.job_time.as_millis()).unwrap_or(u64::MAX);
            WallTime(self.wall_time(now).0.saturating_sub(elapsed))
        });
        self.offers.insert(part, PendingOffer { from, offer, started, asked_at });
        self.accept_fetched_offers(now);
    }

    /// Accepts the offers whose plan and data have arrived, and fetches what the others lack.
    pub(crate) fn accept_fetched_offers(&mut self, now: Time) {
        let offers: Vec<(PartId, PendingOffer)> =
            self.offers.iter().map(|(&part, offered)| (part, offered.clone())).collect();
        for (part, PendingOffer { from, offer, started, .. }) in offers {
            if self.blobs.get(offer.plan).is_none() {
                self.blobs.fetch(now, offer.plan, from);
                continue;
            }
            let Some(plan) = self.plan(offer.plan) else {
                let message = "cannot read the plan".to_owned();
                self.refuse_part(from, part, offer.fence, RefusePart::BadPlan { message });
                continue;
            };
            let has_valid_slices = offer.slice.is_valid() && offer.rows.is_valid();
            if !has_valid_slices || offer.window < Duration::from_millis(10) {
                let message = "invalid slice or window".to_owned();
                self.refuse_part(from, part, offer.fence, RefusePart::BadPlan { message });
                continue;
            }
            let missing: Vec<BlobHash> =
                plan.blobs().into_iter().filter(|&hash| self.blobs.get(hash).is_none()).collect();
            if !missing.is_empty() {
                missing.into_iter().for_each(|hash| self.blobs.fetch(now, hash, from));
                continue;
            }
            let mut named = plan.blobs();
            named.insert(offer.plan);
            if !self.is_stored_by_majority(now, part, &named) {
                continue;
            }
            self.offers.remove(&part);
            self.secrets.insert(part, offer.secrets);
            self.propose(Entry::PartAccepted {
                part,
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
                resumes: started.zip(offer.resumes.map(|it| it.workflows)),
            });
        }
    }

    /// Whether a majority of managers, including this one, has stored these blobs. If not, asks
    /// them to.
    pub(crate) fn is_stored_by_majority(
        &mut self,
        now: Time,
        part: PartId,
        hashes: &BTreeSet<BlobHash>,
    ) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        // The blobs must not be dropped while the entry is pending.
        hashes.iter().for_each(|&hash| self.peers.keep(now, hash));
        let needed = self.peers.others_needed();
        let holders = |hash| {
            let others = leading.blob_holders.get(hash).into_iter().flatten();
            others.filter(|manager| self.peers.votes(**manager)).count()
        };
        if hashes.iter().all(|hash| holders(hash) >= needed) {
            return true;
        }
        let Some(offered) = self.offers.get_mut(&part) else { return false };
        if offered.asked_at.is_none_or(|asked| now >= asked + self.config.resend) {
            offered.asked_at = Some(now);
            let peers: Vec<NodeId> = self.peers.linked_voters().collect();
            for (&hash, peer) in
                hashes.iter().flat_map(|hash| peers.iter().map(move |p| (hash, *p)))
            {
                self.send(peer, BetweenPeers::KeepBlob { hash });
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
        let offers = self.offers.values().filter(|offered| offered.from == from);
        let offers: Vec<_> =
            offers.map(|it| (it.offer.part, it.offer.fence, it.offer.plan)).collect();
        for (part, fence, plan) in offers {
            if plan == hash || self.plan(plan).is_some_and(|plan| plan.blobs().contains(&hash)) {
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
