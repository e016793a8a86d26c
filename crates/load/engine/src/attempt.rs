//! The phases of an attempt on one core: preparation, load, and end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_plan::Slice;
use tokio::task::yield_now;

use crate::messages::{CoreMessage, Shared};
use crate::record::reporter::Reporter;
use crate::record::sampler::Sampler;
use crate::record::window::OpenWindow;
use crate::run::{CoreState, Run};
use crate::runtime::{Program, Runtimes, runtime_for};
use crate::schedule::executor;
use crate::schedule::pool::StartPoint;
use crate::vu::Vu;
use crate::vu::behavior::SavedVu;
use crate::work::{RunEnd, Stop, Work};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Prepared,
    Running,
    Over,
}

/// Up to this delay, a late attempt shifts its whole load instead of skipping what was due.
const SHIFT_MAX: Duration = Duration::from_millis(500);

/// Preparation yields after this time, so that other attempts on the core can run.
const YIELD_INTERVAL: Duration = Duration::from_millis(1);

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
        slice: Slice,
        shared: Shared,
        core_state: &Rc<CoreState>,
        runtimes: Runtimes,
    ) -> Result<Self, String> {
        let workflow = work.plan.workflow(work.workflow()).ok_or("unknown workflow")?;
        let (runtime, policy) = runtime_for(runtimes, workflow)
            .ok_or("this worker does not know the language of the test")?;
        let mut run = Run::new(work, slice, policy, shared, core_state)?;
        let program = runtime.load(&run)?;
        run.lifecycle = program.lifecycle();
        run.sampler = Sampler::for_attempt(&run.work, policy, |test| program.describe(&run, test));
        Ok(Self {
            run: Rc::new(run),
            program,
            prepared: RefCell::default(),
            phase: Cell::new(Phase::Prepared),
        })
    }

    /// Prepares each VU that the load is known to need, then reports that the core can start. A VU
    /// that aborts the test meanwhile ends the attempt before it sends any load.
    pub(crate) async fn prepare(self: Rc<Self>) {
        let run = &self.run;
        run.progress().step();
        if let Some(outpost) = self.program.outpost()
            && let Err(why) = outpost.open(run).await
        {
            self.phase.set(Phase::Over);
            return run.send(CoreMessage::Unprepared(run.work.secrets.mask(&why))).await;
        }
        let mut turn = clock::now();
        for number in 0..self.program.vus_to_prepare(run) {
            let saved =
                self.program.prepare_vu(Vu::new(Rc::clone(run), Rc::default(), number)).await;
            let Some(saved) = saved.filter(|_| !run.is_stopping()) else { break };
            self.prepared.borrow_mut().insert(number, saved);
            run.progress().step();
            if clock::now() - turn > YIELD_INTERVAL {
                yield_now().await;
                turn = clock::now();
            }
        }
        match run.is_stopping() {
            true => self.end_unstarted().await,
            false => run.send(CoreMessage::Prepared).await,
        }
    }

    pub(crate) fn deliver(&self, letter: &[u8]) {
        self.program.outpost().into_iter().for_each(|outpost| outpost.deliver(letter));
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
        if self.phase.get() == Phase::Prepared {
            self.phase.set(Phase::Over);
            if self.program.outpost().is_some() {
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
    pub(crate) async fn drive(
        self: Rc<Self>,
        job_zero: Instant,
        load_zero: Instant,
        at: Instant,
        late: Duration,
    ) {
        if self.phase.get() != Phase::Prepared {
            return;
        }
        self.phase.set(Phase::Running);
        let run = &self.run;
        run.clock.zeros.set(Some((job_zero, load_zero)));
        let first = OpenWindow::at(job_zero, run.work.window, clock::now());
        run.extras.window.set(Some(first));
        let windows = Reporter::new(Rc::clone(run), Rc::clone(&self.program), first);
        let windows = tokio::task::spawn_local(windows.report_every_window());
        while clock::now() < at && run.stop.get().is_none() {
            tokio::select! {
                () = clock::sleep_until(at) => {}
                () = run.changed.notified() => {}
            }
        }
        let (due_since, now) = (at.checked_sub(late).unwrap_or(at), clock::now());
        let position = run.clock.load_time(due_since);
        let delay = now.saturating_duration_since(due_since);
        if delay <= SHIFT_MAX {
            run.clock.zeros.set(Some((job_zero, load_zero + delay)));
        }
        if delay > SHIFT_MAX {
            run.miss_since(due_since);
        }
        let begin = StartPoint { position, received_at: (delay > SHIFT_MAX).then_some(at) };
        let scrapes = crate::record::scrapes::start(run, job_zero);
        let outcome = executor::execute(run, &self.program, self.prepared.take(), begin).await;
        drop(scrapes);
        close_external_process(&*self.program).await;
        self.phase.set(Phase::Over);
        run.changed.notify_waiters();
        windows.abort();
        let lost = match windows.await {
            Err(error) if error.is_panic() => {
                Some("the reporting task of a core panicked".to_owned())
            }
            Ok(()) | Err(_) => None,
        };
        let mut last = Reporter::new(Rc::clone(run), Rc::clone(&self.program), first);
        last.report(clock::now(), true).await;
        let end = match (
            outcome.err().or(lost).or(run.stop.lost.take()),
            run.stop.aborted.take(),
            run.stop.get(),
        ) {
            (Some(message), ..) => RunEnd::Lost(message),
            (None, Some((abort, message)), _) => RunEnd::Aborted(abort, message),
            (None, None, Some(_)) => RunEnd::Stopped,
            (None, None, None) => RunEnd::Finished,
        };
        self.report_end(end).await;
    }

    async fn report_end(&self, end: RunEnd) {
        let run = &self.run;
        drop(self.prepared.take());
        let published = run.published.take();
        let stop = run.stop.get().map(|stopping| stopping.stop);
        run.send(CoreMessage::Ended { end, published, stop }).await;
    }
}

async fn close_external_process(program: &dyn Program) {
    if let Some(outpost) = program.outpost() {
        outpost.close().await;
    }
}
