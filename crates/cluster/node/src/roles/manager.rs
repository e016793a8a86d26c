//! Driver of a manager: connects its state machine to the ledger, the disk, and links.
//!
//! The *ledger* is the replicated log of the datacenter's managers, and its *electorate* is its
//! voters and spares. A *blob* is a plan or data file, named by its hash.

mod events;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_ledger::{Input as LedgerInput, Output as LedgerOutput};
use hyperscale_manager::{Input, Manager, ManagerConfig, Output};
use hyperscale_model::{NodeId, OwnHealth, Role, Time, Version};
use hyperscale_wire::{ExitProbe, Hello, ManagerToGate, ManagerToWorker, Message, ProcessIdentity};
use tokio::sync::{Notify, mpsc};

use crate::discovery::exit_probe::{Kubernetes, PodQueryError, has_ended_here};
use crate::discovery::members::MemberUpdate;
use crate::error::NodeError;
use crate::roles::background::WriteBehind;
use crate::roles::drive::{Host, Progress, UnfinishedWork, deliver};
use crate::roles::ledger::{LedgerHost, log_dropped, unreadable};
use crate::security::audit::Audit;
use crate::storage::directory::Storage;
use crate::telemetry::observe::{Component, Observer};
use crate::telemetry::readiness::HealthReport;
use crate::telemetry::traces::Traces;
use crate::timers::LedgerTimers;
use crate::transport::ledger_chunks::LedgerChunks;
use crate::transport::link::LinkEvent;
use crate::transport::links::{Change, Links, RoleStatus};

/// Maximum time for a leaving leader to wait for a successor.
const LEAVE_LIMIT: Duration = Duration::from_secs(2);

/// An input of the manager that does not arrive through a link.
#[derive(Debug)]
pub(crate) enum Command {
    Gossip(MemberUpdate),
    /// The outcome of asking Kubernetes about the worker process with this token.
    PodProbed {
        token: u64,
        has_ended: Result<bool, PodQueryError>,
    },
    Leave,
}

/// The means to ask Kubernetes whether the container of a worker has terminated.
#[derive(Debug, Clone)]
pub(crate) struct PodProbe {
    pub(crate) kubernetes: Kubernetes,
    /// The manager's own command queue.
    pub(crate) responses: mpsc::Sender<Command>,
}

/// A manager's state machine, with everything that carries out its outputs.
pub(crate) struct ManagerHost {
    manager: Manager,
    node: NodeId,
    ledger: LedgerHost,
    /// Signals that a background thread has finished a job.
    wakeup: Arc<Notify>,
    storage: Storage,
    disk: WriteBehind<Input, Output>,
    pub(crate) links: Links,
    chunks: LedgerChunks,
    observer: Arc<Observer>,
    /// Deadline for leaving, even without a successor.
    leaves_at: Option<Time>,
    audit: Audit,
    pub(crate) traces: Traces,
    /// `None` outside of Kubernetes.
    pub(crate) pod_probe: Option<PodProbe>,
    /// The tokens of the processes about which Kubernetes is being asked.
    pending_probes: BTreeSet<u64>,
}

impl ManagerHost {
    /// Restores the manager from its blobs and its ledger.
    pub(crate) fn open(
        config: ManagerConfig,
        timers: LedgerTimers,
        storage: Storage,
        observer: Arc<Observer>,
    ) -> Result<Self, NodeError> {
        let now = observer.clock().now();
        let node = config.node;

        let mut manager = Manager::new(config);
        for bytes in storage.blobs(Role::Manager)? {
            manager.handle(now, Input::Blob { bytes });
        }

        let audit =
            Audit::new(storage.trail("manager")?, Component::Manager, Arc::clone(&observer));
        let wakeup = Arc::default();
        let ledger = LedgerHost::open(&storage, "manager", node, timers, &wakeup, now)?;
        // The last index lets the role detect a start from an old copy of its disk. If the ledger
        // exists, the role must never create another; otherwise, the tick lets it try.
        manager.handle(now, Input::Resumed { last_index: ledger.get().last_index() });
        manager
            .handle(now, if ledger.get().is_founded() { Input::LedgerExists } else { Input::Tick });

        let links = Links::new(Arc::clone(&observer));
        let chunks = LedgerChunks::default();
        Ok(Self {
            manager,
            node,
            ledger,
            storage,
            disk: WriteBehind::new("manager-disk", &wakeup),
            wakeup,
            links,
            chunks,
            observer,
            leaves_at: None,
            audit,
            traces: Traces::default(),
            pod_probe: None,
            pending_probes: BTreeSet::new(),
        })
    }

