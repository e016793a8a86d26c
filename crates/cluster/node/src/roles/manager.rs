//! Driver of a manager.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_ledger::{Input as LedgerInput, Ledger, Output as LedgerOutput};
use hyperscale_manager::{Event, Input, Manager, ManagerConfig, Output};
use hyperscale_model::{Class, JobId, NodeId, OwnHealth, Role, Time, TraceId, Version};
use hyperscale_resilience::Crossing;
use hyperscale_wire::{Process, Witness};
use tokio::sync::mpsc;

use crate::discovery::members::Rumor;
use crate::discovery::witness::{Kubernetes, has_ended_here};
use crate::error::NodeError;
use crate::roles::drive::{Host, Progress, deliver};
use crate::roles::gate::{log_dropped, log_voters, open_ledger, unreadable};
use crate::security::audit::Audit;
use crate::storage::directory::Storage;
use crate::telemetry::observe::{Count, Observer, Part};
use crate::telemetry::readiness::HealthReport;
use crate::telemetry::traces::{Traces, trace_of};
use crate::timers::LedgerTimers;
use crate::transport::ledger_chunks::LedgerChunks;
use crate::transport::link::LinkEvent;
use crate::transport::links::{Change, Links, RoleStatus};

/// Maximum time for a leaving leader to wait for a successor.
const LEAVE_LIMIT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) enum Command {
    Gossip(Rumor),
    /// What Kubernetes has said about the process with this token.
    Examined {
        token: u64,
        has_ended: Result<bool, String>,
    },
    Leave,
}

pub(crate) struct ManagerHost {
    manager: Manager,
    node: NodeId,
    ledger: Ledger,
    storage: Storage,
    pub(crate) links: Links,
    chunks: LedgerChunks,
    observer: Arc<Observer>,
    /// Deadline for leaving, even without a successor.
    leaves_at: Option<Time>,
    audit: Audit,
    pub(crate) traces: Traces,
    /// The API server, and the queue for its responses.
    pub(crate) kubernetes: Option<(Kubernetes, mpsc::Sender<Command>)>,
    /// The processes about which Kubernetes is being asked.
    examined: BTreeSet<u64>,
}

impl ManagerHost {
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
        let audit = Audit::new(storage.trail("manager")?, Part::Manager, Arc::clone(&observer));
        let ledger = open_ledger(&storage, "manager", node, timers, now)?;
        manager.handle(now, Input::Resumed { last_index: ledger.last_index() });
        manager.handle(now, if ledger.is_founded() { Input::Founded } else { Input::Tick });
        let links = Links::new(Arc::clone(&observer));
        let chunks = LedgerChunks::default();
        Ok(Self {
            manager,
            node,
            ledger,
            storage,
            links,
            chunks,
            observer,
            leaves_at: None,
            audit,
            traces: Traces::default(),
            kubernetes: None,
            examined: BTreeSet::new(),
        })
    }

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
                log_dropped(&self.observer, Part::Manager, from, &error);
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
        let is_alone = self.ledger.status().voters.len() <= 1;
        self.leaves_at = Some(if is_alone { now } else { now + LEAVE_LIMIT });
        self.ledger.handle(now, LedgerInput::HandOver);
    }

    fn examine(&mut self, now: Time, process: Process, asked_by: NodeId) {
        let token = process.token;
        if has_ended_here(&process) {
            return self.on_ended(now, token, asked_by);
        }
        if let Some((container, (kubernetes, commands))) =
            process.container.zip(self.kubernetes.clone())
            && asked_by == self.node
            && self.examined.insert(token)
        {
            tokio::task::spawn_local(async move {
                let has_ended = kubernetes.has_ended(&container).await;
                deliver(&commands, Command::Examined { token, has_ended }).await;
            });
        }
    }

    fn on_ended(&mut self, now: Time, token: u64, asked_by: NodeId) {
        let message = Witness::ProcessEnded { token }.into();
        match asked_by == self.node {
            true => self.manager.handle(now, Input::Message { from: self.node, message }),
            false => self.links.send(asked_by, &message),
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
            Output::Halt(data) => return Err(unreadable(&self.ledger, data)),
            Output::Leave => self.leave(now),
            Output::Send { to, message } => {
                match self.storage.shared_blobs.requested_by(&message) {
                    Some((hash, bytes)) => {
                        self.manager.handle(now, Input::BlobShared { from: to, hash, bytes });
                    }
                    None => self.links.send(to, &message),
                }
            }
            Output::Examine { process, asked_by } => self.examine(now, process, asked_by),
            Output::Propose { proposal, entry } => {
                self.ledger.handle(now, LedgerInput::Propose { proposal, entry });
            }
            Output::StoreBlob { hash, bytes } => {
                if let Some(bytes) = self.storage.put_blob(Role::Manager, hash, &bytes)? {
                    self.manager.handle(now, Input::BlobStored { hash, bytes });
                }
            }
            Output::DropBlobs { needed } => self.storage.drop_blobs(Role::Manager, &needed)?,
            Output::Snapshot { snapshot, .. } => {
                self.ledger.handle(now, LedgerInput::Snapshot { snapshot });
            }
            Output::Decided(decision) => self.audit.note(&decision),
            Output::Event(event) => {
                self.traces.on_manager(now, &event);
                log(&self.observer, &event);
            }
        }
        Ok(())
    }
}

