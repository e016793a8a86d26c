//! Driver of a worker and its load engine.
//!
//! The worker's state machine and the engine do not know each other. This driver translates between
//! them, and periodically reports the state of the load threads and of the memory.
//!
//! An *attempt* is one execution of a shard, which is one worker's slice of a workflow's load. A
//! *window* holds the attempt's metrics for one interval. A *draw* uses up one unique data row, or
//! one of a fixed number of iterations. A *coordinator* runs beside the client, and exchanges
//! messages with the test's processes on the workers.

mod events;

use std::sync::Arc;
use std::time::Duration;

use hyperscale_engine::{AttemptUpdate, CoreEvent, EarlierLoad, Engine, RunEnd, Stop, Work};
use hyperscale_model::{AttemptId, OwnHealth, Role, Time};
use hyperscale_plan::Capabilities;
use hyperscale_system::LivenessLock;
use hyperscale_system::memory::{Memory, MemoryGauge, release};
use hyperscale_wire::{AttemptEnd, CoordinatorMessage, ExitProbe, Message, StopMode};
use hyperscale_worker::{
    EngineCommand, EngineEvent, Input, Output, Preparation, Worker, WorkerConfig,
};

use crate::discovery::exit_probe::has_ended_here;
use crate::discovery::members::GossipHandle;
use crate::error::NodeError;
use crate::roles::drive::{Host, Progress, UnfinishedWork};
use crate::roles::samples::Writers;
use crate::storage::shared_blobs::SharedBlobs;
use crate::storage::worker_lock::WorkerLock;
use crate::telemetry::observe::{Component, Observer};
use crate::telemetry::readiness::HealthReport;
use crate::telemetry::traces::{Traces, trace_of};
use crate::transport::link::LinkEvent;
use crate::transport::links::{Change, Links};

/// Interval of the checks for lost load threads.
const THREAD_CHECK: Duration = Duration::from_secs(1);
/// The shortest interval of the memory checks during load.
const MEMORY_CHECK_MIN: Duration = Duration::from_millis(100);
/// About the most memory that one core can fill in a second, given the cost of page faults.
const FILLED_BYTES_PER_SECOND: u64 = 4 << 30;
/// Interval at which the worker looks for new capabilities, which reads a small file.
const CAPABILITY_CHECK: Duration = Duration::from_secs(5);
/// The used fraction of the memory limit above which free memory is returned to the system.
const RELEASE_MEMORY_ABOVE: f64 = 0.5;

/// An input of the worker that does not arrive through a link.
#[derive(Debug)]
pub(crate) enum Command {
    /// An event from a thread of the load engine.
    Core(CoreEvent),
    /// Finish running attempts within the drain limit, then leave.
    Drain,
    /// Interrupt running attempts, report them, then leave.
    ShortenDrain,
    /// Leave at once.
    Leave,
}

/// A worker's state machine, with everything that carries out its outputs.
pub(crate) struct WorkerHost {
    worker: Worker,
    engine: Engine,
    writers: Writers,
    pub(crate) links: Links,
    pub(crate) gossip: Option<GossipHandle>,
    shared_blobs: SharedBlobs,
    observer: Arc<Observer>,
    next_thread_check: Time,
    memory: MemoryGauge,
    next_memory_check: Time,
    cores: u32,
    pub(crate) read_capabilities: fn() -> Capabilities,
    next_capability_check: Time,
    /// Active attempts at the last check of memory.
    last_attempt_count: usize,
    /// The worker leaves once the samples of its last attempts are delivered.
    is_drained: bool,
    has_left: bool,
    pub(crate) traces: Traces,
    /// Held while the worker runs, so that other nodes on this machine can detect its exit.
    pub(crate) liveness_lock: Option<LivenessLock>,
    /// Fields are dropped in order, so the lock outlives the engine.
    pub(crate) directory_lock: Option<WorkerLock>,
}

impl WorkerHost {
    /// Creates the driver, with all periodic checks due at the first tick. The caller then sets the
    /// public fields, such as the locks and the gossip handle.
    pub(crate) fn new(
        config: WorkerConfig,
        engine: Engine,
        writers: Writers,
        memory: MemoryGauge,
        shared_blobs: SharedBlobs,
        observer: Arc<Observer>,
    ) -> Self {
        Self {
            cores: config.cores,
            worker: Worker::new(config),
            engine,
            writers,
            links: Links::new(Arc::clone(&observer)),
            gossip: None,
            shared_blobs,
            observer,
            next_thread_check: Time::ZERO,
            memory,
            next_memory_check: Time::ZERO,
            read_capabilities: Capabilities::default,
            next_capability_check: Time::ZERO,
            last_attempt_count: 0,
            is_drained: false,
            has_left: false,
            traces: Traces::default(),
            liveness_lock: None,
            directory_lock: None,
        }
    }

