//! Driver of a gate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_gate::{
    DatacenterChange, Event, Gate, GateConfig, Input, Output, Reply, Request, RequestId,
};
use hyperscale_history::{History, HistoryError, Retention};
use hyperscale_ledger::{Input as LedgerInput, Ledger, LedgerConfig, Output as LedgerOutput};
use hyperscale_model::{
    ClientId, Electorate, EndStatus, JobId, NodeId, Role, Time, TraceId, Unreadable, release_needed,
};
use hyperscale_wire::{GateToGate, HistoryTransfer, Letter, Message};
use tokio::sync::{mpsc, oneshot};

use crate::error::{NodeError, chain};
use crate::random::random;
use crate::roles::drive::{Host, Progress};
use crate::roles::histories::{ChunkReply, Transfers};
use crate::roles::mailboxes::Mailboxes;
use crate::security::audit::Audit;
use crate::security::tls::Certificates;
use crate::storage::checkpoints::Checkpoints;
use crate::storage::directory::Storage;
use crate::telemetry::observe::{Count, Observer, Part};
use crate::telemetry::readiness::HealthReport;
use crate::telemetry::traces::Traces;
use crate::timers::LedgerTimers;
use crate::transport::ledger_chunks::LedgerChunks;
use crate::transport::link::LinkEvent;
use crate::transport::links::{Change, Links, RoleStatus};

/// Maximum time for a leaving gate to hand over to the other gates.
const LEAVE_LIMIT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) enum Command {
    SendLetters(Vec<Letter>),
    FetchLetters(JobId, oneshot::Sender<Vec<Letter>>),
    Request {
        id: RequestId,
        client: ClientId,
        request: Request,
        reply: oneshot::Sender<Reply>,
    },
    Abandon {
        id: RequestId,
    },
    /// Gossip reports that a gate is dead or has left.
    Gone {
        node: NodeId,
    },
    /// Sends `transfer` to another gate. `reply` receives the response to the query with that
    /// number.
    History {
        to: NodeId,
        transfer: HistoryTransfer,
        reply: Option<(u64, ChunkReply)>,
    },
    HistoryFetched {
        is_done: bool,
    },
    Leave,
}

/// Sends requests to a gate, from any thread.
#[derive(Debug, Clone)]
pub struct GateHandle {
    pub(crate) commands: mpsc::Sender<Command>,
    pub(crate) last: Arc<AtomicU64>,
    pub(crate) observer: Arc<Observer>,
    pub(crate) history: History,
    pub(crate) retention: Retention,
}

/// Abandons a request if it is dropped before the reply arrives.
struct AbandonGuard<'a> {
    commands: &'a mpsc::Sender<Command>,
    id: RequestId,
    is_answered: bool,
}

impl Drop for AbandonGuard<'_> {
    fn drop(&mut self) {
        if !self.is_answered && self.commands.try_send(Command::Abandon { id: self.id }).is_err() {
            tracing::debug!("request not delivered, gate busy or stopped");
        }
    }
}

impl GateHandle {
    /// Sends letters of a coordinator to their workers.
    ///
    /// # Errors
    ///
    /// If the gate has stopped.
    pub async fn send_letters(&self, letters: Vec<Letter>) -> Result<(), NodeError> {
        self.commands.send(Command::SendLetters(letters)).await.map_err(|_gone| NodeError::Stopped)
    }

    /// Waits for letters to the coordinator of a job. A later call ends the wait without any.
    ///
    /// # Errors
    ///
    /// If the gate has stopped.
    pub async fn fetch_letters(&self, job: JobId) -> Result<Vec<Letter>, NodeError> {
        let (reader, letters) = oneshot::channel();
        let sent = self.commands.send(Command::FetchLetters(job, reader)).await;
        sent.map_err(|_gone| NodeError::Stopped)?;
        Ok(letters.await.unwrap_or_default())
    }

    /// The metrics and health of the gate's process.
    #[must_use]
    pub fn observer(&self) -> &Arc<Observer> {
        &self.observer
    }

    /// This gate's own store of finished runs.
    #[must_use]
    pub const fn history(&self) -> &History {
        &self.history
    }

