//! The worker's handle on the core threads.
//!
//! An *attempt* is one execution of a *slice*, which is a part of a workflow's load. A *draw*
//! claims the unique data rows of one iteration, or one of a fixed number of iterations. All cores
//! of an attempt draw from the same counter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_model::{AttemptId, JobId};
use hyperscale_net::clock;
use hyperscale_plan::{Batch, LoadSteering, RowLease, Supply};
use hyperscale_protocol::BodyBudget;
use tokio::sync::mpsc;

use crate::config::EngineConfig;
use crate::core::{Core, CoreError};
use crate::core_time::CoreTime;
use crate::merger::{AttemptUpdate, Merger};
use crate::messages::{Command, CoreEvent, CoreMessage, Shared, StartTimes};
use crate::progress::Progress;
use crate::runtime::runtime_for;
use crate::schedule::draws::Draws;
use crate::work::{EarlierLoad, Lane, RunEnd, Stop, Work};
use crate::{core, progress};

/// Result of [`Engine::detect_lost_cores`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LostCores {
    /// Cores that were lost since the last check.
    pub cores: Vec<u32>,
    /// Attempts that were discarded because they used a lost core.
    pub attempts: Vec<AttemptId>,
}

/// What is needed to start the thread of a core.
#[derive(Debug)]
struct CoreSpawner {
    config: EngineConfig,
    bodies: Arc<BodyBudget>,
    events: mpsc::Sender<CoreEvent>,
}

impl CoreSpawner {
    fn spawn(&self, core: u32) -> Result<Core, CoreError> {
        core::spawn(core, &self.config, &self.bodies, self.events.clone())
    }
}

/// Maximum time that counts between two heartbeat checks.
pub(crate) const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Capacity of the queue of events that all cores share.
const EVENTS_MAX: usize = 4_096;

/// Runs attempts on the core threads, and merges their results.
#[derive(Debug)]
pub struct Engine {
    cores: Vec<Core>,
    spawner: CoreSpawner,
    /// End of the execution lease, for a core that is restored.
    leased_until: Option<Instant>,
    /// Time of the last check for hung threads.
    checked: Instant,
    attempts: BTreeMap<AttemptId, RunningAttempt>,
    merger: Merger,
}

/// An attempt that has been sent to cores.
#[derive(Debug)]
pub(crate) struct RunningAttempt {
    cores: Vec<u32>,
    /// One for each build, or none if the attempt draws nothing. All have the same lease.
    draws: Vec<Arc<Draws>>,
    /// Iterations in the windows so far, if their number is fixed.
    iterations: Option<u64>,
    progress: Arc<progress::Counters>,
}

impl Engine {
    /// Starts a thread for each core. The returned queue receives their messages.
    ///
    /// # Errors
    ///
    /// If a thread or its runtime cannot be started.
    pub fn start(config: &EngineConfig) -> Result<(Self, mpsc::Receiver<CoreEvent>), CoreError> {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        let bodies = Arc::new(BodyBudget::new(config.body_bytes));
        let spawner = CoreSpawner { config: config.clone(), bodies, events };
        let cores = (0..config.cores).map(|core| spawner.spawn(core)).collect::<Result<_, _>>()?;

        // Reading the system's CAs can take hundreds of milliseconds. On a core, it would delay
        // the load of any job that already runs there.
        if config.time == CoreTime::Real {
            std::thread::Builder::new()
                .name("trust-store".to_owned())
                .spawn(|| hyperscale_net::load_trust_store(&hyperscale_plan::Tls::default()))?;
        }

        let engine = Self {
            cores,
            spawner,
            leased_until: None,
            checked: clock::now(),
            attempts: BTreeMap::new(),
            merger: Merger::default(),
        };
        Ok((engine, receiver))
    }

