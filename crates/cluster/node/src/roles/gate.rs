//! Driver of a gate: connects its state machine to the ledger, the disk, links, and clients.
//!
//! A gate leaves in steps, so that its jobs continue elsewhere without waiting for a timeout:
//!
//! | State | Ends when |
//! |---|---|
//! | running | the gate is asked to leave |
//! | giving up its jobs | the state machine has left, and other gates own the jobs |
//! | handing over leadership | this gate does not lead, or is the only voter |
//!
//! After [`LEAVE_LIMIT`], the gate ends even if the last two steps are incomplete.
//!
//! The *ledger* is the gates' replicated log, and its *electorate* is its voters and spares. A
//! *blob* is a plan or data file, named by its hash. A *checkpoint* holds the metrics of a running
//! job, and the *history* holds finished runs. A *coordinator* runs beside the client, and
//! exchanges messages with the test's processes on the workers; gates only relay them.

mod disk;
mod events;
pub(crate) mod handle;
mod tokens;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_gate::{Gate, GateConfig, Input, Output, Reply, RequestId};
use hyperscale_ledger::{Input as LedgerInput, Output as LedgerOutput};
use hyperscale_model::{NodeId, OwnHealth, Role, Time, Version};
use hyperscale_wire::{CoordinatorMessage, GateToGate, Message};
use tokio::sync::{Notify, oneshot, watch};

use self::disk::{GateDisk, read_stored_results};
use self::handle::{Command, GateHandle};
use crate::error::NodeError;
use crate::random::random;
use crate::roles::background::Background;
use crate::roles::drive::{Host, Progress, UnfinishedWork};
use crate::roles::history_transfers::Transfers;
use crate::roles::ledger::{LedgerHost, log_dropped, unreadable};
use crate::roles::mailboxes::Mailboxes;
use crate::security::audit::Audit;
use crate::security::tls::Certificates;
use crate::storage::directory::Storage;
use crate::telemetry::observe::{Component, Count, Observer};
use crate::telemetry::readiness::HealthReport;
use crate::telemetry::traces::Traces;
use crate::timers::LedgerTimers;
use crate::transport::ledger_chunks::LedgerChunks;
use crate::transport::link::LinkEvent;
use crate::transport::links::{Change, Links, RoleStatus};

/// Maximum time for a leaving gate to hand over to the other gates.
const LEAVE_LIMIT: Duration = Duration::from_secs(5);

/// A gate's state machine, with everything that carries out its outputs.
pub(crate) struct GateHost {
    gate: Gate,
    node: NodeId,
    ledger: LedgerHost,
    /// Signals that a background thread has finished a job.
    wakeup: Arc<Notify>,
    disk: GateDisk,
    /// Computations, and reads of the history. Their outcome can be an input of the gate.
    tasks: Background<Option<Input>>,
    pub(crate) handle: GateHandle,
    transfers: Transfers,
    mailboxes: Mailboxes,
    pub(crate) certificates: Option<Certificates>,
    /// The address at which other nodes reach this process.
    pub(crate) own_address: Option<watch::Receiver<SocketAddr>>,
    pub(crate) links: Links,
    chunks: LedgerChunks,
    /// The clients that wait for a reply.
    pending_replies: BTreeMap<RequestId, oneshot::Sender<Reply>>,
    observer: Arc<Observer>,
    /// Deadline for leaving, even if the handover is incomplete.
    leaves_at: Option<Time>,
    /// The ledger was asked to transfer leadership to another gate.
    has_handed_over: bool,
    audit: Audit,
    pub(crate) traces: Traces,
}

