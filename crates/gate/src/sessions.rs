//! Sessions of active gates. When the session of a lost gate ends, its jobs move to other gates.

use std::collections::BTreeMap;

use hyperscale_model::{Incarnation, NodeId, Time};
use hyperscale_wire::PeerStatus;

use crate::state::Entry;
use crate::{Event, Gate, Output, ProposalSubject};

/// When this gate heard of the others.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// When each gate was heard of last, or lost its link; from the last change of leadership on.
    heard: BTreeMap<NodeId, Time>,
    /// When the last message of each gate arrived.
    last_message: BTreeMap<NodeId, Time>,
    /// Linked gates that have applied fewer entries than this one.
    behind: BTreeMap<NodeId, Behind>,
    next_beat: Time,
}

#[derive(Debug)]
struct Behind {
    /// The last entry that the gate has applied, and since when it has reported that.
    applied: u64,
    since: Time,
    is_stuck: bool,
}

impl Sessions {
    pub(crate) const fn next_beat(&self) -> Time {
        self.next_beat
    }

    pub(crate) fn last_message(&self, gate: NodeId) -> Option<Time> {
        self.last_message.get(&gate).copied()
    }

    /// Gates that were heard of, each with when that was.
    pub(crate) fn heard(&self) -> impl Iterator<Item = (NodeId, Time)> {
        self.heard.iter().map(|(&gate, &at)| (gate, at))
    }
}

impl Gate {
    /// A new leader has not asked to be heard before.
    pub(crate) fn hear_all(&mut self, now: Time) {
        self.sessions.heard = self.state.sessions.keys().map(|&gate| (gate, now)).collect();
    }

    pub(crate) fn on_gate_connected(&mut self, now: Time, gate: NodeId) {
        let status = self.peers.connect(gate);
        self.send(gate, status);
        self.hear(now, gate);
        self.repair.connect(gate);
        self.live.values_mut().for_each(|live| live.copies.connect(gate));
    }

    pub(crate) fn on_disconnected(&mut self, now: Time, node: NodeId) {
        self.places.disconnect(node);
        if self.peers.is_linked(node) {
            self.hear(now, node);
            self.peers.disconnect(node);
            self.on_asker_gone(node);
            self.repair.disconnect(node);
            self.sessions.behind.remove(&node);
            let Sessions { last_message, .. } = &mut self.sessions;
            last_message.retain(|gate, _| self.peers.votes(*gate) || self.peers.is_linked(*gate));
        }
    }

    pub(crate) fn note_message(&mut self, now: Time, from: NodeId) {
        self.hear(now, from);
        if self.peers.is_linked(from) {
            self.sessions.last_message.insert(from, now);
        }
    }

    pub(crate) fn on_peer_status(&mut self, now: Time, from: NodeId, status: PeerStatus) {
        if status.is_removed {
            self.outputs.push(Output::Removed);
        } else if self.peers.is_outdated_by(&status) {
            self.outputs.push(Output::Outdated);
        }
        self.peers.on_status(from, status);
        let applied = self.peers.progress_of(from).map(|progress| progress.applied);
        let Some(applied) = applied.filter(|applied| (1..self.state.applied).contains(applied))
        else {
            self.sessions.behind.remove(&from);
            return;
        };
        let fresh = || Behind { applied, since: now, is_stuck: false };
        let behind = self.sessions.behind.entry(from).or_insert_with(fresh);
        if behind.applied != applied {
            *behind = fresh();
        } else if !behind.is_stuck && now >= behind.since + self.config.session_silence {
            behind.is_stuck = true;
            self.event(Event::GateStuck { gate: from });
        }
    }

    /// Whether a gate may have a session: it votes, and it applies what is committed.
    pub(crate) fn may_be_active(&self, gate: NodeId) -> bool {
        let is_stuck = self.sessions.behind.get(&gate).is_some_and(|behind| behind.is_stuck);
        self.peers.votes(gate) && !is_stuck
    }