    fn notify_worker(&mut self, now: Time, event: EngineEvent) {
        self.worker.handle(now, Input::Engine(event));
    }

    /// Passes an update from the engine to the worker. A coordinator message bypasses the worker's
    /// state machine, and goes directly to the leader.
    fn on_attempt_update(&mut self, now: Time, attempt: AttemptId, update: AttemptUpdate) {
        let event = match update {
            AttemptUpdate::Prepared => EngineEvent::Prepared { attempt },
            AttemptUpdate::Unprepared(message) => {
                EngineEvent::PreparationFailed { attempt, message }
            }
            AttemptUpdate::Window(window, figures) => {
                let draws_made = self.engine.draws_made(attempt);
                EngineEvent::Window { attempt, window, figures, draws_made }
            }

            AttemptUpdate::CoordinatorMessage { core, bytes } => {
                // Dropping the message is safe, because its sender repeats it until acknowledged.
                let Some(manager) = self.worker.link_to_leader() else { return };
                // The manager fills in the worker, which it knows from the link.
                let message = CoordinatorMessage {
                    job: attempt.shard.job,
                    manager,
                    worker: manager,
                    core,
                    bytes,
                };
                return self.links.send(manager, &Message::Coordinator(message.into()));
            }

            // VUs are waiting for the leader to grant more rows.
            AttemptUpdate::RowsWanted => {
                EngineEvent::RowsWanted { attempt, draws_made: self.engine.draws_made(attempt) }
            }
            AttemptUpdate::IterationsCounted(counts) => {
                EngineEvent::IterationsCounted { attempt, counts }
            }
            // `published` holds the named values that the test's iterations have published.
            AttemptUpdate::Ended { end, published, draws_made } => {
                let end = attempt_end(end);
                EngineEvent::Ended { attempt, end, published, draws_made: Some(draws_made) }
            }
        };

        // The last events of an attempt wait briefly for its sample outputs; `tick` releases them.
        if let Some(event) = self.writers.pass_or_hold(now, attempt, event) {
            self.notify_worker(now, event);
        }
    }

    /// Opens the sample outputs of an attempt and hands it to the engine, or reports the failure.
    fn prepare(&mut self, now: Time, mut work: Work) {
        let attempt = work.attempt;
        if let Err(error) = self.writers.begin(&mut work) {
            return self.notify_worker(
                now,
                EngineEvent::PreparationFailed { attempt, message: error.to_string() },
            );
        }

        if !self.engine.prepare(work) {
            self.discard(now, attempt);
            let message = "a load thread of this worker does not accept work".to_owned();
            self.notify_worker(now, EngineEvent::PreparationFailed { attempt, message });
        }
    }

    fn discard(&mut self, now: Time, attempt: AttemptId) {
        self.engine.discard(attempt);
        self.writers.discard(now, attempt);
    }

