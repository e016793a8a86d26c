//! Driver of a worker and its load engine.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_engine::{AttemptUpdate, CoreEvent, Engine, RunEnd, Stop, Work};
use hyperscale_model::{AttemptId, JobId, OwnHealth, Role, Time};
use hyperscale_plan::Capabilities;
use hyperscale_system::VitalSign;
use hyperscale_system::memory::{Memory, MemoryGauge, release};
use hyperscale_wire::{AttemptEnd, Letter, Message, StopMode, Witness};
use hyperscale_worker::{
    EngineCommand, EngineEvent, Event, Input, Output, Preparation, Worker, WorkerConfig,
};

use crate::JOINED;
use crate::discovery::members::GossipHandle;
use crate::discovery::witness::has_ended_here;
use crate::error::NodeError;
use crate::roles::drive::{Host, Progress};
use crate::roles::samples::Writers;
use crate::storage::shared_blobs::SharedBlobs;
use crate::storage::worker_lock::WorkerLock;
use crate::telemetry::observe::{Count, Observer, Part};
use crate::telemetry::readiness::HealthReport;
use crate::telemetry::traces::{Traces, trace_of};
use crate::transport::link::LinkEvent;
use crate::transport::links::{Change, Links};

/// Interval of the checks for lost load threads.
const THREAD_CHECK: Duration = Duration::from_secs(1);
/// Interval of the memory checks during load, which can allocate a lot within a second.
const MEMORY_CHECK: Duration = Duration::from_millis(100);
/// Interval at which the worker looks for new capabilities, which reads a small file.
const CAPABILITY_CHECK: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) enum Command {
    Core(CoreEvent),
    /// Finish running attempts within the drain limit, then leave.
    Drain,
    /// Cut running attempts, report them, then leave.
    Hurry,
    Leave,
}

pub(crate) struct WorkerHost {
    worker: Worker,
    engine: Engine,
    writers: Writers,
    pub(crate) links: Links,
    pub(crate) gossip: Option<GossipHandle>,
    shared_blobs: SharedBlobs,
    observer: Arc<Observer>,
    next_check: Time,
    memory: MemoryGauge,
    next_memory_check: Time,
    pub(crate) read_capabilities: fn() -> Capabilities,
    next_capability_check: Time,
    /// Active attempts at the last check of memory.
    attempts: usize,
    /// The worker leaves once the samples of its last attempts are delivered.
    is_drained: bool,
    has_left: bool,
    pub(crate) traces: Traces,
    pub(crate) vital_sign: Option<VitalSign>,
    /// Fields are dropped in order, so the lock outlives the engine.
    pub(crate) directory_lock: Option<WorkerLock>,
}

impl WorkerHost {
    pub(crate) fn new(
        config: WorkerConfig,
        engine: Engine,
        writers: Writers,
        memory: MemoryGauge,
        shared_blobs: SharedBlobs,
        observer: Arc<Observer>,
    ) -> Self {
        Self {
            worker: Worker::new(config),
            engine,
            writers,
            links: Links::new(Arc::clone(&observer)),
            gossip: None,
            shared_blobs,
            observer,
            next_check: Time::ZERO,
            memory,
            next_memory_check: Time::ZERO,
            read_capabilities: Capabilities::default,
            next_capability_check: Time::ZERO,
            attempts: 0,
            is_drained: false,
            has_left: false,
            traces: Traces::default(),
            vital_sign: None,
            directory_lock: None,
        }
    }

    fn notify(&mut self, now: Time, event: EngineEvent) {
        self.worker.handle(now, Input::Engine(event));
    }