    /// Prepares an attempt. Returns false if one of its cores no longer accepts commands.
    pub fn prepare(&mut self, work: Work) -> bool {
        let attempt = work.attempt;
        let lanes_by_core = self.lanes_by_core(&work);
        let workflow = work.plan.workflow(work.workflow());
        let has_fixed_count = workflow.is_some_and(|workflow| workflow.load.iterations().is_some());
        let slice = work.slice.clone();
        let progress = Arc::<progress::Counters>::default();

        let old_build = work.of_old_build();
        let start_delay = old_build.is_some().then(Arc::default);
        let builds = std::iter::once(work).chain(old_build).map(|work| {
            let shared = Shared {
                draws: Draws::for_attempt(&work).map(Arc::new),
                progress: Arc::clone(&progress),
                start_delay: start_delay.clone(),
                ..Shared::default()
            };
            (Arc::new(work), shared)
        });
        let builds: Vec<(Arc<Work>, Shared)> = builds.collect();

        let running = RunningAttempt {
            cores: lanes_by_core.keys().copied().collect(),
            draws: builds.iter().filter_map(|(_, shared)| shared.draws.clone()).collect(),
            iterations: has_fixed_count.then_some(0),
            progress,
        };
        self.attempts.insert(attempt, running);
        let lane_ids = builds.iter().flat_map(|(work, _)| {
            lanes_by_core.values().flatten().map(|lane| work.lane_id(lane.number))
        });
        self.merger.expect(attempt, slice, lane_ids);

        builds.iter().all(|(work, shared)| {
            lanes_by_core.iter().all(|(&core, lanes)| {
                let (work, lanes, shared) = (Arc::clone(work), lanes.clone(), shared.clone());
                self.send_to_core(core, Command::Prepare { work, lanes, shared })
            })
        })
    }

    /// Sets the point from which an attempt continues the load, and its first lease of rows. This
    /// is for an attempt that was prepared while its predecessor still ran, and must precede its
    /// start. Returns false like [`Self::run`].
    pub fn continue_after(&self, attempt: AttemptId, earlier: EarlierLoad, rows: RowLease) -> bool {
        for draws in self.draws(attempt) {
            draws.replace_lease(rows.from..rows.until);
        }
        self.send_to_cores(attempt, &Command::ContinueAfter { attempt, earlier })
            && self.supply(attempt, rows.batches.unwrap_or_default(), rows.supply)
    }

    /// Divides an attempt into lanes, and assigns them to its cores. A lane without VUs could not
    /// send its share of the load, so it is left out.
    fn lanes_by_core(&self, work: &Work) -> BTreeMap<u32, Vec<Lane>> {
        let workflow = work.plan.workflow(work.workflow());
        let policy = workflow
            .and_then(|workflow| {
                Some(runtime_for(self.spawner.config.runtimes, workflow)?.policy(workflow))
            })
            .unwrap_or_default();

        let mut numbers = policy.lanes_in_order(work);
        if let Some(workflow) = workflow {
            numbers.truncate(policy.useful_cores(&work.slice, workflow, numbers.len()));
        }

        // The core depends only on the lane's number, so workflows that shared a core still do.
        let slices = work.slice.split_evenly(numbers.len());
        let mut lanes = BTreeMap::<u32, Vec<Lane>>::new();
        for (number, slice) in numbers.into_iter().zip(slices) {
            if let Some(&core) = work.cores.iter().cycle().nth(number) {
                lanes.entry(core).or_default().push(Lane { number, slice });
            }
        }
        lanes
    }

    /// Starts a prepared attempt after `start_in`. At that moment, the job time is `job_elapsed`,
    /// and the load time, ignoring pauses, is `load_elapsed`. The start was due `late` earlier: a
    /// short delay shifts the whole load, and after a long one, the load that was due meanwhile is
    /// missing. Returns false if one of the attempt's cores no longer accepts commands.
    pub fn run(
        &self,
        attempt: AttemptId,
        start_in: Duration,
        job_elapsed: Duration,
        load_elapsed: Duration,
        late: Duration,
    ) -> bool {
        let at = clock::now() + start_in;
        let times = StartTimes {
            job_zero: at.checked_sub(job_elapsed).unwrap_or(at),
            load_zero: at.checked_sub(load_elapsed).unwrap_or(at),
            at,
            late,
        };
        self.send_to_cores(attempt, &Command::Start { attempt, times })
    }

    /// Extends the execution lease. Before the first call, and after `until`, no request begins and
    /// due iterations are dropped; the load time keeps running.
    ///
    /// Each core checks its own clock before each request, so a process that was frozen beyond its
    /// lease sends nothing when it resumes, whichever thread runs first.
    pub fn lease(&mut self, until: Instant) {
        self.leased_until = Some(until);
        for core in self.cores.iter().filter(|core| !core.is_lost) {
            if core.commands.try_send(Command::Lease { until }).is_err() {
                // The core gets the next renewal. If it is dead, `detect_lost_cores` finds it.
                tracing::debug!("core missed a lease renewal");
            }
        }
    }