    /// Passes a command of the worker to the engine.
    fn command_engine(&mut self, now: Time, command: EngineCommand) {
        match command {
            EngineCommand::Prepare(preparation) => self.prepare(now, engine_work(*preparation)),
            EngineCommand::Promote(offer) => {
                let earlier = EarlierLoad {
                    iterations: offer.iterations_done,
                    until: offer.load_sent,
                    counts: offer.earlier_counts.map(Arc::new),
                };
                let is_delivered = self.engine.continue_after(offer.attempt, earlier, offer.rows);
                self.check_delivery(now, offer.attempt, is_delivered);
            }
            // The elapsed times place the start within the job and within the workflow's load.
            // `late` is the delay after the committed start; iterations due in it count as dropped.
            EngineCommand::Start { attempt, start_in, job_elapsed, load_elapsed, late } => {
                let is_delivered =
                    self.engine.run(attempt, start_in, job_elapsed, load_elapsed, late);
                self.check_delivery(now, attempt, is_delivered);
            }
            // The lease covers all attempts: the engine sends no request after `until`.
            EngineCommand::Lease { until } => {
                self.engine.lease(self.observer.clock().instant(until));
            }
            // Steering changes the load of an attempt while it runs.
            EngineCommand::Steer { attempt, steering } => {
                let is_delivered = self.engine.steer(attempt, steering);
                self.check_delivery(now, attempt, is_delivered);
            }

            // Data rows and shared iterations, which the leader hands out in batches.
            EngineCommand::LeaseRows { attempt, until } => {
                // Here, `until` is the row number at which the attempt's grant ends, not a time.
                let is_delivered = self.engine.lease_rows(attempt, until);
                self.check_delivery(now, attempt, is_delivered);
            }
            EngineCommand::Supply { attempt, batches, supply } => {
                let is_delivered = self.engine.supply(attempt, batches, supply);
                self.check_delivery(now, attempt, is_delivered);
            }
            EngineCommand::TakeBack { attempt, keep } => {
                // The attempt gives up half of its unused draws for other attempts, but retains at
                // least `keep`. The result is the range that it will skip.
                if let Some(draws) = self.engine.reclaim_draws(attempt, keep) {
                    self.notify_worker(now, EngineEvent::TakenBack { attempt, draws });
                }
            }

            // The ways to end an attempt.
            EngineCommand::Stop { attempt, mode, within } => {
                let stop = match mode {
                    StopMode::Graceful => Stop::Graceful,
                    // A kill differs only in `within`, which the worker has set to zero.
                    StopMode::Now | StopMode::Kill => Stop::Now,
                };
                let is_delivered = self.engine.stop(attempt, stop, within);
                self.check_delivery(now, attempt, is_delivered);
            }
            // The attempt starts iterations up to the load time `at`, and then stops gracefully.
            EngineCommand::HandOver { attempt, at, within } => {
                let is_delivered = self.engine.hand_over(attempt, at, within);
                self.check_delivery(now, attempt, is_delivered);
            }
            EngineCommand::Discard { attempt } => self.discard(now, attempt),
        }
    }

    /// Gives up an attempt if a command did not reach its load threads.
    fn check_delivery(&mut self, now: Time, attempt: AttemptId, is_delivered: bool) {
        if !is_delivered {
            self.engine.discard(attempt);
            self.report_lost_attempt(now, attempt);
        }
    }

    /// Reports the end of an attempt whose load thread has ended or hangs.
    fn report_lost_attempt(&mut self, now: Time, attempt: AttemptId) {
        self.writers.discard(now, attempt);
        if let Some(held_back) = self.observer.record_error(Component::Worker, "core gone", attempt)
        {
            let job = attempt.shard.job;
            let trace_id = trace_of(&attempt);
            tracing::error!(%job, %trace_id, %attempt, held_back, "attempt lost, load thread gone");
        }

        let message = "a load thread of the worker ended or hung".to_owned();
        let end = AttemptEnd::CoreLost { message };
        // The attempt's other cores may still be drawing rows, so the number of draws is unknown.
        self.notify_worker(
            now,
            EngineEvent::Ended { attempt, end, published: Default::default(), draws_made: None },
        );
    }

    /// Reports restored and lost load threads with their attempts, and the progress of the other attempts.
    fn check_threads(&mut self, now: Time) {
        self.next_thread_check = now + THREAD_CHECK;

        for core in self.engine.restore_cores() {
            self.notify_worker(now, EngineEvent::CoreRestored { core });
        }
        let lost = self.engine.detect_lost_cores();
        for core in lost.cores {
            self.notify_worker(now, EngineEvent::CoreLost { core });
        }
        for attempt in lost.attempts {
            self.report_lost_attempt(now, attempt);
        }

        for (attempt, progress) in self.engine.progress().collect::<Vec<_>>() {
            let event = EngineEvent::Progress {
                attempt,
                steps: progress.steps,
                setup_extensions: progress.setup_extensions,
            };
            self.notify_worker(now, event);
        }
    }

    /// Reports the memory usage, and returns free memory to the system when that is harmless.
    fn check_memory(&mut self, now: Time) {
        let attempts = self.worker.active().count();
        let is_idle = attempts == 0;
        let has_attempt_ended = attempts < self.last_attempt_count;
        self.last_attempt_count = attempts;
        self.next_memory_check = now + THREAD_CHECK;

        let Some(memory @ Memory { used, limit }) = self.memory.read() else { return };
        if !is_idle {
            self.next_memory_check = now + memory_check_interval(memory, self.cores);
        }

        // Memory is not released during steady load, because cores that allocate would have to
        // wait.
        if memory.share() > RELEASE_MEMORY_ABOVE && (has_attempt_ended || is_idle) {
            release();
        }
        self.worker.handle(now, Input::Memory { used, limit });
    }

