//! Load accounting on one core: the load that was due, sent, and missing.

use std::time::Duration;

use hyperscale_metrics::{LoadCause, LoadCounts};
use hyperscale_plan::{Amount, Load, LoadKind, Slice};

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
    /// Looping VUs that have ended early, by cause.
    pub(crate) ended: Vec<(LoadCause, u64)>,
    /// VUs whose setup has failed and is being retried.
    pub(crate) failing: u64,
    /// The cause, if the latest of these setups failed because the generator could not send a
    /// request.
    pub(crate) failure_cause: Option<LoadCause>,
    /// VUs that have waited long for unique rows or shared iterations, with the cause.
    pub(crate) starved: Option<(LoadCause, u64)>,
    /// After a stop, the VUs that still finish an iteration. The gate accounts for the others.
    pub(crate) finishing: Option<u64>,
}

/// A core's share of the load, with the scaling that the user has set.
#[derive(Clone, Copy)]
pub(crate) struct Share<'a> {
    pub(crate) load: &'a Load,
    pub(crate) slice: &'a Slice,
    pub(crate) amount: Option<Amount>,
}

impl Tally {
    pub(crate) fn begin(&mut self, begins_at: u64, position: Duration, lapsed: Duration) {
        (self.counts.begins_at, self.position, self.lapsed) = (begins_at, Some(position), lapsed);
    }

    /// Counts load that became due and was not sent.
    pub(crate) fn skip(&mut self, cause: LoadCause, amount: u64) {
        self.counts.due += amount;
        self.counts.miss(cause, amount);
    }

    /// Counts looping VUs as missing up to the load time `to`.
    pub(crate) fn skip_until(&mut self, share: Share<'_>, to: Duration, cause: LoadCause) {
        if let Some(from) = self.position.filter(|from| *from < to) {
            self.skip(cause, share.load.due_between(share.slice, from, to));
            self.position = Some(to);
        }
    }

    /// Counts the interval up to the load time `to`, in which only the lease may have changed.
    pub(crate) fn advance(&mut self, share: Share<'_>, to: Duration, lapsed: Duration) {
        let without_lease = lapsed.saturating_sub(std::mem::replace(&mut self.lapsed, lapsed));
        let (frozen, to) = (std::mem::take(&mut self.frozen), to.min(share.load.duration()));
        let Some(from) = self.position.filter(|from| *from < to) else { return };
        self.position = Some(to);
        let without_lease = without_lease.min(to - from);
        self.counts.without_lease += without_lease;
        self.has_lacked_lease |= !without_lease.is_zero();
        let frozen = frozen.saturating_sub(without_lease);
        match share.load.kind() {
            LoadKind::Looping => self.count_vus(share, (from, to), without_lease, frozen),
            LoadKind::Iterations => {
                let vus = share.load.cores_max(share.slice);
                self.counts.record_pause(LoadCause::NoLeader, vus, without_lease);
                self.counts.record_pause(LoadCause::GeneratorLate, vus, frozen.min(to - from));
                if let Some((cause @ LoadCause::RowsLate, vus)) = self.starved {
                    let time = (to - from).saturating_sub(without_lease + frozen);
                    self.counts.record_pause(cause, vus, time);
                }
            }
            LoadKind::Arrivals => {}
        }
    }

