//! Reports what an attempt did on one core, a window at a time.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Strain, WindowFigures};
use hyperscale_net::clock;

use crate::CoreNews;
use crate::run::Run;
use crate::strain::StrainMeter;

/// A thread that does not run for longer than this was frozen: its looping VUs are missing for that time.
const AWAY_MIN: Duration = Duration::from_secs(1);

/// The clock of an attempt's windows on one core.
pub(crate) struct Reporter {
    run: Rc<Run>,
    zero: Instant,
    length: Duration,
    strain: StrainMeter,
}

impl Reporter {
    pub(crate) fn new(run: Rc<Run>, zero: Instant) -> Self {
        let length = run.work.window.max(Duration::from_millis(10));
        Self { run, zero, length, strain: StrainMeter::new() }
    }

    fn number(&self, at: Instant) -> u64 {
        let elapsed = at.saturating_duration_since(self.zero).as_nanos();
        u64::try_from(elapsed / self.length.as_nanos()).unwrap_or(u64::MAX)
    }

    fn begin(&self, window: u64) -> Instant {
        let nanos = self.length.as_nanos().saturating_mul(u128::from(window));
        self.zero + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    pub(crate) async fn tell_each(mut self) {
        let mut window = self.number(clock::now());
        loop {
            let (due, busy) = (self.begin(window + 1), clock::thread_busy());
            clock::sleep_until(due).await;
            let late = clock::now().saturating_duration_since(due);
            let away = late.saturating_sub(clock::thread_busy().saturating_sub(busy));
            if away > AWAY_MIN {
                self.run.tally.borrow_mut().away += away;
            }
            // What a late clock finds belongs to the window that has just ended.
            let ended = self.begin(self.number(clock::now())).checked_sub(Duration::from_nanos(1));
            self.tell(ended.unwrap_or(self.zero), false).await;
            window = self.number(clock::now());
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
        let figures = WindowFigures {
            figures: run.recorder.borrow_mut().take(),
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
        };
        if figures.figures.requests() > 0 {
            run.requested_at.set(Some(at));
        }
        let window = self.number(at);
        run.tell(CoreNews::Window { window, figures: Box::new(figures), ended_vus }).await;
    }
}
