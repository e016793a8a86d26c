//! The start times of an arrival rate's iterations on one core.
//!
//! The area under the rate curve up to a time is the number of starts that are planned until then.
//! There are three kinds of schedules:
//!
//! - An *even* schedule has a start wherever that area is an integer.
//! - A *Poisson* schedule advances the area by random steps.
//! - A *recorded* schedule replays the times of a recording.
//!
//! Starts are numbered within the whole load, and a core's *slice* is its subset of those numbers.
//! `slice.count(n)` counts the slice's numbers below `n`, and `slice.global(i)` returns the one at
//! index `i`.

use std::collections::VecDeque;
use std::time::Duration;

use hyperscale_metrics::LoadCounts;
use hyperscale_model::SplitMix;
use hyperscale_plan::{Arrivals, ScaleLevel, Slice};

use crate::error::ExecutionError;
use crate::run::Run;
use crate::schedule::recorded::Recorded;

/// An iteration that is late by no more than this always starts.
pub(crate) const ON_TIME: Duration = Duration::from_millis(25);
/// A later one starts only if the whole load has at most this many starts during the delay, and the
/// delay is at most [`LATE_MAX`].
const BACKLOG_MAX: f64 = 10.0;
const LATE_MAX: Duration = Duration::from_secs(1);

/// The kinds of seeds, which give a Poisson schedule two independent random sequences.
///
/// `SEED_OF_GAPS` equals the kind that seeds iterations, so a core's gaps come from the same random
/// numbers as the values of its first iteration. That is harmless: both keep their distributions,
/// and no other iteration is affected. Another value would change the schedule of every seeded test.
const SEED_OF_GAPS: u64 = 1;
const SEED_OF_THINNING: u64 = 2;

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
    /// Starts that are computed ahead: the extra ones of a scaled-up load, and the last ones before
    /// a handover.
    added: VecDeque<DueStart>,
}

/// The state of a Poisson schedule.
struct Poisson {
    /// Draws the gaps between starts.
    gaps: SplitMix,
    /// Decides which starts are left out of a load that is scaled down.
    thinning: SplitMix,
    /// The fraction of the whole load that this core sends.
    share: f64,
    /// The area under the rate curve up to the latest start.
    area: f64,
    /// The numbers of the slice to skip, because earlier attempts were ahead of the plan.
    number_offset: u64,
}

impl Poisson {
    /// Returns `None` if the load has another distribution.
    fn for_run(run: &Run, arrivals: &Arrivals, begin: Duration) -> Option<Self> {
        if !run.workflow().load.is_poisson() {
            return None;
        }

        // Slices do not overlap, so their first numbers give each core different seeds.
        let first_number = run.slice.global(0).unwrap_or(0);
        Some(Self {
            gaps: SplitMix::new(run.seed_of(first_number, SEED_OF_GAPS)),
            thinning: SplitMix::new(run.seed_of(first_number, SEED_OF_THINNING)),
            share: run.slice.share(),
            area: arrivals.area_at(begin),
            number_offset: run
                .slice
                .count(run.numbering.get().load_start)
                .saturating_sub(run.slice.count(arrivals.due_before(begin))),
        })
    }

    /// Returns the area at the next start, for a load that is scaled by `factor`.
    fn next_area(&mut self, factor: f64) -> f64 {
        // Gaps in the area under the rate curve are exponential, whatever the rate is.
        let share = self.share * factor;
        self.area += -(1.0 - self.gaps.unit()).ln() / share;
        self.area
    }
}

/// The recorded session to which a start belongs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordedSession {
    pub(crate) number: u32,
    /// Whether the session has a later start.
    pub(crate) has_more: bool,
}

/// A start that is due at the load time `after`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DueStart {
    pub(crate) after: Duration,
    /// Its number within the whole load.
    pub(crate) number: u64,
    /// Its number within the slice.
    local: u64,
    /// Set for an extra start of a scaled-up load.
    is_added: bool,
    pub(crate) session: Option<RecordedSession>,
}

impl DueStart {
    /// Returns whether this is an extra start of a load that has since been scaled back.
    pub(crate) fn is_withdrawn(&self, amount: Option<ScaleLevel>) -> bool {
        self.is_added && amount.is_none_or(|amount| amount.share() <= 1.0)
    }
}

