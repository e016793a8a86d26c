//! The three health signals of a node, and their effect on placement.

use serde::{Deserialize, Serialize};

use crate::OverloadState;

/// The health that a node reports. Liveness is implied by the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnHealth {
    /// It accepts new work.
    pub is_ready: bool,
    /// None of its work is stalled.
    pub is_progressing: bool,
    /// The overload state of its process.
    pub overload: OverloadState,
}

/// Also applies to nodes whose release does not report health.
impl Default for OwnHealth {
    fn default() -> Self {
        Self { is_ready: true, is_progressing: true, overload: OverloadState::Healthy }
    }
}

/// A node's health as others see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Signals {
    /// A message from it arrived recently.
    pub alive: bool,
    /// It accepts new work.
    pub ready: bool,
    /// None of its work is stalled.
    pub progress: bool,
}

/// A worker's suitability for new load, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Fitness {
    /// Nothing is wrong.
    #[default]
    Healthy,
    /// It responds more slowly than usual.
    Busy,
    /// It responds much more slowly, or some of its work is stalled.
    Degraded,
}

impl OwnHealth {
    /// Adds liveness. All signals of a node that is not alive are false.
    #[must_use]
    pub const fn signals(self, alive: bool) -> Signals {
        Signals { alive, ready: alive && self.is_ready, progress: alive && self.is_progressing }
    }

    /// `None` if the node must not get new load.
    #[must_use]
    pub const fn fitness(self) -> Option<Fitness> {
        match (self.is_ready, self.is_progressing, self.overload) {
            (false, _, _) | (_, _, OverloadState::Overloaded) => None,
            (_, false, _) | (_, _, OverloadState::Stressed) => Some(Fitness::Degraded),
            (_, _, OverloadState::Busy) => Some(Fitness::Busy),
            (_, _, OverloadState::Healthy) => Some(Fitness::Healthy),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mem_09_workers_are_classified_by_their_signals() {
        use Fitness::{Busy, Degraded, Healthy};
        let of = |is_ready, is_progressing| {
            OverloadState::ALL
                .map(|overload| OwnHealth { is_ready, is_progressing, overload }.fitness())
        };

        assert_eq!(of(true, true), [Some(Healthy), Some(Busy), Some(Degraded), None]);
        assert_eq!(of(true, false), [Some(Degraded), Some(Degraded), Some(Degraded), None]);
        assert_eq!([of(false, true), of(false, false)], [[None; 4]; 2]);
        let dead = Signals { alive: false, ready: false, progress: false };
        assert_eq!(OwnHealth::default().signals(false), dead);
    }
}
