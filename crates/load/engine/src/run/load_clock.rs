//! The job time, and the load time, which stops during pauses.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_plan::{LoadSteering, ScaleLevel};

/// The clocks of an attempt on one core.
#[derive(Debug)]
pub struct LoadClock {
    /// `None` before the start.
    pub(crate) origins: Cell<Option<ClockOrigins>>,
    /// The delay by which this core has shifted its load, because it started late.
    pub(crate) shift: Cell<Duration>,
    pub(crate) steering: RefCell<LoadSteering>,
    /// While this is set, no iteration starts.
    pub(crate) is_paused: Cell<bool>,
}

/// The instants at which the job time and the load time were zero.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockOrigins {
    pub(crate) job: Instant,
    pub(crate) load: Instant,
}

impl ClockOrigins {
    /// The job time at which the load started.
    fn load_start(self) -> Duration {
        self.load - self.job
    }
}

impl LoadClock {
    pub(crate) const fn new(steering: LoadSteering) -> Self {
        Self {
            origins: Cell::new(None),
            shift: Cell::new(Duration::ZERO),
            steering: RefCell::new(steering),
            is_paused: Cell::new(false),
        }
    }

    /// The current job time; zero before the start.
    pub fn now(&self) -> Duration {
        self.job_time(clock::now()).unwrap_or_default()
    }

    /// The current load time without this core's shift, so that all cores agree on it.
    pub fn workflow_time(&self) -> Duration {
        self.load_time(clock::now()) + self.shift.get()
    }

    /// The job time at which the load started; zero before the start.
    pub(crate) fn load_start(&self) -> Duration {
        self.origins.get().map_or(Duration::ZERO, ClockOrigins::load_start)
    }

    /// The scaling of the load, if any.
    pub(crate) fn amount(&self) -> Option<ScaleLevel> {
        self.steering.borrow().amount
    }

    /// Returns whether the load is paused at an instant, or is about to be.
    pub(crate) fn is_paused_at(&self, at: Instant) -> bool {
        let job_time = self.job_time(at);
        let steering = self.steering.borrow();
        steering.pauses.is_open() || job_time.is_some_and(|at| steering.pauses.is_paused(at))
    }

    /// The next instant at which the load pauses or resumes.
    pub(crate) fn next_change(&self, after: Instant) -> Option<Instant> {
        let origins = self.origins.get()?;
        Some(origins.job + self.steering.borrow().pauses.next_transition(self.job_time(after)?)?)
    }

    /// The job time at an instant; `None` before the start.
    pub fn job_time(&self, at: Instant) -> Option<Duration> {
        self.origins.get().map(|origins| at.saturating_duration_since(origins.job))
    }

    /// The load time at an instant; zero before the start.
    pub fn load_time(&self, at: Instant) -> Duration {
        let Some(origins) = self.origins.get() else { return Duration::ZERO };
        let job_time = at.saturating_duration_since(origins.job);
        self.steering.borrow().pauses.load_time(origins.load_start(), job_time)
    }

    /// The instant of a load time; `None` if it lies after a pause that has no end yet.
    pub(crate) fn instant_of(&self, load: Duration) -> Option<Instant> {
        let origins = self.origins.get()?;
        let job_time = self.steering.borrow().pauses.job_time(origins.load_start(), load)?;
        Some(origins.job + job_time)
    }
}