fn log(observer: &Observer, event: &Event) {
    match event {
        Event::LeadershipGained { fence } => {
            observer.count(Count::LeadershipGained);
            tracing::info!(%fence, "gained leadership of the datacenter");
        }
        Event::LeadershipLost => {
            observer.count(Count::LeadershipLost);
            observer.set(Count::ManagersAlert, 0); // The next leader reports it.
            tracing::warn!("lost leadership of the datacenter");
        }
        Event::Electorate(electorate) => log_voters(electorate),
        Event::ManagersAlert(Crossing { from: was, to }) => {
            observer.set(Count::ManagersAlert, to.map_or(0, |trouble| trouble as u64 + 1));
            match to {
                Some(trouble) => tracing::warn!(?trouble, ?was, "managers unhealthy"),
                None => tracing::info!(?was, "managers healthy again"),
            }
        }
        Event::PartAccepted { part } => {
            observer.count(Count::PartAccepted);
            tracing::info!(job = %part.job, trace_id = %TraceId::from(part.job), %part, "part accepted");
        }
        Event::PartRefused { part, why } => {
            observer.count(Count::PartRefused);
            if let Some(held_back) = observer.trouble(Part::Manager, "part refused", part) {
                tracing::warn!(job = %part.job, trace_id = %TraceId::from(part.job), %part, ?why, held_back, "part refused");
            }
        }
        Event::WorkflowPlaced { part, workflow, shards } => {
            let workflow = workflow.0;
            tracing::info!(job = %part.job, trace_id = %TraceId::from(part.job), %part, workflow, shards, "workflow placed");
        }
        Event::WorkflowEnded { part, workflow, status } => {
            let workflow = workflow.0;
            tracing::info!(job = %part.job, trace_id = %TraceId::from(part.job), %part, workflow, ?status, "workflow ended");
        }
        Event::AttemptLost { attempt, worker, cause, .. } => {
            observer.count(Count::AttemptLost);
            if let Some(held_back) = observer.trouble(Part::Manager, "attempt lost", attempt) {
                let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
                tracing::warn!(%job, %trace_id, %attempt, %worker, ?cause, held_back, "attempt lost");
            }
        }
        Event::AttemptRefused { attempt, worker, why } => {
            let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
            tracing::info!(%job, %trace_id, %attempt, %worker, ?why, "attempt refused");
        }
        Event::AttemptOpened { attempt, worker } => {
            observer.count(Count::AttemptReopened);
            tracing::info!(job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, %worker, "attempt opened");
        }
        Event::AttemptSuspected { attempt, worker } => {
            if let Some(held_back) = observer.trouble(Part::Manager, "no progress", attempt) {
                observer.count(Count::AttemptSuspected);
                let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
                tracing::warn!(%job, %trace_id, %attempt, %worker, held_back, "attempt makes no progress, revoked");
            }
        }
        Event::LoadSpreads { attempt, cores } => {
            observer.count(Count::LoadSpread);
            tracing::info!(job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, cores, "load spreads");
        }
        Event::CoresReleased { attempt } => {
            observer.count(Count::CoresReleased);
            tracing::info!(job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, "paused load gives its cores back");
        }
        Event::DeadlineExtended { part, by } => {
            observer.count(Count::DeadlineExtended);
            tracing::info!(job = %part.job, trace_id = %TraceId::from(part.job), %part, ?by, "deadline extended");
        }
        Event::Shed { class } => match class {
            Class::Dispatch => observer.count(Count::ShedDispatch),
            Class::Progress => observer.count(Count::ShedProgress),
            Class::Bulk => observer.count(Count::ShedBulk),
            Class::Control => tracing::error!("control message shed; please report this as a bug"),
        },
        Event::PartEnded { part, status, .. } => {
            observer.count(Count::PartEnded);
            tracing::info!(job = %part.job, trace_id = %TraceId::from(part.job), %part, ?status, "part ended");
        }
        Event::EndUnacknowledged { part, times } => {
            if let Some(held_back) = observer.trouble(Part::Manager, "end unheard", part) {
                tracing::error!(
                    job = %part.job, trace_id = %TraceId::from(part.job), %part, times, held_back,
                    "end of a part not acknowledged by any gate"
                );
            }
        }
        Event::StopIgnored { worker, attempt } => {
            if let Some(held_back) = observer.trouble(Part::Manager, "stop ignored", worker) {
                let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
                tracing::error!(
                    %job, %trace_id, %attempt, %worker, held_back,
                    "worker ignored a stop, lease not renewed"
                );
            }
        }
        Event::WorkerJoined { worker, incarnation } => {
            observer.count(Count::WorkerJoined);
            tracing::info!(%worker, %incarnation, "worker joined");
        }
        Event::WorkerEnded { worker, witness } => {
            tracing::warn!(%worker, %witness, "worker's process ended, its load moves at once");
        }
        Event::LedgerSucceeds { leader, fence } => {
            tracing::warn!(%leader, %fence, "took the place of the datacenter's lost ledger");
        }
        Event::StaleFence { from, fence, held } => {
            observer.count(Count::StaleFence);
            if let Some(held_back) = observer.trouble(Part::Manager, "stale fence", from) {
                tracing::warn!(%from, %fence, %held, held_back, "message with a stale fencing \
                                                                 token rejected");
            }
        }
        Event::LateDelta { attempt, requests } => {
            observer.add(Count::LateRequests, *requests);
            if let Some(held_back) = observer.trouble(Part::Manager, "late delta", attempt) {
                tracing::warn!(
                    job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, requests, held_back,
                    "late metrics rejected, attempt already closed"
                );
            }
        }
        Event::Malformed { what, error } => {
            if let Some(held_back) = observer.trouble(Part::Manager, "unreadable", what) {
                tracing::error!(what, error, held_back, "unreadable");
            }
        }
    }
}

