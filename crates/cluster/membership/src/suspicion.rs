//! The suspicion timeout: the time that a suspect has to refute.
//!
//! Confirmations from distinct nodes shorten it by Lifeguard's formula, but only the part that this
//! node's local health has added: a node that is cut off for three seconds is accused by many, and
//! still needs time to respond. No message restarts the timeout, so it always ends.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{NodeId, Time};

/// Further accusers have no effect and are not gossiped.
pub(crate) const ACCUSERS_MAX: usize = 9;
/// Time to read queued datagrams after a late wake-up, before any suspect is declared dead.
const GRACE: Duration = Duration::from_millis(500);

/// Bounds of the suspicion timeout.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// Without any confirmation.
    pub(crate) longest: Duration,
    /// With all confirmations; also the timeout of a healthy node.
    pub(crate) base: Duration,
    /// After a closed link.
    pub(crate) shortest: Duration,
    /// Upper limit, regardless of local health.
    pub(crate) cap: Duration,
}

/// The timeout of one suspect.
#[derive(Debug, Clone)]
pub(crate) struct Suspicion {
    started: Time,
    bounds: Bounds,
    /// Cluster size at the start of the suspicion.
    member_count: u32,
    accusers: BTreeSet<NodeId>,
    first_accuser: NodeId,
    has_closed_link: bool,
    /// Lower limit of the deadline, after a postponement.
    not_before: Time,
}

impl Suspicion {
    pub(crate) fn new(now: Time, bounds: Bounds, member_count: u32, accuser: NodeId) -> Self {
        Self {
            started: now,
            bounds,
            member_count,
            accusers: [accuser].into(),
            first_accuser: accuser,
            has_closed_link: false,
            not_before: Time::ZERO,
        }
    }

    /// The first accuser that this node knows of.
    pub(crate) const fn accuser(&self) -> NodeId {
        self.first_accuser
    }

    /// Adds an accuser. Returns whether it is new and within `ACCUSERS_MAX`.
    pub(crate) fn confirm(&mut self, accuser: NodeId) -> bool {
        self.accusers.len() < ACCUSERS_MAX && self.accusers.insert(accuser)
    }

    /// Its link closed and a probe failed, so the shortest timeout applies.
    pub(crate) const fn close_link(&mut self) {
        self.has_closed_link = true;
    }

    /// Extends the timeout by the time that this node was paused or isolated: the refutation may be
    /// waiting unread, or may have to be sent again.
    pub(crate) fn postpone(&mut self, now: Time, lost: Duration) {
        let lost = lost.min(now.since(self.started));
        let soonest = now + GRACE;
        let latest = (self.started + self.bounds.cap).max(soonest);
        self.not_before = (self.deadline() + lost).clamp(soonest, latest);
    }

    /// Time at which the suspect is declared dead.
    pub(crate) fn deadline(&self) -> Time {
        (self.started + self.timeout()).max(self.not_before)
    }

    /// The deadline while this node receives nothing at all, and so may itself be the cause.
    pub(crate) fn deadline_isolated(&self) -> Time {
        if self.has_closed_link {
            return self.deadline();
        }
        self.deadline().max(self.started + self.bounds.cap)
    }

    /// The timeout falls from `longest` toward `base` with the logarithm of the confirmations.
    fn timeout(&self) -> Duration {
        let Bounds { longest, base, shortest, cap } = self.bounds;
        let longest = longest.min(cap).max(base);
        if self.has_closed_link {
            return shortest;
        }

        // The first accuser does not count as a confirmation.
        let confirmations =
            u32::try_from(self.accusers.len()).unwrap_or(u32::MAX).saturating_sub(1);
        let log_members = f64::from(self.member_count.max(1)).ln_1p();
        let certainty = (f64::from(confirmations).ln_1p() / log_members).clamp(0.0, 1.0);
        longest - (longest - base).mul_f64(certainty)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BOUNDS: Bounds = Bounds {
        longest: Duration::from_secs(8),
        base: Duration::from_secs(4),
        shortest: Duration::from_millis(1_500),
        cap: Duration::from_secs(8),
    };

    fn suspicion(member_count: u32) -> Suspicion {
        Suspicion::new(Time::ZERO, BOUNDS, member_count, NodeId(0))
    }

    #[test]
    fn mem_04_confirmations_shorten_by_lifeguards_formula() {
        let mut suspicion = suspicion(20);
        let mut waits = vec![suspicion.deadline().since(Time::ZERO).as_millis()];
        for accuser in 1..12 {
            suspicion.confirm(NodeId(accuser));
            waits.push(suspicion.deadline().since(Time::ZERO).as_millis());
        }

        // 8 − 4 · ln(c + 1) / ln(21); from the tenth accuser on nothing changes.
        assert_eq!(
            waits,
            [8_000, 7_089, 6_556, 6_178, 5_885, 5_645, 5_443, 5_267, 5_113, 5_113, 5_113, 5_113]
        );
    }

    #[test]
    fn mem_04_confirmations_leave_a_healthy_node_its_base() {
        let bounds = Bounds { longest: BOUNDS.base, ..BOUNDS };
        let mut suspicion = Suspicion::new(Time::ZERO, bounds, 20, NodeId(0));
        for accuser in 1..12 {
            suspicion.confirm(NodeId(accuser));
        }

        assert_eq!(suspicion.deadline(), Time::from_secs(4));
    }

    #[test]
    fn mem_04_one_accuser_repeating_itself_confirms_nothing() {
        let mut suspicion = suspicion(20);
        let before = suspicion.deadline();

        assert!(!suspicion.confirm(NodeId(0)));
        assert!(suspicion.confirm(NodeId(1)));
        assert!(!suspicion.confirm(NodeId(1)));
        assert!(suspicion.deadline() < before);
    }

    proptest! {
        #[test]
        fn mem_04_expiry_is_bounded_for_any_pattern(
            health_quarters in 4u32..13,
            member_count in 0u32..2_000,
            accusers in prop::collection::vec((0u64..60, any::<bool>()), 0..200),
        ) {
            let longest = BOUNDS.base * health_quarters / 4;
            let bounds = Bounds { longest, ..BOUNDS };
            let mut suspicion = Suspicion::new(Time::ZERO, bounds, member_count, NodeId(0));
            let mut before = suspicion.deadline();

            for (accuser, has_closed_link) in accusers {
                suspicion.confirm(NodeId(accuser));
                if has_closed_link {
                    suspicion.close_link();
                }
                let deadline = suspicion.deadline();
                prop_assert!(deadline <= before, "a confirmation moved {before} to {deadline}");
                prop_assert!(deadline >= Time::from_millis(1_500), "too early: {deadline}");
                prop_assert!(deadline <= Time::from_secs(8), "too late: {deadline}");
                before = deadline;
            }
        }
    }

    #[test]
    fn a_late_node_reads_queued_datagrams_before_declaring_a_death() {
        let mut suspicion = suspicion(2);
        let woken = Time::from_secs(9);

        suspicion.postpone(woken, Duration::from_secs(5));

        assert_eq!(suspicion.deadline(), woken + GRACE);
    }
}