    /// Passes a message from the coordinator of a job to one core. The sender repeats a lost one.
    pub fn deliver(&self, job: JobId, core: u32, bytes: Vec<u8>) {
        // These messages must leave room for commands that cannot be repeated.
        let has_room = self
            .core(core)
            .is_some_and(|handle| handle.commands.capacity() > core::COMMANDS_MAX / 2);
        if !has_room || !self.send_to_core(core, Command::FromCoordinator { job, bytes }) {
            tracing::debug!("letter dropped, core busy");
        }
    }

    /// Pauses, resumes, or scales an attempt's load. During a pause, no iteration starts and
    /// running ones finish. Returns false like [`Self::run`].
    pub fn steer(&self, attempt: AttemptId, steering: LoadSteering) -> bool {
        self.send_to_cores(attempt, &Command::Steer { attempt, steering: Arc::new(steering) })
    }

    /// Extends the lease of unique rows to all draws below `until`, counted within the attempt's
    /// share of them. Returns false like [`Self::run`].
    pub fn lease_rows(&self, attempt: AttemptId, until: u64) -> bool {
        for draws in self.draws(attempt) {
            draws.lease(until);
        }
        self.supply(attempt, Vec::new(), Supply::Ample)
    }

    /// Gives more batches to an attempt that draws from work pools. Returns false like
    /// [`Self::run`].
    pub fn supply(&self, attempt: AttemptId, batches: Vec<Batch>, supply: Supply) -> bool {
        if let Some(last) = batches.last() {
            self.draws(attempt).iter().for_each(|draws| draws.lease(last.draws.end));
        }
        self.send_to_cores(attempt, &Command::Rows { attempt, batches: batches.into(), supply })
    }

    /// Makes an attempt skip half of its unused draws, so that another one can have their numbers.
    /// It keeps at least `keep`. Returns the skipped draws, which count as made.
    pub fn reclaim_draws(&self, attempt: AttemptId, keep: u64) -> Option<(u64, u64)> {
        match self.draws(attempt) {
            [only] => Some(only.take_back(keep)),
            // Two builds are at different draws, so they cannot skip the same ones.
            both => both.iter().map(|draws| draws.take_back(u64::MAX)).max(),
        }
    }

    /// Number of draws that an attempt has made. With a fixed number of iterations, each iteration
    /// counts as a draw.
    #[must_use]
    pub fn draws_made(&self, attempt: AttemptId) -> u64 {
        let iterations = || self.attempts.get(&attempt)?.iterations;
        self.draws(attempt).iter().map(|draws| draws.count()).max().or_else(iterations).unwrap_or(0)
    }

    /// The progress of each attempt.
    pub fn progress(&self) -> impl Iterator<Item = (AttemptId, Progress)> {
        self.attempts.iter().map(|(&attempt, running)| (attempt, running.progress.read()))
    }

    /// Lets an arrival rate start the iterations that are due before the load time `at`, and then
    /// stop gracefully, all `within` this time. Returns false like [`Self::run`].
    pub fn hand_over(&self, attempt: AttemptId, at: Duration, within: Duration) -> bool {
        self.send_to_cores(attempt, &Command::HandOver { attempt, at, by: clock::now() + within })
    }

    fn draws(&self, attempt: AttemptId) -> &[Arc<Draws>] {
        self.attempts.get(&attempt).map_or(&[], |running| &running.draws)
    }

    /// Stops an attempt: whatever still runs after `within` is aborted and counted as cancelled. A
    /// later stop can only shorten that time. Returns false like [`Self::run`].
    pub fn stop(&mut self, attempt: AttemptId, stop: Stop, within: Duration) -> bool {
        let by = clock::now() + within;
        self.send_to_cores(attempt, &Command::Stop { attempt, stop, by })
    }

    /// Aborts an attempt at once, and ignores its further messages.
    pub fn discard(&mut self, attempt: AttemptId) {
        // `detect_lost_cores` finds a core that accepts no commands.
        self.stop(attempt, Stop::Silent, Duration::ZERO);
        self.attempts.remove(&attempt);
        self.merger.forget(attempt);
    }

