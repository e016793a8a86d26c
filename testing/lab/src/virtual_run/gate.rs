//! Drives a gate and its ledger.

use std::time::Duration;

use hyperscale_gate::{Event, Gate, GateConfig, Input, Output};
use hyperscale_ledger::{Input as LedgerInput, Ledger, Output as LedgerOutput};
use hyperscale_model::{ClientId, Time};

use super::disk::Disk;
use super::process::{Effect, Machine, Process, Stimulus, WALL_AT_ZERO};
use crate::case::{Cluster, Role};

/// `hyperscale run` has this window and this margin.
const LOCAL_WINDOW: Duration = Duration::from_millis(250);
pub(super) const LOCAL_START_MARGIN: Duration = Duration::from_millis(2);

pub(super) struct GateProcess {
    gate: Gate,
    ledger: Ledger,
    disk: Disk,
}

impl GateProcess {
    pub(super) fn start(machine: &Machine, cluster: &Cluster, ledger: Ledger, now: Time) -> Self {
        let mut config = GateConfig::new(machine.id, machine.incarnation, WALL_AT_ZERO, [7; 32]);
        config.name.clone_from(&machine.name);
        config.gates = machine.voters(cluster);
        if cluster.is_local {
            config.window = LOCAL_WINDOW;
            config.start_margin = LOCAL_START_MARGIN;
            config.stores_checkpoints = false;
            config.has_only_local_worker = true;
        }

        let mut gate = Gate::new(config, machine.token());
        let disk = machine.disk.clone();
        for bytes in disk.content().blobs.values() {
            gate.handle(now, Input::Blob { bytes: bytes.clone() });
        }
        for (job, kept) in &disk.content().checkpoints {
            gate.handle(now, Input::Checkpoint { job: *job, kept: kept.clone() });
        }
        gate.handle(now, Input::Resumed { last_index: ledger.last_index() });
        if ledger.is_founded() {
            gate.handle(now, Input::LedgerExists);
        }
        Self { gate, ledger, disk }
    }

    fn on_ledger_output(&mut self, now: Time, output: LedgerOutput) -> Option<Effect> {
        let input = match output {
            LedgerOutput::Committed { index, entry, proposal } => {
                Input::Committed { index, entry, proposal }
            }
            LedgerOutput::Refused { proposal } => Input::Refused { proposal },
            LedgerOutput::Leadership { leads, leader } => Input::Leadership { leads, leader },
            LedgerOutput::Electorate(electorate) => Input::Electorate(electorate),
            LedgerOutput::TakeSnapshot { index } => Input::TakeSnapshot { index },
            LedgerOutput::Restored { snapshot } => Input::Restored { snapshot },
            LedgerOutput::Confirmed { .. } => return None,
            LedgerOutput::Send { to, message } => return Some(Effect::SendToLedger(to, message)),
            LedgerOutput::Failed { .. } | LedgerOutput::Dropped { .. } => {
                return Some(Effect::Failure(format!("{output:?}")));
            }
        };
        self.gate.handle(now, input);
        None
    }

    fn on_output(&mut self, now: Time, output: Output) -> Option<Effect> {
        let Self { gate, ledger, disk } = self;
        match output {
            Output::Send { to, message } => return Some(Effect::Send(to, message)),
            Output::Reply { id, reply } => return Some(Effect::Reply(id, reply)),
            Output::StoreResult { result } => return Some(Effect::Result(result)),
            Output::Halt(_) | Output::Outdated | Output::Event(Event::Malformed { .. }) => {
                return Some(Effect::Failure(format!("{output:?}")));
            }
            Output::Compute(task) => gate.handle(now, Input::Computed(task.run())),

            Output::BootstrapLedger { voters } => {
                ledger.handle(now, LedgerInput::Bootstrap { voters })
            }
            Output::ChangeElectorate(change) => ledger.handle(now, LedgerInput::Change(change)),
            Output::Propose { proposal, entry } => {
                ledger.handle(now, LedgerInput::Propose { proposal, entry });
            }
            Output::Snapshot { snapshot, .. } => {
                ledger.handle(now, LedgerInput::Snapshot { snapshot })
            }

            Output::StoreBlob { hash, bytes } => {
                disk.content().blobs.insert(hash, bytes);
            }
            Output::TryStoreBlob { hash, bytes } => {
                disk.content().blobs.insert(hash, bytes.clone());
                gate.handle(now, Input::BlobStored { hash, bytes });
            }
            Output::StoreCheckpoint { job, checkpoint } => match checkpoint.encode() {
                Ok(encoded) => {
                    gate.handle(now, Input::CheckpointStored { job, bytes: encoded.len() });
                    disk.content().checkpoints.insert(job, (encoded, Vec::new()));
                }
                Err(error) => return Some(Effect::Failure(error.to_string())),
            },
            Output::StoreChange { job, mark, change } => {
                disk.content().checkpoints.get_mut(&job)?.1.push((mark, change));
            }

            // The rest is for logs, for cleaning up, and for the operator. The simulator tests it.
            _ => {}
        }
        None
    }
}

impl Process for GateProcess {
    fn handle(&mut self, now: Time, stimulus: Stimulus) -> Vec<Effect> {
        let Self { gate, ledger, .. } = self;
        match stimulus {
            Stimulus::Connected { peer, role: Role::Gate, .. } => {
                gate.handle(now, Input::GateConnected { gate: peer });
            }
            Stimulus::Connected { peer, .. } => {
                gate.handle(now, Input::ManagerConnected { manager: peer });
            }
            Stimulus::Disconnected(node) => {
                ledger.handle(now, LedgerInput::Unlinked(node));
                gate.handle(now, Input::Disconnected { node });
            }
            Stimulus::Message(from, message) => gate.handle(now, Input::Message { from, message }),
            Stimulus::LedgerMessage(from, message) => {
                ledger.handle(now, LedgerInput::Peer { from, message });
            }
            Stimulus::Request(id, request) => {
                gate.handle(now, Input::Request { id, client: ClientId::from("local"), request });
            }
            Stimulus::Drain => return vec![Effect::Drained],
            Stimulus::Tick => {
                ledger.handle(now, LedgerInput::Tick);
                gate.handle(now, Input::Tick);
            }
        }

        let mut effects = Vec::new();
        loop {
            let ledger_outputs: Vec<LedgerOutput> = self.ledger.drain().collect();
            let outputs: Vec<Output> = self.gate.drain().collect();
            if ledger_outputs.is_empty() && outputs.is_empty() {
                return effects;
            }
            effects.extend(outputs.into_iter().filter_map(|output| self.on_output(now, output)));
            effects
                .extend(ledger_outputs.into_iter().filter_map(|it| self.on_ledger_output(now, it)));
        }
    }

    fn next_deadline(&self) -> Option<Time> {
        [self.gate.next_deadline(), self.ledger.next_deadline()].into_iter().flatten().min()
    }

    fn is_ready(&self, _now: Time) -> bool {
        self.gate.has_session()
    }

    fn is_in_charge(&self) -> bool {
        self.gate.owned().next().is_some()
    }
}
