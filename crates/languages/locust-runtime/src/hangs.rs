//! Finds the time that users have lost to hanging calls which Python sent itself.
//!
//! The engine learns of such a call only when it ends, so it cannot watch it as it does its own
//! requests. Long calls are collected here instead, and evaluated together at the end. Only then
//! can a freeze, which happens once or twice, be told from a long tail, which keeps recurring.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;

/// A shorter call never hangs.
const LONG_FROM: Duration = Duration::from_secs(1);
/// A call is overdue if it takes this many times its ordinary duration.
const OVERDUE_FACTOR: u32 = 3;
/// A duration is ordinary if successful calls reach it at this many separate times.
const RECURRENCES: usize = 3;
/// With this many long calls, they are evaluated before the end.
const LONG_CALLS_MAX: usize = 100_000;

/// The time for which a user has waited for one call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wait {
    pub(crate) start: Instant,
    pub(crate) end: Instant,
    pub(crate) outcome: Outcome,
    /// The number of users in the class at its end.
    pub(crate) users: u64,
}

impl Wait {
    fn length(&self) -> Duration {
        self.end.saturating_duration_since(self.start)
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.start < other.end && other.start < self.end
    }
}

/// The calls of one user class on one core.
#[derive(Debug, Default)]
pub(crate) struct HangDetector {
    by_name: BTreeMap<usize, Calls>,
    long_calls: usize,
}

impl HangDetector {
    /// Adds a call. `name` is any number that identifies its name.
    pub(crate) fn add(&mut self, name: usize, wait: Wait) {
        let calls = self.by_name.entry(name).or_default();
        if wait.length() >= LONG_FROM {
            calls.long.push(wait);
            self.long_calls += 1;
        } else if wait.outcome == Outcome::Ok && calls.short_successes < u32::MAX {
            calls.short_successes += 1;
            calls.short_time += wait.length();
        }
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.long_calls >= LONG_CALLS_MAX
    }

    /// Returns the overdue calls that never ended, or during which most users were in such calls.
    pub(crate) fn into_hangs(self) -> Vec<Wait> {
        // A call that has never succeeded is compared with the slowest one that has.
        let slowest = self.by_name.values().filter_map(Calls::ordinary_duration).max();
        let mut overdue = Vec::new();
        for calls in self.by_name.into_values() {
            let limit = calls.ordinary_duration().or(slowest).unwrap_or_default() * OVERDUE_FACTOR;
            overdue.extend(calls.long.into_iter().filter(|wait| wait.length() > limit));
        }

        let collapses = collapse_times(&overdue);
        overdue.retain(|wait| {
            let next_collapse = collapses.get(collapses.partition_point(|at| *at <= wait.start));
            wait.outcome == Outcome::Cancelled || next_collapse.is_some_and(|at| *at <= wait.end)
        });
        overdue
    }
}

/// The calls of one name.
#[derive(Debug, Default)]
struct Calls {
    short_successes: u32,
    /// The total duration of the short successes.
    short_time: Duration,
    long: Vec<Wait>,
}

impl Calls {
    /// Returns `None` without a success.
    fn ordinary_duration(&self) -> Option<Duration> {
        let mut successes: Vec<&Wait> =
            self.long.iter().filter(|wait| wait.outcome == Outcome::Ok).collect();
        successes.sort_by_key(|wait| Reverse(wait.length()));

        // The typical duration is the median if that is long, and else the mean of the short calls.
        let middle = usize::midpoint(successes.len(), self.short_successes as usize);
        let median = successes.get(middle).map(|wait| wait.length());
        let typical = median.or_else(|| self.short_time.checked_div(self.short_successes));

        let mut separate: Vec<&Wait> = Vec::new();
        for wait in successes {
            if separate.iter().all(|longer| !longer.overlaps(wait)) {
                separate.push(wait);
            }
            if separate.len() == RECURRENCES {
                return typical.max(Some(wait.length()));
            }
        }
        typical
    }
}

/// Returns, in order, the ends of waits just before which more than half of the users were waiting.
fn collapse_times(waits: &[Wait]) -> Vec<Instant> {
    let mut starts: Vec<Instant> = waits.iter().map(|wait| wait.start).collect();
    starts.sort_unstable();
    let mut by_end: Vec<&Wait> = waits.iter().collect();
    by_end.sort_by_key(|wait| wait.end);

    let mut collapses = Vec::new();
    for (ended, wait) in by_end.into_iter().enumerate() {
        let waiting = starts.partition_point(|start| *start < wait.end) - ended;
        if waiting as u64 * 2 > wait.users {
            collapses.push(wait.end);
        }
    }
    collapses
}
