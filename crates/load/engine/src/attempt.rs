//! The phases of an attempt on one core: preparation, load, and end.
//!
//! | Phase | Event | Next phase |
//! |---|---|---|
//! | `Unstarted` | The start command arrives. | `Running` |
//! | `Unstarted` | A stop or an abort arrives, or the external process cannot start. | `Over` |
//! | `Running` | All VUs have exited, and the external process is closed. | `Over` |
//!
//! Metrics are reported in *windows*, which are equal intervals of the *job time*. The *load time*
//! is the position in the workflow's load, and stops during pauses. An *external process* runs the
//! code of the VUs if the engine does not, as for Python.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use tokio::task::yield_now;

use crate::error::{ExecutionError, PrepareError};
use crate::messages::{CoreMessage, Shared, StartTimes};
use crate::old_build::end_of_twin;
use crate::record::reporter::{Reporter, WindowKind};
use crate::record::sampler::Sampler;
use crate::record::window::OpenWindow;
use crate::run::load_clock::ClockOrigins;
use crate::run::{CoreState, Run};
use crate::runtime::{Program, Runtimes, runtime_for};
use crate::schedule::executor;
use crate::schedule::pool::StartPoint;
use crate::vu::Vu;
use crate::vu::behavior::SavedVu;
use crate::work::{Lane, RunEnd, Stop, Work};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Unstarted,
    Running,
    Over,
}

/// Up to this delay, a late attempt shifts its whole load instead of skipping what was due.
const SHIFT_MAX: Duration = Duration::from_millis(500);

/// Preparation yields after this time, so that other attempts on the core can run.
const YIELD_INTERVAL: Duration = Duration::from_millis(1);

/// The part of an attempt that runs on one core.
pub(crate) struct Attempt {
    pub(crate) run: Rc<Run>,
    program: Rc<dyn Program>,
    /// Keyed by the VU's number within the slice.
    prepared: RefCell<BTreeMap<u64, SavedVu>>,
    phase: Cell<Phase>,
}

impl Attempt {
    pub(crate) fn new(
        work: Arc<Work>,
        lane: Lane,
        shared: Shared,
        core_state: &Rc<CoreState>,
        runtimes: Runtimes,
    ) -> Result<Self, PrepareError> {
        let workflow = work.plan.workflow(work.workflow()).ok_or(PrepareError::UnknownWorkflow)?;
        let runtime = runtime_for(runtimes, workflow).ok_or(PrepareError::UnknownLanguage)?;
        let policy = runtime.policy(workflow);

        let mut run = Run::new(work, lane, policy, shared, core_state)?;
        let program = runtime.load(&run).map_err(PrepareError::Runtime)?;
        run.lifecycle = program.lifecycle();
        run.sampler = Sampler::for_attempt(&run.work, policy, |test| program.describe(&run, test));

        Ok(Self {
            run: Rc::new(run),
            program,
            prepared: RefCell::default(),
            phase: Cell::new(Phase::Unstarted),
        })
    }

    /// Prepares each VU that the load is known to need, then reports that the core can start. A VU
    /// that aborts the test meanwhile ends the attempt before it sends any load.
    pub(crate) async fn prepare(self: Rc<Self>) {
        let run = &self.run;
        run.progress().step();

        if let Some(process) = self.program.external_process()
            && let Err(error) = process.open(run).await
        {
            self.phase.set(Phase::Over);
            let message = run.work.secrets.mask(&error.to_string());
            run.send(CoreMessage::Unprepared(message)).await;
            return;
        }

        self.prepare_vus().await;
        if run.is_stopping() {
            self.end_unstarted().await;
        } else {
            run.send(CoreMessage::Prepared).await;
        }
    }

    async fn prepare_vus(&self) {
        let run = &self.run;
        let mut yielded_at = clock::now();
        for number in 0..self.program.vus_to_prepare(run) {
            let vu = Vu::new(Rc::clone(run), Rc::default(), number);
            let Some(saved) = self.program.prepare_vu(vu).await else { break };
            if run.is_stopping() {
                break;
            }
            self.prepared.borrow_mut().insert(number, saved);
            run.progress().step();

            if clock::now() - yielded_at > YIELD_INTERVAL {
                yield_now().await;
                yielded_at = clock::now();
            }
        }
    }

