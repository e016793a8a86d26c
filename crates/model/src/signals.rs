//! The three signals of a node's health, and what follows from them for new work.

use serde::{Deserialize, Serialize};

use crate::OverloadState;

/// What a node says of its own health. That it is alive shows in that it says anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnHealth {
    /// It takes new work.
    pub is_ready: bool,
    /// None of its work stands still.
    pub is_progressing: bool,
    /// How slow its process is.
    pub overload: OverloadState,
}

/// Also of a node whose release does not say.
impl Default for OwnHealth {
    fn default() -> Self {
        Self { is_ready: true, is_progressing: true, overload: OverloadState::Healthy }
    }
}

/// A node's health as others see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signals {
    /// It was heard of lately.
    pub alive: bool,
    /// It takes new work.
    pub ready: bool,
    /// None of its work stands still.
    pub progress: bool,
}

/// How well a worker suits new load. The best is the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Fitness {
    /// Nothing is wrong.
    #[default]
    Healthy,
    /// It responds more slowly than usual.
    Busy,
    /// It responds much more slowly, or some of its work stands still.
    Degraded,
}

impl OwnHealth {
    /// Nothing is known of a node that is not alive.
    #[must_use]
    pub const fn signals(self, alive: bool) -> Signals {
        Signals { alive, ready: alive && self.is_ready, progress: alive && self.is_progressing }
    }

    /// `None` if it gets no new load.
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
