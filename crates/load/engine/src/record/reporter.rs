//! Reports the metrics of an attempt on one core, one window at a time.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{PendingRequests, Strain, Threshold, WindowFigures};
use hyperscale_net::clock;
use hyperscale_plan::Workflow;

use crate::messages::CoreMessage;
use crate::record::strain::StrainMeter;
use crate::record::window::OpenWindow;
use crate::run::Run;
use crate::runtime::Program;

/// A thread that does not run for longer than this was frozen, and its looping VUs count as missing
/// for that time.
const FROZEN_MIN: Duration = Duration::from_secs(1);

/// Closes and sends the windows of an attempt on one core.
pub(crate) struct Reporter {
    run: Rc<Run>,
    program: Rc<dyn Program>,
    /// Any window of the attempt; the others are derived from it.
    windows: OpenWindow,
    strain: StrainMeter,
}

impl Reporter {
    pub(crate) fn new(run: Rc<Run>, program: Rc<dyn Program>, windows: OpenWindow) -> Self {
        let strain = StrainMeter::new(run.registry());
        Self { run, program, windows, strain }
    }

    pub(crate) async fn report_every_window(mut self) {
        loop {
            let (due, busy) = (self.windows.moved_to(clock::now()).end, clock::thread_busy());
            clock::sleep_until(due).await;
            let late = clock::now().saturating_duration_since(due);
            let frozen = late.saturating_sub(clock::thread_busy().saturating_sub(busy));
            if frozen > FROZEN_MIN {
                self.run.tally.borrow_mut().frozen += frozen;
                self.run.miss_since(due);
            }
            // After a late wake-up, all counts belong to the window that has just ended.
            self.report(self.windows.moved_to(clock::now()).just_before(), false).await;
        }
    }

    /// A request that waits for the lease says nothing about the target.
    fn pending_requests(&self) -> PendingRequests {
        let now = clock::now();
        let is_needed =
            self.run.plan().thresholds.iter().any(Threshold::aborts_on_pending_requests);
        if is_needed && self.run.lease.is_valid_at(now) {
            self.run.extras.open_requests.borrow().pending(now)
        } else {
            PendingRequests::default()
        }
    }

    pub(crate) async fn report(&mut self, at: Instant, is_last: bool) {
        let run = &self.run;
        run.request_rows();
        run.count_late_results();
        if let Some(sampler) = &run.sampler {
            if is_last {
                self.program.flush_samples(run, sampler);
            }
            let (vus, vus_max) = self.program.sampled_vus(run);
            sampler.end_window(if is_last { 0 } else { vus }, vus_max);
        }
        if !is_last && !run.can_send() {
            return; // The counts stay in the recorder and are sent with the next window.
        }
        // The last window is too short to measure how busy the core was.
        let (busiest_core, strain) =
            if is_last { (0, Strain::default()) } else { self.strain.take() };
        let python = self.program.outpost().filter(|_| !is_last).map_or(0, |it| it.take_busy());
        let (busiest_core, strain) = (busiest_core.max(python), Strain { python, ..strain });
        let (in_flight, oldest) = run.extras.open_requests.borrow().at(clock::now());
        let follows = |other: &Workflow| other.after.workflows.contains(&run.work.workflow());
        let (vus, ended_vus) =
            run.vus.take(is_last, is_last && run.plan().workflows.iter().any(follows));
        let slowest =
            run.extras.slowest.borrow_mut().take(&run.recorder.borrow(), &run.work.secrets);
        let closed = self.windows.moved_to(at);
        let open = run.extras.window.replace(Some(closed.moved_to(closed.end))).unwrap_or(closed);
        let counted = run.recorder.borrow_mut().take_window(open.number, closed.number);
        let figures = WindowFigures {
            vus,
            busiest_core,
            exchanges: run.extras.examples.borrow_mut().take(),
            strain,
            load: Some(run.take_counts()),
            in_flight,
            oldest,
            pending: self.pending_requests(),
            is_last,
            slowest,
            readings: run.extras.readings.take(),
            screenshots: run.extras.screenshots.borrow_mut().take(),
            ..counted
        };
        if figures.figures.requests() > 0 {
            run.extras.requested_at.set(Some(at));
        }
        let window = closed.number;
        run.send(CoreMessage::Window { window, figures: Box::new(figures), ended_vus }).await;
    }
}
