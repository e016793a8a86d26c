//! The starts of an arrival rate on one core.

use std::time::Duration;

use hyperscale_metrics::LoadCounts;
use hyperscale_model::SplitMix;
use hyperscale_plan::{Amount, Arrivals, Distribution, Load, Slice};

use crate::run::Run;

/// A start that is late by no more than this is always made.
pub(crate) const ON_TIME: Duration = Duration::from_millis(25);
/// A later one is made if the whole load has at most this many starts in that time, up to [`LATE_MAX`].
const BACKLOG_MAX: f64 = 10.0;
const LATE_MAX: Duration = Duration::from_secs(1);

/// The starts of an arrival rate on one core, in their order.
pub(crate) struct Schedule {
    arrivals: Arrivals,
    slice: Slice,
    /// The number of the next start within the slice.
    local: u64,
    /// The starts of the slice that the plan has up to the last one that was counted as due.
    counted: u64,
    poisson: Option<Poisson>,
}

struct Poisson {
    random: SplitMix,
    /// Decides which starts are left out of a load that is scaled down.
    left_out: SplitMix,
    share: f64,
    area: f64,
}

/// A start that is due when the load's time is `after`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Due {
    pub(crate) after: Duration,
    pub(crate) number: u64,
    /// Its number within the slice.
    local: u64,
}

impl Schedule {
    pub(crate) fn new(run: &Run, arrivals: Arrivals, begin: Duration) -> Self {
        let slice = run.slice.clone();
        let local = slice.count(arrivals.due_before(begin));
        run.iterations.skip_to(arrivals.due_before(begin));
        let is_poisson = matches!(
            run.workflow().load,
            Load::ConstantArrivalRate { distribution: Distribution::Poisson, .. }
                | Load::RampingArrivalRate { distribution: Distribution::Poisson, .. }
        );
        let seed = |kind| SplitMix::new(run.seed_of(slice.global(0).unwrap_or(0), kind));
        let poisson = is_poisson.then(|| Poisson {
            random: seed(1),
            left_out: seed(2),
            share: slice.share(),
            area: arrivals.area_at(begin),
        });
        Self { arrivals, slice, local, counted: local, poisson }
    }

    pub(crate) fn next(&mut self) -> Option<Due> {
        let number = self.slice.global(self.local)?;
        let after = match &mut self.poisson {
            None => self.arrivals.time_of(number)?,
            Some(poisson) => {
                // Gaps of the area are exponential, whatever the rate is.
                poisson.area += -(1.0 - poisson.random.unit()).ln() / poisson.share;
                self.arrivals.time_of_area(poisson.area)?
            }
        };
        let local = self.local;
        self.local += 1;
        Some(Due { after, number, local })
    }

    /// Whether a start precedes a time of the load, so that an attempt which begins then leaves it out.
    pub(crate) fn precedes(&self, due: &Due, at: Duration) -> bool {
        match self.poisson {
            Some(_) => due.after < at,
            None => due.number < self.arrivals.due_before(at),
        }
    }

    /// Counts a start as due.
    pub(crate) fn count(&mut self, due: &Due, counts: &mut LoadCounts) {
        if self.poisson.is_none() {
            self.counted += 1;
            counts.due += 1;
        } else {
            counts.surplus += 1;
            self.count_until(due.after, counts);
        }
    }

    /// Counts what the plan has before a time of the load, up to which a Poisson schedule has drawn
    /// its starts. For an even one, that is counted already.
    pub(crate) fn count_until(&mut self, at: Duration, counts: &mut LoadCounts) {
        if self.poisson.is_some() {
            let more = self.slice.count(self.arrivals.due_before(at)).saturating_sub(self.counted);
            self.counted += more;
            counts.due += more;
            counts.surplus -= more.cast_signed();
        }
    }

    /// Whether a start that is late by `lag` is still made. The target gets no burst to catch up, but
    /// a few late starts of a slow load are none.
    pub(crate) fn allows(&self, due: &Due, lag: Duration) -> bool {
        lag <= ON_TIME
            || (lag <= LATE_MAX
                && self.arrivals.rate_at(due.after) * lag.as_secs_f64() <= BACKLOG_MAX)
    }

    /// Whether a start is among those that a scaled load sends: evenly, or at random where starts
    /// come at random, which leaves them independent.
    pub(crate) fn is_sent(&mut self, due: &Due, amount: Option<Amount>) -> bool {
        let Some(amount) = amount else { return true };
        match &mut self.poisson {
            Some(poisson) => poisson.left_out.chance(amount.share()),
            None => {
                let sent = |local| amount.of_starts(&self.slice, local);
                sent(due.local + 1) > sent(due.local)
            }
        }
    }
}
