//! Drives a worker and its engine, and connects the engine to the target.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyperscale_engine::{
    AttemptUpdate, CoreEvent, CoreTime, EarlierLoad, Engine, EngineConfig, RunEnd, Stop, Targets,
    Work,
};
use hyperscale_model::{AttemptId, Time};
use hyperscale_net::VirtualNetwork;
use hyperscale_plan::Capabilities;
use hyperscale_wire::{AttemptEnd, ProcessIdentity, StopMode};
use hyperscale_worker::{
    EngineCommand, EngineEvent, Input, Output, Preparation, Worker, WorkerConfig,
};
use hyperscale_yaml_runtime::StepRuntime;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use super::Tampering;
use super::process::{Effect, Machine, Process, Stimulus};
use crate::target::{RunningTarget, serve};

/// The interval at which a real node reports the progress of its attempts.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The most connections that can wait for the target.
const BACKLOG: usize = 4_096;

pub(super) struct WorkerProcess {
    worker: Worker,
    engine: Engine,
    /// All tasks of the engine, which end with the process.
    tasks: JoinHandle<()>,
    events: mpsc::Receiver<CoreEvent>,
    received: VecDeque<CoreEvent>,
    tampering: Tampering,
    /// The instant of [`Time::ZERO`].
    zero: Instant,
    next_progress: Time,
}

impl WorkerProcess {
    pub(super) fn start(
        machine: &Machine,
        cores: u32,
        target: &Arc<RunningTarget>,
        tampering: Tampering,
        zero: Instant,
    ) -> io::Result<Self> {
        let process =
            ProcessIdentity { host: "lab".into(), token: machine.token(), container: None };
        let worker = Worker::new(WorkerConfig {
            name: machine.name.clone(),
            process: Some(process),
            capabilities: Capabilities::all(),
            ..WorkerConfig::new(cores)
        });

        let virtual_network = Some(network_to(target, &machine.name));
        let config = EngineConfig {
            time: CoreTime::Virtual,
            targets: Targets { virtual_network, ..Targets::default() },
            runtimes: &[&StepRuntime { scripts: None }],
            ..EngineConfig::new(cores)
        };
        let tasks = LocalSet::new();
        let (engine, events) = {
            let _context = tasks.enter();
            Engine::start(&config).map_err(io::Error::other)?
        };

        Ok(Self {
            worker,
            engine,
            tasks: spawn_local(tasks),
            events,
            received: VecDeque::new(),
            tampering,
            zero,
            next_progress: Time::ZERO,
        })
    }

    fn tick(&mut self, now: Time) {
        while let Some(event) = self.received.pop_front() {
            let attempt = event.attempt();
            for update in self.engine.merge_event(event) {
                let event = self.engine_event(attempt, update);
                self.worker.handle(now, Input::Engine(event));
            }
        }

        if now >= self.next_progress {
            self.next_progress = now + PROGRESS_INTERVAL;
            for (attempt, progress) in self.engine.progress() {
                let event = EngineEvent::Progress {
                    attempt,
                    steps: progress.steps,
                    setup_extensions: progress.setup_extensions,
                };
                self.worker.handle(now, Input::Engine(event));
            }
        }
        self.worker.handle(now, Input::Tick);
    }

    fn engine_event(&self, attempt: AttemptId, update: AttemptUpdate) -> EngineEvent {
        let draws_made = self.engine.draws_made(attempt);
        match update {
            AttemptUpdate::Prepared => EngineEvent::Prepared { attempt },
            AttemptUpdate::Unprepared(message) => {
                EngineEvent::PreparationFailed { attempt, message }
            }
            AttemptUpdate::Window(window, mut figures) => {
                (self.tampering)(&mut figures);
                EngineEvent::Window { attempt, window, figures, draws_made }
            }
            AttemptUpdate::RowsWanted => EngineEvent::RowsWanted { attempt, draws_made },
            AttemptUpdate::IterationsCounted(counts) => {
                EngineEvent::IterationsCounted { attempt, counts }
            }
            AttemptUpdate::Ended { end, published, draws_made } => {
                let end = attempt_end(end);
                EngineEvent::Ended { attempt, end, published, draws_made: Some(draws_made) }
            }
            AttemptUpdate::CoordinatorMessage { .. } => unreachable!("YAML has no coordinator"),
        }
    }

