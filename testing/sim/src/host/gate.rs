//! The driver of a simulated gate, which connects the role to its ledger, its disk, and the world.
//!
//! The *ledger* is the replicated log of the gates. The *oracle* checks the invariants of the
//! simulation, and a *mutation* is a deliberate bug that it must detect.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_gate::state::Entry;
use hyperscale_gate::{Event, Gate, GateConfig, Input, Output, Reply, read_entry};
use hyperscale_ledger::{Input as LedgerInput, Ledger, Output as LedgerOutput};
use hyperscale_model::{ClientId, Role, Time};

use super::{Effect, Host, LedgerChannel, Node, PumpResult, Stimulus, UNREACHABLE_WAIT};
use crate::invariant::{InvariantError, violation};
use crate::mutation::Mutation;
use crate::mutation::tampering::hide_left_out;

impl Host {
    /// Creates a gate from the blobs, the checkpoints, and the ledger on the disk.
    pub(super) fn start_gate(&self, seed: u64) -> Result<Node, InvariantError> {
        let mut gate = Gate::new(self.gate_config(), seed);
        let blobs: Vec<_> = self.disk.content().blobs.values().cloned().collect();
        for bytes in blobs {
            gate.handle(Time::ZERO, Input::Blob { bytes });
        }
        let checkpoints = self.disk.content().checkpoints.clone();
        for (job, kept) in checkpoints {
            let input = Input::Checkpoint { job, kept };
            gate.handle(Time::ZERO, input);
        }

        let ledger = self.open_ledger(seed)?;
        let input = if ledger.is_founded() { Input::LedgerExists } else { Input::Tick };
        gate.handle(Time::ZERO, Input::Resumed { last_index: ledger.last_index() });
        gate.handle(Time::ZERO, input);
        Ok(Node::Gate { gate: Box::new(gate), ledger, channel: LedgerChannel::default() })
    }

    fn gate_config(&self) -> GateConfig {
        let wall = self.clock.wall_at_zero();
        let mut settings = GateConfig::new(self.id, self.incarnation(), wall, [7; 32]);
        settings.gates = self.settings.gates;
        settings.window = self.settings.window;
        settings.checkpoint = self.settings.checkpoint;
        settings.retention = self.settings.retention;
        settings.allowances.cores.all = self.settings.sharing.cores_max;
        // The jobs of the simulator are small, so one in three gates treats them as large.
        if self.id.0.is_multiple_of(3) {
            settings.small_bytes = 0;
        }
        settings.part_wait = UNREACHABLE_WAIT;
        settings.forget_after = self.settings.forget_after;
        if self.settings.mutation == Some(Mutation::AwaitSilent) {
            settings.stop_wait = Duration::from_secs(600);
        }
        settings
    }

    /// Translates a stimulus into inputs of the gate and its ledger. `world` is the world's time.
    pub(super) fn stimulate_gate(&mut self, world: Time, stimulus: Stimulus) {
        let Some(Node::Gate { gate, ledger, channel }) = &mut self.node else { return };
        let now = self.clock.local(world);

        match stimulus {
            Stimulus::Opened { peer, role: Role::Gate, .. } => {
                // A message that began on an earlier connection will never be completed.
                channel.assemblies.remove(&peer);
                gate.handle(now, Input::GateConnected { gate: peer });
            }
            Stimulus::Opened { peer, .. } => {
                gate.handle(now, Input::ManagerConnected { manager: peer });
            }
            Stimulus::Closed { peer } => {
                // If the peer was the leader, the ledger holds its election sooner.
                ledger.handle(now, LedgerInput::Unlinked(peer));
                gate.handle(now, Input::Disconnected { node: peer });
            }
            Stimulus::Message { from, message } => {
                // The channel reassembles the ledger's messages and passes them to the ledger. It
                // returns only messages that are for the gate.
                if let Some(message) = channel.receive(now, ledger, from, message) {
                    gate.handle(now, Input::Message { from, message });
                }
            }
            Stimulus::Request { id, request } => {
                // The oracle uses the arrival time to check that each request gets a response.
                self.pending_requests.insert(id, world);
                let client = ClientId::from("client");
                gate.handle(now, Input::Request { id, client, request });
            }
            Stimulus::Abandoned { id } => {
                self.pending_requests.remove(&id);
                gate.handle(now, Input::RequestAbandoned { id });
            }
            // Gossip reports, perhaps wrongly, that a node is dead.
            Stimulus::Gone { node } => gate.handle(now, Input::MemberGone { node }),
            // A copy of another gate's job results has ended; `is_done` is false if it failed.
            Stimulus::HistoryFetched { is_done } => {
                gate.handle(now, Input::HistoryFetched { is_done });
            }
            // The simulator drains only workers.
            Stimulus::Drain => {}
            Stimulus::Tick => {
                ledger.handle(now, LedgerInput::Tick);
                gate.handle(now, Input::Tick);
                for task in self.tasks.drain(..) {
                    gate.handle(now, Input::Computed(task.run()));
                }
            }
        }
    }

