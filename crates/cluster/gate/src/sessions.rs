//! Sessions of active gates. Only a gate with a session owns jobs, and when its session ends, its
//! jobs move to other gates.
//!
//! | Change | Proposed by | When |
//! |---|---|---|
//! | The session opens | the gate itself | it votes, and has no session |
//! | It ends normally | the gate itself | it is drained |
//! | It ends normally | the leader | the gate has lost its vote |
//! | It ends as a failure | the leader | the gate has had no link for `session_grace` |
//! | It ends as a failure | the leader | the gate is silent or stuck for `session_silence` |

use std::collections::BTreeMap;

use hyperscale_model::{Incarnation, NodeId, Time};
use hyperscale_wire::PeerStatus;

use crate::io::{Event, Output};
use crate::state::Entry;
use crate::{Gate, ProposalSubject};

/// Liveness of the other gates.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// Time of each gate's last message or link change; reset when the leadership changes.
    heard: BTreeMap<NodeId, Time>,
    /// When the last message of each gate arrived.
    last_message: BTreeMap<NodeId, Time>,
    /// Linked gates that have applied fewer entries than this one.
    behind: BTreeMap<NodeId, Lag>,
    next_beat: Time,
}

#[derive(Debug)]
struct Lag {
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

    pub(crate) fn heard(&self) -> impl Iterator<Item = (NodeId, Time)> {
        self.heard.iter().map(|(&gate, &at)| (gate, at))
    }
}

impl Gate {
    /// Restarts the silence timers, except those of gates whose link has already closed.
    pub(crate) fn reset_contacts(&mut self, now: Time) {
        let since = |gate: &NodeId| match self.sessions.heard.get(gate) {
            Some(&closed_at) if !self.peers.is_linked(*gate) => (*gate, closed_at),
            Some(_) | None => (*gate, now),
        };
        self.sessions.heard = self.state.sessions.keys().map(since).collect();
    }

    pub(crate) fn on_gate_connected(&mut self, now: Time, gate: NodeId) {
        let status = self.peers.connect(gate);
        self.send(gate, status);
        self.note_contact(now, gate);
        self.repair.connect(gate);
        for owned in self.owned_jobs.values_mut() {
            owned.replication.connect(gate);
        }
    }

    pub(crate) fn on_disconnected(&mut self, now: Time, node: NodeId) {
        self.datacenters.disconnect(node);
        if self.peers.is_linked(node) {
            self.note_contact(now, node);
            self.peers.disconnect(node);
            self.drop_watch_requests(node);
            self.repair.disconnect(node);
            self.sessions.behind.remove(&node);
            let Sessions { last_message, .. } = &mut self.sessions;
            last_message.retain(|gate, _| self.peers.votes(*gate) || self.peers.is_linked(*gate));
        }
    }

    pub(crate) fn note_message(&mut self, now: Time, from: NodeId) {
        self.note_contact(now, from);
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
        self.track_lag(now, from);
    }

    /// Marks a gate as stuck if it lags behind this one and applies no entry for `session_silence`.
    fn track_lag(&mut self, now: Time, from: NodeId) {
        let applied = self.peers.progress_of(from).map(|progress| progress.applied);
        let Some(applied) = applied.filter(|applied| (1..self.state.applied).contains(applied))
        else {
            self.sessions.behind.remove(&from);
            return;
        };

        let fresh = || Lag { applied, since: now, is_stuck: false };
        let behind = self.sessions.behind.entry(from).or_insert_with(fresh);
        if behind.applied != applied {
            *behind = fresh();
        } else if !behind.is_stuck && now >= behind.since + self.config.session_silence {
            behind.is_stuck = true;
            self.event(Event::GateStuck { gate: from });
        }
    }

    /// Whether a gate may have a session: it votes, and it applies committed entries.
    pub(crate) fn may_be_active(&self, gate: NodeId) -> bool {
        let is_stuck = self.sessions.behind.get(&gate).is_some_and(|behind| behind.is_stuck);
        self.peers.votes(gate) && !is_stuck
    }

    /// Whether this gate has caught up: it is active, or a spare that has applied as much as the
    /// leader.
    pub(crate) fn is_current(&self) -> bool {
        let leader = self.proposals.leader().and_then(|leader| self.peers.progress_of(leader));
        let is_as_far =
            leader.is_some_and(|leader| (1..=self.state.applied).contains(&leader.applied));
        self.has_session() || (is_as_far && !self.peers.votes(self.config.node))
    }

