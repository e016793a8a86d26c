//! The cores of a datacenter during one review: which are free, and who holds the others.
//!
//! Whatever a review gives away is taken from the pool at once, so that its later decisions see it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{AttemptId, ClientId, NodeId, PartId};

use crate::placement::{Candidate, Seat, take};
use crate::state::Placement;

/// Small jobs share a core up to these thousandths of it, by their estimates and by what is measured.
pub(crate) const SHARED_MAX: u32 = 500;

/// An attempt on a seat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) attempt: AttemptId,
    pub(crate) client: Option<ClientId>,
    /// As in its placement.
    pub(crate) portion: Option<u32>,
    /// Set if its job is paused, and it would end for another job.
    pub(crate) is_idle: bool,
}

/// A seat with its attempts.
#[derive(Debug, Clone)]
pub(crate) struct Taken {
    pub(crate) seat: Seat,
    pub(crate) holders: Vec<Holder>,
    /// Set if its worker takes another job on it, and it is not measured to be busy.
    pub(crate) is_calm: bool,
}

impl Taken {
    pub(crate) fn is_idle(&self) -> bool {
        self.holders.iter().all(|holder| holder.is_idle)
    }

    fn has_part(&self, part: PartId) -> bool {
        self.holders.iter().any(|holder| holder.attempt.shard.part_id() == part)
    }

    pub(crate) fn has_client(&self, client: Option<&ClientId>) -> bool {
        self.holders.iter().any(|holder| holder.client.as_ref() == client)
    }

    /// The portions of its attempts that are not paused; `None` if it is not for sharing.
    fn portions(&self) -> Option<u32> {
        let portion =
            |holder: &Holder| holder.portion.map(|it| if holder.is_idle { 0 } else { it });
        self.holders.iter().map(portion).sum()
    }
}

/// A part that wants cores, with its limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claimant<'a> {
    pub(crate) part: PartId,
    pub(crate) client: Option<&'a ClientId>,
    /// Of its job.
    pub(crate) cores_max: Option<u32>,
    pub(crate) workers_max: Option<u32>,
    /// Of its client.
    pub(crate) allowance: Option<u32>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Pool {
    /// Sorted by worker.
    pub(crate) candidates: Vec<Candidate>,
    pub(crate) seats: BTreeMap<AttemptId, Taken>,
}

impl Pool {
    pub(crate) fn free(&self) -> u32 {
        self.candidates.iter().map(|candidate| candidate.free).sum()
    }

    pub(crate) fn cores_where(&self, counts: impl Fn(&Taken) -> bool) -> u32 {
        self.seats.values().filter(|taken| counts(taken)).map(|taken| taken.seat.cores).sum()
    }

    pub(crate) fn is_candidate(&self, seat: &Seat) -> bool {
        let found = self.candidates.binary_search_by_key(&seat.worker, |it| it.worker);
        found.is_ok_and(|at| self.candidates[at].incarnation == seat.incarnation)
    }

    /// The seats of a part on workers that take new load.
    pub(crate) fn seats_of(&self, part: PartId) -> impl Iterator<Item = &Taken> {
        self.seats.values().filter(move |it| it.has_part(part) && self.is_candidate(&it.seat))
    }

    pub(crate) fn workers_of(&self, part: PartId) -> BTreeSet<NodeId> {
        self.seats_of(part).map(|taken| taken.seat.worker).collect()
    }

    /// Further cores that its client may hold.
    pub(crate) fn allowance(&self, claimant: Claimant<'_>) -> u32 {
        let held = || self.cores_where(|taken| taken.has_client(claimant.client));
        claimant.allowance.map_or(u32::MAX, |max| max.saturating_sub(held()))
    }

    /// Further cores that its job and its client may hold.
    pub(crate) fn room(&self, claimant: Claimant<'_>) -> u32 {
        let held = || self.cores_where(|taken| taken.has_part(claimant.part));
        let of_job = claimant.cores_max.map_or(u32::MAX, |max| max.saturating_sub(held()));
        of_job.min(self.allowance(claimant))
    }