    /// Sends a request and waits for the reply. Dropping the future abandons the request.
    ///
    /// # Errors
    ///
    /// If the gate has stopped.
    pub async fn ask(&self, client: ClientId, request: Request) -> Result<Reply, NodeError> {
        let id = RequestId(self.last.fetch_add(1, Ordering::Relaxed));
        let (reply, answer) = oneshot::channel();
        let command = Command::Request { id, client, request, reply };
        self.commands.send(command).await.map_err(|_gone| NodeError::Stopped)?;
        let mut waiting = AbandonGuard { commands: &self.commands, id, is_answered: false };
        let answer = answer.await.map_err(|_gone| NodeError::Stopped);
        waiting.is_answered = true;
        answer
    }
}

pub(crate) struct GateHost {
    gate: Gate,
    node: NodeId,
    ledger: Ledger,
    storage: Storage,
    pub(crate) handle: GateHandle,
    transfers: Transfers,
    mailboxes: Mailboxes,
    pub(crate) certificates: Option<Certificates>,
    checkpoints: Checkpoints,
    pub(crate) links: Links,
    chunks: LedgerChunks,
    waiting: BTreeMap<RequestId, oneshot::Sender<Reply>>,
    observer: Arc<Observer>,
    /// Deadline for leaving, even if the handover is incomplete.
    leaves_at: Option<Time>,
    /// The ledger was asked to transfer leadership to another gate.
    has_handed_over: bool,
    audit: Audit,
    pub(crate) traces: Traces,
}

impl GateHost {
    pub(crate) fn open(
        config: GateConfig,
        timers: LedgerTimers,
        storage: Storage,
        handle: impl FnOnce() -> Result<GateHandle, NodeError>,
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
        let audit = Audit::new(storage.trail("gate")?, Part::Gate, Arc::clone(&observer));
        let ledger = open_ledger(&storage, "gate", node, timers, now)?;
        gate.handle(now, Input::Resumed { last_index: ledger.last_index() });
        gate.handle(now, if ledger.is_founded() { Input::Founded } else { Input::Tick });
        let (links, waiting) = (Links::new(Arc::clone(&observer)), BTreeMap::new());
        let (chunks, handle) = (LedgerChunks::default(), handle()?);
        Ok(Self {
            gate,
            node,
            ledger,
            storage,
            transfers: Transfers::new(handle.clone()),
            handle,
            certificates: None,
            mailboxes: Mailboxes::default(),
            checkpoints,
            links,
            chunks,
            waiting,
            observer,
            leaves_at: None,
            has_handed_over: false,
            audit,
            traces: Traces::default(),
        })
    }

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
                log_dropped(&self.observer, Part::Gate, from, &error);
                return Ok(());
            }
            LedgerOutput::Send { to, message } => {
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

    /// A failed write to the history is fatal only with a data directory: the client of a local run
    /// still gets its result.
    fn check_saved(&self, what: &str, kept: Result<(), HistoryError>) -> Result<(), NodeError> {
        match kept {
            Err(error) if !self.storage.is_durable() => {
                tracing::warn!(error = chain(&error), "{what} not saved");
                Ok(())
            }
            kept => Ok(kept?),
        }
    }

    fn execute(&mut self, now: Time, output: Output) -> Result<(), NodeError> {
        match output {
            Output::Found { voters } => self.links.founding.request(voters),
            Output::ChangeElectorate(change) => {
                self.ledger.handle(now, LedgerInput::Change(change));
            }
            Output::Removed => return Err(NodeError::Removed),
            Output::Outdated => return Err(NodeError::Outdated { node: self.node }),
            Output::FetchHistory { from } => self.transfers.fetch(from),
            Output::Halt(data) => return Err(unreadable(&self.ledger, data)),
            Output::Leave => self.leave(now),
            Output::Send { to, message } => self.links.send(to, &message),
            Output::Propose { proposal, entry } => {
                self.ledger.handle(now, LedgerInput::Propose { proposal, entry });
            }
            Output::Reply { id, reply } => {
                let reply = match reply {
                    Reply::Stored { job, otherwise } => match self.handle.history.result(job) {
                        Ok(Some(result)) => Reply::Results(Arc::new(result)),
                        Ok(None) => Reply::Error(otherwise),
                        Err(error) => {
                            let trouble = self.observer.trouble(
                                Part::Gate,
                                "failed to read a job's results",
                                job,
                            );
                            if let Some(held_back) = trouble {
                                let error = chain(&error);
                                let trace_id = TraceId::from(job);
                                tracing::error!(
                                    %job, %trace_id, error, held_back,
                                    "failed to read a job's results"
                                );
                            }
                            error_reply(
                                RequestErrorKind::NotFound,
                                "the gate cannot read the job's results; see its log",
                            )
                        }
                    },
                    other => other,
                };
                if let Some(waiting) = self.waiting.remove(&id)
                    && waiting.send(reply).is_err()
                {
                    self.observer.count(Count::ReplyUnwanted);
                    tracing::debug!(request = id.0, "response discarded, client disconnected");
                }
            }
            Output::StoreBlob { hash, bytes } => {
                let mapped = self.storage.put_blob(Role::Gate, hash, &bytes)?;
                self.storage.shared_blobs.put(hash, mapped.as_ref().unwrap_or(&bytes));
                if let Some(bytes) = mapped {
                    self.gate.handle(now, Input::BlobStored { hash, bytes });
                }
            }
            Output::DropBlobs { needed } => {
                self.storage.shared_blobs.retain(&needed);
                self.storage.drop_blobs(Role::Gate, &needed)?;
            }
            Output::StoreCheckpoint { job, checkpoint } => {
                self.checkpoints.put(job, &checkpoint)?;
            }
            Output::StoreChange { job, mark, change } => {
                self.checkpoints.add(job, mark, &change)?;
            }
            Output::DropCheckpoint { job } => self.checkpoints.forget(job)?,
            Output::StoreResult { result } => {
                self.check_saved("results", self.handle.history.put(&result))?
            }
            Output::StoreMark { mark } => {
                self.check_saved("note", self.handle.history.mark(&mark))?
            }
            Output::Snapshot { snapshot, .. } => {
                self.ledger.handle(now, LedgerInput::Snapshot { snapshot });
            }
            Output::Decided(decision) => self.audit.note(&decision),
            Output::Event(event) => {
                self.traces.on_gate(now, &event);
                log(&self.observer, &event);
            }
        }
        Ok(())
    }
}

