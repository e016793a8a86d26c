//! How gossiped records change the members, and how a node refutes those about itself.

use hyperscale_model::{Incarnation, NodeId, Time, Version};

use super::{
    Alarm, CONTACT_RARELY, Gone, JUMP_MAX, MEMBERS_MAX, Member, Membership, Phase, Presence,
    REFUTATIONS_IN, REFUTATIONS_MAX, below, can_be_reached,
};
use crate::datagram::{Belief, Identity, Record};
use crate::io::{Event, MemberState, Output, Refusal};
use crate::limit::Limit;
use crate::suspicion::Suspicion;

impl Membership {
    /// Marks a member as dead or left, by observation or gossip. No other function does that.
    pub(super) fn end(&mut self, now: Time, node: NodeId, has_left: bool) {
        let Some(member) = self.members.get(&node) else { return };
        let (incarnation, address) = (member.incarnation, member.address);
        let subject = Identity { node, incarnation, address };
        let is_reported = match member.phase {
            Phase::Gone(_) => return,
            Phase::Unconfirmed(_) => {
                self.outputs.push_back(Output::Forgotten { node });
                false
            }
            Phase::Alive if !has_left => {
                // This node missed the suspicion, but its outputs must not skip a state.
                let suspicion = Suspicion::new(now, self.bounds(), 1, node);
                self.set_phase(now, subject, Phase::Suspect(suspicion));
                true
            }
            Phase::Alive | Phase::Suspect(_) => true,
        };
        let until = now + self.config.reap_after;
        let gone = Gone { has_left, is_reported, until, contact_at: now + CONTACT_RARELY };
        self.set_phase(now, subject, Phase::Gone(gone));
    }

    /// Merges a record from another node into this node's view.
    pub(super) fn apply_record(&mut self, now: Time, record: &Record) {
        let Record { subject, belief } = *record;
        if subject.node == self.config.node {
            return self.on_own_record(now, record);
        }
        if !can_be_reached(subject.address) {
            return self.refuse(subject.node, Refusal::Address);
        }
        let Some(member) = self.members.get_mut(&subject.node) else {
            // Ignore the end of an unknown node, or records of the dead would circulate forever.
            if matches!(belief, Belief::Alive | Belief::Suspect { .. }) {
                self.add_unconfirmed(now, subject);
            }
            return;
        };
        if subject.incarnation < member.incarnation {
            return;
        }
        if subject.incarnation > member.incarnation {
            if let Err(reason) = self.check_raise(now, subject) {
                return self.refuse(subject.node, reason);
            }
            self.raise(now, subject, belief);
        }
        match belief {
            Belief::Alive => self.mention(now, subject.node),
            Belief::Suspect { accuser } => {
                self.mention(now, subject.node);
                self.suspect(now, subject.node, accuser);
            }
            Belief::Dead => self.end(now, subject.node, false),
            Belief::Left => self.end(now, subject.node, true),
        }
    }

    /// Applies a higher incarnation from gossip.
    pub(super) fn raise(&mut self, now: Time, subject: Identity, belief: Belief) {
        let Some(member) = self.members.get_mut(&subject.node) else { return };
        match member.phase {
            // It has refuted, and this node has confirmed it before, so it is alive.
            Phase::Alive | Phase::Suspect(_) => self.set_phase(now, subject, Phase::Alive),
            Phase::Unconfirmed(contact) => {
                self.set_phase(now, subject, Phase::Unconfirmed(contact));
            }
            Phase::Gone(_) => match belief {
                Belief::Alive | Belief::Suspect { .. } => self.add_unconfirmed(now, subject),
                // It returned and ended again without this node noticing.
                Belief::Dead | Belief::Left => {
                    member.incarnation = subject.incarnation;
                    member.ended = subject.incarnation;
                }
            },
        }
    }

    /// Adds a node that is known only from gossip.
    pub(super) fn add_unconfirmed(&mut self, now: Time, subject: Identity) {
        if self.members.len() >= MEMBERS_MAX {
            return self.refuse(subject.node, Refusal::TooMany);
        }
        let contact = self.new_contact(now);
        self.set_phase(now, subject, Phase::Unconfirmed(contact));
    }

    pub(super) fn mention(&mut self, now: Time, node: NodeId) {
        if let Some(Member { phase: Phase::Unconfirmed(contact), .. }) = self.members.get_mut(&node)
        {
            contact.mentioned = now;
        }
    }

    pub(super) fn on_own_record(&mut self, now: Time, record: &Record) {
        let said = record.subject.incarnation;
        let is_wrong = match record.belief {
            // An incarnation that this node has lost, for example by a restored disk.
            Belief::Alive => said > self.incarnation,
            Belief::Suspect { .. } | Belief::Dead | Belief::Left => said >= self.incarnation,
        };
        if !is_wrong || self.presence != Presence::Here {
            return;
        }
        if said.0.saturating_sub(self.incarnation.0) > JUMP_MAX {
            return self.refuse(self.config.node, Refusal::Jump);
        }
        if said > self.refute_above {
            self.refute_above = said;
            self.refute(now);
        }
    }

