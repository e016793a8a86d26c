//! The pauses of a job, and conversions between job time and the running time of a load.
//!
//! Job time continues during a pause, but a load's time does not: a ramp resumes where it was.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The intervals of job time in which loads were paused.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Pauses(
    /// Start and end, in order, without overlaps. The last may have no end yet.
    Vec<(Duration, Option<Duration>)>,
);

impl Pauses {
    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Starts a pause at `at`.
    pub fn pause(&mut self, at: Duration) {
        match self.0.last_mut() {
            Some((_, None)) => {}
            // The previous pause has not ended by then: reopen it.
            Some((_, to)) if to.is_some_and(|to| at <= to) => *to = None,
            Some(_) | None => self.0.push((at, None)),
        }
    }

    /// Ends the open pause at `at`.
    pub fn resume(&mut self, at: Duration) {
        if let Some((from, to @ None)) = self.0.last_mut() {
            *to = Some(at.max(*from));
        }
    }

    /// The start of each pause and, if it is known, its end.
    pub fn iter(&self) -> impl Iterator<Item = (Duration, Option<Duration>)> + '_ {
        self.0.iter().copied()
    }

    /// Whether loads are paused at a job time.
    #[must_use]
    pub fn is_paused(&self, at: Duration) -> bool {
        self.iter().any(|(from, to)| from <= at && to.is_none_or(|to| at < to))
    }

    /// Whether the last pause has no end yet. On a node whose job time lags, it may not have begun;
    /// a worker then waits for it instead of starting new work.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.0.last().is_some_and(|(_, to)| to.is_none())
    }

    /// The next time after `at` at which a pause starts or ends.
    #[must_use]
    pub fn next_transition(&self, at: Duration) -> Option<Duration> {
        self.iter().flat_map(|(from, to)| [Some(from), to]).flatten().find(|turn| *turn > at)
    }

    /// Total paused time between two job times.
    #[must_use]
    pub fn between(&self, from: Duration, to: Duration) -> Duration {
        let within = |(begin, end): (Duration, Option<Duration>)| {
            end.map_or(to, |end| end.min(to)).saturating_sub(begin.max(from))
        };
        self.iter().map(within).sum()
    }

    /// Converts the job time `at` to the running time of a load that started at `started`.
    #[must_use]
    pub fn load_time(&self, started: Duration, at: Duration) -> Duration {
        at.saturating_sub(started).saturating_sub(self.between(started, at))
    }

    /// The inverse of [`Self::load_time`]; `None` if it depends on the end of an open pause.
    #[must_use]
    pub fn job_time(&self, started: Duration, load: Duration) -> Option<Duration> {
        // Each pause that has begun by the time found so far postpones that time by its length.
        let mut at = started + load;
        for (from, to) in self.iter().filter(|(_, to)| to.is_none_or(|to| to > started)) {
            let from = from.max(started);
            if at < from {
                break;
            }
            at += to?.saturating_sub(from);
        }
        Some(at)
    }
}
