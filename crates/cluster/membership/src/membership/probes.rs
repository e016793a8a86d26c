//! Failure detection: probes, suspicions, and allowances for a node that is slow itself.

use std::time::Duration;

use hyperscale_model::{NodeId, Time};

use super::{
    Alarm, LATE, Member, Membership, PROBES_MAX, Phase, Presence, Probe, REJOIN_FANOUT, Reason,
    Stage, below, record_of,
};
use crate::datagram::{Belief, Identity, Kind, Record};
use crate::io::{Event, Output};
use crate::suspicion::Suspicion;

impl Membership {
    /// After a pause of this node, its timeouts prove nothing: its probes are dropped, and suspects
    /// get the time back, since their refutations may be waiting unread.
    pub(super) fn note_lateness(&mut self, now: Time) {
        let late = self.next_deadline().map_or(Duration::ZERO, |due| now.since(due));
        if late < LATE {
            return;
        }
        self.health.worse(2);
        self.outputs.push_back(Output::Event(Event::Late { by: late }));
        let dropped = std::mem::take(&mut self.probes);
        self.postpone_suspicions(now, late);
        self.on_tick(now);
        for probe in dropped.into_values().filter(|probe| probe.reason == Reason::LinkClosed) {
            self.probe(now, probe.target, Reason::LinkClosed);
        }
    }

    /// If nothing at all arrived for a while, this node was the isolated one, and missed
    /// refutations.
    pub(super) fn note_silence(&mut self, now: Time) {
        if self.is_isolated(now) {
            self.health.worse(1);
            self.postpone_suspicions(now, now.since(self.last_received));
            // Its own refutations may have been lost too, and the others' timeouts are running.
            if self.presence == Presence::Here {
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
        suspects.iter().for_each(|record| self.broadcast(record));
    }

    pub(super) fn on_probe_period(&mut self, now: Time) {
        let period = self.health.stretch(self.config.probe_period);
        self.alarms.insert((now + period, Alarm::ProbePeriod));
        self.relays.retain(|_, relay| relay.until > now);
        if let Some(target) = self.next_probe_target() {
            self.probe(now, target, Reason::Turn);
        }
    }

    /// The next probe target. Each round is shuffled, so that every member is probed within two
    /// rounds.
    pub(super) fn next_probe_target(&mut self) -> Option<NodeId> {
        for _ in 0..2 {
            while let Some(node) = self.probe_order.pop() {
                if self.live.binary_search(&node).is_ok() {
                    return Some(node);
                }
            }
            self.probe_order.clone_from(&self.live);
            for index in (1..self.probe_order.len()).rev() {
                self.probe_order.swap(index, below(&mut self.random, index + 1));
            }
        }
        None
    }

    pub(super) fn probe(&mut self, now: Time, target: NodeId, reason: Reason) {
        let Some(address) = self.live_address(target) else { return };
        let Some(incarnation) = self.members.get(&target).map(|member| member.incarnation) else {
            return;
        };
        let runs = |probe: &Probe| (probe.target, probe.reason) == (target, reason);
        if self.probes.values().any(runs) {
            return;
        }
        if self.probes.len() >= PROBES_MAX {
            self.probe_order.push(target);
            return;
        }
        let number = self.take_number();
        let stage = Stage::Direct;
        self.probes.insert(number, Probe { target, incarnation, reason, stage });
        let timeout = self.health.stretch(self.config.probe_timeout);
        self.alarms.insert((now + timeout, Alarm::ProbeStage(number)));
        self.send(Kind::Ping { number }, address, Some(target));
    }

    pub(super) fn on_probe_stage(&mut self, now: Time, number: u64) {
        let Some(probe) = self.probes.get_mut(&number) else { return };
        match probe.stage {
            Stage::Direct => {
                probe.stage = Stage::Indirect;
                let target = probe.target;
                // An indirect probe has twice as many hops.
                let timeout = self.health.stretch(self.config.probe_timeout * 2);
                self.alarms.insert((now + timeout, Alarm::ProbeStage(number)));
                self.probe_indirectly(number, target);
            }
            Stage::Indirect => {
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
        for helper in self.some_live(self.config.indirect_probes, Some(target)) {
            if let Some(address) = self.live_address(helper) {
                self.send(Kind::PingRequest { number, target }, address, Some(helper));
            }
        }
    }

    pub(super) fn on_probe_failed(&mut self, now: Time, probe: &Probe) {
        let is_same_incarnation = self
            .members
            .get(&probe.target)
            .is_some_and(|member| member.incarnation == probe.incarnation);
        if is_same_incarnation {
            self.suspect(now, probe.target, self.config.node);
            let member = self.members.get_mut(&probe.target);
            if let (Reason::LinkClosed, Some(member)) = (probe.reason, member)
                && let Phase::Suspect(suspicion) = &mut member.phase
            {
                suspicion.close_link();
                let ends = suspicion.deadline().max(now);
                self.alarms.insert((ends, Alarm::SuspicionEnds(probe.target)));
            }
        }
        self.health.worse(1);
    }

    /// Records that `accuser`, possibly this node, got no response from a member's current
    /// incarnation.
    pub(super) fn suspect(&mut self, now: Time, node: NodeId, accuser: NodeId) {
        let bounds = self.bounds();
        let member_count = u32::try_from(self.live.len() + 1).unwrap_or(u32::MAX);
        let Some(member) = self.members.get_mut(&node) else { return };
        let (incarnation, address) = (member.incarnation, member.address);
        let subject = Identity { node, incarnation, address };
        match &mut member.phase {
            Phase::Alive => {
                let suspicion = Suspicion::new(now, bounds, member_count, accuser);
                self.set_phase(now, subject, Phase::Suspect(suspicion));
            }
            Phase::Suspect(suspicion) => {
                if suspicion.confirm(accuser) {
                    self.alarms.insert((suspicion.deadline().max(now), Alarm::SuspicionEnds(node)));
                    self.broadcast(&Record { subject, belief: Belief::Suspect { accuser } });
                }
            }
            Phase::Unconfirmed(_) | Phase::Gone(_) => {}
        }
    }

    pub(super) fn on_suspicion_ends(&mut self, now: Time, node: NodeId) {
        let is_isolated = self.is_isolated(now);
        let Some(Member { phase: Phase::Suspect(suspicion), .. }) = self.members.get(&node) else {
            return;
        };
        let due = if is_isolated { suspicion.deadline_isolated() } else { suspicion.deadline() };
        if due > now {
            self.alarms.insert((due, Alarm::SuspicionEnds(node)));
        } else {
            self.end(now, node, false);
        }
    }
}
