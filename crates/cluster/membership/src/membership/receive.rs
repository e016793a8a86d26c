//! Datagrams that arrive, and which senders are admitted.
//!
//! An *incarnation* is a counter that a node raises when it starts, and to *refute* a claim that it
//! is suspect or dead. A member is *unconfirmed* while it is known only from gossip, and *gone*
//! once it has died or left. A *record* is a gossiped claim about a member's state.

use hyperscale_model::{NodeId, Time};

use super::{
    INCARNATION_JUMP_MAX, MEMBERS_MAX, MOVES_MAX, MOVES_WINDOW, Membership, Phase, Probe,
    ProbeStage, RELAYS_MAX, Relay, STALE_NOTICE_INTERVAL, can_be_reached,
};
use crate::datagram::{Belief, Datagram, Identity, Kind, Record, Writer};
use crate::io::{MemberState, Output, Refusal};

impl Membership {
    /// Handles a datagram from the authenticated node `from`: checks its sender, merges the gossip
    /// that it carries, and then responds to it.
    pub(super) fn on_datagram(&mut self, now: Time, from: NodeId, bytes: &[u8]) {
        let datagram = match Datagram::decode(bytes) {
            Ok(datagram) if datagram.sender.node == from => datagram,
            Ok(_) | Err(_) => return self.refuse(from, Refusal::Unreadable),
        };

        let sender = datagram.sender;
        if sender.node == self.config.node {
            self.on_own_datagram(&datagram);
            return;
        }
        if let Err(reason) = self.admit(now, sender) {
            self.on_refused_datagram(now, &datagram, reason);
            return;
        }

        // If this ends a time of isolation, the suspects of this node get more time to refute.
        self.record_arrival(now);
        if let Some(member) = self.members.get_mut(&sender.node) {
            // This is the sender's version of our metadata. Probes resend the metadata if it is
            // old.
            member.held_version = datagram.held;
        }
        for record in &datagram.records {
            self.apply_record(now, record);
        }
        for (node, update) in datagram.metadata {
            self.apply_metadata(now, node, update);
        }

        self.on_message(now, sender, datagram.kind);
    }

    fn on_refused_datagram(&mut self, now: Time, datagram: &Datagram, reason: Refusal) {
        self.refuse(datagram.sender.node, reason);
        self.notify_stale_sender(now, datagram.sender);

        // After a partition, each side considers the other dead. Records about this node must
        // be accepted even from the dead, or neither side would ever raise its incarnation.
        let own_death = datagram.records.iter().find(|record| {
            record.subject.node == self.config.node && record.belief == Belief::Dead
        });
        if let Some(record) = own_death {
            self.on_own_record(now, record);
        }
    }

    fn on_message(&mut self, now: Time, sender: Identity, kind: Kind) {
        match kind {
            Kind::Join { to } => self.welcome(sender, to),
            Kind::Welcome { to } => {
                if let Some(peer) = self.peers.get_mut(&to) {
                    peer.node = Some(sender.node);
                }
            }
            Kind::Ping { number } => self.send_to(sender, Kind::Ack { number }),
            Kind::Ack { number } => self.on_ack(sender.node, number),
            Kind::PingRequest { number, target } => {
                self.on_ping_request(now, sender, number, target);
            }
            Kind::IndirectAck { number } => drop(self.probes.remove(&number)),
            Kind::Gossip => {}
        }
    }

    /// Handles a datagram with this node's own ID. Either a configured address leads back to this
    /// node, and is dropped, or another node uses the same ID.
    pub(super) fn on_own_datagram(&mut self, datagram: &Datagram) {
        match datagram.kind {
            Kind::Join { to } if datagram.sender.address == self.config.address => {
                self.peers.remove(&to);
            }
            _ => self.refuse(datagram.sender.node, Refusal::OwnId),
        }
    }

