//! The driver of a simulated manager, which connects the role to its ledger, its disk, and the
//! world.
//!
//! The *ledger* is the replicated log of a datacenter's managers. The *oracle* checks the
//! invariants of the simulation, and a *mutation* is a deliberate bug that it must detect.

use std::ops::ControlFlow;

use hyperscale_ledger::{Input as LedgerInput, Ledger, Output as LedgerOutput};
use hyperscale_manager::{Event, Input, Manager, ManagerConfig, Output};
use hyperscale_model::{DatacenterId, OwnHealth, Role, Time};

use super::{Effect, Host, LedgerChannel, Node, PumpResult, Stimulus, is_barrier};
use crate::invariant::{InvariantError, violation};
use crate::mutation::Mutation;
use crate::scenario::datacenter_name;

impl Host {
    /// Creates a manager from the blobs and the ledger on the disk.
    pub(super) fn start_manager(&self, seed: u64) -> Result<Node, InvariantError> {
        let wall = self.clock.wall_at_zero();
        let dc_index = self.dc_index.unwrap_or(0);
        let datacenter = DatacenterId::from(datacenter_name(dc_index).as_str());
        let mut settings = ManagerConfig::new(self.id, datacenter, wall);
        settings.sizing = self.settings.sharing.sizing;
        settings.execution_lease = self.settings.manager_lease;
        settings.forget_after = self.settings.forget_after;
        settings.managers = self.settings.managers.get(dc_index).copied().unwrap_or(1);

        let mut manager = Manager::new(settings);
        let blobs: Vec<_> = self.disk.content().blobs.values().cloned().collect();
        for bytes in blobs {
            manager.handle(Time::ZERO, Input::Blob { bytes });
        }

        let ledger = self.open_ledger(seed)?;
        let input = if ledger.is_founded() { Input::LedgerExists } else { Input::Tick };
        manager.handle(Time::ZERO, Input::Resumed { last_index: ledger.last_index() });
        manager.handle(Time::ZERO, input);
        Ok(Node::Manager { manager: Box::new(manager), ledger, channel: LedgerChannel::default() })
    }

    /// Translates a stimulus into inputs of the manager and its ledger. `world` is the world's
    /// time.
    pub(super) fn stimulate_manager(&mut self, world: Time, stimulus: Stimulus) {
        let Some(Node::Manager { manager, ledger, channel }) = &mut self.node else { return };
        let now = self.clock.local(world);

        // A real driver measures its own load; here, the scenario decides on any overload.
        if matches!(stimulus, Stimulus::Tick) && self.settings.sharing.overload.is_some() {
            let overload = self.settings.sharing.overload_at(world);
            manager.handle(now, Input::Health(OwnHealth { overload, ..Default::default() }));
        }

        match stimulus {
            Stimulus::Opened { peer, role: Role::Gate, .. } => {
                manager.handle(now, Input::GateConnected { gate: peer });
            }
            Stimulus::Opened { peer, role: Role::Manager, .. } => {
                // A message that began on an earlier connection will never be completed.
                channel.assemblies.remove(&peer);
                manager.handle(now, Input::ManagerConnected { manager: peer });
            }
            // The incarnation grows with each start, so the manager can recognize a restart.
            Stimulus::Opened { peer: worker, incarnation, .. } => {
                manager.handle(now, Input::WorkerConnected { worker, incarnation });
            }
            Stimulus::Closed { peer } => {
                // If the peer was the leader, the ledger holds its election sooner.
                ledger.handle(now, LedgerInput::Unlinked(peer));
                manager.handle(now, Input::Disconnected { node: peer });
            }
            Stimulus::Message { from, message } => {
                // The channel reassembles the ledger's messages and passes them to the ledger. It
                // returns only messages that are for the manager.
                if let Some(message) = channel.receive(now, ledger, from, message) {
                    manager.handle(now, Input::Message { from, message });
                }
            }
            // Gossip reports, perhaps wrongly, that a node is dead.
            Stimulus::Gone { node } => manager.handle(now, Input::MemberGone { node }),
            // The simulator sends these only to gates or workers.
            Stimulus::Request { .. }
            | Stimulus::HistoryFetched { .. }
            | Stimulus::Abandoned { .. }
            | Stimulus::Drain => {}
            Stimulus::Tick => {
                ledger.handle(now, LedgerInput::Tick);
                manager.handle(now, Input::Tick);
            }
        }
    }

    /// Handles the pending outputs of the ledger, and then those of the manager.
    ///
    /// Each can cause outputs of the other, so the caller repeats this while it makes progress.
    pub(super) fn pump_manager(
        &mut self,
        now: Time,
        manager: &mut Manager,
        ledger: &mut Ledger,
        channel: &mut LedgerChannel,
        effects: &mut Vec<Effect>,
    ) -> PumpResult {
        let ledger_outputs: Vec<LedgerOutput> = ledger.drain().collect();
        let mut has_outputs = !ledger_outputs.is_empty();
        for output in ledger_outputs {
            if self.apply_ledger_output(now, output, manager, channel, effects).is_break() {
                return PumpResult::Stopped;
            }
        }

        let outputs: Vec<Output> = manager.drain().collect();
        has_outputs |= !outputs.is_empty();
        for output in outputs {
            // A fault can make the node crash after a number of outputs. The rest are then lost.
            if self.crashes_at_output()
                || self.apply_manager_output(now, output, manager, ledger, effects).is_break()
            {
                return PumpResult::Stopped;
            }
        }
        if has_outputs { PumpResult::Progressed } else { PumpResult::Idle }
    }