    /// Merges a message from a core into the results of its attempt.
    pub fn merge_event(&mut self, event: CoreEvent) -> Vec<AttemptUpdate> {
        let attempt = event.attempt;
        if let CoreMessage::Ended { end: RunEnd::Aborted(..), stop, .. } = event.message {
            // The test has aborted on one core, so the other cores stop too.
            self.stop(attempt, stop.unwrap_or(Stop::Graceful), self.spawner.config.stop_limit);
        } else if let CoreMessage::Ended { stop: Some(Stop::Now), .. } = event.message {
            // One core may have released its load, and only a whole attempt can be replaced.
            self.stop(attempt, Stop::Now, self.spawner.config.stop_limit);
        }

        let mut updates = self.merger.merge(event);
        for update in &mut updates {
            if let AttemptUpdate::Window(_, window) = update
                && let Some(running) = self.attempts.get_mut(&attempt)
                && let Some(iterations) = &mut running.iterations
            {
                *iterations += window.stats.iterations + window.stats.iterations_cut;
            }
            if let AttemptUpdate::Ended { draws_made, .. } = update {
                *draws_made = self.draws_made(attempt);
                self.attempts.remove(&attempt);
            }
        }
        updates
    }

    /// Detects core threads that have exited or hang. Call this about once a second.
    ///
    /// A lost core gets no work and no lease, so it sends nothing if it recovers. Attempts that
    /// used it are discarded, which stops them on their other cores.
    pub fn detect_lost_cores(&mut self) -> LostCores {
        let now = clock::now();
        // If the whole process was frozen, its cores could not send heartbeats either.
        let passed = now.saturating_duration_since(self.checked).min(CHECK_INTERVAL_MAX);
        self.checked = now;

        let mut cores = Vec::new();
        for (number, core) in (0..).zip(&mut self.cores) {
            if !core.is_lost && !core.is_alive(passed, self.spawner.config.core_silence) {
                core.is_lost = true;
                cores.push(number);
            }
        }

        let is_lost = |core: &u32| self.core(*core).is_none_or(|core| core.is_lost);
        let attempts: Vec<AttemptId> = (self.attempts.iter())
            .filter(|(_, running)| running.cores.iter().any(is_lost))
            .map(|(&attempt, _)| attempt)
            .collect();
        for &attempt in &attempts {
            self.discard(attempt);
        }

        // A thread that recovers finds these discards in its queue, and then ends.
        self.cores.iter_mut().filter(|core| core.is_lost).for_each(Core::close);
        LostCores { cores, attempts }
    }

    /// Gives a new thread to each lost core whose old one has ended, and returns those cores. A
    /// thread that still hangs may be using its core, so it is not replaced.
    pub fn restore_cores(&mut self) -> Vec<u32> {
        let mut restored = Vec::new();
        for (number, core) in (0..).zip(&mut self.cores) {
            if !(core.is_lost && core.host.is_finished()) {
                continue;
            }
            match self.spawner.spawn(number) {
                Ok(new) => {
                    *core = new;
                    restored.push(number);
                }
                // The core stays lost, and the next call tries again.
                Err(error) => tracing::debug!(core = number, ?error, "core not restored"),
            }
        }

        if let Some(until) = self.leased_until.filter(|_| !restored.is_empty()) {
            self.lease(until);
        }
        restored
    }

    fn core(&self, number: u32) -> Option<&Core> {
        usize::try_from(number).ok().and_then(|number| self.cores.get(number))
    }

    fn send_to_cores(&self, attempt: AttemptId, command: &Command) -> bool {
        let running = self.attempts.get(&attempt);
        let cores = running.map(|running| running.cores.as_slice()).unwrap_or_default();

        // The other cores get the command even if one core does not accept it.
        let mut have_all_accepted = true;
        for &core in cores {
            have_all_accepted &= self.send_to_core(core, command.clone());
        }
        have_all_accepted
    }

    fn send_to_core(&self, core: u32, command: Command) -> bool {
        self.core(core).is_some_and(|core| core.commands.try_send(command).is_ok())
    }
}

#[cfg(test)]
mod tests;
