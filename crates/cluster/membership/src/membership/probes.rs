//! Failure detection: probes, suspicions, and allowances for a node that is slow itself.
//!
//! ```text
//! direct ping ── timeout ──► pings through other members ── timeout ──► the target is suspect
//! ```
//!
//! An acknowledgment ends a probe in either stage. All timeouts grow while this node's local health
//! is poor, because the fault may then be its own.

use std::time::Duration;

use hyperscale_model::{NodeId, Time};

use super::{
    Alarm, Departure, Member, Membership, PAUSE_THRESHOLD, PROBES_MAX, Phase, Presence, Probe,
    ProbeReason, ProbeStage, REJOIN_FANOUT, random_index, record_of,
};
use crate::datagram::{Belief, Kind, Record};
use crate::io::{Event, Output};
use crate::suspicion::Suspicion;

impl Membership {
    /// After a pause of this node, its timeouts prove nothing: its probes are dropped, and suspects
    /// get the time back, since their refutations may be waiting unread.
    pub(super) fn recover_from_pause(&mut self, now: Time) {
        let late = self.next_deadline().map_or(Duration::ZERO, |due| now.since(due));
        if late < PAUSE_THRESHOLD {
            return;
        }

        self.health.worsen(2);
        self.outputs.push_back(Output::Event(Event::Late { by: late }));

        let dropped = std::mem::take(&mut self.probes);
        self.postpone_suspicions(now, late);
        self.on_tick(now);

        // Periodic probes recur anyway, but a closed link is reported only once.
        for probe in dropped.into_values().filter(|probe| probe.reason == ProbeReason::LinkClosed) {
            self.probe(now, probe.target, ProbeReason::LinkClosed);
        }
    }

    /// Records that a datagram has arrived. If it is the first for a while, this node was isolated,
    /// and may have missed the refutations of its suspects.
    pub(super) fn record_arrival(&mut self, now: Time) {
        if self.is_isolated(now) {
            self.health.worsen(1);
            self.postpone_suspicions(now, now.since(self.last_received));
            // Its own refutations may have been lost too, and the others' timeouts are running.
            if self.presence == Presence::Active {
                self.broadcast(&Record { subject: self.identity(), belief: Belief::Alive });
                self.gossip(REJOIN_FANOUT);
            }
        }
        self.last_received = now;
    }

    /// A connected node gets a response to its own probe in each period; one may be lost.
    pub(super) fn is_isolated(&self, now: Time) -> bool {
        now.since(self.last_received) > self.config.probe_period * 2
    }

    /// Gives all suspects back the time that this node has `lost` by a pause or by isolation.
    pub(super) fn postpone_suspicions(&mut self, now: Time, lost: Duration) {
        let mut suspects = Vec::new();
        for node in &self.live {
            if let Some(member) = self.members.get_mut(node)
                && let Phase::Suspect(suspicion) = &mut member.phase
            {
                suspicion.postpone(now, lost);
                self.alarms.insert((suspicion.deadline(), Alarm::SuspicionEnds(*node)));
                suspects.extend(record_of(*node, member));
            }
        }

        // The gossip about these suspicions may have been lost meanwhile.
        for record in &suspects {
            self.broadcast(record);
        }
    }

    pub(super) fn on_probe_period(&mut self, now: Time) {
        let period = self.health.stretch(self.config.probe_period);
        self.alarms.insert((now + period, Alarm::ProbePeriod));
        self.relays.retain(|_, relay| relay.until > now);
        if let Some(target) = self.next_probe_target() {
            self.probe(now, target, ProbeReason::Periodic);
        }
    }

    /// The next probe target. Each round is shuffled, so that every member is probed within two
    /// rounds.
    pub(super) fn next_probe_target(&mut self) -> Option<NodeId> {
        // The first pass finishes the current round, and the second one starts a new round.
        for _ in 0..2 {
            while let Some(node) = self.probe_order.pop() {
                if self.live.binary_search(&node).is_ok() {
                    return Some(node);
                }
            }
            self.shuffle_probe_order();
        }
        None
    }

    /// Starts a new round with all live members, in the order of a Fisher-Yates shuffle.
    fn shuffle_probe_order(&mut self) {
        self.probe_order.clone_from(&self.live);
        for index in (1..self.probe_order.len()).rev() {
            self.probe_order.swap(index, random_index(&mut self.random, index + 1));
        }
    }