    fn on_attempt_update(&mut self, now: Time, attempt: AttemptId, news: AttemptUpdate) {
        let event = match news {
            AttemptUpdate::Prepared => EngineEvent::Prepared { attempt },
            AttemptUpdate::Unprepared(message) => EngineEvent::Unprepared { attempt, message },
            AttemptUpdate::Window(window, figures) => {
                let draws_made = self.engine.draws_made(attempt);
                EngineEvent::Window { attempt, window, figures, draws_made }
            }
            AttemptUpdate::Letter { core, bytes } => {
                let Some(manager) = self.worker.link_to_leader() else { return };
                // The manager fills in the worker, which it knows from the link.
                let letter =
                    Letter { job: attempt.shard.job, manager, worker: manager, core, bytes };
                return self.links.send(manager, &Message::Letter(letter.into()));
            }
            AttemptUpdate::RowsWanted => {
                EngineEvent::RowsWanted { attempt, draws_made: self.engine.draws_made(attempt) }
            }
            AttemptUpdate::Ended { end, published, draws_made } => {
                let end = match end {
                    RunEnd::Finished => AttemptEnd::Finished,
                    RunEnd::Stopped => AttemptEnd::Stopped,
                    RunEnd::Aborted(abort, message) => {
                        AttemptEnd::Aborted { message, abort: Some(abort) }
                    }
                    RunEnd::Lost(message) => AttemptEnd::CoreLost { message },
                };
                EngineEvent::Ended { attempt, end, published, draws_made: Some(draws_made) }
            }
        };
        if let Some(event) = self.writers.pass(now, attempt, event) {
            self.notify(now, event);
        }
    }

    fn prepare(&mut self, now: Time, mut work: Work) -> Result<(), String> {
        let attempt = work.attempt;
        self.writers.begin(&mut work)?;
        if !self.engine.prepare(work) {
            self.discard(now, attempt);
            return Err("a load thread of this worker does not accept work".to_owned());
        }
        Ok(())
    }

    fn discard(&mut self, now: Time, attempt: AttemptId) {
        self.engine.discard(attempt);
        self.writers.discard(now, attempt);
    }

    fn command(&mut self, now: Time, command: EngineCommand) {
        let (attempt, is_delivered) = match command {
            EngineCommand::Prepare(preparation) => {
                let attempt = preparation.assignment.attempt;
                if let Err(message) = self.prepare(now, work(*preparation)) {
                    self.notify(now, EngineEvent::Unprepared { attempt, message });
                }
                return;
            }
            EngineCommand::Start { attempt, start_in, job_elapsed, load_elapsed, late } => {
                (attempt, self.engine.run(attempt, start_in, job_elapsed, load_elapsed, late))
            }
            EngineCommand::Lease { until } => {
                self.engine.lease(self.observer.clock().instant(until));
                return;
            }
            EngineCommand::Steer { attempt, steering } => {
                (attempt, self.engine.steer(attempt, steering))
            }
            EngineCommand::LeaseRows { attempt, until } => {
                (attempt, self.engine.lease_rows(attempt, until))
            }
            EngineCommand::Supply { attempt, batches, supply } => {
                (attempt, self.engine.supply(attempt, batches, supply))
            }
            EngineCommand::TakeBack { attempt, keep } => {
                if let Some(draws) = self.engine.take_back(attempt, keep) {
                    self.notify(now, EngineEvent::TakenBack { attempt, draws });
                }
                return;
            }
            EngineCommand::Stop { attempt, mode, within } => {
                let stop = match mode {
                    StopMode::Graceful => Stop::Graceful,
                    StopMode::Now | StopMode::Kill => Stop::Now,
                };
                (attempt, self.engine.stop(attempt, stop, within))
            }
            EngineCommand::HandOver { attempt, at, within } => {
                (attempt, self.engine.hand_over(attempt, at, within))
            }
            EngineCommand::Discard { attempt } => {
                self.discard(now, attempt);
                return;
            }
        };
        if !is_delivered {
            self.engine.discard(attempt);
            self.lost(now, attempt);
        }
    }

    fn lost(&mut self, now: Time, attempt: AttemptId) {
        self.writers.discard(now, attempt);
        if let Some(held_back) = self.observer.trouble(Part::Worker, "core gone", attempt) {
            let (job, trace_id) = (attempt.shard.job, trace_of(&attempt));
            tracing::error!(%job, %trace_id, %attempt, held_back, "attempt lost, load thread gone");
        }
        let message = "a load thread of the worker ended or hung".to_owned();
        let end = AttemptEnd::CoreLost { message };
        // The attempt's other cores may still be drawing rows, so the number of draws is unknown.
        let (published, draws_made) = (Default::default(), None);
        self.notify(now, EngineEvent::Ended { attempt, end, published, draws_made });
    }
}

