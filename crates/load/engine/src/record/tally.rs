//! Load accounting on one core: the load that was due, sent, and missing.
//!
//! The unit depends on the kind of load. Looping VUs are counted in VU-microseconds, which this
//! module derives from the passing time. Other loads are counted in iterations, as they become due.
//!
//! A core sends load only while it has the execution *lease*, which expires when the worker loses
//! contact with its leader. Time without it therefore has the cause `NoLeader`.

use std::time::Duration;

use hyperscale_metrics::{LoadCause, LoadCounts, vu_micros};
use hyperscale_plan::{Demand, LoadKind, PlannedLoad};

use super::row_waits::RowWaits;

/// The load counts since the last window, and the state that is needed to continue them.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) counts: LoadCounts,
    /// The load time up to which load is counted; `None` before the start.
    position: Option<Duration>,
    /// The core's total time without a lease at the last count.
    lapsed: Duration,
    /// Set once the load has been suspended for lack of a lease.
    pub(crate) has_lacked_lease: bool,
    /// Time since the last count in which the core thread did not run at all.
    pub(crate) frozen: Duration,
    /// The cause of that time, if an external process has caused it.
    pub(crate) frozen_cause: Option<LoadCause>,
    /// Looping VUs that have ended early, by cause.
    pub(crate) ended: Vec<(LoadCause, u64)>,
    /// VUs whose setup has failed and is being retried.
    pub(crate) failing: u64,
    /// The cause, if the latest of these setups failed because the generator could not send a
    /// request.
    pub(crate) failure_cause: Option<LoadCause>,
    /// VUs that have waited long for unique rows or shared iterations, with the cause.
    pub(crate) starved: Option<(LoadCause, u64)>,
    /// VU-microseconds since the last count in which VUs waited for late rows or iterations,
    /// however briefly.
    pub(crate) late_vu_time: u64,
    row_waits: RowWaits,
    /// After a stop, the VUs that still finish an iteration. The gate accounts for the others.
    pub(crate) finishing: Option<u64>,
}

/// The load time between two counts.
#[derive(Clone, Copy)]
struct Interval {
    from: Duration,
    to: Duration,
    /// The part of the interval in which the core had no lease.
    without_lease: Duration,
    /// The time beyond that in which the core thread did not run.
    frozen: Duration,
    frozen_cause: LoadCause,
}

impl Interval {
    /// The length in microseconds. It is at least 1, so that it can be a divisor.
    fn micros(self) -> u128 {
        (self.to.as_micros() - self.from.as_micros()).max(1)
    }

    /// The VU-microseconds of VUs that run for the whole interval.
    fn vu_time(self, vus: u64) -> u64 {
        u64::try_from(u128::from(vus) * self.micros()).unwrap_or(u64::MAX)
    }
}

impl Tally {
    /// Starts to count at the load time `position`, before which `begins_at` of the load was due.
    pub(crate) fn begin(&mut self, begins_at: u64, position: Duration, lapsed: Duration) {
        self.counts.begins_at = begins_at;
        self.position = Some(position);
        self.lapsed = lapsed;
    }

    /// Counts load that became due and was not sent.
    pub(crate) fn skip(&mut self, cause: LoadCause, amount: u64) {
        self.counts.due += amount;
        self.counts.count_missing(cause, amount);
    }

    /// Counts looping VUs as missing up to the load time `to`.
    pub(crate) fn skip_until(&mut self, planned: &PlannedLoad<'_>, to: Duration, cause: LoadCause) {
        if let Some(from) = self.position.filter(|from| *from < to) {
            let demand = planned.demand(from..to);
            self.count_demand(demand);
            self.counts.count_missing(cause, demand.wanted);
            self.position = Some(to);
        }
    }

    /// Counts the planned load of an interval, and the part of it that scaling has left out.
    fn count_demand(&mut self, demand: Demand) {
        self.counts.due += demand.scheduled;
        self.counts.surplus += demand.surplus();
        self.counts.count_missing(LoadCause::ScaledDown, demand.omitted);
    }

