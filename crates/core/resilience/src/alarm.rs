//! Alerts, which are raised once when a problem persists, and cleared once when it is over.
//!
//! If there are several problems, only the most severe one is reported. Problems that are shorter
//! than the debounce time are ignored. If the severity varies during that time, the lowest one
//! counts.
//!
//! ```text
//! steady ── the level differs ──► pending ── debounce time ──► steady at the new level
//!    ▲                               │
//!    └────── the level returns ──────┘
//! ```

use std::cmp::Ordering;
use std::time::Duration;

use hyperscale_model::Time;

/// A change of an alarm's level. `None` means that there is no problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LevelChange<A> {
    /// The previously reported level.
    pub from: Option<A>,
    /// The new level.
    pub to: Option<A>,
}

/// A deviation from the reported level that has not lasted for the debounce time yet.
#[derive(Debug, Clone, Copy)]
struct Pending<A> {
    since: Time,
    /// Whether the observed levels are above or below the reported one.
    direction: Ordering,
    /// The observed level since then that is closest to the reported one.
    nearest: Option<A>,
}

/// A debounced alarm with levels `A`, of which greater ones are more severe.
#[derive(Debug, Clone)]
pub struct Alarm<A> {
    debounce: Duration,
    reported: Option<A>,
    pending: Option<Pending<A>>,
}

impl<A: Ord + Copy> Alarm<A> {
    /// Creates a cleared alarm. A longer `debounce` reports later; a shorter one reports spikes.
    #[must_use]
    pub const fn new(debounce: Duration) -> Self {
        Self { debounce, reported: None, pending: None }
    }

    /// Records the most severe current problem. Returns the change to report, if any.
    pub fn observe(&mut self, now: Time, level: Option<A>) -> Option<LevelChange<A>> {
        let direction = level.cmp(&self.reported);
        if direction == Ordering::Equal {
            self.pending = None;
            return None;
        }

        // The debounce time starts again when the level crosses to the other side.
        let mut pending = match self.pending.take() {
            Some(pending) if pending.direction == direction => pending,
            Some(_) | None => Pending { since: now, direction, nearest: level },
        };
        pending.nearest = if direction == Ordering::Greater {
            pending.nearest.min(level)
        } else {
            pending.nearest.max(level)
        };

        if now < pending.since + self.debounce {
            self.pending = Some(pending);
            return None;
        }
        let from = std::mem::replace(&mut self.reported, pending.nearest);
        Some(LevelChange { from, to: pending.nearest })
    }

    /// The last reported level.
    #[must_use]
    pub const fn reported(&self) -> Option<A> {
        self.reported
    }
}

/// Health problems of a datacenter's managers, in order of increasing severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ManagersAlert {
    /// The leader is overloaded.
    LeaderOverloaded,
    /// Half of them or more are overloaded.
    HalfOverloaded,
    /// Four fifths of them or more are not healthy.
    MostUnhealthy,
    /// None is healthy.
    AllUnhealthy,
}

/// Health counts of a datacenter's managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManagerHealthCounts {
    /// Total number of managers.
    pub all: u32,
    /// Number of overloaded managers.
    pub overloaded: u32,
    /// Number of managers that are not healthy, for any reason.
    pub unhealthy: u32,
    /// Whether the leader is overloaded.
    pub is_leader_overloaded: bool,
}

impl ManagerHealthCounts {
    /// Number of healthy managers.
    #[must_use]
    pub const fn healthy(&self) -> u32 {
        self.all.saturating_sub(self.unhealthy)
    }

    /// The most severe problem; `None` if there is none, or if there are no managers.
    #[must_use]
    pub const fn worst_alert(&self) -> Option<ManagersAlert> {
        // With 64 bits, the products below cannot overflow.
        let all = self.all as u64;
        let unhealthy = self.unhealthy as u64;

        if all == 0 {
            None
        } else if unhealthy >= all {
            Some(ManagersAlert::AllUnhealthy)
        } else if unhealthy * 5 >= all * 4 {
            Some(ManagersAlert::MostUnhealthy)
        } else if self.overloaded as u64 * 2 >= all {
            Some(ManagersAlert::HalfOverloaded)
        } else if self.is_leader_overloaded {
            Some(ManagersAlert::LeaderOverloaded)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEBOUNCE: Duration = Duration::from_secs(5);

    /// Observes one level per second, and returns the reported changes with their seconds.
    fn crossings(levels: &[Option<u8>]) -> Vec<(usize, Option<u8>, Option<u8>)> {
        let mut alarm = Alarm::new(DEBOUNCE);
        let observe = |(second, level): (usize, &Option<u8>)| {
            let crossing = alarm.observe(Time::from_secs(second as u64), *level)?;
            Some((second, crossing.from, crossing.to))
        };
        levels.iter().enumerate().filter_map(observe).collect()
    }

    #[test]
    fn obs_04_one_alert_for_each_crossing_and_one_clear() {
        let levels = [[Some(2); 20], [None; 20]].concat();

        assert_eq!(crossings(&levels), [(5, None, Some(2)), (25, Some(2), None)]);
    }

    #[test]
    fn obs_04_transients_are_not_reported() {
        let levels = [[None; 5], [Some(3); 5], [None; 5], [Some(1); 5], [None; 5]].concat();

        assert_eq!(crossings(&levels), []);
    }

    #[test]
    fn obs_04_a_dip_does_not_clear() {
        let levels = [vec![Some(1); 10], vec![None; 5], vec![Some(1); 10]].concat();

        assert_eq!(crossings(&levels), [(5, None, Some(1))]);
    }

    #[test]
    fn obs_04_an_oscillating_level_is_reported_at_its_lowest() {
        let levels: Vec<Option<u8>> =
            (0..12).map(|n| if n % 2 == 0 { Some(3) } else { Some(1) }).collect();

        assert_eq!(crossings(&levels), [(5, None, Some(1))]);
    }

    #[test]
    fn obs_04_oscillation_around_the_reported_level_is_not_reported() {
        let levels = [vec![Some(2); 6], [[Some(3); 3], [Some(1); 3]].concat().repeat(4)].concat();

        assert_eq!(crossings(&levels), [(5, None, Some(2))]);
    }

    #[test]
    fn obs_04_a_change_of_severity_is_reported() {
        let levels = [vec![Some(1); 10], vec![Some(2); 10], vec![Some(1); 10]].concat();

        let reported = [(5, None, Some(1)), (15, Some(1), Some(2)), (25, Some(2), Some(1))];
        assert_eq!(crossings(&levels), reported);
    }

    #[test]
    fn obs_04_the_most_severe_problem_of_managers_counts() {
        let trouble = |all, overloaded, unhealthy, is_leader_overloaded| {
            ManagerHealthCounts { all, overloaded, unhealthy, is_leader_overloaded }.worst_alert()
        };

        assert_eq!(trouble(0, 0, 0, true), None, "no managers, no alert");
        assert_eq!(trouble(5, 0, 3, false), None);
        assert_eq!(trouble(5, 1, 1, true), Some(ManagersAlert::LeaderOverloaded));
        assert_eq!(trouble(5, 2, 2, false), None, "two of five are no half");
        assert_eq!(trouble(4, 2, 2, true), Some(ManagersAlert::HalfOverloaded));
        assert_eq!(trouble(5, 3, 4, true), Some(ManagersAlert::MostUnhealthy));
        assert_eq!(trouble(5, 5, 5, true), Some(ManagersAlert::AllUnhealthy));
    }
}