    /// Carries out an output of the ledger. Most outputs become inputs of the manager.
    fn on_ledger(&mut self, now: Time, output: LedgerOutput) -> Result<(), NodeError> {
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
            LedgerOutput::Failed { error } => return Err(NodeError::LedgerFailed(error)),
            LedgerOutput::Dropped { from, error } => {
                log_dropped(&self.observer, Component::Manager, from, &error);
                return Ok(());
            }
            LedgerOutput::Send { to, message } => {
                self.chunks.send(&self.links, to, &message);
                return Ok(());
            }
        };

        self.manager.handle(now, input);
        Ok(())
    }

    /// Starts to leave. A leader first hands over, unless it is the only voter.
    fn leave(&mut self, now: Time) {
        if self.leaves_at.is_some() {
            return;
        }

        self.links.announce_leaving();
        let is_alone = self.ledger.get().status().voters.len() <= 1;
        self.leaves_at = Some(if is_alone { now } else { now + LEAVE_LIMIT });
        self.ledger.handle(now, LedgerInput::HandOver);
    }

    /// Looks for proof that the process of a worker has ended, and reports only such a proof. With
    /// it, the leader `asked_by` can move the worker's load before the lease expires.
    fn probe_exit(&mut self, now: Time, process: ProcessIdentity, asked_by: NodeId) {
        let token = process.token;
        if has_ended_here(&process) {
            return self.confirm_exit(now, token, asked_by);
        }

        // Kubernetes gives all managers the same response, so only the leader itself asks.
        if asked_by != self.node {
            return;
        }
        let Some(container) = process.container else { return };
        let Some(probe) = self.pod_probe.clone() else { return };

        if self.pending_probes.insert(token) {
            tokio::task::spawn_local(async move {
                let has_ended = probe.kubernetes.has_ended(&container).await;
                deliver(&probe.responses, Command::PodProbed { token, has_ended }).await;
            });
        }
    }

    fn on_pod_probed(&mut self, now: Time, token: u64, has_ended: Result<bool, PodQueryError>) {
        self.pending_probes.remove(&token);

        match has_ended {
            Ok(true) => self.confirm_exit(now, token, self.node),
            Ok(false) => {}
            Err(error) => {
                if let Some(held_back) = self.observer.record_error(Component::Manager, "pods", "")
                {
                    let error = error.to_string();
                    tracing::warn!(error, held_back, "failed to ask Kubernetes about a worker");
                }
            }
        }
    }

    fn confirm_exit(&mut self, now: Time, token: u64, asked_by: NodeId) {
        let message = ExitProbe::ProcessEnded { token }.into();
        if asked_by == self.node {
            self.manager.handle(now, Input::Message { from: self.node, message });
        } else {
            self.links.send(asked_by, &message);
        }
    }

    /// Carries out an output of the manager, unless it must wait for an earlier write.
    fn on_output(&mut self, now: Time, output: Output) -> Result<(), NodeError> {
        let ready = if may_promise_blob(&output) { self.disk.hold(output) } else { Some(output) };
        ready.map_or(Ok(()), |output| self.execute(now, output))
    }

    fn finish_background_work(&mut self, now: Time) -> Result<(), NodeError> {
        for input in self.disk.take_inputs()? {
            self.manager.handle(now, input);
        }
        while let Some(output) = self.disk.release() {
            self.execute(now, output)?;
        }
        Ok(())
    }

    /// Carries out an output of the manager. An error stops the node.
    fn execute(&mut self, now: Time, output: Output) -> Result<(), NodeError> {
        match output {
            // `execute_all` creates the ledger once that is allowed. This node may first have to
            // find its own address in the list of voters.
            Output::BootstrapLedger { voters } => self.links.founding.request(voters),
            Output::ChangeElectorate(change) => {
                self.ledger.handle(now, LedgerInput::Change(change));
            }
            Output::Propose { proposal, entry } => {
                self.ledger.handle(now, LedgerInput::Propose { proposal, entry });
            }
            Output::Snapshot { snapshot, .. } => {
                self.ledger.handle(now, LedgerInput::Snapshot { snapshot });
            }

            // `Outdated` means a start from an old copy of the data directory, and `Halt` that a
            // committed entry or a snapshot cannot be read.
            Output::Removed => return Err(NodeError::Removed),
            Output::Outdated => return Err(NodeError::Outdated { node: self.node }),
            Output::Halt(data) => return Err(unreadable(self.ledger.get(), data)),
            Output::Leave => self.leave(now),

            Output::Send { to, message } => self.send(now, to, &message),
            Output::ConfirmExit { process, asked_by } => self.probe_exit(now, process, asked_by),

            Output::StoreBlob { .. } | Output::DropBlobs { .. } if !self.storage.is_durable() => {}
            Output::StoreBlob { hash, bytes } => {
                let storage = self.storage.clone();
                self.disk.write(move || {
                    // A large blob comes back as a memory mapping, which replaces the copy on the heap.
                    let mapped = storage.put_blob(Role::Manager, hash, &bytes)?;
                    Ok(mapped.map(|bytes| Input::BlobStored { hash, bytes }))
                })?;
            }
            Output::DropBlobs { needed } => {
                let storage = self.storage.clone();
                self.disk
                    .write(move || storage.drop_blobs(Role::Manager, &needed).map(|()| None))?;
            }

            Output::Decided(decision) => self.audit.note(&decision),
            Output::Event(event) => {
                self.traces.on_manager(now, &event);
                events::log(&self.observer, &event);
            }
        }
        Ok(())
    }

    /// Sends a message. A request for a blob that the gate of this process holds is served at once.
    fn send(&mut self, now: Time, to: NodeId, message: &Message) {
        match self.storage.shared_blobs.requested_by(message) {
            Some((hash, bytes)) => {
                self.manager.handle(now, Input::BlobShared { from: to, hash, bytes });
            }
            None => self.links.send(to, message),
        }
    }

    /// Executes outputs until none is left. The outputs of the manager and of the ledger are inputs
    /// of each other, so one round can cause another.
    fn execute_all(&mut self, now: Time) -> Result<(), NodeError> {
        loop {
            if let Some(voters) = self.links.founding.take() {
                tracing::info!(voters = voters.len(), "datacenter's ledger created");
                self.ledger.handle(now, LedgerInput::Bootstrap { voters });
            }

            self.finish_background_work(now)?;
            let ledger_outputs = self.ledger.drain(now)?;
            let outputs: Vec<Output> = self.manager.drain().collect();
            if ledger_outputs.is_empty() && outputs.is_empty() {
                self.ledger.finish_start();
                return Ok(());
            }

            for output in outputs {
                self.on_output(now, output)?;
            }
            for output in ledger_outputs {
                self.on_ledger(now, output)?;
            }
        }
    }

    fn on_link_up(&mut self, now: Time, peer: &Hello) {
        self.links.advertise_managers(peer.node);
        self.links.introduce_neighbors(peer.node);

        let input = match peer.role {
            Role::Gate => Input::GateConnected { gate: peer.node },
            Role::Manager => {
                self.chunks.connect(peer.node);
                Input::ManagerConnected { manager: peer.node }
            }
            Role::Worker => {
                Input::WorkerConnected { worker: peer.node, incarnation: peer.incarnation }
            }
        };
        self.manager.handle(now, input);
    }

    /// Routes a message to the ledger, toward a coordinator or its worker, or to the manager
    /// itself.
    fn on_message(&mut self, now: Time, from: NodeId, message: Message) {
        match self.chunks.receive(from, message, |input| self.ledger.handle(now, input)) {
            Some(Message::Coordinator(message)) => self.links.relay(from, message),
            Some(message) => self.manager.handle(now, Input::Message { from, message }),
            None => {} // The ledger has consumed the message.
        }
    }
}

