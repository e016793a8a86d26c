//! The VUs of an attempt on one core, and their tasks.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;
use hyperscale_plan::{IterationCounts, Load};
use hyperscale_protocol_http::Sessions;
use tokio::task::JoinSet;

use crate::error::ExecutionError;
use crate::run::Run;
use crate::run::stop::StopRequest;
use crate::runtime::Program;
use crate::vu::Vu;
use crate::vu::behavior::SavedVu;
use crate::vu::control::Control;
use crate::vu::lifecycle::{Quota, Spawner, VuExit};
use crate::work::Stop;

/// Maximum time spent spawning VUs before the core yields, for example to receive a stop. Each
/// yield lets all existing VUs run, so yields must be rare.
const SPAWNING_MAX: Duration = Duration::from_millis(100);
/// Number of VUs spawned between two clock reads.
const SPAWNED_AT_ONCE: u64 = 1_000;

/// The point in the load at which an attempt begins.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartPoint {
    /// The load time.
    pub(crate) position: Duration,
    /// The time at which the core received its start, if that was too late to send all its load.
    pub(crate) received_at: Option<Instant>,
}

/// The VUs of a run.
pub(crate) struct VuPool {
    pub(crate) run: Rc<Run>,
    pub(crate) program: Rc<dyn Program>,
    /// VUs that were prepared before the load, by their number.
    prepared: BTreeMap<u64, SavedVu>,
    pub(crate) load: Load,
    /// The iteration numbers from which the VUs continue after a handover.
    pub(crate) earlier_counts: Option<Arc<IterationCounts>>,
    /// The first start number that an arrival rate has left unused at its stop or handover.
    pub(crate) next_start_number: u64,
    /// Keyed by the VU's number within the slice. VUs that have exited stay, so that they are not
    /// spawned again.
    pub(crate) vus: BTreeMap<u64, PooledVu>,
    /// See [`Program::vus_in_turn`].
    pub(crate) vus_in_turn: Option<u64>,
    /// The VU of each recorded session that has begun, and has more starts.
    pub(crate) sessions: BTreeMap<u32, Rc<Control>>,
    pub(crate) tasks: JoinSet<VuExit>,
    /// VUs that have ended early, by cause.
    pub(crate) ended: Vec<(LoadCause, u64)>,
    /// Set once no further iteration starts.
    is_draining: bool,
    /// The error that ends the load.
    pub(crate) failure: Option<ExecutionError>,
}

pub(crate) struct PooledVu {
    pub(crate) control: Rc<Control>,
    /// Present once its task has ended. A VU that returns resumes from it.
    pub(crate) exit: Option<VuExit>,
    /// The deadline of a VU that a ramp or scaling has removed.
    pub(crate) interrupt_at: Option<Instant>,
}

impl PooledVu {
    /// The cause, if it has ended early.
    pub(crate) fn end_cause(&self) -> Option<LoadCause> {
        self.exit.as_ref()?.cause
    }
}

impl VuPool {
    pub(crate) fn new(
        run: Rc<Run>,
        program: Rc<dyn Program>,
        prepared: BTreeMap<u64, SavedVu>,
    ) -> Self {
        let load = run.workflow().load.clone();
        let tasks = JoinSet::new();
        Self {
            run,
            program,
            prepared,
            load,
            earlier_counts: None,
            next_start_number: 0,
            vus: BTreeMap::new(),
            vus_in_turn: None,
            sessions: BTreeMap::new(),
            tasks,
            ended: Vec::new(),
            is_draining: false,
            failure: None,
        }
    }

    /// Starts the task of a VU, with the state from its previous task or from the preparation.
    pub(crate) fn spawn_vu(&mut self, number: u64, quota: Quota) -> Rc<Control> {
        let control = Rc::new(Control::default());
        let mut vu = Vu::new(Rc::clone(&self.run), Rc::clone(&control), number);
        let saved = match self.vus.remove(&number).and_then(|before| before.exit) {
            Some(exit) => exit.resume(&mut vu),
            None => self.prepared.remove(&number),
        };
        control.next_iteration.set(self.earlier_count(number).saturating_add(vu.begun));

        Rc::clone(&self.program).spawn(vu, saved, Spawner { tasks: &mut self.tasks, quota });
        let pooled = PooledVu { control: Rc::clone(&control), exit: None, interrupt_at: None };
        self.vus.insert(number, pooled);
        control
    }

