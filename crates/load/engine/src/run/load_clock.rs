//! The job time, and the load time, which stops during pauses.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_plan::{Amount, LoadSteering};

/// The clocks of an attempt on one core.
#[derive(Debug)]
pub struct LoadClock {
    /// The instants at which the job time and the load time were zero.
    pub(crate) zeros: Cell<Option<(Instant, Instant)>>,
    pub(crate) steering: RefCell<LoadSteering>,
    /// While this is set, no iteration starts.
    pub(crate) is_paused: Cell<bool>,
}

impl LoadClock {
    pub(crate) const fn new(steering: LoadSteering) -> Self {
        Self {
            zeros: Cell::new(None),
            steering: RefCell::new(steering),
            is_paused: Cell::new(false),
        }
    }

    /// The current job time; zero before the start.
    pub fn now(&self) -> Duration {
        self.job_time(clock::now()).unwrap_or_default()
    }

    /// The scaling of the load, if any.
    pub(crate) fn amount(&self) -> Option<Amount> {
        self.steering.borrow().amount
    }

    /// Returns whether the load is paused at an instant, or is about to be.
    pub(crate) fn is_paused_at(&self, at: Instant) -> bool {
        let (job_time, steering) = (self.job_time(at), self.steering.borrow());
        steering.pauses.is_open() || job_time.is_some_and(|at| steering.pauses.is_paused(at))
    }

    /// The next instant at which the load pauses or resumes.
    pub(crate) fn next_change(&self, after: Instant) -> Option<Instant> {
        let (zero, _) = self.zeros.get()?;
        Some(zero + self.steering.borrow().pauses.next_turn(self.job_time(after)?)?)
    }

    /// The job time at an instant; `None` before the start.
    pub fn job_time(&self, at: Instant) -> Option<Duration> {
        self.zeros.get().map(|(zero, _)| at.saturating_duration_since(zero))
    }

    /// The load time at an instant; zero before the start.
    pub fn load_time(&self, at: Instant) -> Duration {
        let Some((job_zero, load_zero)) = self.zeros.get() else { return Duration::ZERO };
        let (started, at) = (load_zero - job_zero, at.saturating_duration_since(job_zero));
        self.steering.borrow().pauses.load_time(started, at)
    }

    /// The instant of a load time; `None` if it lies after a pause that has no end yet.
    pub(crate) fn instant_of(&self, load: Duration) -> Option<Instant> {
        let (job_zero, load_zero) = self.zeros.get()?;
        let started = load_zero - job_zero;
        self.steering.borrow().pauses.job_time(started, load).map(|at| job_zero + at)
    }
}
