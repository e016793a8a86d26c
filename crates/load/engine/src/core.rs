//! One core: a thread with its own Tokio runtime, and the attempts that run on it.
//!
//! An *attempt* is one execution of a part of a workflow's load.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use hyperscale_model::AttemptId;
use hyperscale_net::SCRATCH_BYTES;
use hyperscale_protocol::BodyBudget;
use tokio::runtime::LocalOptions;
use tokio::sync::mpsc;

use crate::attempt::Attempt;
use crate::config::EngineConfig;
use crate::core_time::CoreTime;
use crate::messages::{Command, CoreEvent, CoreMessage};
use crate::run::CoreState;
use crate::schedule::wake_ups;

/// Capacity of a core's command queue.
pub(crate) const COMMANDS_MAX: usize = 256;
/// Interval of a core's heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A core thread could not be started.
#[derive(Debug, thiserror::Error)]
#[error("cannot start a thread of the load engine")]
pub struct CoreError(#[from] std::io::Error);

/// What a core runs on.
#[derive(Debug)]
pub(crate) enum CoreHost {
    Thread(JoinHandle<()>),
    Task(tokio::task::JoinHandle<()>),
}

impl CoreHost {
    pub(crate) fn is_finished(&self) -> bool {
        match self {
            Self::Thread(thread) => thread.is_finished(),
            Self::Task(task) => task.is_finished(),
        }
    }
}

/// The engine's handle on a core thread.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) commands: mpsc::Sender<Command>,
    pub(crate) host: CoreHost,
    /// Heartbeat counter: it rises as long as the thread polls its tasks.
    pub(crate) heartbeats: Arc<AtomicU64>,
    pub(crate) last_heartbeats: u64,
    /// Time since `heartbeats` last rose.
    pub(crate) silence: Duration,
    pub(crate) is_lost: bool,
}

impl Core {
    /// Returns whether the thread runs and had a heartbeat within `silence_max`. `passed` is the
    /// time since the last check.
    pub(crate) fn is_alive(&mut self, passed: Duration, silence_max: Duration) -> bool {
        let heartbeats = self.heartbeats.load(Ordering::Relaxed);
        self.silence =
            if heartbeats == self.last_heartbeats { self.silence + passed } else { Duration::ZERO };
        self.last_heartbeats = heartbeats;
        !self.host.is_finished() && self.silence < silence_max
    }

    /// Makes the thread end once it has executed the commands in its queue.
    pub(crate) fn close(&mut self) {
        (self.commands, _) = mpsc::channel(1);
    }
}

/// Starts a core. It ends when the sender of its commands is dropped.
pub(crate) fn spawn(
    core: u32,
    config: &EngineConfig,
    bodies: &Arc<BodyBudget>,
    events: mpsc::Sender<CoreEvent>,
) -> Result<Core, CoreError> {
    let time = config.time;
    let config = config.clone();
    let bodies = Arc::clone(bodies);
    let (commands, receiver) = mpsc::channel(COMMANDS_MAX);
    let shared_heartbeats = Arc::new(AtomicU64::new(0));
    let heartbeats = Arc::clone(&shared_heartbeats);

    let run_core = async move || {
        tokio::select! {
            () = serve(core, config, bodies, receiver, events) => {}
            () = send_heartbeats(&heartbeats) => {}
        }
    };
    let host = match time {
        CoreTime::Real => CoreHost::Thread(spawn_thread(core, run_core)?),
        CoreTime::Virtual => CoreHost::Task(tokio::task::spawn_local(run_core())),
    };

    Ok(Core {
        commands,
        host,
        heartbeats: shared_heartbeats,
        last_heartbeats: 0,
        silence: Duration::ZERO,
        is_lost: false,
    })
}