    /// Yields now and then while many VUs are spawned. Returns false if the load has ended
    /// meanwhile.
    pub(crate) async fn yield_while_spawning(
        &self,
        spawned: u64,
        yielded_at: &mut Instant,
    ) -> bool {
        if !spawned.is_multiple_of(SPAWNED_AT_ONCE) || clock::now() - *yielded_at < SPAWNING_MAX {
            return true;
        }
        tokio::task::yield_now().await;
        *yielded_at = clock::now();
        !self.is_stopped() && !self.is_over()
    }

    pub(crate) fn on_exit(&mut self, exit: Result<VuExit, tokio::task::JoinError>) {
        if self.is_draining {
            self.run.update_tally(|tally| tally.finishing = Some(self.tasks.len() as u64));
        }

        match exit {
            Ok(exit) => {
                if let Some(cause) = exit.cause {
                    count_one(&mut self.ended, cause);
                }
                if let Some(vu) = self.vus.get_mut(&exit.number) {
                    vu.exit = Some(exit);
                }
            }
            Err(error) if error.is_panic() => {
                self.failure.get_or_insert(ExecutionError::VuPanicked);
            }
            Err(_) => {} // Aborted by `drain`.
        }
    }

    /// Takes the connections that VUs have left open when they exited.
    pub(crate) fn take_kept_connections(&mut self) -> Vec<Sessions> {
        let kept = self.vus.values_mut().filter_map(|vu| vu.exit.as_mut()?.connections.take());
        kept.map(|sessions| *sessions).collect()
    }

    /// Waits until an instant, a change of the run, the exit of a VU, or the start or end of a
    /// pause.
    pub(crate) async fn wait(&mut self, until: Option<Instant>) {
        self.wait_for_exit(until).await;
    }

    /// As [`Self::wait`]. If a VU has exited, returns its number.
    pub(crate) async fn wait_for_exit(&mut self, until: Option<Instant>) -> Option<u64> {
        let pause_change = self.run.clock.next_change(clock::now());
        let until = until.into_iter().chain(pause_change).min();
        let run = Rc::clone(&self.run);

        let mut exited = None;
        tokio::select! {
            () = sleep_until(until) => {}
            () = run.changed.notified() => {}
            Some(exit) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                exited = exit.as_ref().ok().map(|exit| exit.number);
                self.on_exit(exit);
            }
        }

