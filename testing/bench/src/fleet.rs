//! One thread that plays many workers. Each has the real worker role and its own TLS connections to
//! the managers. Only its engine is replaced, by one that reports metrics without sending load.

mod engine;
mod link;
mod windows;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use hyperscale_model::{NodeId, Time};
use hyperscale_wire::{Message, WorkerToManager};
use hyperscale_worker::{Input, Output, Worker, WorkerConfig};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};

use self::engine::PretendEngine;
use self::link::{Dialer, LinkEvent};
pub(crate) use self::windows::Traffic;
use self::windows::Windows;
use crate::clock;

/// In compressed time, a worker reports its next window while it holds less than this.
const UNACKNOWLEDGED_BYTES_MAX: usize = 24 << 20;
/// The time between the starts of two workers. A manager limits the number of handshakes at once.
const START_INTERVAL: Duration = Duration::from_millis(3);

/// The workers of a fleet, and what they report.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) workers: u64,
    pub(crate) traffic: Traffic,
    /// Set if windows are reported as fast as the cluster takes them.
    pub(crate) compresses_time: bool,
}

/// What all workers together have done.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) requests: AtomicU64,
    pub(crate) attempts_started: AtomicU64,
    pub(crate) attempts_ended: AtomicU64,
}

/// Running workers, which stop on drop.
#[derive(Debug)]
pub(crate) struct Fleet {
    counts: Arc<Counts>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Fleet {
    pub(crate) fn start(
        settings: Settings,
        certificates: &Path,
        managers: Vec<SocketAddr>,
    ) -> anyhow::Result<Self> {
        let dialer = Dialer::new(certificates)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let counts = Arc::<Counts>::default();
        let (stop, stopped) = oneshot::channel();

        let shared_counts = Arc::clone(&counts);
        let thread = std::thread::spawn(move || {
            let windows = Rc::new(Windows::new(settings.traffic, settings.workers));
            LocalSet::new().block_on(&runtime, async {
                for number in 0..settings.workers {
                    let counts = Arc::clone(&shared_counts);
                    let engine = PretendEngine::new(number, Rc::clone(&windows), counts);
                    spawn_local(run_worker(
                        number,
                        settings,
                        engine,
                        dialer.clone(),
                        managers.clone(),
                    ));
                    tokio::time::sleep(START_INTERVAL).await;
                }
                drop(stopped.await);
            });
        });
        Ok(Self { counts, running: Some((stop, thread)) })
    }

    pub(crate) fn count(&self, counter: fn(&Counts) -> &AtomicU64) -> u64 {
        counter(&self.counts).load(Ordering::Relaxed)
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        let Some((stop, thread)) = self.running.take() else { return };
        drop(stop);
        let ended = thread.join();
        debug_assert!(ended.is_ok(), "the thread of the fleet has panicked");
    }
}

/// A worker's role, with its engine and its links.
struct PretendWorker {
    role: Worker,
    engine: PretendEngine,
    links: BTreeMap<NodeId, mpsc::Sender<Message>>,
    compresses_time: bool,
}

async fn run_worker(
    number: u64,
    settings: Settings,
    engine: PretendEngine,
    dialer: Dialer,
    managers: Vec<SocketAddr>,
) {
    let (to_worker, mut events) = mpsc::channel(256);
    for address in managers {
        spawn_local(dialer.clone().keep_link(NodeId(number + 1), address, to_worker.clone()));
    }

    let config = WorkerConfig { name: format!("worker-{number}"), ..WorkerConfig::new(1) };
    let Settings { compresses_time, .. } = settings;
    let mut worker = PretendWorker {
        role: Worker::new(config),
        engine,
        links: BTreeMap::new(),
        compresses_time,
    };

    let began = clock::now();
    loop {
        let event = tokio::select! {
            event = events.recv() => event,
            () = tokio::time::sleep_until(worker.next_deadline(began).into()) => None,
        };
        let now = Time::ZERO + began.elapsed();
        let input = event.map_or(Input::Tick, |event| worker.input_of(event));
        worker.role.handle(now, input);
        worker.advance(now);
    }
}

impl PretendWorker {
    fn next_deadline(&self, began: Instant) -> Instant {
        let deadlines = [self.role.next_deadline(), self.engine.next_deadline()];
        let next = deadlines.into_iter().flatten().min().map(|at| began + at.since(Time::ZERO));

        let now = clock::now();
        next.unwrap_or(now + Duration::from_secs(1)).max(now + Duration::from_millis(1))
    }

    fn input_of(&mut self, event: LinkEvent) -> Input {
        match event {
            LinkEvent::Up { manager, outbox } => {
                self.links.insert(manager, outbox);
                Input::Connected { manager }
            }
            LinkEvent::Down { manager } => {
                self.links.remove(&manager);
                Input::Disconnected { manager }
            }
            LinkEvent::Message { from, message } => Input::Message { from, message: *message },
        }
    }

    /// Carries out the outputs of the role, and gives it the events of the engine that are due.
    fn advance(&mut self, now: Time) {
        loop {
            for output in self.role.drain().collect::<Vec<_>>() {
                match output {
                    Output::Send { to, message } => self.send(to, message),
                    Output::Engine(command) => self.engine.obey(now, command),
                    Output::ConfirmExit { .. } | Output::Event(_) | Output::Drained => {}
                }
            }

            let may_hurry =
                self.compresses_time && self.role.outbox_bytes() < UNACKNOWLEDGED_BYTES_MAX;
            let Some(event) = self.engine.next_event(now, may_hurry) else { return };
            self.role.handle(now, Input::Engine(event));
        }
    }

    fn send(&self, to: NodeId, mut message: Message) {
        // The clocks of the manager and the gate follow the job time that workers report.
        if self.compresses_time
            && let Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }) =
                &mut message
        {
            for attempt in &mut report.attempts {
                attempt.job_time = self.engine.job_time(attempt.attempt).or(attempt.job_time);
            }
        }

        // The role repeats a message that a full or closed link has dropped.
        if let Some(link) = self.links.get(&to) {
            drop(link.try_send(message));
        }
    }
}