    pub(super) fn refute(&mut self, now: Time) {
        if self.refute_above < self.incarnation || self.presence != Presence::Here {
            return;
        }
        match self.refutations.take(now, REFUTATIONS_MAX, REFUTATIONS_IN) {
            Ok(()) => {
                self.incarnation = self.refute_above.next();
                self.outputs.push_back(Output::StoreIncarnation(self.incarnation));
                // Metadata of a dead incarnation is refused, so publish it under the new one.
                if let Some(own) = self.metadata.get_mut(&self.config.node) {
                    (own.incarnation, own.version) = (self.incarnation, Version(1));
                }
                let refuted = Event::Refuted { incarnation: self.incarnation };
                self.outputs.push_back(Output::Event(refuted));
                self.broadcast(&Record { subject: self.identity(), belief: Belief::Alive });
                self.health.worse(1);
                self.gossip(self.config.gossip_fanout);
            }
            Err(until) => {
                self.alarms.insert((until, Alarm::Refute));
                self.outputs.push_back(Output::Event(Event::RefutationDelayed { until }));
            }
        }
    }

    pub(super) fn reap(&mut self, now: Time, node: NodeId) {
        let (due, is_reported) = match self.members.get(&node).map(|member| &member.phase) {
            Some(Phase::Gone(gone)) => (gone.until, gone.is_reported),
            Some(Phase::Unconfirmed(contact)) => (contact.mentioned + self.config.reap_after, true),
            Some(Phase::Alive | Phase::Suspect(_)) => return,
            None => (now, false), // Metadata of a node that never became a member.
        };
        if due > now {
            self.alarms.insert((due, Alarm::Reap(node)));
            return;
        }
        self.members.remove(&node);
        self.metadata.remove(&node);
        self.metadata_updates.remove(node);
        if is_reported {
            self.outputs.push_back(Output::Forgotten { node });
        }
    }

    /// Changes a member's state: updates the index, sets the alarms, emits the output, and gossips
    /// the change.
    pub(super) fn set_phase(&mut self, now: Time, subject: Identity, phase: Phase) {
        let Identity { node, incarnation, address } = subject;
        let state = phase.state();
        let index = self.live.binary_search(&node);
        match (state, index) {
            (MemberState::Alive | MemberState::Suspect, Err(index)) => {
                self.live.insert(index, node);
                let turn = below(&mut self.random, self.probe_order.len() + 1);
                self.probe_order.insert(turn, node);
            }
            (MemberState::Unconfirmed | MemberState::Dead | MemberState::Left, Ok(index)) => {
                self.live.remove(index);
            }
            _ => {}
        }
        let (belief, is_reported) = match &phase {
            Phase::Unconfirmed(contact) => {
                self.alarms.insert((contact.next_at.max(now), Alarm::ContactMember(node)));
                let warn_at = contact.since + self.config.warn_after;
                self.alarms.insert((warn_at.max(now), Alarm::WarnMember(node)));
                let reap_at = contact.mentioned + self.config.reap_after;
                self.alarms.insert((reap_at.max(now), Alarm::Reap(node)));
                (Belief::Alive, true)
            }
            Phase::Alive => (Belief::Alive, true),
            Phase::Suspect(suspicion) => {
                self.alarms.insert((suspicion.deadline(), Alarm::SuspicionEnds(node)));
                (Belief::Suspect { accuser: suspicion.accuser() }, true)
            }
            Phase::Gone(gone) => {
                self.alarms.insert((gone.until, Alarm::Reap(node)));
                self.alarms.insert((gone.contact_at, Alarm::ContactMember(node)));
                let belief = if gone.has_left { Belief::Left } else { Belief::Dead };
                (belief, gone.is_reported)
            }
        };
        let member = self.members.entry(node).or_insert_with(|| Member {
            incarnation: Incarnation::NONE,
            address,
            phase: Phase::Alive,
            held_version: None,
            ended: Incarnation::NONE,
            moves: Limit::default(),
            next_stale_notice: now,
        });
        // It was already gossiped as alive while it was unconfirmed.
        let is_confirmed = incarnation == member.incarnation && state == MemberState::Alive;
        member.incarnation = incarnation;
        member.address = address;
        member.phase = phase;
        if matches!(state, MemberState::Dead | MemberState::Left) {
            member.ended = incarnation;
        }
        if is_reported {
            self.outputs.push_back(Output::Member { node, incarnation, state });
        }
        if !is_confirmed {
            self.broadcast(&Record { subject, belief });
        }
    }
}
