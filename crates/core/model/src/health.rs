//! Health of a datacenter, derived from its managers and workers. The first matching rule applies.

use serde::{Deserialize, Serialize};

/// A datacenter's ability to accept work, regardless of reachability. Ordered best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum DatacenterHealth {
    /// It has free cores.
    Healthy,
    /// It is healthy but has no free core.
    Busy,
    /// It is healthy but has no workers.
    Idle,
    /// Most of its managers or workers are unhealthy, or a worker is lost.
    Degraded,
    /// It cannot accept work.
    Unhealthy,
}

/// The inputs of a datacenter's health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DatacenterCounts {
    /// All managers, alive or not.
    pub managers: u32,
    /// Managers that are alive.
    pub managers_alive: u32,
    /// Managers that are alive and healthy.
    pub managers_healthy: u32,
    /// Registered workers, including unresponsive ones.
    pub workers: u32,
    /// Registered workers that are healthy.
    pub workers_healthy: u32,
    /// Workers that disappeared without draining; not included in `workers`.
    pub workers_lost: u32,
    /// Cores available for new load.
    pub free_cores: u32,
    /// Whether the managers have a quorum.
    pub has_quorum: bool,
}

impl DatacenterHealth {
    /// Classifies a datacenter, with a reason unless it is healthy.
    #[must_use]
    pub fn of(counts: &DatacenterCounts) -> (Self, Option<String>) {
        if let Some(reason) = counts.outage_reason() {
            (Self::Unhealthy, Some(reason.to_owned()))
        } else if let Some(reason) = counts.degradation_reason() {
            (Self::Degraded, Some(reason))
        } else if counts.free_cores == 0 {
            (Self::Busy, Some("no core is free".to_owned()))
        } else {
            (Self::Healthy, None)
        }
    }

    /// The name in logs and output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Busy => "busy",
            Self::Idle => "idle",
            Self::Degraded => "degraded",
            Self::Unhealthy => "unhealthy",
        }
    }
}

impl DatacenterCounts {
    /// Returns why the datacenter cannot accept work, if it cannot.
    const fn outage_reason(&self) -> Option<&'static str> {
        if self.managers_alive == 0 {
            Some("no manager is alive")
        } else if self.workers == 0 && self.workers_lost > 0 {
            Some("all workers are lost")
        } else if self.workers == 0 {
            Some("no worker is registered")
        } else if !self.has_quorum {
            Some("its managers have no majority")
        } else {
            None
        }
    }

    /// Returns why a datacenter that can accept work is degraded, if it is.
    fn degradation_reason(&self) -> Option<String> {
        let Self { managers, workers, workers_lost, .. } = *self;

        let unhealthy = managers.saturating_sub(self.managers_healthy);
        if unhealthy > managers / 2 {
            return Some(format!("{unhealthy} of {managers} managers are silent or overloaded"));
        }

        let silent = workers.saturating_sub(self.workers_healthy);
        if silent > workers / 2 {
            return Some(format!("{silent} of {workers} workers are silent"));
        }

        if workers_lost > 0 {
            let all = workers + workers_lost;
            let verb = if workers_lost == 1 { "is" } else { "are" };
            return Some(format!("{workers_lost} of {all} workers {verb} lost"));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An independent restatement of the documented table.
    fn expected(counts: &DatacenterCounts) -> DatacenterHealth {
        let lost = |all: u32, healthy: u32| 2 * (all - healthy) > all;
        match counts {
            DatacenterCounts { managers_alive: 0, .. }
            | DatacenterCounts { workers: 0, .. }
            | DatacenterCounts { has_quorum: false, .. } => DatacenterHealth::Unhealthy,
            counts if lost(counts.managers, counts.managers_healthy) => DatacenterHealth::Degraded,
            counts if lost(counts.workers, counts.workers_healthy) => DatacenterHealth::Degraded,
            DatacenterCounts { free_cores: 0, .. } => DatacenterHealth::Busy,
            _ => DatacenterHealth::Healthy,
        }
    }

    #[test]
    fn mem_09_datacenters_are_classified_as_published() {
        for managers in 1..6 {
            for managers_alive in 0..=managers {
                for managers_healthy in 0..=managers_alive {
                    for (workers, workers_healthy) in
                        (0..8).flat_map(|n| (0..=n).map(move |h| (n, h)))
                    {
                        for (free_cores, has_quorum) in
                            [(0, true), (1, true), (0, false), (9, false)]
                        {
                            let counts = DatacenterCounts {
                                managers,
                                managers_alive,
                                managers_healthy,
                                workers,
                                workers_healthy,
                                workers_lost: 0,
                                free_cores,
                                has_quorum,
                            };
                            assert_eq!(
                                DatacenterHealth::of(&counts).0,
                                expected(&counts),
                                "{counts:?}"
                            );
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn mem_09_half_of_the_workers_lost_is_no_majority() {
        let counts = DatacenterCounts {
            managers: 3,
            managers_alive: 2,
            managers_healthy: 2,
            workers: 4,
            workers_healthy: 2,
            workers_lost: 0,
            free_cores: 8,
            has_quorum: true,
        };

        assert_eq!(DatacenterHealth::of(&counts), (DatacenterHealth::Healthy, None));
        let one_less = DatacenterCounts { workers_healthy: 1, ..counts };
        let reason = Some("3 of 4 workers are silent".to_owned());
        assert_eq!(DatacenterHealth::of(&one_less), (DatacenterHealth::Degraded, reason));
        let one_lost = DatacenterCounts { workers_lost: 1, ..counts };
        let reason = Some("1 of 5 workers is lost".to_owned());
        assert_eq!(DatacenterHealth::of(&one_lost), (DatacenterHealth::Degraded, reason));
        let one_of_three = DatacenterCounts { managers_healthy: 1, ..counts };
        assert_eq!(DatacenterHealth::of(&one_of_three).0, DatacenterHealth::Degraded);
    }
}