    /// Carries out an output of the worker.
    fn execute(&mut self, now: Time, output: Output) {
        match output {
            // A request for a blob that the gate of this process holds is served at once.
            Output::Send { to, message } => match self.shared_blobs.requested_by(&message) {
                Some((hash, bytes)) => self.worker.handle(now, Input::BlobShared { hash, bytes }),
                None => self.links.send(to, &message),
            },

            // The leader asks whether another worker on this machine has exited.
            Output::ConfirmExit { process, asked_by } => {
                if has_ended_here(&process) {
                    let token = process.token;
                    self.links.send(asked_by, &ExitProbe::ProcessEnded { token }.into());
                }
            }

            Output::Engine(command) => self.command_engine(now, command),
            Output::Event(event) => {
                self.traces.on_worker(now, &event);
                events::log(&self.observer, &event);
            }
            Output::Drained => self.is_drained = true,
        }
    }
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

impl Host for WorkerHost {
    type Command = Command;
    const ROLE: Role = Role::Worker;

    fn on_link(&mut self, now: Time, event: LinkEvent) {
        let input = match self.links.handle_event(event) {
            Change::Up(peer) => Input::Connected { manager: peer.node },
            Change::Message(from, message) => match *message {
                Message::Coordinator(message) => {
                    return self.engine.deliver(message.job, message.core, message.bytes);
                }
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
                for update in self.engine.merge_event(event) {
                    self.on_attempt_update(now, attempt, update);
                }
            }
            Command::Drain => self.worker.handle(now, Input::Drain),
            Command::ShortenDrain => self.worker.handle(now, Input::LeaveNow),
            Command::Leave => self.has_left = true,
        }
    }

    fn tick(&mut self, now: Time) {
        for event in self.writers.poll(now) {
            self.notify_worker(now, event);
        }

        if now >= self.next_thread_check {
            self.check_threads(now);
        }
        if now >= self.next_memory_check {
            self.check_memory(now);
        }
        if now >= self.next_capability_check {
            self.next_capability_check = now + CAPABILITY_CHECK;
            self.worker.handle(now, Input::Capabilities((self.read_capabilities)()));
        }

        self.worker.handle(now, Input::Tick);
    }

    fn next_deadline(&self) -> Option<Time> {
        let deadlines = [
            Some(self.next_thread_check),
            Some(self.next_memory_check),
            self.writers.next_deadline(),
            self.worker.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn report(&mut self, now: Time) -> HealthReport {
        let worker = &self.worker;
        let report = HealthReport::of_worker(
            worker.is_draining(),
            worker.is_registered(now),
            worker.health(),
        );
        HealthReport { has_hung_core: worker.needs_restart(), ..report }
    }

    fn on_health(&mut self, now: Time, health: OwnHealth) {
        self.worker.handle(now, Input::Overload(health.overload));
        if let Some(gossip) = &self.gossip {
            gossip.publish_health(self.worker.health(), self.worker.version());
        }
    }

    fn unfinished_work(&self) -> Vec<UnfinishedWork> {
        self.worker
            .active()
            .map(|attempt| UnfinishedWork {
                job: attempt.shard.job,
                description: attempt.to_string(),
            })
            .collect()
    }

    fn flush(&mut self, now: Time) -> Result<Progress, NodeError> {
        // Executing an output can give the worker an input, which causes further outputs.
        loop {
            let outputs: Vec<Output> = self.worker.drain().collect();
            if outputs.is_empty() {
                break;
            }
            for output in outputs {
                self.execute(now, output);
            }
        }

        if self.has_left || (self.is_drained && !self.writers.is_closing()) {
            self.links.close();
            return Ok(Progress::Left);
        }
        Ok(Progress::Running)
    }
}

/// Returns the time in which the load could fill half of the free memory. Each check reads files of
/// the kernel, and ten checks a second would be a quarter of this thread's work in a small test.
fn memory_check_interval(Memory { used, limit }: Memory, cores: u32) -> Duration {
    let bytes_per_milli = FILLED_BYTES_PER_SECOND / 1_000 * u64::from(cores.max(1));
    let half_of_free = limit.saturating_sub(used) / 2;
    Duration::from_millis(half_of_free / bytes_per_milli).clamp(MEMORY_CHECK_MIN, THREAD_CHECK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_checked_more_often_the_sooner_it_could_be_full() {
        let interval_ms = |used_gib: u64, cores| {
            let memory = Memory { used: used_gib << 30, limit: 32 << 30 };
            memory_check_interval(memory, cores).as_millis()
        };

        assert_eq!(interval_ms(0, 2), 1_000);
        assert_eq!(interval_ms(0, 8), 500);
        assert_eq!(interval_ms(24, 8), 125);
        assert_eq!(interval_ms(33, 8), 100);
    }
}