impl Host for ManagerHost {
    type Command = Command;
    const ROLE: Role = Role::Manager;

    fn on_link(&mut self, now: Time, event: LinkEvent) {
        let change = self.links.on(event);
        if let Change::Up(peer) = &change {
            self.links.advertise_managers(peer.node);
        }
        let input = match change {
            Change::Up(peer) if peer.role == Role::Gate => Input::GateConnected { gate: peer.node },
            Change::Up(peer) if peer.role == Role::Manager => {
                self.chunks.connect(peer.node);
                Input::ManagerConnected { manager: peer.node }
            }
            Change::Up(peer) => {
                Input::WorkerConnected { worker: peer.node, incarnation: peer.incarnation }
            }
            Change::Message(from, message) => {
                match self.chunks.receive(now, &mut self.ledger, from, *message) {
                    Some(hyperscale_wire::Message::Letter(letter)) => {
                        return self.links.relay(from, letter);
                    }
                    Some(message) => Input::Message { from, message },
                    None => return,
                }
            }
            Change::Down(node) => {
                self.ledger.handle(now, LedgerInput::Unlinked(node));
                Input::Disconnected { node }
            }
            Change::Nothing => return,
        };
        self.manager.handle(now, input);
    }

    fn on_command(&mut self, now: Time, command: Command) {
        match command {
            Command::Gossip(Rumor::Gone { node }) => {
                self.manager.handle(now, Input::MemberGone { node })
            }
            Command::Gossip(Rumor::Health { node, said, health }) => {
                self.manager.handle(now, Input::MemberHealth { node, said, health });
            }
            Command::Examined { token, has_ended } => {
                self.examined.remove(&token);
                match has_ended {
                    Ok(true) => self.on_ended(now, token, self.node),
                    Ok(false) => {}
                    Err(error) => {
                        if let Some(held_back) = self.observer.trouble(Part::Manager, "pods", "") {
                            tracing::warn!(
                                error,
                                held_back,
                                "failed to ask Kubernetes about a worker"
                            );
                        }
                    }
                }
            }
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
        let (is_leaving, takes_part) = (self.leaves_at.is_some(), !self.manager.is_taking_over());
        self.links.report(
            now,
            &self.ledger,
            RoleStatus { role: Self::ROLE, node: self.node, is_leaving, takes_part },
        )
    }

    fn on_health(&mut self, now: Time, health: OwnHealth) {
        self.links
            .gossip_handle
            .iter()
            .for_each(|gossip| gossip.publish_health(health, Version::NONE));
        self.manager.handle(now, Input::Health(health));
    }

    fn active(&self) -> Vec<(JobId, String)> {
        if self.manager.leading().is_none() {
            return Vec::new(); // The leader logs them.
        }
        let open = self.manager.state().open_attempts();
        open.map(|(attempt, at)| (attempt.shard.job, format!("{attempt} on {}", at.worker)))
            .collect()
    }

    fn flush(&mut self, now: Time) -> Result<Progress, NodeError> {
        loop {
            if let Some(voters) = self.links.founding.take() {
                tracing::info!(voters = voters.len(), "datacenter's ledger created");
                self.ledger.handle(now, LedgerInput::Bootstrap { voters });
            }
            let ledger_outputs: Vec<LedgerOutput> = self.ledger.drain().collect();
            let outputs: Vec<Output> = self.manager.drain().collect();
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
        if self.leaves_at.is_some_and(|at| now >= at || self.manager.leading().is_none()) {
            self.links.close();
            return Ok(Progress::Left);
        }
        Ok(Progress::Running)
    }
}