fn spawn_thread(
    core: u32,
    run_core: impl AsyncFnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, CoreError> {
    hyperscale_system::clock::use_precise_timers();

    // The thread sends an error if it cannot build its runtime, and otherwise closes the channel.
    let (error_sender, startup_error) = std::sync::mpsc::sync_channel(1);
    let thread = Builder::new().name(format!("load-{core}")).spawn(move || {
        // A `LocalSet` would be a second scheduler, and cost system calls whenever the core wakes
        // up.
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.on_thread_park(wake_ups::before_waiting);
        let runtime = match builder.enable_all().build_local(LocalOptions::default()) {
            Ok(runtime) => runtime,
            Err(error) => return drop(error_sender.send(error)),
        };
        drop(error_sender);
        // The allocator keeps freed memory, so that responses do not cause new page faults.
        hyperscale_system::memory::keep_some_freed();
        let _block_cache = hyperscale_system::BlockCache::enable();

        // Commands and heartbeats run in the main future. A spawned task could wait behind
        // thousands of VUs on a busy core.
        runtime.block_on(run_core());
    })?;

    match startup_error.recv() {
        Ok(error) => Err(error.into()),
        Err(std::sync::mpsc::RecvError) => Ok(thread),
    }
}

async fn send_heartbeats(heartbeats: &AtomicU64) {
    loop {
        heartbeats.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Executes the commands of the engine, until the engine is dropped.
/// A command for an attempt that is unknown or over is ignored.
async fn serve(
    core: u32,
    config: EngineConfig,
    bodies: Arc<BodyBudget>,
    mut commands: mpsc::Receiver<Command>,
    events: mpsc::Sender<CoreEvent>,
) {
    let runtimes = config.runtimes;
    let core_state = Rc::new(new_core_state(core, config, bodies, events.clone()));
    let mut attempts: AttemptsByLane = BTreeMap::new();

    while let Some(command) = commands.recv().await {
        attempts.retain(|_, running| !running.is_over());
        match command {
            Command::Prepare { work, lanes, shared } => {
                let attempt = work.attempt;
                for lane in lanes {
                    let number = work.lane_id(lane.number);
                    let created = Attempt::new(
                        Arc::clone(&work),
                        lane,
                        shared.clone(),
                        &core_state,
                        runtimes,
                    );
                    let error = match created.map(Rc::new) {
                        Ok(created) => {
                            attempts.insert((attempt, number), Rc::clone(&created));
                            tokio::task::spawn_local(created.prepare());
                            continue;
                        }
                        Err(error) => error,
                    };

                    let message = CoreMessage::Unprepared(work.secrets.mask(&error.to_string()));
                    if events
                        .send(CoreEvent { core, lane: number, attempt, message })
                        .await
                        .is_err()
                    {
                        return; // The receiver is gone: the process is exiting.
                    }
                }
            }
            Command::ContinueAfter { attempt, earlier } => {
                for prepared in lanes_of(&attempts, attempt) {
                    prepared.run.continue_after(&earlier);
                }
            }
            Command::Start { attempt, times } => {
                for running in lanes_of(&attempts, attempt) {
                    let running = Rc::clone(running);
                    tokio::task::spawn_local(running.drive(times));
                }
            }
            // The execution lease permits all attempts of the core to send load until that time.
            Command::Lease { until } => core_state.lease.renew(until),
            // The test's coordinator addresses the external processes that run its VUs.
            Command::FromCoordinator { job, bytes } => {
                for ((attempt, _), running) in &attempts {
                    if attempt.shard.job == job {
                        running.deliver(&bytes);
                    }
                }
            }
            // The user has paused, resumed, or scaled the load.
            Command::Steer { attempt, steering } => {
                for running in lanes_of(&attempts, attempt) {
                    running.run.steer((*steering).clone());
                }
            }
            // The supply of unique data rows or shared iterations has changed.
            Command::Rows { attempt, batches, supply } => {
                for running in lanes_of(&attempts, attempt) {
                    running.run.on_rows(&batches, supply);
                }
            }
            // Another attempt continues the load from the load time `at`. This one ends by `by`.
            Command::HandOver { attempt, at, by } => {
                for running in lanes_of(&attempts, attempt) {
                    running.run.hand_over(at, by);
                }
            }
            Command::Stop { attempt, stop, by } => {
                for running in lanes_of(&attempts, attempt) {
                    running.stop(stop, by).await;
                }
            }
        }
    }
}

type AttemptsByLane = BTreeMap<(AttemptId, usize), Rc<Attempt>>;

fn lanes_of(attempts: &AttemptsByLane, id: AttemptId) -> impl Iterator<Item = &Rc<Attempt>> {
    attempts.range((id, 0)..=(id, usize::MAX)).map(|(_, running)| running)
}

fn new_core_state(
    core: u32,
    config: EngineConfig,
    bodies: Arc<BodyBudget>,
    events: mpsc::Sender<CoreEvent>,
) -> CoreState {
    CoreState {
        core,
        events,
        protocols: config.protocols,
        scraper: config.scraper,
        scratch: Rc::new(RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice())),
        lease: Rc::default(),
        stop_limit: config.stop_limit,
        targets: Rc::new(config.targets),
        plugins: config.plugins.into(),
        bodies,
        transcript: config.transcript,
        time: config.time,
    }
}
