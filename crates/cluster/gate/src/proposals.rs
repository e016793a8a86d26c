//! Entries that were proposed, but not committed yet.
//!
//! Any gate can propose entries: it sends them to the leader of the ledger, and recognizes them
//! once they are committed. Proposing an entry twice has no effect, so a possibly lost entry is
//! simply proposed again.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{NodeId, ProposalId, Time};
use hyperscale_wire::{GateToGate, decode_value, encode_value};

use crate::io::{Event, Output};
use crate::state::Entry;
use crate::waiting::Awaited;
use crate::{Gate, JobChange, ProposalSubject, ProposedEntry};

/// Maximum number of pending proposals from other gates.
const RELAYED_MAX: usize = 10_000;
/// Backoff after a refused proposal.
const BACKOFF: Duration = Duration::from_millis(50);

/// Leader of the gates' ledger, and the pending proposals.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    /// The gate that leads the ledger, as far as is known.
    leader: Option<NodeId>,
    /// Whether this gate is the leader.
    leads: bool,
    /// Proposals of this gate, each with when it was made.
    open: BTreeMap<ProposalId, (ProposalSubject, Time)>,
    /// Proposals of other gates that this one has passed to its ledger.
    relayed: BTreeMap<ProposalId, (NodeId, ProposalId)>,
    last: ProposalId,
    /// End of the backoff after a refusal.
    backoff_until: Time,
}

impl Proposals {
    pub(crate) const fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The number of the latest proposal.
    pub(crate) const fn last(&self) -> ProposalId {
        self.last
    }

    fn next(&mut self) -> ProposalId {
        self.last = self.last.next();
        self.last
    }

    /// Notes the commit of an entry that this node handed to its ledger.
    pub(crate) fn note_committed(&mut self, proposal: ProposalId) {
        self.relayed.remove(&proposal);
    }

    /// Notes the commit of this gate's own proposal, whether direct or relayed.
    pub(crate) fn note_own_committed(&mut self, proposal: ProposalId) {
        self.open.remove(&proposal);
    }

    /// Forgets proposals that were not committed in time, so that they are repeated.
    pub(crate) fn forget_late(&mut self, now: Time, wait: Duration) {
        self.open.retain(|_, (_, since)| now < *since + wait);
    }
}

impl Gate {
    /// Whether this gate leads the gates' ledger.
    #[must_use]
    pub const fn leads(&self) -> bool {
        self.proposals.leads
    }

    pub(crate) fn on_leadership(&mut self, now: Time, leads: bool, leader: Option<NodeId>) {
        if leader.is_some() {
            self.peers.note_founded();
        }
        if leads != self.proposals.leads {
            self.event(if leads { Event::LeadershipGained } else { Event::LeadershipLost });
            // Silence before this change of leadership must not end a session.
            self.reset_contacts(now);
        }
        if leader != self.proposals.leader || leads != self.proposals.leads {
            // Pending proposals may be lost, so they are repeated.
            self.proposals.open.clear();
        }
        self.proposals.leader = leader;
        self.proposals.leads = leads;
    }

    /// Whether this gate knows enough to pass on the requests of its clients. A spare does too: the
    /// jobs that it accepts get a voter as their owner.
    pub(crate) fn may_propose(&self) -> bool {
        let is_going = self.is_leaving || self.state.is_removed(self.config.node);
        self.has_session() || (self.is_current() && !is_going)
    }

    /// Proposes an entry, unless one with the same subject is pending. Does nothing while the
    /// ledger is unavailable, so callers repeat the proposal until they see its effect.
    pub(crate) fn propose(&mut self, now: Time, subject: ProposalSubject, entry: &Entry) {
        // A voter becomes active by committing the entry that opens its session, so entries about
        // sessions cannot require one.
        let may_propose = self.may_propose() || matches!(subject, ProposalSubject::Session(_));
        let Some(leader) = self.proposals.leader else { return };
        let reaches_leader = self.proposals.leads || self.peers.is_linked(leader);
        if !may_propose || !reaches_leader {
            return;
        }
        if now < self.proposals.backoff_until
            || self.proposals.open.values().any(|(known, _)| *known == subject)
        {
            return;
        }

        let proposal = self.proposals.next();
        // Proposal IDs start again after a restart, which the incarnation tells apart.
        let by = (self.config.node, self.config.incarnation);
        match encode_value(&ProposedEntry::new(by, proposal, entry)) {
            Ok(entry) => {
                self.proposals.open.insert(proposal, (subject, now));
                if self.leads() {
                    self.outputs.push(Output::Propose { proposal, entry });
                } else {
                    self.send(leader, GateToGate::Propose { proposal, entry });
                }
            }
            Err(error) => self.log_malformed("proposal", &error),
        }
    }

    /// Passes another gate's proposal to the ledger that this one leads.
    pub(crate) fn on_propose(&mut self, from: NodeId, proposal: ProposalId, entry: Vec<u8>) {
        let decoded: Result<ProposedEntry<'_>, _> = decode_value(&entry);
        let is_allowed = match &decoded {
            Ok(decoded) => {
                let opens_session = matches!(*decoded.entry, Entry::SessionOpened { .. });
                decoded.by.0 == from
                    && decoded.proposal == proposal
                    && (!opens_session || self.may_be_active(from))
            }
            Err(error) => {
                self.log_malformed("proposal", error);
                false
            }
        };
        if !self.proposals.leads || !is_allowed || self.proposals.relayed.len() >= RELAYED_MAX {
            self.send(from, GateToGate::ProposalRefused { proposal });
            return;
        }

        // Proposal IDs are only unique per gate, so the relayed proposal gets one of this gate's.
        let local = self.proposals.next();
        self.proposals.relayed.insert(local, (from, proposal));
        self.outputs.push(Output::Propose { proposal: local, entry });
    }

    /// Handles a refusal by this node's ledger, and passes it on if another gate made the proposal.
    pub(crate) fn on_refused(&mut self, now: Time, proposal: ProposalId) {
        match self.proposals.relayed.remove(&proposal) {
            Some((from, proposal)) => self.send(from, GateToGate::ProposalRefused { proposal }),
            None => self.on_proposal_refused(now, proposal),
        }
    }

    /// Backs off after a refused proposal. Submissions and cancels fail at once, so that their
    /// clients can retry.
    pub(crate) fn on_proposal_refused(&mut self, now: Time, proposal: ProposalId) {
        self.proposals.backoff_until = now + BACKOFF;
        let Some((subject, _)) = self.proposals.open.remove(&proposal) else { return };

        let why = "the gates have no leader at the moment; try again";
        match subject {
            ProposalSubject::Submission(key) => {
                self.fail_pending(&key, RequestErrorKind::NotReady, why);
            }
            ProposalSubject::Job(JobChange::Cancel | JobChange::CancelWorkflow, refused, _) => {
                self.fail_waiting(
                    RequestErrorKind::NotReady,
                    why,
                    |awaited| matches!(awaited, Awaited::Stop { job, .. } if *job == refused),
                );
            }
            ProposalSubject::Job(..)
            | ProposalSubject::Session(_)
            | ProposalSubject::Removal(_)
            | ProposalSubject::Resize(_)
            | ProposalSubject::HistoryImport
            | ProposalSubject::Members(_)
            | ProposalSubject::Admission(_)
            | ProposalSubject::ReadBarrier(_) => {}
        }
    }
}