    /// Counts the interval up to the load time `to`, in which only the lease may have changed.
    /// `lapsed` is the core's total time without a lease so far.
    pub(crate) fn advance(&mut self, planned: &PlannedLoad<'_>, to: Duration, lapsed: Duration) {
        let newly_lapsed = lapsed.saturating_sub(self.lapsed);
        self.lapsed = lapsed;
        let frozen = std::mem::take(&mut self.frozen);
        let frozen_cause = self.frozen_cause.take().unwrap_or(LoadCause::GeneratorLate);

        let to = to.min(planned.schedule().duration());
        let Some(from) = self.position.filter(|from| *from < to) else { return };
        self.position = Some(to);

        let without_lease = newly_lapsed.min(to - from);
        self.counts.without_lease += without_lease;
        self.has_lacked_lease |= !without_lease.is_zero();

        // A frozen thread cannot renew its lease, and that time must not count twice.
        let frozen = frozen.saturating_sub(without_lease);
        let interval = Interval { from, to, without_lease, frozen, frozen_cause };
        match planned.schedule().kind() {
            LoadKind::Looping => self.count_looping_vus(planned, interval),
            LoadKind::Iterations => self.count_pauses(planned, interval),
            LoadKind::Arrivals => {}
        }
    }

    pub(crate) fn add_frozen(&mut self, time: Duration, cause: LoadCause) {
        self.frozen += time;
        self.frozen_cause = Some(cause);
    }

    /// Counts the time in which VUs with a fixed number of iterations could not run. Their
    /// iterations run later, so no load is missing.
    fn count_pauses(&mut self, planned: &PlannedLoad<'_>, interval: Interval) {
        let Interval { from, to, without_lease, frozen, frozen_cause } = interval;
        let vus = planned.vus_max();
        self.counts.record_pause(LoadCause::NoLeader, vus, without_lease);
        self.counts.record_pause(frozen_cause, vus, frozen.min(to - from));

        // A wait during those two pauses has been counted already.
        let running = (to - from).saturating_sub(without_lease + frozen);
        let waiting_vus_max = self.starved.map_or(vus, |(_, waiting_vus)| waiting_vus);
        let waited = self.late_vu_time.min(vu_micros(waiting_vus_max, running));

        if self.starved.is_some() {
            self.counts.count_paused(LoadCause::RowsLate, waited);
        } else {
            self.counts.brief_wait_vu_time += waited;
        }
    }

    /// Divides the VU time of an interval among the causes of missing load. The remainder was sent.
    fn count_looping_vus(&mut self, planned: &PlannedLoad<'_>, interval: Interval) {
        let mut demand = planned.demand(interval.from..interval.to);
        if let Some(vus) = self.finishing {
            // After a stop, only the VUs that finish an iteration count. The attempt's position in
            // its shard then falls behind, unless a director has replaced the schedule anyway.
            let finishing = demand.wanted.min(interval.vu_time(vus));
            self.counts.stopped_vu_time += demand.wanted - finishing;
            demand = if planned.is_directed_at(interval.from) {
                Demand { wanted: finishing, ..demand }
            } else {
                let finishing = finishing.min(demand.scheduled);
                Demand { scheduled: finishing, wanted: finishing, omitted: 0 }
            };
        }
        self.count_demand(demand);

        // Some VUs ran no iterations at all. After a stop, `wanted` covers only the VUs that still
        // finish one, so ended and starved VUs are not subtracted. If the core had no lease, no
        // rows could be drawn either, so a wait for rows is not the cause.
        let is_running = self.finishing.is_none();
        let could_draw_rows = is_running && interval.without_lease.is_zero();
        let long_wait = if could_draw_rows { self.record_row_wait(interval) } else { None };
        let ended = if is_running { &self.ended[..] } else { &[] };
        let in_vu_time = |(cause, vus)| (cause, interval.vu_time(vus));
        let failing = in_vu_time(self.failing_vus());
        let losses = ended.iter().copied().map(in_vu_time).chain(long_wait).chain([failing]);

        let mut remaining = demand.wanted;
        for (cause, vu_time) in losses {
            let missing = vu_time.min(remaining);
            self.counts.count_missing(cause, missing);
            remaining -= missing;
        }

        // All other VUs miss the fraction of the interval in which the whole core was suspended.
        let running = u128::from(remaining);
        let suspensions = [
            (LoadCause::NoLeader, interval.without_lease),
            (interval.frozen_cause, interval.frozen),
        ];
        for (cause, time) in suspensions {
            let suspended = running * time.as_micros() / interval.micros();
            let missing = u64::try_from(suspended).unwrap_or(remaining).min(remaining);
            self.counts.count_missing(cause, missing);
            remaining -= missing;
        }

        let vus = planned.vus_max();
        let brief_waits = self.row_waits.take_missing_load(vus, remaining);
        self.counts.count_missing(LoadCause::RowsLate, brief_waits);
        self.counts.vu_time += remaining - brief_waits;
    }

