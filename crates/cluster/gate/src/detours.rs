//! Alternative routes if the link between a job's owner and a datacenter is broken.
//!
//! First, the owner hands the job over to a gate that reaches all of its open parts. If there is
//! none, gates relay messages over one hop: commands to a manager, and the manager's reports to the
//! owner. The fencing tokens in the messages decide what counts, whichever route they took.

use std::time::Duration;

use hyperscale_model::{DatacenterId, JobId, NodeId, Role, Time};
use hyperscale_wire::{GateToGate, Message, ReachedLeader};

use crate::io::Output;
use crate::ring::owner;
use crate::state::Entry;
use crate::{Gate, JobChange, ProposalSubject};

/// Minimum time before a handover, so that two gates do not pass a job back and forth.
const OWNED_FOR: Duration = Duration::from_secs(1);

impl Gate {
    /// Hands a job to a gate that reaches all of its open parts, if this one does not.
    pub(crate) fn review_reach(&mut self, now: Time, job: JobId) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        let open = state.parts.iter().filter(|(_, end)| end.is_none());
        let open: Vec<&DatacenterId> = open.map(|(target, _)| &target.datacenter).collect();
        let is_any_silent =
            open.iter().any(|datacenter| self.datacenters.is_silent(now, datacenter));
        if now < owned.owned_since() + OWNED_FOR || !is_any_silent {
            return;
        }

        let reaches_all = |reached: &[ReachedLeader]| {
            open.iter().all(|name| reached.iter().any(|leader| leader.status.datacenter == **name))
        };
        // Other gates list the leaders that they reach in their heartbeats. Only a gate with a
        // session, which marks it as active in the ledger, can own a job.
        let candidates = self
            .peers
            .reached_by()
            .filter(|(gate, reached)| {
                self.state.sessions.contains_key(gate) && reaches_all(reached)
            })
            .map(|(gate, _)| gate);
        // Hashing picks the same candidate in each review, and `propose` drops the entry while an
        // earlier handover of this job is pending.
        let Some(to) = owner(job, candidates) else { return };

        let fence = owned.fence();
        let entry = Entry::OwnerMoved { job, fence, to };
        self.propose(now, ProposalSubject::Job(JobChange::HandOver, job, 0), &entry);
    }

    /// Relays a manager's message to the gate that owns its job. Returns it if it is to be handled
    /// here.
    pub(crate) fn pass_up(&mut self, from: NodeId, message: Message) -> Option<Message> {
        if message.is_allowed(Role::Manager, Role::Gate)
            && let Some(state) = message.job().and_then(|job| self.state.jobs.get(&job))
            && state.ended.is_none()
            && state.gate != self.config.node
            && self.peers.is_linked(state.gate)
        {
            self.send(state.gate, GateToGate::ForwardToOwner { from, message: Box::new(message) });
            return None;
        }
        Some(message)
    }

    /// Relays another gate's command to a manager that it cannot reach.
    pub(crate) fn pass_down(&mut self, to: NodeId, message: Message) {
        let is_for_manager =
            message.is_allowed(Role::Gate, Role::Manager) && message.job().is_some();
        if is_for_manager && self.datacenters.is_linked(to) {
            // Only over this gate's own link: a message is relayed at most once.
            self.outputs.push(Output::Send { to, message });
        }
    }

    /// Handles a manager's message that another gate has relayed.
    pub(crate) fn on_passed_up(&mut self, now: Time, from: NodeId, message: Message) {
        if !message.is_allowed(Role::Manager, Role::Gate) {
            return;
        }
        match message {
            Message::ManagerToGate(message) => self.on_manager_message(now, from, message),
            Message::GateToManager(_)
            | Message::WorkerToManager(_)
            | Message::ManagerToWorker(_)
            | Message::BetweenPeers(_)
            | Message::GateToGate(_)
            | Message::BlobTransfer(_)
            | Message::Delta(_)
            | Message::DeltaAck { .. }
            | Message::ExitProbe(_)
            | Message::Drain { .. }
            | Message::Managers { .. }
            | Message::AddressBook(_)
            | Message::Coordinator(_)
            | Message::StaleFence { .. } => {}
        }
    }
}
