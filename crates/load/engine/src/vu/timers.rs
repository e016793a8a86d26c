//! Measures the durations of iterations and groups, including those that are interrupted.

use std::time::Instant;

use hyperscale_metrics::SeriesIndex;
use hyperscale_net::clock;

use crate::vu::Vu;

impl Vu {
    /// The VU's clock, which stops while it waits for the lease.
    fn own_time(&self) -> Instant {
        let now = clock::now();
        now.checked_sub(self.without_lease).unwrap_or(now)
    }

    /// Starts a timer, if the test records the duration.
    pub fn start_timer(&mut self, series: Option<SeriesIndex>) {
        if let Some(series) = series {
            let start = self.own_time();
            // Most VUs need only one, and there are millions.
            self.timers
                .get_or_insert_with(|| Box::new(Vec::with_capacity(1)))
                .push((series, start));
        }
    }

    /// Stops the innermost timer and records its time, unless the generator could not send a
    /// request of the iteration.
    pub fn stop_timer(&mut self, series: Option<SeriesIndex>) {
        let Some((_, start)) = series.and_then(|_| self.timers.as_mut()?.pop()) else { return };
        if self.iteration.unsent.is_none() {
            let seconds = self.own_time().saturating_duration_since(start).as_secs_f64();
            self.run.in_window_of(start + self.without_lease, || self.run.record(series, seconds));
        }
    }

    /// Records the ages of all timers that a stop has interrupted. Without a lease they are
    /// discarded, because they were waiting for the cluster. A group that was interrupted has no
    /// further try.
    pub(crate) fn interrupt_timers(&mut self) {
        self.group = None;
        self.control.group_successes.take();
        let now = self.own_time();
        let run = &self.run;
        let Some(timers) = &mut self.timers else { return };

        for (series, start) in timers.drain(..) {
            if !run.lease.is_valid_at(clock::now()) {
                continue;
            }
            let age = now.saturating_duration_since(start);
            run.in_window_of(start + self.without_lease, || {
                run.recorder.borrow_mut().interrupted_duration(series, age)
            });
        }
    }
}