    /// Records how long looping VUs have waited for rows. Returns the cause and the VU time of a
    /// long wait, whereas a brief one is kept for later.
    fn record_row_wait(&mut self, interval: Interval) -> Option<(LoadCause, u64)> {
        let Some((cause, vus)) = self.starved else {
            // The time of a frozen core is missing for that cause already.
            if interval.frozen.is_zero() {
                self.row_waits.add_brief_wait(self.late_vu_time);
            }
            return None;
        };

        let mut vu_time = interval.vu_time(vus);
        if cause == LoadCause::RowsLate {
            vu_time = vu_time.min(self.late_vu_time);
            self.row_waits.add_long_wait(vu_time);
        }
        Some((cause, vu_time))
    }

    /// The cause and the number of VUs whose setup is being retried.
    pub(crate) fn failing_vus(&self) -> (LoadCause, u64) {
        (self.failure_cause.unwrap_or(LoadCause::VuFailed), self.failing)
    }

    /// Takes the counts of a window.
    pub(crate) fn take(&mut self) -> LoadCounts {
        let next = LoadCounts { begins_at: self.counts.begins_at, ..LoadCounts::default() };
        std::mem::replace(&mut self.counts, next)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::{Load, ScaleLevel, Slice};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn counted(
        amount: Option<ScaleLevel>,
        change: impl FnOnce(&mut Tally),
        lapsed: u32,
    ) -> LoadCounts {
        let (load, slice) = (Load::ConstantVus { vus: 10, duration: 4 * SECOND }, Slice::whole());
        let mut tally = Tally::default();
        tally.begin(0, Duration::ZERO, Duration::ZERO);
        change(&mut tally);
        tally.advance(
            &PlannedLoad::new(&load, Duration::ZERO).of_slice(&slice).at_level(amount),
            9 * SECOND,
            lapsed * SECOND,
        );
        tally.take()
    }

    #[test]
    fn directed_vus_replace_the_planned_ones_and_leave_nothing_missing() {
        for (vus, surplus) in [(0, -40_000_000), (6, -16_000_000), (25, 60_000_000)] {
            let counts = counted(Some(ScaleLevel::Directed(vus)), |_| {}, 0);

            assert_eq!((counts.due, counts.surplus), (40_000_000, surplus));
            assert_eq!(counts.vu_time, u64::from(vus) * 4_000_000);
            assert!(counts.missing.is_empty());
        }
    }

    #[test]
    fn the_time_of_looping_vus_is_divided_among_its_causes() {
        let ended = |tally: &mut Tally| tally.ended = vec![(LoadCause::VuStopped, 2)];

        let counts = counted(Some(ScaleLevel::Users(6)), ended, 1);

        let missing = [
            (LoadCause::VuStopped, 8_000_000),
            (LoadCause::NoLeader, 4_000_000),
            (LoadCause::ScaledDown, 16_000_000),
        ];
        assert_eq!((counts.due, counts.vu_time), (40_000_000, 12_000_000));
        assert_eq!((counts.missing, counts.without_lease), (missing.to_vec(), SECOND));
    }

    /// Takes the milliseconds for which the average looping VU waited for rows in each second, and
    /// returns those that were counted as missing. Waits of 700 ms or more are marked as long.
    fn missing_after_waits(waits_ms: &[u64]) -> Vec<u64> {
        let load = Load::ConstantVus { vus: 10, duration: 60 * SECOND };
        let planned = &PlannedLoad::new(&load, Duration::ZERO);
        let mut tally = Tally::default();
        tally.begin(0, Duration::ZERO, Duration::ZERO);
        let mut missing_ms = Vec::new();

        for (&wait_ms, second) in waits_ms.iter().zip(1..) {
            tally.late_vu_time = wait_ms * 10_000;
            tally.starved = (wait_ms >= 700).then_some((LoadCause::RowsLate, 10));
            tally.advance(planned, second * SECOND, Duration::ZERO);

            let counts = tally.take();
            let missing = counts.missing_for(LoadCause::RowsLate);
            assert_eq!(counts.vu_time + missing, counts.due);
            missing_ms.push(missing / 10_000);
        }
        missing_ms
    }

    #[test]
    fn brief_waits_of_looping_vus_count_in_full_once_they_add_up_to_a_second() {
        assert_eq!(missing_after_waits(&[500, 0, 499, 0]), [0; 4]);
        assert_eq!(missing_after_waits(&[600, 0, 600, 0, 50]), [0, 0, 1_000, 200, 50]);
    }

    #[test]
    fn a_long_wait_of_looping_vus_includes_its_beginning() {
        assert_eq!(missing_after_waits(&[200, 1_000, 700, 0]), [0, 1_000, 900, 0]);
    }

    #[test]
    fn vus_with_fixed_iterations_are_suspended_and_miss_nothing() {
        let load = Load::PerVuIterations { vus: 10, iterations: 5, max_duration: 60 * SECOND };
        let mut tally = Tally { frozen: 3 * SECOND, ..Tally::default() };
        tally.begin(0, Duration::ZERO, Duration::ZERO);

        tally.advance(&PlannedLoad::new(&load, Duration::ZERO), 9 * SECOND, SECOND);

        let counts = tally.take();
        assert_eq!(counts.missing, []);
        let mut still = [(LoadCause::NoLeader, 10_000_000), (LoadCause::GeneratorLate, 20_000_000)];
        still.sort_unstable();
        assert_eq!(counts.paused_vu_time, still);
    }

    #[test]
    fn vus_that_wait_for_shared_iterations_stand_still() {
        let load = Load::SharedIterations { vus: 10, total: 500, max_duration: 60 * SECOND };
        let starved = Some((LoadCause::RowsLate, 3));
        // One of the three VUs began to wait a second after the others.
        let mut tally = Tally { starved, late_vu_time: 5_000_000, ..Tally::default() };
        tally.begin(0, Duration::ZERO, Duration::ZERO);

        let planned = &PlannedLoad::new(&load, Duration::ZERO);
        tally.advance(planned, 2 * SECOND, Duration::ZERO);

        assert_eq!(tally.take().paused_vu_time, [(LoadCause::RowsLate, 5_000_000)]);
    }

    #[test]
    fn after_a_stop_only_the_vus_that_still_run_are_counted() {
        let counts = counted(None, |tally| tally.finishing = Some(3), 0);

        assert_eq!((counts.due, counts.vu_time, counts.missing), (12_000_000, 12_000_000, vec![]));
    }

    #[test]
    fn the_time_of_vus_that_have_left_after_a_stop_is_reported_separately() {
        for (level, stopped_vus) in
            [(None, 7), (Some(ScaleLevel::Directed(25)), 22), (Some(ScaleLevel::Directed(1)), 0)]
        {
            let counts = counted(level, |tally| tally.finishing = Some(3), 0);

            assert_eq!(counts.stopped_vu_time, stopped_vus * 4_000_000);
            assert_eq!(counts.missing, []);
        }
    }
}
