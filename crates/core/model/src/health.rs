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
        let DatacenterCounts { managers, managers_healthy, workers, workers_healthy, .. } = *counts;
        let (health, reason) = if counts.managers_alive == 0 {
            (Self::Unhealthy, "no manager is alive".to_owned())
        } else if workers == 0 && counts.workers_lost > 0 {
            (Self::Unhealthy, "all workers are lost".to_owned())
        } else if workers == 0 {
            (Self::Unhealthy, "no worker is registered".to_owned())
        } else if !counts.has_quorum {
            (Self::Unhealthy, "its managers have no majority".to_owned())
        } else if most_are_lost(managers, managers_healthy) {
            let lost = managers.saturating_sub(managers_healthy);
            (Self::Degraded, format!("{lost} of {managers} managers are silent or overloaded"))
        } else if most_are_lost(workers, workers_healthy) {
            let lost = workers.saturating_sub(workers_healthy);
            (Self::Degraded, format!("{lost} of {workers} workers are silent"))
        } else if counts.workers_lost > 0 {
            let (lost, all) = (counts.workers_lost, workers + counts.workers_lost);
            let verb = if lost == 1 { "is" } else { "are" };
            (Self::Degraded, format!("{lost} of {all} workers {verb} lost"))
        } else if counts.free_cores == 0 {
            (Self::Busy, "no core is free".to_owned())
        } else {
            return (Self::Healthy, None);
        };
        (health, Some(reason))
    }

    /// The name in logs and output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Busy => "busy",
            Self::Degraded => "degraded",
            Self::Unhealthy => "unhealthy",
        }
    }
}

const fn most_are_lost(all: u32, healthy: u32) -> bool {
    all.saturating_sub(healthy) > all / 2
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
