//! Reports the metrics of an attempt on one core, one window at a time.
//!
//! Besides its metrics, a window carries examples of failed requests (`exchanges`), the values that
//! were scraped from the target (`readings`), the planned and missing load (`load`), and
//! measurements of what slowed the core down, such as CPU throttling (`strain`).

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{PendingRequests, Threshold, WindowStats};
use hyperscale_net::clock;
use hyperscale_plan::{LoadKind, Workflow};

use crate::core_time::CoreTime;
use crate::messages::CoreMessage;
use crate::old_build::window_of_twin;
use crate::record::responses::WindowResponses;
use crate::record::strain::{CoreUsage, StrainMeter};
use crate::record::window::OpenWindow;
use crate::run::Run;
use crate::run::vu_counts::WindowVus;
use crate::runtime::Program;
use crate::schedule::wake_ups::PacedWindow;

/// A thread that does not run for longer than this was frozen, and its looping VUs count as missing
/// for that time.
const FROZEN_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WindowKind {
    /// A window whose time is over.
    Periodic,
    /// The window in which the attempt has ended on this core.
    Last,
}

/// Closes and sends the windows of an attempt on one core.
pub(crate) struct Reporter {
    run: Rc<Run>,
    program: Rc<dyn Program>,
    /// Any window of the attempt; the others are derived from it.
    windows: OpenWindow,
    /// `None` in virtual time, in which a core takes no CPU time.
    strain: Option<StrainMeter>,
}

impl Reporter {
    pub(crate) fn new(run: Rc<Run>, program: Rc<dyn Program>, windows: OpenWindow) -> Self {
        if !run.has_delivery_threshold() {
            run.protocols.late().deliveries.turn_off();
        }

        let strain = (run.core_time() == CoreTime::Real).then(|| StrainMeter::new(run.registry()));
        Self { run, program, windows, strain }
    }

    /// Reports each window when it ends, until the task is aborted.
    pub(crate) async fn report_every_window(mut self) {
        loop {
            let due = self.windows.moved_to(clock::now()).end;
            let cpu_time_before = clock::thread_busy();
            clock::sleep_until(due).await;
            self.run.confirm_waits(due);

            // The thread was frozen for the part of the delay that its CPU time does not explain.
            let delay = clock::now().saturating_duration_since(due);
            let cpu_time = clock::thread_busy().saturating_sub(cpu_time_before);
            let frozen = delay.saturating_sub(cpu_time);
            if frozen > FROZEN_MIN && frozen > crate::policy::tolerated_pause(self.run.plan()) {
                self.run.tally.borrow_mut().frozen += frozen;
                self.run.miss_since(due);
            }

            // After a late wake-up, all counts belong to the window that has just ended.
            self.report(self.windows.moved_to(clock::now()).just_before(), WindowKind::Periodic)
                .await;
        }
    }

    /// Returns the ages of unanswered requests, if a threshold needs them. Without a lease there are
    /// none, because a request that waits for the lease says nothing about the target.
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

    /// Closes the window that contains `at`, and sends all that was counted since the last report.
    pub(crate) async fn report(&mut self, at: Instant, kind: WindowKind) {
        self.run.request_rows();
        self.run.count_late_results();
        self.hand_over_samples(kind);
        if kind == WindowKind::Last {
            let open_window = self.run.extras.window.get();
            self.run.confirm_waits(open_window.map_or(at, |window| window.end));
        }
        if kind == WindowKind::Periodic && !self.run.can_send() {
            return; // The counts stay in the recorder and are sent with the next window.
        }

        let message = self.close_window(at, kind);
        self.run.send(message).await;
    }

    fn hand_over_samples(&self, kind: WindowKind) {
        let Some(sampler) = &self.run.sampler else { return };
        let is_last = kind == WindowKind::Last;
        if is_last {
            self.program.flush_samples(&self.run, sampler);
        }

        let (vus, vus_max) = self.program.sampled_vus(&self.run);
        sampler.end_window(if is_last { 0 } else { vus }, vus_max);
    }