    /// Handles the pending outputs of the ledger, and then those of the gate.
    pub(super) fn pump_gate(
        &mut self,
        now: Time,
        gate: &mut Gate,
        ledger: &mut Ledger,
        channel: &mut LedgerChannel,
        effects: &mut Vec<Effect>,
    ) -> PumpResult {
        let ledger_outputs: Vec<LedgerOutput> = ledger.drain().collect();
        let mut has_outputs = !ledger_outputs.is_empty();

        for output in ledger_outputs {
            match output {
                LedgerOutput::Committed { index, entry, proposal } => {
                    // The oracle checks a gate's entries through `Logged`. It acts on `Decided`
                    // only for managers.
                    effects.push(Effect::Logged { index, entry: entry.clone() });
                    gate.handle(now, Input::Committed { index, entry, proposal });
                    effects.push(Effect::Decided);
                }
                LedgerOutput::Refused { proposal } => gate.handle(now, Input::Refused { proposal }),
                LedgerOutput::Leadership { leads, leader } => {
                    gate.handle(now, Input::Leadership { leads, leader });
                }
                LedgerOutput::Electorate(electorate) => {
                    // The voters or spares have changed. Only the mutation `ChangeUnsettled` reads
                    // this version, to pretend that peers are ready for a change of voters.
                    self.electorate_version = electorate.version;
                    gate.handle(now, Input::Electorate(electorate));
                }
                LedgerOutput::TakeSnapshot { index } => {
                    gate.handle(now, Input::TakeSnapshot { index })
                }
                LedgerOutput::Restored { snapshot } => {
                    gate.handle(now, Input::Restored { snapshot })
                }
                // A write fails when the simulated disk loses power, which is a crash.
                LedgerOutput::Failed { .. } => return PumpResult::Stopped,
                // A peer's message could not be decoded, although the simulator corrupts none.
                LedgerOutput::Dropped { error, .. } => {
                    effects.push(Effect::Violation(violation!(Unnumbered, "ledger: {error}")))
                }
                LedgerOutput::Send { to, message } => channel.send(to, &message, effects),
                // Only managers have an input for the confirmation of their leadership.
                LedgerOutput::Confirmed { .. } => {}
            }
        }

        let outputs: Vec<Output> = gate.drain().collect();
        has_outputs |= !outputs.is_empty();
        for output in outputs {
            // A fault can make the node crash after a number of outputs. The rest are then lost.
            if self.crashes_at_output()
                || self.apply_gate_output(now, output, gate, ledger, effects).is_break()
            {
                return PumpResult::Stopped;
            }
        }
        if has_outputs { PumpResult::Progressed } else { PumpResult::Idle }
    }