pub(crate) fn open_ledger(
    storage: &Storage,
    name: &str,
    node: NodeId,
    timers: LedgerTimers,
    now: Time,
) -> Result<Ledger, NodeError> {
    let store = storage.ledger(name)?;
    let mut config = LedgerConfig::new(node);
    (config.election, config.leader_lease) = (timers.election, timers.leader_lease);
    Ok(Ledger::open(config, store, random()?, now)?)
}

/// The error of a role that has halted.
pub(crate) fn unreadable(ledger: &Ledger, Unreadable { index, error }: Unreadable) -> NodeError {
    let what = index.map_or_else(|| "the snapshot".to_owned(), |index| format!("entry {index}"));
    NodeError::Unreadable {
        what,
        error,
        needed: release_needed(ledger.written_by(index).as_deref()),
    }
}

pub(crate) fn log_dropped(observer: &Observer, part: Part, from: NodeId, error: &str) {
    if let Some(held_back) = observer.trouble(part, "unreadable ledger message", from) {
        tracing::error!(%from, error, held_back, "unreadable ledger message dropped");
    }
}

fn error_reply(kind: RequestErrorKind, message: &str) -> Reply {
    Reply::Error(RequestError { kind, message: message.to_owned() })
}

pub(crate) fn log_voters(electorate: &Electorate) {
    let voters: Vec<String> = electorate.voters.iter().map(NodeId::to_string).collect();
    let needed = hyperscale_ledger::quorum(voters.len());
    tracing::info!(voters = voters.join(" "), needed, "ledger voters changed");
}

