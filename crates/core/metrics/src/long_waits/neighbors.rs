//! Notes whether a long wait came right after a similar one.
//!
//! A long tail strikes each request independently, so its waits rarely have such a *neighbor*. A
//! freeze, a slow period, or a dead backend strikes several requests in a row. Cores look for
//! neighbors because only they know the exact order of requests, however long the test runs.

use std::ops::AddAssign;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{StepIndex, StepPartIndex, WaitEnd};

/// The number of waits that had each kind of neighbor.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Neighbors {
    /// The VU's previous request was similar, or its previous request with the same name.
    pub in_vu: u64,
    /// One of the core's last [`Self::nearby_requests`] requests was similar.
    pub nearby: u64,
    /// The core's previous request was similar, and ended within [`Self::TOGETHER`].
    pub together: u64,
}

impl Neighbors {
    /// A target that recovers from a freeze answers the waiting requests at least this quickly.
    pub const TOGETHER: Duration = Duration::from_millis(100);

    /// The number of requests in which each of these VUs has had its turn. The limit is still enough
    /// to notice trouble that affects a fifth of them.
    #[must_use]
    pub fn nearby_requests(vus: u32) -> u32 {
        vus.saturating_add(1).min(8)
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl AddAssign for Neighbors {
    fn add_assign(&mut self, other: Self) {
        self.in_vu = self.in_vu.saturating_add(other.in_vu);
        self.nearby = self.nearby.saturating_add(other.nearby);
        self.together = self.together.saturating_add(other.together);
    }
}

/// The properties by which waits are similar.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Severity {
    height: u16,
    has_failed: bool,
}

impl Severity {
    /// `height` is the wait's height on the [ladder](crate::WaitLadder) of the test.
    #[must_use]
    pub const fn new(end: WaitEnd, height: u16) -> Self {
        let height = if matches!(end, WaitEnd::FailedAtOnce) { 0 } else { height };
        Self { height, has_failed: end.is_failure() }
    }

    /// A failure resembles any other failure, and a slow success any wait that was as slow.
    #[must_use]
    pub const fn resembles(self, other: Self) -> bool {
        if self.has_failed { other.has_failed } else { other.height >= self.height }
    }
}

/// The place of a request among those of its core. The numbers wrap around.
#[derive(Debug, Clone, Copy)]
pub struct RequestOrder {
    /// The number of requests that had started before it.
    pub started: u32,
    /// The number of requests that have ended before it.
    pub ended: u32,
    /// The job time of its end, unless a stop has interrupted it together with all others.
    pub end: Option<Duration>,
    /// The number of the core's VUs.
    pub vus: u32,
}

/// The latest wait of each severity on a core.
#[derive(Debug, Default)]
pub struct CoreWaits {
    /// The latest one is last.
    latest: Vec<(Severity, RequestOrder)>,
}

impl CoreWaits {
    /// Adds a wait, and returns its neighbors on the core.
    ///
    /// Once the load has ended, only slow requests are left, so they always end in a row. The order
    /// of their starts is used then.
    pub fn add(
        &mut self,
        severity: Severity,
        order: RequestOrder,
        is_load_over: bool,
    ) -> Neighbors {
        let similar = self.latest.iter().rfind(|(earlier, _)| severity.resembles(*earlier));

        let mut neighbors = Neighbors::default();
        if let Some((_, earlier)) = similar {
            let distance = if is_load_over {
                order.started.wrapping_sub(earlier.started).cast_signed().unsigned_abs()
            } else {
                order.ended.wrapping_sub(earlier.ended)
            };
            let is_soon = order.end.zip(earlier.end).is_some_and(|(end, earlier_end)| {
                end.saturating_sub(earlier_end) <= Neighbors::TOGETHER
            });
            neighbors.nearby = u64::from(distance <= Neighbors::nearby_requests(order.vus));
            neighbors.together = u64::from(distance <= 1 && is_soon);
        }

        self.latest.retain(|(earlier, _)| *earlier != severity);
        self.latest.push((severity, order));
        neighbors
    }
}

/// The step of a request, with its name within that step.
pub type RequestName = (StepIndex, Option<StepPartIndex>);

/// What a VU remembers of its latest requests.
#[derive(Debug, Default)]
pub struct VuWaits {
    /// The latency of its previous request, or zero if that has failed.
    last_success: Duration,
    /// Set if its previous request was a long wait.
    previous: Option<Severity>,
    watched: Option<WatchedWait>,
}

/// A wait that is kept until its request is repeated.
#[derive(Debug, Clone, Copy)]
struct WatchedWait {
    name: RequestName,
    severity: Severity,
    /// A name that contains an ID is never repeated, so the wait expires.
    requests_left: u8,
}

impl VuWaits {
    /// The latency of the VU's previous request, or zero if that has failed.
    #[must_use]
    pub const fn last_success(&self) -> Duration {
        self.last_success
    }