/// Whether an output may tell another node that this one has stored a blob. What keeps the running
/// load going does not.
const fn may_promise_blob(output: &Output) -> bool {
    if let Output::Send { message, .. } = output {
        return !matches!(
            message,
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. })
                | Message::DeltaAck { .. }
                | Message::ManagerToGate(
                    ManagerToGate::ProbeAck { .. } | ManagerToGate::Batch { .. }
                )
        );
    }
    matches!(output, Output::Propose { .. } | Output::Snapshot { .. } | Output::ChangeElectorate(_))
}

impl Host for ManagerHost {
    type Command = Command;
    const ROLE: Role = Role::Manager;

    fn on_link(&mut self, now: Time, event: LinkEvent) {
        match self.links.handle_event(event) {
            Change::Up(peer) => self.on_link_up(now, &peer),
            Change::Message(from, message) => self.on_message(now, from, *message),
            Change::Down(node) => {
                self.ledger.handle(now, LedgerInput::Unlinked(node));
                self.manager.handle(now, Input::Disconnected { node });
            }
            Change::Nothing => {}
        }
    }

    fn on_command(&mut self, now: Time, command: Command) {
        match command {
            Command::Gossip(MemberUpdate::Gone { node }) => {
                self.manager.handle(now, Input::MemberGone { node })
            }
            Command::Gossip(MemberUpdate::Health { node, version, health }) => {
                self.manager.handle(now, Input::MemberHealth { node, as_of: version, health });
            }
            Command::PodProbed { token, has_ended } => self.on_pod_probed(now, token, has_ended),
            Command::Leave => self.leave(now),
        }
    }

