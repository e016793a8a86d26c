//! The numbers of VUs that a director has set for one workflow over time, in bounded memory.
//!
//! A full record replaces the two most similar neighboring levels by their mean. That blurs old
//! details, but keeps the total VU time and the large peaks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::LoadLevel;
use crate::planned_load::MILLION;

/// Enough for a command in every second of a quarter of an hour.
const LEVELS_MAX: usize = 1_024;
/// The newest levels are never merged, because a loss that is not detected yet may lie among them.
const RECENT_LEVELS: usize = 64;
/// A workflow's directed VUs by job time, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VuRecord(Vec<Level>);

/// A number of VUs that applies until the next level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Level {
    from: Duration,
    millionths: u64,
}

impl VuRecord {
    /// Records a command.
    pub fn push(&mut self, at: Duration, vus: u32) {
        let millionths = u64::from(vus) * MILLION;
        match self.0.last_mut() {
            Some(last) if last.millionths == millionths => {}
            // The clock of a new leader may be behind that of the previous one.
            Some(last) if at <= last.from => last.millionths = millionths,
            Some(_) | None => self.0.push(Level { from: at, millionths }),
        }

        if self.0.len() > LEVELS_MAX {
            self.merge_closest_levels();
        }
    }

    /// The number of VUs of the last command.
    #[must_use]
    pub fn current_vus(&self) -> Option<u32> {
        self.0.last().map(|level| level.whole_vus())
    }

    /// The highest recorded number of VUs.
    #[must_use]
    pub fn peak_vus(&self) -> u32 {
        self.0.iter().map(|level| level.whole_vus()).max().unwrap_or(0)
    }

    /// Each level with the job time from which it applies.
    pub fn levels(&self) -> impl Iterator<Item = (Duration, LoadLevel)> {
        self.0.iter().map(|level| (level.from, LoadLevel::Directed(level.millionths)))
    }

    fn merge_closest_levels(&mut self) {
        let cost = |&index: &usize| {
            let difference = self.0[index].millionths.abs_diff(self.0[index + 1].millionths);
            let shorter = self.micros_of(index).min(self.micros_of(index + 1));
            u128::from(difference) * shorter
        };
        let Some(first) = (0..LEVELS_MAX - RECENT_LEVELS).min_by_key(cost) else { return };
        let second = first + 1;

        let area = |index: usize| u128::from(self.0[index].millionths) * self.micros_of(index);
        let length = self.micros_of(first) + self.micros_of(second);
        let mean = (area(first) + area(second) + length / 2) / length.max(1);
        self.0[first].millionths = u64::try_from(mean).unwrap_or(u64::MAX);
        self.0.remove(second);
    }

    /// The length of a level other than the last.
    fn micros_of(&self, index: usize) -> u128 {
        self.0[index + 1].from.saturating_sub(self.0[index].from).as_micros()
    }
}

impl Level {
    fn whole_vus(self) -> u32 {
        u32::try_from(self.millionths.div_ceil(MILLION)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Load, PlannedLoad};

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn an_hour_of_commands_keeps_its_total_its_peak_and_its_last_minute() {
        let load = Load::ConstantVus { vus: 1, duration: 3_600 * SECOND };
        let vus_at = |second: u32| if second == 500 { 5_000 } else { second * 7 % 50 };
        let mut record = VuRecord::default();

        for second in 0..3_600 {
            record.push(second * SECOND, vus_at(second));
        }

        assert_eq!(record.0.len(), LEVELS_MAX);
        assert_eq!(record.peak_vus(), 5_000);

        let mut planned = PlannedLoad::new(&load, Duration::ZERO);
        record.levels().for_each(|(at, level)| planned.change_level(at, level));
        for seconds in [0..3_600_u32, 3_540..3_551] {
            let due = planned.demand(seconds.start * SECOND..seconds.end * SECOND).wanted;
            let expected = u64::from(seconds.map(vus_at).sum::<u32>()) * MILLION;
            assert!(due.abs_diff(expected) < expected / MILLION, "{due} instead of {expected}");
        }
    }
}