fn work(preparation: Preparation) -> Work {
    let Preparation { assignment, plan, blobs, cores } = preparation;
    Work {
        attempt: assignment.attempt,
        plan,
        blobs,
        slice: assignment.slice,
        cores,
        iterations_done: assignment.iterations_done,
        load_sent: assignment.load_sent,
        forerunners: assignment.forerunners,
        rows: assignment.rows,
        steering: assignment.steering,
        context: assignment.context,
        secrets: assignment.secrets,
        window: assignment.window,
        datacenter: assignment.datacenter,
        samples: None,
    }
}

fn log(observer: &Observer, event: &Event) {
    match event {
        Event::LeaderChanged { leader, fence } => {
            tracing::info!(target: JOINED, %leader, "connected to the datacenter's leader ({fence})");
        }
        Event::LeaseLost => {
            observer.count(Count::LeaseLost);
            if let Some(held_back) = observer.trouble(Part::Worker, "lease lost", "") {
                tracing::warn!(held_back, "load stopped, no leader reachable");
            }
        }
        Event::LeaseRegained => tracing::info!("load resumed, leader reachable again"),
        Event::AttemptRefused { attempt, why } => {
            observer.count(Count::AttemptRefused);
            if let Some(held_back) = observer.trouble(Part::Worker, "attempt refused", attempt) {
                let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
                tracing::warn!(%job, %trace_id, %attempt, ?why, held_back, "attempt refused");
            }
        }
        Event::AttemptReceived { attempt } => {
            let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
            tracing::info!(%job, %trace_id, %attempt, "attempt received");
        }
        Event::AttemptStarted { attempt, .. } => {
            observer.count(Count::AttemptStarted);
            tracing::info!(job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, "attempt started");
        }
        Event::AttemptEnded { attempt, end } => {
            observer.count(Count::AttemptEnded);
            tracing::info!(job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, ?end, "attempt ended");
        }
        Event::AttemptEndAcknowledged { attempt, .. } => {
            let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
            tracing::debug!(%job, %trace_id, %attempt, "end of attempt committed");
        }
        Event::StaleFence { from, fence, held } => {
            observer.count(Count::StaleFence);
            if let Some(held_back) = observer.trouble(Part::Worker, "stale fence", from) {
                tracing::warn!(%from, %fence, %held, held_back, "message with a stale fencing \
                                                                 token rejected");
            }
        }
        Event::AttemptForgotten { attempt, uncounted_requests } => {
            observer.count(Count::AttemptForgotten);
            if let Some(held_back) = observer.trouble(Part::Worker, "attempt forgotten", attempt) {
                tracing::warn!(
                    job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, uncounted_requests, held_back,
                    "attempt discarded, unknown to the leader"
                );
            }
        }
        Event::CoreLost { core } => {
            if let Some(held_back) = observer.trouble(Part::Worker, "core lost", core) {
                tracing::error!(core, held_back, "load thread ended or hung, core disabled");
            }
        }
        Event::MemoryShort { attempt, used, limit } => {
            if let Some(held_back) = observer.trouble(Part::Worker, "memory short", attempt) {
                let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
                tracing::error!(%job, %trace_id, %attempt, used, limit, held_back, "worker almost out of memory, largest attempt stopped");
            }
        }
        Event::StopIgnored { attempt } => {
            if let Some(held_back) = observer.trouble(Part::Worker, "stop ignored", attempt) {
                let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
                tracing::error!(%job, %trace_id, %attempt, held_back, "load engine ignored a stop, \
                                                                       attempt discarded");
            }
        }
        Event::Stalled { attempt } => {
            if let Some(held_back) = observer.trouble(Part::Worker, "stalled", attempt) {
                let (job, trace_id) = (attempt.shard.job, trace_of(attempt));
                tracing::error!(%job, %trace_id, %attempt, held_back, "attempt without progress given up");
            }
        }
        // A stop command and an engine event can race.
        Event::UnexpectedEngineEvent { attempt, what } => {
            tracing::info!(job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, what, "unexpected message from the load engine");
        }
    }
}

impl Host for WorkerHost {
    type Command = Command;
    const ROLE: Role = Role::Worker;