    /// Up to so many free cores, on no more workers than the job allows and, with such a limit, on each
    /// of the further ones. Takes nothing yet.
    pub(crate) fn offer(&self, claimant: Claimant<'_>, cores: u32) -> Vec<Candidate> {
        let mut free: Vec<Candidate> =
            self.candidates.iter().filter(|it| it.free > 0).copied().collect();
        let Some(workers) = claimant.workers_max else { return take(cores, &mut free, 0) };
        let own = self.workers_of(claimant.part);
        let further = usize::try_from(workers).unwrap_or(usize::MAX).saturating_sub(own.len());
        let (mut known, mut others): (Vec<_>, Vec<_>) =
            free.into_iter().partition(|it| own.contains(&it.worker));
        others.sort_by_key(|it| (it.fitness, Reverse(it.free), it.worker));
        others.truncate(further);
        known.extend(others);
        known.sort_by_key(|it| it.worker);
        take(cores, &mut known, 1)
    }

    /// A shared core with room for a portion: one of its own part, else of its client, else the emptiest.
    pub(crate) fn shared_seat(&self, claimant: Claimant<'_>, portion: u32) -> Option<Seat> {
        let may_add = self.allowance(claimant) > 0;
        let open = self.seats.values().filter(|it| it.is_calm && self.is_candidate(&it.seat));
        let ranked = open.filter_map(|taken| {
            let used = taken.portions().filter(|used| used + portion <= SHARED_MAX)?;
            let is_own = taken.has_client(claimant.client);
            let rank = (!taken.has_part(claimant.part), !is_own, used, taken.seat.id);
            (is_own || may_add).then_some((rank, taken.seat))
        });
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, seat)| seat)
    }

    /// Lets no further job onto the emptiest shared core, so that it comes free for one that needs all of it.
    pub(crate) fn close_shared_seat(&mut self) {
        let open = self.seats.values().filter(|it| it.is_calm && self.is_candidate(&it.seat));
        let emptiest = open.filter_map(|it| Some((it.portions()?, it.seat.id))).min();
        if let Some(taken) = emptiest.and_then(|(_, id)| self.seats.get_mut(&id)) {
            taken.is_calm = false;
        }
    }

    /// A placement beside its own part. Where other jobs run too, it must count for something.
    pub(crate) fn counted(&self, part: PartId, placement: Placement) -> Placement {
        let mut holders =
            placement.beside.iter().filter_map(|it| self.seats.get(it)).flat_map(|it| &it.holders);
        let has_others = holders.any(|holder| holder.attempt.shard.part_id() != part);
        Placement { portion: placement.portion.or(has_others.then_some(SHARED_MAX)), ..placement }
    }

    /// Notes that an attempt is about to be placed.
    pub(crate) fn give(&mut self, claimant: Claimant<'_>, attempt: AttemptId, to: &Placement) {
        let Placement { worker, incarnation, cores, portion, .. } = *to;
        if to.beside.is_none()
            && let Ok(at) = self.candidates.binary_search_by_key(&worker, |it| it.worker)
        {
            self.candidates[at].free = self.candidates[at].free.saturating_sub(cores);
        }
        let client = claimant.client.cloned();
        let id = to.beside.unwrap_or(attempt);
        let seat = Seat { id, worker, incarnation, cores, attempts: 0 };
        self.hold(seat, Holder { attempt, client, portion, is_idle: false }, true);
    }

    pub(crate) fn hold(&mut self, seat: Seat, holder: Holder, is_calm: bool) {
        let new = || Taken { seat, holders: Vec::new(), is_calm: true };
        let taken = self.seats.entry(seat.id).or_insert_with(new);
        taken.seat.attempts += 1;
        taken.is_calm &= is_calm;
        taken.holders.push(holder);
    }
}