    fn count_vus(
        &mut self,
        Share { load, slice, amount }: Share<'_>,
        (from, to): (Duration, Duration),
        without_lease: Duration,
        frozen: Duration,
    ) {
        let length = (to.as_micros() - from.as_micros()).max(1);
        let of_vus = |vus: u64| u64::try_from(u128::from(vus) * length).unwrap_or(u64::MAX);
        let mut due = load.due_between(slice, from, to);
        let mut wanted = match load.scaled_vus_at(from + (to - from) / 2, amount) {
            Some(vus) if amount.is_some() => of_vus(slice.count(u64::from(vus))),
            Some(_) | None => due,
        };
        if let Some(vus) = self.finishing {
            due = due.min(wanted).min(of_vus(vus));
            wanted = due;
        }
        let is_raised = amount.is_some_and(|amount| amount.share() > 1.0);
        if !is_raised && !matches!(load, Load::ExternallyControlled { .. }) {
            wanted = wanted.min(due);
        }
        let (failing, counts) = (self.failing_vus(), &mut self.counts);
        counts.due += due;
        counts.surplus += wanted.saturating_sub(due).cast_signed();
        counts.miss(LoadCause::ScaledDown, due.saturating_sub(wanted));
        let mut left = wanted;
        // Without a lease, nothing can be drawn either.
        let starved = self.starved.filter(|_| without_lease.is_zero());
        let ended = self.ended.iter().copied().chain(starved).filter(|_| self.finishing.is_none());
        for (cause, vus) in ended.chain([failing]) {
            let missing = of_vus(vus).min(left);
            counts.miss(cause, missing);
            left -= missing;
        }
        let running = u128::from(left);
        for (cause, time) in
            [(LoadCause::NoLeader, without_lease), (LoadCause::GeneratorLate, frozen)]
        {
            let missing =
                u64::try_from(running * time.as_micros() / length).unwrap_or(left).min(left);
            counts.miss(cause, missing);
            left -= missing;
        }
        counts.vu_time += left;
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
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn counted(amount: Option<Amount>, change: impl FnOnce(&mut Tally), lapsed: u32) -> LoadCounts {
        let (load, slice) = (Load::ConstantVus { vus: 10, duration: 4 * SECOND }, Slice::whole());
        let mut tally = Tally::default();
        tally.begin(0, Duration::ZERO, Duration::ZERO);
        change(&mut tally);
        tally.advance(Share { load: &load, slice: &slice, amount }, 9 * SECOND, lapsed * SECOND);
        tally.take()
    }

    #[test]
    fn the_time_of_looping_vus_is_divided_among_its_causes() {
        let ended = |tally: &mut Tally| tally.ended = vec![(LoadCause::VuStopped, 2)];

        let counts = counted(Some(Amount::Users(6)), ended, 1);

        let missing = [
            (LoadCause::VuStopped, 8_000_000),
            (LoadCause::NoLeader, 4_000_000),
            (LoadCause::ScaledDown, 16_000_000),
        ];
        assert_eq!((counts.due, counts.vu_time), (40_000_000, 12_000_000));
        assert_eq!((counts.missing, counts.without_lease), (missing.to_vec(), SECOND));
    }

    #[test]
    fn vus_with_fixed_iterations_are_suspended_and_miss_nothing() {
        let load = Load::PerVuIterations { vus: 10, iterations: 5, max_duration: 60 * SECOND };
        let mut tally = Tally { frozen: 3 * SECOND, ..Tally::default() };
        tally.begin(0, Duration::ZERO, Duration::ZERO);

        tally.advance(
            Share { load: &load, slice: &Slice::whole(), amount: None },
            9 * SECOND,
            SECOND,
        );

        let counts = tally.take();
        assert_eq!(counts.missing, []);
        let mut still = [(LoadCause::NoLeader, 10_000_000), (LoadCause::GeneratorLate, 20_000_000)];
        still.sort_unstable();
        assert_eq!(counts.stood_still, still);
    }

    #[test]
    fn vus_that_wait_for_shared_iterations_stand_still() {
        let load = Load::SharedIterations { vus: 10, total: 500, max_duration: 60 * SECOND };
        let mut tally = Tally { starved: Some((LoadCause::RowsLate, 3)), ..Tally::default() };
        tally.begin(0, Duration::ZERO, Duration::ZERO);

        let share = Share { load: &load, slice: &Slice::whole(), amount: None };
        tally.advance(share, 2 * SECOND, Duration::ZERO);

        assert_eq!(tally.take().stood_still, [(LoadCause::RowsLate, 6_000_000)]);
    }

    #[test]
    fn after_a_stop_only_the_vus_that_still_run_are_counted() {
        let counts = counted(None, |tally| tally.finishing = Some(3), 0);

        assert_eq!((counts.due, counts.vu_time, counts.missing), (12_000_000, 12_000_000, vec![]));
    }
}
