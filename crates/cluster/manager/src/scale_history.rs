//! The levels to which a workflow was scaled before its current one.
//!
//! A gap is computed again for each report. Without this history, scaling a job down after a
//! worker's death would make the load that was lost earlier look smaller.

use std::ops::Range;
use std::time::Duration;

use hyperscale_plan::ScaleLevel;
use serde::{Deserialize, Serialize};

/// With more levels than this, the one that lasted for the shortest time is forgotten.
const LEVELS_MAX: usize = 128;

/// Past levels, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleHistory(Vec<PastLevel>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct PastLevel {
    /// `None` if the load was as planned.
    level: Option<ScaleLevel>,
    /// Job time at which the next level replaced it.
    until: Duration,
}

impl ScaleHistory {
    /// Records that `level` has ended at the job time `until`.
    pub(crate) fn push(&mut self, level: Option<ScaleLevel>, until: Duration) {
        let levels = &mut self.0;
        levels.push(PastLevel { level, until });

        if levels.len() > LEVELS_MAX {
            let length =
                |index: &usize| levels[*index].until.saturating_sub(levels[index - 1].until);
            if let Some(shortest) = (1..levels.len() - 1).min_by_key(length) {
                levels.remove(shortest);
            }
        }
    }

    /// Divides a range of job time into periods with one level each. There is at least one.
    pub(crate) fn periods(
        &self,
        range: Range<Duration>,
        current: Option<ScaleLevel>,
    ) -> Vec<(Range<Duration>, Option<ScaleLevel>)> {
        let mut periods = Vec::new();
        let mut from = range.start;
        let current = PastLevel { level: current, until: Duration::MAX };

        for PastLevel { level, until } in self.0.iter().copied().chain([current]) {
            if until > from {
                periods.push((from..until.min(range.end), level));
                if until >= range.end {
                    break;
                }
                from = until;
            }
        }
        periods
    }
}