    /// Whether this gate has caught up: it is active, or a spare that is as far as the leader.
    pub(crate) fn is_current(&self) -> bool {
        let leader = self.proposals.leader().and_then(|leader| self.peers.progress_of(leader));
        let is_as_far =
            leader.is_some_and(|leader| (1..=self.state.applied).contains(&leader.applied));
        self.takes_part() || (is_as_far && !self.peers.votes(self.config.node))
    }

    /// Notes that a gate was heard of, or that its link has just broken.
    pub(crate) fn hear(&mut self, now: Time, gate: NodeId) {
        if self.peers.is_linked(gate) || self.state.sessions.contains_key(&gate) {
            self.sessions.heard.insert(gate, now);
        }
    }

    /// Gossip says that a gate is gone. If its link says otherwise, that is nearer.
    pub(crate) fn on_member_gone(&mut self, now: Time, gate: NodeId) {
        let heard = self.sessions.heard.get(&gate).copied().unwrap_or_default();
        if !self.peers.is_linked(gate) || now >= heard + self.config.beat * 2 {
            self.sessions.heard.insert(gate, Time::ZERO);
        }
    }

    /// Opens this gate's session, and ends those of gates that are gone.
    pub(crate) fn review_sessions(&mut self, now: Time) {
        let wait = self.config.decision_wait;
        self.proposals.forget_late(now, wait);
        let (gate, incarnation) = (self.config.node, self.config.incarnation);
        if self.is_leaving {
            if self.takes_part() && !self.peers.is_only_voter() {
                let entry = Entry::SessionEnded { gate, incarnation, has_left: true };
                self.propose(now, ProposalSubject::Session(gate), &entry);
            }
            return;
        }
        // A spare owns nothing. A removed gate may still lead, until it has lost its vote.
        if !self.takes_part() && self.peers.votes(gate) && !self.state.is_removed(gate) {
            self.propose(
                now,
                ProposalSubject::Session(gate),
                &Entry::SessionOpened { gate, incarnation },
            );
            return;
        }
        if !self.leads() {
            return;
        }
        let gone: Vec<(NodeId, Incarnation)> = (self.state.sessions.iter())
            .filter(|(gate, _)| **gate != self.config.node)
            .filter(|(gate, _)| {
                let patience = match self.peers.is_linked(**gate) {
                    true => self.config.session_silence,
                    false => self.config.session_grace,
                };
                let heard = self.sessions.heard.get(gate).copied().unwrap_or_default();
                now >= heard + patience || !self.may_be_active(**gate)
            })
            .map(|(&gate, &incarnation)| (gate, incarnation))
            .collect();
        for (gate, incarnation) in gone {
            let has_left = !self.peers.votes(gate);
            let entry = Entry::SessionEnded { gate, incarnation, has_left };
            self.propose(now, ProposalSubject::Session(gate), &entry);
        }
    }

    /// Whether some gate that takes part may have to be given up soon.
    pub(crate) fn misses_someone(&self) -> bool {
        let others = self.state.sessions.keys().filter(|gate| **gate != self.config.node);
        self.leads() && others.into_iter().any(|gate| !self.peers.is_linked(*gate))
    }

    pub(crate) fn beat(&mut self, now: Time) {
        if let Some(voters) = self.peers.found() {
            self.outputs.push(Output::Found { voters });
        }
        if self.peers.is_alone() || now < self.sessions.next_beat {
            return;
        }
        self.sessions.next_beat = now + self.config.beat;
        let is_settled = self.is_settled();
        self.peers.set_holdings(is_settled, self.history_whole_until());
        if !self.takes_part() {
            self.drop_copies(); // A spare has no session at whose start it would.
        }
        let peers: Vec<NodeId> = self.peers.linked().collect();
        for peer in peers {
            let status = self.peers.status(peer);
            self.send(peer, status);
        }
        self.fetch_what_is_needed(now);
    }
}