    /// Pings a live member directly, unless a probe for the same reason is in progress.
    pub(super) fn probe(&mut self, now: Time, target: NodeId, reason: ProbeReason) {
        let Some(address) = self.live_address(target) else { return };
        let Some(&Member { incarnation, .. }) = self.members.get(&target) else { return };

        if self.probes.values().any(|probe| probe.target == target && probe.reason == reason) {
            return;
        }
        if self.probes.len() >= PROBES_MAX {
            // Make it the target of the next periodic probe instead.
            self.probe_order.push(target);
            return;
        }

        let number = self.next_ping_number();
        self.probes
            .insert(number, Probe { target, incarnation, reason, stage: ProbeStage::Direct });
        let timeout = self.health.stretch(self.config.probe_timeout);
        self.alarms.insert((now + timeout, Alarm::ProbeTimeout(number)));
        self.send(Kind::Ping { number }, address, Some(target));
    }

    /// Escalates a probe whose current stage has timed out.
    pub(super) fn on_probe_timeout(&mut self, now: Time, number: u64) {
        let Some(probe) = self.probes.get_mut(&number) else { return };
        match probe.stage {
            ProbeStage::Direct => {
                probe.stage = ProbeStage::Indirect;
                let target = probe.target;
                // An indirect probe has twice as many hops.
                let timeout = self.health.stretch(self.config.probe_timeout * 2);
                self.alarms.insert((now + timeout, Alarm::ProbeTimeout(number)));
                self.probe_indirectly(number, target);
            }
            ProbeStage::Indirect => {
                if let Some(probe) = self.probes.remove(&number) {
                    self.on_probe_failed(now, &probe);
                }
            }
        }
    }

    pub(super) fn probe_indirectly(&mut self, number: u64, target: NodeId) {
        // A small cluster may have no other member to ask, so retry the direct probe too.
        if let Some(address) = self.live_address(target) {
            self.send(Kind::Ping { number }, address, Some(target));
        }

        for helper in self.random_live_members(self.config.indirect_probes, Some(target)) {
            if let Some(address) = self.live_address(helper) {
                self.send(Kind::PingRequest { number, target }, address, Some(helper));
            }
        }
    }

    /// Suspects the target, unless it has shown a higher incarnation since the probe began.
    pub(super) fn on_probe_failed(&mut self, now: Time, probe: &Probe) {
        let is_same_incarnation = self
            .members
            .get(&probe.target)
            .is_some_and(|member| member.incarnation == probe.incarnation);
        if is_same_incarnation {
            self.suspect(now, probe.target, self.config.node);

            // A closed link is a second sign of failure, which shortens the suspicion.
            if probe.reason == ProbeReason::LinkClosed
                && let Some(member) = self.members.get_mut(&probe.target)
                && let Phase::Suspect(suspicion) = &mut member.phase
            {
                suspicion.close_link();
                let ends = suspicion.deadline().max(now);
                self.alarms.insert((ends, Alarm::SuspicionEnds(probe.target)));
            }
        }

        self.health.worsen(1);
    }

    /// Records that `accuser`, possibly this node, got no response from a member's current
    /// incarnation.
    pub(super) fn suspect(&mut self, now: Time, node: NodeId, accuser: NodeId) {
        let bounds = self.suspicion_bounds();
        let member_count = u32::try_from(self.live.len() + 1).unwrap_or(u32::MAX);
        let Some(member) = self.members.get_mut(&node) else { return };
        let subject = member.identity(node);

        match &mut member.phase {
            Phase::Alive => {
                let suspicion = Suspicion::new(now, bounds, member_count, accuser);
                self.set_phase(now, subject, Phase::Suspect(suspicion));
            }
            Phase::Suspect(suspicion) => {
                // Each new accuser can shorten the timeout, here and on the other members.
                if suspicion.confirm(accuser) {
                    self.alarms.insert((suspicion.deadline().max(now), Alarm::SuspicionEnds(node)));
                    self.broadcast(&Record { subject, belief: Belief::Suspect { accuser } });
                }
            }
            Phase::Unconfirmed(_) | Phase::Gone(_) => {}
        }
    }

    /// Declares a suspect dead, unless its deadline has moved since the alarm was set.
    pub(super) fn on_suspicion_ends(&mut self, now: Time, node: NodeId) {
        let is_isolated = self.is_isolated(now);
        let Some(Member { phase: Phase::Suspect(suspicion), .. }) = self.members.get(&node) else {
            return;
        };

        let due = if is_isolated { suspicion.deadline_isolated() } else { suspicion.deadline() };
        if due > now {
            self.alarms.insert((due, Alarm::SuspicionEnds(node)));
        } else {
            self.mark_gone(now, node, Departure::Died);
        }
    }
}
