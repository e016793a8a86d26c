//! Overload states, and backpressure levels that nodes send each other.

use serde::{Deserialize, Serialize};

/// Priority class for load shedding, ordered from most to least important.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PriorityClass {
    /// Leases, stops, final statuses, acknowledgments: never dropped.
    Control,
    /// Offers and starts.
    Dispatch,
    /// Progress and status.
    Progress,
    /// Metrics and blobs.
    Bulk,
}

/// Backpressure from a receiver of metrics.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub enum Pressure {
    /// No restriction.
    #[default]
    None,
    /// Windows of 2 s.
    Throttle,
    /// Windows of 5 s.
    Batch,
    /// Totals only.
    Reject,
}

/// A node's degree of overload, ordered from best to worst.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum OverloadState {
    /// No work is shed.
    #[default]
    Healthy,
    /// Slower than usual: details can wait.
    Busy,
    /// Much slower: progress can wait too.
    Stressed,
    /// Only essential work is done.
    Overloaded,
}

impl OverloadState {
    /// All states, the best first.
    pub const ALL: [Self; 4] = [Self::Healthy, Self::Busy, Self::Stressed, Self::Overloaded];

    /// The next better state.
    #[must_use]
    pub const fn eased(self) -> Self {
        match self {
            Self::Healthy | Self::Busy => Self::Healthy,
            Self::Stressed => Self::Busy,
            Self::Overloaded => Self::Stressed,
        }
    }

    /// The next worse state.
    #[must_use]
    pub const fn worsened(self) -> Self {
        match self {
            Self::Healthy => Self::Busy,
            Self::Busy => Self::Stressed,
            Self::Stressed | Self::Overloaded => Self::Overloaded,
        }
    }
}

impl Pressure {
    /// The next weaker level.
    #[must_use]
    pub const fn eased(self) -> Self {
        match self {
            Self::None | Self::Throttle => Self::None,
            Self::Batch => Self::Throttle,
            Self::Reject => Self::Batch,
        }
    }
}
