//! How gossiped records change the members, and how a node refutes those about itself.
//!
//! Records are ordered by *incarnation*, a counter that only the node itself raises. A higher
//! incarnation replaces everything that is known about a lower one. Within one incarnation, the
//! state only moves from alive to suspect to gone, so a node refutes a claim by raising it.
//!
//! A *record* is a gossiped claim (the belief) about a member (the subject). A member is
//! *unconfirmed* while it is known only from gossip. A gone member is remembered, so that its
//! messages can be refused, until it is *reaped*.

use hyperscale_model::{Incarnation, NodeId, Time, Version};

use super::{
    Alarm, Departure, Gone, INCARNATION_JUMP_MAX, MEMBERS_MAX, Member, Membership, Phase, Presence,
    RARE_CONTACT_INTERVAL, REFUTATIONS_MAX, REFUTATIONS_WINDOW, can_be_reached, random_index,
};
use crate::datagram::{Belief, Identity, Record};
use crate::io::{Event, MemberState, Output, Refusal};
use crate::limit::RateLimiter;
use crate::suspicion::Suspicion;

impl Membership {
    /// Marks a member as dead or left, by observation or gossip. No other function does that.
    pub(super) fn mark_gone(&mut self, now: Time, node: NodeId, departure: Departure) {
        let Some(member) = self.members.get(&node) else { return };
        let subject = member.identity(node);

        let is_reported = match member.phase {
            Phase::Gone(_) => return,
            Phase::Unconfirmed(_) => {
                // The driver never saw this member alive, so it must not react to a death.
                self.outputs.push_back(Output::Forgotten { node });
                false
            }
            Phase::Alive if departure == Departure::Died => {
                // This node missed the suspicion, but its outputs must not skip a state. The
                // cluster size of 1 and the accuser are placeholders, because the phase and its
                // gossip are replaced below.
                let suspicion = Suspicion::new(now, self.suspicion_bounds(), 1, node);
                self.set_phase(now, subject, Phase::Suspect(suspicion));
                true
            }
            Phase::Alive | Phase::Suspect(_) => true,
        };

        let gone = Gone {
            departure,
            is_reported,
            reap_at: now + self.config.reap_after,
            // A dead member is still pinged occasionally, in case it was only partitioned.
            contact_at: now + RARE_CONTACT_INTERVAL,
        };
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
            // The check refuses an implausible jump, and an address that changes too often.
            if let Err(reason) = self.check_higher_incarnation(now, subject) {
                return self.refuse(subject.node, reason);
            }
            self.apply_higher_incarnation(now, subject, belief);
        }