    /// Takes the counts out of the run, and opens the window after the one that contains `at`.
    fn close_window(&mut self, at: Instant, kind: WindowKind) -> CoreMessage {
        let mut usage = self.take_usage(kind);
        let run = &self.run;
        let in_flight = run.extras.open_requests.borrow().count();
        let oldest = run.extras.open_requests.borrow().oldest_age(clock::now());
        let vus = self.take_vus(kind);
        let responses = run.extras.responses.take();
        usage.strain.responses = responses.timed;
        let in_paths = run.extras.credentials.in_paths(&run.work);
        let slowest = run.extras.slowest.borrow_mut().take(
            &run.recorder.borrow(),
            &run.work.secrets,
            in_paths,
        );

        // If reports were skipped, the window that was open is older than the one that closes.
        let closed = self.windows.moved_to(at);
        let next = closed.moved_to(closed.end);
        let open = run.extras.window.replace(Some(next)).unwrap_or(closed);
        let opened = run.protocols.dialer().take_opened_count();
        run.recorder.borrow_mut().count_connections(run.work.workflow(), opened);
        run.recorder.borrow_mut().note_origins(&run.protocols.dialer().take_new_origins());
        let mut counted = run.recorder.borrow_mut().take_window(open.number, closed.number);
        counted.stats.unfinished.deliveries = run.protocols.late().deliveries.take_logs();
        self.update_patience(responses, &counted, vus.reported);

        let stats = WindowStats {
            vus: vus.reported,
            busiest_core: usage.busy,
            exchanges: run.extras.examples.borrow_mut().take(),
            errors: run.extras.errors.take(),
            strain: usage.strain,
            load: Some(run.take_counts()),
            in_flight,
            oldest,
            pending: self.pending_requests(),
            long_waits: run.extras.waits.borrow_mut().take(),
            is_last: kind == WindowKind::Last,
            slowest,
            readings: run.extras.readings.take(),
            screenshots: run.extras.screenshots.borrow_mut().take(),
            saved_rows: run.extras.saved_rows.take(),
            ..counted
        };
        if stats.stats.requests() > 0 {
            run.extras.requested_at.set(Some(at));
        }

        if run.work.is_old_build() {
            let abort = run.stop.aborted.borrow().as_ref().map(|(_, why)| why.clone());
            let stats = Box::new(window_of_twin(stats, abort));
            return CoreMessage::Window { window: closed.number, stats, ended_vus: Some(0) };
        }

        // A core that has ended sends its VUs separately from `stats`. They count only if the
        // attempt continues on another core.
        CoreMessage::Window { window: closed.number, stats: Box::new(stats), ended_vus: vus.ended }
    }

    /// Measures the core thread and its external process. The busier one limits the load.
    fn take_usage(&mut self, kind: WindowKind) -> CoreUsage {
        if kind == WindowKind::Last {
            // The last window is too short to measure how busy the core was.
            return CoreUsage::default();
        }

        let mut usage = self.strain.as_mut().map(StrainMeter::take).unwrap_or_default();
        if let Some(process) = self.program.external_process() {
            usage.strain.python = process.take_busy();
            usage.busy = usage.busy.max(usage.strain.python);
        }
        usage
    }

    /// `peak_vus` is the largest number of VUs that were in an iteration during the window.
    fn update_patience(&self, responses: WindowResponses, counted: &WindowStats, peak_vus: u32) {
        let run = &self.run;
        let load = &run.workflow().load;
        if load.kind() != LoadKind::Arrivals {
            return;
        }

        let latencies = counted.stats.steps.iter().map(|(_, step)| step.latency.sum_min_max());
        let total: Duration = latencies.map(|(sum, ..)| sum.duration()).sum();
        let requests = u32::try_from(counted.stats.requests()).unwrap_or(u32::MAX);
        // A VU beyond the prepared ones would open another connection.
        let allowed = run.slice.count(load.vus_max().into());
        let vus = self.program.vus_in_turn(run).unwrap_or(allowed);

        run.patience.update(PacedWindow {
            length: run.work.window,
            responses,
            latency: total.checked_div(requests).unwrap_or_default(),
            spare_vus: vus.saturating_sub(peak_vus.into()),
        });
    }

    fn take_vus(&self, kind: WindowKind) -> WindowVus {
        let run = &self.run;
        let follows = |other: &Workflow| other.after.workflows.contains(&run.work.workflow());
        match kind {
            WindowKind::Periodic => run.vus.take(),
            WindowKind::Last => run.vus.take_last(run.plan().workflows.iter().any(follows)),
        }
    }
}