impl GateHost {
    /// Restores the gate from its blobs, checkpoints, and ledger, and then calls `open_handle`.
    pub(crate) fn open(
        config: GateConfig,
        timers: LedgerTimers,
        storage: Storage,
        open_handle: impl FnOnce() -> Result<GateHandle, NodeError>,
        observer: Arc<Observer>,
    ) -> Result<Self, NodeError> {
        let now = observer.clock().now();
        let node = config.node;

        let mut gate = Gate::new(config, random()?);
        for bytes in storage.blobs(Role::Gate)? {
            gate.handle(now, Input::Blob { bytes });
        }
        let checkpoints = storage.checkpoints()?;
        for (job, kept) in checkpoints.all()? {
            gate.handle(now, Input::Checkpoint { job, kept });
        }

        let audit = Audit::new(storage.trail("gate")?, Component::Gate, Arc::clone(&observer));
        let wakeup = Arc::default();
        let ledger = LedgerHost::open(&storage, "gate", node, timers, &wakeup, now)?;
        // The last index lets the role detect a start from an old copy of its disk. If the ledger
        // exists, the role must never create another; otherwise, the tick lets it try.
        gate.handle(now, Input::Resumed { last_index: ledger.get().last_index() });
        gate.handle(now, if ledger.get().is_founded() { Input::LedgerExists } else { Input::Tick });

        let links = Links::new(Arc::clone(&observer));
        let handle = open_handle()?;
        Ok(Self {
            gate,
            node,
            ledger,
            disk: GateDisk::new(storage, checkpoints, handle.history.clone(), &wakeup),
            tasks: Background::new("gate-tasks", &wakeup),
            wakeup,
            transfers: Transfers::new(handle.clone()),
            handle,
            certificates: None,
            own_address: None,
            mailboxes: Mailboxes::default(),
            links,
            chunks: LedgerChunks::default(),
            pending_replies: BTreeMap::new(),
            observer,
            leaves_at: None,
            has_handed_over: false,
            audit,
            traces: Traces::default(),
        })
    }

    /// Carries out an output of the ledger. Most outputs become inputs of the gate.
    fn on_ledger(&mut self, now: Time, output: LedgerOutput) -> Result<(), NodeError> {
        let input = match output {
            LedgerOutput::Committed { index, entry, proposal } => {
                Input::Committed { index, entry, proposal }
            }
            LedgerOutput::Refused { proposal } => Input::Refused { proposal },
            LedgerOutput::Leadership { leads, leader } => Input::Leadership { leads, leader },
            LedgerOutput::Electorate(electorate) => Input::Electorate(electorate),
            LedgerOutput::TakeSnapshot { index } => Input::TakeSnapshot { index },
            LedgerOutput::Restored { snapshot } => Input::Restored { snapshot },
            LedgerOutput::Failed { error } => return Err(NodeError::LedgerFailed(error)),
            LedgerOutput::Dropped { from, error } => {
                log_dropped(&self.observer, Component::Gate, from, &error);
                return Ok(());
            }
            LedgerOutput::Send { to, message } => {
                // A ledger message can be larger than a frame, so it is sent in chunks.
                self.chunks.send(&self.links, to, &message);
                return Ok(());
            }
            // A gate grants nothing that depends on a confirmed lease.
            LedgerOutput::Confirmed { .. } => return Ok(()),
        };

        self.gate.handle(now, input);
        Ok(())
    }

    /// Starts to leave. The gate ends once other gates own its jobs and one of them leads.
    fn leave(&mut self, now: Time) {
        if self.leaves_at.is_none() {
            self.links.announce_leaving();
            self.leaves_at = Some(now + LEAVE_LIMIT);
            self.gate.handle(now, Input::Leave);
        }
    }

    /// Carries out an output of the gate, unless it must wait for an earlier write.
    fn on_output(&mut self, now: Time, output: Output) -> Result<(), NodeError> {
        self.disk.hold(now, output).map_or(Ok(()), |output| self.execute(now, output))
    }

    fn finish_background_work(&mut self, now: Time) -> Result<(), NodeError> {
        for input in self.disk.take_inputs()? {
            self.gate.handle(now, input);
        }
        while let Some(output) = self.disk.release(now) {
            self.execute(now, output)?;
        }

        while let Some(outcome) = self.tasks.take_outcome()? {
            outcome.into_iter().for_each(|input| self.gate.handle(now, input));
        }
        Ok(())
    }

    /// Carries out an output of the gate. An error stops the node.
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

            Output::Send { to, message } => self.links.send(to, &message),
            Output::Reply { id, reply } => self.send_reply(id, reply)?,
            Output::FetchHistory { from } => self.transfers.fetch(from),

            Output::Compute(task) => self.tasks.start(|| Some(Input::Computed(task.run())))?,
            Output::StoreBlob { hash, bytes } => self.disk.store_blob(hash, bytes)?,
            Output::TryStoreBlob { hash, bytes } => self.disk.try_store_blob(hash, bytes)?,
            Output::DropBlobs { needed } => self.disk.drop_blobs(needed)?,