        // The record now refers to the member's current incarnation.
        match belief {
            Belief::Alive => self.record_mention(now, subject.node),
            Belief::Suspect { accuser } => {
                self.record_mention(now, subject.node);
                // This starts a suspicion of an alive member, or adds the accuser to a running one.
                self.suspect(now, subject.node, accuser);
            }
            Belief::Dead => self.mark_gone(now, subject.node, Departure::Died),
            Belief::Left => self.mark_gone(now, subject.node, Departure::Left),
        }
    }

    /// Applies a higher incarnation from gossip.
    pub(super) fn apply_higher_incarnation(
        &mut self,
        now: Time,
        subject: Identity,
        belief: Belief,
    ) {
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

    /// Postpones the reaping of an unconfirmed member, because others still gossip about it.
    pub(super) fn record_mention(&mut self, now: Time, node: NodeId) {
        if let Some(Member { phase: Phase::Unconfirmed(contact), .. }) = self.members.get_mut(&node)
        {
            contact.mentioned_at = now;
        }
    }

    /// Refutes a record about this node if other members would believe it, and it is wrong.
    pub(super) fn on_own_record(&mut self, now: Time, record: &Record) {
        let claimed = record.subject.incarnation;
        let is_wrong = match record.belief {
            // An incarnation that this node has lost, for example by a restored disk.
            Belief::Alive => claimed > self.incarnation,
            Belief::Suspect { .. } | Belief::Dead | Belief::Left => claimed >= self.incarnation,
        };
        if !is_wrong || self.presence != Presence::Active {
            return;
        }

        if claimed.0.saturating_sub(self.incarnation.0) > INCARNATION_JUMP_MAX {
            return self.refuse(self.config.node, Refusal::Jump);
        }
        if claimed > self.refute_above {
            self.refute_above = claimed;
            self.refute(now);
        }
    }

    /// Raises this node's incarnation above `refute_above`, and announces that the node is alive.
    /// At the rate limit, it sets an alarm to do that later.
    pub(super) fn refute(&mut self, now: Time) {
        if self.refute_above < self.incarnation || self.presence != Presence::Active {
            return;
        }
        if let Err(until) = self.refutations.take(now, REFUTATIONS_MAX, REFUTATIONS_WINDOW) {
            self.alarms.insert((until, Alarm::Refute));
            self.outputs.push_back(Output::Event(Event::RefutationDelayed { until }));
            return;
        }

        // The incarnation is stored before any datagram uses it, so a restart cannot reuse it.
        self.incarnation = self.refute_above.next();
        self.outputs.push_back(Output::StoreIncarnation(self.incarnation));

        // Metadata of a dead incarnation is refused, so publish it under the new one.
        if let Some(own) = self.metadata.get_mut(&self.config.node) {
            own.incarnation = self.incarnation;
            own.version = Version(1);
        }

        self.outputs.push_back(Output::Event(Event::Refuted { incarnation: self.incarnation }));
        self.broadcast(&Record { subject: self.identity(), belief: Belief::Alive });
        self.health.worsen(1);
        self.gossip(self.config.gossip_fanout);
    }

    /// Drops all state about a node that is gone or unconfirmed, once its retention time is over.
    pub(super) fn reap(&mut self, now: Time, node: NodeId) {
        let phase = self.members.get(&node).map(|member| &member.phase);
        let is_reported = phase.is_some_and(Phase::is_reported);
        let due = match phase {
            Some(Phase::Gone(gone)) => gone.reap_at,
            Some(Phase::Unconfirmed(contact)) => contact.mentioned_at + self.config.reap_after,
            Some(Phase::Alive | Phase::Suspect(_)) => return,
            None => now, // Metadata of a node that never became a member.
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
        let belief = phase.belief();
        // The driver sees every phase, except for the end of a member that was never confirmed.
        let is_reported = phase.is_reported();

        self.update_live_index(node, &phase);
        self.set_phase_alarms(now, node, &phase);

        // The incarnation and the phase of a new entry are placeholders, which are replaced below.
        let member = self.members.entry(node).or_insert_with(|| Member {
            incarnation: Incarnation::NONE,
            address,
            phase: Phase::Alive,
            // The member has not said yet which version of this node's metadata it has.
            held_version: None,
            ended: Incarnation::NONE,
            moves: RateLimiter::default(),
            next_stale_notice: now,
        });
        // Only an unconfirmed member becomes alive without a new incarnation, and it was gossiped
        // as alive when it was added.
        let was_gossiped = incarnation == member.incarnation && state == MemberState::Alive;
        member.incarnation = incarnation;
        member.address = address;
        member.phase = phase;
        if matches!(state, MemberState::Dead | MemberState::Left) {
            // Metadata of this incarnation and of earlier ones is refused from now on.
            member.ended = incarnation;
        }

        if is_reported {
            self.outputs.push_back(Output::Member { node, incarnation, state });
        }
        if !was_gossiped {
            self.broadcast(&Record { subject, belief });
        }
    }

    /// Adds a member to the sorted list of live members, or removes it. An added member gets a
    /// random turn in the current round of probes.
    fn update_live_index(&mut self, node: NodeId, phase: &Phase) {
        match self.live.binary_search(&node) {
            Err(index) if phase.is_live() => {
                self.live.insert(index, node);
                let turn = random_index(&mut self.random, self.probe_order.len() + 1);
                self.probe_order.insert(turn, node);
            }
            Ok(index) if !phase.is_live() => {
                self.live.remove(index);
            }
            Ok(_) | Err(_) => {}
        }
    }

    fn set_phase_alarms(&mut self, now: Time, node: NodeId, phase: &Phase) {
        match phase {
            Phase::Unconfirmed(contact) => {
                let warn_at = contact.since + self.config.warn_after;
                let reap_at = contact.mentioned_at + self.config.reap_after;

                // The contact may stem from an earlier incarnation, and an alarm in the past would
                // look like a pause of this node.
                self.alarms.insert((contact.next_at.max(now), Alarm::ContactMember(node)));
                self.alarms.insert((warn_at.max(now), Alarm::WarnMember(node)));
                self.alarms.insert((reap_at.max(now), Alarm::Reap(node)));
            }
            Phase::Alive => {}
            Phase::Suspect(suspicion) => {
                self.alarms.insert((suspicion.deadline(), Alarm::SuspicionEnds(node)));
            }
            Phase::Gone(gone) => {
                self.alarms.insert((gone.reap_at, Alarm::Reap(node)));
                self.alarms.insert((gone.contact_at, Alarm::ContactMember(node)));
            }
        }
    }
}