    /// Carries out an output of the gate. Returns `Break` if the process exits.
    fn apply_gate_output(
        &mut self,
        now: Time,
        output: Output,
        gate: &mut Gate,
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
            Output::Propose { entry, .. }
                if self.has(Mutation::AwaitDirector)
                    && matches!(read_entry(&entry), Ok(Entry::DirectorLost { .. })) => {}
            Output::Propose { proposal, mut entry } => {
                if self.has(Mutation::ForgetLeftOut) {
                    // The entry loses its list of the datacenters that the job runs without.
                    hide_left_out(&mut entry);
                }
                ledger.handle(now, LedgerInput::Propose { proposal, entry });
            }
            Output::Snapshot { snapshot, .. } => {
                ledger.handle(now, LedgerInput::Snapshot { snapshot });
            }

            // Messages to other nodes and to the client.
            Output::Send { to, message } => effects.push(Effect::Send { to, message }),
            Output::Reply { id, reply } => {
                self.pending_requests.remove(&id);
                let reply = self.resolve_stored_result(reply);
                effects.push(Effect::Reply { id, reply });
            }
            // A task ends with the gate's next tick, so other inputs come in between.
            Output::Compute(task) => self.tasks.push(task),
            Output::FetchHistory { from } => effects.push(Effect::FetchHistory { from }),

            // Writes to the disk. They are durable at once, so a crash does not undo them.
            Output::StoreBlob { hash, bytes } => {
                self.disk.content_mut().blobs.insert(hash, bytes);
            }
            Output::TryStoreBlob { hash, bytes } => {
                self.disk.content_mut().blobs.insert(hash, bytes.clone());
                gate.handle(now, Input::BlobStored { hash, bytes });
            }
            Output::DropBlobs { needed } => {
                self.disk.content_mut().drop_blobs(&needed);
            }
            Output::StoreCheckpoint { job, checkpoint } => {
                let encoded = checkpoint.encode().unwrap_or_default();
                gate.handle(now, Input::CheckpointStored { job, bytes: encoded.len() });
                if !self.has(Mutation::LoseCheckpoints) {
                    self.disk.content_mut().checkpoints.insert(job, (encoded, Vec::new()));
                }
            }
            // A checkpoint has a job's metrics, and each change adds to the last checkpoint.
            // `mark` is the version of the metrics after the change.
            Output::StoreChange { job, mark, change } => {
                if let Some((_, changes)) = self.disk.content_mut().checkpoints.get_mut(&job)
                    && !self.has(Mutation::LoseChanges)
                {
                    changes.push((mark, change));
                }
            }
            Output::DropCheckpoint { job } => {
                self.disk.content_mut().checkpoints.remove(&job);
            }
            Output::StoreResult { result } => {
                let job = result.summary.job;
                self.disk.content_mut().results.insert(job, Arc::clone(&result));
                // The oracle compares the stored result with the committed one.
                effects.push(Effect::Stored(result));
            }

            // Exits and errors. The simulator corrupts no data, so unreadable data is a bug.
            // `Leave` asks the driver to drain the gate, but a simulated gate stops at once.
            Output::Removed | Output::Leave => return ControlFlow::Break(()),
            Output::Outdated => {
                // The gate has found that its disk is an old copy, so it must be replaced.
                effects.push(Effect::Outdated);
                return ControlFlow::Break(());
            }
            Output::Halt(unreadable) => {
                effects.push(Effect::Violation(violation!(Unnumbered, "{unreadable:?}")))
            }
            Output::Event(Event::Malformed { what, error }) => {
                effects.push(Effect::Violation(violation!(Unnumbered, "gate: {what}: {error}")));
            }
            // Annotations of runs, the audit trail, and log events are not simulated.
            Output::StoreMark { .. }
            | Output::Admissions(_)
            | Output::Decided(_)
            | Output::Event(_) => {}
        }
        ControlFlow::Continue(())
    }

    /// Resolves a reply that refers to a stored result, as a real driver does.
    fn resolve_stored_result(&self, reply: Reply) -> Reply {
        let Reply::Stored { job, otherwise } = reply else { return reply };
        match self.disk.content().results.get(&job) {
            Some(result) => Reply::Results(Arc::clone(result)),
            None => Reply::Error(otherwise),
        }
    }
}