            Output::StoreCheckpoint { job, checkpoint } => {
                self.disk.store_checkpoint(job, checkpoint)?
            }
            // A change extends the checkpoint, and `mark` is the resulting version of the metrics.
            Output::StoreChange { job, mark, change } => {
                self.disk.store_change(job, mark, change)?
            }
            Output::DropCheckpoint { job } => self.disk.drop_checkpoint(job)?,
            Output::StoreResult { result } => self.disk.store_result(result)?,
            // Here, `mark` is an annotation of a run.
            Output::StoreMark { mark } => self.disk.store_annotation(mark)?,

            Output::Admissions(admissions) => {
                self.links.address_book.update(admissions.address_book());
                self.handle.admissions.send_replace(admissions);
            }
            Output::Decided(decision) => self.audit.note(&decision),
            Output::Event(event) => {
                self.traces.on_gate(now, &event);
                events::log(&self.observer, &event);
            }
        }
        Ok(())
    }

    /// Sends a reply to the client that waits for it. The state machine cannot read the history, so
    /// a reply that refers to stored results is completed here.
    fn send_reply(&mut self, id: RequestId, reply: Reply) -> Result<(), NodeError> {
        let Some(client) = self.pending_replies.remove(&id) else { return Ok(()) };
        let observer = Arc::clone(&self.observer);
        let respond = move |reply| {
            if client.send(reply).is_err() {
                observer.count(Count::ReplyUnwanted);
                tracing::debug!(request = id.0, "response discarded, client disconnected");
            }
        };

        let Reply::Stored { job, otherwise } = reply else {
            respond(reply);
            return Ok(());
        };
        let handle = self.handle.clone();
        self.tasks.start(move || {
            respond(read_stored_results(&handle, job, otherwise));
            None
        })
    }

    /// Tells the gate where a node listens. A role of this process announces no address.
    fn report_address(&mut self, now: Time, node: NodeId, announced: Option<SocketAddr>) {
        let own = self.own_address.as_ref().map(|address| *address.borrow());
        if let Some(address) = announced.or(own) {
            self.gate.handle(now, Input::Address { node, address });
        }
    }

    /// Routes a message to the ledger, a history transfer, a coordinator, or the gate itself.
    fn on_message(&mut self, now: Time, from: NodeId, message: Message) {
        let Some(message) =
            self.chunks.receive(from, message, |input| self.ledger.handle(now, input))
        else {
            return; // The ledger has consumed the message.
        };

        match message {
            Message::GateToGate(GateToGate::History(transfer)) => {
                self.transfers.receive(&self.links, from, transfer);
            }
            Message::Coordinator(message) => self.mailboxes.add(*message),
            message => self.gate.handle(now, Input::Message { from, message }),
        }
    }

    fn forward_coordinator_messages(&self, messages: Vec<CoordinatorMessage>) {
        // The client names the manager, and must not reach any other node.
        for message in messages {
            if self.links.has_role(message.manager, Role::Manager) {
                self.links.send(message.manager, &Message::Coordinator(message.into()));
            }
        }
    }

    /// Executes outputs until none is left. The outputs of the gate and of the ledger are inputs of
    /// each other, so one round can cause another.
    fn execute_all(&mut self, now: Time) -> Result<(), NodeError> {
        loop {
            if let Some(voters) = self.links.founding.take() {
                tracing::info!(voters = voters.len(), "gates' ledger created");
                self.ledger.handle(now, LedgerInput::Bootstrap { voters });
            }

            self.finish_background_work(now)?;
            let ledger_outputs = self.ledger.drain(now)?;
            let outputs: Vec<Output> = self.gate.drain().collect();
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
}

impl Host for GateHost {
    type Command = Command;
    const ROLE: Role = Role::Gate;

    fn on_link(&mut self, now: Time, event: LinkEvent) {
        let change = self.links.handle_event(event);
        if let Change::Up(peer) = &change {
            self.report_address(now, peer.node, peer.address);
        }

        let input = match change {
            Change::Up(peer) if peer.role == Role::Gate => {
                // The link may replace an earlier one, whose unfinished transfers cannot continue.
                self.chunks.connect(peer.node);
                self.transfers.disconnect(peer.node);
                Input::GateConnected { gate: peer.node }
            }
            Change::Up(peer) => Input::ManagerConnected { manager: peer.node },

            Change::Message(from, message) => return self.on_message(now, from, *message),

            Change::Down(node) => {
                self.transfers.disconnect(node);
                self.ledger.handle(now, LedgerInput::Unlinked(node));
                Input::Disconnected { node }
            }
            Change::Nothing => return,
        };

        self.gate.handle(now, input);
    }

    fn on_command(&mut self, now: Time, command: Command) {
        match command {
            Command::Request { id, client, request, reply } => {
                self.pending_replies.insert(id, reply);
                self.gate.handle(now, Input::Request { id, client, request });
            }
            // The client has disconnected before its reply.
            Command::Abandon { id } => {
                self.pending_replies.remove(&id);
                self.gate.handle(now, Input::RequestAbandoned { id });
            }

            Command::SendCoordinatorMessages(messages) => {
                self.forward_coordinator_messages(messages)
            }
            Command::FetchCoordinatorMessages(job, reader) => {
                // Messages from workers wait in the job's mailbox until its coordinator asks.
                self.mailboxes.fetch(now, job, reader)
            }

            // Background tasks query and copy the histories of other gates. They send their
            // messages through this driver, which owns the links.
            Command::History { to, transfer, reply } => {
                self.transfers.send(&self.links, to, transfer, reply);
            }
            Command::HistoryFetched { is_done } => {
                self.gate.handle(now, Input::HistoryFetched { is_done });
            }

            // Gossip reports that another gate has died or left.
            Command::MemberGone { node } => self.gate.handle(now, Input::MemberGone { node }),
            Command::Leave => self.leave(now),
        }
    }

    fn tick(&mut self, now: Time) {
        self.mailboxes.expire(now);
        self.ledger.handle(now, LedgerInput::Tick);
        self.report_address(now, self.node, None);

        // The certificate may have been renewed, so its expiry is passed on each time. No separate
        // tick is needed then, because every input also acts as a tick.
        let input = match self.certificates.as_ref().and_then(Certificates::expires_at) {
            Some(ends) => Input::Certificate { ends },
            None => Input::Tick,
        };
        self.gate.handle(now, input);
    }

    fn next_deadline(&self) -> Option<Time> {
        let deadlines = [self.gate.next_deadline(), self.ledger.next_deadline(), self.leaves_at];
        deadlines.into_iter().flatten().min()
    }

    fn report(&mut self, now: Time) -> HealthReport {
        let status = RoleStatus {
            role: Self::ROLE,
            node: self.node,
            is_leaving: self.leaves_at.is_some(),
            takes_part: self.gate.has_session(),
        };
        self.links.report(now, self.ledger.get(), status)
    }

    fn on_health(&mut self, now: Time, health: OwnHealth) {
        if let Some(gossip) = &self.links.gossip_handle {
            gossip.publish_health(health, Version::default());
        }
        self.gate.handle(now, Input::Health(health));
    }

    fn wakeup(&self) -> Arc<Notify> {
        Arc::clone(&self.wakeup)
    }

    fn unfinished_work(&self) -> Vec<UnfinishedWork> {
        self.gate
            .active()
            .map(|job| UnfinishedWork { job, description: "job".to_owned() })
            .collect()
    }

    fn flush(&mut self, now: Time) -> Result<Progress, NodeError> {
        self.execute_all(now)?;
        self.links.forward_address_book(Self::ROLE);
        self.handle.set_outdated(self.gate.why_outdated(now));

        let Some(leaves_at) = self.leaves_at else { return Ok(Progress::Running) };

        if self.gate.has_left() && !self.has_handed_over {
            self.has_handed_over = true;
            self.ledger.handle(now, LedgerInput::HandOver);
            return self.flush(now);
        }

        let awaits_successor =
            self.gate.leads() && self.ledger.get().status().voters != [self.node].into();
        let is_settled = self.disk.is_idle() && self.ledger.is_idle();
        if now >= leaves_at || (self.gate.has_left() && !awaits_successor && is_settled) {
            self.links.close();
            return Ok(Progress::Left);
        }
        Ok(Progress::Running)
    }
}