impl Schedule {
    /// Creates a schedule that begins at the load time `begin`.
    pub(crate) fn new(
        run: &Run,
        arrivals: Arrivals,
        begin: Duration,
    ) -> Result<Self, ExecutionError> {
        let slice = run.slice.clone();
        let skipped = arrivals.due_before(begin);
        let local = slice.count(skipped);
        // An earlier attempt may have used the iteration numbers of the skipped starts.
        run.iterations.skip_to(skipped);
        // It may have used even more, if its starts were random or the load has been scaled up.
        let workflow = run.workflow();
        let was_steered = run.clock.steering.borrow().version > 0;
        if workflow.load.is_poisson() || (workflow.ceiling.is_some() && was_steered) {
            run.iterations.skip_to(run.numbering.get().load_start);
        }

        let poisson = Poisson::for_run(run, &arrivals, begin);
        let recorded = match run.workflow().load.recording() {
            Some(recording) => Some(Recorded::new(run, recording, &arrivals, begin)?),
            None => None,
        };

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

    /// Returns whether its starts are exactly the planned ones. The difference between another
    /// schedule and the plan is counted as a surplus, which can be negative.
    const fn is_even(&self) -> bool {
        self.poisson.is_none() && self.recorded.is_none()
    }

    /// Returns the next start, or `None` at the end of the load. `amount` is the user's scaling.
    pub(crate) fn next(&mut self, amount: Option<ScaleLevel>) -> Option<DueStart> {
        if let Some(added) = self.added.pop_front() {
            return Some(added);
        }

        if let Some(recorded) = &mut self.recorded {
            let start = recorded.next(&self.slice)?;
            let due = DueStart {
                after: start.after,
                // The number of a start selects its data row, which the recording determines.
                number: start.row.into(),
                local: self.local,
                is_added: false,
                session: Some(RecordedSession { number: start.session, has_more: start.has_more }),
            };
            self.local += 1;
            return Some(due);
        }

        // Scaling down does not change the schedule: `survives_scaling` filters its starts.
        let scaled_up = amount.filter(|amount| amount.share() > 1.0);
        let number = self.next_number()?;
        let after = match &mut self.poisson {
            None => self.arrivals.time_of(number)?,
            Some(poisson) => {
                let area = poisson.next_area(scaled_up.map_or(1.0, ScaleLevel::share));
                self.arrivals.time_of_area(area)?
            }
        };
        let planned = DueStart { after, number, local: self.local, is_added: false, session: None };
        self.local += 1;

        // A Poisson schedule scales up by shorter gaps, whereas an even one needs extra starts.
        Some(match scaled_up {
            Some(amount) if self.poisson.is_none() => self.add_scaled_starts(planned, amount),
            Some(_) | None => planned,
        })
    }

    /// The number, within the whole load, of the first planned start that is not computed yet.
    pub(crate) fn next_number(&self) -> Option<u64> {
        let offset = self.poisson.as_ref().map_or(0, |poisson| poisson.number_offset);
        self.slice.global(self.local.saturating_add(offset))
    }

    /// Computes the remaining starts before the load time `at`, and returns how many there are.
    /// Later scaling cannot add to them.
    pub(crate) fn fix_starts_before(&mut self, at: Duration, amount: Option<ScaleLevel>) -> u64 {
        let mut fixed = VecDeque::new();
        let mut count = 0;
        while let Some(due) = self.next(amount) {
            fixed.push_back(due);
            if !self.precedes(&due, at) {
                break;
            }
            count += 1;
        }

        fixed.append(&mut self.added);
        self.added = fixed;
        count
    }

    /// Replaces a planned start with those of the scaled-up load, spread over the time until the
    /// next.
    #[cold]
    #[expect(clippy::cast_precision_loss, reason = "start numbers are far below 2^53")]
    fn add_scaled_starts(&mut self, planned: DueStart, amount: ScaleLevel) -> DueStart {
        let distance = self.slice.global(self.local).map_or(1, |next| next - planned.number);
        let time = |offset: f64| {
            self.arrivals.time_of_area(planned.number as f64 + offset * distance as f64)
        };
        let mut times = amount.start_offsets_after(&self.slice, planned.local).map_while(time);
        let first = DueStart { after: times.next().unwrap_or(planned.after), ..planned };

        // The numbers of extra starts come after those of the plan, so they are unique too.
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
        if self.is_even() {
            // An added start belongs to the planned one before it.
            due.is_added || due.number < self.arrivals.due_before(at)
        } else {
            due.after < at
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
            let newly_due =
                self.slice.count(self.arrivals.due_before(at)).saturating_sub(self.counted);
            self.counted += newly_due;
            counts.due += newly_due;
            counts.surplus -= newly_due.cast_signed();
        }
    }

    /// Returns whether an iteration that is late by `lag` still starts. The target must not get a
    /// catch-up burst, but a few late starts of a slow load are harmless. No other start would
    /// replace a recorded one.
    pub(crate) fn tolerates_lag(&self, due: &DueStart, lag: Duration) -> bool {
        if lag <= ON_TIME {
            return true;
        }
        if lag > LATE_MAX {
            return false;
        }
        self.recorded.is_some()
            || self.arrivals.rate_at(due.after) * lag.as_secs_f64() <= BACKLOG_MAX
    }

    /// Returns whether a scaled-down load keeps a start. Even schedules are thinned evenly, and
    /// Poisson schedules at random, which keeps their starts independent.
    pub(crate) fn survives_scaling(&mut self, due: &DueStart, amount: Option<ScaleLevel>) -> bool {
        let Some(amount) = amount.filter(|amount| amount.share() < 1.0) else { return true };
        match &mut self.poisson {
            Some(poisson) => poisson.thinning.chance(amount.share()),
            None => {
                let kept_before = |local| amount.scale_iterations(&self.slice, local);
                kept_before(due.local + 1) > kept_before(due.local)
            }
        }
    }
}
