//! The start times of an arrival rate's iterations on one core.

use std::collections::VecDeque;
use std::time::Duration;

use hyperscale_metrics::LoadCounts;
use hyperscale_model::SplitMix;
use hyperscale_plan::{Amount, Arrivals, Distribution, Load, Slice};

use crate::run::Run;
use crate::schedule::recorded::Recorded;

/// An iteration that is late by no more than this always starts.
pub(crate) const ON_TIME: Duration = Duration::from_millis(25);
/// A later one starts only if the whole load has at most this many starts during the delay, and the
/// delay is at most [`LATE_MAX`].
const BACKLOG_MAX: f64 = 10.0;
const LATE_MAX: Duration = Duration::from_secs(1);

/// Yields a core's starts in order.
pub(crate) struct Schedule {
    arrivals: Arrivals,
    slice: Slice,
    /// The number of the next start within the slice.
    local: u64,
    /// The number of planned starts of the slice, up to the last one that was counted as due.
    counted: u64,
    poisson: Option<Poisson>,
    recorded: Option<Recorded>,
    /// Extra starts of a scaled-up load that follow the last planned one.
    added: VecDeque<DueStart>,
}

struct Poisson {
    random: SplitMix,
    /// Decides which starts are left out of a load that is scaled down.
    left_out: SplitMix,
    share: f64,
    area: f64,
}

/// A start that is due at the load time `after`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DueStart {
    pub(crate) after: Duration,
    pub(crate) number: u64,
    /// Its number within the slice.
    local: u64,
    /// Set for an extra start of a scaled-up load.
    is_added: bool,
    /// The number of its recorded session, and whether that has a later start.
    pub(crate) session: Option<(u32, bool)>,
}

impl DueStart {
    /// Returns whether this is an extra start of a load that has since been scaled back.
    pub(crate) fn is_withdrawn(&self, amount: Option<Amount>) -> bool {
        self.is_added && amount.is_none_or(|amount| amount.share() <= 1.0)
    }
}

impl Schedule {
    pub(crate) fn new(run: &Run, arrivals: Arrivals, begin: Duration) -> Result<Self, String> {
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
        let recording = run.workflow().load.recording();
        let recorded = recording.map(|it| Recorded::new(run, it, &arrivals, begin)).transpose()?;
        Ok(Self {
            arrivals,
            slice,
            local,
            counted: local,
            poisson,
            recorded,
            added: VecDeque::new(),
        })
    }

    /// Whether its starts are those that the plan numbers. Others are counted beside the plan's.
    const fn is_even(&self) -> bool {
        self.poisson.is_none() && self.recorded.is_none()
    }

    pub(crate) fn next(&mut self, amount: Option<Amount>) -> Option<DueStart> {
        if let Some(added) = self.added.pop_front() {
            return Some(added);
        }
        if let Some(recorded) = &mut self.recorded {
            let (start, local) = (recorded.next(&self.slice)?, self.local);
            self.local += 1;
            let (number, session) = (start.row.into(), Some((start.session, start.has_more)));
            return Some(DueStart { after: start.after, number, local, is_added: false, session });
        }
        let raised = amount.filter(|amount| amount.share() > 1.0);
        let number = self.slice.global(self.local)?;
        let after = match &mut self.poisson {
            None => self.arrivals.time_of(number)?,
            Some(poisson) => {
                // Gaps in the area under the rate curve are exponential, whatever the rate is.
                let share = poisson.share * raised.map_or(1.0, Amount::share);
                poisson.area += -(1.0 - poisson.random.unit()).ln() / share;
                self.arrivals.time_of_area(poisson.area)?
            }
        };
        let planned = DueStart { after, number, local: self.local, is_added: false, session: None };
        self.local += 1;
        Some(match raised {
            Some(amount) if self.poisson.is_none() => self.raise(planned, amount),
            Some(_) | None => planned,
        })
    }

    /// Replaces a planned start with those of the scaled-up load, spread over the time until the
    /// next.
    #[cold]
    #[expect(clippy::cast_precision_loss, reason = "start numbers are far below 2^53")]
    fn raise(&mut self, planned: DueStart, amount: Amount) -> DueStart {
        let distance = self.slice.global(self.local).map_or(1, |next| next - planned.number);
        let time = |offset: f64| {
            self.arrivals.time_of_area(planned.number as f64 + offset * distance as f64)
        };
        let mut times = amount.start_offsets_after(&self.slice, planned.local).map_while(time);
        let first = DueStart { after: times.next().unwrap_or(planned.after), ..planned };
        // Their numbers come after those of the plan, so they are unique too.
        let added = (1..).zip(times).map(|(copy, after)| DueStart {
            after,
            number: planned.number + copy * self.arrivals.total(),
            is_added: true,
            ..planned
        });
        self.added.extend(added);
        first
    }

    /// Returns whether a start precedes the load time `at`, so that an attempt that begins then
    /// skips it.
    pub(crate) fn precedes(&self, due: &DueStart, at: Duration) -> bool {
        match self.is_even() {
            false => due.after < at,
            // An added start belongs to the planned one before it.
            true => due.is_added || due.number < self.arrivals.due_before(at),
        }
    }

    /// Counts a start as due.
    pub(crate) fn count(&mut self, due: &DueStart, counts: &mut LoadCounts) {
        if due.is_added {
            counts.surplus += 1;
        } else if self.is_even() {
            self.counted += 1;
            counts.due += 1;
        } else {
            counts.surplus += 1;
            self.count_until(due.after, counts);
        }
    }

    /// Counts the planned starts before the load time `at`, up to which a random or recorded
    /// schedule has given its own. An even schedule has counted them already.
    pub(crate) fn count_until(&mut self, at: Duration, counts: &mut LoadCounts) {
        if !self.is_even() {
            let more = self.slice.count(self.arrivals.due_before(at)).saturating_sub(self.counted);
            self.counted += more;
            counts.due += more;
            counts.surplus -= more.cast_signed();
        }
    }

    /// Returns whether an iteration that is late by `lag` still starts. The target must not get a
    /// catch-up burst, but a few late starts of a slow load are harmless. No other start would
    /// replace a recorded one.
    pub(crate) fn allows(&self, due: &DueStart, lag: Duration) -> bool {
        lag <= ON_TIME
            || (lag <= LATE_MAX
                && (self.recorded.is_some()
                    || self.arrivals.rate_at(due.after) * lag.as_secs_f64() <= BACKLOG_MAX))
    }

    /// Returns whether a scaled-down load keeps a start. Even schedules are thinned evenly, and
    /// Poisson schedules at random, which keeps their starts independent.
    pub(crate) fn is_sent(&mut self, due: &DueStart, amount: Option<Amount>) -> bool {
        let Some(amount) = amount.filter(|amount| amount.share() < 1.0) else { return true };
        match &mut self.poisson {
            Some(poisson) => poisson.left_out.chance(amount.share()),
            None => {
                let sent = |local| amount.scale_iterations(&self.slice, local);
                sent(due.local + 1) > sent(due.local)
            }
        }
    }
}