    /// Passes a message from the test's coordinator to the external process, if there is one.
    pub(crate) fn deliver(&self, message: &[u8]) {
        if let Some(process) = self.program.external_process() {
            process.deliver(message);
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.phase.get() == Phase::Over
    }

    pub(crate) async fn stop(&self, stop: Stop, by: Instant) {
        self.run.set_stopping(stop, by);
        self.end_unstarted().await;
    }

    /// Ends an attempt that is stopping, unless its load has started.
    async fn end_unstarted(&self) {
        if self.phase.get() == Phase::Unstarted {
            self.phase.set(Phase::Over);
            if self.program.external_process().is_some() {
                // The core must serve further commands meanwhile.
                let program = Rc::clone(&self.program);
                tokio::task::spawn_local(async move { close_external_process(&*program).await });
            }

            let aborted =
                self.run.stop.aborted.take().map(|(abort, why)| RunEnd::Aborted(abort, why));
            self.report_end(aborted.unwrap_or(RunEnd::Stopped)).await;
        }
    }

    /// Runs the attempt to its end, and reports each window.
    pub(crate) async fn drive(self: Rc<Self>, times: StartTimes) {
        if self.phase.get() != Phase::Unstarted {
            return;
        }
        self.phase.set(Phase::Running);
        let run = &self.run;
        run.clock.origins.set(Some(ClockOrigins { job: times.job_zero, load: times.load_zero }));

        let first_window = OpenWindow::at(times.job_zero, run.work.window, clock::now());
        run.extras.window.set(Some(first_window));
        let reporting = tokio::task::spawn_local(self.reporter(first_window).report_every_window());

        self.wait_for_start(times.at).await;
        let start_point = self.account_for_delay(times);
        let scrapes = crate::record::scrapes::Scrapes::start(run, times.job_zero);
        let outcome =
            executor::execute(run, &self.program, self.prepared.take(), start_point).await;

        if let Some(scrapes) = scrapes {
            scrapes.finish().await;
        }
        close_external_process(&*self.program).await;
        self.phase.set(Phase::Over);
        run.changed.notify_waiters();

        // The periodic reports must have ended, so that none follows the last window.
        reporting.abort();
        let reporter_error = match reporting.await {
            Err(error) if error.is_panic() => Some(ExecutionError::ReporterPanicked),
            Ok(()) | Err(_) => None,
        };
        self.reporter(first_window).report(clock::now(), WindowKind::Last).await;

        let end = self.take_end(outcome.err().or(reporter_error));
        self.report_end(end).await;
    }

    fn reporter(&self, first_window: OpenWindow) -> Reporter {
        Reporter::new(Rc::clone(&self.run), Rc::clone(&self.program), first_window)
    }

    /// Waits until `start`, or until the attempt is stopped.
    async fn wait_for_start(&self, start: Instant) {
        while clock::now() < start && !self.run.is_stopping() {
            tokio::select! {
                () = clock::sleep_until(start) => {}
                () = self.run.changed.notified() => {}
            }
        }
    }

    /// Handles the time since the start was due. A short delay shifts the whole load. After a long
    /// one, the load keeps its schedule, and what was due meanwhile is missing.
    fn account_for_delay(&self, times: StartTimes) -> StartPoint {
        let run = &self.run;
        let due_since = times.at.checked_sub(times.late).unwrap_or(times.at);
        let delay = clock::now().saturating_duration_since(due_since);
        let position = run.clock.load_time(due_since);

        if delay <= SHIFT_MAX {
            let delay = run.agree_on_start_delay(delay);
            let shifted = ClockOrigins { job: times.job_zero, load: times.load_zero + delay };
            run.clock.origins.set(Some(shifted));
            run.clock.shift.set(delay);
            StartPoint { position, received_at: None }
        } else {
            run.miss_since(due_since);
            StartPoint { position, received_at: Some(times.at) }
        }
    }

    /// Returns the most severe of the reasons for which the attempt has ended.
    fn take_end(&self, error: Option<ExecutionError>) -> RunEnd {
        let process_failure = self.run.stop.lost.take();
        let aborted = self.run.stop.aborted.take();

        if let Some(error) = error {
            RunEnd::Lost(error.to_string())
        } else if let Some(message) = process_failure {
            RunEnd::Lost(message)
        } else if let Some((abort, message)) = aborted {
            RunEnd::Aborted(abort, message)
        } else if self.run.is_stopping() {
            RunEnd::Stopped
        } else {
            RunEnd::Finished
        }
    }

    async fn report_end(&self, end: RunEnd) {
        let run = &self.run;
        drop(self.prepared.take());
        let published = run.published.take();
        let stop = run.stop.get().map(|stopping| stopping.stop);

        let message = if run.work.is_old_build() {
            end_of_twin(end, published, stop, run.clock.origins.get().is_some())
        } else {
            CoreMessage::Ended { end, published, stop }
        };
        run.send(message).await;
    }
}

async fn close_external_process(program: &dyn Program) {
    if let Some(process) = program.external_process() {
        process.close().await;
    }
}