    /// Notes a request that was no long wait. `success` is its latency, or zero if it has failed.
    #[inline]
    pub fn add_ordinary(&mut self, name: RequestName, success: Duration) {
        self.last_success = success;
        self.previous = None;
        if let Some(watched) = &mut self.watched {
            watched.requests_left -= 1;
            if watched.requests_left == 0 || watched.name == name {
                self.watched = None;
            }
        }
    }

    /// Notes a long wait, and returns whether it has a neighbor in the VU.
    pub fn add_wait(&mut self, name: RequestName, success: Duration, severity: Severity) -> bool {
        let same_name = self.watched.filter(|watched| watched.name == name);
        let earlier = [self.previous, same_name.map(|watched| watched.severity)];

        self.add_ordinary(name, success);
        self.previous = Some(severity);
        self.watched.get_or_insert(WatchedWait { name, severity, requests_left: u8::MAX });
        earlier.into_iter().flatten().any(|earlier| severity.resembles(earlier))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW: Severity = Severity::new(WaitEnd::Answered, 1);
    const SLOWER: Severity = Severity::new(WaitEnd::Answered, 2);

    #[test]
    fn a_vu_recognizes_a_slow_step_across_the_fast_steps_of_its_iteration() {
        let [list, pay] = [0, 1].map(|step| (StepIndex(step), None));
        let mut vu = VuWaits::default();

        let first = vu.add_wait(pay, Duration::ZERO, SLOW);
        vu.add_ordinary(list, Duration::ZERO);
        let repeated = vu.add_wait(pay, Duration::ZERO, SLOW);
        vu.add_ordinary(pay, Duration::ZERO);
        let after_recovery = vu.add_wait(pay, Duration::ZERO, SLOW);

        assert_eq!([first, repeated, after_recovery], [false, true, false]);
    }

    #[test]
    fn a_shorter_wait_is_no_neighbor_of_a_longer_one() {
        let end = Some(Duration::ZERO);
        let order = |number| RequestOrder { started: number, ended: number, end, vus: 9 };
        let mut core = CoreWaits::default();

        core.add(SLOW, order(u32::MAX - 1), false);
        let longer = core.add(SLOWER, order(u32::MAX), false);
        let shorter = core.add(SLOW, order(0), false);

        assert_eq!(longer, Neighbors::default());
        assert_eq!(shorter, Neighbors { in_vu: 0, nearby: 1, together: 1 });
    }

    #[test]
    fn waits_that_outlast_the_load_are_neighbors_only_if_they_started_together() {
        let end = Some(Duration::ZERO);
        let mut core = CoreWaits::default();

        let found = [(100, 900), (700, 901), (695, 902)].map(|(started, ended)| {
            core.add(SLOW, RequestOrder { started, ended, end, vus: 9 }, true)
        });

        assert_eq!(found.map(|neighbors| neighbors.nearby), [0, 0, 1]);
    }
}
