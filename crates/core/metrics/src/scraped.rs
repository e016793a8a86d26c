//! The target's own metrics over the time of a job, in bounded memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Maximum number of series per job.
const SERIES_MAX: usize = 200;
/// Maximum number of values per series; beyond it, neighbors are merged.
const SLOTS_MAX: u64 = 240;
/// Maximum number of distinct problem messages per job.
const PROBLEMS_MAX: usize = 20;
/// Values of this magnitude or more are ignored, so that sums stay finite.
const MAGNITUDE_MAX: f64 = 1e100;

/// One result of a scrape.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    /// The value of a series.
    Value {
        /// Its name, with its labels.
        series: String,
        /// The interval of job time in which it had the value.
        during: (Duration, Duration),
        /// The scraped value.
        value: f64,
    },
    /// A message that explains missing values.
    Problem(String),
}

impl Reading {
    /// Truncates readings to the limit of one delta, and adds a problem if any were dropped.
    pub fn trim_to_limit(all: &mut Vec<Self>) {
        const PER_DELTA_MAX: usize = 1_000;
        if all.len() > PER_DELTA_MAX {
            all.truncate(PER_DELTA_MAX - 1);
            all.push(Self::Problem(
                "some scraped values were left out, because too many came at once".to_owned(),
            ));
        }
    }
}

/// All readings of a job.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Scraped {
    /// Number of times that slots were merged in pairs. Initially, a slot is one second.
    halvings: u32,
    /// The slots of each series, from the start of the job.
    series: BTreeMap<String, Vec<Slot>>,
    problems: BTreeSet<String>,
}

/// The values of one series in one interval. It is serialized as a pair.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(from = "(f64, u32)", into = "(f64, u32)")]
struct Slot {
    sum: f64,
    count: u32,
}

impl Slot {
    fn merged(slots: &[Self]) -> Self {
        let mut merged = Self::default();
        for slot in slots {
            merged.sum += slot.sum;
            merged.count += slot.count;
        }
        merged
    }

    fn mean(&self) -> Option<f64> {
        (self.count > 0).then(|| self.sum / f64::from(self.count))
    }
}

impl From<(f64, u32)> for Slot {
    fn from((sum, count): (f64, u32)) -> Self {
        Self { sum, count }
    }
}

impl From<Slot> for (f64, u32) {
    fn from(slot: Slot) -> Self {
        (slot.sum, slot.count)
    }
}

/// The target's own metrics, as stored in a result.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct TargetMetrics {
    /// The time from one value to the next. The first begins with the job.
    pub step_ms: u64,
    /// The mean of each series in each step; `null` where it was not scraped.
    pub series: BTreeMap<String, Vec<Option<f64>>>,
}

impl Scraped {
    /// Adds a reading. Readings of several workers for the same time are averaged.
    pub fn add(&mut self, reading: &Reading) {
        match reading {
            Reading::Problem(text) => self.add_problem(text),
            Reading::Value { series, during: (from, to), value } => {
                if self.series.len() >= SERIES_MAX && !self.series.contains_key(series) {
                    self.add_problem(&format!(
                        "only {SERIES_MAX} series are kept; choose some with `metrics`"
                    ));
                } else if value.abs() < MAGNITUDE_MAX {
                    self.add_value(series, *from, *to, *value);
                }
            }
        }
    }

    /// Adds a value to each slot between two job times, and to at least one slot.
    fn add_value(&mut self, series: &str, from: Duration, to: Duration, value: f64) {
        // Scrapes are due at whole seconds, but happen a little late.
        let last_second = nearest_second(to).saturating_sub(1);
        let first_second = nearest_second(from).min(last_second);

        while last_second >> self.halvings >= SLOTS_MAX {
            self.halve_resolution();
        }
        let first = self.slot_index(first_second);
        let last = self.slot_index(last_second);

        let slots = self.series.entry(series.to_owned()).or_default();
        slots.resize(slots.len().max(last + 1), Slot::default());
        for slot in &mut slots[first..=last] {
            slot.sum += value;
            slot.count += 1;
        }
    }

    fn slot_index(&self, second: u64) -> usize {
        usize::try_from(second >> self.halvings).unwrap_or(0)
    }

    fn add_problem(&mut self, problem: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.insert(problem.to_owned());
        }
    }

    fn halve_resolution(&mut self) {
        self.halvings += 1;
        for slots in self.series.values_mut() {
            *slots = slots.chunks(2).map(Slot::merged).collect();
        }
    }

    /// Messages that explain missing values.
    pub fn problems(&self) -> impl Iterator<Item = &String> {
        self.problems.iter()
    }

    /// The values, if there are any.
    #[must_use]
    pub fn values(&self) -> Option<TargetMetrics> {
        if self.series.is_empty() {
            return None;
        }

        let series = self
            .series
            .iter()
            .map(|(name, slots)| (name.clone(), slots.iter().map(Slot::mean).collect()))
            .collect();
        let step_ms = 1_000u64.saturating_mul(1 << self.halvings);
        Some(TargetMetrics { step_ms, series })
    }
}

const fn nearest_second(time: Duration) -> u64 {
    time.saturating_add(Duration::from_millis(500)).as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(series: &str, from: u64, to: u64, value: f64) -> Reading {
        let late = |seconds| Duration::from_millis(seconds * 1_000 + 7);
        Reading::Value { series: series.to_owned(), during: (late(from), late(to)), value }
    }

    #[test]
    fn a_value_fills_its_time_and_leaves_other_times_empty() {
        let mut scraped = Scraped::default();

        [reading("a", 0, 2, 5.0), reading("a", 3, 4, 7.0)].iter().for_each(|it| scraped.add(it));

        assert_eq!(scraped.values().unwrap().series["a"], [Some(5.0), Some(5.0), None, Some(7.0)]);
    }

    #[test]
    fn a_long_job_keeps_means_and_says_what_it_leaves_out() {
        let mut scraped = Scraped::default();

        (0..900u32)
            .for_each(|at| scraped.add(&reading("a", at.into(), u64::from(at) + 1, at.into())));
        (0..300).for_each(|name| scraped.add(&reading(&format!("b{name}"), 0, 1, 1.0)));

        let TargetMetrics { step_ms, series } = scraped.values().unwrap();
        assert_eq!((step_ms, series.len(), series["a"].len()), (4_000, SERIES_MAX, 225));
        assert_eq!(series["a"][..2], [Some(1.5), Some(5.5)]);
        assert!(scraped.problems().next().unwrap().starts_with("only 200 series"));
    }
}