    /// Restarts a gate's silence timer, after a message or a change of its link.
    pub(crate) fn note_contact(&mut self, now: Time, gate: NodeId) {
        if self.peers.is_linked(gate) || self.state.sessions.contains_key(&gate) {
            self.sessions.heard.insert(gate, now);
        }
    }

    /// Gossip reports a gate as gone. Recent messages on its link take precedence.
    pub(crate) fn on_member_gone(&mut self, now: Time, gate: NodeId) {
        let heard = self.sessions.heard.get(&gate).copied().unwrap_or_default();
        if !self.peers.is_linked(gate) || now >= heard + self.config.beat * 2 {
            self.sessions.heard.insert(gate, Time::ZERO);
        }
    }

    /// Opens this gate's session, and ends those of gates that are gone.
    pub(crate) fn review_sessions(&mut self, now: Time) {
        // `propose` drops an entry while one with the same subject is pending. Forgetting the
        // overdue proposals, of any subject, lets them be repeated.
        let wait = self.config.decision_wait;
        self.proposals.forget_late(now, wait);

        let gate = self.config.node;
        let incarnation = self.config.incarnation;
        if self.is_leaving {
            // The only voter keeps its session, because no other gate could take over its jobs.
            if self.has_session() && !self.peers.is_only_voter() {
                let entry = Entry::SessionEnded { gate, incarnation, has_left: true };
                self.propose(now, ProposalSubject::Session(gate), &entry);
            }
            return;
        }

        // A spare (a gate without a vote) owns nothing. A removed gate may still lead, until it has
        // lost its vote.
        if !self.has_session() && self.peers.votes(gate) && !self.state.is_removed(gate) {
            self.propose(
                now,
                ProposalSubject::Session(gate),
                &Entry::SessionOpened { gate, incarnation },
            );
            return;
        }

        if self.leads() {
            self.end_expired_sessions(now);
        }
    }

    /// Whether another gate has been silent for too long, or may no longer be active.
    fn has_session_expired(&self, now: Time, gate: NodeId) -> bool {
        let timeout = if self.peers.is_linked(gate) {
            self.config.session_silence
        } else {
            self.config.session_grace
        };
        let heard = self.sessions.heard.get(&gate).copied().unwrap_or_default();
        now >= heard + timeout || !self.may_be_active(gate)
    }

    fn end_expired_sessions(&mut self, now: Time) {
        let gone: Vec<(NodeId, Incarnation)> = self
            .state
            .sessions
            .iter()
            .filter(|(gate, _)| **gate != self.config.node && self.has_session_expired(now, **gate))
            .map(|(&gate, &incarnation)| (gate, incarnation))
            .collect();
        for (gate, incarnation) in gone {
            let has_left = !self.peers.votes(gate);
            let entry = Entry::SessionEnded { gate, incarnation, has_left };
            self.propose(now, ProposalSubject::Session(gate), &entry);
        }
    }

    /// Whether this gate leads, and has no link to some gate with a session.
    pub(crate) fn has_unlinked_session(&self) -> bool {
        let others = self.state.sessions.keys().filter(|gate| **gate != self.config.node);
        self.leads() && others.into_iter().any(|gate| !self.peers.is_linked(*gate))
    }

    /// Bootstraps the ledger when that is possible, and sends this gate's status to the other gates
    /// when a heartbeat is due.
    pub(crate) fn send_heartbeats(&mut self, now: Time) {
        if let Some(voters) = self.peers.try_bootstrap() {
            self.outputs.push(Output::BootstrapLedger { voters });
        }
        if self.peers.is_alone() || now < self.sessions.next_beat {
            return;
        }
        self.sessions.next_beat = now + self.config.beat;

        let is_settled = self.is_ready_for_voter_change();
        self.peers.set_replication_progress(is_settled, self.history_whole_until());
        if !self.has_session() {
            self.drop_replicas(); // Voters do this when their session opens.
        }

        let peers: Vec<NodeId> = self.peers.linked().collect();
        for peer in peers {
            let status = self.peers.status(peer);
            self.send(peer, status);
        }
        self.fetch_missing_blobs(now);
    }
}
