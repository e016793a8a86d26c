//! Drives a manager and its ledger.

use std::time::Duration;

use hyperscale_ledger::{Input as LedgerInput, Ledger, Output as LedgerOutput};
use hyperscale_manager::{Input, Manager, ManagerConfig, Output, Sizing};
use hyperscale_model::{DatacenterId, Time};

use super::disk::Disk;
use super::gate::LOCAL_START_MARGIN;
use super::process::{Effect, Machine, Process, Stimulus, WALL_AT_ZERO};
use crate::case::{Cluster, Role};

pub(super) struct ManagerProcess {
    manager: Manager,
    ledger: Ledger,
    disk: Disk,
}

impl ManagerProcess {
    pub(super) fn start(machine: &Machine, cluster: &Cluster, ledger: Ledger, now: Time) -> Self {
        let datacenter = DatacenterId::from(machine.datacenter.as_str());
        let mut config = ManagerConfig::new(machine.id, datacenter, WALL_AT_ZERO);
        config.name.clone_from(&machine.name);
        config.managers = machine.voters(cluster);
        config.leases_in_pieces = !cluster.is_local;
        if cluster.is_local {
            config.start_margin = LOCAL_START_MARGIN;
            config.sizing = Sizing::All;
        }
        if cluster.needs_lease {
            config.execution_lease = Duration::from_secs_f64(Cluster::SHORT_LEASE);
        }

        let mut manager = Manager::new(config);
        let disk = machine.disk.clone();
        for bytes in disk.content().blobs.values() {
            manager.handle(now, Input::Blob { bytes: bytes.clone() });
        }
        manager.handle(now, Input::Resumed { last_index: ledger.last_index() });
        if ledger.is_founded() {
            manager.handle(now, Input::LedgerExists);
        }
        Self { manager, ledger, disk }
    }

    fn on_ledger_output(&mut self, now: Time, output: LedgerOutput) -> Option<Effect> {
        let input = match output {
            LedgerOutput::Committed { index, entry, proposal } => {
                Input::Committed { index, entry, proposal }
            }
            LedgerOutput::Refused { proposal } => Input::Refused { proposal },
            LedgerOutput::Leadership { leads, leader } => Input::Leadership { leads, leader },
            LedgerOutput::Confirmed { until } => Input::Confirmed { until },
            LedgerOutput::Electorate(electorate) => Input::Electorate(electorate),
            LedgerOutput::TakeSnapshot { index } => Input::TakeSnapshot { index },
            LedgerOutput::Restored { snapshot } => Input::Restored { snapshot },
            LedgerOutput::Send { to, message } => return Some(Effect::SendToLedger(to, message)),
            LedgerOutput::Failed { .. } | LedgerOutput::Dropped { .. } => {
                return Some(Effect::Failure(format!("{output:?}")));
            }
        };
        self.manager.handle(now, input);
        None
    }

    fn on_output(&mut self, now: Time, output: Output) -> Option<Effect> {
        let ledger_input = match output {
            Output::BootstrapLedger { voters } => LedgerInput::Bootstrap { voters },
            Output::ChangeElectorate(change) => LedgerInput::Change(change),
            Output::Propose { proposal, entry } => LedgerInput::Propose { proposal, entry },
            Output::Snapshot { snapshot, .. } => LedgerInput::Snapshot { snapshot },
            Output::Send { to, message } => return Some(Effect::Send(to, message)),
            Output::ConfirmExit { process, asked_by } => {
                return Some(Effect::ConfirmExit { token: process.token, asked_by });
            }
            Output::StoreBlob { hash, bytes } => {
                self.disk.content().blobs.insert(hash, bytes);
                return None;
            }
            Output::Halt(_) | Output::Outdated => {
                return Some(Effect::Failure(format!("{output:?}")));
            }
            // The rest is for logs, for cleaning up, and for the operator. The simulator tests it.
            _ => return None,
        };
        self.ledger.handle(now, ledger_input);
        None
    }
}

impl Process for ManagerProcess {
    fn handle(&mut self, now: Time, stimulus: Stimulus) -> Vec<Effect> {
        let Self { manager, ledger, .. } = self;
        match stimulus {
            Stimulus::Connected { peer, role, incarnation } => {
                let input = match role {
                    Role::Gate => Input::GateConnected { gate: peer },
                    Role::Manager => Input::ManagerConnected { manager: peer },
                    Role::Worker => Input::WorkerConnected { worker: peer, incarnation },
                };
                manager.handle(now, input);
            }
            Stimulus::Disconnected(node) => {
                ledger.handle(now, LedgerInput::Unlinked(node));
                manager.handle(now, Input::Disconnected { node });
            }
            Stimulus::Message(from, message) => {
                manager.handle(now, Input::Message { from, message })
            }
            Stimulus::LedgerMessage(from, message) => {
                ledger.handle(now, LedgerInput::Peer { from, message });
            }
            Stimulus::Request(..) => unreachable!("only gates get requests"),
            Stimulus::Drain => return vec![Effect::Drained],
            Stimulus::Tick => {
                ledger.handle(now, LedgerInput::Tick);
                manager.handle(now, Input::Tick);
            }
        }

        let mut effects = Vec::new();
        loop {
            let ledger_outputs: Vec<LedgerOutput> = self.ledger.drain().collect();
            let outputs: Vec<Output> = self.manager.drain().collect();
            if ledger_outputs.is_empty() && outputs.is_empty() {
                return effects;
            }
            effects.extend(outputs.into_iter().filter_map(|output| self.on_output(now, output)));
            effects
                .extend(ledger_outputs.into_iter().filter_map(|it| self.on_ledger_output(now, it)));
        }
    }

    fn next_deadline(&self) -> Option<Time> {
        [self.manager.next_deadline(), self.ledger.next_deadline()].into_iter().flatten().min()
    }

    fn is_ready(&self, _now: Time) -> bool {
        self.ledger.is_founded()
    }

    fn is_in_charge(&self) -> bool {
        self.manager.leading().is_some()
    }
}