        self.follow_pauses();
        self.follow_rows();
        exited
    }

    /// Wakes the VUs that wait for unique rows once more are leased.
    fn follow_rows(&self) {
        self.run.request_rows();
        if self.run.rows.has_new.take() {
            self.vus.values().for_each(|vu| vu.control.wake());
        }
    }

    /// Updates the pause flag, and wakes the VUs when the load resumes.
    pub(crate) fn follow_pauses(&self) {
        let run = &self.run;
        let was_paused = run.clock.is_paused.get();
        run.clock.is_paused.set(run.clock.is_paused_at(clock::now()));
        if was_paused && !run.clock.is_paused.get() {
            self.vus.values().for_each(|vu| vu.control.wake());
        }
    }

    /// Counts a dropped iteration of an arrival rate.
    pub(crate) fn drop_start(&self, cause: LoadCause, lag: Duration) {
        let now = clock::now();
        let due = now.checked_sub(lag).unwrap_or(now);
        self.run.in_window_of(due, || {
            match cause {
                LoadCause::GeneratorLate => self.run.recorder.borrow_mut().count_dropped_late(lag),
                _ => self.run.recorder.borrow_mut().count_dropped(1),
            }
            self.drop_iterations(1);
        });

        self.run.tally.borrow_mut().counts.count_missing(cause, 1);
        self.run.miss_since(due);
    }

    /// Counts iterations that never start.
    pub(crate) fn drop_iterations(&self, iterations: u64) {
        if iterations > 0 {
            if let Some(sampler) = &self.run.sampler {
                sampler.drop_iterations(iterations);
            }
            self.program.on_dropped(&self.run, iterations);
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.run.is_stopping() || self.failure.is_some()
    }

    /// The end of the load; `None` during a pause that has no end yet.
    pub(crate) fn end(&self) -> Option<Instant> {
        self.run.clock.instant_of(self.load.duration())
    }

    pub(crate) fn is_over(&self) -> bool {
        self.end().is_some_and(|end| clock::now() >= end)
    }

    /// Lets running iterations finish within the workflow's `graceful_stop`, then interrupts them
    /// and gives their cleanup the same time. The deadline of a stop overrides the plan.
    /// `Stop::Now` leaves time only for the cleanup. `Stop::Silent` discards the attempt, and
    /// leaves no time at all.
    pub(crate) async fn drain(&mut self) {
        let grace = self.run.workflow().graceful_stop;
        self.is_draining = true;
        // From now on, only the VUs that still run count as load that was due.
        self.run.update_tally(|tally| tally.finishing = Some(self.tasks.len() as u64));

        // A VU that is asked to leave finishes its iteration, and starts no other.
        for vu in self.vus.values().filter(|vu| vu.exit.is_none()) {
            vu.control.leave();
        }
        self.wait_for_all_exits(grace, |stopping| match stopping.stop {
            Stop::Graceful => Some(stopping.interrupt_by),
            Stop::Now | Stop::Silent => None,
        })
        .await;

        for vu in self.vus.values().filter(|vu| vu.exit.is_none()) {
            vu.control.interrupt();
        }
        // Without cleanup, an interrupted VU ends the next time its task is polled.
        if self.run.lifecycle.has_clean_up {
            self.wait_for_all_exits(grace, |stopping| match stopping.stop {
                Stop::Graceful | Stop::Now => Some(stopping.by),
                Stop::Silent => None,
            })
            .await;
            self.tasks.abort_all();
        }

        while let Some(exit) = self.tasks.join_next().await {
            self.on_exit(exit);
        }
    }

    /// Waits until all VUs have exited, but at most for `grace`. A stop can shorten the wait:
    /// `deadline_of` returns its deadline, or `None` if it allows no waiting at all.
    async fn wait_for_all_exits(
        &mut self,
        grace: Duration,
        deadline_of: impl Fn(StopRequest) -> Option<Instant>,
    ) {
        let grace_end = clock::now() + grace;

        // VUs that a ramp has removed keep their own deadlines. The earliest is last, to be popped.
        let mut removed_vus: Vec<_> = self
            .vus
            .values()
            .filter_map(|vu| Some((vu.interrupt_at?, Rc::clone(&vu.control))))
            .collect();
        removed_vus.sort_by_key(|(at, _)| std::cmp::Reverse(*at));

        while !self.tasks.is_empty() {
            let mut limit = grace_end;
            if let Some(stop) = self.run.stop.get() {
                let Some(deadline) = deadline_of(stop) else { return };
                limit = limit.min(deadline);
            }
            if clock::now() >= limit {
                return;
            }

            while let Some((_, control)) = removed_vus.pop_if(|(at, _)| *at <= clock::now()) {
                control.interrupt();
            }
            let wake_at = removed_vus.last().map_or(limit, |(at, _)| limit.min(*at));
            self.wait(Some(wake_at)).await;
        }
    }
}

/// Adds one VU to the count of a cause.
pub(crate) fn count_one(counts: &mut Vec<(LoadCause, u64)>, cause: LoadCause) {
    match counts.iter_mut().find(|(known, _)| *known == cause) {
        Some((_, count)) => *count += 1,
        None => counts.push((cause, 1)),
    }
}

/// Sleeps until an instant; never returns for `None`.
pub(crate) async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => clock::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
