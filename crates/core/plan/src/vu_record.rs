//! The numbers of VUs that a director has set for one workflow over time, in bounded memory.
//!
//! A full record replaces the two most similar neighboring levels by their mean. That blurs old
//! details, but keeps the total VU time and the large peaks.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Load, Slice};

const LEVELS_MAX: usize = 256;
/// The newest levels are never merged, because a loss that is not detected yet may lie among them.
const RECENT_LEVELS: usize = 64;
/// Levels count in millionths of a VU, because a mean is rarely an integer.
const MILLION: u64 = 1_000_000;

/// A workflow's directed VUs by job time, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VuRecord(Vec<Level>);

/// A number of VUs that applies until the next level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Level {
    from: Duration,
    millionths: u64,
}

/// A period with a constant number of VUs.
#[derive(Debug, Clone, PartialEq)]
pub struct VuPeriod {
    /// Its start and its end.
    pub time: Range<Duration>,
    /// The number of VUs, or their mean if several levels were merged.
    pub vus: f64,
}

impl VuRecord {
    /// Records a command. The VU time between any two of `exact_times` stays the same as long as
    /// other levels can be merged instead.
    pub fn push(&mut self, at: Duration, vus: u32, exact_times: &[Duration]) {
        let millionths = u64::from(vus) * MILLION;
        match self.0.last_mut() {
            Some(last) if last.millionths == millionths => {}
            // The clock of a new leader may be behind that of the previous one.
            Some(last) if at <= last.from => last.millionths = millionths,
            Some(_) | None => self.0.push(Level { from: at, millionths }),
        }

        if self.0.len() > LEVELS_MAX {
            self.merge_closest_levels(exact_times);
        }
    }

    /// The time of the first command.
    #[must_use]
    pub fn start(&self) -> Option<Duration> {
        self.0.first().map(|level| level.from)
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

    /// The number of VUs at a time; `None` before the first command.
    #[must_use]
    pub fn vus_at(&self, at: Duration) -> Option<f64> {
        let level = self.0.iter().rfind(|level| level.from <= at)?;
        Some(level.vus_of(&Slice::whole()))
    }

    /// A slice's VUs from the first command until the load time `end`. The periods are in load
    /// time, to which `load_time` converts a job time, and may be empty.
    pub fn periods(
        &self,
        slice: &Slice,
        end: Duration,
        load_time: impl Fn(Duration) -> Duration,
    ) -> Vec<VuPeriod> {
        let start_of = |level: &Level| load_time(level.from).min(end);

        let mut periods = Vec::new();
        for (index, level) in self.0.iter().enumerate() {
            let until = self.0.get(index + 1).map_or(end, start_of);
            periods.push(VuPeriod { time: start_of(level)..until, vus: level.vus_of(slice) });
        }
        periods
    }

    /// A slice's VU-microseconds in a range of load time. `load` applies until the first command.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a positive time")]
    pub fn due_between(
        &self,
        load: &Load,
        slice: &Slice,
        range: Range<Duration>,
        load_time: impl Fn(Duration) -> Duration,
    ) -> u64 {
        let end = range.end.min(load.duration());
        let periods = self.periods(slice, end, load_time);
        let takeover = periods.first().map_or(end, |period| period.time.start);
        let before_takeover = load.due_between(slice, range.start.min(takeover), takeover);

        let mut vu_seconds = 0.0;
        for VuPeriod { time, vus } in periods {
            vu_seconds += vus * time.end.saturating_sub(time.start.max(range.start)).as_secs_f64();
        }
        before_takeover.saturating_add((vu_seconds * 1e6).round() as u64)
    }

    fn merge_closest_levels(&mut self, exact_times: &[Duration]) {
        let cost = |&index: &usize| {
            let time = self.0[index].from..self.0[index + 2].from;
            let is_protected = exact_times.iter().any(|at| time.contains(at));
            let difference = self.0[index].millionths.abs_diff(self.0[index + 1].millionths);
            let shorter = self.micros_of(index).min(self.micros_of(index + 1));
            (is_protected, u128::from(difference) * shorter)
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

    /// A slice's part of the level. A fraction of a VU belongs to the slice that has that VU.
    #[expect(clippy::cast_precision_loss, reason = "levels stay below 2^53")]
    fn vus_of(self, slice: &Slice) -> f64 {
        let whole = self.millionths / MILLION;
        let fraction = if slice.contains(whole) { self.millionths % MILLION } else { 0 };
        slice.count(whole) as f64 + fraction as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn commands_replace_the_plan_until_its_end() {
        let load = Load::ConstantVus { vus: 2, duration: 10 * SECOND };
        let mut record = VuRecord::default();

        record.push(3 * SECOND, 0, &[]);
        record.push(6 * SECOND, 5, &[]);

        let due = |slice: &Slice| record.due_between(&load, slice, SECOND..60 * SECOND, |at| at);
        let halves = Slice::whole().split_evenly(2);
        assert_eq!([due(&halves[0]), due(&halves[1])], [14_000_000, 10_000_000]);
    }

    #[test]
    fn an_hour_of_commands_keeps_its_total_its_peak_and_a_protected_range() {
        let load = Load::ConstantVus { vus: 1, duration: 3_600 * SECOND };
        let vus_at = |second: u32| if second == 500 { 5_000 } else { second * 7 % 50 };
        let mut record = VuRecord::default();

        for second in 0..3_600 {
            record.push(second * SECOND, vus_at(second), &[100 * SECOND, 111 * SECOND]);
        }

        assert_eq!(record.0.len(), LEVELS_MAX);
        assert_eq!(record.peak_vus(), 5_000);
        for seconds in [0..3_600_u32, 100..111] {
            let range = seconds.start * SECOND..seconds.end * SECOND;
            let due = record.due_between(&load, &Slice::whole(), range, |at| at);
            let expected = u64::from(seconds.map(vus_at).sum::<u32>()) * MILLION;
            assert!(due.abs_diff(expected) < expected / MILLION, "{due} instead of {expected}");
        }
    }
}