    /// Carries out an output of the manager's ledger. Returns `Break` if the ledger has failed.
    fn apply_ledger_output(
        &mut self,
        now: Time,
        output: LedgerOutput,
        manager: &mut Manager,
        channel: &mut LedgerChannel,
        effects: &mut Vec<Effect>,
    ) -> ControlFlow<()> {
        match output {
            LedgerOutput::Committed { index, entry, proposal } => {
                // Both effects are for the oracle: `Logged` gives it the entry, and `Decided` says
                // that the committed state may have changed.
                effects.push(Effect::Logged { index, entry: entry.clone() });
                manager.handle(now, Input::Committed { index, entry, proposal });
                effects.push(Effect::Decided);
            }
            LedgerOutput::Refused { proposal } => manager.handle(now, Input::Refused { proposal }),

            // `confirmed_until` keeps the true time for the oracle, even if a mutation gives the
            // manager a false one.
            LedgerOutput::Leadership { leads: false, .. }
                if self.has(Mutation::IgnoreLeadershipLoss) => {}
            LedgerOutput::Leadership { leads, leader } => {
                self.confirmed_until = Time::ZERO;
                manager.handle(now, Input::Leadership { leads, leader });
            }
            LedgerOutput::Confirmed { until } => {
                // A majority has confirmed this leader, whose lease lasts until this time.
                // The time is on the node's own clock.
                self.confirmed_until = until;
                let is_endless = self.has(Mutation::ServeUnconfirmed)
                    || self.has(Mutation::IgnoreLeadershipLoss);
                let until = if is_endless { Time::from_nanos(u64::MAX) } else { until };
                manager.handle(now, Input::Confirmed { until });
            }

            LedgerOutput::Electorate(electorate) => {
                // The voters or spares have changed. Only the mutation `ChangeUnsettled` reads this
                // version, to pretend that peers are ready for a change of voters.
                self.electorate_version = electorate.version;
                manager.handle(now, Input::Electorate(electorate));
            }
            LedgerOutput::TakeSnapshot { index } => {
                manager.handle(now, Input::TakeSnapshot { index })
            }
            LedgerOutput::Restored { snapshot } => {
                manager.handle(now, Input::Restored { snapshot })
            }
            // A write fails when the simulated disk loses power, which is a crash.
            LedgerOutput::Failed { .. } => return ControlFlow::Break(()),
            // A peer's message could not be decoded, although the simulator corrupts none.
            LedgerOutput::Dropped { error, .. } => {
                effects.push(Effect::Violation(violation!(Unnumbered, "ledger: {error}")))
            }
            LedgerOutput::Send { to, message } => {
                channel.send(to, &message, effects);
            }
        }
        ControlFlow::Continue(())
    }

    /// Carries out an output of the manager. Returns `Break` if the process exits.
    fn apply_manager_output(
        &self,
        now: Time,
        output: Output,
        manager: &mut Manager,
        ledger: &mut Ledger,
        effects: &mut Vec<Effect>,
    ) -> ControlFlow<()> {
        match output {
            // Inputs of the ledger.
            Output::BootstrapLedger { voters } => {
                ledger.handle(now, LedgerInput::Bootstrap { voters });
            }
            Output::ChangeElectorate(change) => {
                ledger.handle(now, LedgerInput::Change(change));
            }
            Output::Propose { proposal, entry } => {
                if self.has(Mutation::SkipBarrier) && is_barrier(&entry) {
                    // The mutation reports the leader's first entry as committed at once.
                    let index = ledger.status().applied + 1;
                    manager.handle(
                        now,
                        Input::Committed { index, entry: entry.clone(), proposal: Some(proposal) },
                    );
                }
                ledger.handle(now, LedgerInput::Propose { proposal, entry });
            }
            Output::Snapshot { snapshot, .. } => {
                ledger.handle(now, LedgerInput::Snapshot { snapshot });
            }

            // Messages to other nodes, and writes to the disk.
            Output::Send { to, message } => effects.push(Effect::Send { to, message }),
            Output::ConfirmExit { process, asked_by } => {
                // The world checks whether a worker's process has certainly ended, and if so,
                // confirms that to the manager `asked_by`.
                effects.push(Effect::ConfirmExit { token: process.token, asked_by });
            }
            Output::StoreBlob { hash, bytes } => {
                self.disk.content_mut().blobs.insert(hash, bytes);
            }
            Output::DropBlobs { needed } => {
                // This deletes all blobs except the needed ones.
                self.disk.content_mut().drop_blobs(&needed);
            }

            // Exits and errors. The simulator corrupts no data, so unreadable data is a bug.
            // `Leave` asks the driver to drain the manager, but a simulated one stops at once.
            Output::Removed | Output::Leave => return ControlFlow::Break(()),
            Output::Outdated => {
                // The manager has found that its disk is an old copy, so it must be replaced.
                effects.push(Effect::Outdated);
                return ControlFlow::Break(());
            }
            Output::Halt(unreadable) => {
                effects.push(Effect::Violation(violation!(Unnumbered, "{unreadable:?}")))
            }
            // This event also occurs without corruption, when a node lacks a blob that the manager
            // has requested from it.
            Output::Event(Event::Malformed { what: "blob", .. }) => {}
            Output::Event(Event::Malformed { what, error }) => {
                effects.push(Effect::Violation(violation!(Unnumbered, "manager: {what}: {error}")));
            }
            // The audit trail and log events are not simulated.
            Output::Decided(_) | Output::Event(_) => {}
        }
        ControlFlow::Continue(())
    }
}
