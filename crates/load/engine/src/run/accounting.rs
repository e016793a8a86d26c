//! Keeps the tally of a run: the load that was due, and the part of it that is missing.

use std::borrow::Cow;

use std::ops::Range;
use std::time::Instant;

use hyperscale_metrics::{LoadCause, LoadCounts, Neighbors, WaitEnd, WaitSource};
use hyperscale_net::clock;
use hyperscale_plan::{LoadKind, PlannedLoad};

use super::Run;
use crate::record::tally::Tally;
use crate::record::waits::Wait;

impl Run {
    pub(crate) fn begin_iteration(&self, vu: u64) {
        if let Some(sampler) = &self.sampler {
            sampler.begin_iteration(vu);
        }
        // Each of a fixed number of iterations is due when it begins.
        if self.has_fixed_count {
            self.tally.borrow_mut().counts.due += 1;
        }
        self.vus.begin_iteration();
    }

    pub(crate) fn end_iteration(&self, vu: u64, was_interrupted: bool) {
        if let Some(sampler) = &self.sampler {
            sampler.end_iteration(vu, was_interrupted);
        }
        self.recorder.borrow_mut().iteration(was_interrupted);
        self.vus.end_iteration(was_interrupted);
    }

    /// Notes the time at which missing load was due.
    pub(crate) fn miss_since(&self, due: Instant) {
        self.tally
            .borrow_mut()
            .counts
            .mark_missing_since(self.clock.job_time(due).unwrap_or_default());
    }

    /// Counts a VU's load since an instant as missing: one iteration, or the elapsed time if VUs
    /// loop.
    pub fn count_as_missing(&self, cause: LoadCause, since: Instant) {
        let load = &self.workflow().load;
        let amount = match load.kind() {
            LoadKind::Looping => {
                let [from, to] =
                    [since, clock::now()].map(|at| self.clock.load_time(at).min(load.duration()));
                u64::try_from(to.saturating_sub(from).as_micros()).unwrap_or(u64::MAX)
            }
            LoadKind::Iterations | LoadKind::Arrivals => 1,
        };

        self.tally.borrow_mut().counts.count_missing(cause, amount);
        self.miss_since(since);
    }

    /// Records the wait of a VU outside of any request, if it was long.
    #[cold]
    pub(crate) fn note_wait(&self, time: Range<Instant>, end: WaitEnd, source: WaitSource) {
        let mut waits = self.extras.waits.borrow_mut();
        let length = time.end.saturating_duration_since(time.start);

        // Without a lease, VUs wait for the cluster.
        if waits.is_long(length, end, None) && self.lease.is_valid_at(time.end) {
            waits.add(Wait { time, end, source, neighbors: Neighbors::default() });
        }
    }

    /// Drops the recorded waits that the core has caused itself, by waking up long after `due`.
    pub(crate) fn confirm_waits(&self, due: Instant) {
        self.extras.waits.borrow_mut().confirm(due, self.work.window, &self.clock);
    }

    /// Calls `read` with this core's share of the load. The current level stands for all earlier
    /// ones, because the load before a command is counted when the command arrives.
    pub(crate) fn with_planned_load<T>(&self, read: impl FnOnce(&PlannedLoad<'_>) -> T) -> T {
        let steering = self.clock.steering.borrow();
        let planned = PlannedLoad::new(&self.workflow().load, self.clock.load_start())
            .of_slice(&self.slice)
            .with_pauses(Cow::Borrowed(&steering.pauses))
            .at_level(steering.amount);
        read(&planned)
    }

    /// Counts the load up to now, and then applies a change that affects only later load.
    pub(crate) fn update_tally(&self, change: impl FnOnce(&mut Tally)) {
        let now = clock::now();
        let mut tally = self.tally.borrow_mut();
        tally.starved = self.rows.starved(now);
        tally.late_vu_time = self.rows.take_late_vu_time(now);
        self.with_planned_load(|planned| {
            tally.advance(planned, self.clock.load_time(now), self.lease.lapsed(now));
        });
        change(&mut tally);
    }

    /// Brings the tally up to date.
    pub(crate) fn count_load_until_now(&self) {
        self.update_tally(|_| {});
    }

    pub(crate) fn take_counts(&self) -> LoadCounts {
        self.count_load_until_now();
        self.tally.borrow_mut().take()
    }
}