    fn on_link(&mut self, now: Time, event: LinkEvent) {
        let input = match self.links.on(event) {
            Change::Up(peer) => Input::Connected { manager: peer.node },
            Change::Message(from, message) => match *message {
                Message::Letter(it) => return self.engine.deliver(it.job, it.core, it.bytes),
                message => Input::Message { from, message },
            },
            Change::Down(manager) => Input::Disconnected { manager },
            Change::Nothing => return,
        };
        self.worker.handle(now, input);
    }

    fn on_command(&mut self, now: Time, command: Command) {
        match command {
            Command::Core(event) => {
                let attempt = event.attempt();
                for news in self.engine.join(event) {
                    self.on_attempt_update(now, attempt, news);
                }
            }
            Command::Drain => self.worker.handle(now, Input::Drain),
            Command::Hurry => self.worker.handle(now, Input::Hurry),
            Command::Leave => self.has_left = true,
        }
    }

    fn tick(&mut self, now: Time) {
        for event in self.writers.due(now) {
            self.notify(now, event);
        }
        if now >= self.next_check {
            self.next_check = now + THREAD_CHECK;
            let lost = self.engine.lost();
            for core in lost.cores {
                self.notify(now, EngineEvent::CoreLost { core });
            }
            for attempt in lost.attempts {
                self.lost(now, attempt);
            }
            for (attempt, progress) in self.engine.progress().collect::<Vec<_>>() {
                let (steps, setup_extensions) = (progress.steps, progress.setup_extensions);
                self.notify(now, EngineEvent::Progress { attempt, steps, setup_extensions });
            }
        }
        if now >= self.next_memory_check {
            let attempts = self.worker.active().count();
            self.next_memory_check = now + if attempts == 0 { THREAD_CHECK } else { MEMORY_CHECK };
            let has_freed = attempts < std::mem::replace(&mut self.attempts, attempts);
            if let Some(memory @ Memory { used, limit }) = self.memory.read() {
                // Not during steady load: cores that allocate would have to wait.
                if memory.share() > 0.5 && (has_freed || attempts == 0) {
                    release();
                }
                self.worker.handle(now, Input::Memory { used, limit });
            }
        }
        if now >= self.next_capability_check {
            self.next_capability_check = now + CAPABILITY_CHECK;
            self.worker.handle(now, Input::Capabilities((self.read_capabilities)()));
        }
        self.worker.handle(now, Input::Tick);
    }

    fn next_deadline(&self) -> Option<Time> {
        let checks =
            [Some(self.next_check), Some(self.next_memory_check), self.writers.next_deadline()];
        checks.into_iter().chain([self.worker.next_deadline()]).flatten().min()
    }

    fn report(&mut self, now: Time) -> HealthReport {
        let worker = &self.worker;
        HealthReport::of_worker(worker.is_draining(), worker.is_registered(now), worker.health())
    }

    fn on_health(&mut self, now: Time, health: OwnHealth) {
        self.worker.handle(now, Input::Overload(health.overload));
        self.gossip
            .iter()
            .for_each(|it| it.publish_health(self.worker.health(), self.worker.version()));
    }

    fn active(&self) -> Vec<(JobId, String)> {
        self.worker.active().map(|attempt| (attempt.shard.job, attempt.to_string())).collect()
    }

    fn flush(&mut self, now: Time) -> Result<Progress, NodeError> {
        loop {
            let outputs: Vec<Output> = self.worker.drain().collect();
            if outputs.is_empty() {
                break;
            }
            for output in outputs {
                match output {
                    Output::Send { to, message } => {
                        match self.shared_blobs.requested_by(&message) {
                            Some((hash, bytes)) => {
                                self.worker.handle(now, Input::BlobShared { hash, bytes })
                            }
                            None => self.links.send(to, &message),
                        }
                    }
                    Output::Examine { process, asked_by } => {
                        if has_ended_here(&process) {
                            let token = process.token;
                            self.links.send(asked_by, &Witness::ProcessEnded { token }.into());
                        }
                    }
                    Output::Engine(command) => self.command(now, command),
                    Output::Event(event) => {
                        self.traces.on_worker(now, &event);
                        log(&self.observer, &event);
                    }
                    Output::Drained => self.is_drained = true,
                }
            }
        }
        if self.has_left || (self.is_drained && !self.writers.is_closing()) {
            self.links.close();
            return Ok(Progress::Left);
        }
        Ok(Progress::Running)
    }
}