    fn tick(&mut self, now: Time) {
        self.ledger.handle(now, LedgerInput::Tick);
        self.manager.handle(now, Input::Tick);
    }

    fn next_deadline(&self) -> Option<Time> {
        let deadlines = [self.manager.next_deadline(), self.ledger.next_deadline(), self.leaves_at];
        deadlines.into_iter().flatten().min()
    }

    fn report(&mut self, now: Time) -> HealthReport {
        let status = RoleStatus {
            role: Self::ROLE,
            node: self.node,
            is_leaving: self.leaves_at.is_some(),
            takes_part: !self.manager.is_taking_over(),
        };
        self.links.report(now, self.ledger.get(), status)
    }

    fn on_health(&mut self, now: Time, health: OwnHealth) {
        if let Some(gossip) = &self.links.gossip_handle {
            gossip.publish_health(health, Version::NONE);
        }
        self.manager.handle(now, Input::Health(health));
    }

    fn wakeup(&self) -> Arc<Notify> {
        Arc::clone(&self.wakeup)
    }

    fn unfinished_work(&self) -> Vec<UnfinishedWork> {
        if self.manager.leading().is_none() {
            return Vec::new(); // Only the leader logs the open attempts.
        }

        let attempts = self.manager.state().open_attempts();
        attempts
            .map(|(attempt, record)| UnfinishedWork {
                job: attempt.shard.job,
                description: format!("{attempt} on {}", record.worker),
            })
            .collect()
    }

    fn flush(&mut self, now: Time) -> Result<Progress, NodeError> {
        self.execute_all(now)?;
        self.links.forward_address_book(Self::ROLE);

        let Some(leaves_at) = self.leaves_at else { return Ok(Progress::Running) };
        if now >= leaves_at || self.manager.leading().is_none() {
            self.links.close();
            return Ok(Progress::Left);
        }
        Ok(Progress::Running)
    }
}