fn log(observer: &Observer, event: &Event) {
    match event {
        Event::LeadershipGained => {
            observer.count(Count::LeadershipGained);
            tracing::info!("gained leadership of the gates' ledger");
        }
        Event::LeadershipLost => {
            observer.count(Count::LeadershipLost);
            tracing::warn!("lost leadership of the gates' ledger");
        }
        Event::SessionOpened { gate } => tracing::info!(%gate, "gate joined"),
        Event::SessionEnded { gate, has_left: true } => tracing::info!(%gate, "gate left"),
        Event::SessionEnded { gate, has_left: false } => {
            observer.count(Count::GateLost);
            tracing::warn!(%gate, "gate lost, jobs moved to other gates");
        }
        Event::GateStuck { gate } => tracing::warn!(%gate, "gate stopped applying the ledger"),
        Event::NodeRemoved { node, by } => tracing::warn!(%node, by, "node removed"),
        Event::Electorate(electorate) => log_voters(electorate),
        Event::Datacenter { datacenter, change } => match change {
            DatacenterChange::Reached => tracing::info!(%datacenter, "datacenter reached"),
            DatacenterChange::Healed => tracing::info!(%datacenter, "datacenter stable again"),
            DatacenterChange::Suspected => {
                observer.count(Count::DatacenterSuspected);
                tracing::warn!(%datacenter, "datacenter stopped responding");
            }
            DatacenterChange::Lost => {
                observer.count(Count::DatacenterLost);
                tracing::error!(%datacenter, "datacenter unreachable");
            }
        },
        Event::DatacenterHealth { datacenter, health, reason } => {
            let (health, reason) = (health.as_str(), reason.as_deref().unwrap_or_default());
            tracing::info!(%datacenter, health, reason, "datacenter health changed");
        }
        Event::PartMoved { job, to } => {
            observer.count(Count::PartMoved);
            let trace_id = TraceId::from(*job);
            tracing::warn!(%job, %trace_id, %to, "part moved to another datacenter");
        }
        Event::PlanMissing { job } => {
            let trace_id = TraceId::from(*job);
            tracing::error!(
                %job, %trace_id,
                "plan of a running job missing, asking other gates and managers for it"
            );
        }
        Event::JobUnrecovered { job, gates } => {
            let gates: Vec<String> = gates.iter().map(NodeId::to_string).collect();
            let (gates, trace_id) = (gates.join(", "), TraceId::from(*job));
            tracing::warn!(
                %job, %trace_id, gates,
                "job waits for its metrics from unreachable gates; restart them, or remove them \
                 with `hyperscale cluster remove` if they are lost"
            );
        }
        Event::JobTakenOver { job, fence } => {
            observer.count(Count::JobTakenOver);
            tracing::info!(%job, trace_id = %TraceId::from(*job), %fence, "job taken over");
        }
        Event::JobAccepted { job } => {
            observer.count(Count::JobAccepted);
            tracing::info!(%job, trace_id = %TraceId::from(*job), "job accepted");
        }
        Event::JobRefused { error } => {
            observer.count(Count::JobRefused);
            tracing::info!(%error, "job refused");
        }
        Event::JobEnded { job, status, .. } => {
            observer.count(match status {
                // Only workflows are skipped, never jobs.
                EndStatus::Completed | EndStatus::Skipped { .. } => Count::JobCompleted,
                EndStatus::Failed { .. } => Count::JobFailed,
                EndStatus::Cancelled { .. } => Count::JobCancelled,
                EndStatus::TimedOut => Count::JobTimedOut,
            });
            tracing::info!(%job, trace_id = %TraceId::from(*job), ?status, "job ended");
        }
        Event::StaleFence { from, fence, held } => {
            observer.count(Count::StaleFence);
            if let Some(held_back) = observer.trouble(Part::Gate, "stale fence", from) {
                tracing::warn!(%from, %fence, %held, held_back, "message with a stale fencing \
                                                                 token rejected");
            }
        }
        Event::Deposed { subject, held } => {
            if let Some(held_back) = observer.trouble(Part::Gate, "deposed", held) {
                tracing::warn!(?subject, %held, held_back, "another node has taken over");
            }
        }
        Event::Malformed { what, error } => {
            if let Some(held_back) = observer.trouble(Part::Gate, "unreadable", what) {
                tracing::error!(what, error, held_back, "unreadable");
            }
        }
    }
}

impl Host for GateHost {
    type Command = Command;
    const ROLE: Role = Role::Gate;