    /// Decides whether to accept a sender's datagram. An accepted sender is alive, unless it is
    /// suspect and has not refuted that yet.
    pub(super) fn admit(&mut self, now: Time, sender: Identity) -> Result<(), Refusal> {
        if !can_be_reached(sender.address) {
            return Err(Refusal::Address);
        }

        let Some(member) = self.members.get(&sender.node) else {
            if self.members.len() >= MEMBERS_MAX {
                return Err(Refusal::TooMany);
            }
            self.set_phase(now, sender, Phase::Alive);
            return Ok(());
        };

        // A higher incarnation has restarted or refuted, which overrides any earlier state.
        if sender.incarnation > member.incarnation {
            self.check_higher_incarnation(now, sender)?;
            self.set_phase(now, sender, Phase::Alive);
            return Ok(());
        }

        match member.phase {
            Phase::Gone(_) => Err(Refusal::DeadIncarnation),
            _ if sender.incarnation < member.incarnation => Err(Refusal::OldIncarnation),
            Phase::Unconfirmed(_) => {
                self.set_phase(now, sender, Phase::Alive);
                Ok(())
            }
            // Two processes share an ID and an incarnation, as with a copied data directory.
            _ if sender.address != member.address => Err(Refusal::Address),
            Phase::Alive | Phase::Suspect(_) => Ok(()),
        }
    }

    /// Checks that a higher incarnation is plausible, and that the address does not change too
    /// often.
    pub(super) fn check_higher_incarnation(
        &mut self,
        now: Time,
        subject: Identity,
    ) -> Result<(), Refusal> {
        let Some(member) = self.members.get_mut(&subject.node) else { return Ok(()) };
        if subject.incarnation.0.saturating_sub(member.incarnation.0) > INCARNATION_JUMP_MAX {
            return Err(Refusal::Jump);
        }
        if subject.address != member.address {
            let moved = member.moves.take(now, MOVES_MAX, MOVES_WINDOW);
            moved.map_err(|_until| Refusal::TooManyMoves)?;
        }
        Ok(())
    }

    /// Notifies a node that it uses a dead or replaced incarnation, so that it can raise it.
    pub(super) fn notify_stale_sender(&mut self, now: Time, sender: Identity) {
        let Some(member) = self.members.get_mut(&sender.node) else { return };
        let belief = match member.phase.state() {
            MemberState::Left => return,
            MemberState::Dead => Belief::Dead,
            MemberState::Unconfirmed | MemberState::Alive | MemberState::Suspect => Belief::Alive,
        };

        let is_old = sender.incarnation < member.incarnation || belief == Belief::Dead;
        if is_old && member.next_stale_notice <= now && can_be_reached(sender.address) {
            member.next_stale_notice = now + STALE_NOTICE_INTERVAL;
            let subject = Identity { incarnation: member.incarnation, ..sender };
            let mut writer = Writer::new(Kind::Gossip, self.identity(), None);
            writer.record(&Record { subject, belief });
            self.outputs.push_back(Output::Datagram { to: sender.address, bytes: writer.finish() });
        }
    }

    /// Completes a probe of this node, or forwards the acknowledgment of a relayed probe.
    pub(super) fn on_ack(&mut self, from: NodeId, number: u64) {
        if self.probes.get(&number).is_some_and(|probe| probe.target == from) {
            if let Some(Probe { stage: ProbeStage::Direct, .. }) = self.probes.remove(&number) {
                self.health.improve();
            }
        } else if self.relays.get(&number).is_some_and(|relay| relay.target == from)
            && let Some(relay) = self.relays.remove(&number)
        {
            self.send_to(relay.requester, Kind::IndirectAck { number: relay.number });
        }
    }

    /// Pings `target` for a member that got no direct response from it.
    pub(super) fn on_ping_request(
        &mut self,
        now: Time,
        requester: Identity,
        number: u64,
        target: NodeId,
    ) {
        let Some(address) = self.live_address(target) else { return };
        if self.relays.len() >= RELAYS_MAX {
            return; // As if the request had been lost.
        }

        // Poor local health stretches the requester's timeouts by up to three times.
        let until = now + self.config.probe_period * 3;
        let own_number = self.next_ping_number();
        self.relays.insert(own_number, Relay { requester, number, target, until });
        self.send(Kind::Ping { number: own_number }, address, Some(target));
    }
}