    /// Returns whether the engine has accepted the command.
    fn command_engine(&mut self, now: Time, command: EngineCommand) -> bool {
        let engine = &mut self.engine;
        match command {
            EngineCommand::Prepare(preparation) => engine.prepare(engine_work(*preparation)),
            EngineCommand::Promote(offer) => {
                let earlier = EarlierLoad {
                    iterations: offer.iterations_done,
                    until: offer.load_sent,
                    counts: offer.earlier_counts.map(Arc::new),
                };
                engine.continue_after(offer.attempt, earlier, offer.rows)
            }
            EngineCommand::Start { attempt, start_in, job_elapsed, load_elapsed, late } => {
                engine.run(attempt, start_in, job_elapsed, load_elapsed, late)
            }
            EngineCommand::Lease { until } => {
                engine.lease(self.zero + until.since(Time::ZERO));
                true
            }
            EngineCommand::Steer { attempt, steering } => engine.steer(attempt, steering),
            EngineCommand::LeaseRows { attempt, until } => engine.lease_rows(attempt, until),
            EngineCommand::Supply { attempt, batches, supply } => {
                engine.supply(attempt, batches, supply)
            }
            EngineCommand::TakeBack { attempt, keep } => {
                if let Some(draws) = engine.reclaim_draws(attempt, keep) {
                    self.worker
                        .handle(now, Input::Engine(EngineEvent::TakenBack { attempt, draws }));
                }
                true
            }
            EngineCommand::Stop { attempt, mode, within } => {
                let stop = if mode == StopMode::Graceful { Stop::Graceful } else { Stop::Now };
                engine.stop(attempt, stop, within)
            }
            EngineCommand::HandOver { attempt, at, within } => {
                engine.hand_over(attempt, at, within)
            }
            EngineCommand::Discard { attempt } => {
                engine.discard(attempt);
                true
            }
        }
    }

    fn on_output(&mut self, now: Time, output: Output) -> Option<Effect> {
        match output {
            Output::Send { to, message } => Some(Effect::Send(to, message)),
            Output::ConfirmExit { process, asked_by } => {
                Some(Effect::ConfirmExit { token: process.token, asked_by })
            }
            Output::Engine(command) => (!self.command_engine(now, command))
                .then(|| Effect::Failure("the engine has refused a command".to_owned())),
            Output::Drained => Some(Effect::Drained),
            Output::Event(_) => None,
        }
    }
}

impl Process for WorkerProcess {
    fn handle(&mut self, now: Time, stimulus: Stimulus) -> Vec<Effect> {
        let worker = &mut self.worker;
        match stimulus {
            Stimulus::Connected { peer, .. } => {
                worker.handle(now, Input::Connected { manager: peer })
            }
            Stimulus::Disconnected(manager) => worker.handle(now, Input::Disconnected { manager }),
            Stimulus::Message(from, message) => {
                worker.handle(now, Input::Message { from, message })
            }
            Stimulus::Drain => worker.handle(now, Input::Drain),
            Stimulus::Tick => self.tick(now),
            Stimulus::LedgerMessage(..) | Stimulus::Request(..) => {
                unreachable!("a worker has neither a ledger nor clients")
            }
        }

        let mut effects = Vec::new();
        loop {
            let outputs: Vec<Output> = self.worker.drain().collect();
            if outputs.is_empty() {
                return effects;
            }
            effects.extend(outputs.into_iter().filter_map(|output| self.on_output(now, output)));
        }
    }

    fn next_deadline(&self) -> Option<Time> {
        self.worker.next_deadline().into_iter().chain([self.next_progress]).min()
    }

    fn is_ready(&self, now: Time) -> bool {
        self.worker.is_registered(now)
    }

    fn poll_work(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while let Poll::Ready(Some(event)) = self.events.poll_recv(context) {
            self.received.push_back(event);
        }
        if self.received.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        self.tasks.abort();
    }
}

/// The target's ends of the connections are not tasks of the worker, so they see it die.
fn network_to(target: &Arc<RunningTarget>, worker: &str) -> VirtualNetwork {
    let (backlog, mut accepted) = mpsc::channel(BACKLOG);
    let target = Arc::clone(target);
    let worker = worker.to_owned();
    spawn_local(async move {
        while let Some(stream) = accepted.recv().await {
            let connection = target.accept();
            target.name_owner(connection, worker.clone());
            spawn_local(serve(Arc::clone(&target), stream, connection));
        }
    });

    VirtualNetwork::new(move || {
        let (client, server) = UnixStream::pair()?;
        backlog.try_send(as_tcp_stream(server)?).map_err(io::Error::other)?;
        as_tcp_stream(client)
    })
}

/// Both kinds of socket are read, written, and closed in the same way.
fn as_tcp_stream(socket: UnixStream) -> io::Result<TcpStream> {
    socket.set_nonblocking(true)?;
    TcpStream::from_std(OwnedFd::from(socket).into())
}

fn attempt_end(end: RunEnd) -> AttemptEnd {
    match end {
        RunEnd::Finished => AttemptEnd::Finished,
        RunEnd::Stopped => AttemptEnd::Stopped,
        RunEnd::Aborted(abort, message) => AttemptEnd::Aborted { message, abort: Some(abort) },
        RunEnd::Lost(message) => AttemptEnd::CoreLost { message },
    }
}

fn engine_work(preparation: Preparation) -> Work {
    let Preparation { assignment, plan, blobs, cores } = preparation;
    Work {
        attempt: assignment.attempt,
        plan,
        blobs,
        slice: assignment.slice,
        cores,
        iterations_done: assignment.iterations_done,
        load_sent: assignment.load_sent,
        earlier_counts: assignment.earlier_counts.map(Arc::new),
        ancestor_attempts: assignment.ancestor_attempts,
        home: assignment.home,
        rows: assignment.rows,
        steering: assignment.steering,
        context: assignment.context,
        secrets: assignment.secrets,
        window: assignment.window,
        datacenter: assignment.datacenter,
        samples: None,
    }
}