    fn on_link(&mut self, now: Time, event: LinkEvent) {
        let input = match self.links.on(event) {
            Change::Up(peer) if peer.role == Role::Gate => {
                self.chunks.connect(peer.node);
                self.transfers.disconnect(peer.node);
                Input::GateConnected { gate: peer.node }
            }
            Change::Up(peer) => Input::ManagerConnected { manager: peer.node },
            Change::Message(from, message) => {
                match self.chunks.receive(now, &mut self.ledger, from, *message) {
                    Some(Message::GateToGate(GateToGate::History(transfer))) => {
                        return self.transfers.receive(&self.links, from, transfer);
                    }
                    Some(Message::Letter(letter)) => return self.mailboxes.add(*letter),
                    Some(message) => Input::Message { from, message },
                    None => return,
                }
            }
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
                self.waiting.insert(id, reply);
                self.gate.handle(now, Input::Request { id, client, request });
            }
            Command::SendLetters(letters) => {
                // The client names the manager, and must not reach any other node.
                for letter in letters {
                    if self.links.has_role(letter.manager, Role::Manager) {
                        self.links.send(letter.manager, &Message::Letter(letter.into()));
                    }
                }
            }
            Command::FetchLetters(job, reader) => self.mailboxes.fetch(now, job, reader),
            Command::Abandon { id } => {
                self.waiting.remove(&id);
                self.gate.handle(now, Input::RequestAbandoned { id });
            }
            Command::Gone { node } => self.gate.handle(now, Input::MemberGone { node }),
            Command::History { to, transfer, reply } => {
                self.transfers.send(&self.links, to, transfer, reply);
            }
            Command::HistoryFetched { is_done } => {
                self.gate.handle(now, Input::HistoryFetched { is_done });
            }
            Command::Leave => self.leave(now),
        }
    }

    fn tick(&mut self, now: Time) {
        self.mailboxes.expire(now);
        self.ledger.handle(now, LedgerInput::Tick);
        // Every input also acts as a tick. The certificate may have been renewed.
        let ends = self.certificates.as_ref().and_then(Certificates::ends);
        self.gate.handle(now, ends.map_or(Input::Tick, |ends| Input::Certificate { ends }));
    }

    fn next_deadline(&self) -> Option<Time> {
        let deadlines = [self.gate.next_deadline(), self.ledger.next_deadline(), self.leaves_at];
        deadlines.into_iter().flatten().min()
    }

    fn report(&mut self, now: Time) -> HealthReport {
        let (is_leaving, takes_part) = (self.leaves_at.is_some(), self.gate.takes_part());
        self.links.report(
            now,
            &self.ledger,
            RoleStatus { role: Self::ROLE, node: self.node, is_leaving, takes_part },
        )
    }

    fn on_health(&mut self, now: Time, health: hyperscale_model::OwnHealth) {
        self.links
            .gossip_handle
            .iter()
            .for_each(|gossip| gossip.publish_health(health, Default::default()));
        self.gate.handle(now, Input::Health(health));
    }

    fn active(&self) -> Vec<(JobId, String)> {
        self.gate.active().map(|job| (job, "job".to_owned())).collect()
    }

    fn flush(&mut self, now: Time) -> Result<Progress, NodeError> {
        loop {
            if let Some(voters) = self.links.founding.take() {
                tracing::info!(voters = voters.len(), "gates' ledger created");
                self.ledger.handle(now, LedgerInput::Bootstrap { voters });
            }
            let ledger_outputs: Vec<LedgerOutput> = self.ledger.drain().collect();
            let outputs: Vec<Output> = self.gate.drain().collect();
            if ledger_outputs.is_empty() && outputs.is_empty() {
                break;
            }
            for output in outputs {
                self.execute(now, output)?;
            }
            for output in ledger_outputs {
                self.on_ledger(now, output)?;
            }
        }
        let Some(leaves_at) = self.leaves_at else { return Ok(Progress::Running) };
        if self.gate.has_left() && !self.has_handed_over {
            self.has_handed_over = true;
            self.ledger.handle(now, LedgerInput::HandOver);
            return self.flush(now);
        }
        let is_needed = self.gate.leads() && self.ledger.status().voters != [self.node].into();
        if now >= leaves_at || (self.gate.has_left() && !is_needed) {
            self.links.close();
            return Ok(Progress::Left);
        }
        Ok(Progress::Running)
    }
}
