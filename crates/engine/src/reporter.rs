//! Reports what an attempt did on one core, a window at a time.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Strain, WindowFigures};
use hyperscale_net::clock;

use crate::CoreNews;
use crate::due::OpenWindow;
use crate::run::Run;
use crate::strain::StrainMeter;

/// A thread that does not run for longer than this was frozen: its looping VUs are missing for that time.
const AWAY_MIN: Duration = Duration::from_secs(1);

/// The clock of an attempt's windows on one core.
pub(crate) struct Reporter {
    run: Rc<Run>,
    /// Any window of the attempt: the others follow from it.
    windows: OpenWindow,
    strain: StrainMeter,
}

impl Reporter {
    pub(crate) fn new(run: Rc<Run>, windows: OpenWindow) -> Self {
        Self { run, windows, strain: StrainMeter::new() }
    }

    pub(crate) async fn tell_each(mut self) {
        loop {
            let (due, busy) = (self.windows.moved_to(clock::now()).end, clock::thread_busy());
            clock::sleep_until(due).await;
            let late = clock::now().saturating_duration_since(due);
            let away = late.saturating_sub(clock::thread_busy().saturating_sub(busy));
            if away > AWAY_MIN {
                self.run.tally.borrow_mut().away += away;
                self.run.miss_since(due);
            }
            // What a late clock finds belongs to the window that has just ended.
            self.tell(self.windows.moved_to(clock::now()).just_before(), false).await;
        }
    }

    pub(crate) async fn tell(&mut self, at: Instant, is_last: bool) {
        let run = &self.run;
        run.tell_rows_wanted();
        if let Some(sampler) = &run.sampler {
            sampler.end_window(run, is_last);
        }
        if !is_last && !run.can_tell() {
            return; // The window stays in the recorder and comes with the next one.
        }
        // The last stretch is too short to say how busy the core was.
        let (busiest_core, strain) =
            if is_last { (0, Strain::default()) } else { self.strain.take() };
        let (in_flight, oldest) = run.in_flight.borrow().at(clock::now());
        let (vus, ended_vus) = run.take_vus(is_last);
        let slowest = run.slowest.borrow_mut().take(&run.recorder.borrow(), &run.work.secrets);
        let told = self.windows.moved_to(at);
        let open = run.window.replace(Some(told.moved_to(told.end))).unwrap_or(told);
        let counted = run.recorder.borrow_mut().take_window(open.number, told.number);
        let figures = WindowFigures {
            vus,
            busiest_core,
            exchanges: run.take_samples(),
            strain,
            load: Some(run.take_counts()),
            in_flight,
            oldest,
            is_last,
            slowest,
            readings: run.readings.take(),
            ..counted
        };
        if figures.figures.requests() > 0 {
            run.requested_at.set(Some(at));
        }
        let window = told.number;
        run.tell(CoreNews::Window { window, figures: Box::new(figures), ended_vus }).await;
    }
}
